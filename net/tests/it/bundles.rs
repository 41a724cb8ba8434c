//! Transactions are gossiped in *bundles*, several in one gossipsub message. Goal: each transaction
//! of a bundle is verified, rate-limited, delivered and forwarded on its own, and repeated ones are
//! dropped. Method: a peer sends hand-made bundles to a host.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use palisade_net::{Rate, Topic, TxPrecheck};
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, cluster, config, consensus_key, next, unstaked,
};
use palisade_net_fixtures::transfers::{bundle, forged, transfer};
use palisade_net_fixtures::world::FakeBackend;

use crate::forged_envelopes::host_and_unstaked;

/// Publishes bytes on the transaction topic as they are, without bundling them.
pub(crate) fn publish_bundle(node: &TestPeer, bytes: Vec<u8>) {
    node.handle.publish_raw(Topic::Tx, bytes).unwrap();
}

/// Waits for the next transaction, and returns the key seed of its signer and its nonce.
pub(crate) fn next_tx(node: &mut TestPeer) -> (u8, u64) {
    next(&mut node.events.tx, "a transaction", |event| {
        let tx = event.tx.message();
        let seed = (0..=u8::MAX).find(|seed| consensus_key(*seed).public() == tx.signer);
        Some((seed.unwrap(), tx.nonce))
    })
}

/// The number of received transactions with this outcome, from the node's metrics.
pub(crate) fn tx_count(node: &TestPeer, outcome: &str) -> f64 {
    let labels = [("topic", "tx"), ("direction", "in"), ("outcome", outcome)];
    node.metric("p2p_messages_total", &labels)
}

pub(crate) fn wait_tx_count(node: &TestPeer, outcome: &str, expected: f64) {
    let labels = [("topic", "tx"), ("direction", "in"), ("outcome", outcome)];
    node.wait_count("p2p_messages_total", &labels, expected);
}

/// Starts a node that is connected only to the host, so it receives only what the host forwards.
fn neighbour_of(host: &TestPeer) -> TestPeer {
    let node = TestPeer::join(config(2, TestTransport::Quic), host);
    host.wait_count("p2p_gossip_mesh_peers", &[("topic", "tx")], 2.0);
    node
}

/// All transactions of a burst reach every node exactly once, however they are bundled.
#[test]
fn all_transactions_of_a_burst_arrive_once() {
    let mut nodes = cluster(3, TestTransport::Quic);
    let sent: BTreeSet<(u8, u64)> = (100..250).map(|seed| (seed, 0)).collect();
    for (seed, nonce) in &sent {
        let envelope = transfer(*seed, *nonce);
        nodes[0].publish(Topic::Tx, envelope);
    }
    for node in &mut nodes[1..] {
        let received: BTreeSet<(u8, u64)> = sent.iter().map(|_| next_tx(node)).collect();
        assert_eq!(received, sent);
        assert_eq!(tx_count(node, "accepted"), sent.len() as f64);
    }
}

/// One account may use all the nonces that the mempool accepts at once.
#[test]
fn a_thousand_transactions_of_one_account_arrive() {
    let mut nodes = cluster(2, TestTransport::Quic);
    let envelopes: Vec<_> = (0..1_024).map(|nonce| transfer(100, nonce)).collect();
    envelopes.into_iter().for_each(|envelope| nodes[0].publish(Topic::Tx, envelope));
    let nonce =
        |_| next(&mut nodes[1].events.tx, "a transaction", |event| Some(event.tx.message().nonce));
    assert_eq!((0..1_024).map(nonce).collect::<BTreeSet<u64>>().len(), 1_024);
}

/// Transactions that cannot pay a fee are not forwarded, and few are verified. They are no
/// offence, because they may have been payable at the height of the peer.
#[test]
fn unpayable_transactions_are_limited_and_not_forwarded() {
    let world = Arc::new(FakeBackend::default());
    world.prechecks.lock().extend([(1, TxPrecheck::Unpayable), (2, TxPrecheck::Ignore)]);
    let mut host_config = config(1, TestTransport::Quic);
    host_config.limits.unpayable_txs = Rate { count: 1, per: Duration::from_secs(3_600), burst: 2 };
    let host = TestPeer::start_in(host_config, world);
    let guest = TestPeer::connect(unstaked(50, TestTransport::Quic), &host);
    let mut neighbour = neighbour_of(&host);
    publish_bundle(&guest, bundle(&[transfer(100, 1), transfer(100, 2), transfer(100, 0)]));
    assert_eq!(next_tx(&mut neighbour), (100, 0));
    assert_eq!(["late", "ignored", "accepted"].map(|outcome| tx_count(&host, outcome)), [1.0; 3]);
    publish_bundle(&guest, bundle(&[transfer(101, 1), transfer(102, 1), transfer(103, 1)]));
    wait_tx_count(&host, "ignored", 3.0);
    wait_tx_count(&host, "late", 2.0);
    assert_eq!(tx_count(&neighbour, "accepted"), 1.0);
    for (relayer, seed, accepted) in [(&guest, 110, 2.0), (&neighbour, 180, 3.0)] {
        let txs: Vec<_> = (seed..seed + 64).map(|seed| transfer(seed, 1)).collect();
        publish_bundle(relayer, bundle(&txs));
        publish_bundle(relayer, bundle(&[transfer(seed, 0)]));
        wait_tx_count(&host, "accepted", accepted);
    }
    assert_eq!(host.metric("p2p_rate_limited_total", &[]), 0.0);
    assert_eq!(host.metric("p2p_validator_penalties_total", &[]), 0.0);
}

/// Transactions submitted to a node without peers are published when a peer subscribes.
#[test]
fn transactions_wait_for_a_subscriber() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    for seed in 100..110 {
        host.publish(Topic::Tx, transfer(seed, 0));
    }
    let mut late = TestPeer::join(config(2, TestTransport::Quic), &host);
    let received: BTreeSet<(u8, u64)> = (100..110).map(|_| next_tx(&mut late)).collect();
    assert_eq!(received, (100..110).map(|seed| (seed, 0)).collect());
}

/// A forged transaction is dropped and its relayer penalized; the valid one in the same bundle is
/// forwarded.
#[test]
fn forged_transactions_of_a_bundle_are_not_forwarded() {
    let (mut host, guest) = host_and_unstaked();
    let mut neighbour = neighbour_of(&host);
    publish_bundle(&guest, bundle(&[transfer(100, 0), forged(101, 0)]));
    assert_eq!(next_tx(&mut host), (100, 0), "the valid transaction is delivered");
    assert_eq!(next_tx(&mut neighbour), (100, 0), "the valid transaction is forwarded");
    let view = host.wait("the relayer is refused", |view| !view.bans.is_empty());
    assert_eq!(view.bans[0].peer, guest.handle.peer_id());
    assert_eq!(tx_count(&host, "rejected"), 1.0);
    assert_eq!(tx_count(&neighbour, "rejected"), 0.0);
}

/// Bytes that are not a bundle count as one malformed message.
#[test]
fn malformed_bundles_are_rejected() {
    let mut wrong_count = bundle(&[transfer(100, 0), transfer(101, 0)]);
    // A bundle starts with its number of transactions, as a big-endian `u64`.
    wrong_count[7] = 1;
    for bytes in [transfer(100, 0), bundle(&[]), wrong_count] {
        let (host, guest) = host_and_unstaked();
        publish_bundle(&guest, bytes);
        wait_tx_count(&host, "rejected", 1.0);
        assert_eq!(tx_count(&host, "accepted"), 0.0);
    }
}

/// A valid transaction in forty bundles is verified once, and counts once against the limit of its
/// signer.
#[test]
fn a_repeated_transaction_counts_once_against_its_signer() {
    let (mut host, guest) = host_and_unstaked();
    for filler in 0..40 {
        publish_bundle(&guest, bundle(&[transfer(100, 0), transfer(101 + filler, 0)]));
        while next_tx(&mut host) != (101 + filler, 0) {}
    }
    wait_tx_count(&host, "duplicate", 39.0);
    publish_bundle(&guest, bundle(&[transfer(100, 1)]));
    assert_eq!(next_tx(&mut host), (100, 1));
}

/// A bundle without new transactions is not forwarded, however it is composed.
#[test]
fn repeated_transactions_are_not_forwarded() {
    let (mut host, guest) = host_and_unstaked();
    let neighbour = neighbour_of(&host);
    let one = transfer(100, 0);
    let other = transfer(101, 0);
    publish_bundle(&guest, bundle(&[one.clone(), other.clone()]));
    next_tx(&mut host);
    next_tx(&mut host);
    wait_tx_count(&neighbour, "accepted", 2.0);
    publish_bundle(&guest, bundle(&[other, one.clone()]));
    wait_tx_count(&host, "duplicate", 2.0);
    // The next new transaction is forwarded alone, without the repeated one of its bundle.
    publish_bundle(&guest, bundle(&[one, transfer(102, 0)]));
    wait_tx_count(&neighbour, "accepted", 3.0);
    assert_eq!(tx_count(&neighbour, "duplicate"), 0.0);
}
