//! Goal: connected validators get each other's messages once, and still get those that a signer or a
//! link withholds from them. Method: validators vote until none is sent a redundant copy any more;
//! then the fault occurs.

use std::collections::HashSet;
use std::time::Duration;

use palisade_net::{ConsensusEvent, GossipAdmission, Multiaddr};
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, block, chain, cluster, config, next, poll, proposal, session_key, vote,
};
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{KeyKind, TX_VERSION, Transfer, Tx, TxBody};
use palisade_protocol::units::{Amount, Height};
use palisade_protocol::vote::Vote;

use crate::forged_envelopes::connect_unstaked;
use crate::relay::{RecordingRelay, socket_address};

/// Keeps the votes within the rate limit of their signer.
const BLOCK_INTERVAL: Duration = Duration::from_millis(60);
/// The validators that all tests have, with the seeds 1 to 4.
const HONEST: usize = 4;
/// The seed of all further nodes.
const FIFTH: u8 = 5;
/// A height that the voting before a fault never reaches.
const FAULT_HEIGHT: u64 = 5_000;

fn copies(nodes: &[TestPeer]) -> f64 {
    nodes[..HONEST].iter().map(|node| node.metric("p2p_gossip_copies_total", &[])).sum()
}

/// A transaction with a session key. The network does not look at its body.
fn report(seed: u8, nonce: u64) -> Signed<Tx> {
    let key = session_key(seed);
    let tx = Tx {
        version: TX_VERSION,
        key_kind: KeyKind::Session,
        signer: key.public(),
        nonce,
        fee: Amount(0),
        valid_until: Height(9),
        anchor: None,
        body: TxBody::Transfer(Transfer { to: key.public().address(), amount: Amount(1) }),
    };
    Signed::sign(tx, &key, &chain())
}

fn wait_for_vote(node: &mut TestPeer, expected: &Signed<Vote>) {
    while node.next_vote() != expected.message {}
}

/// Has all nodes vote and report, until the honest ones get each message of five heights just once.
fn vote_until_direct(nodes: &mut [TestPeer]) {
    for node in &nodes[..HONEST] {
        // Without a mesh, nothing would be forwarded in any case.
        node.wait_metric("p2p_gossip_mesh_peers", &[("topic", "cons")], |count| count >= 3.0);
    }
    let others = nodes.len().min(FIFTH.into()) - 1;
    let mut heights = 10..;
    poll("no redundant copies", || {
        let before = copies(nodes);
        for height in heights.by_ref().take(5) {
            for (seed, node) in (1..).zip(nodes.iter_mut()) {
                node.broadcast_vote(&vote(FIFTH.min(seed), height, 0, b"block"));
                node.handle.broadcast_tx(&report(FIFTH.min(seed), height)).unwrap();
                node.has(|_| false);
                while node.events.validator_tx.try_recv().is_ok() {}
            }
            std::thread::sleep(BLOCK_INTERVAL);
        }
        copies(nodes) - before == (5 * 2 * HONEST * others) as f64
    });
}

/// Starts a node of the fifth validator that is connected to these addresses only. It ignores what
/// it receives, so that it forwards nothing.
fn fifth(addresses: impl IntoIterator<Item = Multiaddr>) -> TestPeer {
    let mut config = config(FIFTH, TestTransport::Quic);
    config.static_peers = addresses.into_iter().collect();
    let count = config.static_peers.len();
    let node = TestPeer::start(config);
    node.world
        .admissions
        .lock()
        .extend((0..=FAULT_HEIGHT).map(|height| (height, GossipAdmission::Ignore)));
    node.wait_for_peers(count);
    node
}

/// Four validators, and a fifth that can send different messages to the two halves: it runs two nodes
/// with one identity, so everybody believes to be connected to the same peer.
fn with_split_signer() -> Vec<TestPeer> {
    let mut nodes = cluster(4, TestTransport::Quic);
    let twins = [0..2, 2..4].map(|half| fifth(nodes[half].iter().map(TestPeer::address)));
    nodes.extend(twins);
    vote_until_direct(&mut nodes);
    nodes
}

#[test]
fn validators_get_one_copy_while_other_nodes_get_everything() {
    let mut nodes = cluster(4, TestTransport::Quic);
    let mut follower = connect_unstaked(&nodes[0], 50);
    vote_until_direct(&mut nodes);
    follower.has(|_| false);
    for (seed, node) in (1..).zip(&nodes) {
        let vote = vote(seed, FAULT_HEIGHT, 0, b"block");
        node.broadcast_vote(&vote);
        wait_for_vote(&mut follower, &vote);
    }
}

#[test]
fn different_votes_for_two_halves_meet_even_after_the_commit() {
    let mut nodes = with_split_signer();
    for node in &nodes[..HONEST] {
        node.world.admissions.lock().insert(FAULT_HEIGHT, GossipAdmission::Late);
    }
    nodes[4].broadcast_vote(&vote(FIFTH, FAULT_HEIGHT, 0, b"one"));
    nodes[5].broadcast_vote(&vote(FIFTH, FAULT_HEIGHT, 0, b"other"));
    for node in &mut nodes[..HONEST] {
        let mut blocks = HashSet::new();
        while blocks.len() < 2 {
            let vote = node.next_vote();
            blocks.extend(vote.block.filter(|_| vote.height == Height(FAULT_HEIGHT)));
        }
    }
}

#[test]
fn withheld_proposals_and_reports_reach_the_other_half() {
    let mut nodes = with_split_signer();
    let (id, block) = block(b"body");
    let report = report(FIFTH, FAULT_HEIGHT);
    nodes[4].handle.broadcast_proposal(&proposal(FIFTH, 0, id), &block).unwrap();
    nodes[4].handle.broadcast_tx(&report).unwrap();
    for node in &mut nodes[2..HONEST] {
        let received = node.next("the proposal", |event| match event {
            ConsensusEvent::Proposal { block, .. } => block,
            _ => None,
        });
        assert_eq!(received, block);
        next(&mut node.events.validator_tx, "the report", |event| {
            (*event.tx.message() == report.message).then_some(())
        });
    }
}

#[test]
fn forwarding_resumes_around_a_silent_link() {
    let mut nodes = cluster(4, TestTransport::Quic);
    let relay = RecordingRelay::new();
    let port = relay.udp(socket_address(&nodes[0].address())).port();
    let relayed = format!("/ip4/127.0.0.1/udp/{port}/quic-v1/p2p/{}", nodes[0].handle.peer_id());
    nodes.push(fifth(nodes[1..].iter().map(TestPeer::address).chain([relayed.parse().unwrap()])));
    vote_until_direct(&mut nodes);
    drop(relay);
    // Every vote arrives: the first ones by repair, and later ones by gossip.
    let is_gossiped = |height: &u64| {
        let vote = vote(FIFTH, *height, 0, b"block");
        let before = nodes[0].metric("p2p_gossip_copies_total", &[]);
        nodes[4].broadcast_vote(&vote);
        wait_for_vote(&mut nodes[0], &vote);
        nodes[0].metric("p2p_gossip_copies_total", &[]) > before
    };
    assert!((FAULT_HEIGHT..).take(10).filter(is_gossiped).count() > 1);
    nodes[0].wait_metric("p2p_pull_repairs_total", &[], |count| count > 0.0);
}
