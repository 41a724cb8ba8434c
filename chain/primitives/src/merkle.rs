//! Append-only Merkle trees, as in Certificate Transparency (RFC 9162, section 2.1).
//!
//! The chain's history, the statements of a block, the requests of a job and a node's audit log are
//! such trees. A tree of `n` leaves consists of one complete [`Subtree`] for each set bit of `n`.

use std::convert::Infallible;
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use bincode::de::Decoder;
use bincode::error::DecodeError;
use bincode::{Decode, Encode};
use sha2::{Digest as _, Sha256};
use thiserror::Error;

use crate::codec::Canonical;
use crate::digest::{Digest, sha256};

/// Maximum length in bytes of an encoded path: its length, and a hash for each bit of a tree's size.
pub const PATH_BYTES_MAX: usize = 8 + 64 * 32;

/// Hash of a leaf. Leaves are prefixed with the byte 0 and inner nodes with the byte 1, so that
/// neither can be passed off as the other.
#[must_use]
pub fn leaf_hash(leaf: &[u8]) -> Digest {
    Digest(Sha256::new_with_prefix([0]).chain_update(leaf).finalize().into())
}

/// Hash of an inner node.
#[must_use]
pub fn node_hash(left: &Digest, right: &Digest) -> Digest {
    Digest(Sha256::new_with_prefix([1]).chain_update(left).chain_update(right).finalize().into())
}

/// The root of the tree with these leaf hashes.
#[must_use]
pub fn root_of(leaves: impl IntoIterator<Item = Digest>) -> Digest {
    leaves.into_iter().collect::<Frontier>().root()
}

/// Where a range of at least two leaves divides: after the largest power of two below its length.
#[must_use]
pub fn split(leaves: &Range<u64>) -> Option<u64> {
    let level = leaves.end.checked_sub(leaves.start)?.checked_sub(1)?.checked_ilog2()?;
    leaves.start.checked_add(1 << level)
}

/// Joins the roots of adjacent subtrees of decreasing size.
fn join(roots: &[Digest]) -> Digest {
    let root = roots.iter().rev().copied().reduce(|right, left| node_hash(&left, &right));
    root.unwrap_or_else(|| sha256(&[]))
}

/// A complete subtree of `2^level` leaves. Its root never changes when the tree grows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Subtree {
    /// 0 for a single leaf; below 64.
    pub level: u32,
    /// Position among the subtrees of this level, from 0.
    pub index: u64,
}

impl Subtree {
    /// The subtree of one leaf.
    #[must_use]
    pub const fn leaf(index: u64) -> Self {
        Self { level: 0, index }
    }

    /// The indexes of its leaves.
    #[must_use]
    pub const fn leaves(self) -> Range<u64> {
        let width = 2_u64.saturating_pow(self.level);
        let start = self.index.saturating_mul(width);
        start..start.saturating_add(width)
    }

    /// The subtrees that make up the node over these leaves, largest first.
    fn covering(mut leaves: Range<u64>) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let level = leaves.end.checked_sub(leaves.start)?.checked_ilog2()?;
            let subtree = Self { level, index: leaves.start >> level };
            leaves.start = subtree.leaves().end;
            Some(subtree)
        })
    }
}

/// The roots of the complete subtrees that cover all leaves, largest first. They suffice to append
/// leaves and to compute the root. The text form is `SIZE:HASH:HASH…`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode)]
pub struct Frontier {
    size: u64,
    roots: Vec<Digest>,
}

/// The hashes do not fit the size of the frontier, or the text is malformed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("expected SIZE:HASH:HASH…, with one hash for each set bit of the size")]
pub struct BadFrontier;

impl Frontier {
    /// The tree without leaves.
    #[must_use]
    pub const fn new() -> Self {
        Self { size: 0, roots: Vec::new() }
    }

    fn from_roots(size: u64, roots: Vec<Digest>) -> Result<Self, BadFrontier> {
        let fits = u32::try_from(roots.len()) == Ok(size.count_ones());
        fits.then_some(Self { size, roots }).ok_or(BadFrontier)
    }

    /// The frontier of the first `size` leaves of a stored tree.
    ///
    /// # Errors
    /// Any error of `read`, which gives the root of a subtree.
    pub fn read<E>(size: u64, read: impl FnMut(Subtree) -> Result<Digest, E>) -> Result<Self, E> {
        Ok(Self { size, roots: Subtree::covering(0..size).map(read).collect::<Result<_, E>>()? })
    }

    /// The number of leaves.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// The subtrees with their roots, largest first.
    pub fn subtrees(&self) -> impl Iterator<Item = (Subtree, Digest)> {
        Subtree::covering(0..self.size).zip(self.roots.iter().copied())
    }

    /// Adds a leaf by its hash. Subtrees of equal size merge, like the carry in a binary counter.
    pub fn push(&mut self, leaf: Digest) {
        let merged = (0..self.size.trailing_ones()).filter_map(|_| self.roots.pop());
        let root = merged.fold(leaf, |right, left| node_hash(&left, &right));
        self.roots.push(root);
        self.size = self.size.saturating_add(1);
    }

    /// The subtrees that end with the next leaf, with their roots, from that leaf upwards.
    pub fn completed_by(&self, leaf: Digest) -> impl Iterator<Item = (Subtree, Digest)> {
        let mut lefts = self.roots.iter().rev();
        let roots =
            std::iter::successors(Some(leaf), move |right| Some(node_hash(lefts.next()?, right)));
        let levels = 0..=self.size.trailing_ones().min(63);
        levels.map(|level| Subtree { level, index: self.size >> level }).zip(roots)
    }

    /// The inclusion path of the next leaf, in the tree that ends with that leaf.
    #[must_use]
    pub fn path_of_next(&self) -> Vec<Digest> {
        self.roots.iter().rev().copied().collect()
    }

    /// The inverse of [`Self::path_of_next`] for a tree of `size` leaves; `None` if the path does not fit.
    #[must_use]
    pub fn before_path(size: u64, path: &[Digest]) -> Option<Self> {
        Self::from_roots(size, path.iter().rev().copied().collect()).ok()
    }

    /// The root of the tree. Without leaves it is the hash of no bytes.
    #[must_use]
    pub fn root(&self) -> Digest {
        join(&self.roots)
    }
}

impl FromIterator<Digest> for Frontier {
    fn from_iter<I: IntoIterator<Item = Digest>>(leaves: I) -> Self {
        let mut frontier = Self::new();
        leaves.into_iter().for_each(|leaf| frontier.push(leaf));
        frontier
    }
}

impl<Context> Decode<Context> for Frontier {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let (size, roots) = Decode::decode(decoder)?;
        Self::from_roots(size, roots)
            .map_err(|_| DecodeError::Other("the hashes of a frontier do not fit its size"))
    }
}

bincode::impl_borrow_decode!(Frontier);

impl Canonical for Frontier {
    const BYTES_MAX: usize = 8 + PATH_BYTES_MAX;
}

impl fmt::Display for Frontier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.size)?;
        self.roots.iter().try_for_each(|root| write!(f, ":{root}"))
    }
}

impl FromStr for Frontier {
    type Err = BadFrontier;

    fn from_str(text: &str) -> Result<Self, BadFrontier> {
        let mut parts = text.split(':');
        let size = parts.next().and_then(|size| size.parse().ok()).ok_or(BadFrontier)?;
        let roots = parts.map(str::parse).collect::<Result<_, _>>().map_err(|_| BadFrontier)?;
        Self::from_roots(size, roots)
    }
}

/// The inclusion path of the leaf `index` among the first `size` leaves of a stored tree: the siblings
/// from the leaf upwards (RFC 9162, section 2.1.3.1). `index` must be below `size`.
///
/// # Errors
/// Any error of `read`, which gives the root of a subtree.
pub fn inclusion_path<E>(
    index: u64,
    size: u64,
    mut read: impl FnMut(Subtree) -> Result<Digest, E>,
) -> Result<Vec<Digest>, E> {
    let mut node = 0..size;
    let mut path = Vec::new();
    while let Some(middle) = split(&node) {
        let left = node.start..middle;
        let right = middle..node.end;
        let (own, sibling) = if index < middle { (left, right) } else { (right, left) };
        let roots: Vec<_> = Subtree::covering(sibling).map(&mut read).collect::<Result<_, E>>()?;
        path.push(join(&roots));
        node = own;
    }
    path.reverse();
    Ok(path)
}

/// A whole tree in memory, which gives many paths without hashing its leaves again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MerkleTree {
    /// The roots of the subtrees of each level. The last one may be incomplete, and is then the node below it,
    /// or joins two. So a path needs no hashing.
    levels: Vec<Vec<Digest>>,
}

impl MerkleTree {
    /// The tree with these leaf hashes.
    #[must_use]
    pub fn new(leaves: Vec<Digest>) -> Self {
        let levels = std::iter::successors(Some(leaves), |below| {
            let (pairs, last) = below.as_chunks();
            let joined = pairs.iter().map(|[left, right]| node_hash(left, right));
            (below.len() > 1).then(|| joined.chain(last.iter().copied()).collect())
        });
        Self { levels: levels.collect() }
    }

    /// The number of leaves.
    #[must_use]
    pub fn size(&self) -> u64 {
        u64::try_from(self.levels.first().map_or(0, Vec::len)).unwrap_or(u64::MAX)
    }

    /// The root of a subtree; `None` if the tree lacks some of its leaves.
    #[must_use]
    pub fn get(&self, subtree: Subtree) -> Option<Digest> {
        let level = self.levels.get(usize::try_from(subtree.level).ok()?)?;
        let is_complete = subtree.index < self.size().checked_shr(subtree.level)?;
        level.get(usize::try_from(subtree.index).ok()?).copied().filter(|_| is_complete)
    }

    #[must_use]
    pub fn root(&self) -> Digest {
        let read = |subtree| Ok::<_, Infallible>(self.get(subtree).unwrap_or_default());
        let Ok(frontier) = Frontier::read(self.size(), read);
        frontier.root()
    }

    /// The [`inclusion_path`] of a leaf; `None` if there is no such leaf.
    #[must_use]
    pub fn path(&self, index: u64) -> Option<Vec<Digest>> {
        self.get(Subtree::leaf(index))?;
        let mut position = usize::try_from(index).ok()?;
        let mut path = Vec::with_capacity(self.levels.len());
        for level in &self.levels {
            path.extend(level.get(position ^ 1));
            position /= 2;
        }
        Some(path)
    }
}

/// Computes the root of a tree with `size` leaves from the leaf at `index` and its inclusion path.
/// Returns `None` if the tree has no such leaf, or the path has the wrong length.
#[must_use]
pub fn root_of_path(leaf: Digest, index: u64, size: u64, path: &[Digest]) -> Option<Digest> {
    roots_of_path(leaf, index, size, path).map(|roots| roots.whole)
}

/// What an inclusion path leads to. It proves that the first tree is a prefix of the second, so no
/// separate consistency proof is needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PathRoots {
    /// Root of the tree that ends with the leaf. The left siblings cover all earlier leaves.
    pub up_to_leaf: Digest,
    pub whole: Digest,
}

/// Follows an inclusion path, by the algorithm of RFC 9162, section 2.1.3.2. `None` as for
/// [`root_of_path`].
#[must_use]
pub fn roots_of_path(leaf: Digest, index: u64, size: u64, path: &[Digest]) -> Option<PathRoots> {
    // `at` and `last` (the RFC's `fn` and `sn`) index the current and the last node of a level.
    let mut at = index;
    let mut last = size.checked_sub(1).filter(|last| index <= *last)?;
    let mut roots = PathRoots { up_to_leaf: leaf, whole: leaf };
    for sibling in path {
        if last == 0 {
            return None;
        }
        // The sibling is on the left. The last node of a level may have none, and then moves up
        // unchanged until it is a right child.
        if at & 1 == 1 || at == last {
            roots.up_to_leaf = node_hash(sibling, &roots.up_to_leaf);
            roots.whole = node_hash(sibling, &roots.whole);
            while at & 1 == 0 && at != 0 {
                at >>= 1;
                last >>= 1;
            }
        } else {
            roots.whole = node_hash(&roots.whole, sibling);
        }
        at >>= 1;
        last >>= 1;
    }
    // A path that ends early would pass off an inner node as the root.
    (last == 0).then_some(roots)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode_canonical, encode};

    /// The test vectors of Certificate Transparency, published with RFC 6962's reference implementation
    /// (github.com/transparency-dev/merkle): eight leaves, and the roots of their first 0 to 8.
    const LEAVES: [&str; 8] = [
        "",
        "00",
        "10",
        "2021",
        "3031",
        "40414243",
        "5051525354555657",
        "606162636465666768696a6b6c6d6e6f",
    ];
    const ROOTS: [&str; 9] = [
        "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
        "6e340b9cffb37a989ca544e6bb780a2c78901d3fb33738768511a30617afa01d",
        "fac54203e7cc696cf0dfcb42c92a1d9dbaf70ad9e621f4bd8d98662f00e3c125",
        "aeb6bcfe274b70a14fb067a5e5578264db0fa9b51af5e0ba159158f329e06e77",
        "d37ee418976dd95753c1c73862b9398fa2a2cf9b4ff0fdfe8b30cd95209614b7",
        "4e3bbb1f7b478dcfe71fb631631519a3bca12c9aefca1612bfce4c13a86264d4",
        "76e67dadbcdf1e10e1b74ddc608abd2f98dfb16fbce75277b5232a127f2087ef",
        "ddb89be403809e325750d3d263cd78929c2942b7942a34b77e122c9594a74c8c",
        "5dc9da79a70659a9ad559cb701ded9a2ab9d823aad2f4960cfe370eff4604328",
    ];

    fn published_leaves(size: usize) -> Vec<Digest> {
        LEAVES[..size].iter().map(|leaf| leaf_hash(&hex::decode(leaf).unwrap())).collect()
    }

    fn leaf(index: u64) -> Digest {
        leaf_hash(&index.to_be_bytes())
    }

    #[test]
    fn roots_match_the_rfc_6962_vectors() {
        for (size, root) in ROOTS.into_iter().enumerate() {
            assert_eq!(root_of(published_leaves(size)).to_string(), root);
            assert_eq!(MerkleTree::new(published_leaves(size)).root().to_string(), root);
        }
    }

    #[test]
    fn paths_match_the_rfc_6962_vectors() {
        let leaf_1 = "96a296d224f285c67bee93c30f8a309157f0daa35dc5b87e410b78630a09cfc7";
        let leaf_4 = "bc1a0643b12e4d2d7c77918f44e0f4f79a838b6cf9ec5b5c283e1f4d88599e6b";
        let node_2_3 = "5f083f0a1a33ca076a95279832580db3e0ef4584bdff1f54c8a360f50de3031e";
        let node_6_7 = "ca854ea128ed050b41b35ffc1b87b8eb2bde461e9e3b5596ece6b9d5975a0ae0";
        let node_4_7 = "6b47aaf29ee3c2af9af889bc1fb9254dabd31177f16232dd6aab035ca39bf6e4";
        let rows: [(usize, usize, &[&str]); 5] = [
            (0, 1, &[]),
            (0, 8, &[leaf_1, node_2_3, node_4_7]),
            (5, 8, &[leaf_4, node_6_7, ROOTS[4]]),
            (2, 3, &[ROOTS[2]]),
            (1, 5, &[ROOTS[1], node_2_3, leaf_4]),
        ];
        for (index, size, path) in rows {
            let path: Vec<Digest> = path.iter().map(|hash| hash.parse().unwrap()).collect();
            let leaves = published_leaves(size);
            let roots = roots_of_path(leaves[index], index as u64, size as u64, &path).unwrap();
            assert_eq!(roots.whole.to_string(), ROOTS[size]);
            assert_eq!(roots.up_to_leaf.to_string(), ROOTS[index + 1]);
            assert_eq!(MerkleTree::new(leaves).path(index as u64), Some(path));
        }
    }

    #[test]
    fn a_path_proves_only_its_own_leaf_and_place() {
        for size in 1..34 {
            let tree = MerkleTree::new((0..size).map(leaf).collect());
            assert_eq!(tree.path(size), None);
            for index in 0..size {
                let path = tree.path(index).unwrap();
                for claimed in 0..=size {
                    let root = root_of_path(leaf(index), claimed, size, &path);
                    assert_eq!(root == Some(tree.root()), claimed == index);
                }
                let longer = [&path[..], &[Digest::ZERO]].concat();
                assert_eq!(root_of_path(leaf(index), index, size, &longer), None);
                if let Some((_, shorter)) = path.split_first() {
                    assert_eq!(root_of_path(leaf(index), index, size, shorter), None);
                }
            }
        }
    }

    #[test]
    fn a_frontier_agrees_with_the_whole_tree() {
        let mut frontier = Frontier::new();
        for index in 0..70 {
            let tree = MerkleTree::new((0..=index).map(leaf).collect());
            assert_eq!(tree.path(index), Some(frontier.path_of_next()));
            for (subtree, root) in frontier.subtrees().chain(frontier.completed_by(leaf(index))) {
                assert_eq!(tree.get(subtree), Some(root));
            }
            let largest = frontier.completed_by(leaf(index)).last();
            frontier.push(leaf(index));
            assert_eq!(frontier.subtrees().last(), largest);
            assert_eq!(frontier.to_string().parse(), Ok(frontier.clone()));
            assert_eq!(decode_canonical(&encode(&frontier)), Ok(frontier.clone()));
        }
    }

    #[test]
    fn a_frontier_needs_a_hash_for_each_bit_of_its_size() {
        assert_eq!(format!("3:{}", leaf(0)).parse::<Frontier>(), Err(BadFrontier));
        assert!(decode_canonical::<Frontier>(&encode(&(3_u64, vec![leaf(0)]))).is_err());
    }
}
