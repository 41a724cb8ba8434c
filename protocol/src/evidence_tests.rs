//! Tests of equivocation evidence: two messages are accepted only if one key has signed different
//! values for the same height, round and step.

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
    let pair =
        Equivocation::parse(kind, &seal(b"a", BodyPlace::Separate), &seal(b"b", BodyPlace::Inline));
    assert_eq!(pair.unwrap().verify(&chain()), Ok(()));
    assert_eq!(
        Equivocation::parse(kind, &seal(b"a", BodyPlace::Separate), &seal(b"a", BodyPlace::Inline)),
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
