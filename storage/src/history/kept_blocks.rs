//! The part of the history that the chain index has: for each kept block its leaf, and the frontier
//! before it.

use std::ops::Range;
use std::sync::OnceLock;

use palisade_protocol::archive::EncodedHeader;
use palisade_protocol::digest::Digest;
use palisade_protocol::merkle::{Frontier, Subtree};
use palisade_protocol::units::Height;

use super::Result;
use crate::archive::header_in;
use crate::blocks::BlockReader;
use crate::chain_index::{BlockResults, ChainIndex};
use crate::kv::StoreError;
use crate::light_blocks::INDEX_WAIT_MAX;

#[derive(Debug)]
pub(super) struct KeptBlocks {
    log: BlockReader,
    index: ChainIndex,
    /// Height and history of the state with which the node has started.
    pub(super) start: OnceLock<(Height, Frontier)>,
}

impl KeptBlocks {
    pub(super) const fn new(log: BlockReader, index: ChainIndex) -> Self {
        Self { log, index, start: OnceLock::new() }
    }

    /// The size of the history after the block of a height.
    pub(super) fn size_at(&self, height: Height) -> u64 {
        let size = |(start, history): &(Height, Frontier)| history.size() - start.0 + height.0;
        self.start.get().map_or(0, size)
    }

    /// The inverse of [`Self::size_at`]; zero for the blocks of a predecessor.
    fn height_at(&self, size: u64) -> Height {
        Height(size.saturating_sub(self.size_at(Height::ZERO)))
    }

    pub(super) fn size(&self) -> u64 {
        self.start.get().map_or(0, |(start, _)| self.size_at(self.index.last().max(*start)))
    }

    /// Whether the history has `size` leaves. Waits if the last one is about to be indexed.
    pub(super) fn reaches(&self, size: u64) -> bool {
        let height = self.height_at(size);
        size <= self.size()
            || (self.start.get().is_some()
                && self.log.tip().is_some_and(|tip| tip.height >= height)
                && self.index.wait_for(height, INDEX_WAIT_MAX))
    }

    /// The indexes in the history of the blocks that the chain index has.
    pub(super) fn indexes(&self) -> std::result::Result<Range<u64>, StoreError> {
        let oldest = self.index.complete_from(self.log.first())?;
        Ok(self.size_at(oldest.previous())..self.size())
    }

    pub(super) fn results(
        &self,
        index: u64,
    ) -> std::result::Result<Option<BlockResults>, StoreError> {
        self.index.block_results(self.height_at(index + 1))
    }

    pub(super) fn header(&self, index: u64) -> Option<EncodedHeader> {
        header_in(&self.log, self.height_at(index + 1))
    }

    /// The last of `size` leaves and the frontier before it, if its block is kept.
    fn last_of(&self, size: u64) -> Result<Option<(Digest, Frontier)>> {
        let results = self.index.block_results(self.height_at(size))?;
        Ok(results.map(|it| (it.leaf(), it.before)))
    }

    /// The frontier of `size` leaves, if the last one's block is kept.
    pub(super) fn frontier(&self, size: u64) -> Result<Option<Frontier>> {
        Ok(self.last_of(size)?.map(|(leaf, mut frontier)| {
            frontier.push(leaf);
            frontier
        }))
    }

    /// The root of a subtree that ends with a kept block.
    pub(super) fn completed(&self, subtree: Subtree) -> Result<Option<Digest>> {
        let last = self.last_of(subtree.leaves().end)?;
        Ok(last.and_then(|(leaf, before)| find(before.completed_by(leaf), subtree)))
    }

    /// The frontier before the oldest kept block. It has all older subtrees that the path of any kept
    /// block needs.
    pub(super) fn oldest_frontier(&self) -> Result<Frontier> {
        let oldest = self.index.complete_from(self.log.first())?;
        Ok(self.index.block_results(oldest)?.map(|results| results.before).unwrap_or_default())
    }
}

pub(super) fn find(
    mut roots: impl Iterator<Item = (Subtree, Digest)>,
    wanted: Subtree,
) -> Option<Digest> {
    roots.find_map(|(subtree, root)| (subtree == wanted).then_some(root))
}
