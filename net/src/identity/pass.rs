//! Passes, with which a peer shows that it may read a members' chain.
//!
//! A [`Pass`] is a signature over the chain, a peer id and an expiry. It counts while its *issuer*
//! belongs to a member. The issuer is the key that has signed the pass, or the key that has invited
//! that one:
//! ```text
//! a member's node:  issuer ──────────────────────────────── signs ─▶ pass (a day)
//! a newcomer:       issuer ── signs ─▶ invited key (21 days) ── signs ─▶ pass (a day)
//! ```
//! The transport authenticates peer ids, so a pass is of no use to others and need not be secret.

use std::collections::BTreeSet;
use std::sync::Arc;

use bincode::{Decode, Encode};
use libp2p::PeerId;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Address, ChainId, Digest, Tag, tagged_hash};
use palisade_protocol::keys::{PublicKey, SecretKey, Signature};
use thiserror::Error;

/// Validity of a pass: a day. Nodes renew theirs after half of that.
pub const PASS_LIFETIME_MS: u64 = 24 * 60 * 60 * 1_000;
/// Validity of an invitation: three weeks, like that of the checkpoint in it.
pub const INVITATION_LIFETIME_MS: u64 = 21 * PASS_LIFETIME_MS;

/// Whose passes a node accepts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PassIssuers {
    /// The addresses of the members' keys.
    pub keys: BTreeSet<Address>,
    /// The time of the last expulsion, in milliseconds since 1970. Earlier invitations have ended, because
    /// the expelled member may have kept one.
    pub last_expulsion_ms: u64,
}

/// Why a node does not serve a peer. The texts are written for the operator of that peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Error)]
pub enum PassRefusal {
    #[error("it has no pass")]
    NoPass,
    #[error("its pass or invitation is not from a current member")]
    UnknownIssuer,
    #[error("its pass or invitation has expired")]
    Expired,
    #[error("its pass is for another chain or another node")]
    BadSignature,
    #[error("a member was expelled since its invitation, which has ended all invitations")]
    Revoked,
}

/// A signature that counts until a time, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
struct ExpiringSignature {
    signer: PublicKey,
    expires_ms: u64,
    signature: Signature,
}

/// What an [`ExpiringSignature`] is for.
#[derive(Clone, Copy)]
enum SignatureSubject {
    Peer(PeerId),
    InvitedKey(PublicKey),
}

impl SignatureSubject {
    fn digest(self, chain: &ChainId, expires_ms: u64) -> Digest {
        let (tag, subject) = match self {
            Self::Peer(peer) => (Tag::Pass, peer.to_bytes()),
            Self::InvitedKey(key) => (Tag::Invitation, key.as_bytes().to_vec()),
        };
        tagged_hash(tag, &[chain.as_ref(), &expires_ms.to_be_bytes(), &subject])
    }
}

impl ExpiringSignature {
    fn sign(key: &SecretKey, chain: &ChainId, subject: SignatureSubject, expires_ms: u64) -> Self {
        let signature = key.sign(&subject.digest(chain, expires_ms));
        Self { signer: key.public(), expires_ms, signature }
    }

    fn is_for(&self, chain: &ChainId, subject: SignatureSubject) -> bool {
        self.signer.verify(&subject.digest(chain, self.expires_ms), &self.signature).is_ok()
    }
}

/// Lets one peer read one chain for a limited time. Decoding does not check it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Pass {
    of_peer: ExpiringSignature,
    /// The issuer's signature over the signer of `of_peer`, unless that is the issuer itself.
    invitation: Option<ExpiringSignature>,
}

impl Pass {
    fn issuer(&self) -> Address {
        self.invitation.unwrap_or(self.of_peer).signer.address()
    }

    fn expires_ms(&self) -> u64 {
        self.invitation.unwrap_or(self.of_peer).expires_ms.min(self.of_peer.expires_ms)
    }

    fn is_revoked(&self, issuers: &PassIssuers) -> bool {
        self.invitation.is_some_and(|invitation| {
            // An invitation does not state when it was issued, so that is derived from its expiry.
            invitation.expires_ms.saturating_sub(INVITATION_LIFETIME_MS) < issuers.last_expulsion_ms
        })
    }

    /// Checks the signatures, but neither the issuer nor the expiry.
    pub(crate) fn is_for(&self, chain: &ChainId, peer: PeerId) -> bool {
        let invited = SignatureSubject::InvitedKey(self.of_peer.signer);
        self.invitation.is_none_or(|invitation| invitation.is_for(chain, invited))
            && self.of_peer.is_for(chain, SignatureSubject::Peer(peer))
    }
}

/// Checks the passes of a peer, and returns the expiry of the one that admits it. Only one pass is
/// verified, so that a stranger cannot cause more than two signature checks.
pub(crate) fn check_passes(
    passes: &[Pass],
    issuers: &PassIssuers,
    chain: &ChainId,
    peer: PeerId,
    now_ms: u64,
) -> Result<u64, PassRefusal> {
    if passes.is_empty() {
        return Err(PassRefusal::NoPass);
    }
    let of_members = passes.iter().filter(|pass| issuers.keys.contains(&pass.issuer()));
    let best = of_members.max_by_key(|pass| (!pass.is_revoked(issuers), pass.expires_ms()));
    let pass = best.ok_or(PassRefusal::UnknownIssuer)?;
    if now_ms > pass.expires_ms() {
        return Err(PassRefusal::Expired);
    }
    if pass.is_revoked(issuers) {
        return Err(PassRefusal::Revoked);
    }
    pass.is_for(chain, peer).then(|| pass.expires_ms()).ok_or(PassRefusal::BadSignature)
}

/// A key that signs passes: a member's own, or that of an invitation.
#[derive(Clone)]
pub struct PassKey {
    secret: Arc<SecretKey>,
    invitation: Option<ExpiringSignature>,
}

impl PassKey {
    /// A session key or a wallet.
    #[must_use]
    pub const fn of_member(secret: Arc<SecretKey>) -> Self {
        Self { secret, invitation: None }
    }

    /// Lets the new key `secret` sign passes in the name of `issuer`, for [`INVITATION_LIFETIME_MS`].
    #[must_use]
    pub fn invite(issuer: &SecretKey, chain: &ChainId, secret: SecretKey, now_ms: u64) -> Self {
        let expires_ms = now_ms.saturating_add(INVITATION_LIFETIME_MS);
        let subject = SignatureSubject::InvitedKey(secret.public());
        let invitation = ExpiringSignature::sign(issuer, chain, subject, expires_ms);
        Self { secret: Arc::new(secret), invitation: Some(invitation) }
    }

    /// Signs a pass that is valid for [`PASS_LIFETIME_MS`], or until the invitation expires.
    #[must_use]
    pub fn sign(&self, chain: &ChainId, peer: PeerId, now_ms: u64) -> Pass {
        let expires_ms = now_ms.saturating_add(PASS_LIFETIME_MS);
        let of_peer =
            ExpiringSignature::sign(&self.secret, chain, SignatureSubject::Peer(peer), expires_ms);
        Pass { of_peer, invitation: self.invitation }
    }

    /// Whether its passes can be valid on this chain. An invitation is for one chain only.
    #[must_use]
    pub fn is_for(&self, chain: &ChainId) -> bool {
        let invited = SignatureSubject::InvitedKey(self.secret.public());
        self.invitation.is_none_or(|invitation| invitation.is_for(chain, invited))
    }

    /// The end of the invitation, in milliseconds since 1970; `None` for a member's own key.
    #[must_use]
    pub fn expires_ms(&self) -> Option<u64> {
        self.invitation.map(|invitation| invitation.expires_ms)
    }

    /// The key of an invitation in hexadecimal, **with its secret**. A member's own key is never
    /// exported, and gives `None`.
    #[must_use]
    pub fn export(&self) -> Option<String> {
        Some(hex::encode(encode(&(*self.secret.expose(), self.invitation?))))
    }

    /// Reads the text of [`Self::export`]; `None` if it is malformed.
    #[must_use]
    pub fn import(text: &str) -> Option<Self> {
        let bytes = hex::decode(text).ok()?;
        let (secret, rest) = bytes.split_first_chunk()?;
        let (signer, rest) = rest.split_first_chunk()?;
        let (expires_ms, signature) = rest.split_first_chunk()?;
        let invitation = ExpiringSignature {
            signer: PublicKey::from_bytes(*signer).ok()?,
            expires_ms: u64::from_be_bytes(*expires_ms),
            signature: Signature::from_slice(signature).ok()?,
        };
        let secret = Arc::new(SecretKey::from_bytes(secret).ok()?);
        Some(Self { secret, invitation: Some(invitation) })
    }
}

impl PartialEq for PassKey {
    fn eq(&self, other: &Self) -> bool {
        self.secret.public() == other.secret.public() && self.invitation == other.invitation
    }
}

impl Eq for PassKey {}

impl std::fmt::Debug for PassKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PassKey({})", self.secret.public())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBER: u8 = 1;
    const INVITED: u8 = 2;
    const STRANGER: u8 = 3;
    const NOW: u64 = 2 * INVITATION_LIFETIME_MS;

    fn key(seed: u8) -> SecretKey {
        SecretKey::from_bytes(&[seed; 32]).unwrap()
    }

    fn own(seed: u8) -> PassKey {
        PassKey::of_member(Arc::new(key(seed)))
    }

    #[test]
    fn a_pass_counts_only_for_its_chain_peer_and_time() {
        use PassRefusal::{BadSignature, Expired, NoPass, UnknownIssuer};
        let chain = ChainId::of_genesis(b"ours");
        let other_chain = ChainId::of_genesis(b"other");
        let peer = PeerId::random();
        let fresh = |key: PassKey| key.sign(&chain, peer, NOW);
        let invited = |issuer, chain, at| PassKey::invite(&key(issuer), chain, key(INVITED), at);
        let expired = own(MEMBER).sign(&chain, peer, NOW - PASS_LIFETIME_MS - 1);
        let mut prolonged = expired.clone();
        prolonged.of_peer.expires_ms = NOW;
        // Every peer of a newcomer sees the signature of its invitation.
        let overheard =
            PassKey { invitation: invited(MEMBER, &chain, NOW).invitation, ..own(STRANGER) };
        let passed_on = PassKey::invite(&key(INVITED), &chain, key(STRANGER), NOW);
        let oldest = NOW - INVITATION_LIFETIME_MS;
        let tomorrow = Ok(NOW + PASS_LIFETIME_MS);
        let cases = [
            (vec![fresh(own(MEMBER))], tomorrow),
            (vec![fresh(own(STRANGER)), expired.clone(), fresh(own(MEMBER))], tomorrow),
            (vec![fresh(invited(MEMBER, &chain, NOW))], tomorrow),
            (vec![fresh(invited(MEMBER, &chain, oldest))], Ok(NOW)),
            (vec![], Err(NoPass)),
            (vec![fresh(own(STRANGER))], Err(UnknownIssuer)),
            (vec![fresh(invited(STRANGER, &chain, NOW))], Err(UnknownIssuer)),
            (vec![fresh(passed_on)], Err(UnknownIssuer)),
            (vec![expired], Err(Expired)),
            (vec![fresh(invited(MEMBER, &chain, oldest - 1))], Err(Expired)),
            (vec![prolonged], Err(BadSignature)),
            (vec![own(MEMBER).sign(&other_chain, peer, NOW)], Err(BadSignature)),
            (vec![own(MEMBER).sign(&chain, PeerId::random(), NOW)], Err(BadSignature)),
            (vec![fresh(invited(MEMBER, &other_chain, NOW))], Err(BadSignature)),
            (vec![fresh(overheard)], Err(BadSignature)),
        ];
        let mut issuers = PassIssuers::default();
        issuers.keys.insert(key(MEMBER).public().address());
        for (row, (passes, expected)) in cases.into_iter().enumerate() {
            assert_eq!(check_passes(&passes, &issuers, &chain, peer, NOW), expected, "row {row}");
        }

        issuers.last_expulsion_ms = NOW;
        let check = |passes: &[Pass]| check_passes(passes, &issuers, &chain, peer, NOW);
        let earlier = || fresh(invited(MEMBER, &chain, NOW - 1));
        assert_eq!(check(&[earlier()]), Err(PassRefusal::Revoked));
        assert_eq!(check(&[fresh(own(MEMBER)), earlier()]), tomorrow);
        assert_eq!(check(&[fresh(invited(MEMBER, &chain, NOW))]), tomorrow);
    }

    #[test]
    fn only_the_key_of_an_invitation_is_exported() {
        assert_eq!(own(MEMBER).export(), None);
        let invited = PassKey::invite(&key(MEMBER), &ChainId::of_genesis(b""), key(INVITED), 0);
        let text = invited.export().unwrap();
        let issuer = hex::encode(key(MEMBER).public().as_bytes());
        let start = format!("{}{issuer}{INVITATION_LIFETIME_MS:016x}", "02".repeat(32));
        assert!(text.starts_with(&start), "{text}");
        assert_eq!(PassKey::import(&text), Some(invited));
        for damaged in ["", &text[2..], &format!("{text}00")] {
            assert_eq!(PassKey::import(damaged), None);
        }
    }
}
