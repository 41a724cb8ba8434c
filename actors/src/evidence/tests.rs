//! Tests of the evidence workflow, from the detection of an equivocation to the slash. A *pair* is
//! two conflicting votes or proposals that one validator signed.

use palisade_protocol::digest::{BlockId, ChainId, EvidenceId, ValidatorId, sha256};
use palisade_protocol::events::Event;
use palisade_protocol::evidence::{Equivocation, EvidenceKind};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{Vote, VoteKind};

use super::workflow::EvidenceSource::{self, Consensus, Disk, Gossip};
use super::workflow::{
    EquivocationProof, EvidenceWorkflow, GOSSIP_BLOCKS, Input, Intent, PAIRS_MAX,
    PAIRS_PER_VALIDATOR,
};

/// A proof that the validator with this key seed prevoted for two blocks at this height.
fn proof(seed: u8, height: u64) -> EquivocationProof {
    let chain = ChainId::of_genesis(b"evidence");
    let key = SecretKey::from_bytes(&[seed; 32]).unwrap();
    let vote = |block: &[u8]| {
        let vote = Vote {
            kind: VoteKind::Prevote,
            height: Height(height),
            round: Round(0),
            block: Some(BlockId(sha256(block))),
            signer: key.public(),
        };
        Signed::sign(vote, &key, &chain)
    };
    let pair = Equivocation::votes(vote(b"one"), vote(b"other")).unwrap();
    EquivocationProof { validator: ValidatorId(sha256(&[seed])), pair }
}

/// The node's own validator signs the proofs with seed 1.
fn own() -> ValidatorId {
    proof(1, 9).validator
}

fn evidence() -> EvidenceWorkflow {
    EvidenceWorkflow::new(Some(own()), Height(9))
}

fn add_proof(
    evidence: &mut EvidenceWorkflow,
    proof: &EquivocationProof,
    source: EvidenceSource,
) -> Vec<Intent> {
    evidence.step(Input::Found(Box::new(proof.clone()), source))
}

fn commit_block(evidence: &mut EvidenceWorkflow, height: u64, events: Vec<Event>) -> Vec<Intent> {
    commit_block_with_min(evidence, height, 0, events)
}

/// Commits a block. `height_min` is the lowest height whose evidence the chain still accepts.
fn commit_block_with_min(
    evidence: &mut EvidenceWorkflow,
    height: u64,
    height_min: u64,
    events: Vec<Event>,
) -> Vec<Intent> {
    evidence.step(Input::Committed {
        height: Height(height),
        height_min: Height(height_min),
        own: Some(own()),
        events,
    })
}

fn accepted(evidence: EvidenceId) -> Event {
    accepted_against(evidence, ValidatorId::ZERO)
}

fn accepted_against(evidence: EvidenceId, validator: ValidatorId) -> Event {
    Event::EvidenceAccepted {
        evidence,
        kind: EvidenceKind::DoubleVote,
        validator,
        reporter: Default::default(),
    }
}

#[test]
fn a_pair_is_durable_before_it_is_gossiped() {
    let mut evidence = evidence();
    let proof = proof(2, 9);
    let id = proof.id();
    let store = Intent::StorePair(id, proof.clone());
    let on_found = add_proof(&mut evidence, &proof, Consensus);
    assert_eq!(on_found, [Intent::Audit("evidence_seen", id), store.clone()]);
    assert_eq!(
        commit_block(&mut evidence, 10, vec![]),
        [store, Intent::SaveHeight(Height(10))],
        "the write is retried until the pair is stored"
    );
    let on_stored = evidence.step(Input::PairStored(id));
    assert_eq!(on_stored, [Intent::Gossip(proof.clone()), Intent::Submit(proof)]);
    assert_eq!(evidence.step(Input::PairStored(id)), []);
}

#[test]
fn evidence_of_one_offence_is_stored_once() {
    let mut evidence = evidence();
    let proof = proof(2, 9);
    let received = add_proof(&mut evidence, &proof, Gossip);
    assert_eq!(received[0], Intent::Audit("evidence_received", proof.id()));
    assert_eq!(add_proof(&mut evidence, &proof, Consensus), []);
    assert_eq!(evidence.pending(), 1);
}

#[test]
fn a_pair_is_reported_until_the_chain_has_it() {
    let mut evidence = evidence();
    let proof = proof(2, 9);
    add_proof(&mut evidence, &proof, Consensus);
    evidence.step(Input::PairStored(proof.id()));
    let submit = Intent::Submit(proof.clone());
    assert_eq!(
        commit_block(&mut evidence, 10, vec![]),
        [submit.clone(), Intent::SaveHeight(Height(10))]
    );
    let again = commit_block(&mut evidence, 9 + GOSSIP_BLOCKS, vec![]);
    assert!(again.contains(&Intent::Gossip(proof.clone())), "the pair is gossiped again");
    let done = commit_block(&mut evidence, 20, vec![accepted(proof.id())]);
    assert_eq!(
        done,
        [
            Intent::Audit("evidence_punished", proof.id()),
            Intent::RemovePair(proof.id()),
            Intent::SaveHeight(Height(20))
        ]
    );
    assert_eq!(evidence.pending(), 0);
}

#[test]
fn expired_evidence_is_removed() {
    let mut evidence = evidence();
    let proof = proof(2, 9);
    add_proof(&mut evidence, &proof, Consensus);
    evidence.step(Input::PairStored(proof.id()));
    commit_block_with_min(&mut evidence, 900, 9, vec![]);
    assert_eq!(evidence.pending(), 1, "a pair expires by `height_min`, not by its age in blocks");
    let done = commit_block_with_min(&mut evidence, 901, 10, vec![]);
    assert_eq!(done, [Intent::RemovePair(proof.id()), Intent::SaveHeight(Height(901))]);
}

#[test]
fn a_pair_from_disk_is_reported_at_once() {
    let mut evidence = evidence();
    let proof = proof(2, 9);
    assert_eq!(add_proof(&mut evidence, &proof, Disk), [Intent::Submit(proof.clone())]);
    let next = commit_block(&mut evidence, 10, vec![]);
    assert_eq!(next[..2], [Intent::Submit(proof.clone()), Intent::Gossip(proof)]);
}

#[test]
fn evidence_against_the_own_key_means_a_doppelganger() {
    let mut evidence = evidence();
    let proof = proof(1, 9);
    assert_eq!(add_proof(&mut evidence, &proof, Gossip), [Intent::OwnKey(proof)]);
    assert_eq!(evidence.pending(), 0);
}

/// Goal: if a block shows that the node's own key signed twice, the node halts before it saves that
/// height as processed.
#[test]
fn evidence_against_the_own_key_in_a_block_halts_the_node() {
    let mut evidence = evidence();
    let own = proof(1, 9);
    let events = vec![accepted_against(own.id(), own.validator)];
    let intents = commit_block(&mut evidence, 10, events);
    assert_eq!(intents[0], Intent::OwnKeyPunished(own.id()));
    assert_eq!(intents.last(), Some(&Intent::SaveHeight(Height(10))));
}

#[test]
fn a_flood_of_pairs_is_bounded() {
    let mut evidence = evidence();
    for number in 0..u64::try_from(PAIRS_MAX).unwrap() + 5 {
        let validator = ValidatorId(sha256(&number.to_be_bytes()));
        let proof = EquivocationProof { validator, ..proof(2, 100) };
        add_proof(&mut evidence, &proof, Gossip);
    }
    assert_eq!(evidence.pending(), PAIRS_MAX);
}

/// Goal: one faulty validator cannot keep evidence against another validator out of the pool.
/// Method: it signs more pairs than the pool holds. A single pair of the other validator must still
/// be stored.
#[test]
fn evidence_against_one_validator_does_not_displace_others() {
    let mut evidence = evidence();
    for height in 0..u64::try_from(PAIRS_MAX).unwrap() {
        add_proof(&mut evidence, &proof(2, 100 + height), Gossip);
    }
    assert_eq!(evidence.pending(), PAIRS_PER_VALIDATOR);
    let other = proof(3, 100);
    let intents = add_proof(&mut evidence, &other, Gossip);
    assert!(intents.contains(&Intent::StorePair(other.id(), other.clone())));
}

/// Goal: a stored pair that is on the chain already is deleted, so that it is not read at every
/// start.
#[test]
fn a_redundant_pair_on_disk_is_removed() {
    let mut evidence = evidence();
    let proof = proof(2, 9);
    let redundant = |source| Input::Redundant(proof.id(), source);
    assert_eq!(evidence.step(redundant(Disk)), [Intent::RemovePair(proof.id())]);
    assert_eq!(evidence.step(redundant(Gossip)), []);
    assert_eq!(evidence.step(redundant(Consensus)), []);
    assert_eq!(evidence.pending(), 0);
}

/// Goal: the node reports no further evidence against a tombstoned validator, because the chain
/// would reject it.
#[test]
fn a_tombstoned_validator_is_not_reported_again() {
    let mut evidence = evidence();
    let first = proof(2, 9);
    let second = proof(2, 10);
    for proof in [&first, &second] {
        add_proof(&mut evidence, proof, Consensus);
        evidence.step(Input::PairStored(proof.id()));
    }
    let events = vec![accepted_against(first.id(), first.validator)];
    let intents = commit_block(&mut evidence, 11, events);
    assert!(intents.contains(&Intent::RemovePair(second.id())));
    assert!(!intents.contains(&Intent::Submit(second)));
    assert_eq!(evidence.pending(), 0);
}

/// Goal: a pair is stored later if the queue of storage was full.
#[test]
fn a_pair_is_stored_again_after_a_full_queue() {
    let mut evidence = evidence();
    let proof = proof(2, 9);
    add_proof(&mut evidence, &proof, Consensus);
    let store = Intent::StorePair(proof.id(), proof.clone());
    assert!(commit_block(&mut evidence, 10, vec![]).contains(&store));
    assert!(commit_block(&mut evidence, 11, vec![]).contains(&store));
    evidence.step(Input::PairStored(proof.id()));
    assert!(!commit_block(&mut evidence, 12, vec![]).contains(&store));
}
