//! The history: one [Merkle tree](crate::merkle) with a leaf for each committed block.
//!
//! ```text
//! statement -> results root -> leaf = block id ‖ results root -> root of the history = checkpoint
//! ```
//! The past is proven by these hashes alone, so a proof does not depend on any key. A successor chain
//! continues the tree of its predecessor, so the index of a leaf is not in general a height.

use std::fmt;
use std::str::FromStr;

use bincode::{Decode, Encode};
use thiserror::Error;

use crate::codec::Canonical;
use crate::digest::{BlockId, Digest};
use crate::merkle::{
    Frontier, MerkleTree, PATH_BYTES_MAX, Subtree, inclusion_path, leaf_hash, root_of,
    root_of_path, roots_of_path,
};
use crate::statement::Statement;

/// The first `size` blocks of a history, by their root. Its text form is `SIZE:ROOT`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct Checkpoint {
    pub size: u64,
    pub root: Digest,
}

impl Checkpoint {
    /// Length of the encoding.
    pub const LEN: usize = 8 + 32;

    #[must_use]
    pub fn of(history: &Frontier) -> Self {
        Self { size: history.size(), root: history.root() }
    }
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.size, self.root)
    }
}

/// The text is not a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("expected SIZE:ROOT, a number of blocks and 64 hexadecimal digits")]
pub struct BadCheckpoint;

impl FromStr for Checkpoint {
    type Err = BadCheckpoint;

    fn from_str(text: &str) -> Result<Self, BadCheckpoint> {
        let (digits, root) = text.split_once(':').ok_or(BadCheckpoint)?;
        // `parse` also accepts a plus sign and leading zeros, but a checkpoint has one spelling.
        let size = digits.parse::<u64>().ok().filter(|size| size.to_string() == digits);
        size.zip(root.parse().ok()).map(|(size, root)| Self { size, root }).ok_or(BadCheckpoint)
    }
}

/// The root over the statements of one block, which the ledger orders by job id.
#[must_use]
pub fn results_root(statements: &[Statement]) -> Digest {
    root_of(statements.iter().map(Statement::leaf_hash))
}

/// The hash of a block's leaf in the history.
#[must_use]
pub fn block_leaf(block: &BlockId, results_root: &Digest) -> Digest {
    leaf_hash(&[block.as_ref(), results_root.as_ref()].concat())
}

/// A leaf of the history with its inclusion path. Anybody may supply it. It has the leaf's hash, so it
/// can also show that a place in the history holds *another* block than a proof claims.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct HistoryPath {
    pub index: u64,
    /// Size of the checkpoint to which it leads.
    pub size: u64,
    pub leaf: Digest,
    /// From the leaf upwards.
    pub siblings: Vec<Digest>,
}

impl Canonical for HistoryPath {
    const BYTES_MAX: usize = 8 + 8 + 32 + PATH_BYTES_MAX;
}

impl HistoryPath {
    /// The path of the leaf `index` to the checkpoint of `size`. `index` must be below `size`.
    ///
    /// # Errors
    /// Any error of `read`, which gives the root of a subtree of the history.
    pub fn read<E>(
        index: u64,
        size: u64,
        mut read: impl FnMut(Subtree) -> Result<Digest, E>,
    ) -> Result<Self, E> {
        let leaf = read(Subtree::leaf(index))?;
        Ok(Self { index, size, leaf, siblings: inclusion_path(index, size, read)? })
    }

    /// The checkpoint to which it leads; `None` if it is malformed.
    #[must_use]
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        let root = root_of_path(self.leaf, self.index, self.size, &self.siblings)?;
        Some(Checkpoint { size: self.size, root })
    }

    /// The checkpoint that ends with this leaf, if the path leads to `trusted`, whose history then
    /// begins with that checkpoint's.
    #[must_use]
    pub fn prefix_of(&self, trusted: &Checkpoint) -> Option<Checkpoint> {
        let roots = roots_of_path(self.leaf, self.index, self.size, &self.siblings)?;
        let prefix = Checkpoint { size: self.index.checked_add(1)?, root: roots.up_to_leaf };
        (Checkpoint { size: self.size, root: roots.whole } == *trusted).then_some(prefix)
    }
}

/// The way from a statement to a checkpoint, through exactly two trees.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct StatementPath {
    /// Position of the statement among the `count` of its block, and its siblings in their tree.
    pub position: u64,
    pub count: u64,
    pub in_block: Vec<Digest>,
    pub block: BlockId,
    /// Index of the block among the `size` of the checkpoint, and its siblings in the history.
    pub index: u64,
    pub size: u64,
    pub in_history: Vec<Digest>,
}

impl Canonical for StatementPath {
    const BYTES_MAX: usize = 4 * 8 + 32 + 2 * PATH_BYTES_MAX;
}

impl StatementPath {
    /// The path to the checkpoint that ends with the statement's block, which its header proves.
    /// `results` is the tree of the block's statements, and `before` the history before the block.
    /// `None` if the block has no statement at `position`.
    #[must_use]
    pub fn new(
        results: &MerkleTree,
        position: u64,
        block: BlockId,
        before: &Frontier,
    ) -> Option<Self> {
        Some(Self {
            position,
            count: results.size(),
            in_block: results.path(position)?,
            block,
            index: before.size(),
            size: before.size().checked_add(1)?,
            in_history: before.path_of_next(),
        })
    }

    /// The part in the history, with the leaf that follows from `statement`; `None` if the part in
    /// the block is malformed.
    #[must_use]
    pub fn history_path(&self, statement: &Statement) -> Option<HistoryPath> {
        let results =
            root_of_path(statement.leaf_hash(), self.position, self.count, &self.in_block)?;
        let leaf = block_leaf(&self.block, &results);
        let siblings = self.in_history.clone();
        Some(HistoryPath { index: self.index, size: self.size, leaf, siblings })
    }
}
