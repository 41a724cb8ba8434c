//! Evidence of equivocation: two conflicting votes or proposals signed by one validator. The ledger
//! checks a submitted pair with [`Equivocation::parse`] and [`Equivocation::verify`] before it
//! slashes the signer.
//!
//! Only the messages are compared, not their signatures, because a signer can make many valid
//! signatures for one message.

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use thiserror::Error;

use crate::digest::{BlockId, ChainId, EvidenceId, Tag, ValidatorId, tagged_hash};
use crate::envelope::{Envelope, EnvelopeError};
use crate::keys::{BadSignature, PublicKey};
use crate::limits::EVIDENCE_MESSAGE_BYTES_MAX;
use crate::signed::Signed;
use crate::units::{Height, Round};
use crate::vote::{Proposal, Vote};

/// The offence that a pair of messages proves.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum EvidenceKind {
    /// Two votes of one kind in one round, for different values.
    DoubleVote,
    /// Two proposals in one round, for different blocks.
    DoubleProposal,
}

impl EvidenceKind {
    /// The number on the wire.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::DoubleVote => 1,
            Self::DoubleProposal => 2,
        }
    }

    /// The name in metrics, JSON and on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::DoubleVote => "double_vote",
            Self::DoubleProposal => "double_proposal",
        }
    }
}

impl Encode for EvidenceKind {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.code().encode(encoder)
    }
}

impl<Context> Decode<Context> for EvidenceKind {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        match u8::decode(decoder)? {
            1 => Ok(Self::DoubleVote),
            2 => Ok(Self::DoubleProposal),
            _ => Err(DecodeError::Other("not a kind of evidence")),
        }
    }
}

bincode::impl_borrow_decode!(EvidenceKind);

/// The id of an offence: the [tagged hash](crate::digest) of `kind ‖ validator ‖ height ‖ round`.
/// All pairs that prove the same offence have the same id, so the offence is punished only once.
#[must_use]
pub fn evidence_id(
    kind: EvidenceKind,
    validator: &ValidatorId,
    height: Height,
    round: Round,
) -> EvidenceId {
    let height = height.0.to_be_bytes();
    let round = round.0.to_be_bytes();
    EvidenceId(tagged_hash(Tag::Evidence, &[&[kind.code()], validator.as_ref(), &height, &round]))
}

/// Why two messages do not prove equivocation.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum EquivocationError {
    /// Longer than any vote or proposal without body.
    #[error("message of {len} bytes, at most {EVIDENCE_MESSAGE_BYTES_MAX} allowed")]
    TooLong { len: usize },
    /// Not an envelope of the claimed kind.
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
    /// The envelope has a body (the inline block of a proposal). Evidence must omit the body, so
    /// that each message has exactly one encoding.
    #[error("message carries a body")]
    Body,
    #[error("signed by {0} and {1}")]
    Signers(PublicKey, PublicKey),
    /// The heights, rounds or types differ, so an honest validator may sign both.
    #[error("messages of different height, round or type")]
    DifferentRound,
    #[error("both messages have the same value")]
    SameValue,
    #[error(transparent)]
    Signature(#[from] BadSignature),
}

/// Two different messages of one signer for the same step. [`Self::verify`] checks their signatures.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Equivocation {
    Votes(Signed<Vote>, Signed<Vote>),
    Proposals(Signed<Proposal>, Signed<Proposal>),
}

impl Equivocation {
    /// Decodes and compares two messages. This is cheap, because no signature is checked.
    ///
    /// # Errors
    /// [`EquivocationError`] if a message is malformed, or the two do not conflict.
    pub fn parse(kind: EvidenceKind, a: &[u8], b: &[u8]) -> Result<Self, EquivocationError> {
        let a = parse_envelope(a)?;
        let b = parse_envelope(b)?;
        match kind {
            EvidenceKind::DoubleVote => Self::votes(a.to_vote()?, b.to_vote()?),
            EvidenceKind::DoubleProposal => Self::proposals(a.to_proposal()?, b.to_proposal()?),
        }
    }

    /// Checks that two votes conflict: same signer, height, round and kind, but different values.
    ///
    /// # Errors
    /// As [`Self::parse`].
    pub fn votes(a: Signed<Vote>, b: Signed<Vote>) -> Result<Self, EquivocationError> {
        let x = &a.message;
        let y = &b.message;
        check_same_signer(x.signer, y.signer)?;
        check_same_round((x.height, x.round, x.kind), (y.height, y.round, y.kind))?;
        check_different_value(x.block, y.block)?;
        Ok(Self::Votes(a, b))
    }

    /// Checks that two proposals conflict. Proposals for the same block do not, even if `pol_round`
    /// or `body` differ.
    ///
    /// # Errors
    /// As [`Self::parse`].
    pub fn proposals(a: Signed<Proposal>, b: Signed<Proposal>) -> Result<Self, EquivocationError> {
        let x = &a.message;
        let y = &b.message;
        check_same_signer(x.signer, y.signer)?;
        check_same_round((x.height, x.round), (y.height, y.round))?;
        check_different_value(Some(x.block), Some(y.block))?;
        Ok(Self::Proposals(a, b))
    }

    /// The offence that the pair proves.
    #[must_use]
    pub const fn kind(&self) -> EvidenceKind {
        match self {
            Self::Votes(..) => EvidenceKind::DoubleVote,
            Self::Proposals(..) => EvidenceKind::DoubleProposal,
        }
    }

    /// The consensus key that both messages name as signer; [`Self::verify`] checks it.
    #[must_use]
    pub const fn signer(&self) -> PublicKey {
        match self {
            Self::Votes(a, _) => a.message.signer,
            Self::Proposals(a, _) => a.message.signer,
        }
    }

    /// The height of both messages.
    #[must_use]
    pub const fn height(&self) -> Height {
        match self {
            Self::Votes(a, _) => a.message.height,
            Self::Proposals(a, _) => a.message.height,
        }
    }

    /// The round of both messages.
    #[must_use]
    pub const fn round(&self) -> Round {
        match self {
            Self::Votes(a, _) => a.message.round,
            Self::Proposals(a, _) => a.message.round,
        }
    }

    /// Verifies the signatures of both messages.
    ///
    /// # Errors
    /// [`EquivocationError::Signature`] if one does not verify.
    pub fn verify(&self, chain: &ChainId) -> Result<(), EquivocationError> {
        match self {
            Self::Votes(a, b) => {
                a.clone().verify(chain)?;
                b.clone().verify(chain)?;
            }
            Self::Proposals(a, b) => {
                a.clone().verify(chain)?;
                b.clone().verify(chain)?;
            }
        }
        Ok(())
    }
}

fn parse_envelope(bytes: &[u8]) -> Result<Envelope<'_>, EquivocationError> {
    if bytes.len() > EVIDENCE_MESSAGE_BYTES_MAX {
        return Err(EquivocationError::TooLong { len: bytes.len() });
    }
    let envelope = Envelope::parse(bytes)?;
    if envelope.body.is_empty() { Ok(envelope) } else { Err(EquivocationError::Body) }
}

fn check_same_signer(a: PublicKey, b: PublicKey) -> Result<(), EquivocationError> {
    if a == b { Ok(()) } else { Err(EquivocationError::Signers(a, b)) }
}

fn check_same_round<T: PartialEq>(a: T, b: T) -> Result<(), EquivocationError> {
    if a == b { Ok(()) } else { Err(EquivocationError::DifferentRound) }
}

fn check_different_value(a: Option<BlockId>, b: Option<BlockId>) -> Result<(), EquivocationError> {
    if a == b { Err(EquivocationError::SameValue) } else { Ok(()) }
}

/// Tests of equivocation evidence: two messages are accepted only if one key has signed different
/// values for the same height, round and step.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::{Digest, sha256};
    use crate::envelope::{seal_proposal, seal_vote};
    use crate::keys::{SecretKey, Signature};
    use crate::vote::{BodyPlace, VoteKind};

    fn key(byte: u8) -> SecretKey {
        SecretKey::from_bytes(&[byte; 32]).unwrap()
    }

    fn chain() -> ChainId {
        ChainId::of_genesis(b"palisade-local")
    }

    fn block(name: &[u8]) -> BlockId {
        BlockId(sha256(name))
    }

    /// A prevote for the block with this name, or for nil.
    fn vote(name: Option<&[u8]>) -> Vote {
        Vote {
            kind: VoteKind::Prevote,
            height: Height(7),
            round: Round(1),
            block: name.map(block),
            signer: key(1).public(),
        }
    }

    fn proposal(name: &[u8], body: BodyPlace) -> Proposal {
        Proposal {
            height: Height(7),
            round: Round(1),
            pol_round: None,
            block: block(name),
            body,
            signer: key(1).public(),
        }
    }

    fn signed_envelope(vote: Vote, signer: &SecretKey) -> Vec<u8> {
        seal_vote(&Signed::sign(vote, signer, &chain()))
    }

    fn parse_votes(a: Vote, b: Vote) -> Result<Equivocation, EquivocationError> {
        Equivocation::parse(
            EvidenceKind::DoubleVote,
            &signed_envelope(a, &key(1)),
            &signed_envelope(b, &key(1)),
        )
    }

    #[test]
    fn two_values_in_one_round_are_evidence() {
        let pair = parse_votes(vote(Some(b"a")), vote(Some(b"b"))).unwrap();
        assert_eq!(pair.verify(&chain()), Ok(()));
        assert_eq!((pair.height(), pair.round()), (Height(7), Round(1)));
        assert_eq!(pair.signer(), key(1).public());
        let nil = parse_votes(vote(Some(b"a")), vote(None)).unwrap();
        assert_eq!(nil.verify(&chain()), Ok(()));
        assert!(pair.verify(&ChainId::of_genesis(b"other")).is_err());
    }

    #[test]
    fn proposals_conflict_only_if_their_blocks_differ() {
        let seal = |name: &[u8], body| {
            seal_proposal(&Signed::sign(proposal(name, body), &key(1), &chain()), &[])
        };
        let kind = EvidenceKind::DoubleProposal;
        let pair = Equivocation::parse(
            kind,
            &seal(b"a", BodyPlace::Separate),
            &seal(b"b", BodyPlace::Inline),
        );
        assert_eq!(pair.unwrap().verify(&chain()), Ok(()));
        assert_eq!(
            Equivocation::parse(
                kind,
                &seal(b"a", BodyPlace::Separate),
                &seal(b"a", BodyPlace::Inline)
            ),
            Err(EquivocationError::SameValue),
            "an inline body does not change the value"
        );
    }

    #[test]
    fn messages_that_do_not_contradict_are_refused() {
        let base = vote(Some(b"a"));
        let other = vote(Some(b"b"));
        assert_eq!(parse_votes(base, base), Err(EquivocationError::SameValue));
        for changed in [
            Vote { height: Height(8), ..other },
            Vote { round: Round(2), ..other },
            Vote { kind: VoteKind::Precommit, ..other },
        ] {
            assert_eq!(parse_votes(base, changed), Err(EquivocationError::DifferentRound));
        }
        let other_signer = Vote { signer: key(2).public(), ..other };
        assert!(matches!(parse_votes(base, other_signer), Err(EquivocationError::Signers(..))));
    }

    #[test]
    fn one_message_with_two_signatures_is_not_evidence() {
        let a = Signed::sign(vote(Some(b"a")), &key(1), &chain());
        let b = Signed { signature: Signature([7; 64]), ..a.clone() };
        let pair = Equivocation::parse(EvidenceKind::DoubleVote, &seal_vote(&a), &seal_vote(&b));
        assert_eq!(pair, Err(EquivocationError::SameValue));
    }

    #[test]
    fn evidence_with_one_forged_signature_does_not_verify() {
        let forged = signed_envelope(vote(Some(b"b")), &key(2));
        let pair = Equivocation::parse(
            EvidenceKind::DoubleVote,
            &signed_envelope(vote(Some(b"a")), &key(1)),
            &forged,
        );
        assert!(matches!(pair.unwrap().verify(&chain()), Err(EquivocationError::Signature(_))));
    }

    #[test]
    fn malformed_messages_are_refused() {
        let good = signed_envelope(vote(Some(b"a")), &key(1));
        let kind = EvidenceKind::DoubleVote;
        assert!(matches!(
            Equivocation::parse(kind, &good, &good[..40]),
            Err(EquivocationError::Envelope(_))
        ));
        assert!(matches!(
            Equivocation::parse(kind, &good, &[0; EVIDENCE_MESSAGE_BYTES_MAX + 1]),
            Err(EquivocationError::TooLong { .. })
        ));
        let inline = proposal(b"a", BodyPlace::Inline);
        let with_body = seal_proposal(&Signed::sign(inline, &key(1), &chain()), &[9; 10]);
        assert_eq!(
            Equivocation::parse(EvidenceKind::DoubleProposal, &with_body, &with_body),
            Err(EquivocationError::Body)
        );
        assert!(matches!(
            Equivocation::parse(EvidenceKind::DoubleProposal, &good, &good),
            Err(EquivocationError::Envelope(_))
        ));
    }

    #[test]
    fn evidence_id_depends_on_kind_height_and_round() {
        let id = |kind, height, round| {
            evidence_id(kind, &ValidatorId(Digest::ZERO), Height(height), Round(round))
        };
        let base = id(EvidenceKind::DoubleVote, 7, 1);
        assert_eq!(base, id(EvidenceKind::DoubleVote, 7, 1));
        assert_ne!(base, id(EvidenceKind::DoubleProposal, 7, 1));
        assert_ne!(base, id(EvidenceKind::DoubleVote, 8, 1));
        assert_ne!(base, id(EvidenceKind::DoubleVote, 7, 2));
    }
}
