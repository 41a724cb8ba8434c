//! The hashes of the chain's [history](palisade_protocol::history), which a node keeps for ever.
//!
//! ```text
//! history/tile/…           the tiles, which any web server can mirror
//! history/checkpoint       SIZE:ROOT of the tree that they reach
//! history/unfinished/<n>   the leaves so far of a tile that is not full yet, or lacks older leaves
//! ```
//! No file is trusted. Each read checks a tile against the one above it, and the topmost against the
//! frontier of the node's own state. So it is harmless if a file is damaged, is left from before a
//! reset, or was copied here by the operator.
//!
//! Commits do not wait for this module. Once a second, a thread copies the new leaves from the chain
//! index, and until then readers take them from there. Only full tiles are synced to disk; what a crash
//! takes from the others is computed again. Before blocks are pruned, their leaves are made durable.

mod folder;
mod kept_blocks;
mod statements;
mod view;
mod writer;

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use palisade_protocol::digest::Digest;
use palisade_protocol::history::{Checkpoint, HistoryPath};
use palisade_protocol::merkle::{Frontier, Subtree};
use palisade_protocol::tiles::Tile;
use parking_lot::Mutex;

use crate::archive::{Archive, ArchiveError};
use crate::blocks::BlockReader;
use crate::chain_index::ChainIndex;
use crate::kv::StoreError;
use folder::TileFolder;
use kept_blocks::KeptBlocks;
pub(crate) use statements::StatementLimits;
use view::{TilePosition, TileView};
use writer::TileWriter;

/// Why hashes of the history cannot be read or stored.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The request is for something beyond the history, which has `size` blocks.
    #[error("the history of this node has only {size} blocks")]
    Unknown { size: u64 },
    /// The tile is absent or damaged, or cannot be checked without one that is.
    #[error("{0} of the history is missing")]
    Missing(Tile),
    /// Only [`HistoryStore::insert`] returns this.
    #[error("{0} does not match the history")]
    Mismatch(Tile),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Index(#[from] StoreError),
    #[error("cannot write the history: {0}")]
    Io(#[from] io::Error),
}

type Result<T> = std::result::Result<T, HistoryError>;

/// Reads the history and fills its gaps. Cheap to clone. All methods may block on the disk, except
/// [`Self::size`] and those that only tell what is missing.
#[derive(Clone, Debug)]
pub struct HistoryStore(Arc<HistoryStoreState>);

#[derive(Debug)]
struct HistoryStoreState {
    folder: TileFolder,
    archive: Archive,
    statement_limits: StatementLimits,
    /// The last result of [`Archive::gaps`].
    statement_gaps: Mutex<Vec<Range<u64>>>,
    blocks: KeptBlocks,
    /// The tree that the files are meant to hold.
    flushed: Mutex<Frontier>,
    missing: Mutex<BTreeSet<TilePosition>>,
    /// Held while files change. Readers do not take it.
    writer: Mutex<TileWriter>,
}

impl HistoryStore {
    /// The history is empty until [`Self::start`].
    pub(crate) fn new(
        dir: PathBuf,
        archive: Archive,
        statement_limits: StatementLimits,
        blocks: BlockReader,
        index: ChainIndex,
    ) -> Self {
        Self(Arc::new(HistoryStoreState {
            folder: TileFolder(dir),
            archive,
            statement_limits,
            statement_gaps: Mutex::default(),
            blocks: KeptBlocks::new(blocks, index),
            flushed: Mutex::default(),
            missing: Mutex::default(),
            writer: Mutex::default(),
        }))
    }

    fn view(&self) -> TileView<'_> {
        TileView::new(&self.0.folder, Some(&self.0.blocks), self.0.flushed.lock().clone())
    }

    /// Reads from the first `size` leaves, and notes the tiles that turn out to be unusable.
    fn read<T>(&self, size: u64, read: impl FnOnce(&mut TileView<'_>) -> Result<T>) -> Result<T> {
        if !self.0.blocks.reaches(size) {
            return Err(HistoryError::Unknown { size: self.size() });
        }
        let mut view = self.view();
        let outcome = read(&mut view);
        self.0.missing.lock().extend(view.unusable());
        outcome
    }

    /// The number of blocks in the history, as far as the chain index has them. The other methods
    /// also wait for blocks that are committed and not indexed yet.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.0.blocks.size()
    }

    /// The number of tiles that were found absent or damaged, and are not replaced yet.
    #[must_use]
    pub fn missing_tiles(&self) -> u64 {
        self.0.missing.lock().len() as u64
    }

    /// The root of a subtree.
    pub fn subtree(&self, subtree: Subtree) -> Result<Digest> {
        self.read(subtree.leaves().end, |view| view.subtree(subtree))
    }

    /// The path of the leaf `index` to the checkpoint of `size`. It needs no tiles if the leaf's block
    /// is kept.
    pub fn path(&self, index: u64, size: u64) -> Result<HistoryPath> {
        if index >= size {
            return Err(HistoryError::Unknown { size: size.min(self.size()) });
        }
        self.read(size, |view| HistoryPath::read(index, size, |subtree| view.subtree(subtree)))
    }

    /// The checkpoint of the first `size` blocks.
    pub fn checkpoint(&self, size: u64) -> Result<Checkpoint> {
        let frontier = self.read(size, |view| Frontier::read(size, |it| view.subtree(it)))?;
        Ok(Checkpoint::of(&frontier))
    }

    /// The bytes of a tile, of any width that the tree has reached.
    pub fn tile(&self, tile: Tile) -> Result<Vec<u8>> {
        self.read(view::size_for(tile), |view| view.tile(tile))
    }
}

/// The checkpoint that the tiles in a folder claim to reach.
#[must_use]
pub fn checkpoint_in(dir: &Path) -> Option<Checkpoint> {
    TileFolder(dir.to_owned()).checkpoint()
}

/// Completes the copy of a running node's folder. That node may have replaced the partial tiles since
/// its checkpoint, of the size `since`, was copied.
pub(crate) fn copy_newest(from: &Path, to: &Path, since: u64) -> io::Result<()> {
    let from = TileFolder(from.to_owned());
    let to = TileFolder(to.to_owned());
    let Some(checkpoint) = from.checkpoint() else {
        return Ok(());
    };
    // All are read before any is written, because writing may take longer than they stay.
    let tiles = writer::tiles_since(since, checkpoint.size);
    let tiles: Vec<_> = tiles.filter_map(|tile| Some((tile, from.read(tile)?))).collect();
    for (tile, bytes) in tiles {
        to.write_durably(tile, &bytes)?;
        to.remove_superseded(tile);
    }
    to.write_checkpoint(&checkpoint)
}

/// Copies the tree of `frontier` from one folder of tiles to another, and checks each tile. `from` may
/// hold a longer history, or lack the `last_leaves`. `progress` gets the number of bytes copied so far.
/// Returns the number of tiles that are missing.
///
/// # Errors
/// When `to` cannot be written.
pub fn copy_verified(
    from: &Path,
    to: &Path,
    frontier: &Frontier,
    last_leaves: &[Digest],
    progress: &mut dyn FnMut(u64),
) -> Result<u64> {
    let from = TileFolder(from.to_owned());
    let to = TileFolder(to.to_owned());
    let mut view = TileView::new(&from, None, frontier.clone());
    view.last_leaves = last_leaves;
    let mut copied = 0;
    let mut missing = 0;
    for tile in Tile::all(frontier.size()) {
        match view.assemble(tile) {
            Ok(bytes) => {
                to.write_durably(tile, &bytes)?;
                copied += bytes.len() as u64;
                progress(copied);
            }
            Err(_) => missing += 1,
        }
    }
    if missing == 0 {
        to.write_checkpoint(&Checkpoint::of(frontier))?;
    }
    Ok(missing)
}
