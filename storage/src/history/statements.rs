//! Connects the [archive](crate::archive) to the history, which supplies its blocks and proves its pages.

use std::ops::Range;
use std::time::Duration;

use palisade_protocol::archive::{ArchivePage, EncodedHeader};
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::{ByteLen, Height, TimeMs};

use super::{HistoryError, HistoryStore, Result};
use crate::archive::{ArchiveError, BlockSource, PageStart, StoredPage};
use crate::chain_index::BlockResults;
use crate::disk::leaves_reserve;

/// The time that the history thread may spend on new blocks in each of its rounds.
const EXTEND_TIME_MAX: Duration = Duration::from_millis(200);
/// How long a snapshot, pruning or a shutdown waits for an archive that is far behind.
const PRESERVE_TIME_MAX: Duration = Duration::from_secs(2);

/// What limits the statements that a node keeps and fetches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StatementLimits {
    /// How long statements are kept, by the times of blocks; `None` keeps all.
    pub(crate) period: Option<TimeMs>,
    /// The free space below which the node takes no jobs.
    pub(crate) reserve: ByteLen,
}

impl BlockSource for HistoryStore {
    fn indexed_range(&self) -> std::result::Result<Range<u64>, ArchiveError> {
        Ok(self.0.blocks.indexes()?)
    }

    fn results(&self, index: u64) -> std::result::Result<Option<BlockResults>, ArchiveError> {
        Ok(self.0.blocks.results(index)?)
    }

    fn header(&self, index: u64) -> Option<EncodedHeader> {
        self.0.blocks.header(index)
    }

    fn checkpoint(&self, size: u64) -> Option<Checkpoint> {
        // A later checkpoint would be waited for.
        (size <= self.size()).then(|| Self::checkpoint(self, size).ok())?
    }
}

impl HistoryStore {
    /// A page of the archive with its path to the checkpoint of `size`. It ends no later than that checkpoint.
    ///
    /// # Errors
    /// [`ArchiveError::Gap`] if the node lacks the block at `start`.
    pub fn archive_page(&self, start: PageStart, size: u64) -> Result<ArchivePage> {
        let lowest = if let PageStart::Index(index) = start { index } else { 0 };
        if lowest >= size || !self.0.blocks.reaches(size) {
            return Err(HistoryError::Unknown { size: size.min(self.size()) });
        }
        let page = self.0.archive.read(self, start, size)?;
        let last_index = page.end() - 1;
        let StoredPage { before, mut blocks } = page;
        // The reader learns until when the checkpoint reaches, and not only to the hour.
        if last_index + 1 == size
            && let Some(last) = blocks.last_mut().filter(|last| last.header.is_none())
        {
            last.header = self.0.blocks.header(last_index);
        }
        Ok(ArchivePage { before, blocks, path: self.path(last_index, size)? })
    }

    /// For a peer: the page with the latest of `blocks` that this node has, and its path to the checkpoint
    /// that ends with `blocks`. It is checked, because the peer would take a bad file for a lie.
    #[must_use]
    pub fn newest_archive_page(&self, blocks: Range<u64>) -> Option<ArchivePage> {
        let checkpoint = BlockSource::checkpoint(self, blocks.end)?;
        let start = self.0.archive.newest_start(&blocks)?;
        let page = self.archive_page(PageStart::Index(start), blocks.end).ok()?;
        page.is_part_of(&checkpoint).then_some(page)
    }

    /// The ranges of blocks whose statements this node lacks although it would keep them, in order. If it keeps
    /// them only for a period, the first range may include older blocks, whose times it does not know yet.
    #[must_use]
    pub fn statement_gaps(&self) -> Vec<Range<u64>> {
        self.0.statement_gaps.lock().clone()
    }

    /// The number of blocks in [`Self::statement_gaps`].
    #[must_use]
    pub fn statement_gap_blocks(&self) -> u64 {
        self.0.statement_gaps.lock().iter().map(|gap| gap.end - gap.start).sum()
    }

    /// Whether a page for this gap could be stored now, and so is worth a request.
    ///
    /// # Errors
    /// [`HistoryError::Missing`] until the node has the tiles to check it, or [`ArchiveError::NoSpace`].
    pub fn may_fill(&self, gap: &Range<u64>) -> Result<()> {
        // Years of statements must not bring a validator to the point where it declines jobs.
        let reserve = self.0.statement_limits.reserve;
        if !leaves_reserve(&self.0.folder.0, reserve.0, reserve) {
            return Err(ArchiveError::NoSpace.into());
        }
        self.checkpoint(gap.end).map(drop)
    }

    /// Stores what anybody has sent as [`Self::newest_archive_page`] of this gap. Returns its blocks.
    ///
    /// # Errors
    /// [`ArchiveError::FalsePage`] if it is false. No other error is the sender's fault.
    pub fn fill(&self, gap: Range<u64>, page: ArchivePage) -> Result<Range<u64>> {
        let filled = self.0.archive.insert(page, gap.start, &self.checkpoint(gap.end)?)?;
        self.find_statement_gaps()?;
        Ok(filled)
    }

    pub(super) fn find_statement_gaps(&self) -> Result<()> {
        let newest_time = || self.0.blocks.header(self.size().checked_sub(1)?)?.time_ms();
        let period = self.0.statement_limits.period;
        let expired = period.and_then(|period| Some(newest_time()?.saturating_sub(period)));
        let gaps = self.0.archive.gaps(self, expired)?;
        *self.0.statement_gaps.lock() = gaps;
        Ok(())
    }

    /// One round of the history thread: adds the new blocks to the archive, and checks one old file.
    pub(super) fn maintain_archive(&self) -> Result<()> {
        let extended = self.0.archive.extend(self, self.size(), EXTEND_TIME_MAX);
        self.find_statement_gaps()?;
        match extended {
            Ok(()) | Err(ArchiveError::Behind) => Ok(self.0.archive.check_next(self)?),
            Err(error) => Err(error.into()),
        }
    }

    /// Makes the statements of the first `size` blocks durable, as far as the node has them.
    pub(super) fn preserve_statements(&self, size: u64) -> Result<()> {
        Ok(self.0.archive.preserve(self, size, PRESERVE_TIME_MAX)?)
    }

    /// Deletes the statements that are beyond their period at `now`, except those of the blocks from
    /// `first_kept` on.
    pub(crate) fn expire_statements(&self, now: TimeMs, first_kept: Height) -> Result<()> {
        let Some(period) = self.0.statement_limits.period else {
            return Ok(());
        };
        let pruned = self.0.blocks.size_at(first_kept.previous());
        Ok(self.0.archive.expire(now.saturating_sub(period), pruned)?)
    }
}
