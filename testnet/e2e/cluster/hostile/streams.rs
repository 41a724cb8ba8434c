//! Attacks of peers that have completed the handshake: request floods, truncated requests, never
//! reading, and false claims about their height.

use libp2p::{Multiaddr, StreamProtocol};
use palisade_net::{RequestProtocol, Topic};
use palisade_net_fixtures::raw::{RawPeer, RawReply, frame, hello};
use palisade_net_fixtures::support::{block_on, chain, vote};

use super::honest::HonestNet;

fn source_address(ip: &str) -> Option<Multiaddr> {
    Some(format!("/ip4/{ip}/udp/0/quic-v1").parse().unwrap())
}

fn protocol(kind: RequestProtocol) -> StreamProtocol {
    let prefix: String = chain().to_string().chars().take(8).collect();
    StreamProtocol::try_from_owned(format!("/palisade/{prefix}/{}/1", kind.name())).unwrap()
}

/// Sends up to ten thousand requests over one connection, a hundred at once: more would fail in the
/// attacker, which has only so many streams.
#[test]
fn a_request_flood_gets_the_peer_disconnected() {
    let net = HonestNet::start();
    block_on(async {
        let address = net.quic_address();
        let connected = RawPeer::dial(
            address,
            source_address("127.186.1.1"),
            protocol(RequestProtocol::Status),
        )
        .await;
        let mut raw = connected.expect("connects");
        raw.send_hello(frame(&hello())).await;
        for _ in 0..100 {
            raw.send_requests(100, &frame(&[0; 49]));
            for _ in 0..100 {
                if raw.next_reply().await == RawReply::Disconnected {
                    return;
                }
            }
        }
        panic!("the peer is still connected");
    });
    net.check_unharmed();
}

/// On six request protocols, sends a length prefix of 32 bytes followed by only three bytes.
#[test]
fn truncated_requests_fail() {
    let net = HonestNet::start();
    let kinds = [
        RequestProtocol::Voteset,
        RequestProtocol::Block,
        RequestProtocol::Sync,
        RequestProtocol::Blob,
        RequestProtocol::Peers,
        RequestProtocol::Snapshot,
    ];
    for (n, kind) in kinds.into_iter().enumerate() {
        block_on(async {
            let address = net.quic_address();
            // Use a new address each time: connections per host are limited, and the node may not
            // have noticed yet that the previous one is closed.
            let source = source_address(&format!("127.186.2.{}", n + 1));
            let connected = RawPeer::dial(address, source, protocol(kind)).await;
            let mut raw = connected.expect("connects");
            raw.send_hello(frame(&hello())).await;
            assert_eq!(raw.request(vec![0, 0, 0, 32, 1, 2, 3]).await, RawReply::Failed);
        });
    }
    net.check_unharmed();
}

/// Completes the handshake and then stops polling its swarm, so it reads no more messages.
#[test]
fn a_peer_that_never_reads_does_no_harm() {
    let net = HonestNet::start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let meshsub = StreamProtocol::new("/meshsub/1.1.0");
    let mut raw = runtime
        .block_on(RawPeer::dial(net.quic_address(), source_address("127.186.3.1"), meshsub))
        .expect("connects");
    runtime.block_on(raw.send_hello(frame(&hello())));
    for _ in 0..3 {
        net.check_unharmed();
    }
    drop(raw);
}

/// Claims a height far ahead of all others, without having its blocks.
#[test]
fn a_false_height_claim_does_no_harm() {
    let net = HonestNet::start();
    let mut claim = hello();
    // In the handshake message, the height follows the version, chain id, instance id and role.
    claim[2 + 32 + 8 + 1..][..8].copy_from_slice(&(1u64 << 63).to_be_bytes());
    block_on(async {
        let address = net.quic_address();
        let connected =
            RawPeer::dial(address, source_address("127.186.4.1"), protocol(RequestProtocol::Sync))
                .await;
        let mut raw = connected.expect("connects");
        let answered = raw.send_hello(frame(&claim)).await;
        assert!(matches!(answered, RawReply::Answered(_)), "{answered:?}");
    });
    net.check_unharmed();
    // A vote for a far-future height also claims that its sender is ahead.
    let attacker = net.connect_peer(73, "127.186.5.1");
    let future_vote = palisade_protocol::envelope::seal_vote(&vote(6, 1 << 63, 0, b"block"));
    attacker.handle.publish(Topic::Consensus, future_vote).unwrap();
    net.check_unharmed();
}
