//! Goal: nodes that know one bootnode find all other nodes, and reconnect after the bootnode has
//! failed or their addresses have changed. Method: each node has its own loopback address, and each
//! test its own /24 network.

use std::net::IpAddr;
use std::sync::Arc;

use palisade_net::{Direction, Multiaddr, NetConfig, Role};
use palisade_net_fixtures::support::{TestPeer, TestTransport, config};
use palisade_net_fixtures::world::FakeBackend;

/// Configuration of node `seed`, which announces that it listens on `127.95.{network}.{host}`.
fn node_config(seed: u8, network: u8, host: u8, static_peers: Vec<Multiaddr>) -> NetConfig {
    let mut config = config(seed, TestTransport::Quic);
    config.allow_private = true;
    let address = format!("/ip4/127.95.{network}.{host}/udp/0/quic-v1");
    config.listen = vec![address.parse().unwrap()];
    let hosts = (0..=u8::MAX).map(|host| IpAddr::from([127, 95, network, host]));
    config.ip_exempt.extend(hosts);
    config.static_peers = static_peers;
    config
}

/// Starts `count` nodes and waits until all are connected. Node 1 is the bootnode, and the others
/// know only its address.
fn start_all(network: u8, count: u8) -> Vec<TestPeer> {
    let mut nodes = vec![TestPeer::start(node_config(1, network, 1, Vec::new()))];
    let bootnode = nodes[0].address();
    for seed in 2..=count {
        let config = node_config(seed, network, seed, vec![bootnode.clone()]);
        nodes.push(TestPeer::start(config));
    }
    assert_all_connected(&nodes);
    nodes
}

fn assert_all_connected(nodes: &[TestPeer]) {
    for node in nodes {
        node.wait_for_peers(nodes.len() - 1);
    }
}

/// The address that a node listens on, without its peer id.
fn listen_address(node: &TestPeer) -> Multiaddr {
    node.handle.view().listening[0].clone()
}

#[test]
fn a_newcomer_reaches_all_nodes_through_one_bootnode() {
    let mut nodes = start_all(1, 4);
    let newcomer = node_config(5, 1, 5, vec![nodes[0].address()]);
    nodes.push(TestPeer::start(newcomer));
    assert_all_connected(&nodes);
}

/// The bootnode does not start again, and all others restart at the same time.
#[test]
fn nodes_restart_without_their_bootnode() {
    let mut nodes = start_all(2, 4);
    let bootnode = nodes[0].address();
    nodes.remove(0).stop();
    let stopped: Vec<(Multiaddr, Arc<FakeBackend>)> =
        nodes.into_iter().map(|node| (listen_address(&node), node.stop())).collect();
    let mut restarted = Vec::new();
    for (seed, (address, world)) in (2..).zip(stopped) {
        let mut config = node_config(seed, 2, seed, vec![bootnode.clone()]);
        config.listen = vec![address];
        restarted.push(TestPeer::start_in(config, world));
    }
    assert_all_connected(&restarted);
}

/// The nodes restart at new addresses one after the other, the bootnode first.
#[test]
fn nodes_reconnect_after_all_addresses_have_changed() {
    let mut nodes = start_all(3, 4);
    let bootnode = nodes[0].address();
    for seed in 1..=4 {
        let world = nodes.remove(0).stop();
        let moved = node_config(seed, 3, 10 + seed, vec![bootnode.clone()]);
        nodes.push(TestPeer::start_in(moved, world));
        assert_all_connected(&nodes);
    }
}

/// A full node that dials only the bootnode restarts with another address and without its files.
/// Another node then connects to it at this address.
#[test]
fn a_moved_node_is_dialled_at_its_new_address() {
    let bootnode = TestPeer::start(node_config(1, 4, 1, Vec::new()));
    let full_node = |seed, host| {
        let mut config = node_config(seed, 4, host, vec![bootnode.address()]);
        config.role = Role::Full;
        config.proof = None;
        config
    };
    let host = TestPeer::start(full_node(20, 20));
    for last_octet in [21, 22] {
        let mut guest = full_node(21, last_octet);
        // The guest announces a private address, but dials none except that of the bootnode.
        let socket = std::net::UdpSocket::bind(format!("127.95.4.{last_octet}:0"));
        let port = socket.unwrap().local_addr().unwrap().port();
        guest.listen =
            vec![format!("/ip4/127.95.4.{last_octet}/udp/{port}/quic-v1").parse().unwrap()];
        guest.announce = Some(guest.listen.clone());
        guest.allow_private = false;
        let guest = TestPeer::start(guest);
        let peer = guest.handle.peer_id();
        let address = listen_address(&guest).to_string();
        host.wait("the guest is dialled", |view| {
            view.peers.iter().any(|row| {
                let is_there = row.address.to_string().starts_with(&address);
                row.peer == peer && row.direction == Direction::Outbound && is_there
            })
        });
        guest.stop();
    }
}
