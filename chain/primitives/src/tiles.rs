//! Tiles: the hashes of a [Merkle tree](crate::merkle) as static files, in the layout of
//! <https://c2sp.org/tlog-tiles>.
//!
//! A tile has up to 256 hashes, one after another. Those of level 0 are leaf hashes, and each hash of
//! a higher level is the root of one full tile of the level below. A full tile never changes.

use std::fmt;
use std::str::FromStr;

use bincode::{Decode, Encode};
use thiserror::Error;

use crate::digest::Digest;
use crate::merkle::{Subtree, root_of};

/// Number of the tree's levels that one level of tiles spans.
pub const TILE_HEIGHT: u32 = 8;
/// Number of hashes in a full tile.
pub const TILE_WIDTH: u16 = 1 << TILE_HEIGHT;
/// Length of a full tile.
pub const TILE_BYTES_MAX: usize = 32 << TILE_HEIGHT;
/// The file beside the folder `tile` with the [checkpoint](crate::history::Checkpoint) that the tiles
/// reach. Its size tells a reader the names of the partial tiles.
pub const CHECKPOINT_FILE: &str = "checkpoint";

/// The name of a tile. Its text form is its path, such as `tile/0/x001/234` or `tile/1/004.p/210`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct Tile {
    pub level: u8,
    /// Position among the tiles of this level, from 0.
    pub index: u64,
    /// Number of hashes: 1 to [`TILE_WIDTH`].
    pub width: u16,
}

impl Tile {
    /// The tile at this position in a tree of `size` leaves; `None` if it has no hash yet.
    #[must_use]
    pub fn at(level: u8, index: u64, size: u64) -> Option<Self> {
        let hashes = size.checked_shr(u32::from(level).checked_mul(TILE_HEIGHT)?)?;
        let remaining = hashes.checked_sub(index.checked_mul(TILE_WIDTH.into())?)?;
        let width = u16::try_from(remaining.min(TILE_WIDTH.into())).ok()?;
        (width > 0).then_some(Self { level, index, width })
    }

    /// All tiles of a tree, from the highest level down, so that each comes after the one above it.
    pub fn all(size: u64) -> impl Iterator<Item = Self> {
        let of_level = move |level| (0..).map_while(move |index| Self::at(level, index, size));
        (0..8).rev().flat_map(of_level)
    }

    /// The tile from which the root of a subtree follows; `None` if a tree of `size` leaves lacks
    /// the subtree.
    #[must_use]
    pub fn containing(subtree: Subtree, size: u64) -> Option<Self> {
        let level = u8::try_from(subtree.level / TILE_HEIGHT).ok()?;
        let index = first_hash(subtree)? >> TILE_HEIGHT;
        Self::at(level, index, size).filter(|_| subtree.leaves().end <= size)
    }

    #[must_use]
    pub const fn is_full(self) -> bool {
        self.width == TILE_WIDTH
    }

    /// The full tile at the same position, which begins with the hashes of this one.
    #[must_use]
    pub const fn full(self) -> Self {
        Self { width: TILE_WIDTH, ..self }
    }

    /// Length of its file in bytes.
    #[must_use]
    pub fn byte_len(self) -> usize {
        usize::from(self.width).saturating_mul(32)
    }

    /// The largest subtrees that its hashes make up. Their roots authenticate the tile: that of a full
    /// tile is in the tile above it, and those of a partial tile are in the tree's frontier.
    pub fn subtrees(self) -> impl Iterator<Item = Subtree> {
        let base = u32::from(self.level).saturating_mul(TILE_HEIGHT);
        let end = self.index.saturating_mul(TILE_WIDTH.into()).saturating_add(self.width.into());
        let bits = (0..=TILE_HEIGHT).rev().filter(move |bit| self.width >> bit & 1 == 1);
        bits.map(move |bit| Subtree {
            level: base.saturating_add(bit),
            index: (end >> bit).saturating_sub(1),
        })
    }

    /// Computes the root of a subtree from the bytes of this tile; `None` if they do not cover it.
    #[must_use]
    pub fn root_of(self, subtree: Subtree, bytes: &[u8]) -> Option<Digest> {
        let above = subtree.level.checked_sub(u32::from(self.level).checked_mul(TILE_HEIGHT)?)?;
        let count = 1_u64.checked_shl(above)?;
        let start = self.index.checked_mul(TILE_WIDTH.into())?;
        let first = usize::try_from(subtree.index.checked_mul(count)?.checked_sub(start)?).ok()?;
        let hashes = bytes.as_chunks().0.get(first..)?.get(..usize::try_from(count).ok()?)?;
        Some(root_of(hashes.iter().copied().map(Digest)))
    }
}

/// The position of a subtree's first hash among all hashes of its level of tiles.
fn first_hash(subtree: Subtree) -> Option<u64> {
    subtree.index.checked_mul(1 << (subtree.level % TILE_HEIGHT))
}

impl fmt::Display for Tile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "tile/{}/", self.level)?;
        let thousands = std::iter::successors(Some(self.index / 1000), |rest| Some(rest / 1000));
        let folders: Vec<u64> = thousands.take_while(|rest| *rest > 0).collect();
        folders.iter().rev().try_for_each(|rest| write!(f, "x{:03}/", rest % 1000))?;
        write!(f, "{:03}", self.index % 1000)?;
        if self.is_full() { Ok(()) } else { write!(f, ".p/{}", self.width) }
    }
}

/// The text is not the path of a tile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("expected the path of a tile, such as tile/0/x001/234 or tile/1/004.p/210")]
pub struct BadTile;

impl FromStr for Tile {
    type Err = BadTile;

    /// Accepts only the form that `Display` writes.
    fn from_str(text: &str) -> Result<Self, BadTile> {
        let parse = || {
            let (level, rest) = text.strip_prefix("tile/")?.split_once('/')?;
            let (index, width) = match rest.split_once(".p/") {
                Some((index, width)) => (index, width.parse().ok()?),
                None => (rest, TILE_WIDTH),
            };
            let index = index.replace(['x', '/'], "").parse().ok()?;
            Some(Self { level: level.parse().ok()?, index, width })
        };
        let tile = parse().filter(|tile| (1..=TILE_WIDTH).contains(&tile.width));
        tile.filter(|tile| tile.to_string() == text).ok_or(BadTile)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::merkle::{Frontier, MerkleTree, inclusion_path, leaf_hash};

    /// The size of the example in the specification.
    const SIZE: u64 = 70_000;

    #[test]
    fn names_are_those_of_the_specification() {
        let (full, partial): (Vec<_>, Vec<_>) = Tile::all(SIZE).partition(|tile| tile.is_full());
        let partial: Vec<_> = partial.iter().map(Tile::to_string).collect();
        assert_eq!(partial, ["tile/2/000.p/1", "tile/1/001.p/17", "tile/0/273.p/112"]);
        assert_eq!(full.len(), 273 + 1);
        let tile = Tile { level: 0, index: 1_234_067, width: TILE_WIDTH };
        assert_eq!("tile/0/x001/x234/067".parse(), Ok(tile));
        for text in ["0/1", "0/x000/001", "00/001", "0/001.p/0", "0/001.p/256", "0/../001"] {
            assert_eq!(format!("tile/{text}").parse::<Tile>(), Err(BadTile), "{text}");
        }
    }

    #[test]
    fn tiles_give_the_paths_of_the_tree_and_follow_from_its_frontier() {
        let tree =
            MerkleTree::new((0..SIZE).map(|index| leaf_hash(&index.to_be_bytes())).collect());
        let read = |subtree| {
            let tile = Tile::containing(subtree, SIZE).ok_or(())?;
            let level = u32::from(tile.level) * TILE_HEIGHT;
            let indexes = (tile.index * 256..).take(tile.width.into());
            let bytes = indexes.flat_map(|index| tree.get(Subtree { level, index }).unwrap().0);
            tile.root_of(subtree, &bytes.collect::<Vec<_>>()).ok_or(())
        };
        for index in [0, 255, 256, 65_535, 65_536, SIZE - 1] {
            assert_eq!(inclusion_path(index, SIZE, read).ok(), tree.path(index));
        }
        assert_eq!(read(Subtree::leaf(SIZE)), Err(()));
        let frontier = Frontier::read(SIZE, read).unwrap();
        let partial = Tile::all(SIZE).filter(|tile| !tile.is_full()).flat_map(Tile::subtrees);
        assert!(partial.eq(frontier.subtrees().map(|(subtree, _)| subtree)));
    }
}
