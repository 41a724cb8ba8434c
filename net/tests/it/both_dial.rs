//! Goal: gossip works in both directions between two nodes that dial each other at the same time.
//! Method: the addresses are chosen before the nodes start, so that each has the other as a static
//! peer. The test repeats the race five times.

use palisade_net::{Multiaddr, NetConfig};
use palisade_net_fixtures::support::{TestPeer, TestTransport, config, node_key, vote};

/// A QUIC address with a free port, on a loopback IP that only this node and attempt use.
fn address(seed: u8, attempt: u8) -> Multiaddr {
    let host = format!("127.92.{attempt}.{seed}");
    let socket = std::net::UdpSocket::bind((host.as_str(), 0)).unwrap();
    let port = socket.local_addr().unwrap().port();
    format!("/ip4/{host}/udp/{port}/quic-v1").parse().unwrap()
}

/// The configuration of node `seed`, which has node `peer_seed` as a static peer.
fn node_config(
    seed: u8,
    own_address: &Multiaddr,
    peer_seed: u8,
    peer_address: &Multiaddr,
) -> NetConfig {
    let mut config = config(seed, TestTransport::Quic);
    config.listen = vec![own_address.clone()];
    let peer = node_key(peer_seed).peer_id();
    config.static_peers = vec![peer_address.clone().with_p2p(peer).unwrap()];
    config
}

#[test]
fn simultaneous_dials_lose_no_subscription() {
    for attempt in 1..=5 {
        let a = address(1, attempt);
        let b = address(2, attempt);
        let configs = [node_config(1, &a, 2, &b), node_config(2, &b, 1, &a)];
        let starting = configs.map(|config| std::thread::spawn(move || TestPeer::start(config)));
        let [mut one, mut two] = starting.map(|thread| thread.join().unwrap());
        one.wait_for_peers(1);
        two.wait_for_peers(1);
        one.broadcast_vote(&vote(1, 5, 0, b"x"));
        two.broadcast_vote(&vote(2, 5, 0, b"x"));
        assert_eq!(two.next_vote().height.0, 5);
        assert_eq!(one.next_vote().height.0, 5);
        assert_eq!(one.metric("p2p_validator_disconnects_total", &[]), 0.0);
    }
}
