//! Encoding of the inputs of Malachite's core for the write-ahead log, from which they are replayed
//! after a restart.
//!
//! A record is `version ‖ tag ‖ payload`. Votes and proposals use their network encoding, and polka
//! certificates their canonical encoding. A verdict record holds the result of a block's
//! validation. A proposal is stored without its inlined block: blocks have records of their own.

use arc_malachitebft_core_consensus::ProposedValue;
use arc_malachitebft_core_types::{Round, Timeout, TimeoutKind, Validity, ValueOrigin};
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::{BlockId, Digest};
use palisade_protocol::envelope::{Envelope, seal_proposal, seal_vote};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::{self, Height};
use palisade_protocol::vote::Certificate;

use crate::context::{
    CoreAddress, CoreHeight, CoreInput, CoreProposal, CoreValue, CoreVote, core_round,
    our_proposal, our_round, our_vote,
};
use crate::verifier::{polka_from_core, polka_to_core};

const VERSION: u8 = 1;

// Record tags, one for each kind of logged input.
const VOTE: u8 = 1;
const PROPOSAL: u8 = 2;
const TIMEOUT: u8 = 3;
const VERDICT: u8 = 4;
const POLKA: u8 = 5;

// Kinds of timeout, in the first byte of a timeout's payload.
const TIMEOUT_PROPOSE: u8 = 1;
const TIMEOUT_PREVOTE: u8 = 2;
const TIMEOUT_PRECOMMIT: u8 = 3;

// Flags in the first byte of a verdict's payload.
const VALID: u8 = 1;
const FROM_SYNC: u8 = 2;
const VALID_FROM_SYNC: u8 = VALID | FROM_SYNC;

/// Stands for Malachite's nil round.
const NO_ROUND: u32 = u32::MAX;

/// Encodes an input; `None` for inputs that are not logged.
pub(crate) fn to_bytes(input: &CoreInput) -> Option<Vec<u8>> {
    let (tag, payload) = match input {
        CoreInput::Vote(vote) => (VOTE, seal_vote(&our_vote(vote)?)),
        CoreInput::Proposal(proposal) => (PROPOSAL, seal_proposal(&our_proposal(proposal)?, &[])),
        CoreInput::TimeoutElapsed(timeout) => (TIMEOUT, timeout_bytes(timeout)?),
        CoreInput::ProposedValue(value, origin) => (VERDICT, verdict_bytes(value, *origin)),
        CoreInput::PolkaCertificate(polka) => {
            (POLKA, encode(&Certificate::Polka(polka_from_core(polka)?)))
        }
        _ => return None,
    };
    Some([&[VERSION, tag], payload.as_slice()].concat())
}

/// Decodes an input; `None` if the bytes are malformed.
pub(crate) fn from_bytes(height: Height, bytes: &[u8]) -> Option<CoreInput> {
    let ([version, tag], payload) = bytes.split_first_chunk::<2>()?;
    if *version != VERSION {
        return None;
    }
    Some(match *tag {
        VOTE => CoreInput::Vote(CoreVote::signed(&Envelope::parse(payload).ok()?.to_vote().ok()?)),
        PROPOSAL => {
            let signed = Envelope::parse(payload).ok()?.to_proposal().ok()?;
            CoreInput::Proposal(CoreProposal::signed(&signed))
        }
        TIMEOUT => CoreInput::TimeoutElapsed(timeout_from(payload)?),
        VERDICT => verdict_from(height, payload)?,
        POLKA => match decode_canonical(payload).ok()? {
            Certificate::Polka(polka) => CoreInput::PolkaCertificate(polka_to_core(&polka)),
            _ => return None,
        },
        _ => return None,
    })
}

/// Encodes a timeout as `kind ‖ round`, with the round as a big-endian `u32`.
fn timeout_bytes(timeout: &Timeout) -> Option<Vec<u8>> {
    let kind: u8 = match timeout.kind {
        TimeoutKind::Propose => TIMEOUT_PROPOSE,
        TimeoutKind::Prevote => TIMEOUT_PREVOTE,
        TimeoutKind::Precommit => TIMEOUT_PRECOMMIT,
        _ => return None,
    };
    Some([&[kind], timeout.round.as_u32()?.to_be_bytes().as_slice()].concat())
}

fn timeout_from(payload: &[u8]) -> Option<Timeout> {
    let [kind, round @ ..] = *<&[u8; 5]>::try_from(payload).ok()?;
    let round = Round::new(u32::from_be_bytes(round));
    match kind {
        TIMEOUT_PROPOSE => Some(Timeout::propose(round)),
        TIMEOUT_PREVOTE => Some(Timeout::prevote(round)),
        TIMEOUT_PRECOMMIT => Some(Timeout::precommit(round)),
        _ => None,
    }
}

fn round_bytes(round: Round) -> [u8; 4] {
    round.as_u32().unwrap_or(NO_ROUND).to_be_bytes()
}

fn round_from(bytes: [u8; 4]) -> Round {
    let round = u32::from_be_bytes(bytes);
    core_round((round != NO_ROUND).then_some(units::Round(round)))
}

/// Encodes a verdict as `flags ‖ round ‖ valid round ‖ block id ‖ proposer key, if known`.
fn verdict_bytes(value: &ProposedValue<crate::context::Ctx>, origin: ValueOrigin) -> Vec<u8> {
    let valid = if value.validity.is_valid() { VALID } else { 0 };
    let from_sync = if origin.is_sync() { FROM_SYNC } else { 0 };
    let mut bytes = vec![valid | from_sync];
    bytes.extend_from_slice(&round_bytes(value.round));
    bytes.extend_from_slice(&round_bytes(value.valid_round));
    bytes.extend_from_slice(value.value.0.as_bytes());
    if let Some(key) = &value.proposer.0 {
        bytes.extend_from_slice(key.as_bytes());
    }
    bytes
}

fn verdict_from(height: Height, payload: &[u8]) -> Option<CoreInput> {
    let ([flags], rest) = payload.split_first_chunk::<1>()?;
    let (round, rest) = rest.split_first_chunk::<4>()?;
    let (valid_round, rest) = rest.split_first_chunk::<4>()?;
    let (block, rest) = rest.split_first_chunk::<32>()?;
    let proposer = match rest {
        [] => None,
        key => Some(PublicKey::from_slice(key).ok()?),
    };
    let (validity, origin) = match *flags {
        0 => (Validity::Invalid, ValueOrigin::Consensus),
        VALID => (Validity::Valid, ValueOrigin::Consensus),
        FROM_SYNC => (Validity::Invalid, ValueOrigin::Sync),
        VALID_FROM_SYNC => (Validity::Valid, ValueOrigin::Sync),
        _ => return None,
    };
    let value = ProposedValue {
        height: CoreHeight(height),
        round: round_from(*round),
        valid_round: round_from(*valid_round),
        proposer: CoreAddress(proposer),
        value: CoreValue(BlockId(Digest(*block))),
        validity,
    };
    // Only `valid_round` may be nil.
    our_round(value.round)?;
    Some(CoreInput::ProposedValue(value, origin))
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::sha256;
    use palisade_protocol::keys::{SecretKey, Signature};
    use palisade_protocol::signed::Signed;
    use palisade_protocol::vote::{
        BodyPlace, CertificateSignature, PolkaCertificate, Proposal, Vote, VoteKind,
    };

    use super::*;

    fn inputs() -> Vec<CoreInput> {
        let signer = SecretKey::from_bytes(&[1; 32]).unwrap().public();
        let height = Height(3);
        let round = units::Round(2);
        let block = BlockId(sha256(b"block"));
        let signature = Signature([7; 64]);
        let vote = Vote { kind: VoteKind::Precommit, height, round, block: Some(block), signer };
        let proposal = Proposal {
            height,
            round,
            pol_round: Some(units::Round(1)),
            block,
            body: BodyPlace::Inline,
            signer,
        };
        let value = ProposedValue {
            height: CoreHeight(height),
            round: Round::new(2),
            valid_round: Round::Nil,
            proposer: CoreAddress(Some(signer)),
            value: CoreValue(block),
            validity: Validity::Valid,
        };
        let signatures = vec![CertificateSignature { signer, signature }];
        vec![
            CoreInput::Vote(CoreVote::signed(&Signed { message: vote, signature })),
            CoreInput::Proposal(CoreProposal::signed(&Signed { message: proposal, signature })),
            CoreInput::TimeoutElapsed(Timeout::precommit(Round::new(2))),
            CoreInput::ProposedValue(value.clone(), ValueOrigin::Sync),
            CoreInput::ProposedValue(
                ProposedValue { validity: Validity::Invalid, ..value },
                ValueOrigin::Consensus,
            ),
            CoreInput::PolkaCertificate(polka_to_core(&PolkaCertificate {
                height,
                round,
                block,
                signatures,
            })),
        ]
    }

    #[test]
    fn every_logged_input_round_trips() {
        for input in inputs() {
            let bytes = to_bytes(&input).unwrap();
            assert_eq!(from_bytes(Height(3), &bytes), Some(input));
        }
    }

    #[test]
    fn truncated_records_are_rejected_without_panic() {
        for input in inputs() {
            let bytes = to_bytes(&input).unwrap();
            for end in 0..bytes.len() {
                let decoded = from_bytes(Height(3), &bytes[..end]);
                // The proposer is optional, so a verdict truncated just before it still decodes.
                assert!(decoded.is_none() || matches!(decoded, Some(CoreInput::ProposedValue(..))));
            }
        }
    }
}
