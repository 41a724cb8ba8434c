//! The proof that whoever makes a deposit on a model has its file.
//!
//! Where only members have access, a deposit gives the right to run the model. Its root is public, so
//! the depositor must show more than that: a hash of its own address and the whole file, which the
//! validators compute again from their copies. Seats check the input of a job in the same way
//! ([`crate::job::input_proof`]).
//!
//! ```text
//! file proof = TH("palisade/file-proof/v1", payer ‖ file)
//! ```
//! `TH` is the tagged hash of [`crate::digest`].

use bincode::{Decode, Encode};
use sha2::{Digest as _, Sha256};

use crate::digest::{Address, Digest, Tag};

/// An account's claim to have the file of a model.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct FileClaim {
    /// The model's root.
    pub model: Digest,
    /// The account that has paid the deposit.
    pub payer: Address,
    /// The claim is true if this is the [`file_proof`] of `payer` and the model's file.
    pub proof: Digest,
}

impl FileClaim {
    /// Length of the encoding.
    pub const LEN: usize = 32 + 20 + 32;
}

/// Computes a [`file_proof`] from a file that is read in pieces.
#[derive(Clone, Debug)]
pub struct FileProofHasher(Sha256);

impl FileProofHasher {
    #[must_use]
    pub fn new(payer: &Address) -> Self {
        // The address comes first, so no state of the hash is the same for two payers.
        Self(Tag::FileProof.hasher().chain_update(payer))
    }

    pub fn update(&mut self, piece: &[u8]) {
        self.0.update(piece);
    }

    #[must_use]
    pub fn finish(self) -> Digest {
        Digest(self.0.finalize().into())
    }
}

/// The proof that `payer` has this file.
#[must_use]
pub fn file_proof(payer: &Address, file: &[u8]) -> Digest {
    let mut hasher = FileProofHasher::new(payer);
    hasher.update(file);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::encode;

    #[test]
    fn file_proof_vector() {
        let payer = Address([7; 20]);
        let proof = file_proof(&payer, b"weights");
        assert_eq!(
            proof.to_string(),
            "5e14bb23f1200a1f1cf3c335fc963279b9004a493655857265295177c7f7685a"
        );
        assert_ne!(file_proof(&Address([8; 20]), b"weights"), proof);
        let claim = FileClaim { model: Digest::ZERO, payer, proof };
        assert_eq!(encode(&claim).len(), FileClaim::LEN);
    }
}
