//! Fetches the statements that this node lacks for audits: those from before the snapshot at which it has
//! joined, from its chain's predecessors, and of damaged files. [`HistoryStore`] names the gaps and checks
//! each page.
//!
//! Peers take turns, in which each is asked for all gaps. The newest blocks come first, because a node
//! that keeps statements only for a period learns from their times where to stop. Nothing waits for
//! this task, so it is slow on purpose: one request at a time, and at most two a second.

use std::ops::Range;
use std::time::Duration;

use palisade_net::{NetHandle, Offence, PeerId, StatementsRequest};
use palisade_protocol::archive::ArchivePage;
use palisade_protocol::codec::{Canonical as _, decode_canonical};
use palisade_storage::archive::ArchiveError;
use palisade_storage::history::{HistoryError, HistoryStore};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::tile_fetch::{HistoryMetrics, history_sources};

/// Before each request. It keeps this node at half of the rate that its peers allow.
const PAUSE: Duration = Duration::from_millis(500);
/// After all peers have had their turn, and something is still missing.
const ROUND_PAUSE: Duration = Duration::from_secs(10);
/// After a failure of this node's disk, which its operator has to mend.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);
/// A turn ends after so many responses that were slow or brought little, so that a peer cannot hold up the
/// others with true crumbs. An honest peer sends a short page where the gap or its own archive ends.
const POOR_RESPONSES_MAX: usize = 4;
const PROMPT_MAX: Duration = Duration::from_secs(5);
/// Half of a full page.
const AMPLE_BYTES_MIN: usize = 512 << 10;

pub(crate) struct StatementFetch {
    pub(crate) history: HistoryStore,
    pub(crate) net: NetHandle,
}

impl StatementFetch {
    pub(crate) async fn run(self, metrics: HistoryMetrics) {
        tokio::join!(self.report(metrics), self.fetch());
    }

    /// Apart from the requests, so that the metric is current while a peer is silent.
    async fn report(&self, metrics: HistoryMetrics) {
        let gauge = metrics.statement_gap_blocks;
        loop {
            let missing = self.history.statement_gap_blocks();
            match (gauge.get(), missing) {
                (0, 1..) => tracing::info!(blocks = missing, "statements_incomplete"),
                (1.., 0) => tracing::info!("statements_complete"),
                _ => {}
            }
            gauge.set(i64::try_from(missing).unwrap_or(i64::MAX));
            sleep(PAUSE).await;
        }
    }

    async fn fetch(&self) {
        loop {
            let pause = self.round().await.unwrap_or_else(|error| {
                tracing::warn!(%error, "statements_not_stored");
                FAILURE_PAUSE
            });
            sleep(pause).await;
        }
    }

    /// Gives each peer a turn. Returns the pause before the next round.
    async fn round(&self) -> Result<Duration, HistoryError> {
        if self.next_gap(u64::MAX).await?.is_none() {
            return Ok(PAUSE);
        }
        let peers = history_sources(&self.net);
        for peer in &peers {
            self.turn(*peer).await?;
        }
        Ok(if peers.is_empty() { PAUSE } else { ROUND_PAUSE })
    }

    async fn turn(&self, peer: PeerId) -> Result<(), HistoryError> {
        // The peer has sent all that it has from this block on.
        let mut end = u64::MAX;
        let mut poor_responses = 0;
        while poor_responses < POOR_RESPONSES_MAX
            && let Some(gap) = self.next_gap(end).await?
        {
            let started = palisade_clock::now();
            let Some(page) = self.download(peer, &gap).await else {
                break;
            };
            let is_prompt = started.elapsed() <= PROMPT_MAX;
            let length = page.len();
            let settled = match length {
                0 => Some(gap.clone()),
                _ => self.store(peer, gap.clone(), page).await?,
            };
            let Some(settled) = settled else {
                break;
            };
            let is_ample = settled == gap || length >= AMPLE_BYTES_MIN;
            poor_responses += usize::from(!(is_prompt && is_ample));
            end = settled.start;
        }
        Ok(())
    }

    /// The newest gap before the block `end` for which a page could be checked now.
    async fn next_gap(&self, end: u64) -> Result<Option<Range<u64>>, HistoryError> {
        let gaps = self.history.statement_gaps().into_iter().rev();
        for gap in gaps.filter(|gap| gap.start < end) {
            let gap = gap.start..gap.end.min(end);
            let checked = gap.clone();
            match self.on_disk(move |history| history.may_fill(&checked)).await {
                Ok(()) => return Ok(Some(gap)),
                // Its tiles are still being fetched.
                Err(HistoryError::Missing(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// The peer's encoded page for this gap, which is empty if it has none; `None` if it does not send it.
    async fn download(&self, peer: PeerId, gap: &Range<u64>) -> Option<Vec<u8>> {
        let mut request = StatementsRequest { first: gap.start, end: gap.end, piece: 0 };
        let mut page = Vec::new();
        while page.len() <= ArchivePage::BYTES_MAX {
            sleep(PAUSE).await;
            let piece = self.net.fetch_statements(peer, request).await.ok()?;
            page.extend_from_slice(&piece);
            if piece.len() < StatementsRequest::PIECE_BYTES {
                return Some(page);
            }
            request.piece += 1;
        }
        self.penalize(peer, "the page is too long");
        None
    }

    /// Returns the blocks of the page, or `None` if it is false.
    async fn store(
        &self,
        peer: PeerId,
        gap: Range<u64>,
        page: Vec<u8>,
    ) -> Result<Option<Range<u64>>, HistoryError> {
        // An honest peer's page can change between two pieces, when it fills a gap of its own.
        let is_one_piece = page.len() < StatementsRequest::PIECE_BYTES;
        let stored = self.on_disk(move |history| match decode_canonical(&page) {
            Ok(page) => history.fill(gap, page),
            Err(_) => Err(ArchiveError::FalsePage { blocks: gap }.into()),
        });
        match stored.await {
            Err(HistoryError::Archive(error @ ArchiveError::FalsePage { .. })) => {
                if is_one_piece {
                    self.penalize(peer, &error.to_string());
                }
                Ok(None)
            }
            stored => stored.map(Some),
        }
    }

    fn penalize(&self, peer: PeerId, detail: &str) {
        tracing::warn!(%peer, detail, "false_statements");
        let violation = Offence::InvalidChunk.with_detail(format_args!("statements: {detail}"));
        // A peer that escapes because the queue is full is reported in its next turn.
        let _is_queued = self.net.report_offence(peer, violation).is_ok();
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&HistoryStore) -> Result<T, HistoryError> + Send + 'static,
    ) -> Result<T, HistoryError> {
        let history = self.history.clone();
        spawn_blocking(move || work(&history)).await.map_err(std::io::Error::from)?
    }
}
