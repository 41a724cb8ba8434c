//! Computes the state root of more leaves than fit into memory, so that a node can verify a
//! snapshot from peers before it loads the state.
//!
//! The tree is split into subtrees ("parts") that are small enough, and each is hashed separately.
//! Every part takes one pass over all leaves.

use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::snapshot::Leaf;

use super::{DEPTH_MAX, EMPTY, inner_hash, is_right, leaf_hash, position};

/// Maximum number of leaves in a part. Each takes 64 bytes of memory.
const PART_LEAVES_MAX: usize = 1 << 20;

/// Computes the root of the leaves that `read` returns. Every call of `read` must return the same
/// leaves, in any order.
///
/// # Errors
/// The first error of `read`.
pub fn root_by_parts<I, E>(read: impl Fn() -> I) -> Result<Digest, E>
where
    I: Iterator<Item = Result<Leaf, E>>,
{
    root_of_part(&read, &[], PART_LEAVES_MAX)
}

/// Computes the hash of the subtree at `path`, in which `true` is the right branch. A subtree with
/// more than `leaves_max` leaves is split, and its two children are computed separately.
fn root_of_part<I, E>(read: &impl Fn() -> I, path: &[bool], leaves_max: usize) -> Result<Digest, E>
where
    I: Iterator<Item = Result<Leaf, E>>,
{
    let mut leaves = Vec::new();
    for leaf in read() {
        let (key, value) = leaf?;
        let pos = position(&key);
        let mut steps = path.iter().enumerate();
        if !steps.all(|(depth, right)| is_right(&pos, depth) == *right) {
            continue;
        }
        if leaves.len() >= leaves_max && path.len() < DEPTH_MAX {
            drop(leaves);
            let child = |right| root_of_part(read, &[path, &[right]].concat(), leaves_max);
            return Ok(inner_hash(&child(false)?, &child(true)?));
        }
        leaves.push((pos, sha256(&value)));
    }
    leaves.sort_unstable();
    Ok(root_of(&leaves, path.len()))
}

/// The hash of a subtree at this depth, from the positions and value hashes of its leaves, sorted.
fn root_of(leaves: &[(Digest, Digest)], depth: usize) -> Digest {
    match leaves {
        [] => EMPTY,
        [(pos, value), rest @ ..] if rest.is_empty() || depth >= DEPTH_MAX => leaf_hash(pos, value),
        _ => {
            let middle = leaves.partition_point(|(pos, _)| !is_right(pos, depth));
            let (left, right) = leaves.split_at(middle);
            let below = depth.saturating_add(1);
            inner_hash(&root_of(left, below), &root_of(right, below))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::root::StateTree;

    /// Goal: parts of any size give the root of the whole tree. Method: compare with [`StateTree`].
    #[test]
    fn parts_have_the_root_of_the_whole_tree() {
        for count in [0, 1, 2, 3, 40, 300_u16] {
            let leaves: Vec<Leaf> = (0..count)
                .map(|number| (number.to_be_bytes().to_vec(), vec![1; usize::from(number)]))
                .collect();
            let pairs = leaves.iter().map(|(key, value)| (&key[..], Some(&value[..])));
            let expected = StateTree::default().update(pairs).root();
            let read = || leaves.iter().cloned().map(Ok::<_, ()>);
            assert_eq!(root_by_parts(read), Ok(expected));
            for leaves_max in [1, 2, 7, 39, 40] {
                let root = root_of_part(&read, &[], leaves_max);
                assert_eq!(root, Ok(expected), "{count} leaves, {leaves_max} in a part");
            }
        }
    }

    #[test]
    fn a_leaf_that_cannot_be_read_gives_no_root() {
        let read = || [Ok((vec![1], vec![1])), Err("damaged")].into_iter();
        assert_eq!(root_by_parts(read), Err("damaged"));
    }
}
