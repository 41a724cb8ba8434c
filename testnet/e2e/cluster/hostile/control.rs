//! Attacks with gossipsub RPCs that a node cannot decode. [`super::floods`] sends well-formed ones.

use libp2p::StreamProtocol;
use palisade_net::Topic;
use palisade_net_fixtures::raw::{RawPeer, RawReply, frame, hello};
use palisade_net_fixtures::support::block_on;

use super::honest::HonestNet;
use super::rpc::{graft, ihave, rpc, topic_name, varint};

/// Completes the handshake with the first node, then sends each item on its own gossip stream.
fn send_gossip(net: &HonestNet, from: &str, streams: Vec<Vec<u8>>) {
    let from = format!("/ip4/{from}/udp/0/quic-v1").parse().unwrap();
    block_on(async {
        let protocol = StreamProtocol::new("/meshsub/1.1.0");
        let connected = RawPeer::dial(net.quic_address(), Some(from), protocol).await;
        let mut raw = connected.expect("connects");
        let answered = raw.send_hello(frame(&hello())).await;
        assert!(matches!(answered, RawReply::Answered(_)), "{answered:?}");
        for bytes in streams {
            // Gossip streams have no response. They end when the other side closes them.
            let reply = tokio::time::timeout(std::time::Duration::from_secs(1), raw.request(bytes));
            if let Ok(RawReply::Disconnected) = reply.await {
                return;
            }
        }
    });
}

/// Sends invalid bytes, a huge length prefix, an IHAVE with a hundred thousand IDs, and a GRAFT
/// with a topic name of 17 KiB.
#[test]
fn malformed_and_oversized_rpcs_do_no_harm() {
    let net = HonestNet::start();
    let ids: Vec<_> = (0..100_000_u32).map(|id| id.to_be_bytes().to_vec()).collect();
    let huge_ihave = rpc(&ihave(&topic_name(Topic::Consensus), &ids));
    let huge_graft = rpc(&graft(&"x".repeat(17 << 10)));
    let streams = vec![vec![0xff; 4_096], varint(usize::MAX >> 1), huge_ihave, huge_graft];
    send_gossip(&net, "127.185.1.1", streams);
    net.check_unharmed();
}
