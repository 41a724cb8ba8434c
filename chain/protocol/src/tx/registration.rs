//! Proofs of possession for the keys of a validator.
//!
//! A transaction that registers a validator or rotates its keys contains a proof for each new key,
//! so that an operator cannot register the public key of somebody else.

use super::{NewKey, NewVrfKey, RegisterValidator};
use crate::digest::{Address, ChainId, Digest, Tag, tagged_hash};
use crate::keys::{BadSignature, SecretKey};
use crate::units::Amount;
use crate::vrf::VrfSecretKey;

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
    /// Contributes to the randomness [`beacon`](crate::beacon).
    pub vrf: &'a VrfSecretKey,
}

impl Registrant {
    pub(crate) fn digest(&self, key: &dyn AsRef<[u8]>) -> Digest {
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
        self.register_proven(moniker, peer_id, self_bond, consensus, keys.session, keys.vrf)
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
        vrf: &VrfSecretKey,
    ) -> RegisterValidator {
        let (session, vrf) = (self.prove(session), self.prove_vrf(vrf));
        RegisterValidator {
            moniker,
            consensus_pk: consensus.key,
            session_pk: session.key,
            vrf_pk: vrf.key,
            consensus_proof: consensus.proof,
            session_proof: session.proof,
            vrf_proof: vrf.proof,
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

    /// The public key of a VRF key, with its proof of possession.
    #[must_use]
    pub fn prove_vrf(&self, key: &VrfSecretKey) -> NewVrfKey {
        let public = key.public();
        NewVrfKey { key: public, proof: key.prove(self.digest(&public).as_ref()) }
    }

    /// Verifies the proof of possession of a consensus, session or operator key.
    ///
    /// # Errors
    /// [`BadSignature`] if it is invalid.
    pub fn check_key(&self, NewKey { key, proof }: &NewKey) -> Result<(), BadSignature> {
        key.verify(&self.digest(key), proof)
    }

    /// Verifies the proof of possession of a VRF key.
    ///
    /// # Errors
    /// [`BadSignature`] if it is invalid.
    pub fn check_vrf_key(&self, NewVrfKey { key, proof }: &NewVrfKey) -> Result<(), BadSignature> {
        let proven = key.verify(self.digest(key).as_ref(), proof);
        proven.map(drop).map_err(|_| BadSignature)
    }

    /// Verifies the proof of possession of each key.
    ///
    /// # Errors
    /// [`BadSignature`] if one of them is invalid.
    pub fn check_possession(&self, body: &RegisterValidator) -> Result<(), BadSignature> {
        for (key, proof) in
            [(body.consensus_pk, body.consensus_proof), (body.session_pk, body.session_proof)]
        {
            self.check_key(&NewKey { key, proof })?;
        }
        self.check_vrf_key(&NewVrfKey { key: body.vrf_pk, proof: body.vrf_proof })
    }
}
