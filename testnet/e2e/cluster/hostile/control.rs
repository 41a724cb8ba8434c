//! Attacks with gossipsub control messages. The protobuf is encoded by hand, because libp2p would
//! not send such messages. Each test checks that the honest validators are unharmed.

use libp2p::StreamProtocol;
use palisade_net_fixtures::raw::{Raw, Reply, frame, hello};
use palisade_net_fixtures::support::{block_on, chain};

use super::honest::HonestNet;

// Field numbers of gossipsub's protobuf message `RPC`.
const SUBSCRIPTIONS: u8 = 1;
const CONTROL: u8 = 3;
// Field numbers of `ControlMessage`.
const IHAVE: u8 = 1;
const IWANT: u8 = 2;
const GRAFT: u8 = 3;
// Field numbers of `ControlIHave`, `ControlIWant`, `ControlGraft` and `SubOpts`.
const IHAVE_TOPIC: u8 = 1;
const IHAVE_IDS: u8 = 2;
const IWANT_IDS: u8 = 1;
const GRAFT_TOPIC: u8 = 1;
const SUBSCRIPTION_TOPIC: u8 = 2;

/// Encodes a length-delimited protobuf field (wire type 2).
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [vec![number << 3 | 2], varint(bytes.len()), bytes.to_vec()].concat()
}

fn varint(mut value: usize) -> Vec<u8> {
    let mut out = Vec::new();
    while value > 0x7f {
        out.push(u8::try_from(value & 0x7f).unwrap() | 0x80);
        value >>= 7;
    }
    out.push(u8::try_from(value).unwrap());
    out
}

/// Encodes a gossipsub RPC with its length prefix.
fn rpc(fields: &[u8]) -> Vec<u8> {
    [varint(fields.len()), fields.to_vec()].concat()
}

/// Encodes an RPC with one control message of this kind.
fn control_rpc(kind: u8, message: &[u8]) -> Vec<u8> {
    rpc(&field(CONTROL, &field(kind, message)))
}

fn consensus_topic() -> Vec<u8> {
    let prefix: String = chain().to_string().chars().take(8).collect();
    format!("/palisade/{prefix}/cons/1").into_bytes()
}

/// Completes the handshake with the first node, then sends each item on its own gossip stream.
fn send_gossip(net: &HonestNet, from: &str, streams: Vec<Vec<u8>>) {
    let from = format!("/ip4/{from}/udp/0/quic-v1").parse().unwrap();
    block_on(async {
        let protocol = StreamProtocol::new("/meshsub/1.1.0");
        let connected = Raw::dial(net.quic_address(), Some(from), protocol).await;
        let mut raw = connected.expect("connects");
        let answered = raw.send_hello(frame(&hello())).await;
        assert!(matches!(answered, Reply::Answered(_)), "{answered:?}");
        for bytes in streams {
            // Gossip streams have no response. They end when the other side closes them.
            let reply = tokio::time::timeout(std::time::Duration::from_secs(1), raw.request(bytes));
            if let Ok(Reply::Disconnected) = reply.await {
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
    let ids: Vec<u8> = (0..100_000u32).flat_map(|id| field(IHAVE_IDS, &id.to_be_bytes())).collect();
    let ihave = [field(IHAVE_TOPIC, &consensus_topic()), ids].concat();
    let huge_ihave = control_rpc(IHAVE, &ihave);
    let huge_graft = control_rpc(GRAFT, &field(GRAFT_TOPIC, &[b'x'; 17 << 10]));
    let streams = vec![vec![0xff; 4_096], varint(usize::MAX >> 1), huge_ihave, huge_graft];
    send_gossip(&net, "127.185.1.1", streams);
    net.check_unharmed();
}

/// Announces messages that it never delivers, and requests messages that do not exist.
#[test]
fn ihave_and_iwant_floods_do_no_harm() {
    let net = HonestNet::start();
    let ids = |from: u32| -> Vec<u8> {
        let ids = from..from + 1_000;
        ids.flat_map(|id| field(IHAVE_IDS, &[&id.to_be_bytes()[..], &[7; 16]].concat())).collect()
    };
    let ihaves: Vec<u8> = (0..10)
        .flat_map(|batch| {
            let ihave = [field(IHAVE_TOPIC, &consensus_topic()), ids(batch * 1_000)].concat();
            control_rpc(IHAVE, &ihave)
        })
        .collect();
    let unknown_ids: Vec<u8> = (0..1_000u32)
        .flat_map(|id| field(IWANT_IDS, &[&id.to_be_bytes()[..], &[7; 16]].concat()))
        .collect();
    let iwants: Vec<u8> = (0..50).flat_map(|_| control_rpc(IWANT, &unknown_ids)).collect();
    send_gossip(&net, "127.185.2.1", vec![ihaves, iwants]);
    net.check_unharmed();
}

/// Joins the mesh of a topic ten thousand times, and subscribes to a thousand unknown topics.
#[test]
fn graft_and_subscription_floods_do_no_harm() {
    let net = HonestNet::start();
    let graft = control_rpc(GRAFT, &field(GRAFT_TOPIC, &consensus_topic()));
    let grafts = graft.repeat(10_000);
    let topics: Vec<u8> = (0..1_000u32)
        .flat_map(|topic| {
            // Field 1 of a subscription is the varint `subscribe`, here set to true.
            let subscribe = vec![1 << 3, 1];
            let name = field(SUBSCRIPTION_TOPIC, topic.to_string().as_bytes());
            field(SUBSCRIPTIONS, &[subscribe, name].concat())
        })
        .collect();
    send_gossip(&net, "127.185.3.1", vec![grafts, rpc(&topics)]);
    net.check_unharmed();
}
