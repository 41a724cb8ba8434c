//! Fetches the tiles of the history that this node lacks, because it has joined by a snapshot or a file
//! is damaged. [`HistoryStore`] names them, each after the one above it, and checks them.
//!
//! Nothing waits for this task, so it is slow on purpose: one request at a time, and at most a MiB
//! per second.

use std::collections::VecDeque;
use std::time::Duration;

use palisade_metrics::{IntGauge, Registry};
use palisade_net::{NetHandle, Offence, PeerId, Role, SnapshotEvent};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::snapshot::{REQUEST_TILES_MAX, SnapshotRequest, SnapshotResponse};
use palisade_protocol::tiles::Tile;
use palisade_storage::history::{HistoryError, HistoryStore};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

const PAUSE: Duration = Duration::from_millis(500);
/// A peer that sends all requested tiles within this time gets the next request too.
const PROMPT_MAX: Duration = Duration::from_secs(3);
/// Longer than the network's own timeout, in case the event about that is dropped.
const RESPONSE_WAIT_MAX: Duration = Duration::from_secs(20);

pub(crate) struct TileFetch {
    pub(crate) history: HistoryStore,
    pub(crate) net: NetHandle,
    pub(crate) responses: mpsc::Receiver<SnapshotEvent>,
    pub(crate) metrics: HistoryMetrics,
}

#[derive(Clone)]
pub(crate) struct HistoryMetrics {
    missing_tiles: IntGauge,
    pub(super) statement_gap_blocks: IntGauge,
}

impl HistoryMetrics {
    pub(crate) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        Ok(Self {
            missing_tiles: registry.gauge(
                "palisade_history_tiles_missing",
                "Tiles of the history that are absent or damaged, and that the node tries to get from its peers",
            )?,
            statement_gap_blocks: registry.gauge(
                "palisade_history_statement_gap_blocks",
                "Blocks whose statements the node lacks for audits, and tries to get from its peers",
            )?,
        })
    }
}

/// The peers to ask for parts of the history, validators first.
pub(super) fn history_sources(net: &NetHandle) -> Vec<PeerId> {
    let mut connected = net.view().peers.clone();
    connected.retain(|row| row.role != Role::Seed);
    connected.sort_by_key(|row| row.validator.is_none());
    connected.iter().map(|row| row.peer).collect()
}

/// What a peer has made of a request.
enum TileOutcome {
    All,
    NotAll,
    Invalid(String),
}

impl TileFetch {
    pub(crate) async fn run(mut self) {
        let mut peers = VecDeque::new();
        for id in 0.. {
            let missing = self.history.missing_tiles();
            match (self.metrics.missing_tiles.get(), missing) {
                (0, 1..) => tracing::info!(tiles = missing, "history_incomplete"),
                (1.., 0) => tracing::info!("history_complete"),
                _ => {}
            }
            self.metrics.missing_tiles.set(i64::try_from(missing).unwrap_or(i64::MAX));
            sleep(PAUSE).await;
            if missing > 0 {
                self.fill(id, &mut peers).await;
            }
        }
    }

    /// Sends one request. `peers` are those that have not had their turn yet.
    async fn fill(&mut self, id: u64, peers: &mut VecDeque<PeerId>) -> Option<()> {
        let history = self.history.clone();
        let wanted = spawn_blocking(move || history.repair(REQUEST_TILES_MAX)).await.ok()?;
        let wanted = wanted.inspect_err(|error| tracing::warn!(%error, "tile_not_stored")).ok();
        let wanted = wanted.filter(|tiles| !tiles.is_empty())?;
        if peers.is_empty() {
            peers.extend(history_sources(&self.net));
        }
        let peer = peers.pop_front()?;
        let sent_at = palisade_clock::now();
        self.net.request_snapshot(peer, id, &SnapshotRequest::Tiles(wanted.clone())).ok()?;
        let response = timeout(RESPONSE_WAIT_MAX, self.response(id)).await.ok()??;
        let history = self.history.clone();
        let is_prompt = sent_at.elapsed() <= PROMPT_MAX;
        match spawn_blocking(move || store(&history, &wanted, &response)).await.ok()? {
            TileOutcome::All if is_prompt => peers.push_front(peer),
            TileOutcome::All | TileOutcome::NotAll => {}
            TileOutcome::Invalid(detail) => {
                tracing::warn!(%peer, detail, "false_tile");
                let violation = Offence::InvalidChunk.with_detail(format_args!("tile: {detail}"));
                self.net.report_offence(peer, violation).ok()?;
            }
        }
        Some(())
    }

    async fn response(&mut self, id: u64) -> Option<Vec<u8>> {
        loop {
            let event = self.responses.recv().await?;
            if event.id == id {
                return event.response;
            }
        }
    }
}

fn store(history: &HistoryStore, wanted: &[Tile], response: &[u8]) -> TileOutcome {
    let tiles = match decode_canonical(response) {
        Ok(SnapshotResponse::Tiles(tiles)) if tiles.len() == wanted.len() => tiles,
        Ok(SnapshotResponse::Unavailable) => return TileOutcome::NotAll,
        _ => {
            return TileOutcome::Invalid(
                "the response does not list the requested tiles".to_owned(),
            );
        }
    };
    let mut supplied = TileOutcome::All;
    for (tile, bytes) in wanted.iter().zip(tiles) {
        match bytes.map(|bytes| history.insert(*tile, &bytes)) {
            Some(Ok(())) => continue,
            Some(Err(error @ HistoryError::Mismatch(_))) => {
                return TileOutcome::Invalid(error.to_string());
            }
            Some(Err(error)) => tracing::warn!(%error, "tile_not_stored"),
            None => {}
        }
        supplied = TileOutcome::NotAll;
    }
    supplied
}
