//! Crash recovery tests: a restarted consensus machine replays its write-ahead log and never signs
//! two values for one height, round and step. The simulated network (`ConsensusWorld`) checks this at every
//! broadcast, as invariant O3. `crash(n)` keeps only the first `n` unsynced log records.

use palisade_consensus::{ConsensusRecord, Effect, Halt, Machine, OutgoingMessage};
use palisade_protocol::signing::{LastSigned, Step};
use palisade_protocol::units::Height;

use crate::node::ConsensusNode;
use crate::world::{ConsensusWorld, InjectedFaults, NetworkMessage};

/// Goal: nodes that crash at any moment, even during a write, sign no conflicting message
/// afterwards, and the chain continues.
#[test]
fn restart_mid_height_never_double_signs() {
    for seed in 0..10 {
        let mut world = ConsensusWorld::started(seed);
        for _ in 0..30 {
            let pause = world.draw(400);
            world.run_for(pause);
            let victim = world.draw(4) as usize;
            let kept = world.draw(4) as usize;
            world.nodes[victim].crash(kept);
            let pause = world.draw(200);
            world.run_for(pause);
            world.boot(victim);
        }
        let goal = world.tip(0).plus(5);
        let done = world.run_until(60_000, |w| (0..4).all(|n| w.tip(n) >= goal));
        let states: Vec<_> = world.nodes.iter().map(|n| (n.tip(), &n.halted)).collect();
        assert!(done, "seed {seed}: {states:?}");
        assert!(world.nodes.iter().all(|n| n.halted.is_none()));
    }
}

/// Goal: the chain continues after all nodes crash at once, even between precommit and commit,
/// because the logs contain the block that the nodes are locked on.
#[test]
fn chain_continues_after_a_power_cut_of_all_nodes() {
    for seed in 0..20 {
        let mut world = ConsensusWorld::started(seed);
        for _ in 0..6 {
            let pause = 300 + world.draw(700);
            world.run_for(pause);
            (0..4).for_each(|n| {
                let kept = world.draw(3) as usize;
                world.nodes[n].crash(kept);
            });
            (0..4).for_each(|n| world.boot(n));
        }
        let goal = world.tip(0).plus(3);
        assert!(world.run_until(60_000, |w| (0..4).all(|n| w.tip(n) >= goal)), "seed {seed}");
    }
}

/// Goal: a proposer that repeatedly crashes between building a block and proposing it proposes a
/// new block, and recovers its votes after one more restart. Method: each crash cuts the log just
/// before the proposal's record. The votes of that height are dropped for the first 20 seconds.
#[test]
fn proposer_that_crashed_before_proposing_continues() {
    const HEIGHT: Height = Height(3);
    let faults = InjectedFaults {
        lose: |now, _, _, wire| {
            now < 20_000
                && matches!(wire, NetworkMessage::Gossip(OutgoingMessage::Vote(vote)) if vote.message.height == HEIGHT)
        },
        ..InjectedFaults::default()
    };
    let mut world = ConsensusWorld::new(4, 5, faults);
    world.boot_all();
    let is_proposal = |record: &ConsensusRecord| {
        matches!(record, ConsensusRecord::Own { mark, .. }
            if mark.point.step == Step::Propose && mark.point.height == HEIGHT)
    };
    // Finds a node with an unsynced proposal, and the number of unsynced records before that one.
    let unsynced_proposal = |world: &ConsensusWorld| {
        world.nodes.iter().enumerate().find_map(|(node, state)| {
            let mut records = state.unsynced.iter().flat_map(|(_, records, _)| records);
            Some((node, records.position(is_proposal)?))
        })
    };
    for _ in 0..2 {
        assert!(world.run_until(60_000, |world| unsynced_proposal(world).is_some()));
        let (node, kept) = unsynced_proposal(&world).unwrap();
        world.nodes[node].crash(kept);
        world.boot(node);
    }
    assert!(world.run_until(60_000, |world| unsynced_proposal(world).is_some()));
    let (node, _) = unsynced_proposal(&world).unwrap();
    assert!(world.run_until(60_000, |world| world.nodes[node].unsynced.is_empty()));
    world.nodes[node].crash(0);
    world.boot(node);
    let goal = HEIGHT.plus(3);
    let done = world.run_until(90_000, |w| (0..4).all(|n| w.tip(n) >= goal));
    let states: Vec<_> = world.nodes.iter().map(|n| (n.tip(), &n.halted)).collect();
    assert!(done, "{states:?}");
}

/// The last height, round and step that the node has signed according to this log.
pub(crate) fn last_signed(log: &[ConsensusRecord]) -> Option<LastSigned> {
    let marks = log.iter().filter_map(|r| match r {
        ConsensusRecord::Own { mark, .. } => Some(LastSigned::from(*mark)),
        _ => None,
    });
    marks.max_by_key(|last| last.point)
}

/// A node whose log has several rounds of an undecided height. All blocks of that height are
/// invalid.
fn node_with_log() -> ConsensusNode {
    let faults =
        InjectedFaults { is_invalid: |height, _| height == Height(3), ..InjectedFaults::default() };
    let mut world = ConsensusWorld::new(4, 11, faults);
    world.boot_all();
    world.run_for(6_000);
    world.nodes.swap_remove(1)
}

/// Goal: a machine that starts from a log truncated after any record neither halts nor signs a
/// second value for a step.
#[test]
fn log_cut_after_every_record_replays() {
    let mut node = node_with_log();
    let log = node.log.clone();
    let height = node.tip().next();
    assert!(log.iter().filter(|r| r.height() == height).count() > 20, "{} records", log.len());
    for cut in 0..=log.len() {
        node.log = log[..cut].to_vec();
        node.last_signed = last_signed(&node.log);
        let (mut machine, effects) =
            Machine::boot(node.start_values(|_| crate::world::members(4))).unwrap();
        let halt = effects.iter().find(|e| matches!(e, Effect::Halt(_)));
        assert_eq!(halt, None, "cut after {cut} of {} records", log.len());
        // Every new signature must be for a later step than the last one in the truncated log.
        for effect in &effects {
            if let Effect::Wal { records, .. } = effect {
                let last_point = last_signed(&node.log).map(|last| last.point);
                let new_points = records.iter().filter_map(|r| match r {
                    ConsensusRecord::Own { mark, .. } => Some(mark.point),
                    _ => None,
                });
                new_points.for_each(|point| assert!(Some(point) > last_point));
            }
        }
        // The recovered machine must also handle these calls without a panic.
        drop(machine.window());
        let _ =
            machine.step(palisade_consensus::Input::Durable(palisade_consensus::WalSeq(u64::MAX)));
    }
}

/// Goal: the machine halts at a log record that it cannot decode, instead of skipping the record.
#[test]
fn malformed_record_halts() {
    let mut node = node_with_log();
    node.log.insert(0, ConsensusRecord::Input { height: node.tip().next(), bytes: vec![1, 99] });
    let (_, effects) = Machine::boot(node.start_values(|_| crate::world::members(4))).unwrap();
    assert!(effects.contains(&Effect::Halt(Halt::Record)));
}

/// Goal: the check of invariant O3 can fail. A node that loses its log and its last-signed
/// watermark signs two values for one step, and the check detects this.
#[test]
#[should_panic(expected = "O3")]
fn lost_log_and_sign_state_double_sign() {
    for seed in 0..20 {
        let mut world = ConsensusWorld::started(seed);
        for _ in 0..30 {
            let pause = world.draw(400);
            world.run_for(pause);
            let victim = world.draw(4) as usize;
            world.nodes[victim].crash(0);
            world.nodes[victim].log.clear();
            world.nodes[victim].last_signed = None;
            world.boot(victim);
        }
    }
}
