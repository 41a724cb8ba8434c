//! The statements of each kept block, and the frontier of the history before it. With them a node proves
//! the jobs of these blocks without any tile.
//!
//! A whole frontier takes several times the space of an empty block's events. But a group of consecutive
//! blocks shares the frontier before its first one, the *base*, which is stored once. Each block stores only
//! the subtrees after that, two on average.

use std::sync::Arc;

use bincode::{Decode, Encode};
use palisade_protocol::digest::{BlockId, Digest};
use palisade_protocol::history::{block_leaf, results_root};
use palisade_protocol::merkle::Frontier;
use palisade_protocol::statement::Statement;
use palisade_protocol::units::Height;

use super::reader::DAMAGED;
use super::rows::key_of;
use super::{ChainIndex, kind};
use crate::kv::{Kv as _, StoreError};

/// A group of blocks is a subtree of this level.
const GROUP_LEVEL: u32 = 4;
const GROUP_BLOCKS: u64 = 1 << GROUP_LEVEL;

/// What a block adds to the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockResults {
    pub block: BlockId,
    /// The history without this block. Its size is the index of the block's leaf.
    pub before: Frontier,
    /// Root of the tree of `statements`.
    pub results_root: Digest,
    /// By job id.
    pub statements: Arc<[Statement]>,
}

/// [`BlockResults`] without the base.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct StoredResults {
    block: BlockId,
    index: u64,
    after_base: Vec<Digest>,
    /// `None` if there are no statements.
    results_root: Option<Digest>,
    statements: Arc<[Statement]>,
}

impl BlockResults {
    /// The hash of the block's leaf.
    #[must_use]
    pub fn leaf(&self) -> Digest {
        block_leaf(&self.block, &self.results_root)
    }

    /// Key and value of the row with the base.
    pub(super) fn base_row(&self, height: Height) -> (Vec<u8>, Vec<u8>) {
        let base = self.before.subtrees().filter(|(subtree, _)| subtree.level >= GROUP_LEVEL);
        (base_key(height, self.before.size()), base.flat_map(|(_, root)| root.0).collect())
    }

    pub(super) fn without_base(self) -> StoredResults {
        let own = self.before.subtrees().filter(|(subtree, _)| subtree.level < GROUP_LEVEL);
        StoredResults {
            block: self.block,
            index: self.before.size(),
            after_base: own.map(|(_, root)| root).collect(),
            results_root: (!self.statements.is_empty()).then_some(self.results_root),
            statements: self.statements,
        }
    }
}

/// The key has the last height of the group, so that the base is pruned with that block.
fn base_key(height: Height, index: u64) -> Vec<u8> {
    let last = height.plus(GROUP_BLOCKS - 1 - index % GROUP_BLOCKS);
    key_of(kind::FRONTIER_BASE, &[&last.0.to_be_bytes()])
}

impl ChainIndex {
    /// The statements of a block with its place in the history; `None` if it is pruned or not indexed.
    pub fn block_results(&self, height: Height) -> Result<Option<BlockResults>, StoreError> {
        self.kv.with(|kv| {
            let Some(block) = self.log.read(kv, height)? else { return Ok(None) };
            let stored = &block.results;
            let Some(base) = kv.get(&base_key(height, stored.index))? else { return Ok(None) };
            let base = base.as_chunks().0.iter().copied().map(Digest);
            let mut roots = base.chain(stored.after_base.iter().copied());
            Ok(Some(BlockResults {
                block: stored.block,
                before: Frontier::read(stored.index, |_| roots.next().ok_or(DAMAGED))?,
                results_root: stored.results_root.unwrap_or_else(|| results_root(&[])),
                statements: Arc::clone(&stored.statements),
            }))
        })
    }
}
