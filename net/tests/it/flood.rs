//! Goal: a peer that floods a node is rate-limited and penalized, and consensus messages still
//! arrive. Method: a node with raised rate limits publishes well-formed transactions as fast as it
//! can.

use palisade_net::{CommandError, NetConfig, Rate, RateLimits, Topic};
use palisade_net_fixtures::support::{TestPeer, TestTransport, cluster_of, config, unstaked, vote};
use palisade_net_fixtures::transfers::transfer;
use palisade_protocol::units::Height;

/// Raises the rate limits for transactions, which an honest node also applies to its own messages.
fn with_raised_limits(mut config: NetConfig) -> NetConfig {
    let mut limits = RateLimits::default();
    limits.tx.peer_messages = limits.tx.peer_messages.times(1_000);
    limits.tx.peer_bytes = limits.tx.peer_bytes.times(100);
    config.limits = limits;
    config
}

/// A validator with limits that a flooder exceeds however slowly the test runs.
fn with_low_limits(seed: u8) -> NetConfig {
    let mut config = config(seed, TestTransport::Quic);
    config.limits.tx.peer_messages = Rate::per_second(100, 300);
    config.limits.tx.signer_messages = Rate::per_second(5, 20);
    config
}

/// Publishes transactions until `is_done` returns true or 20,000 have been sent.
fn flood(flooder: &TestPeer, mut is_done: impl FnMut() -> bool) {
    for nonce in 0..20_000 {
        if nonce % 64 == 0 && is_done() {
            return;
        }
        let bytes = transfer(77, nonce);
        while flooder.handle.publish(Topic::Tx, bytes.clone()) == Err(CommandError::Stuck) {
            std::thread::yield_now();
        }
    }
}

#[test]
fn flooder_is_rate_limited_then_banned() {
    let host = TestPeer::start(with_low_limits(1));
    let flooder = TestPeer::join(with_raised_limits(unstaked(50, TestTransport::Quic)), &host);
    flooder.wait_for_peers(1);
    flood(&flooder, || !host.handle.view().bans.is_empty());
    let view = host.wait("banned", |view| !view.bans.is_empty());
    assert_eq!(view.bans[0].peer, flooder.handle.peer_id());
    assert_eq!(view.bans[0].reason, "overflow");
    host.wait("disconnected", |view| view.peers.is_empty());
    let limited = host.metric("p2p_rate_limited_total", &[("scope", "relayer")]);
    // The first 49 messages above the limit are not penalized. Each further one costs one point of
    // score, and a score of -20 leads to a short ban.
    assert!(limited >= 69.0, "only {limited} messages were rate-limited before the ban");
    host.wait_count("p2p_bans_total", &[("reason", "overflow")], 1.0);
    host.wait_count("p2p_banned_peers", &[], 1.0);
}

#[test]
fn a_validator_above_its_rate_limit_loses_only_the_excess() {
    let mut host = TestPeer::start(with_low_limits(1));
    let flooder = TestPeer::join(with_raised_limits(config(2, TestTransport::Quic)), &host);
    host.wait("the handshake", |view| view.peers.iter().any(|row| row.validator.is_some()));
    flooder.wait_for_peers(1);
    flood(&flooder, || {
        host.handle.view().peers.first().is_some_and(|row| row.rate_limited > 1_000)
    });
    let view = host
        .wait("rate-limited", |view| view.peers.first().is_some_and(|row| row.rate_limited > 0));
    assert!(view.bans.is_empty(), "the validator is not banned");
    assert_eq!((view.peers[0].score, view.peers[0].standing), (0.0, "open"));
    assert_eq!(host.metric("p2p_validator_penalties_total", &[]), 0.0);
    flooder.broadcast_vote(&vote(2, 9, 0, b"still here"));
    assert_eq!(host.next_vote().height, Height(9), "its votes still arrive");
}

#[test]
fn other_messages_arrive_during_a_flood() {
    let mut nodes = cluster_of(3, with_low_limits);
    let mut guest = with_raised_limits(unstaked(50, TestTransport::Quic));
    guest.static_peers = nodes.iter().map(TestPeer::address).collect();
    let flooder = TestPeer::start(guest);
    flooder.wait_for_peers(3);
    let all_banned =
        |nodes: &[TestPeer]| nodes.iter().all(|node| !node.handle.view().bans.is_empty());
    // Send at most one burst of votes, so that the signer's rate limit drops none of them.
    let burst = u64::from(RateLimits::default().consensus.signer_messages.burst);
    let mut height = 0;
    flood(&flooder, || {
        if height < burst {
            height += 1;
            nodes[0].broadcast_vote(&vote(1, height, 0, b"block"));
        }
        all_banned(&nodes)
    });
    for node in &mut nodes[1..] {
        node.wait("banned", |view| !view.bans.is_empty());
        let heights: std::collections::BTreeSet<u64> =
            (1..=height).map(|_| node.next_vote().height.0).collect();
        assert_eq!(heights.len() as u64, height, "every vote arrived");
        let view = node.handle.view();
        assert_eq!(view.bans.len(), 1, "no honest peer was banned");
        assert_eq!(view.bans[0].peer, flooder.handle.peer_id());
    }
}
