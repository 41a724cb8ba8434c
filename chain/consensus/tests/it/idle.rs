//! Tests of the block interval, which is longer while the chain has no work.

use std::time::Duration;

use palisade_consensus::{ChainLoad, Input};
use palisade_protocol::units::Height;

use crate::world::{ConsensusWorld, InjectedFaults};

const INTERVAL_MS: u64 = 500;
const IDLE_MS: u64 = 2_000;

/// Starts four idle machines and lets them commit ten heights.
fn idle_world() -> ConsensusWorld {
    let mut world = ConsensusWorld::new(4, 5, InjectedFaults::default());
    for node in &mut world.nodes {
        node.timing.idle_interval = Duration::from_millis(IDLE_MS);
    }
    world.boot_all();
    (0..4).for_each(|node| world.step(node, Input::Load(ChainLoad::Idle)));
    commit_heights(&mut world, 10);
    world
}

/// Runs until every machine has committed `count` more heights. Returns the milliseconds taken.
fn commit_heights(world: &mut ConsensusWorld, count: u64) -> u64 {
    let began = world.now;
    let target = Height(world.tip(0).0 + count);
    let done = world.run_until(count * IDLE_MS * 2, |w| (0..4).all(|n| w.tip(n) >= target));
    assert!(done, "{target:?} is not reached");
    world.now - began
}

/// Goal: heights follow at the short interval while there is work, and at the idle interval before
/// and after.
#[test]
fn the_interval_is_short_only_while_there_is_work() {
    let mut world = idle_world();
    let idle = commit_heights(&mut world, 10);
    assert!(idle >= 9 * IDLE_MS, "{idle} ms without work");
    (0..4).for_each(|node| world.step(node, Input::Load(ChainLoad::Busy)));
    let busy = commit_heights(&mut world, 10);
    assert!((9 * INTERVAL_MS..10 * IDLE_MS / 2).contains(&busy), "{busy} ms with work");
    (0..4).for_each(|node| world.step(node, Input::Load(ChainLoad::Idle)));
    commit_heights(&mut world, 1);
    let idle = commit_heights(&mut world, 10);
    assert!(idle >= 9 * IDLE_MS, "{idle} ms without work again");
}

/// Goal: a single validator cannot speed up the chain by claiming that it has work.
#[test]
fn one_busy_validator_does_not_shorten_the_interval() {
    let mut world = idle_world();
    world.step(3, Input::Load(ChainLoad::Busy));
    let took = commit_heights(&mut world, 10);
    assert!(took >= 9 * IDLE_MS, "{took} ms");
}

/// Goal: votes are not sent again while a decided height waits for the end of a long interval.
#[test]
fn a_decided_height_repeats_no_vote() {
    let world = idle_world();
    assert!(world.nodes[0].timing.rebroadcast < Duration::from_millis(IDLE_MS));
    assert_eq!(world.repeated, 0);
}

/// Tells all machines that the next height is urgent. Returns the milliseconds until they have committed it.
fn commit_urgently(world: &mut ConsensusWorld) -> u64 {
    let load = ChainLoad::Urgent(world.tip(0).next());
    (0..4).for_each(|node| world.step(node, Input::Load(load)));
    commit_heights(world, 1)
}

/// Goal: a few urgent heights wait for no interval, and many come no faster than at the interval.
#[test]
fn urgent_heights_start_at_once_and_keep_the_average_rate() {
    let mut world = idle_world();
    world.run_for(INTERVAL_MS);
    let times: Vec<u64> = (0..23).map(|_| commit_urgently(&mut world)).collect();
    assert!(times[..3].iter().all(|ms| *ms < INTERVAL_MS / 3), "{times:?}");
    let total = times.iter().copied().fold(0, u64::saturating_add);
    assert!((20 * INTERVAL_MS..21 * INTERVAL_MS).contains(&total), "{times:?}");
}

/// Goal: work that comes just after the interval finds no empty block in its way.
#[test]
fn an_urgent_height_waits_a_little_longer_for_the_next() {
    let mut world = idle_world();
    world.run_for(INTERVAL_MS);
    let took = commit_urgently(&mut world);
    let tip = world.tip(0);
    (0..4).for_each(|node| world.step(node, Input::Load(ChainLoad::Busy)));
    world.run_for(INTERVAL_MS * 7 / 5 - took);
    assert_eq!(world.machine(0).height(), tip);
    assert!(commit_heights(&mut world, 1) < INTERVAL_MS / 2);
}

/// Goal: the load of a height does not start the one after it, before the mempool has seen the commit.
#[test]
fn an_urgent_height_does_not_hurry_the_next() {
    let mut world = idle_world();
    world.run_for(INTERVAL_MS);
    let both = commit_urgently(&mut world) + commit_heights(&mut world, 1);
    assert!(both >= INTERVAL_MS, "{both} ms");
}

/// Goal: a dead proposer costs a fraction of the chain's timeout while a job waits, and all of it otherwise.
#[test]
fn a_busy_chain_gives_up_on_a_proposer_early() {
    let slowest = |load, has_jobs| {
        let mut world = ConsensusWorld::new(4, 5, InjectedFaults::default());
        for node in &mut world.nodes {
            node.timing.propose = Duration::from_secs(3);
        }
        world.boot_all();
        (0..4).for_each(|node| world.step(node, Input::Load(load)));
        (0..4).for_each(|node| world.step(node, Input::HasJobs(has_jobs)));
        commit_heights(&mut world, 10);
        assert!(world.nil_prevotes.is_empty());
        world.nodes[3].machine = None;
        let commit = |_| {
            let began = world.now;
            let next = world.tip(0).next();
            assert!(world.run_until(10_000, |world| world.tip(0) >= next));
            world.now - began
        };
        (0..4).map(commit).max().unwrap()
    };
    assert!(slowest(ChainLoad::Busy, true) < 1_500);
    assert!(slowest(ChainLoad::Busy, false) > 3_000 && slowest(ChainLoad::Idle, true) > 3_000);
}
