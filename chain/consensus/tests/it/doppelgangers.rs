//! Tests of doppelganger protection. After a start, a node signs nothing until other validators
//! have decided ten heights, or until a minute has passed without a commit. It halts if it sees a
//! message that another host has signed with its key.

use palisade_consensus::{Halt, Input, OutgoingMessage};
use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::signed::Signed;
use palisade_protocol::signing::SignPoint;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{Certificate, CertificateSignature, PolkaCertificate, VoteKind};

use crate::messages::vote;
use crate::node::ConsensusNode;
use crate::world::{ConsensusWorld, InjectedFaults, chain, members, peer, secret};

/// Goal: a node that restarts in a running network signs nothing for ten heights, then votes again.
#[test]
fn node_is_silent_for_ten_heights() {
    let mut world = ConsensusWorld::started(70);
    assert!(world.run_until(60_000, |w| w.tip(3) >= Height(6)));
    world.nodes[3].crash(0);
    world.nodes[3].doppelganger_check = true;
    let key = secret(3).public();
    let from = world.tip(3);
    let before = world.signed_by(key);
    world.boot(3);
    assert!(world.run_until(60_000, |w| w.tip(3) >= from.plus(30)));
    let after: Vec<SignPoint> =
        world.signed_by(key).into_iter().filter(|point| !before.contains(point)).collect();
    let first = after.iter().map(|point| point.height).min().unwrap();
    assert!(first > from.plus(10), "signed at {first}, back at {from}");
    assert!(first < from.plus(16), "signed at {first}, back at {from}");
    assert_eq!(world.nodes[3].halted, None);
}

/// Goal: if all nodes restart at once, no block is committed, so all wait a minute and then
/// continue from their logs. The test network asserts that no node signs twice at the interrupted
/// height.
#[test]
fn cluster_started_at_once_continues_after_a_minute() {
    for seed in 71..81 {
        let mut world = ConsensusWorld::started(seed);
        let pause = 2_000 + world.draw(800);
        world.run_for(pause);
        for node in 0..4 {
            let kept = world.draw(3) as usize;
            world.nodes[node].crash(kept);
            world.nodes[node].doppelganger_check = true;
        }
        let before = world.now;
        for node in 0..4 {
            // The starts are staggered, so that the first node signs while others are still
            // waiting.
            let pause = world.draw(3_000);
            world.run_for(pause);
            world.boot(node);
        }
        let goal = (0..4).map(|node| world.tip(node)).max().unwrap().plus(5);
        let done = world.run_until(180_000, |w| (0..4).all(|n| w.tip(n) >= goal));
        let states: Vec<_> = world.nodes.iter().map(|n| (n.tip(), &n.halted)).collect();
        assert!(done, "seed {seed}: {states:?}");
        assert!(world.now - before >= 60_000, "seed {seed}: nobody waited");
    }
}

/// Goal: a node that reaches nobody never begins to sign, because another host may sign with its key. Once it has
/// peers, it waits a minute.
#[test]
fn node_without_peers_goes_on_waiting() {
    let mut world = ConsensusWorld::new(4, 86, InjectedFaults::default());
    for node in 0..4 {
        world.nodes[node].doppelganger_check = true;
    }
    world.boot(3);
    world.run_for(600_000);
    assert!(world.signed_by(secret(3).public()).is_empty());
    for node in 0..3 {
        world.boot(node);
    }
    world.run_for(59_000);
    assert_eq!(world.tip(3), Height(0));
    assert!(world.run_until(30_000, |w| w.tip(3) >= Height(3)));
}

/// Goal: a second host with the key of an active validator halts during its check, before it has
/// signed anything.
#[test]
fn second_host_with_the_key_halts_before_it_signs() {
    let mut world = ConsensusWorld::started(82);
    assert!(world.run_until(60_000, |w| w.tip(3) >= Height(6)));
    let mut second_host = ConsensusNode::validator(3);
    second_host.doppelganger_check = true;
    world.nodes.push(second_host);
    world.boot(4);
    assert!(world.run_until(30_000, |w| w.nodes[4].halted.is_some()));
    let halted = world.nodes[4].halted.clone().unwrap();
    assert!(matches!(halted, Halt::OwnKeyElsewhere { .. }), "{halted}");
    assert_eq!(halted.exit_code(), 72);
    assert!(world.nodes[4].log.is_empty() && world.nodes[4].unsynced.is_empty());
}

/// Goal: a second host's vote halts the node, even if a certificate held a copy of it before.
#[test]
fn certificate_does_not_hide_the_vote_of_a_second_host() {
    let mut world = ConsensusWorld::started(84);
    assert!(world.run_until(60_000, |w| w.tip(0) >= Height(3)));
    let height = Height(2);
    let block = BlockId(sha256(b"another block"));
    let vote = vote(0, VoteKind::Prevote, (height, 0), Some(block));
    let signature = CertificateSignature { signer: secret(0).public(), signature: vote.signature };
    let polka = PolkaCertificate { height, round: Round(0), block, signatures: vec![signature] };
    world.relay(peer(1), 0, Certificate::Polka(polka));
    assert_eq!(world.nodes[0].halted, None);
    world.gossip(peer(1), 0, OutgoingMessage::Vote(vote));
    let halted = world.nodes[0].halted.clone();
    assert!(matches!(halted, Some(Halt::OwnKeyElsewhere { .. })), "{halted:?}");
}

/// Goal: a node whose check is over halts if a commit certificate has a precommit of its key that
/// it did not sign. Method: the node is down while the others decide some heights, and a second
/// host's precommit is added to one of their certificates.
#[test]
fn signing_node_halts_at_a_foreign_precommit_in_a_certificate() {
    let mut world = ConsensusWorld::started(85);
    assert!(world.run_until(60_000, |w| w.tip(3) >= Height(6)));
    world.nodes[3].crash(0);
    let foreign_height = world.tip(3).plus(3);
    assert!(world.run_until(60_000, |w| (0..3).all(|n| w.tip(n) > foreign_height)));
    let signer = secret(3).public();
    for node in &mut world.nodes[..3] {
        let (_, certificate) = node.blocks.get_mut(&foreign_height).unwrap();
        let vote = Signed::sign(certificate.vote(signer), &secret(3), &chain());
        let signature = vote.signature;
        let signatures = &mut certificate.signatures;
        signatures.push(CertificateSignature { signer, signature });
        signatures.sort_by_key(|signature| signature.signer);
    }
    world.boot(3);
    assert!(world.run_until(60_000, |w| w.nodes[3].halted.is_some()));
    let Some(Halt::OwnKeyElsewhere { found, .. }) = world.nodes[3].halted else {
        panic!("{:?}", world.nodes[3].halted);
    };
    assert_eq!(found.height, foreign_height);
}

/// Goal: the only validator of a chain starts to sign after a minute, although it has no peers.
#[test]
fn lone_validator_starts_after_a_minute() {
    let faults = InjectedFaults { set: |_| members(1), ..InjectedFaults::default() };
    let mut world = ConsensusWorld::new(1, 83, faults);
    world.nodes[0].doppelganger_check = true;
    world.boot_all();
    world.run_for(59_000);
    assert_eq!(world.tip(0), Height(0));
    assert!(world.run_until(20_000, |w| w.tip(0) >= Height(3)));
}

/// Goal: a peer that comes and goes delays the only validator of a chain once, and not for ever.
#[test]
fn visiting_peer_cannot_keep_a_lone_validator_from_starting() {
    let faults = InjectedFaults { set: |_| members(1), ..InjectedFaults::default() };
    let mut world = ConsensusWorld::new(1, 83, faults);
    world.nodes[0].doppelganger_check = true;
    world.boot_all();
    for _ in 0..2 {
        world.run_for(40_000);
        assert_eq!(world.tip(0), Height(0));
        world.step(0, Input::Status { peer: peer(1), tip: Height(0) });
        world.step(0, Input::PeerDisconnected(peer(1)));
    }
    assert!(world.run_until(40_000, |w| w.tip(0) >= Height(3)));
}

/// Goal: faster blocks do not shorten the check. Fifty of them take five seconds.
#[test]
fn node_is_silent_for_five_seconds_of_fast_blocks() {
    let mut world = ConsensusWorld::new(4, 70, InjectedFaults::default());
    for node in &mut world.nodes {
        node.timing.interval = std::time::Duration::from_millis(100);
    }
    world.nodes[3].doppelganger_check = true;
    world.boot_all();
    assert!(world.run_until(120_000, |w| w.tip(3) >= Height(70)));
    let first = world.signed_by(secret(3).public()).iter().map(|point| point.height).min().unwrap();
    assert!((51..60).contains(&first.0), "signed at {first}");
}
