//! Encodes ("seals") signed messages as envelopes, and computes the digest that their signers sign.
//! The parent module shows the layout and decodes it.

use super::{EnvelopeKind, FLAG_BODY, MAGIC, PairPayload, VOTE_PAYLOAD_BYTES};
use crate::codec::encode;
use crate::digest::{ChainId, Digest, tagged_hash};
use crate::keys::{PublicKey, Signature};
use crate::signed::Signed;
use crate::units::{Height, Round};
use crate::vote::{BodyPlace, Proposal, RelayedCertificate, RelayedPair, Vote, VoteKind};

/// An envelope without magic, signature and body. Except for transactions, this is the signed part.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Preimage {
    kind: EnvelopeKind,
    flags: u8,
    signer: PublicKey,
    height: Height,
    round: Round,
    payload: Vec<u8>,
}

impl Preimage {
    pub(crate) fn of_vote(vote: &Vote) -> Self {
        let kind = match vote.kind {
            VoteKind::Prevote => EnvelopeKind::Prevote,
            VoteKind::Precommit => EnvelopeKind::Precommit,
        };
        let payload = vote.block.map_or_else(
            || vec![0; VOTE_PAYLOAD_BYTES],
            |block| [&[1], block.as_bytes().as_slice()].concat(),
        );
        let (height, round, signer) = (vote.height, vote.round, vote.signer);
        Self { kind, flags: 0, signer, height, round, payload }
    }

    pub(crate) fn of_proposal(proposal: &Proposal) -> Self {
        let (has_pol, pol) = proposal.pol_round.map_or((0, 0), |round| (1, round.0));
        let payload =
            [&[has_pol], pol.to_be_bytes().as_slice(), proposal.block.as_bytes()].concat();
        Self {
            kind: EnvelopeKind::Proposal,
            flags: match proposal.body {
                BodyPlace::Separate => 0,
                BodyPlace::Inline => FLAG_BODY,
            },
            signer: proposal.signer,
            height: proposal.height,
            round: proposal.round,
            payload,
        }
    }

    pub(crate) fn of_certificate(relayed: &RelayedCertificate) -> Self {
        Self {
            kind: EnvelopeKind::Certificate,
            flags: 0,
            signer: relayed.signer,
            height: relayed.certificate.height(),
            round: relayed.certificate.round(),
            payload: encode(&relayed.certificate),
        }
    }

    pub(crate) fn of_pair(pair: &RelayedPair) -> Self {
        let payload = PairPayload { first: pair.first.clone(), second: pair.second.clone() };
        Self {
            kind: EnvelopeKind::Pair,
            flags: 0,
            signer: pair.signer,
            height: pair.height,
            round: pair.round,
            payload: encode(&payload),
        }
    }

    /// Encodes the header without the magic, followed by the payload.
    fn bytes(&self) -> Vec<u8> {
        let len = u32::try_from(self.payload.len()).unwrap_or(u32::MAX);
        let mut bytes = vec![self.kind.code(), self.flags, 0, 0];
        bytes.extend_from_slice(self.signer.as_bytes());
        bytes.extend_from_slice(&self.height.0.to_be_bytes());
        bytes.extend_from_slice(&self.round.0.to_be_bytes());
        bytes.extend_from_slice(&len.to_be_bytes());
        bytes.extend_from_slice(&self.payload);
        bytes
    }

    /// The digest that the signer signs.
    #[must_use]
    pub fn digest(&self, chain: &ChainId) -> Digest {
        tagged_hash(self.kind.tag(), &[chain.as_ref(), &self.bytes()])
    }

    fn seal(&self, signature: &Signature, body: &[u8]) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.extend_from_slice(&self.bytes());
        bytes.extend_from_slice(&signature.0);
        bytes.extend_from_slice(body);
        bytes
    }
}

/// Encodes a signed vote as an envelope.
#[must_use]
pub fn seal_vote(vote: &Signed<Vote>) -> Vec<u8> {
    Preimage::of_vote(&vote.message).seal(&vote.signature, &[])
}

/// Encodes a proposal, with `block` appended if the proposal says [`BodyPlace::Inline`]. For
/// evidence, callers pass an empty `block`.
#[must_use]
pub fn seal_proposal(proposal: &Signed<Proposal>, block: &[u8]) -> Vec<u8> {
    let body = match proposal.message.body {
        BodyPlace::Separate => &[],
        BodyPlace::Inline => block,
    };
    Preimage::of_proposal(&proposal.message).seal(&proposal.signature, body)
}

/// Encodes a relayed certificate.
#[must_use]
pub fn seal_certificate(relayed: &Signed<RelayedCertificate>) -> Vec<u8> {
    Preimage::of_certificate(&relayed.message).seal(&relayed.signature, &[])
}

/// Encodes a relayed pair.
#[must_use]
pub fn seal_pair(pair: &Signed<RelayedPair>) -> Vec<u8> {
    Preimage::of_pair(&pair.message).seal(&pair.signature, &[])
}

/// Encodes a transaction from `tx`, its canonical bytes without the signature. `kind` is `Tx` or
/// `ValidatorTx`; `signer` and `valid_until` must equal the transaction's fields.
#[must_use]
pub fn seal_tx(
    kind: EnvelopeKind,
    tx: &[u8],
    signer: PublicKey,
    valid_until: Height,
    signature: &Signature,
) -> Vec<u8> {
    let payload = tx.to_vec();
    let preimage =
        Preimage { kind, flags: 0, signer, height: valid_until, round: Round::ZERO, payload };
    preimage.seal(signature, &[])
}
