//! The files of a folder of tiles. Nothing here checks their content.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use palisade_fs::{Access, parent_dir};
use palisade_protocol::history::Checkpoint;
use palisade_protocol::tiles::{CHECKPOINT_FILE, TILE_BYTES_MAX, Tile};

const UNFINISHED: &str = "unfinished";

#[derive(Debug)]
pub(super) struct TileFolder(pub(super) PathBuf);

/// `None` if the file cannot be read. A file that is too long for a tile stays too long.
fn read(path: &Path) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(TILE_BYTES_MAX + 1);
    File::open(path).ok()?.take(TILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

impl TileFolder {
    fn path(&self, tile: Tile) -> PathBuf {
        self.0.join(tile.to_string())
    }

    fn partials_dir(&self, tile: Tile) -> PathBuf {
        self.path(tile.full()).with_extension("p")
    }

    fn unfinished_path(&self, index: u64) -> PathBuf {
        self.0.join(UNFINISHED).join(index.to_string())
    }

    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        fs::create_dir_all(parent_dir(path))?;
        palisade_fs::replace_unsynced(path, bytes, Access::Shared)
    }

    fn replace_durably(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        fs::create_dir_all(parent_dir(path))?;
        palisade_fs::replace(path, bytes, Access::Shared)?;
        // The folders on the way may be new.
        let folders = path.ancestors().skip(1).take_while(|dir| dir.starts_with(&self.0));
        folders.map(parent_dir).try_for_each(palisade_fs::sync_dir)
    }

    pub(super) fn read(&self, tile: Tile) -> Option<Vec<u8>> {
        read(&self.path(tile))
    }

    /// The partial tiles at the position of `tile`, widest first.
    pub(super) fn partials(&self, tile: Tile) -> Vec<Tile> {
        let entries = fs::read_dir(self.partials_dir(tile)).into_iter().flatten().flatten();
        let widths = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u8>().ok());
        let mut tiles: Vec<_> = widths.map(|width| Tile { width: width.into(), ..tile }).collect();
        tiles.sort_unstable_by(|a, b| b.cmp(a));
        tiles
    }

    /// Writes a tile, durably if it is full.
    pub(super) fn write(&self, tile: Tile, bytes: &[u8]) -> io::Result<()> {
        if tile.is_full() {
            self.write_durably(tile, bytes)
        } else {
            self.replace(&self.path(tile), bytes)
        }
    }

    /// Writes a tile so that its leaves survive a power cut, even after a wider one has replaced it.
    pub(super) fn write_durably(&self, tile: Tile, bytes: &[u8]) -> io::Result<()> {
        if tile.level == 0 && !tile.is_full() {
            self.write_unfinished(tile.index, bytes)?;
        }
        self.replace_durably(&self.path(tile), bytes)
    }

    /// Removes what `tile` makes redundant. A file that stays does no harm, so errors are ignored.
    pub(super) fn remove_superseded(&self, tile: Tile) {
        if tile.is_full() {
            drop(fs::remove_dir_all(self.partials_dir(tile)));
            if tile.level == 0 {
                drop(fs::remove_file(self.unfinished_path(tile.index)));
            }
        } else {
            let narrower = self.partials(tile).into_iter().filter(|old| old.width < tile.width);
            narrower.for_each(|old| drop(fs::remove_file(self.path(old))));
        }
    }

    /// Takes a damaged tile out of the mirror. Returns whether there was one.
    pub(super) fn set_aside(&self, tile: Tile) -> bool {
        let path = self.path(tile);
        fs::rename(&path, path.with_extension("bad")).is_ok()
    }

    /// The saved leaves of a tile of level 0. Unknown ones are zero.
    pub(super) fn unfinished(&self, index: u64) -> Option<Vec<u8>> {
        read(&self.unfinished_path(index))
    }

    pub(super) fn write_unfinished(&self, index: u64, leaves: &[u8]) -> io::Result<()> {
        self.replace_durably(&self.unfinished_path(index), leaves)
    }

    pub(super) fn checkpoint(&self) -> Option<Checkpoint> {
        str::from_utf8(&read(&self.0.join(CHECKPOINT_FILE))?).ok()?.trim_end().parse().ok()
    }

    pub(super) fn write_checkpoint(&self, checkpoint: &Checkpoint) -> io::Result<()> {
        self.replace(&self.0.join(CHECKPOINT_FILE), format!("{checkpoint}\n").as_bytes())
    }

    pub(super) fn remove_checkpoint(&self) {
        drop(fs::remove_file(self.0.join(CHECKPOINT_FILE)));
    }
}
