//! Nodes find each other by passing on signed address records (`PeerRecord`). Goal: a node cannot
//! announce the record of another node as its own, replay old records, or fill address books with
//! addresses that must not be dialled.

use std::net::Ipv4Addr;

use palisade_net::{Clock, KnownPeer, PeerRecord, RequestProtocol};
use palisade_net_fixtures::raw::{RawPeer, RawReply, peers_request, record};
use palisade_net_fixtures::support::{TestPeer, TestTransport, block_on, chain, config};
use palisade_net_fixtures::world::FakeBackend;
use palisade_protocol::digest::{ChainId, sha256};
use palisade_protocol::keys::SecretKey;

const HOUR_MS: u64 = 3_600_000;

/// The record of a node that does not exist.
pub(crate) fn fake_record(chain: &ChainId, port: u16) -> Vec<u8> {
    let key = SecretKey::from_bytes(sha256(&port.to_be_bytes()).as_bytes()).unwrap();
    let now_ms = Clock::system().unix_ms();
    record(&key, chain, now_ms, (Ipv4Addr::LOCALHOST, port))
}

/// The address book entry of a peer that is known only from this record.
pub(crate) fn known_peer(record: &[u8]) -> KnownPeer {
    let record = PeerRecord::from_bytes(record).unwrap();
    let peer = record.peer();
    let source = Ipv4Addr::LOCALHOST.into();
    KnownPeer { peer, addresses: Vec::new(), record: Some(record), source, is_anchor: false }
}

fn contains(answer: &[u8], part: &[u8]) -> bool {
    answer.windows(part.len()).any(|window| window == part)
}

/// One peer announces a series of records to the host. After each, a second peer asks the host for
/// the record of the first.
#[test]
fn only_the_latest_valid_record_is_passed_on() {
    let mut host = config(1, TestTransport::Quic);
    host.allow_private = true;
    let host = TestPeer::start(host);
    let now_ms = Clock::system().unix_ms();
    block_on(async {
        let connect = || RawPeer::handshaked(host.address(), RequestProtocol::Peers);
        let mut peer = connect().await;
        let mut other = connect().await;
        let key = peer.node_key();
        let record_at = |issued_ms, port| {
            let address = (Ipv4Addr::LOCALHOST, port);
            record(&key, &chain(), issued_ms, address)
        };
        let first = record_at(now_ms, 3);
        let latest = record_at(now_ms + 1, 5);
        for (name, announced, expected) in [
            ("expired", record_at(now_ms - 25 * HOUR_MS, 1), None),
            ("from the future", record_at(now_ms + HOUR_MS, 2), None),
            ("valid", first.clone(), Some(&first)),
            ("replayed", record_at(now_ms - 1, 4), Some(&first)),
            ("later", latest.clone(), Some(&latest)),
        ] {
            let reply = peer.request(peers_request(&key.public(), Some(&announced))).await;
            assert!(matches!(reply, RawReply::Answered(_)), "{name}");
            let RawReply::Answered(answer) =
                other.request(peers_request(&key.public(), None)).await
            else {
                panic!("{name}: no answer");
            };
            let is_known = contains(&answer, key.public().as_bytes());
            assert_eq!(is_known, expected.is_some(), "{name}");
            assert!(expected.is_none_or(|record| contains(&answer, record)), "{name}");
        }
        let other_chain = ChainId::of_genesis(b"elsewhere");
        let address = (Ipv4Addr::LOCALHOST, 6);
        let forged = record(&key, &other_chain, now_ms + 2, address);
        let foreign = record_at(now_ms + 3, 7);
        let refused = [
            peer.request(peers_request(&key.public(), Some(&forged))).await,
            other.request(peers_request(&key.public(), Some(&foreign))).await,
        ];
        assert_eq!(refused, [RawReply::Failed, RawReply::Failed]);
    });
    let labels = [("protocol", "peers"), ("outcome", "broken")];
    host.wait_count("p2p_requests_total", &labels, 2.0);
}

/// Connects a node to a hostile peer that serves fake records signed for `chain`, and waits for a
/// `peers` request with this `outcome`. Returns the number of peers that the node has stored, which
/// includes the hostile peer.
fn peers_known_after(chain: &ChainId, allow_private: bool, outcome: &str) -> usize {
    let peers = (1..=1_000).map(|port| known_peer(&fake_record(chain, port)));
    let mut hostile = config(2, TestTransport::Quic);
    hostile.allow_private = true;
    let hostile = TestPeer::start_in(hostile, FakeBackend::that_knows(peers));

    let mut victim = config(1, TestTransport::Quic);
    victim.allow_private = allow_private;
    let victim = TestPeer::join(victim, &hostile);
    let labels = [("protocol", "peers"), ("outcome", outcome)];
    victim.wait_metric("p2p_requests_total", &labels, |count| count >= 1.0);
    victim.stop().known.lock().len()
}

#[test]
fn private_addresses_are_not_stored() {
    assert_eq!(peers_known_after(&chain(), false, "ok"), 1);
}

#[test]
fn forged_records_are_not_stored() {
    let other_chain = ChainId::of_genesis(b"elsewhere");
    assert_eq!(peers_known_after(&other_chain, true, "broken"), 1);
}
