//! Tests of block sync: nodes that are behind catch up, even if peers send forged blocks, and
//! observers follow the chain.

use std::sync::Arc;

use palisade_consensus::{Input, OutgoingMessage};
use palisade_protocol::units::Height;
use palisade_protocol::vote::CommitCertificate;

use crate::node::NodeBehaviour;
use crate::world::{ConsensusWorld, InjectedFaults, NetworkMessage, members, peer};

/// Builds a network in which node 3 is one height behind, because it receives no votes of height 3.
/// Node 2 then crashes, so the chain cannot advance without node 3.
fn one_behind(drop_block_request: fn(u64) -> bool) -> ConsensusWorld {
    let faults = InjectedFaults {
        lose: |_, _, to, wire| {
            to == 3
                && match wire {
                    NetworkMessage::Gossip(OutgoingMessage::Vote(vote)) => {
                        vote.message.height == Height(3)
                    }
                    NetworkMessage::Gossip(OutgoingMessage::Certificate(c)) => {
                        c.height() == Height(3)
                    }
                    _ => false,
                }
        },
        drop_block_request,
        ..InjectedFaults::default()
    };
    let mut world = ConsensusWorld::new(4, 21, faults);
    world.boot_all();
    let left_behind =
        |w: &ConsensusWorld| (0..3).all(|n| w.tip(n) == Height(3)) && w.tip(3) == Height(2);
    assert!(world.run_until(10_000, left_behind), "node 3 is one behind");
    world.nodes[2].crash(0);
    world
}

/// Goal: a node one height behind asks its peers and catches up (circlefin/malachite#971).
#[test]
fn one_behind_recovers() {
    let mut world = one_behind(|_| false);
    assert!(world.run_until(30_000, |w| [0, 1, 3].iter().all(|n| w.tip(*n) >= Height(8))));
}

/// Goal: control for `one_behind_recovers`. The same network stalls if nodes request blocks only
/// when they are at least two heights behind.
#[test]
fn naive_sync_rule_stalls() {
    let mut world = one_behind(|gap| gap < 2);
    assert!(!world.run_until(120_000, |w| w.tip(0) > Height(4)));
    assert_eq!(world.tip(3), Height(2));
}

/// Goal: a node that was offline for many heights fetches them without waiting for block intervals.
#[test]
fn far_behind_catches_up_without_intervals() {
    let mut world = ConsensusWorld::started(22);
    world.run_until(5_000, |w| w.tip(0) >= Height(2));
    world.nodes[3].crash(0);
    assert!(world.run_until(60_000, |w| w.tip(0) >= Height(80)));
    world.boot(3);
    let before = world.now;
    // The 78 missed heights must take less than a quarter of the 500 ms block interval each.
    assert!(world.run_until(60_000, |w| w.tip(3) >= Height(80)));
    assert!(world.now - before < 78 * 500 / 4, "{} ms for 78 heights", world.now - before);
}

/// Goal: a node without a consensus key follows the chain and writes nothing to its log.
#[test]
fn observer_follows() {
    let mut world = ConsensusWorld::new(5, 23, InjectedFaults::default());
    world.nodes[4].role = NodeBehaviour::Observer;
    world.boot_all();
    assert!(world.run_until(60_000, |w| w.tip(4) >= Height(20)));
    assert!(world.nodes[4].log.is_empty() && world.nodes[4].unsynced.is_empty());
}

/// Goal: a peer that claims a huge height does not stall the chain.
#[test]
fn false_status_does_not_stall_the_chain() {
    let mut world = ConsensusWorld::started(24);
    let peer = peer(2);
    let tip = Height(1 << 63);
    world.step(0, Input::Status { peer, tip });
    assert!(world.run_until(40_000, |w| (0..4).all(|n| w.tip(n) >= Height(20))));
}

/// How a faulty validator changes a decided block and its certificate.
type Forgery = fn(&mut Arc<[u8]>, &mut CommitCertificate);

/// Returns the milliseconds that node 6 of seven needs to catch up on sixty heights. Node 0 does
/// not vote, and answers block sync requests with blocks changed by `forge`.
fn catch_up_ms_with_forging_peer(seed: u64, forge: Forgery) -> u64 {
    let faults = InjectedFaults { set: |_| members(7), ..InjectedFaults::default() };
    let mut world = ConsensusWorld::new(7, seed, faults);
    world.byzantine.insert(0);
    world.boot_all();
    assert!(world.run_until(60_000, |w| w.tip(6) >= Height(2)));
    world.nodes[6].crash(0);
    assert!(world.run_until(90_000, |w| w.tip(1) >= Height(62)));
    let mut forged = world.nodes[1].blocks.clone();
    for (block, certificate) in forged.values_mut() {
        forge(block, certificate);
    }
    world.nodes[0].blocks = forged;
    world.boot(6);
    let tip = world.tip(1);
    let faulty = peer(0);
    world.step(6, Input::Status { peer: faulty, tip });
    let before = world.now;
    assert!(world.run_until(60_000, |w| w.tip(6) >= Height(62)), "seed {seed}");
    world.now - before
}

/// Goal: forged blocks hardly delay block sync. The node discards the whole answer and asks another
/// peer at once, instead of waiting for a timeout at each of the sixty heights.
#[test]
fn forged_answers_do_not_delay_catching_up() {
    let forgeries: [Forgery; 3] = [
        |_, certificate| certificate.signatures[0].signature.0[9] ^= 1,
        |_, certificate| certificate.signatures.truncate(1),
        |block, _| *block = Arc::from(&block[..block.len() - 1]),
    ];
    for (seed, forge) in (60..).zip(forgeries) {
        let took = catch_up_ms_with_forging_peer(seed, forge);
        assert!(took < 5_000, "seed {seed}: {took} ms");
    }
}

/// Goal: block sync is also fast if an answer starts with valid blocks, because the node discards
/// the rest of the answer at the first forged one.
#[test]
fn answer_is_discarded_from_its_first_forged_block() {
    let took = catch_up_ms_with_forging_peer(63, |_, certificate| {
        if certificate.height > Height(10) {
            certificate.signatures[0].signature.0[9] ^= 1;
        }
    });
    assert!(took < 5_000, "{took} ms");
}
