//! Connects the [archive](crate::archive) to the history, which supplies its blocks and proves its pages.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use palisade_protocol::archive::{ArchivePage, EncodedHeader};
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::{Height, TimeMs};

use super::{HistoryError, HistoryStore, Result};
use crate::archive::{ArchiveError, BlockSource, PageStart, StoredPage};
use crate::chain_index::BlockResults;

/// The time that the history thread may spend on new blocks in each of its rounds.
const EXTEND_TIME_MAX: Duration = Duration::from_millis(200);
/// How long a snapshot, pruning or a shutdown waits for an archive that is far behind.
const PRESERVE_TIME_MAX: Duration = Duration::from_secs(2);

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

    /// The number of blocks whose statements are missing, although the node has earlier and later ones.
    #[must_use]
    pub fn statement_gap_blocks(&self) -> u64 {
        self.0.statement_gap_blocks.load(Ordering::Relaxed)
    }

    /// One round of the history thread: adds the new blocks to the archive, and checks one old file.
    pub(super) fn maintain_archive(&self) -> Result<()> {
        let extended = self.0.archive.extend(self, self.size(), EXTEND_TIME_MAX);
        self.0.statement_gap_blocks.store(self.0.archive.gap_blocks(), Ordering::Relaxed);
        match extended {
            Ok(()) | Err(ArchiveError::Behind) => Ok(self.0.archive.check_next(self)?),
            Err(error) => Err(error.into()),
        }
    }

    /// Makes the statements of the first `size` blocks durable, as far as the node has them.
    pub(super) fn preserve_statements(&self, size: u64) -> Result<()> {
        Ok(self.0.archive.preserve(self, size, PRESERVE_TIME_MAX)?)
    }

    /// Deletes the statements from before `time`, except those of the blocks from `first_kept` on.
    pub(crate) fn expire_statements(&self, time: TimeMs, first_kept: Height) -> Result<()> {
        Ok(self.0.archive.expire(time, self.0.blocks.size_at(first_kept.previous()))?)
    }
}
