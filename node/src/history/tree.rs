//! Serves the [history tree](palisade_protocol::history): checkpoints, paths, tiles and the
//! pages of the archive.
//!
//! The tree ends where the newest published state does. Statements are served from that state too, so
//! the newest checkpoint covers every statement that a client has got from this node.

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::codec::encode;
use palisade_protocol::history::{Checkpoint, HistoryPath};
use palisade_protocol::light_client::CheckpointBlock;
use palisade_protocol::tiles::Tile;
use palisade_protocol::units::Height;
use palisade_storage::archive::{ArchiveError, PageStart};
use palisade_storage::history::HistoryError;
use palisade_storage::light_blocks::checkpoint_block;

use super::ChainHistory;
use crate::panic::run_blocking;

/// A client often has its checkpoint from another node, which can be this many blocks ahead.
const BLOCKS_AHEAD_MAX: u64 = 2;

fn tree_problem(error: HistoryError) -> Problem {
    let code = match error {
        HistoryError::Unknown { .. } => ErrorCode::HistoryUnknown,
        HistoryError::Missing(_) => ErrorCode::HistoryMissing,
        HistoryError::Archive(ArchiveError::Behind) => ErrorCode::CheckSync,
        HistoryError::Archive(ArchiveError::Gap { resumes: Some(time), .. }) => {
            let time = palisade_clock::timestamp::rfc3339(time.0 / 1_000);
            let text = format!("{error}; the next block that this node has is of {time}");
            return Problem::new(ErrorCode::HistoryStatementsMissing, text);
        }
        HistoryError::Archive(ArchiveError::Gap { .. }) => ErrorCode::HistoryStatementsMissing,
        _ => ErrorCode::Internal,
    };
    Problem::new(code, error)
}

impl ChainHistory {
    /// The size of the newest checkpoint.
    pub(crate) fn size(&self) -> u64 {
        self.snapshot().state.history().size()
    }

    pub(crate) fn missing_tiles(&self) -> u64 {
        self.storage.history().missing_tiles()
    }

    pub(crate) fn missing_statement_blocks(&self) -> u64 {
        self.storage.history().statement_gap_blocks()
    }

    /// The checkpoint of the first `size` blocks. The newest one comes from memory.
    pub(crate) async fn checkpoint(&self, size: u64) -> Result<Checkpoint, Problem> {
        let newest = Checkpoint::of(self.snapshot().state.history());
        if size == newest.size {
            return Ok(newest);
        }
        let tree = self.storage.history().clone();
        run_blocking(move || tree.checkpoint(size)).await.map_err(tree_problem)
    }

    pub(crate) async fn tile(&self, tile: Tile) -> Result<Vec<u8>, Problem> {
        let tree = self.storage.history().clone();
        run_blocking(move || tree.tile(tile)).await.map_err(tree_problem)
    }

    /// The path of the leaf `index` to the checkpoint of `size`. May wait for a block.
    pub(crate) async fn path(&self, index: u64, size: u64) -> Result<HistoryPath, Problem> {
        self.wait_for_size(size).await?;
        let reader = self.tree_readers.acquire().await;
        let tree = self.storage.history().clone();
        reader.run(move || tree.path(index, size)).await.map_err(tree_problem)
    }

    /// An encoded page of the archive, with its path to the checkpoint of `size`. May wait for a block.
    pub(crate) async fn archive_page(
        &self,
        start: PageStart,
        size: u64,
    ) -> Result<Vec<u8>, Problem> {
        self.wait_for_size(size).await?;
        let reader = self.archive_readers.acquire().await;
        let tree = self.storage.history().clone();
        let page = reader.run(move || tree.archive_page(start, size).map(|page| encode(&page)));
        page.await.map_err(tree_problem)
    }

    /// The last block of the checkpoint of `size`. May wait for that block.
    pub(crate) async fn checkpoint_block(&self, size: u64) -> Result<CheckpointBlock, Problem> {
        let height = Height(size.saturating_sub(self.inherited_size));
        if height == Height::ZERO {
            let text =
                format!("the checkpoint of size {size} ends before this chain's first block");
            return Err(Problem::new(ErrorCode::BlockPruned, text).hint("Use a later checkpoint."));
        }
        self.wait_for_size(size).await?;
        let reader = self.tree_readers.acquire().await;
        let storage = self.storage.clone();
        let block = reader.run(move || checkpoint_block(&storage, height)).await;
        block.map_err(|error| self.block_problem(error))
    }

    /// Fails unless the history has `size` blocks, or is about to get them.
    async fn wait_for_size(&self, size: u64) -> Result<(), Problem> {
        let is_near = size <= self.size().saturating_add(BLOCKS_AHEAD_MAX);
        let reached = self.wait_for_block(|snapshot| snapshot.state.history().size() >= size);
        // A size far ahead fails at once, so that it cannot make a request wait.
        if is_near && reached.await.is_some() {
            return Ok(());
        }
        Err(tree_problem(HistoryError::Unknown { size: self.size() }))
    }
}
