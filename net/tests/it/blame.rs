//! Goal: peers are penalized only for their own faults, and only once for a burst of invalid
//! messages. Method: peers publish hand-made messages to a host. Some tests add a neighbour, which
//! is connected only to the host and shows what the host forwards.
//!
//! A *bundle* is a gossip message with several transactions. A *refusal* is a short ban, which does
//! not make later bans longer.

use std::sync::Arc;
use std::time::Duration;

use palisade_net::{Ban, Clock, ConsensusEvent, NetConfig, Rate, Topic};
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, block, config, config_at, member, node_key, poll, proposal, unstaked,
    vote,
};
use palisade_net_fixtures::transfers::{bundle, forged, transfer};
use palisade_net_fixtures::world::FakeBackend;
use palisade_protocol::envelope::seal_proposal;

use crate::bundles::{next_tx, publish_bundle, tx_count, wait_tx_count};

/// The configuration of a node that does not prove that it belongs to a validator, so its peers may
/// ban it.
fn without_proof(seed: u8) -> NetConfig {
    let mut config = config(seed, TestTransport::Quic);
    config.proof = None;
    config
}

/// The first peer sends two valid transactions and a forged one. The second peer repeats the valid
/// ones with broken signatures, together with a new valid one.
#[test]
fn forged_copies_of_known_transactions_are_not_forwarded() {
    let mut host = TestPeer::start(without_proof(1));
    let mut neighbour = TestPeer::connect(without_proof(2), &host);
    host.wait_count("p2p_gossip_mesh_peers", &[("topic", "tx")], 1.0);
    let first = TestPeer::connect(unstaked(50, TestTransport::Quic), &host);
    publish_bundle(&first, bundle(&[transfer(100, 0), transfer(101, 0), forged(102, 0)]));
    let second = TestPeer::connect(unstaked(51, TestTransport::Quic), &host);
    publish_bundle(&second, bundle(&[forged(100, 0), forged(101, 0), transfer(103, 0)]));
    for node in [&mut host, &mut neighbour] {
        let mut received: Vec<u8> = (0..3).map(|_| next_tx(node).0).collect();
        received.sort_unstable();
        assert_eq!(received, [100, 101, 103]);
    }
    wait_tx_count(&host, "rejected", 3.0);
    assert_eq!(tx_count(&neighbour, "rejected"), 0.0);
    assert_eq!(neighbour.handle.view().bans, [], "the neighbour does not ban the host");
}

/// A bundle of 64 forged transactions and 63 more forged bundles right after it lead to one
/// refusal.
#[test]
fn a_burst_is_one_offence() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let guest = TestPeer::connect(unstaked(50, TestTransport::Quic), &host);
    let txs: Vec<Vec<u8>> = (0..64).map(|seed| forged(100 + seed, 0)).collect();
    publish_bundle(&guest, bundle(&txs));
    for nonce in 1..64 {
        publish_bundle(&guest, bundle(&[forged(100, nonce)]));
    }
    let view = host.wait("refused", |view| !view.bans.is_empty() && view.peers.is_empty());
    assert_eq!((view.bans[0].peer, view.bans[0].level), (guest.handle.peer_id(), 0));
    assert_eq!(host.metric("p2p_bans_total", &[("reason", "bad_signature")]), 1.0);
}

/// Its failed signature checks use up a budget instead, which refills.
#[test]
fn a_validator_that_relays_invalid_messages_is_not_banned() {
    let clock = Clock::manual();
    let mut host = TestPeer::start(config_at(&clock, 1));
    let guest = TestPeer::connect(config_at(&clock, 2), &host);
    publish_bundle(&guest, bundle(&Vec::from_iter((0..64).map(|nonce| forged(100, nonce)))));
    poll("all results", || tx_count(&host, "rejected") + tx_count(&host, "expired") == 64.0);
    let checks = tx_count(&host, "rejected");
    assert!((17.0..=18.0).contains(&checks), "the budget and one for each thread: {checks}");
    host.wait_count("p2p_validator_penalties_total", &[("reason", "bad_signature")], checks);
    publish_bundle(&guest, bundle(&[forged(101, 0)]));
    host.wait_count("p2p_rate_limited_total", &[("scope", "signatures")], 1.0);
    clock.advance(Duration::from_secs(1));
    publish_bundle(&guest, bundle(&[transfer(102, 0)]));
    assert_eq!(next_tx(&mut host), (102, 0));
    assert_eq!(host.handle.view().bans, []);
}

/// The signature of a proposal does not cover the inline block, so a relay can replace the block.
#[test]
fn a_copy_with_a_replaced_block_does_not_suppress_the_proposal() {
    let mut host = TestPeer::start(config(1, TestTransport::Quic));
    let neighbour = TestPeer::connect(without_proof(2), &host);
    let (id, block) = block(b"body");
    let proposal = proposal(3, 0, id);
    let mut swapped = seal_proposal(&proposal, &block);
    *swapped.last_mut().unwrap() ^= 1;
    let faulty = TestPeer::connect(unstaked(50, TestTransport::Quic), &host);
    faulty.publish(Topic::Consensus, swapped);
    let labels = [("topic", "cons"), ("outcome", "rejected")];
    host.wait_count("p2p_messages_total", &labels, 1.0);
    let honest = TestPeer::connect(unstaked(51, TestTransport::Quic), &host);
    honest.handle.broadcast_proposal(&proposal, &block).unwrap();
    let arrived = host.next("the proposal", |event| match event {
        ConsensusEvent::Proposal { block, .. } => Some(block),
        _ => None,
    });
    assert_eq!(arrived, Some(block));
    assert_eq!(neighbour.metric("p2p_messages_total", &labels), 0.0);
}

/// Two peers with stored bans turn out to be the nodes of validators. The ban for an offence is
/// lifted, but the ban by the operator is not.
#[test]
fn an_automatic_ban_is_lifted_when_the_peer_becomes_a_validator() {
    let world = Arc::new(FakeBackend::default());
    let now_ms = Clock::system().unix_ms();
    let ban = |seed, reason: &str| Ban {
        peer: node_key(seed).peer_id(),
        level: 10,
        reason: reason.to_owned(),
        since_ms: now_ms,
        until_ms: now_ms + 24 * 3_600_000,
        ip: None,
    };
    *world.bans.lock() = vec![ban(2, "malformed"), ban(3, "operator")];
    let host = TestPeer::start_in(config(1, TestTransport::Quic), world);
    let registered = |seed| palisade_net::ValidatorIdentity {
        peer: Some(node_key(seed).peer_id()),
        ..member(seed)
    };
    host.handle.set_validators(vec![registered(2), registered(3)]).unwrap();
    let view = host.wait("one ban is lifted", |view| view.bans.len() == 1);
    assert_eq!(view.bans[0].reason, "operator", "the operator's ban remains");
    TestPeer::connect(config(2, TestTransport::Quic), &host);
}

const PEER_TXS: Rate = Rate::per_second(100, 300);

/// Slows the per-peer rate limits for transactions, so that their token buckets do not refill
/// during a test.
fn without_refill(mut config: NetConfig) -> NetConfig {
    let tx = &mut config.limits.tx;
    tx.peer_messages = PEER_TXS;
    for rate in [&mut tx.peer_messages, &mut tx.peer_bytes] {
        *rate = Rate { per: rate.per * 10_000, ..*rate };
    }
    config
}

/// Three peers, each within its limit, send more together than the host may forward.
#[test]
fn forwarding_stays_within_the_rate_limit_of_the_neighbour() {
    let host = TestPeer::start(without_refill(without_proof(1)));
    let neighbour = TestPeer::connect(without_refill(without_proof(2)), &host);
    let txs_per_peer = u64::from(PEER_TXS.for_sender().burst);
    let mut sent = 0.0;
    for guest in 0..3 {
        let node =
            TestPeer::connect(without_refill(unstaked(50 + guest, TestTransport::Quic)), &host);
        for number in 0..txs_per_peer {
            let seed = 100 + u8::try_from(number % 120).unwrap();
            let nonce = u64::from(guest) * txs_per_peer + number;
            publish_bundle(&node, bundle(&[transfer(seed, nonce)]));
            sent += 1.0;
            // Gossipsub drops messages that have waited for two seconds, so send few at once.
            if (number + 1) % 40 == 0 {
                let labels = [("topic", "tx"), ("direction", "in")];
                host.wait_count("p2p_messages_total", &labels, sent);
            }
        }
    }
    host.wait_metric("p2p_rate_limited_total", &[("scope", "forward")], |count| count > 0.0);
    // Messages of a connection stay in order, so all forwarded ones arrive before this vote.
    let last = vote(3, 9, 0, b"last");
    host.broadcast_vote(&last);
    let mut neighbour = neighbour;
    assert_eq!(neighbour.next_vote(), last.message);
    let row = neighbour.handle.view().peers[0].clone();
    assert_eq!((row.rate_limited, row.standing), (0, "open"));
}

/// A peer replays a transaction of another signer each time the host has forgotten it. The signer,
/// whose limit is two transactions, can still send its second one.
#[test]
fn replays_do_not_use_up_the_rate_limit_of_their_signer() {
    let clock = Clock::manual();
    let mut host_config = config(1, TestTransport::Quic);
    host_config.clock = clock.clone();
    host_config.limits.tx.signer_messages =
        Rate { count: 1, per: Duration::from_secs(1_000_000), burst: 2 };
    let mut host = TestPeer::start(host_config);
    let guest = TestPeer::connect(unstaked(50, TestTransport::Quic), &host);
    let mut repeated = 0;
    for filler in 0..20 {
        publish_bundle(&guest, bundle(&[transfer(100, 0), transfer(101 + filler, 0)]));
        while next_tx(&mut host) != (101 + filler, 0) {
            repeated += 1;
        }
        clock.advance(Duration::from_secs(61));
    }
    assert!(repeated > 2, "the replays outnumber the signer's limit");
    publish_bundle(&guest, bundle(&[transfer(100, 1)]));
    while next_tx(&mut host) != (100, 1) {}
}
