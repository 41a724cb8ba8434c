//! Checkpoints and copies of the history, derived from the client's trusted header through any node.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_fs::{Access, parent_dir};
use palisade_protocol::digest::Digest;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::merkle::{Frontier, Subtree};
use palisade_protocol::tiles::{CHECKPOINT_FILE, Tile};
use palisade_terminal::Task;

use crate::client::Client;
use crate::error::{Result, false_proof};
use crate::sources::HistoryFiles;
use crate::transport::{POLL_INTERVAL, Transport};

/// What [`Mirror::update`] has done.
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

    /// The checkpoint of `size`, proven by the answers of one node of [`Transport::each_node`]. A caller
    /// that cannot wait for a node that hangs asks several at once.
    ///
    /// # Errors
    /// As [`Self::checkpoint`].
    pub fn checkpoint_from(&self, node: &Transport, size: u64) -> Result<Checkpoint> {
        let Some(last) = size.checked_sub(1) else { return Ok(Checkpoint::of(&Frontier::new())) };
        let ask = || -> Result<Checkpoint> {
            if self.trusted()?.history().size < size {
                self.ask_and_follow(node, |node| Ok((node.light_block(None)?, ())))?;
            }
            // `trusted_path` would turn to the other nodes.
            let proven = self.trusted()?.history().size;
            if proven < size {
                refuse!(ErrorCode::HistoryUnknown, "the proven history has {proven} blocks");
            }
            self.trusted_path(node, last).map(|(_, checkpoint)| checkpoint)
        };
        let deadline = self.next_header_deadline();
        loop {
            match ask() {
                Err(problem) if problem.code == ErrorCode::HistoryUnknown && !deadline.passed() => {
                    std::thread::sleep(POLL_INTERVAL);
                }
                answer => return answer,
            }
        }
    }
}

/// A folder with a verified copy of the history, which a web server can serve while it is updated.
#[derive(Debug)]
pub struct Mirror {
    dir: PathBuf,
    /// The checkpoint that the next one must extend, whatever has happened to the folder.
    published: Option<Checkpoint>,
    /// The size up to which this value has checked the folder's tiles.
    checked_size: u64,
}

impl Mirror {
    /// `published` is the newest checkpoint that the caller has given out before, from any folder.
    #[must_use]
    pub fn new(dir: &Path, published: Option<Checkpoint>) -> Self {
        Self { dir: dir.to_owned(), published, checked_size: 0 }
    }

    /// Brings the folder up to the newest checkpoint. The first call checks every tile, and replaces missing
    /// or damaged ones. Once the tiles are on disk, `seal` gives the text of the file `checkpoint`: a signed
    /// [note](crate::proof::note), or the line `SIZE:ROOT`.
    ///
    /// # Errors
    /// As [`Client::checkpoint`] and `seal`; `chain.other` if the chain's history does not extend what was
    /// published or what the folder has; and `storage.failed`.
    pub fn update(
        &mut self,
        client: &Client,
        seal: impl FnOnce(Checkpoint) -> Result<String>,
    ) -> Result<Mirrored> {
        let checkpoint = client.checkpoint(None)?;
        let in_folder = HistoryFiles::Folder(self.dir.clone()).checkpoint(CHECKPOINT_FILE)?;
        if in_folder.is_none_or(|old| old.size != self.checked_size) {
            // Somebody has deleted or restored the folder.
            self.checked_size = 0;
        }
        for old in BTreeSet::from_iter([self.published, in_folder].into_iter().flatten()) {
            check_extends(&client.transport, old, checkpoint)?;
        }
        // The tiles come first, so that a reader never finds a checkpoint whose tiles are missing.
        let tiles_written = self.write_tiles(client, checkpoint)?;
        // Set before the write, which can fail after readers have seen the file.
        self.published = Some(checkpoint);
        write(&self.dir.join(CHECKPOINT_FILE), seal(checkpoint)?.as_bytes())?;
        // A reader may hold any earlier checkpoint. C2SP lets it fall back to a full tile, but not to a wider
        // partial one, so partial tiles stay until their tile is full. One that stays longer does no harm.
        for tile in Tile::all(checkpoint.size).filter(|it| it.is_full() && !self.has_checked(*it)) {
            drop(fs::remove_dir_all(self.dir.join(format!("{tile}.p"))));
        }
        self.checked_size = checkpoint.size;
        Ok(Mirrored { checkpoint, tiles_written })
    }

    fn has_checked(&self, tile: Tile) -> bool {
        Tile::at(tile.level, tile.index, self.checked_size) == Some(tile)
    }

    /// Returns how many tiles were missing or damaged.
    fn write_tiles(&self, client: &Client, checkpoint: Checkpoint) -> Result<u64> {
        let dir = &self.dir;
        let transport = &client.transport;
        let folder = HistoryFiles::Folder(dir.clone());
        let mut verified = transport.on_any_node(|node| partial_tiles(node, checkpoint))?;
        let tiles =
            || Tile::all(checkpoint.size).filter(|it| it.level > 0 || !self.has_checked(*it));
        let task = Task::items("copying the history", tiles().count() as u64);
        let mut tiles_written = 0;
        for (done, tile) in (0..).zip(tiles()) {
            task.set(done);
            let stored = folder.read(&tile.to_string())?;
            let is_true = |bytes: &Vec<u8>| {
                let matches = |subtree| {
                    tile.root_of(subtree, bytes) == root_in(&verified, subtree, checkpoint.size)
                };
                bytes.len() == tile.byte_len() && tile.subtrees().all(matches)
            };
            let bytes = match verified.get(&tile).or(stored.as_ref()).filter(|it| is_true(it)) {
                Some(bytes) => bytes.clone(),
                None => transport.on_any_node(|node| {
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
        }
        Ok(tiles_written)
    }
}

/// Checks that the history of `new` begins with that of `old`.
fn check_extends(transport: &Transport, old: Checkpoint, new: Checkpoint) -> Result<()> {
    let hint = "If this is the right chain and its node is in sync, the history was rewritten: keep the \
                folder as evidence. For another chain, use another folder and key.";
    if old.size > new.size {
        let detail = format!("{} blocks were published, and the chain has {}", old.size, new.size);
        return Err(Problem::new(ErrorCode::HistoryUnknown, detail).hint(hint));
    }
    let found = match old.size.checked_sub(1) {
        None => Checkpoint::of(&Frontier::new()),
        Some(_) if old.size == new.size => new,
        Some(last) => transport.on_any_node(|node| {
            let prefix = node.history_path(last, new.size)?.prefix_of(&new);
            let prefix = prefix.filter(|prefix| prefix.size == old.size);
            prefix.ok_or_else(|| false_proof("the node's path in the history is false"))
        })?,
    };
    if found != old {
        let detail = format!("the checkpoint {old} was published, and the chain has {found}");
        return Err(Problem::new(ErrorCode::ChainOther, detail).hint(hint));
    }
    Ok(())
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
