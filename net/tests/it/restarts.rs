//! Goal: gossip with a peer works again at once after that peer has crashed and restarted. Method:
//! the peer's first instance connects to a host through a relay. The test cuts the relay, so the
//! host considers the QUIC connection alive for half a minute. The second instance has the same key
//! and dials the host directly.

use std::time::Duration;

use palisade_net::{Clock, Multiaddr, NetConfig, Topic};
use palisade_net_fixtures::support::{TestPeer, TestTransport, WAIT_TIMEOUT, config, vote};

use crate::relay::{RecordingRelay, socket_address};

/// Shorter than the timeout of a dead connection, half a minute, after which gossip would recover
/// anyway.
const BEFORE_CONNECTION_TIMES_OUT: Duration = Duration::from_secs(20);
/// Gossip with a peer works once it has subscribed to this many topics.
const TOPIC_COUNT: usize = Topic::ALL.len();

/// Nodes reconnect to validators whose gossip has stopped for `silence_window`. That would hide a
/// fault in these tests, so the window is set longer than any test runs.
fn without_silence_check(mut config: NetConfig) -> NetConfig {
    config.silence_window = WAIT_TIMEOUT * 10;
    config
}

/// The address of a node through a relay that can be cut.
pub(crate) fn relayed_address(relay: &RecordingRelay, node: &TestPeer) -> Multiaddr {
    let port = relay.udp(socket_address(&node.address())).port();
    let address: Multiaddr = format!("/ip4/127.0.0.1/udp/{port}/quic-v1").parse().unwrap();
    address.with_p2p(node.handle.peer_id()).unwrap()
}

/// Configuration of a peer that dials its host through a relay.
fn guest_via_relay(relay: &RecordingRelay, host: &TestPeer) -> NetConfig {
    let mut guest = without_silence_check(config(2, TestTransport::Quic));
    guest.static_peers = vec![relayed_address(relay, host)];
    guest
}

/// The two connections open within one second. The host must recognize the restart, and not treat
/// them as simultaneous dials of both sides.
#[test]
fn gossip_works_after_a_restart_within_a_second() {
    restart_within_a_second();
}

/// Returns the time from the crash until gossip works again.
fn restart_within_a_second() -> Duration {
    let mut host = TestPeer::start(without_silence_check(config(1, TestTransport::Quic)));
    let relay = RecordingRelay::new();
    let guest = guest_via_relay(&relay, &host);
    let first = TestPeer::start(guest.clone());
    host.wait("the handshake", |view| view.peers.iter().any(|row| row.topics == TOPIC_COUNT));
    drop(relay);
    drop(first);
    let since_crash = Clock::system();

    let mut second = TestPeer::join(guest, &host);
    let subscribed =
        |view: &palisade_net::NetworkView| view.peers.iter().any(|row| row.topics == TOPIC_COUNT);
    second.wait("the host's subscriptions", subscribed);
    let has_one_subscribed_peer = |view: &palisade_net::NetworkView| {
        view.peers.len() == 1 && view.peers[0].topics == TOPIC_COUNT
    };
    host.wait("one peer after the handshake", has_one_subscribed_peer);
    let guest_vote = vote(2, 7, 0, b"back");
    second.broadcast_vote(&guest_vote);
    assert_eq!(host.next_vote().height.0, 7);
    let host_vote = vote(1, 8, 0, b"welcome");
    host.broadcast_vote(&host_vote);
    assert_eq!(second.next_vote().height.0, 8);
    since_crash.now()
}

/// The host dials a peer, which crashes, restarts and dials the host.
/// Returns the time from the crash until gossip works again.
fn restart_dialled_peer() -> Duration {
    let relay = RecordingRelay::new();
    let guest = without_silence_check(config(2, TestTransport::Quic));
    let first = TestPeer::start(guest.clone());
    let mut host = without_silence_check(config(1, TestTransport::Quic));
    host.static_peers = vec![relayed_address(&relay, &first)];
    let host = TestPeer::start(host);
    host.wait_for_peers(1);
    drop(relay);
    drop(first);
    let since_crash = Clock::system();

    let second = TestPeer::join(guest, &host);
    second.wait("the host's subscriptions", |view| {
        view.peers.iter().any(|row| row.topics == TOPIC_COUNT)
    });
    since_crash.now()
}

/// The host then has an outbound and an inbound connection, as after simultaneous dials.
#[test]
fn a_dialled_peer_reconnects_after_a_restart() {
    restart_dialled_peer();
}

#[test]
#[ignore = "speed: gossip works again within 20 s"]
fn speed_gossip_does_not_wait_for_the_old_connection_to_time_out() {
    let times = [restart_within_a_second(), restart_dialled_peer()];
    assert!(times.iter().all(|took| *took < BEFORE_CONNECTION_TIMES_OUT), "{times:?}");
}
