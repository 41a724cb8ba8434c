//! Tests of a node whose sign-state (the last-signed watermark) is ahead of its write-ahead log.
//! This happens after an import into an empty directory, after `node sign-state --init-at`, or when the block
//! log has lost its end.
//!
//! The node is then silent: it follows the chain without signing through the watermark's height,
//! and signs again afterwards.

use palisade_consensus::{Halt, Input, ReceivedMessage};
use palisade_protocol::signing::{LastSigned, SignPoint, Step};
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::VoteKind;

use crate::messages::vote;
use crate::world::{ConsensusWorld, chain, peer, secret};

/// A watermark without the digest of the signed message.
fn last_signed(height: Height, round: u32, step: Step) -> LastSigned {
    LastSigned { point: SignPoint::new(height, Round(round), step), digest: None }
}

/// Runs a network to height 8, then restarts node 3 with no blocks, no log and only the watermark
/// that `watermark_for` returns for its next height.
fn with_imported_sign_state(
    seed: u64,
    watermark_for: fn(Height) -> LastSigned,
) -> (ConsensusWorld, LastSigned) {
    let mut world = ConsensusWorld::started(seed);
    assert!(world.run_until(60_000, |w| w.tip(3) >= Height(8)));
    let node = &mut world.nodes[3];
    node.crash(0);
    let last_signed = watermark_for(node.tip().next());
    node.blocks.clear();
    node.log.clear();
    node.last_signed = Some(last_signed);
    world.boot(3);
    (world, last_signed)
}

/// Goal: a node with an imported sign-state catches up and signs only above the watermark's height,
/// whatever the watermark's round and step.
#[test]
fn imported_sign_state_on_a_fresh_directory_catches_up_and_signs_above() {
    let imported: [fn(Height) -> LastSigned; 4] = [
        |height| last_signed(height, 0, Step::Propose),
        |height| last_signed(height, 0, Step::Precommit),
        |height| last_signed(height, 3, Step::Prevote),
        |height| last_signed(height.plus(5), u32::MAX, Step::Precommit),
    ];
    for (seed, watermark_for) in (30..).zip(imported) {
        let (mut world, last) = with_imported_sign_state(seed, watermark_for);
        let key = secret(3).public();
        let before = world.signed_by(key);
        let machine = world.machine(3);
        assert_eq!(machine.silent_through(), Some(last.point.height));
        let target = last.point.height.plus(10);
        let done = world.run_until(60_000, |w| (0..4).all(|n| w.tip(n) >= target));
        assert!(done, "seed {seed}: {:?}", world.nodes[3].halted);
        let (signed_below, signed_above): (Vec<_>, Vec<_>) = world
            .signed_by(key)
            .into_iter()
            .filter(|point| !before.contains(point))
            .partition(|point| point.height <= last.point.height);
        assert_eq!(signed_below, [], "seed {seed}: signed at or below the watermark");
        assert!(signed_above.len() > 10, "seed {seed}: too few signatures: {signed_above:?}");
        assert!(world.nodes.iter().all(|node| node.halted.is_none()));
    }
}

/// Goal: a silent node requests blocks as soon as a peer reports its height, without a timeout.
#[test]
fn silent_node_asks_at_the_first_status() {
    let (mut world, last) =
        with_imported_sign_state(41, |height| last_signed(height, 0, Step::Precommit));
    let tip = world.tip(0);
    let before = world.now;
    let from = peer(0);
    world.step(3, Input::Status { peer: from, tip });
    assert!(world.run_until(5_000, |w| w.tip(3) >= last.point.height.previous()));
    let took = world.now - before;
    assert!(took < 500, "{took} ms for {tip} heights");
}

/// Goal: an ordinary restart does not make a node silent, because its log contains the last signed
/// message.
#[test]
fn node_keeps_voting_if_the_log_holds_the_last_signature() {
    for seed in 0..10 {
        let mut world = ConsensusWorld::started(seed);
        let pause = 1_000 + world.draw(1_000);
        world.run_for(pause);
        for node in 0..4 {
            world.nodes[node].crash(0);
            world.boot(node);
            let machine = world.machine(node);
            assert_eq!(machine.silent_through(), None, "seed {seed}, node {node}");
        }
    }
}

/// Goal: a node whose log lacks the last signed message does not vote again at that height.
#[test]
fn node_is_silent_for_the_height_if_the_log_lacks_the_last_signature() {
    let mut world = ConsensusWorld::started(44);
    assert!(world.run_until(60_000, |w| w.tip(3) >= Height(5)));
    let node = &mut world.nodes[3];
    node.crash(0);
    let height = node.tip().next();
    node.last_signed = Some(last_signed(height, 40, Step::Precommit));
    world.boot(3);
    let machine = world.machine(3);
    assert_eq!(machine.silent_through(), Some(height));
    assert!(world.run_until(60_000, |w| (0..4).all(|n| w.tip(n) >= height.plus(5))));
    assert_eq!(world.nodes[3].halted, None);
}

fn own_vote(height: Height, round: u32) -> Input {
    let vote = vote(3, VoteKind::Precommit, (height, round), None).verify(&chain()).unwrap();
    Input::Message(peer(1), ReceivedMessage::Vote(vote))
}

/// Goal: a vote of the node's key at the imported watermark is from its former host and harmless. A
/// vote above the watermark shows that a second host is signing, so the node halts.
#[test]
fn own_vote_at_the_imported_watermark_is_no_doppelganger() {
    let (mut world, last) =
        with_imported_sign_state(42, |height| last_signed(height, 0, Step::Precommit));
    let height = last.point.height;
    assert!(world.run_until(60_000, |w| w.tip(3) >= height.previous()));
    world.step(3, own_vote(height, 0));
    assert_eq!(world.nodes[3].halted, None);
    world.step(3, own_vote(height, 1));
    let halted = world.nodes[3].halted.clone();
    assert!(matches!(halted, Some(Halt::OwnKeyElsewhere { .. })), "{halted:?}");
}

/// Goal: a validator that moves with its log, while the chain waits for its vote, votes at that
/// height once it has fetched the blocks below. Method: with two of four nodes down, a third one
/// loses its blocks. Then one of the two returns.
#[test]
fn a_node_that_has_only_its_log_votes_at_the_height_of_that_log() {
    for (seed, doppelganger_check) in (50..58).zip([false, true].into_iter().cycle()) {
        let mut world = ConsensusWorld::started(seed);
        assert!(world.run_until(60_000, |w| w.tip(3) >= Height(8)));
        world.nodes[0].crash(0);
        world.nodes[1].crash(0);
        world.run_for(20_000);
        let stopped_at = world.tip(3);
        let node = &mut world.nodes[3];
        node.crash(0);
        assert_eq!(node.last_signed.unwrap().point.height, stopped_at.next(), "seed {seed}");
        node.blocks.clear();
        node.doppelganger_check = doppelganger_check;
        world.boot(3);
        world.boot(1);
        let goes_on = world.run_until(300_000, |w| w.tip(3) >= stopped_at.plus(5));
        assert!(goes_on, "seed {seed}: {:?}", world.nodes[3].halted);
    }
}
