//! The in-memory sparse Merkle tree of the state; the parent module defines its hashes and
//! positions. Nodes are immutable: an update copies the changed paths and shares all other nodes
//! with the previous version.

use std::sync::Arc;

use palisade_protocol::digest::{Digest, sha256};

use super::{DEPTH_MAX, EMPTY, TreeProof, inner_hash, is_right, leaf_hash, position};

#[derive(Debug)]
enum StateTreeNode {
    Leaf { position: Digest, value_hash: Digest, hash: Digest },
    Inner { hash: Digest, left: ChildLink, right: ChildLink },
}

/// A subtree; `None` if it is empty.
type ChildLink = Option<Arc<StateTreeNode>>;
/// A position with its new value hash; `None` removes the leaf.
type HashedChange = (Digest, Option<Digest>);

/// One version of the tree. Cloning copies only a pointer.
#[derive(Clone, Debug, Default)]
pub struct StateTree {
    root: ChildLink,
}

fn hash_of(link: &ChildLink) -> Digest {
    match link.as_deref() {
        None => EMPTY,
        Some(StateTreeNode::Leaf { hash, .. } | StateTreeNode::Inner { hash, .. }) => *hash,
    }
}

fn leaf(position: Digest, value_hash: Digest) -> ChildLink {
    let hash = leaf_hash(&position, &value_hash);
    Some(Arc::new(StateTreeNode::Leaf { position, value_hash, hash }))
}

/// Joins two subtrees. A single leaf takes the place of its parent.
fn join(left: ChildLink, right: ChildLink) -> ChildLink {
    match (&left, &right) {
        (None, None) => None,
        (Some(only), None) | (None, Some(only)) if matches!(**only, StateTreeNode::Leaf { .. }) => {
            Some(Arc::clone(only))
        }
        _ => {
            let hash = inner_hash(&hash_of(&left), &hash_of(&right));
            Some(Arc::new(StateTreeNode::Inner { hash, left, right }))
        }
    }
}

/// Builds a new subtree from sorted changes.
fn build(depth: usize, changes: &[HashedChange]) -> ChildLink {
    let mut kept = changes.iter().filter_map(|(pos, value)| value.map(|value| (*pos, value)));
    let (pos, value) = kept.next()?;
    if kept.next().is_none() || depth >= DEPTH_MAX {
        return leaf(pos, value);
    }
    let (left, right) = split(depth, changes);
    let below = depth.saturating_add(1);
    join(build(below, left), build(below, right))
}

/// Splits sorted changes of a subtree between its children.
fn split(depth: usize, changes: &[HashedChange]) -> (&[HashedChange], &[HashedChange]) {
    changes.split_at(changes.partition_point(|(pos, _)| !is_right(pos, depth)))
}

/// Applies sorted changes to the subtree at this depth, and returns the new subtree.
fn update(link: &ChildLink, depth: usize, changes: &[HashedChange]) -> ChildLink {
    if changes.is_empty() {
        return link.clone();
    }
    match link.as_deref() {
        None => build(depth, changes),
        Some(StateTreeNode::Leaf { position, value_hash, .. }) => {
            match changes.binary_search_by(|(pos, _)| pos.cmp(position)) {
                // The subtree is rebuilt with the old leaf, unless a change replaces or removes it.
                Ok(_) => build(depth, changes),
                Err(index) => {
                    let mut with_old = changes.to_vec();
                    with_old.insert(index, (*position, Some(*value_hash)));
                    build(depth, &with_old)
                }
            }
        }
        Some(StateTreeNode::Inner { left, right, .. }) => {
            let (to_left, to_right) = split(depth, changes);
            let below = depth.saturating_add(1);
            join(update(left, below, to_left), update(right, below, to_right))
        }
    }
}

impl StateTree {
    /// The hash of the root.
    #[must_use]
    pub fn root(&self) -> Digest {
        hash_of(&self.root)
    }

    /// Returns the tree with these changes; `None` removes a key. The last change of a key applies.
    #[must_use]
    pub fn update<'a>(
        &self,
        changes: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Self {
        let changes = changes.into_iter().map(|(key, value)| (position(key), value.map(sha256)));
        self.update_hashed(changes.collect())
    }

    /// As [`Self::update`], with the positions of the keys and the hashes of the values.
    #[must_use]
    pub(crate) fn update_hashed(&self, mut changes: Vec<HashedChange>) -> Self {
        // The sort is stable and `dedup` keeps the first entry, so reversing keeps the last change.
        changes.reverse();
        changes.sort_by_key(|(pos, _)| *pos);
        changes.dedup_by_key(|(pos, _)| *pos);
        Self { root: update(&self.root, 0, &changes) }
    }

    /// Proves the value of a key, or its absence.
    #[must_use]
    pub fn prove(&self, key: &[u8]) -> TreeProof {
        let pos = position(key);
        let mut siblings = Vec::new();
        let mut link = &self.root;
        let mut depth: usize = 0;
        loop {
            match link.as_deref() {
                None => {
                    return TreeProof { siblings, leaf: None };
                }
                Some(StateTreeNode::Leaf { position, value_hash, .. }) => {
                    return TreeProof { siblings, leaf: Some((*position, *value_hash)) };
                }
                Some(StateTreeNode::Inner { left, right, .. }) => {
                    let (next, sibling) =
                        if is_right(&pos, depth) { (right, left) } else { (left, right) };
                    siblings.push(hash_of(sibling));
                    link = next;
                    depth = depth.saturating_add(1);
                }
            }
        }
    }
}
