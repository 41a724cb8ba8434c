//! Attacks on the limits of pending and established peer connections. Attackers bind to different
//! addresses in 127.0.0.0/8 to appear as many hosts and subnets.

use std::net::{Ipv4Addr, SocketAddr};

use libp2p::StreamProtocol;
use palisade_net_fixtures::raw::{RawPeer, RawReply, frame, hello};
use palisade_net_fixtures::support::{block_on, poll};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

use super::honest::{HonestNet, socket_addr};

const REFUSED_METRIC: &str = "p2p_connections_refused_total";

/// Number of connections that alice has refused because of limits per address.
fn refused_by_address_limit(net: &HonestNet) -> f64 {
    net.metric("alice", REFUSED_METRIC, &[("reason", "ip_guard")])
}

/// Opens a TCP connection from a given address; `None` if it is refused.
async fn connect(from: Ipv4Addr, to: SocketAddr) -> Option<TcpStream> {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((from, 0).into()).unwrap();
    socket.connect(to).await.ok()
}

/// Of two hundred sockets, half send nothing and half send one byte at a time. New peers can still
/// connect, and every socket is closed.
#[test]
fn silent_and_slow_sockets_are_closed() {
    let net = HonestNet::start();
    let target = socket_addr(&net.tcp_address());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let sockets: Vec<_> = (0..200u8)
        .map(|number| {
            let from = Ipv4Addr::new(127, 180, number % 20, 1);
            runtime.spawn(async move {
                let Some(mut socket) = connect(from, target).await else {
                    return;
                };
                let mut buffer = [0; 64];
                loop {
                    let interval = std::time::Duration::from_secs(1);
                    match tokio::time::timeout(interval, socket.read(&mut buffer)).await {
                        Ok(Ok(0) | Err(_)) => return,
                        Ok(Ok(_)) => {}
                        // After each second without data, even sockets stay silent and odd ones
                        // send a byte. 0x13 is the first byte of a multistream-select header.
                        Err(_) if number % 2 == 0 => {}
                        Err(_) if socket.write_all(&[0x13]).await.is_err() => return,
                        Err(_) => {}
                    }
                }
            })
        })
        .collect();
    let newcomers = [(60, "127.181.1.1"), (61, "127.181.2.1")].map(|(seed, from)| {
        // New peers connect while the silent sockets are still open.
        net.connect_peer(seed, from)
    });
    net.check_unharmed();
    poll("all closed", || sockets.iter().all(|socket| socket.is_finished()));
    // `gave_way` counts the connections that were evicted in favour of new ones.
    net.wait_metric(REFUSED_METRIC, &[("reason", "gave_way")], |count| count >= 1.0);
    drop(newcomers);
}

/// Of sixteen identities at four addresses of one subnet, at most eight get a connection.
#[test]
fn connections_from_one_subnet_are_limited() {
    let net = HonestNet::start();
    let before = refused_by_address_limit(&net);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut connections = Vec::new();
    for host in [1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 2, 3, 3, 4, 4] {
        let from = format!("/ip4/127.182.1.{host}/udp/0/quic-v1").parse().unwrap();
        runtime.block_on(async {
            let connected =
                RawPeer::dial(net.quic_address(), Some(from), StreamProtocol::new("/nothing"));
            let Some(mut raw) = connected.await else {
                return;
            };
            // Without a handshake, the connection would be closed after five seconds.
            if let RawReply::Answered(_) = raw.send_hello(frame(&hello())).await {
                connections.push(raw);
            }
        });
    }
    assert!(connections.len() <= 8, "{} got in", connections.len());
    poll("refused", || refused_by_address_limit(&net) >= before + 8.0);
    net.check_unharmed();
}

/// Connects fifty times and disconnects immediately.
#[test]
fn rapid_reconnects_are_refused() {
    let net = HonestNet::start();
    let target = socket_addr(&net.tcp_address());
    let before = refused_by_address_limit(&net);
    block_on(async {
        for _ in 0..50 {
            drop(connect(Ipv4Addr::new(127, 183, 1, 1), target).await);
        }
    });
    // The limit allows ten at once, then one every two seconds.
    poll("refused", || refused_by_address_limit(&net) > before);
    net.check_unharmed();
}

/// 62 identities, each from its own subnet, use up the connection slots of the first validator. A
/// restarted validator can still reconnect.
#[test]
fn a_validator_reconnects_despite_throwaway_identities() {
    let net = HonestNet::start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut connections = Vec::new();
    for number in 0..62 {
        let from = format!("/ip4/127.{}.1.1/udp/0/quic-v1", 100 + number);
        runtime.block_on(async {
            let from = Some(from.parse().unwrap());
            let connected =
                RawPeer::dial(net.quic_address(), from, StreamProtocol::new("/nothing")).await;
            if let Some(mut raw) = connected {
                raw.send_hello(frame(&hello())).await;
                connections.push(raw);
            }
        });
    }
    net.cluster.testnet("fault", &["restart", "bob"]);
    net.cluster.wait("all(signing, validators)");
    net.wait_for_connections();
    net.check_unharmed();
    drop(connections);
}
