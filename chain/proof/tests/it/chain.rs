//! A history of 300 blocks, the sixth of which has decided a job.

use palisade_primitives::digest::{BlockId, sha256};
use palisade_primitives::history::{Checkpoint, HistoryPath, StatementPath, block_leaf};
use palisade_primitives::merkle::{Frontier, MerkleTree, Subtree, leaf_hash, root_of};
use palisade_primitives::statement::Statement;
use palisade_primitives::tiles::{CHECKPOINT_FILE, TILE_HEIGHT, Tile};
use palisade_proof::Proof;

use crate::jobs::SampleJob;

pub(crate) const SIZE: u64 = 300;
pub(crate) const INDEX: u64 = 5;

pub(crate) struct ProvingChain {
    tree: MerkleTree,
    pub(crate) statement_path: StatementPath,
}

impl ProvingChain {
    pub(crate) fn with(statement: &Statement) -> Self {
        let results =
            MerkleTree::new(vec![leaf_hash(b"one"), statement.leaf_hash(), leaf_hash(b"other")]);
        let block = |index: u64| BlockId(sha256(&index.to_be_bytes()));
        let leaf = |index| {
            block_leaf(&block(index), &if index == INDEX { results.root() } else { root_of([]) })
        };
        let before = (0..INDEX).map(leaf).collect();
        let statement_path = StatementPath::new(&results, 1, block(INDEX), &before).unwrap();
        Self { tree: MerkleTree::new((0..SIZE).map(leaf).collect()), statement_path }
    }

    pub(crate) fn checkpoint(&self, size: u64) -> Checkpoint {
        Checkpoint::of(&Frontier::read(size, |subtree| self.tree.get(subtree).ok_or(())).unwrap())
    }

    pub(crate) fn path(&self, index: u64, size: u64) -> Option<HistoryPath> {
        HistoryPath::read(index, size, |subtree| self.tree.get(subtree).ok_or(())).ok()
    }

    /// The names and contents of the files in its folder of tiles.
    pub(crate) fn files(&self) -> impl Iterator<Item = (String, Vec<u8>)> {
        let tiles = Tile::all(SIZE).map(|tile| {
            let level = u32::from(tile.level) * TILE_HEIGHT;
            let indexes = (tile.index << TILE_HEIGHT..).take(tile.width.into());
            let bytes =
                indexes.flat_map(|index| self.tree.get(Subtree { level, index }).unwrap().0);
            (tile.to_string(), bytes.collect())
        });
        tiles.chain([(CHECKPOINT_FILE.into(), format!("{}\n", self.checkpoint(SIZE)).into())])
    }
}

/// The proof of a job in a chain of its own.
pub(crate) fn prove(job: &SampleJob) -> Proof {
    job.proof(ProvingChain::with(&job.statement()).statement_path)
}
