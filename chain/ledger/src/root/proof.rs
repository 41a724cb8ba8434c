//! Merkle proofs that a key has a value under a state root, or is absent. The parent module defines
//! the tree, its hashes and the position of a key.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Digest, sha256};
use thiserror::Error;

use super::{DEPTH_MAX, EMPTY, inner_hash, is_right, leaf_hash, position};

/// The path from the root to the position of a key.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct TreeProof {
    /// The other child of each inner node, from the root down.
    pub siblings: Vec<Digest>,
    /// The leaf at the end of the path, as position and value hash, if there is one.
    pub leaf: Option<(Digest, Digest)>,
}

impl Canonical for TreeProof {
    /// The length prefix and the hashes of `siblings`, then the tag and the two hashes of `leaf`.
    const BYTES_MAX: usize = 8 + DEPTH_MAX * 32 + 1 + 64;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ProofError {
    #[error("{0} siblings, at most {DEPTH_MAX} possible")]
    TooDeep(usize),
    #[error("proof leads to root {found}, expected {expected}")]
    Root { found: Digest, expected: Digest },
    #[error("proof does not match the key and value")]
    Leaf,
}

impl TreeProof {
    /// Verifies that the key has this value under `root`, or that it is absent if the value is `None`.
    ///
    /// # Errors
    /// [`ProofError`] if it does not verify.
    pub fn verify(
        &self,
        root: &Digest,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), ProofError> {
        if self.siblings.len() > DEPTH_MAX {
            return Err(ProofError::TooDeep(self.siblings.len()));
        }
        let key_pos = position(key);
        // A key is absent if its path ends in an empty subtree or in the leaf of another key.
        let leaf_matches = match (self.leaf, value) {
            (Some((leaf_pos, hash)), Some(value)) => leaf_pos == key_pos && hash == sha256(value),
            (Some((leaf_pos, _)), None) => {
                leaf_pos != key_pos && self.shares_path(&leaf_pos, &key_pos)
            }
            (None, None) => true,
            (None, Some(_)) => false,
        };
        if !leaf_matches {
            return Err(ProofError::Leaf);
        }
        let bottom = self.leaf.map_or(EMPTY, |(leaf_pos, hash)| leaf_hash(&leaf_pos, &hash));
        // The key's own position chooses each side, so the prover cannot present another path.
        let found =
            self.siblings.iter().enumerate().rev().fold(bottom, |below, (depth, sibling)| {
                if is_right(&key_pos, depth) {
                    inner_hash(sibling, &below)
                } else {
                    inner_hash(&below, sibling)
                }
            });
        if found == *root { Ok(()) } else { Err(ProofError::Root { found, expected: *root }) }
    }

    /// Whether two positions take the same branches down to the end of this proof.
    fn shares_path(&self, a: &Digest, b: &Digest) -> bool {
        (0..self.siblings.len()).all(|depth| is_right(a, depth) == is_right(b, depth))
    }
}
