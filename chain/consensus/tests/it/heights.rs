//! Tests that validators commit heights in normal operation and under ordinary faults: lost
//! messages, invalid blocks and block timestamps in the future.

use palisade_protocol::units::{Height, Round};

use crate::world::{ConsensusWorld, InjectedFaults, members};

fn run_fifty_heights(seed: u64) -> ConsensusWorld {
    let mut world = ConsensusWorld::started(seed);
    assert!(world.run_until(120_000, |w| (0..4).all(|n| w.tip(n) >= Height(50))), "seed {seed}");
    world
}

/// Goal: four machines commit fifty heights, one per block interval (500 ms), nearly all in round
/// 0.
#[test]
fn four_machines_commit_fifty_heights() {
    let world = run_fifty_heights(1);
    let rounds: Vec<Round> = world.nodes[0].blocks.values().map(|(_, c)| c.round).collect();
    assert!(rounds.iter().filter(|round| **round == Round(0)).count() >= 48, "{rounds:?}");
    assert!(world.now >= 49 * 500, "faster than the block interval: {} ms", world.now);
    assert!(world.now < 60 * 500, "much slower than the block interval: {} ms", world.now);
    assert!(world.nodes.iter().all(|node| node.halted.is_none() && node.equivocations.is_empty()));
}

/// Goal: the machine is deterministic, so runs with the same seed produce the same effects.
#[test]
fn same_seed_gives_the_same_effects() {
    let first = run_fifty_heights(7).trace;
    assert_eq!(first, run_fifty_heights(7).trace);
    assert_eq!(first, run_fifty_heights(7).trace);
    assert_ne!(first, run_fifty_heights(8).trace, "another seed gives another trace");
}

/// Goal: with a single validator, Malachite's core decides as soon as the node signs its precommit.
/// The commit must still wait until that precommit is durable (invariant W in `world.rs`).
#[test]
fn single_validator_commits_after_its_precommit_is_durable() {
    let faults = InjectedFaults { set: |_| members(1), ..InjectedFaults::default() };
    let mut world = ConsensusWorld::new(1, 3, faults);
    world.boot_all();
    assert!(world.run_until(20_000, |w| w.tip(0) >= Height(10)));
    let own = world.nodes[0]
        .log
        .iter()
        .filter(|r| matches!(r, palisade_consensus::ConsensusRecord::Own { .. }))
        .count();
    assert_eq!(own, 30, "a proposal and two votes a height are in the log");
}

/// Goal: the nodes agree and advance although a fifth of the messages are lost in the first 15 s.
#[test]
fn lossy_network_agrees() {
    for seed in 0..24 {
        let faults = InjectedFaults {
            lose: |now, from, to, _| {
                now < 15_000 && (now ^ (from as u64) << 3 ^ (to as u64) << 5).is_multiple_of(5)
            },
            ..InjectedFaults::default()
        };
        let mut world = ConsensusWorld::new(4, seed, faults);
        world.boot_all();
        let done = world.run_until(300_000, |w| (0..4).all(|n| w.tip(n) >= Height(20)));
        let tips: Vec<_> = (0..4).map(|n| world.tip(n)).collect();
        assert!(done, "seed {seed}: {tips:?} at {} ms", world.now);
    }
}

/// Goal: honest nodes prevote nil for an invalid block, and the next round decides.
#[test]
fn invalid_block_gets_nil_prevotes() {
    let faults = InjectedFaults {
        is_invalid: |height, round| height == Height(2) && round == Round(0),
        ..InjectedFaults::default()
    };
    let mut world = ConsensusWorld::new(4, 5, faults);
    world.boot_all();
    assert!(world.run_until(30_000, |w| (0..4).all(|n| w.tip(n) >= Height(4))));
    assert!(world.nil_prevotes.contains(&Height(2)));
    assert_eq!(world.nodes[0].blocks[&Height(2)].1.round, Round(1));
}

/// Goal: a node delays its vote for a block whose timestamp is more than one second ahead of its
/// clock. The block is decided in its round only if the delay fits into the proposal timeout.
#[test]
fn future_timestamp_delays_the_vote() {
    let faults = InjectedFaults {
        early_by_ms: |_, height, round| {
            if height == Height(2) && round == Round(0) { 1_150 } else { 0 }
        },
        ..InjectedFaults::default()
    };
    let mut world = ConsensusWorld::new(4, 6, faults);
    world.boot_all();
    assert!(world.run_until(30_000, |w| (0..4).all(|n| w.tip(n) >= Height(3))));
    // The vote waits 150 ms, which is less than the proposal timeout.
    assert_eq!(world.nodes[0].blocks[&Height(2)].1.round, Round(0));

    let faults = InjectedFaults {
        early_by_ms: |_, height, round| {
            if height == Height(2) && round == Round(0) { 9_000 } else { 0 }
        },
        ..InjectedFaults::default()
    };
    let mut world = ConsensusWorld::new(4, 6, faults);
    world.boot_all();
    assert!(world.run_until(60_000, |w| (0..4).all(|n| w.tip(n) >= Height(3))));
    assert!(
        world.nodes[0].blocks[&Height(2)].1.round > Round(0),
        "a delay of eight seconds exceeds the proposal timeout"
    );
}
