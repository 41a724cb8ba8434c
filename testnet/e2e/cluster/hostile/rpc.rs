//! Encodes gossipsub's protobuf messages by hand, because libp2p would not send what attackers do.
//! Most functions return one field of an [`rpc`]. The field numbers are those of
//! <https://github.com/libp2p/specs/tree/master/pubsub/gossipsub>.

use palisade_net::Topic;
use palisade_net_fixtures::support::chain;

/// The name of a topic on the wire.
pub(super) fn topic_name(topic: Topic) -> String {
    format!("/palisade/{}/{}/1", &chain().to_string()[..8], topic.name())
}

/// An RPC with its length prefix.
pub(super) fn rpc(fields: &[u8]) -> Vec<u8> {
    [&varint(fields.len()), fields].concat()
}

pub(super) fn subscribe(topic: &str) -> Vec<u8> {
    field(1, &[number_field(1, 1), field(2, topic.as_bytes())].concat())
}

pub(super) fn unsubscribe(topic: &str) -> Vec<u8> {
    field(1, &[number_field(1, 0), field(2, topic.as_bytes())].concat())
}

pub(super) fn publish(topic: &str, data: &[u8]) -> Vec<u8> {
    field(2, &[field(2, data), field(4, topic.as_bytes())].concat())
}

pub(super) fn ihave(topic: &str, ids: &[Vec<u8>]) -> Vec<u8> {
    control(1, &[field(1, topic.as_bytes()), repeated_field(2, ids)].concat())
}

pub(super) fn iwant(ids: &[Vec<u8>]) -> Vec<u8> {
    control(2, &repeated_field(1, ids))
}

pub(super) fn graft(topic: &str) -> Vec<u8> {
    control(3, &field(1, topic.as_bytes()))
}

pub(super) fn prune(topic: &str, backoff_seconds: usize) -> Vec<u8> {
    control(4, &[field(1, topic.as_bytes()), number_field(3, backoff_seconds)].concat())
}

pub(super) fn idontwant(ids: &[Vec<u8>]) -> Vec<u8> {
    control(5, &repeated_field(1, ids))
}

fn control(kind: u8, message: &[u8]) -> Vec<u8> {
    field(3, &field(kind, message))
}

/// A length-delimited field (wire type 2).
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2][..], &varint(bytes.len()), bytes].concat()
}

fn repeated_field(number: u8, items: &[Vec<u8>]) -> Vec<u8> {
    items.iter().map(|item| field(number, item)).collect::<Vec<_>>().concat()
}

/// An integer field (wire type 0).
fn number_field(number: u8, value: usize) -> Vec<u8> {
    [vec![number << 3], varint(value)].concat()
}

pub(super) fn varint(mut value: usize) -> Vec<u8> {
    let mut out = Vec::new();
    while value > 0x7f {
        out.push(u8::try_from(value & 0x7f).unwrap() | 0x80);
        value >>= 7;
    }
    out.push(u8::try_from(value).unwrap());
    out
}
