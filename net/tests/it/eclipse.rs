//! Eclipse attack. Goal: an attacker with many peer ids at a few IP addresses cannot take all
//! connections of a node, the victim.

use std::time::Duration;

use libp2p::multiaddr::Protocol;
use palisade_net::{
    Clock, Direction, KnownPeer, Multiaddr, NetConfig, NetworkView, RequestProtocol, Role,
    ValidatorIdentity,
};
use palisade_net_fixtures::raw::{RawPeer, RawReply, frame, hello, list, protocol_name, record};
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, chain, config, member, node_secret, vote,
};
use palisade_net_fixtures::world::FakeBackend;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::units::Height;
use tokio::runtime::Runtime;

use crate::poisoned_records::{fake_record, known_peer};

/// The key seed of the honest validator's node.
const HONEST: u8 = 2;
/// Number of hostile peers, at three IP addresses.
const HOSTILE: u8 = 60;
/// Number of hostile peers that wait until the victim dials them. The others dial the victim.
const WAITING: u8 = 24;
/// Number of records of nonexistent nodes in a response. The sender's own record fills the last
/// place.
const FAKE_RECORDS: u16 = 31;
/// Number of peers that the victim dials: eight from its address book, and the bootnode.
const DIALLED: usize = 9;
/// Number of connections that the victim accepts: four from each IP address.
const ACCEPTED: usize = 12;

/// The address that a hostile peer listens on and connects from.
fn hostile_address(number: u8) -> Option<Multiaddr> {
    let address = format!("/ip4/127.96.{}.1/udp/0/quic-v1", number % 3);
    address.parse().ok()
}

/// The record of a node that listens at a QUIC address.
fn record_of(key: &SecretKey, address: &Multiaddr) -> Vec<u8> {
    let parts: Vec<Protocol<'_>> = address.iter().collect();
    let [Protocol::Ip4(ip), Protocol::Udp(port), ..] = parts.as_slice() else {
        panic!("{address}");
    };
    let now_ms = Clock::system().unix_ms();
    record(key, &chain(), now_ms, (*ip, *port))
}

/// Spawns a hostile peer that answers each `peers` request with its own record and fake ones.
/// Returns the entry that an address book has for this peer after a connection.
fn serve(runtime: &Runtime, number: u8, peer: RawPeer) -> KnownPeer {
    let address = peer.address();
    let own = record_of(&peer.node_key(), &address);
    let mut records = vec![own.clone()];
    for port in 1..=FAKE_RECORDS {
        records.push(fake_record(&chain(), u16::from(number) * FAKE_RECORDS + port));
    }
    drop(runtime.spawn(peer.serve(frame(&list(&records)))));
    KnownPeer { addresses: vec![address], ..known_peer(&own) }
}

/// Connects a hostile peer; `None` if it is refused.
async fn connect(number: u8, victim: Multiaddr) -> Option<RawPeer> {
    let protocol = protocol_name(RequestProtocol::Peers);
    let mut peer = RawPeer::dial(victim, hostile_address(number), protocol).await?;
    let reply = peer.send_hello(frame(&hello())).await;
    matches!(reply, RawReply::Answered(_)).then_some(peer)
}

fn count(view: &NetworkView, direction: Direction) -> usize {
    let peers = view.peers.iter();
    peers.filter(|row| row.direction == direction).count()
}

/// The configuration of a node that does not belong to a validator.
fn without_proof(seed: u8, role: Role) -> NetConfig {
    NetConfig { role, proof: None, allow_private: true, ..config(seed, TestTransport::Quic) }
}

/// The victim starts with only hostile peers in its address book, and dials eight of them. Its
/// bootnode, a seed node, has the address of an honest validator.
///
/// This test fails unless `DialTargets::add_known_peers` adds validators even if enough peers are
/// connected: the eight never disconnect, so the victim would never dial another peer.
#[test]
fn a_node_among_hostile_peers_reaches_a_validator() {
    let runtime = Runtime::new().unwrap();
    let waiting = (0..WAITING).map(|number| {
        let protocol = protocol_name(RequestProtocol::Peers);
        let peer = runtime.block_on(RawPeer::start(hostile_address(number), protocol));
        serve(&runtime, number, peer)
    });
    let address_book = FakeBackend::that_knows(waiting);

    let honest = TestPeer::start(config(HONEST, TestTransport::Quic));
    let record = record_of(&node_secret(HONEST), &honest.address());
    let bootnode = without_proof(3, Role::Seed);
    let bootnode = TestPeer::start_in(bootnode, FakeBackend::that_knows([known_peer(&record)]));
    let mut victim = without_proof(1, Role::Full);
    victim.static_peers = vec![bootnode.address()];
    let mut victim = TestPeer::start_in(victim, address_book);
    victim.wait("hostile peers are dialled", |view| count(view, Direction::Outbound) == DIALLED);

    let peer = honest.handle.peer_id();
    let validator = ValidatorIdentity { peer: Some(peer), ..member(HONEST) };
    victim.handle.set_validators(vec![validator]).unwrap();
    let has_dialled_validator = |view: &NetworkView| {
        let mut peers = view.peers.iter();
        peers.any(|row| row.peer == peer && row.direction == Direction::Outbound)
    };
    victim.wait("the validator is dialled", has_dialled_validator);

    for number in WAITING..HOSTILE {
        if let Some(peer) = runtime.block_on(connect(number, victim.address())) {
            serve(&runtime, number, peer);
        }
    }
    victim.wait("hostile peers have reached the limits of their IP addresses", |view| {
        count(view, Direction::Inbound) == ACCEPTED
    });
    honest.wait_for_peers(1);
    honest.broadcast_vote(&vote(HONEST, 5, 0, b"block"));
    assert_eq!(victim.next_vote().height, Height(5));
    assert!(has_dialled_validator(&victim.handle.view()));
}

/// The victim has dialled eight hostile peers, which give it no blocks and never disconnect. It
/// knows no validator, and learns of an honest full node only afterwards.
#[test]
fn a_node_that_gets_no_blocks_replaces_its_peers() {
    let runtime = Runtime::new().unwrap();
    let hostile = (0..8).map(|number| {
        let protocol = protocol_name(RequestProtocol::Peers);
        let peer = runtime.block_on(RawPeer::start(hostile_address(number), protocol));
        let address = peer.address();
        let known = known_peer(&record_of(&peer.node_key(), &address));
        drop(runtime.spawn(peer.serve(frame(&list(&[])))));
        known
    });
    let mut victim = without_proof(1, Role::Full);
    victim.stall_limit = Some(Duration::from_secs(1));
    let victim = TestPeer::start_in(victim, FakeBackend::that_knows(hostile));
    victim.wait("hostile peers are dialled", |view| count(view, Direction::Outbound) == 8);

    let honest = TestPeer::start(without_proof(20, Role::Full));
    let record = record_of(&node_secret(20), &honest.address());
    let mut seed = without_proof(21, Role::Seed);
    seed.static_peers = vec![victim.address()];
    seed.announce = Some(Vec::new());
    let _seed = TestPeer::start_in(seed, FakeBackend::that_knows([known_peer(&record)]));
    victim.wait("the honest node is dialled", |view| {
        let mut peers = view.peers.iter();
        peers.any(|row| row.peer == honest.handle.peer_id())
    });
}
