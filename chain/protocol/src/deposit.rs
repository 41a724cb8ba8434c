//! The proof that whoever makes a deposit on a model has its file.
//!
//! Where only members have access, a deposit gives the right to run the model. Its root is public, so
//! the depositor must show more than that: a hash of its member's name and the whole file, which the
//! validators compute again from their copies. Seats check the input of a job in the same way
//! ([`crate::job::input_proof`]).
//!
//! A proof is public for ever, so it names the member, which gets the right, and not the account that pays.
//! An account can move to another member, and would take its proofs along.
//!
//! ```text
//! name hash  = SHA-256(encoding of the member's name)
//! file proof = TH("palisade/file-proof/v1", name hash ‖ file)
//! ```
//! `TH` is the tagged hash of [`crate::digest`].

use bincode::{Decode, Encode};
use sha2::{Digest as _, Sha256};

use crate::codec::encode;
use crate::digest::{Digest, Tag, sha256};
use crate::names::MemberName;

/// The hash of a member's name. It stands for the member in claims, which therefore have a fixed length.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct NameHash(pub Digest);

impl NameHash {
    #[must_use]
    pub fn of(member: &MemberName) -> Self {
        Self(sha256(&encode(member)))
    }
}

/// A member's claim to have the file of a model.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct FileClaim {
    /// The model's root.
    pub model: Digest,
    /// The member that owns the deposit.
    pub member: NameHash,
    /// The claim is true if this is the [`file_proof`] of `member` and the model's file.
    pub proof: Digest,
}

impl FileClaim {
    /// Length of the encoding.
    pub const LEN: usize = 32 + 32 + 32;
}

/// Computes a [`file_proof`] from a file that is read in pieces.
#[derive(Clone, Debug)]
pub struct FileProofHasher(Sha256);

impl FileProofHasher {
    #[must_use]
    pub fn new(member: &NameHash) -> Self {
        // The member comes first, so no state of the hash is the same for two members.
        Self(Tag::FileProof.hasher().chain_update(member.0.as_bytes()))
    }

    pub fn update(&mut self, piece: &[u8]) {
        self.0.update(piece);
    }

    #[must_use]
    pub fn finish(self) -> Digest {
        Digest(self.0.finalize().into())
    }
}

/// The proof that `member` has this file.
#[must_use]
pub fn file_proof(member: &NameHash, file: &[u8]) -> Digest {
    let mut hasher = FileProofHasher::new(member);
    hasher.update(file);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_proof_vector() {
        let member = NameHash::of(&"bank.example".parse().unwrap());
        let proof = file_proof(&member, b"weights");
        assert_eq!(
            proof.to_string(),
            "2cb4b62bec0bffe4179a94f04677768d63dd888001bf01a92e393fdefa42f1e1"
        );
        let other = NameHash::of(&"audit.example".parse().unwrap());
        assert_ne!(file_proof(&other, b"weights"), proof);
        let claim = FileClaim { model: Digest::ZERO, member, proof };
        assert_eq!(encode(&claim).len(), FileClaim::LEN);
    }
}
