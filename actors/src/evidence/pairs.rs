//! Verifies, encodes and reports evidence for the evidence actor. Pure.
//!
//! A *pair* is two conflicting votes or proposals that one validator signed. A *report* is the
//! `SubmitEvidence` transaction that puts a pair on the chain.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use palisade_ledger::State;
use palisade_protocol::envelope::{seal_proposal, seal_vote};
use palisade_protocol::evidence::{Equivocation, EvidenceKind};
use palisade_protocol::tx::{SubmitEvidence, TxBody};

use crate::evidence::workflow::EquivocationProof;

/// Verifies a pair as the ledger does: first its form, then membership in the validator set, then the
/// signatures. Returns `None` if the pair proves no offence.
#[must_use]
pub fn prove(
    state: &State,
    kind: EvidenceKind,
    first: &[u8],
    second: &[u8],
) -> Option<EquivocationProof> {
    let pair = Equivocation::parse(kind, first, second).ok()?;
    // The set is that of the offence's height, so a validator cannot escape by rotating its key.
    let validator = state.member_at(pair.height(), &pair.signer())?.id;
    pair.verify(&state.chain_id()).ok()?;
    Some(EquivocationProof { validator, pair })
}

/// Encodes the two messages as signed envelopes.
#[must_use]
pub fn envelopes(pair: &Equivocation) -> (Vec<u8>, Vec<u8>) {
    match pair {
        Equivocation::Votes(a, b) => (seal_vote(a), seal_vote(b)),
        // The blocks are left out, because the signed proposals alone prove the offence.
        Equivocation::Proposals(a, b) => (seal_proposal(a, &[]), seal_proposal(b, &[])),
    }
}

/// Encodes a pair for the disk: kind, length of the first message, both messages.
#[must_use]
pub fn to_disk(pair: &Equivocation) -> Vec<u8> {
    let (first, second) = envelopes(pair);
    let len = u32::try_from(first.len()).unwrap_or(u32::MAX).to_be_bytes();
    [&[pair.kind().code()], len.as_slice(), &first, &second].concat()
}

/// Decodes a pair that [`to_disk`] has encoded.
#[must_use]
pub fn from_disk(bytes: &[u8]) -> Option<(EvidenceKind, Vec<u8>, Vec<u8>)> {
    let (kind, rest) = bytes.split_first()?;
    let kind = [EvidenceKind::DoubleVote, EvidenceKind::DoubleProposal]
        .into_iter()
        .find(|known| known.code() == *kind)?;
    let (len, rest) = rest.split_first_chunk::<4>()?;
    let len = usize::try_from(u32::from_be_bytes(*len)).ok()?;
    let (first, second) = rest.split_at_checked(len)?;
    Some((kind, first.to_vec(), second.to_vec()))
}

/// Creates the transaction body that reports a pair.
#[must_use]
pub fn report(pair: &Equivocation) -> TxBody {
    let (a, b) = envelopes(pair);
    TxBody::SubmitEvidence(SubmitEvidence { kind: pair.kind(), a, b })
}
