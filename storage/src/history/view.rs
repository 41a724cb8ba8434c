//! Reads a folder of tiles, and returns only hashes that a frontier or a kept block confirms.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use palisade_protocol::digest::Digest;
use palisade_protocol::merkle::{Frontier, Subtree, root_of};
use palisade_protocol::tiles::{TILE_HEIGHT, TILE_WIDTH, Tile};

use super::kept_blocks::{KeptBlocks, find};
use super::{HistoryError, Result, TileFolder};

/// Number of levels of tiles in the largest tree.
pub(super) const LEVELS: u8 = 8;

/// The place of a tile, whatever its width. A tile sorts after the one above it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct TilePosition(Reverse<u8>, u64);

impl TilePosition {
    pub(super) const fn of(tile: Tile) -> Self {
        Self(Reverse(tile.level), tile.index)
    }

    pub(super) fn tile(self, size: u64) -> Option<Tile> {
        Tile::at(self.0.0, self.1, size)
    }

    pub(super) const fn parent(self) -> Self {
        Self(Reverse(self.0.0 + 1), self.1 >> TILE_HEIGHT)
    }
}

/// The size of the smallest tree that has a tile; `u64::MAX` if no tree has it.
pub(super) fn size_for(tile: Tile) -> u64 {
    let is_valid = tile.level < LEVELS && tile.width <= TILE_WIDTH;
    tile.subtrees().last().filter(|_| is_valid).map_or(u64::MAX, |last| last.leaves().end)
}

/// The subtrees whose roots are the hashes of a tile.
pub(super) fn entries(tile: Tile) -> impl Iterator<Item = Subtree> {
    let level = u32::from(tile.level) * TILE_HEIGHT;
    let first = tile.index << TILE_HEIGHT;
    (first..first + u64::from(tile.width)).map(move |index| Subtree { level, index })
}

fn concat(hashes: impl Iterator<Item = Option<Digest>>) -> Option<Vec<u8>> {
    hashes.map(|hash| Some(hash?.0)).collect::<Option<Vec<_>>>().map(Vec::into_flattened)
}

/// What the bytes of a tile must hash to.
pub(super) struct ExpectedHash(Tile, Vec<Digest>);

impl ExpectedHash {
    pub(super) fn matches(&self, bytes: &[u8]) -> bool {
        let Self(tile, roots) = self;
        bytes.len() == tile.byte_len()
            && tile.subtrees().zip(roots).all(|(it, root)| tile.root_of(it, bytes) == Some(*root))
    }
}

/// Serves one operation, because it remembers the files that it has read.
pub(super) struct TileView<'a> {
    folder: &'a TileFolder,
    blocks: Option<&'a KeptBlocks>,
    /// Its size gives the names of the partial tiles.
    pub(super) frontier: Frontier,
    /// The newest leaves of the frontier, for a view without kept blocks.
    pub(super) last_leaves: &'a [Digest],
    oldest_frontier: Option<Frontier>,
    checked: BTreeMap<Tile, Option<Vec<u8>>>,
}

impl<'a> TileView<'a> {
    pub(super) const fn new(
        folder: &'a TileFolder,
        blocks: Option<&'a KeptBlocks>,
        frontier: Frontier,
    ) -> Self {
        Self {
            folder,
            blocks,
            frontier,
            last_leaves: &[],
            oldest_frontier: None,
            checked: BTreeMap::new(),
        }
    }

    /// The tiles that were needed and could not be used.
    pub(super) fn unusable(&self) -> impl Iterator<Item = TilePosition> {
        self.checked
            .iter()
            .filter_map(|(tile, bytes)| bytes.is_none().then_some(TilePosition::of(*tile)))
    }

    pub(super) fn expected(&mut self, tile: Tile) -> Result<ExpectedHash> {
        Ok(ExpectedHash(tile, tile.subtrees().map(|it| self.subtree(it)).collect::<Result<_>>()?))
    }

    /// The file of a tile of the frontier's tree, if it is confirmed.
    fn stored(&mut self, tile: Tile) -> Option<&[u8]> {
        if !self.checked.contains_key(&tile) {
            let bytes = self.folder.read(tile);
            let bytes = bytes.filter(|bytes| self.expected(tile).is_ok_and(|it| it.matches(bytes)));
            self.checked.insert(tile, bytes);
        }
        self.checked.get(&tile)?.as_deref()
    }

    pub(super) fn subtree(&mut self, subtree: Subtree) -> Result<Digest> {
        let size = self.frontier.size();
        let root = find(self.frontier.subtrees(), subtree).or_else(|| {
            let tile = Tile::containing(subtree, size)?;
            tile.root_of(subtree, self.stored(tile)?)
        });
        if let Some(root) = root {
            return Ok(root);
        }
        self.kept_root(subtree)?.ok_or_else(|| {
            Tile::containing(subtree, size)
                .map_or(HistoryError::Unknown { size }, HistoryError::Missing)
        })
    }

    fn kept_root(&mut self, subtree: Subtree) -> Result<Option<Digest>> {
        let Some(blocks) = self.blocks else {
            return Ok(None);
        };
        if let Some(root) = blocks.completed(subtree)? {
            return Ok(Some(root));
        }
        let oldest = match &self.oldest_frontier {
            Some(oldest) => oldest,
            None => self.oldest_frontier.insert(blocks.oldest_frontier()?),
        };
        Ok(find(oldest.subtrees(), subtree))
    }

    /// A tile of any width, also with leaves after the frontier.
    pub(super) fn tile(&mut self, tile: Tile) -> Result<Vec<u8>> {
        let flushed = TilePosition::of(tile).tile(self.frontier.size());
        let mut bytes = flushed.and_then(|it| self.stored(it)).unwrap_or_default().to_vec();
        bytes.truncate(tile.byte_len());
        for entry in entries(tile).skip(bytes.len() / 32) {
            bytes.extend(self.subtree(entry)?.0);
        }
        Ok(bytes)
    }

    /// Puts a tile of the frontier's tree together from any file at its position, and from the hashes
    /// that can be [derived](Self::derive).
    ///
    /// # Errors
    /// [`HistoryError::Mismatch`] if no combination is right.
    pub(super) fn assemble(&mut self, tile: Tile) -> Result<Vec<u8>> {
        let expected = self.expected(tile)?;
        let folder = self.folder;
        let mut derived = BTreeMap::new();
        let mut derive = |entry| *derived.entry(entry).or_insert_with(|| self.derive(entry));
        let names = std::iter::once(tile.full()).chain(folder.partials(tile));
        let mut files = names.filter_map(|name| folder.read(name)).chain([Vec::new()]);
        let bytes = files.find_map(|file| {
            let filed = |entry| tile.root_of(entry, &file);
            let is_right = |bytes: &Vec<u8>| expected.matches(bytes);
            // Usually the file only lacks the newest hashes. But its end may also be damaged, or be
            // of blocks that a successor chain has dropped.
            let extended = concat(entries(tile).map(|it| filed(it).or_else(|| derive(it))));
            extended.filter(is_right).or_else(|| {
                concat(entries(tile).map(|it| derive(it).or_else(|| filed(it)))).filter(is_right)
            })
        });
        // Only higher tiles are needed to check others, and they are few.
        if tile.level > 0 {
            self.checked.insert(tile, bytes.clone());
        }
        bytes.ok_or(HistoryError::Mismatch(tile))
    }

    /// One hash of a tile without that tile's file. The result is not checked.
    pub(super) fn derive(&mut self, entry: Subtree) -> Option<Digest> {
        if let Some(hash) =
            find(self.frontier.subtrees(), entry).or_else(|| self.kept_root(entry).ok()?)
        {
            return Some(hash);
        }
        let tile = Tile::containing(entry, u64::MAX)?;
        let Some(level) = tile.level.checked_sub(1) else {
            let age = usize::try_from(self.frontier.size().checked_sub(entry.index + 1)?).ok()?;
            let saved = || tile.root_of(entry, &self.folder.unfinished(tile.index)?);
            let leaf = self.last_leaves.iter().nth_back(age).copied().or_else(saved);
            return leaf.filter(|leaf| *leaf != Digest::ZERO);
        };
        let below = Tile { level, index: entry.index, width: TILE_WIDTH };
        let file = self.folder.read(below).filter(|file| file.len() == below.byte_len());
        if let Some(file) = file {
            return below.root_of(entry, &file);
        }
        let widest = self.folder.partials(below).into_iter().find_map(|it| self.folder.read(it));
        let filed = |entry| below.root_of(entry, widest.as_ref()?);
        let hashes = entries(below).map(|it| self.derive(it).or_else(|| filed(it)));
        hashes.collect::<Option<Vec<_>>>().map(root_of)
    }
}
