//! The append-only Merkle tree of the audit log (RFC 6962), and its inclusion proofs.
//!
//! Only the *frontier* of the tree is kept: the root of one complete subtree for each set bit of
//! the number of leaves. Appending a leaf merges subtrees of equal size, like the carry in a binary
//! counter.

use bincode::{Decode, Encode};
use protocol::digest::{Digest, sha256};

/// Hash of a leaf. Leaves are prefixed with the byte 0 and inner nodes with the byte 1, so that
/// neither can be passed off as the other.
#[must_use]
pub fn leaf_hash(leaf: &[u8]) -> Digest {
    let mut bytes = Vec::with_capacity(1 + leaf.len());
    bytes.push(0);
    bytes.extend_from_slice(leaf);
    sha256(&bytes)
}

/// Hash of an inner node.
#[must_use]
pub(crate) fn node_hash(left: &Digest, right: &Digest) -> Digest {
    let mut bytes = [0; 65];
    bytes[0] = 1;
    bytes[1..33].copy_from_slice(left.as_bytes());
    bytes[33..].copy_from_slice(right.as_bytes());
    sha256(&bytes)
}

/// The roots of the complete subtrees that cover all leaves, largest first. They suffice to append leaves and
/// to compute the root.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Frontier {
    size: u64,
    roots: Vec<Digest>,
}

impl Frontier {
    /// The tree without leaves.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The number of leaves.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Adds a leaf by its hash. Each trailing one bit of the size stands for a subtree to merge with.
    pub fn push(&mut self, leaf: Digest) {
        let mut node = leaf;
        let mut size = self.size;
        while size & 1 == 1 {
            let Some(left) = self.roots.pop() else { break };
            node = node_hash(&left, &node);
            size >>= 1;
        }
        self.roots.push(node);
        self.size += 1;
    }

    /// The root of the tree. Without leaves it is the hash of no bytes.
    #[must_use]
    pub fn root(&self) -> Digest {
        let mut right_to_left = self.roots.iter().rev().copied();
        let smallest = right_to_left.next();
        smallest.map_or_else(
            || sha256(&[]),
            |smallest| right_to_left.fold(smallest, |right, left| node_hash(&left, &right)),
        )
    }
}

/// Computes the root of a tree with `size` leaves from the leaf at `index` and its inclusion path,
/// by the algorithm of RFC 9162 §2.1.3.2. Returns `None` if the path has the wrong length.
pub(crate) fn root_of_path(leaf: Digest, index: u64, size: u64, path: &[Digest]) -> Option<Digest> {
    // `at` and `last` (the RFC's `fn` and `sn`) index `node` and the last node on the same level.
    let (mut at, mut last, mut node) = (index, size.checked_sub(1)?, leaf);
    for sibling in path {
        if last == 0 {
            return None;
        }
        if at & 1 == 1 || at == last {
            node = node_hash(sibling, &node);
            while at & 1 == 0 && at != 0 {
                at >>= 1;
                last >>= 1;
            }
        } else {
            node = node_hash(&node, sibling);
        }
        at >>= 1;
        last >>= 1;
    }
    (last == 0).then_some(node)
}

/// A complete subtree.
#[derive(Clone, Copy, Debug)]
struct Subtree {
    root: Digest,
    /// Whether it contains the leaf whose inclusion is proved.
    has_target: bool,
}

/// A tree that collects the siblings on the way from one leaf to the root, while leaves are added.
#[derive(Clone, Debug)]
pub(crate) struct ProofBuilder {
    size: u64,
    roots: Vec<Subtree>,
    path: Vec<Digest>,
}

impl ProofBuilder {
    /// Starts from a tree that ends before the leaf to be proved.
    pub(crate) fn new(tree: Frontier) -> Self {
        let subtree = |root| Subtree { root, has_target: false };
        Self {
            size: tree.size,
            roots: tree.roots.into_iter().map(subtree).collect(),
            path: Vec::new(),
        }
    }

    /// The number of leaves.
    pub(crate) const fn size(&self) -> u64 {
        self.size
    }

    /// Adds a leaf by its hash, as [`Frontier::push`] does. `is_target` marks the leaf to prove.
    pub(crate) fn push(&mut self, leaf: Digest, is_target: bool) {
        let mut node = Subtree { root: leaf, has_target: is_target };
        let mut size = self.size;
        while size & 1 == 1 {
            let Some(left) = self.roots.pop() else { break };
            node = self.join(left, node);
            size >>= 1;
        }
        self.roots.push(node);
        self.size += 1;
    }

    fn join(&mut self, left: Subtree, right: Subtree) -> Subtree {
        if left.has_target {
            self.path.push(right.root);
        } else if right.has_target {
            self.path.push(left.root);
        }
        Subtree {
            root: node_hash(&left.root, &right.root),
            has_target: left.has_target || right.has_target,
        }
    }

    /// The siblings of the leaf and of all nodes above it, from the lowest up.
    pub(crate) fn path(mut self) -> Vec<Digest> {
        if let Some(mut right) = self.roots.pop() {
            while let Some(left) = self.roots.pop() {
                right = self.join(left, right);
            }
        }
        self.path
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the path of every leaf leads to the root, whichever frontier the builder starts with.
    #[test]
    fn paths_lead_to_the_root() {
        let leaf = |index: u64| leaf_hash(&index.to_be_bytes());
        for size in 1..40 {
            let mut whole = Frontier::new();
            (0..size).for_each(|index| whole.push(leaf(index)));
            for index in 0..size {
                for known in 0..=index {
                    let mut tree = Frontier::new();
                    (0..known).for_each(|index| tree.push(leaf(index)));
                    let mut tree = ProofBuilder::new(tree);
                    (known..size).for_each(|other| tree.push(leaf(other), other == index));
                    let found = root_of_path(leaf(index), index, size, &tree.path());
                    assert_eq!(found, Some(whole.root()), "{index} of {size}, {known} known");
                }
            }
        }
    }

    /// The recursive definition of RFC 6962 §2.1, word for word.
    fn root_by_definition(leaves: &[Digest]) -> Digest {
        match leaves {
            [] => sha256(&[]),
            [one] => *one,
            _ => {
                let split = leaves.len().next_power_of_two() / 2;
                let (left, right) = leaves.split_at(split);
                node_hash(&root_by_definition(left), &root_by_definition(right))
            }
        }
    }

    #[test]
    fn frontier_equals_definition() {
        let mut frontier = Frontier::new();
        let mut leaves = Vec::new();
        for index in 0_u32..130 {
            assert_eq!(frontier.root(), root_by_definition(&leaves), "{index} leaves");
            let leaf = leaf_hash(&index.to_be_bytes());
            leaves.push(leaf);
            frontier.push(leaf);
        }
    }

    /// Root of the eight-leaf tree used throughout by Certificate Transparency implementations.
    #[test]
    fn known_root() {
        let leaves = ["", "00", "10", "2021", "3031", "40414243", "5051525354555657"];
        let last = "606162636465666768696a6b6c6d6e6f";
        let mut frontier = Frontier::new();
        for text in leaves.into_iter().chain([last]) {
            let bytes: Vec<u8> = (0..text.len() / 2)
                .map(|at| u8::from_str_radix(&text[2 * at..2 * at + 2], 16).unwrap())
                .collect();
            frontier.push(leaf_hash(&bytes));
        }
        let root = "5dc9da79a70659a9ad559cb701ded9a2ab9d823aad2f4960cfe370eff4604328";
        assert_eq!(frontier.root().to_string(), root);
    }
}
