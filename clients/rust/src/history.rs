//! Checkpoints and copies of the history, derived from the client's trusted header through any node.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_fs::{Access, parent_dir};
use palisade_protocol::digest::Digest;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::merkle::{Frontier, Subtree};
use palisade_protocol::tiles::{CHECKPOINT_FILE, Tile};

use crate::sources::Files;
use crate::trust::false_proof;
use crate::{Client, Result, Transport};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// What [`Client::mirror`] has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mirrored {
    /// The checkpoint that the folder now reaches.
    pub checkpoint: Checkpoint,
    pub tiles_written: u64,
}

impl Client {
    /// The newest checkpoint that the validators' signatures prove, or the earlier one of `size`.
    ///
    /// # Errors
    /// As [`Self::catch_up`], and `history.unknown` if the history is shorter than `size`.
    pub fn checkpoint(&self, size: Option<u64>) -> Result<Checkpoint> {
        let newest = self.catch_up()?.history();
        match size {
            None => Ok(newest),
            Some(0) => Ok(Checkpoint::of(&Frontier::new())),
            Some(size) => self.with_next_header(|node| Ok(self.trusted_path(node, size - 1)?.1)),
        }
    }

    /// Brings a folder of tiles up to the newest checkpoint. Every tile is verified, and only missing
    /// or damaged ones are replaced. A web server can serve the folder meanwhile.
    ///
    /// # Errors
    /// As [`Self::checkpoint`], `chain.other` if the folder has another history, and `storage.failed`.
    pub fn mirror(&self, dir: &Path) -> Result<Mirrored> {
        let folder = Files::Folder(dir.to_owned());
        let old = folder.checkpoint(CHECKPOINT_FILE)?;
        let found = self.checkpoint(old.map(|old| old.size))?;
        if let Some(old) = old.filter(|old| *old != found) {
            let detail = format!("{} has the checkpoint {old}, the chain {found}", dir.display());
            return Err(Problem::new(ErrorCode::ChainOther, detail).hint(
                "Use another folder, and keep this one: it is of another chain, or shows that the \
                 history was rewritten.",
            ));
        }
        let checkpoint = self.trusted()?.history();
        let mut verified = self.transport.on_any_node(|node| partial_tiles(node, checkpoint))?;
        let (mut tiles_written, mut report_at) = (0, Deadline::after(PROGRESS_INTERVAL));
        for tile in Tile::all(checkpoint.size) {
            let stored = folder.read(&tile.to_string())?;
            let is_true = |bytes: &Vec<u8>| {
                let matches = |subtree| {
                    tile.root_of(subtree, bytes) == root_in(&verified, subtree, checkpoint.size)
                };
                bytes.len() == tile.byte_len() && tile.subtrees().all(matches)
            };
            let bytes = match verified.get(&tile).or(stored.as_ref()).filter(|it| is_true(it)) {
                Some(bytes) => bytes.clone(),
                None => self.transport.on_any_node(|node| {
                    Some(node.tile(tile)?).filter(is_true).ok_or_else(|| false_tiles(node))
                })?,
            };
            if stored.as_ref() != Some(&bytes) {
                write(&dir.join(tile.to_string()), &bytes)?;
                tiles_written += 1;
            }
            // Each tile authenticates the full ones below it.
            if tile.level > 0 {
                verified.insert(tile, bytes);
            }
            if report_at.passed() {
                self.transport.progress(&format!("{tiles_written} tiles written, now at {tile}"));
                report_at = Deadline::after(PROGRESS_INTERVAL);
            }
        }
        write(&dir.join(CHECKPOINT_FILE), format!("{checkpoint}\n").as_bytes())?;
        let is_replaced = |tile: &Tile| !tile.is_full() && !verified.contains_key(tile);
        for tile in Tile::all(old.map_or(0, |old| old.size)).filter(is_replaced) {
            // A tile that stays is still true. Its folder goes only if it is empty.
            let path = dir.join(tile.to_string());
            drop(fs::remove_file(&path).and_then(|()| fs::remove_dir(parent_dir(&path))));
        }
        Ok(Mirrored { checkpoint, tiles_written })
    }
}

type Tiles = BTreeMap<Tile, Vec<u8>>;

/// The partial tiles of all levels, which together hash to the root.
fn partial_tiles(node: &Transport, checkpoint: Checkpoint) -> Result<Tiles> {
    let names = Tile::all(checkpoint.size).filter(|tile| !tile.is_full());
    let tiles = names.map(|tile| Ok((tile, node.tile(tile)?))).collect::<Result<Tiles>>()?;
    let read = |subtree| root_in(&tiles, subtree, checkpoint.size).ok_or_else(|| false_tiles(node));
    let is_true = Checkpoint::of(&Frontier::read(checkpoint.size, read)?) == checkpoint;
    if is_true { Ok(tiles) } else { Err(false_tiles(node)) }
}

fn root_in(tiles: &Tiles, subtree: Subtree, size: u64) -> Option<Digest> {
    let tile = Tile::containing(subtree, size)?;
    tile.root_of(subtree, tiles.get(&tile).filter(|bytes| bytes.len() == tile.byte_len())?)
}

fn false_tiles(node: &Transport) -> Problem {
    false_proof(format!("{} sent a tile that is not in the chain's history", node.url()))
        .hint(crate::transport::FAULTY_NODE_HINT)
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    fs::create_dir_all(parent_dir(path))
        .and_then(|()| palisade_fs::replace(path, bytes, Access::Shared))
        .map_err(|error| {
            Problem::new(ErrorCode::StorageFailed, format!("{}: {error}", path.display()))
        })
}
