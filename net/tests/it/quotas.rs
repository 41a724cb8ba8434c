//! Goal: every gossip topic and request protocol has a rate limit, nodes enforce the limits of
//! requests, and they stay within the limits of their peers.

use std::time::Duration;

use palisade_net::{Clock, ConsensusEvent, NetConfig, Rate, RateLimits, RequestProtocol, Topic};
use palisade_net_fixtures::raw::{RawPeer, RawReply, frame, hello};
use palisade_net_fixtures::support::{TestPeer, TestTransport, block_on, config, config_at};
use palisade_protocol::units::{Height, Round};

/// A well-formed request of this protocol. Most consist of zeros of the right length.
pub(crate) fn request(protocol: RequestProtocol) -> Vec<u8> {
    frame(&match protocol {
        RequestProtocol::Hello => hello(),
        RequestProtocol::Status => vec![0; 49],
        RequestProtocol::Voteset => vec![0; 28],
        RequestProtocol::Repair => vec![0; 2],
        RequestProtocol::Block => vec![0; 32],
        RequestProtocol::Sync => vec![0; 8],
        RequestProtocol::Snapshot => vec![0; 12],
        RequestProtocol::Statements => vec![0; 17],
        RequestProtocol::Blob => vec![0; 41],
        RequestProtocol::Input => vec![0; 8],
        RequestProtocol::Output => vec![0; 73],
        // The length of a peer id (34), its identity multihash of 32 zeros, and a zero for "no
        // record".
        RequestProtocol::Peers => [vec![0; 7], vec![34, 0, 32], vec![0; 33]].concat(),
    })
}

/// Whether a rate neither blocks everything nor is practically unlimited.
fn is_real_limit(rate: Rate) -> bool {
    rate.count > 0 && rate.burst > 0 && !rate.per.is_zero() && rate.burst < 1 << 30
}

#[test]
fn every_topic_and_protocol_has_a_rate_limit() {
    let limits = RateLimits::default();
    for topic in Topic::ALL {
        let row = limits.topic(topic);
        assert!(is_real_limit(row.peer_messages), "{topic:?}");
        assert!(is_real_limit(row.peer_bytes), "{topic:?}");
        assert!(is_real_limit(row.signer_messages), "{topic:?}");
        assert!(limits.verify_share(topic) > 0, "{topic:?}");
        let largest = u32::try_from(palisade_net::PAYLOAD_BYTES_MAX).unwrap();
        assert!(row.peer_bytes.burst >= largest, "{topic:?}: a full frame must fit");
    }
    // One gossip message can bundle 64 transactions. They must fit into our sending limit,
    // which is lower than the limit of our peers.
    assert!(limits.tx.peer_messages.for_sender().burst >= 64);
    for protocol in RequestProtocol::ALL {
        let row = limits.protocol(protocol);
        assert!(is_real_limit(row.requests), "{protocol:?}");
        assert!(is_real_limit(row.response_bytes), "{protocol:?}");
        let largest = u32::try_from(protocol.response_bytes_max()).unwrap();
        assert!(row.response_bytes.burst >= largest, "{protocol:?}: an answer must fit");
        requests_above_the_burst_are_refused(protocol);
    }
}

/// After a burst of requests, further ones get no response.
fn requests_above_the_burst_are_refused(protocol: RequestProtocol) {
    let mut config = config(1, TestTransport::Quic);
    // On a slow host, the token bucket must not refill while the test empties it.
    for row in [
        &mut config.limits.hello,
        &mut config.limits.status,
        &mut config.limits.voteset,
        &mut config.limits.repair,
        &mut config.limits.block,
        &mut config.limits.sync,
        &mut config.limits.blob,
        &mut config.limits.peers,
        &mut config.limits.snapshot,
        &mut config.limits.statements,
        &mut config.limits.input,
        &mut config.limits.output,
    ] {
        row.requests = Rate { per: row.requests.per * 100_000, ..row.requests };
    }
    config.limits.input.requests.burst = 16;
    config.limits.output.requests.burst = 16;
    let burst = config.limits.protocol(protocol).requests.burst;
    let mut host = TestPeer::start(config);
    host.ignore_deliveries();
    block_on(async {
        let mut raw = RawPeer::handshaked(host.address(), protocol).await;
        for nth in 0..burst {
            let reply = raw.request(request(protocol)).await;
            assert!(matches!(reply, RawReply::Answered(_)), "{protocol:?}: {nth} of {burst}");
        }
        assert_eq!(raw.request(request(protocol)).await, RawReply::Failed, "{protocol:?}");
    });
    let labels = [("protocol", protocol.name()), ("outcome", "refused")];
    host.wait_count("p2p_requests_total", &labels, 1.0);
    host.wait_count("p2p_rate_limited_total", &[("scope", "request")], 1.0);
}

/// The configuration of a node that accepts five `voteset` requests from each peer, and then one an
/// hour.
fn with_low_limit(seed: u8) -> NetConfig {
    let mut config = config(seed, TestTransport::Quic);
    config.limits.voteset.requests = Rate { count: 1, per: Duration::from_secs(3_600), burst: 5 };
    config
}

/// Starts a host with [`with_low_limit`], and a connected validator with the configuration `guest`.
fn start_host_and_guest(guest: NetConfig) -> (TestPeer, TestPeer) {
    let host = TestPeer::start(with_low_limit(1));
    let guest = TestPeer::join(guest, &host);
    guest.wait_for_peers(1);
    host.wait("a validator", |view| view.peers.iter().any(|row| row.validator.is_some()));
    (host, guest)
}

/// Requests a round and waits until at least `count` requests have ended with this outcome.
fn request_round(guest: &TestPeer, round: u32, outcome: &str, count: f64) {
    guest.handle.exchange_votes(Height(5), Round(round)).unwrap();
    let labels = [("protocol", "voteset"), ("outcome", outcome)];
    guest.wait_metric("p2p_requests_total", &labels, |found| found >= count);
}

/// The host refuses the sixth request, but still accepts the validator's gossip: its standing stays
/// `open`.
#[test]
fn a_validator_with_too_many_requests_is_not_muted() {
    let (host, guest) = start_host_and_guest(config(2, TestTransport::Quic));
    for round in 0..5 {
        request_round(&guest, round, "ok", f64::from(round + 1));
    }
    request_round(&guest, 5, "failed", 1.0);
    let view = host.wait("the refused request is counted", |view| {
        view.peers.iter().any(|row| row.rate_limited > 0)
    });
    assert_eq!(view.peers[0].standing, "open");
}

/// The guest sends only four of the five requests that the host would accept. It queues sixteen
/// more, and the next one fails because the queue is full.
#[test]
fn vote_requests_stay_within_the_limit_of_the_peer() {
    let (host, guest) = start_host_and_guest(with_low_limit(2));
    for round in 0..4 {
        request_round(&guest, round, "ok", f64::from(round + 1));
    }
    for round in 4..20 {
        guest.handle.exchange_votes(Height(5), Round(round)).unwrap();
    }
    request_round(&guest, 20, "failed", 1.0);
    let refused = host.metric("p2p_rate_limited_total", &[("scope", "request")]);
    assert_eq!(refused, 0.0);
}

/// Requests that wait for the rate limit are sent in the order in which they were made.
#[test]
fn waiting_requests_keep_their_order() {
    let clock = Clock::manual();
    let mut guest = config(2, TestTransport::Quic);
    guest.clock = clock.clone();
    // The node sends four requests at once, and then one every 1.25 s of its clock.
    guest.limits.sync.requests = Rate::per_second(1, 5);
    let mut host = config(1, TestTransport::Quic);
    host.limits.sync.requests = host.limits.sync.requests.times(100);
    let host = TestPeer::start(host);
    let mut guest = TestPeer::join(guest, &host);
    guest.wait_for_peers(1);
    let peer = host.handle.peer_id();
    let next_height = |guest: &mut TestPeer| {
        guest.next("blocks", |event| match event {
            ConsensusEvent::DecidedBlocks { from, .. } => Some(from),
            _ => None,
        })
    };
    for height in (0..4).map(Height) {
        guest.handle.fetch_decided_blocks(peer, height).unwrap();
        assert_eq!(next_height(&mut guest), height);
    }
    for height in (4..12).map(Height) {
        guest.handle.fetch_decided_blocks(peer, height).unwrap();
    }
    for height in (4..12).map(Height) {
        clock.advance(Duration::from_millis(1_250));
        assert_eq!(next_height(&mut guest), height);
    }
}

/// The host has not yet seen the block that admits a peer, which sends at a validator's rate.
#[test]
fn a_validator_that_this_node_does_not_know_yet_is_not_penalized() {
    let clock = Clock::manual();
    let mut host = config_at(&clock, 1);
    host.limits.input.requests.burst = 10;
    let mut host = TestPeer::start(host);
    host.ignore_deliveries();
    block_on(async {
        let mut raw = RawPeer::handshaked(host.address(), RequestProtocol::Input).await;
        for _ in 0..100 {
            assert_ne!(raw.request(request(RequestProtocol::Input)).await, RawReply::Disconnected);
        }
    });
    assert_eq!(host.metric("p2p_rate_limited_total", &[("scope", "request")]), 90.0);
}
