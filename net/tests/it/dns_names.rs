//! Goal: a static peer with a DNS name is found again after its IP address has changed. Method: a
//! DNS server on loopback, whose answer changes.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;

use palisade_net::{Multiaddr, PeerStore as _};
use palisade_net_fixtures::name_server;
use palisade_net_fixtures::support::{TestPeer, TestTransport, config};
use parking_lot::Mutex;

const OLD_IP: Ipv4Addr = Ipv4Addr::new(127, 94, 0, 1);
const NEW_IP: Ipv4Addr = Ipv4Addr::new(127, 94, 0, 2);

#[test]
fn names_are_resolved_anew_for_each_dial() {
    let ip = Arc::new(Mutex::new(OLD_IP));
    let free_address = UdpSocket::bind((OLD_IP, 0)).unwrap().local_addr().unwrap();
    let port = free_address.port();
    let start_host = |ip: Ipv4Addr| {
        let mut host = config(1, TestTransport::Quic);
        host.listen = vec![format!("/ip4/{ip}/udp/{port}/quic-v1").parse().unwrap()];
        TestPeer::start(host)
    };
    let host = start_host(OLD_IP);
    let mut guest = config(2, TestTransport::Quic);
    let name: Multiaddr =
        format!("/dns4/boot.palisade.example/udp/{port}/quic-v1").parse().unwrap();
    guest.static_peers = vec![name.with_p2p(host.handle.peer_id()).unwrap()];
    let server = UdpSocket::bind("127.0.0.1:0").unwrap();
    guest.name_server = Some(server.local_addr().unwrap());
    let current = Arc::clone(&ip);
    name_server::start(server, move || *current.lock());
    let guest = TestPeer::start(guest);
    let wait_for_host_at = |ip: Ipv4Addr| {
        guest.wait("the host", |view| {
            let mut peers = view.peers.iter();
            peers.any(|row| row.address.to_string().contains(&ip.to_string()))
        });
    };
    wait_for_host_at(OLD_IP);

    host.stop();
    *ip.lock() = NEW_IP;
    let _host = start_host(NEW_IP);
    wait_for_host_at(NEW_IP);
}

#[test]
fn a_node_announces_the_address_of_its_name() {
    let mut host = config(1, TestTransport::Quic);
    host.allow_private = true;
    let host = TestPeer::start(host);
    let mut guest = config(2, TestTransport::Quic);
    guest.allow_private = true;
    guest.announce = Some(vec!["/dns4/guest.palisade.example/tcp/8640".parse().unwrap()]);
    let server = UdpSocket::bind("127.0.0.1:0").unwrap();
    guest.name_server = Some(server.local_addr().unwrap());
    name_server::start(server, || NEW_IP);
    let _guest = TestPeer::connect(guest, &host);

    // The host stores a validator's addresses while it runs, so that a backup has them.
    let expected: Multiaddr = format!("/ip4/{NEW_IP}/tcp/8640").parse().unwrap();
    host.wait("the guest's address is stored", |_| {
        let known = host.world.load_peers().unwrap();
        known.iter().any(|peer| peer.announced(true).contains(&expected))
    });
}
