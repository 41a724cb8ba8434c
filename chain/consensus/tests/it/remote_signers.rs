//! Machines whose signatures come late or never, from signers that have watermarks of their own.

use std::cell::Cell;

use palisade_protocol::signing::Guard;
use palisade_protocol::units::{Height, TimeMs};

use crate::world::{ConsensusWorld, InjectedFaults, secret};

fn with_signers(seed: u64, signer_ms: fn(u64, usize) -> Option<u64>) -> ConsensusWorld {
    let mut world =
        ConsensusWorld::new(4, seed, InjectedFaults { signer_ms, ..InjectedFaults::default() });
    let guard = Guard::new(Height::ZERO, TimeMs(0));
    world.guards.extend((0..4).map(|node| (secret(node).public(), guard.clone())));
    world.boot_all();
    world
}

fn reaches(world: &mut ConsensusWorld, height: Height) -> bool {
    world.run_until(60_000, |world| (0..4).all(|node| world.tip(node) >= height))
}

/// Goal: no instant between logging, signing and sending costs a validator its vote. Method: one signer is
/// down, so the chain needs all three others. The power is cut after each single event of the first height.
#[test]
fn the_chain_continues_after_a_power_cut_at_each_step() {
    for events in 1.. {
        let mut world = with_signers(1, |_, node| (node != 3).then_some(20));
        let count = Cell::new(0);
        world.run_until(60_000, |_| count.replace(count.get() + 1) == events);
        if (0..4).all(|node| world.tip(node) > Height::ZERO) {
            return assert!(events > 40, "a height has only {events} events");
        }
        (0..4).for_each(|node| world.nodes[node].crash(events % 3));
        world.boot_all();
        assert!(reaches(&mut world, Height(2)), "cut after {events} events");
    }
}

#[test]
fn a_node_follows_while_its_signer_is_down_and_then_votes_again() {
    let mut world = with_signers(2, |now, node| (node != 0 || now > 10_000).then_some(1));
    world.run_for(10_000);
    assert_eq!(world.signed_by(secret(0).public()), []);
    let tip = world.tip(0);
    assert!(tip > Height(10) && reaches(&mut world, tip.plus(3)), "{tip}");
    assert_ne!(world.signed_by(secret(0).public()), []);
}

#[test]
fn the_chain_continues_when_all_signers_return() {
    for seed in 0..10 {
        let mut world = with_signers(seed, |now, _| (!(1_000..9_000).contains(&now)).then_some(30));
        world.run_for(5_000);
        let tip = world.tip(0);
        world.run_for(4_000);
        assert_eq!(world.tip(0), tip, "seed {seed}: a block without signatures");
        assert!(reaches(&mut world, tip.plus(3)), "seed {seed}");
    }
}

/// Goal: a signature that arrives after its round or height has ended harms nobody.
#[test]
fn a_signer_that_is_slower_than_a_height_halts_nothing() {
    let mut world = with_signers(3, |now, node| Some(if node == 0 { now % 900 } else { 1 }));
    assert!(reaches(&mut world, Height(30)));
    assert_eq!(world.not_allowed, 0);
}
