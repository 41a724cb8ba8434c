//! Inclusion proofs in the [Merkle tree](palisade_protocol::merkle) of the audit log. The log stores no inner
//! nodes, so a proof is collected while the records are read.

use palisade_protocol::digest::Digest;
use palisade_protocol::merkle::{Frontier, node_hash};

/// A complete subtree.
#[derive(Clone, Copy, Debug)]
struct AuditSubtree {
    root: Digest,
    /// Whether it contains the leaf whose inclusion is proved.
    has_target: bool,
}

/// A tree that collects the siblings on the way from one leaf to the root, while leaves are added.
#[derive(Clone, Debug)]
pub(crate) struct ProofBuilder {
    size: u64,
    roots: Vec<AuditSubtree>,
    path: Vec<Digest>,
}

impl ProofBuilder {
    /// Starts from a tree that ends before the leaf to be proved.
    pub(crate) fn new(tree: &Frontier) -> Self {
        let subtree = |(_, root)| AuditSubtree { root, has_target: false };
        Self { size: tree.size(), roots: tree.subtrees().map(subtree).collect(), path: Vec::new() }
    }

    /// The number of leaves.
    pub(crate) const fn size(&self) -> u64 {
        self.size
    }

    /// Adds a leaf by its hash, as [`Frontier::push`] does. `is_target` marks the leaf to prove.
    pub(crate) fn push(&mut self, leaf: Digest, is_target: bool) {
        let mut node = AuditSubtree { root: leaf, has_target: is_target };
        let mut size = self.size;
        while size & 1 == 1 {
            let Some(left) = self.roots.pop() else { break };
            node = self.join(left, node);
            size >>= 1;
        }
        self.roots.push(node);
        self.size += 1;
    }

    fn join(&mut self, left: AuditSubtree, right: AuditSubtree) -> AuditSubtree {
        if left.has_target {
            self.path.push(right.root);
        } else if right.has_target {
            self.path.push(left.root);
        }
        AuditSubtree {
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
    use palisade_protocol::audit::Anchor;
    use palisade_protocol::merkle::{leaf_hash, root_of_path};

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
                    let mut tree = ProofBuilder::new(&tree);
                    (known..size).for_each(|other| tree.push(leaf(other), other == index));
                    let found = root_of_path(leaf(index), index, size, &tree.path());
                    assert_eq!(found, Some(whole.root()), "{index} of {size}, {known} known");
                }
            }
        }
    }

    /// Goal: the path of an anchor's last leaf proves that anchor, and fails if any record of the
    /// anchor is changed in the longer log.
    #[test]
    fn a_path_proves_exactly_the_prefix_that_ends_with_its_leaf() {
        let is_proved = |older_size: u64, size: u64, changed: Option<u64>| {
            let leaf = |index: u64| leaf_hash(&index.to_be_bytes());
            let new_leaf = |index| leaf(if changed == Some(index) { u64::MAX } else { index });
            let mut older = Frontier::new();
            let mut newer = Frontier::new();
            let mut builder = ProofBuilder::new(&Frontier::new());
            (0..older_size).for_each(|index| older.push(leaf(index)));
            for index in 0..size {
                newer.push(new_leaf(index));
                builder.push(new_leaf(index), index == older_size - 1);
            }
            let proof = [vec![new_leaf(older_size - 1)], builder.path()].concat();
            Anchor::of(&older).is_prefix_of(&Anchor::of(&newer), &proof)
        };
        for older_size in 1..18 {
            for size in 1..18 {
                assert_eq!(is_proved(older_size, size, None), older_size <= size);
                assert!(!(0..older_size).any(|index| is_proved(older_size, size, Some(index))));
            }
        }
    }
}
