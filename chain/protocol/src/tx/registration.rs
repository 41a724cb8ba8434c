//! Proofs of possession for the keys of a validator.
//!
//! A transaction that registers a validator or rotates its keys contains a proof for each new key,
//! so that an operator cannot register the public key of somebody else.

use super::{NewKey, RegisterValidator};
use crate::digest::{Address, ChainId, Digest, Tag, tagged_hash};
use crate::keys::{BadSignature, PublicKey, SecretKey};
use crate::units::Amount;

/// Identifies the transaction that registers a key, so that a proof is valid for no other
/// transaction. Each key signs `TH("palisade/possession/v1", chain ‖ operator ‖ nonce ‖ key)`,
/// where `TH` is [`tagged_hash`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Registrant {
    pub chain: ChainId,
    pub operator: Address,
    /// Nonce of the transaction. In a registration, it also determines the validator's id.
    pub nonce: u64,
}

/// The secret keys that are on a validator's host.
#[derive(Clone, Copy, Debug)]
pub struct HostKeys<'a> {
    /// Signs votes and proposals.
    pub consensus: &'a SecretKey,
    /// Signs the transactions that the node sends by itself, such as commits to job results.
    pub session: &'a SecretKey,
}

impl Registrant {
    pub(crate) fn digest(&self, key: &PublicKey) -> Digest {
        let nonce = self.nonce.to_be_bytes();
        let parts = [self.chain.as_ref(), self.operator.as_ref(), &nonce, key.as_ref()];
        tagged_hash(Tag::Possession, &parts)
    }

    /// Creates the registration, with a proof of possession for each key.
    #[must_use]
    pub fn register(
        &self,
        moniker: String,
        peer_id: String,
        self_bond: Amount,
        keys: HostKeys<'_>,
    ) -> RegisterValidator {
        let consensus = self.prove(keys.consensus);
        self.register_proven(moniker, peer_id, self_bond, consensus, keys.session)
    }

    /// As [`Self::register`], if the consensus key has given its proof already.
    #[must_use]
    pub fn register_proven(
        &self,
        moniker: String,
        peer_id: String,
        self_bond: Amount,
        consensus: NewKey,
        session: &SecretKey,
    ) -> RegisterValidator {
        let session = self.prove(session);
        RegisterValidator {
            moniker,
            consensus_pk: consensus.key,
            session_pk: session.key,
            consensus_proof: consensus.proof,
            session_proof: session.proof,
            peer_id,
            self_bond,
        }
    }

    /// The public key of a consensus, session or operator key, with its proof of possession.
    #[must_use]
    pub fn prove(&self, key: &SecretKey) -> NewKey {
        let public = key.public();
        NewKey { key: public, proof: key.sign(&self.digest(&public)) }
    }

    /// Verifies the proof of possession of a consensus, session or operator key.
    ///
    /// # Errors
    /// [`BadSignature`] if it is invalid.
    pub fn check_key(&self, NewKey { key, proof }: &NewKey) -> Result<(), BadSignature> {
        key.verify(&self.digest(key), proof)
    }

    /// Verifies the proof of possession of each key.
    ///
    /// # Errors
    /// [`BadSignature`] if one of them is invalid.
    pub fn check_possession(&self, body: &RegisterValidator) -> Result<(), BadSignature> {
        self.check_key(&NewKey { key: body.consensus_pk, proof: body.consensus_proof })?;
        self.check_key(&NewKey { key: body.session_pk, proof: body.session_proof })
    }
}
