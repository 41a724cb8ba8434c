//! The state root: a compact sparse Merkle tree over the leaves of the state. Its hashes are those of the
//! Jellyfish Merkle tree in the crate `jmt`.
//!
//! ```text
//! position = SHA-256(key), most significant bit first      value hash = SHA-256(value)
//! leaf  = SHA-256("JMT::LeafNode" ‖ position ‖ value hash)
//! inner = SHA-256("JMT::IntrnalNode" ‖ left ‖ right)       (typo as in `jmt`)
//! empty = "SPARSE_MERKLE_PLACEHOLDER_HASH__"               a subtree with one leaf is that leaf
//! ```
//! Positions are hashes, so the depth is logarithmic even if an attacker chooses the keys.
//! Successive versions of the tree share all nodes except those on changed paths. The root does not
//! depend on the order of insertion.

mod parts;
mod proof;
mod tree;

use palisade_protocol::digest::{Digest, sha256};
use sha2::{Digest as _, Sha256};

pub use parts::root_by_parts;
pub use proof::{ProofError, TreeProof};
pub use tree::StateTree;

/// Root of a tree without leaves.
pub const EMPTY: Digest = Digest(*b"SPARSE_MERKLE_PLACEHOLDER_HASH__");
/// Number of bits of a position, which is the maximum number of inner nodes above a leaf.
pub const DEPTH_MAX: usize = 256;

/// The position of a key's leaf in the tree.
#[must_use]
pub fn position(key: &[u8]) -> Digest {
    sha256(key)
}

pub(crate) fn leaf_hash(position: &Digest, value_hash: &Digest) -> Digest {
    hash(b"JMT::LeafNode", position, value_hash)
}

pub(crate) fn inner_hash(left: &Digest, right: &Digest) -> Digest {
    hash(b"JMT::IntrnalNode", left, right)
}

fn hash(prefix: &[u8], a: &Digest, b: &Digest) -> Digest {
    let mut hasher = Sha256::new();
    hasher.update(prefix);
    hasher.update(a.as_bytes());
    hasher.update(b.as_bytes());
    Digest(hasher.finalize().into())
}

/// Whether the path to a position takes the right branch at this depth, that is, whether bit
/// `depth` of the position is set.
pub(crate) fn is_right(position: &Digest, depth: usize) -> bool {
    let byte = position.as_bytes().get(depth >> 3).copied().unwrap_or(0);
    let shift = u32::try_from(depth & 7).unwrap_or(0);
    byte.wrapping_shl(shift) & 0x80 != 0
}
