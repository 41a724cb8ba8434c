//! Property tests of the consensus machine, with random schedules, crashes and messages.

use std::collections::BTreeMap;

use palisade_consensus::message_admission::MessageAdmission;
use palisade_consensus::{ConsensusRecord, Effect, Machine};
use palisade_protocol::digest::{BlockId, Digest, sha256};
use palisade_protocol::envelope::{EnvelopeHeader, seal_proposal, seal_vote};
use palisade_protocol::signing::SignPoint;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{BodyPlace, VoteKind};
use proptest::prelude::*;

use crate::crashes::last_signed;
use crate::messages::{proposal, vote};
use crate::world::{ConsensusWorld, InjectedFaults, members, secret};

/// Rounds ahead of the current one for which the core accepts messages.
const ROUNDS_AHEAD: u32 = 10;

/// A crash of node `victim`, `after_ms` after the previous restart, that lasts `down_ms`.
#[derive(Clone, Copy, Debug)]
struct PlannedCrash {
    victim: usize,
    after_ms: u64,
    /// Number of log records that survive the crash although they were not yet durable.
    kept: usize,
    down_ms: u64,
}

fn crash() -> impl Strategy<Value = PlannedCrash> {
    (0..4_usize, 0..700_u64, 0..6_usize, 0..400_u64).prop_map(
        |(victim, after_ms, kept, down_ms)| PlannedCrash { victim, after_ms, kept, down_ms },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..Default::default() })]

    /// Goal: no node signs two values for one height, round and step, whatever the crashes and disk
    /// delays. The world checks this for every message sent (invariants O3 and W in `world.rs`).
    #[test]
    fn no_slot_gets_two_signatures(
        seed in any::<u64>(),
        disk_ms in prop_oneof![1..10_u64, 10..300_u64, 300..2_000_u64],
        crashes in prop::collection::vec(crash(), 0..12),
    ) {
        let faults = InjectedFaults { disk_ms, ..InjectedFaults::default() };
        let mut world = ConsensusWorld::new(4, seed, faults);
        world.boot_all();
        for PlannedCrash { victim, after_ms, kept, down_ms } in crashes {
            world.run_for(after_ms);
            world.nodes[victim].crash(kept);
            world.run_for(down_ms);
            world.boot(victim);
        }
        world.run_for(3_000);
        let halted: Vec<_> = world.nodes.iter().filter_map(|node| node.halted.clone()).collect();
        prop_assert!(halted.is_empty(), "{halted:?}");
    }
}

/// A vote or proposal of a validator at the current height.
#[derive(Clone, Copy, Debug)]
struct TestMessage {
    signer: usize,
    /// The test caps this at `ROUNDS_AHEAD` above the current round.
    round: u32,
    /// `None` stands for a proposal.
    kind: Option<VoteKind>,
    block: Option<u8>,
}

fn test_message() -> impl Strategy<Value = TestMessage> {
    let kind =
        prop_oneof![Just(None), Just(Some(VoteKind::Prevote)), Just(Some(VoteKind::Precommit)),];
    (0..4_usize, 0..16_u32, kind, any::<Option<u8>>())
        .prop_map(|(signer, round, kind, block)| TestMessage { signer, round, kind, block })
}

fn envelope(height: Height, round: Round, message: TestMessage, signer: usize) -> Vec<u8> {
    let id = |byte: u8| BlockId(sha256(&[byte]));
    let turn = (height, round.0);
    match message.kind {
        Some(kind) => seal_vote(&vote(signer, kind, turn, message.block.map(id))),
        None => {
            let block = id(message.block.unwrap_or_default());
            seal_proposal(&proposal(signer, turn, block, BodyPlace::Separate), &[])
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..Default::default() })]

    /// Goal: admission accepts every valid message of the current height within `ROUNDS_AHEAD`,
    /// unless two messages of that signer, round and kind are held, which already prove
    /// equivocation.
    #[test]
    fn filter_admits_every_valid_message_of_the_height(
        seed in any::<u64>(),
        pause in 0..4_000_u64,
        messages in prop::collection::vec(test_message(), 1..24),
    ) {
        // Every third height goes through several rounds.
        let faults = InjectedFaults {
            is_invalid: |height, round| height.0.is_multiple_of(3) && round < Round(3),
            ..InjectedFaults::default()
        };
        let mut world = ConsensusWorld::new(4, seed, faults);
        world.boot_all();
        world.run_for(pause);
        let window = world.machine(0).window();
        let height = window.height();
        for message in messages {
            let round = Round(message.round.min(window.round().0 + ROUNDS_AHEAD));
            let signer = match message.kind {
                Some(_) => message.signer,
                None => {
                    let key = window.proposer(height, round).unwrap();
                    (0..4).find(|node| secret(*node).public() == key).unwrap()
                }
            };
            let bytes = envelope(height, round, message, signer);
            let header = EnvelopeHeader::parse(&bytes).unwrap();
            let held = window.messages(height, round);
            let in_slot = held.iter().filter(|held| {
                let held = EnvelopeHeader::parse(held).unwrap();
                (held.kind, held.signer) == (header.kind, header.signer)
            });
            let expected = if in_slot.count() < 2 { MessageAdmission::Admit } else { MessageAdmission::Duplicate };
            prop_assert_eq!(window.admit(&header), expected, "{:?} at {} {:?}", message, height, round);
        }
    }
}

/// The digests of the node's own messages in a log, by height, round and step.
fn signed_digests(log: &[ConsensusRecord]) -> BTreeMap<SignPoint, Digest> {
    let marks = log.iter().filter_map(|record| match record {
        ConsensusRecord::Own { mark, .. } => Some((mark.point, mark.digest)),
        _ => None,
    });
    marks.collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 6, failure_persistence: None, ..Default::default() })]

    /// Goal: a machine replays a log that is truncated after any record. It does not halt, does not
    /// sign again at a height, round and step of the log, and does not log a block a second time.
    #[test]
    fn log_cut_anywhere_replays(seed in any::<u64>(), pause in 600..4_000_u64, node in 0..4_usize) {
        let faults = InjectedFaults {
            is_invalid: |height, round| height.0.is_multiple_of(2) && round < Round(2),
            ..InjectedFaults::default()
        };
        let mut world = ConsensusWorld::new(4, seed, faults);
        world.boot_all();
        world.run_for(pause);
        let node = &mut world.nodes[node];
        let tip = node.tip();
        let full_log: Vec<ConsensusRecord> = node.log.iter().filter(|r| r.height() > tip).cloned().collect();
        for cut in 0..=full_log.len() {
            node.log = full_log[..cut].to_vec();
            node.last_signed = last_signed(&node.log);
            let before = signed_digests(&node.log);
            let (mut machine, mut effects) = Machine::boot(node.start_values(|_| members(4))).unwrap();
            effects.extend(machine.step(palisade_consensus::Input::Durable(palisade_consensus::WalSeq(u64::MAX))));
            for effect in effects {
                match effect {
                    Effect::Halt(halt) => {
                        let reason = format!("cut {cut} of {}: {halt}", full_log.len());
                        return Err(TestCaseError::fail(reason));
                    }
                    Effect::Wal { records, .. } => {
                        let signed_again = signed_digests(&records).into_keys().find(|point| before.contains_key(point));
                        prop_assert_eq!(signed_again, None, "cut {} of {}", cut, full_log.len());
                        let body = records.iter().find(|r| {
                            matches!(r, ConsensusRecord::Block { .. }) && node.log.contains(r)
                        });
                        prop_assert!(body.is_none(), "cut {cut}: a body is logged twice");
                    }
                    _ => {}
                }
            }
        }
    }
}
