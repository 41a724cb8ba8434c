//! Deterministic keys for the validators and clients of a simulation run. Real keys are derived
//! from the run's seed; simulated keys are the same in all runs.

use palisade_protocol::digest::sha256;
use palisade_protocol::keys::simulated::SimulatedKeyScope;
use palisade_protocol::keys::{PublicKey, SecretKey};

/// How signatures are made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Signatures {
    /// Fast signatures without cryptography (`palisade_protocol::keys::simulated`). Forged signatures still
    /// fail verification.
    #[default]
    Simulated,
    /// Real secp256k1 signatures, which are slower.
    Real,
}

/// What a key is used for. A key is derived from a number with the purpose in the upper 32 bits and
/// the index of its owner in the lower 32 bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyPurpose {
    /// Signs votes and proposals.
    Consensus = 1,
    /// Signs block headers, validator transactions and relayed certificates.
    Session = 2,
    /// Signs the transactions of a validator's owner, such as bonding and unbonding.
    Operator = 3,
    Client = 4,
}

/// Each key rotation adds this to the index of a validator's consensus key. It is larger than any
/// number of validators, so indexes never collide.
const ROTATION_STEP: usize = 1 << 16;

#[derive(Debug)]
pub(crate) struct Keyring {
    scope: SimulatedKeyScope,
    seed: u64,
    signatures: Signatures,
}

impl Keyring {
    /// Creates the keyring. Simulated keys are valid on this thread until it is dropped.
    pub(crate) fn new(seed: u64, signatures: Signatures) -> Self {
        Self { scope: SimulatedKeyScope::enter(), seed, signatures }
    }

    /// The key for `purpose` of the validator or client with this index.
    pub(crate) fn secret(&self, purpose: KeyPurpose, index: usize) -> SecretKey {
        let index = u64::try_from(index).unwrap_or(u64::MAX);
        let number = (purpose as u64) << 32 | index;
        if self.signatures == Signatures::Simulated {
            return SecretKey::simulated(&self.scope, number);
        }
        // Not every hash is a valid secp256k1 key, so try salts until one is.
        let mut salt = 0_u64;
        loop {
            let parts = [self.seed, number, salt].map(u64::to_be_bytes).concat();
            match SecretKey::from_bytes(&sha256(&parts).0) {
                Ok(secret) => return secret,
                Err(_) => salt += 1,
            }
        }
    }

    /// The consensus key of the validator with index `member`, after `rotations` key rotations.
    pub(crate) fn consensus(&self, member: usize, rotations: u32) -> SecretKey {
        let rotations = usize::try_from(rotations).unwrap_or(0);
        self.secret(KeyPurpose::Consensus, member + rotations * ROTATION_STEP)
    }

    pub(crate) fn public(&self, purpose: KeyPurpose, index: usize) -> PublicKey {
        self.secret(purpose, index).public()
    }
}
