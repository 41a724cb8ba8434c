//! Proof that a peer belongs to a validator, as its node or one of its sentries. The validator
//! signs it with its session key, the online key that also signs its transactions. A peer presents
//! its proof in the handshake, and is then protected from automatic bans and from eviction.
//!
//! The signature covers the hash of the other fields and the
//! chain id, tagged `palisade/peer-proof/v1`. The transport authenticates the id of a peer, so
//! presenting a proof that names another peer is always an offence.

use bincode::{Decode, Encode};
use libp2p::PeerId;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{ChainId, Digest, Tag, ValidatorId, tagged_hash};
use palisade_protocol::keys::{PublicKey, SecretKey, Signature};

use crate::identity::node_key::WirePeerId;
use crate::identity::role::Role;

/// Maximal validity of a proof: a day. Nodes renew theirs after half of that.
pub const PROOF_LIFETIME_MS_MAX: u64 = 24 * 60 * 60 * 1_000;

/// How far in the future the validity of a proof or an address record may start, because the clocks
/// of two nodes differ. Expiry has no such tolerance.
pub(crate) const CLOCK_SKEW_MS: u64 = 60_000;

/// Proof that a peer belongs to a validator. Decoding does not check it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct PeerProof {
    /// Either [`Role::Validator`] or [`Role::Sentry`].
    pub role: Role,
    pub validator: ValidatorId,
    /// The peer that belongs to the validator.
    pub(crate) peer: WirePeerId,
    /// Start of its validity, in milliseconds since 1970.
    pub not_before_ms: u64,
    /// End of its validity, in milliseconds since 1970.
    pub expires_ms: u64,
    pub signature: Signature,
}

impl PeerProof {
    /// Creates a proof for a peer, valid for a day.
    #[must_use]
    pub fn sign(
        session_key: &SecretKey,
        chain: &ChainId,
        role: Role,
        validator: ValidatorId,
        peer: PeerId,
        not_before_ms: u64,
    ) -> Self {
        let expires_ms = not_before_ms.saturating_add(PROOF_LIFETIME_MS_MAX);
        let mut proof = Self {
            role,
            validator,
            peer: WirePeerId(peer),
            not_before_ms,
            expires_ms,
            signature: Signature([0; 64]),
        };
        proof.signature = session_key.sign(&proof.digest(chain));
        proof
    }

    /// Verifies a proof with the registered session key of the validator. The error is for the log.
    pub(crate) fn verify(
        &self,
        session_key: &PublicKey,
        chain: &ChainId,
        presented_by: PeerId,
        now_ms: u64,
    ) -> Result<(), &'static str> {
        if self.peer.0 != presented_by || !matches!(self.role, Role::Validator | Role::Sentry) {
            return Err("it names another peer, or a role that needs no proof");
        }
        // The signer chooses both times, and could otherwise give a peer its privileges for ever.
        let lifetime = self.expires_ms.saturating_sub(self.not_before_ms);
        let is_early = self.not_before_ms > now_ms.saturating_add(CLOCK_SKEW_MS);
        if is_early || now_ms > self.expires_ms || lifetime > PROOF_LIFETIME_MS_MAX {
            return Err("it is not valid now, or valid for more than a day");
        }
        let verified = session_key.verify(&self.digest(chain), &self.signature);
        verified.map_err(|_| "it is not signed with the validator's session key")
    }

    fn digest(&self, chain: &ChainId) -> Digest {
        let signed = (self.role, self.validator, self.peer, self.not_before_ms, self.expires_ms);
        tagged_hash(Tag::PeerProof, &[chain.as_ref(), &encode(&signed)])
    }
}
