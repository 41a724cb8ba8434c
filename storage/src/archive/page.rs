//! A page as it is stored: consecutive blocks, with the history before them.

use bincode::{Decode, Encode};
use palisade_protocol::archive::{ArchivePage, ArchivedBlock};
use palisade_protocol::codec::Canonical;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::merkle::Frontier;
use palisade_protocol::units::TimeMs;

use super::PageStart;
use super::folder::PageName;

/// An [`ArchivePage`] without its path, which depends on the reader's checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct StoredPage {
    pub(crate) before: Frontier,
    pub(crate) blocks: Vec<ArchivedBlock>,
}

impl Canonical for StoredPage {
    const BYTES_MAX: usize = ArchivePage::BYTES_MAX;
}

impl StoredPage {
    /// The index of the block after its last one.
    pub(crate) const fn end(&self) -> u64 {
        self.before.size().saturating_add(self.blocks.len() as u64)
    }

    pub(super) fn name(&self) -> PageName {
        let time = self.blocks.iter().find_map(ArchivedBlock::time_ms);
        PageName { first: self.before.size(), end: self.end(), time }
    }

    /// Whether `checkpoint` ends with these blocks, and each header is that of its block.
    pub(super) fn leads_to(&self, checkpoint: Checkpoint) -> bool {
        let has_own_header =
            |block: &ArchivedBlock| block.header.as_ref().is_none_or(|it| it.id() == block.id);
        let mut history = self.before.clone();
        for block in &self.blocks {
            history.push(block.leaf());
        }
        Checkpoint::of(&history) == checkpoint && self.blocks.iter().all(has_own_header)
    }

    /// Drops the blocks that are not among the first `size` of the history.
    pub(super) fn truncate(&mut self, size: u64) {
        self.blocks.truncate(self.position_of(size));
    }

    /// The blocks from `start` on that are among the first `size` of the history.
    pub(super) fn cut(mut self, start: PageStart, size: u64) -> Self {
        self.truncate(size);
        let skipped = match start {
            PageStart::Index(index) => self.position_of(index),
            PageStart::Before(time) => {
                let is_earlier =
                    |block: &ArchivedBlock| block.time_ms().is_some_and(|it| it < time);
                self.blocks.iter().rposition(is_earlier).unwrap_or(0)
            }
        };
        for block in self.blocks.drain(..skipped) {
            self.before.push(block.leaf());
        }
        self
    }

    /// How many of its blocks have a lower index.
    fn position_of(&self, index: u64) -> usize {
        let position = index.saturating_sub(self.before.size());
        usize::try_from(position).unwrap_or(usize::MAX).min(self.blocks.len())
    }
}

/// The hour of UTC that a time is in, counted from 1970.
pub(super) const fn hour_of(time: TimeMs) -> u64 {
    const HOUR_MS: u64 = 3_600_000;
    time.0 / HOUR_MS
}
