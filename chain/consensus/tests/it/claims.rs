//! Tests of a peer's unproven claim to be at a later height, and of commit certificates that arrive
//! early. A claim only affects which peers are asked for blocks. Only a certificate of a later
//! height ends the block interval, the pause between two heights.

use palisade_consensus::Input;
use palisade_protocol::units::Height;
use palisade_protocol::vote::Certificate;

use crate::node::NodeBehaviour;
use crate::world::{ConsensusWorld, InjectedFaults, peer, secret};

/// Sends every node the commit certificate of this height, and a peer's false claim to be far
/// ahead.
fn send_certificate_and_claim(world: &mut ConsensusWorld, height: Height) {
    let decided = (0..4).find_map(|node| world.nodes[node].blocks.get(&height));
    let certificate = decided.unwrap().1.clone();
    for to in 0..world.nodes.len() {
        world.relay(peer(2), to, Certificate::Commit(certificate.clone()));
        let peer = peer(2);
        let tip = Height(1 << 40);
        world.step(to, Input::Status { peer, tip });
    }
}

/// Runs until one node has committed this height, then sends its certificate and a false claim to all.
fn run_with_early_certificate(world: &mut ConsensusWorld, height: Height) {
    let done = |w: &ConsensusWorld| (0..4).any(|node| w.tip(node) >= height);
    assert!(world.run_until(90_000, done), "height {height}");
    send_certificate_and_claim(world, height);
}

/// Goal: neither a certificate that comes early nor a claim to be ahead makes heights shorter than the
/// block interval.
#[test]
fn early_certificates_and_claims_do_not_shorten_the_interval() {
    let mut world = ConsensusWorld::started(90);
    (1..=20).for_each(|height| run_with_early_certificate(&mut world, Height(height)));
    // There are 19 block intervals of 500 ms between 20 heights.
    assert!(world.now >= 19 * 500, "{} ms for 20 heights", world.now);
}

/// Goal: the certificate of a later height ends the block interval at once, also for an observer.
#[test]
fn certificate_of_the_next_height_ends_the_interval() {
    // A separate run supplies 30 decided blocks, which node 0 then serves to the observer.
    let mut source = ConsensusWorld::started(91);
    assert!(source.run_until(60_000, |w| w.tip(0) >= Height(30)));
    let mut world = ConsensusWorld::new(5, 93, InjectedFaults::default());
    world.nodes[4].role = NodeBehaviour::Observer;
    world.nodes[0].blocks = source.nodes[0].blocks.clone();
    world.boot(4);
    let peer = peer(0);
    let tip = source.tip(0);
    world.step(4, Input::Status { peer, tip });
    assert!(world.run_until(5_000, |w| w.tip(4) >= Height(30)));
}

/// Goal: a node ends its doppelganger check after ten live heights even if their certificates
/// arrive early. If it took them for old heights that it syncs, it would never sign again.
#[test]
fn early_certificates_do_not_prolong_the_doppelganger_check() {
    let mut world = ConsensusWorld::started(94);
    assert!(world.run_until(60_000, |w| w.tip(3) >= Height(6)));
    world.nodes[3].crash(0);
    world.nodes[3].doppelganger_check = true;
    let from = world.tip(3);
    world.boot(3);
    (from.0 + 1..from.0 + 20)
        .for_each(|height| run_with_early_certificate(&mut world, Height(height)));
    let signed = world.signed_by(secret(3).public());
    let last = signed.iter().map(|point| point.height).max();
    assert!(last > Some(from.plus(10)), "{last:?}");
}
