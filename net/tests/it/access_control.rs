//! Goal: on a members' chain, only recognised peers get blocks, cards, addresses and gossip.
//!
//! Method: a visitor requires no passes itself, so it ignores a refusal and asks for everything. Each refusal has
//! a control, in which a peer with a valid pass gets the same from the same host.

use std::sync::Arc;
use std::time::Duration;

use palisade_net::{
    BlobRequest, Clock, ConsensusEvent, EncodedDecision, FetchFailure, NetConfig, OwnPasses,
    PASS_LIFETIME_MS, Pass, PassIssuers, PassKey, PassRefusal, PeerTip, RequestProtocol, Role,
    Topic,
};
use palisade_net_fixtures::raw::{RawPeer, RawReply};
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, block_on, chain, config, config_at, member, next, node_key,
    session_key, unstaked, vote,
};
use palisade_protocol::digest::{ChainId, sha256};
use palisade_protocol::units::{Height, Round};

const TRANSPORTS: [TestTransport; 3] =
    [TestTransport::Quic, TestTransport::Noise, TestTransport::Tls];
const HOST: u8 = 1;
/// Another validator.
const MEMBER: u8 = 2;
const GUEST: u8 = 20;
const STRANGER: u8 = 30;
const CARD: &[u8] = b"the card of a model";
const HEIGHT: Height = Height(4);

fn issuers(seeds: &[u8]) -> PassIssuers {
    let keys = seeds.iter().map(|seed| session_key(*seed).public().address()).collect();
    PassIssuers { keys, ..PassIssuers::default() }
}

fn key_of(issuer: u8) -> PassKey {
    PassKey::of_member(Arc::new(session_key(issuer)))
}

fn pass(issuer: u8, holder: u8) -> Pass {
    key_of(issuer).sign(&chain(), node_key(holder).peer_id(), Clock::system().unix_ms())
}

fn with_access_control(config: NetConfig) -> NetConfig {
    NetConfig { pass_issuers: Some(issuers(&[HOST, MEMBER])), ..config }
}

/// It stores the loopback addresses that it is told, and announces none.
fn visitor(seed: u8, transport: TestTransport, pass: Option<Pass>) -> NetConfig {
    let passes = OwnPasses { own: Vec::from_iter(pass), ..OwnPasses::default() };
    NetConfig { passes, allow_private: true, ..unstaked(seed, transport) }
}

/// Starts a node that requires passes, and has a block, a card and an address record.
fn start_host(config: NetConfig) -> TestPeer {
    let host = TestPeer::start(NetConfig { allow_private: true, ..with_access_control(config) });
    host.world.tip.lock().height = HEIGHT;
    host.world.decided.lock().push(EncodedDecision { block: vec![1], certificate: vec![2] });
    *host.world.blob.lock() = CARD.to_vec();
    host
}

fn gets_blocks(node: &mut TestPeer, host: &TestPeer) -> bool {
    node.handle.fetch_decided_blocks(host.handle.peer_id(), Height(0)).unwrap();
    node.next("the end of the request", |event| match event {
        ConsensusEvent::DecidedBlocks { blocks, .. } => Some(!blocks.is_empty()),
        _ => None,
    })
}

fn gets_card(node: &mut TestPeer, host: &TestPeer) -> bool {
    node.fetch_chunk(host, BlobRequest { key: sha256(CARD), offset: 0 });
    next(&mut node.events.bulk, "the end of the request", Some).outcome.is_ok()
}

/// Waits until the host has refused a peer, and has its subscriptions.
fn wait_until_refused(host: &TestPeer, node: &TestPeer) {
    host.wait("the refusal", |view| {
        let mut rows = view.unrecognised.iter();
        rows.any(|row| row.peer == node.handle.peer_id() && row.topics == Topic::ALL.len())
    });
    node.wait_for_peers(1);
}

fn wait_for_reason(node: &TestPeer, host: &TestPeer, reason: PassRefusal) {
    node.wait("the reason", |view| view.refusals == [(host.handle.peer_id(), reason)]);
}

/// Each row has the seed of a peer, its pass, and the reason for its refusal.
fn invalid_passes() -> [(u8, Option<Pass>, PassRefusal); 5] {
    let now_ms = Clock::system().unix_ms();
    let sign = |seed, chain, at_ms| key_of(MEMBER).sign(&chain, node_key(seed).peer_id(), at_ms);
    [
        (31, None, PassRefusal::NoPass),
        (32, Some(pass(STRANGER, 32)), PassRefusal::UnknownIssuer),
        (33, Some(sign(33, ChainId::of_genesis(b"other"), now_ms)), PassRefusal::BadSignature),
        (34, Some(pass(MEMBER, GUEST)), PassRefusal::BadSignature),
        (35, Some(sign(35, chain(), now_ms - PASS_LIFETIME_MS - 1)), PassRefusal::Expired),
    ]
}

/// Lets the host send gossip, votes and its address, which `guest` must get and `refused` must not.
fn assert_only_guest_is_served(host: &TestPeer, mut guest: TestPeer, refused: Vec<TestPeer>) {
    host.broadcast_vote(&vote(HOST, 5, 0, b"block"));
    host.handle.exchange_votes(Height(5), Round(0)).unwrap();
    guest.next_vote();
    let votesets = [("protocol", "voteset")];
    guest.wait_metric("p2p_requests_total", &votesets, |count| count > 0.0);
    // A request for addresses has the host's own.
    let asked_for_addresses = [("protocol", "peers"), ("outcome", "served")];
    guest.wait_metric("p2p_requests_total", &asked_for_addresses, |count| count > 0.0);
    assert!(gets_blocks(&mut guest, host) && gets_card(&mut guest, host));
    assert!(guest.metric("p2p_gossip_copies_total", &[]) > 0.0);
    assert_eq!(guest.handle.view().peers[0].tip.height, HEIGHT);
    let has_addresses =
        |node: TestPeer| node.stop().known.lock().iter().any(|it| it.record.is_some());
    for mut node in refused {
        assert!(!gets_blocks(&mut node, host) && !gets_card(&mut node, host));
        assert_eq!(node.metric("p2p_gossip_copies_total", &[]), 0.0);
        assert_eq!(node.metric("p2p_requests_total", &votesets), 0.0);
        assert_eq!(node.handle.view().peers[0].tip, PeerTip::default());
        assert!(!has_addresses(node));
    }
    assert!(has_addresses(guest));
    assert_eq!(host.handle.view().bans, []);
}

#[test]
fn a_peer_without_a_valid_pass_gets_no_block_card_address_or_gossip() {
    for transport in TRANSPORTS {
        let host = start_host(config(HOST, transport));
        let refused = invalid_passes().map(|(seed, pass, _)| {
            let node = TestPeer::join(visitor(seed, transport, pass), &host);
            wait_until_refused(&host, &node);
            node
        });
        let guest = TestPeer::connect(visitor(GUEST, transport, Some(pass(MEMBER, GUEST))), &host);
        assert_only_guest_is_served(&host, guest, refused.into());
    }
}

/// Method: the host dials one stranger as a static peer, and is the sentry of another.
#[test]
fn configured_peers_need_a_pass_too() {
    for transport in TRANSPORTS {
        let dialled = TestPeer::start(visitor(STRANGER, transport, None));
        let mut settings = config(HOST, transport);
        settings.static_peers.push(dialled.address());
        settings.private_peers.insert(node_key(STRANGER + 1).peer_id());
        let host = start_host(settings);
        let private = TestPeer::join(visitor(STRANGER + 1, transport, None), &host);
        wait_until_refused(&host, &dialled);
        wait_until_refused(&host, &private);
        let guest = TestPeer::connect(visitor(GUEST, transport, Some(pass(MEMBER, GUEST))), &host);
        assert_only_guest_is_served(&host, guest, vec![dialled, private]);
    }
}

/// The control is `quotas`, in which a host without access control answers the same requests.
#[test]
fn a_stranger_may_ask_only_for_its_status_and_the_genesis() {
    for transport in TRANSPORTS {
        let mut host = start_host(config(HOST, transport));
        host.ignore_deliveries();
        for protocol in RequestProtocol::ALL.into_iter().filter(|it| *it != RequestProtocol::Hello)
        {
            let reply = block_on(async {
                let mut raw = RawPeer::handshaked(host.address(), protocol).await;
                raw.request(crate::quotas::request(protocol)).await
            });
            let is_answered = matches!(reply, RawReply::Answered(_));
            assert_eq!(is_answered, protocol == RequestProtocol::Status, "{protocol:?}");
        }
        let mut stranger = TestPeer::join(visitor(STRANGER, transport, None), &host);
        wait_until_refused(&host, &stranger);
        // This host has no genesis file, and says so.
        stranger.fetch_chunk(&host, BlobRequest { key: chain().0, offset: 0 });
        let response = next(&mut stranger.events.bulk, "a response", Some);
        assert_eq!(response.outcome, Err(FetchFailure::NotHeld));

        stranger.broadcast_vote(&vote(MEMBER, 5, 0, b"block"));
        host.wait_count("p2p_messages_total", &[("outcome", "early")], 1.0);
    }
}

#[test]
fn a_refused_peer_is_told_why_and_gets_in_with_a_new_pass() {
    let host = start_host(config(HOST, TestTransport::Quic));
    for (seed, invalid, reason) in invalid_passes() {
        let mut node =
            TestPeer::join(with_access_control(visitor(seed, TestTransport::Quic, invalid)), &host);
        wait_for_reason(&node, &host, reason);
        let passes = OwnPasses { own: vec![pass(MEMBER, seed)], ..OwnPasses::default() };
        node.handle.set_passes(passes).unwrap();
        node.wait_for_peers(1);
        assert!(gets_blocks(&mut node, &host));
    }
}

#[test]
fn the_nodes_of_an_expelled_member_are_disconnected() {
    for transport in TRANSPORTS {
        let mut host = start_host(config(HOST, transport));
        let mut validator = config(MEMBER, transport);
        validator.passes.own.push(pass(MEMBER, MEMBER));
        let full_node = visitor(GUEST, transport, Some(pass(MEMBER, GUEST)));
        let nodes = [validator, full_node].map(|config| {
            let mut node = TestPeer::connect(
                NetConfig { allow_private: false, ..with_access_control(config) },
                &host,
            );
            assert!(gets_blocks(&mut node, &host));
            node
        });

        host.handle.set_pass_issuers(issuers(&[HOST])).unwrap();
        host.handle.set_validators(vec![member(HOST)]).unwrap();
        for _ in &nodes {
            host.next("a disconnection", |event| {
                matches!(event, ConsensusEvent::PeerDown { .. }).then_some(())
            });
        }
        for mut node in nodes {
            wait_for_reason(&node, &host, PassRefusal::UnknownIssuer);
            assert!(!gets_blocks(&mut node, &host) && !gets_card(&mut node, &host));
        }
        assert_eq!(host.handle.view().bans, []);
    }
}

#[test]
fn a_pass_that_expires_ends_the_service() {
    let clock = Clock::manual();
    let host = start_host(config_at(&clock, HOST));
    let signed_at_ms = clock.unix_ms() - PASS_LIFETIME_MS;
    let pass = key_of(MEMBER).sign(&chain(), node_key(GUEST).peer_id(), signed_at_ms);
    let mut guest =
        TestPeer::join(with_access_control(visitor(GUEST, TestTransport::Quic, Some(pass))), &host);
    guest.next("the host", |event| matches!(event, ConsensusEvent::PeerUp { .. }).then_some(()));
    assert!(gets_blocks(&mut guest, &host));
    clock.advance(Duration::from_millis(1));
    wait_for_reason(&guest, &host, PassRefusal::Expired);
    assert!(!gets_blocks(&mut guest, &host));
}

/// Method: the member that is ahead dials, as it must if the other was restored without addresses.
#[test]
fn a_node_that_is_behind_takes_blocks_from_a_member_that_it_does_not_know_yet() {
    const NEW_MEMBER: u8 = 9;
    for transport in TRANSPORTS {
        let mut behind = start_host(config(HOST, transport));
        let mut settings = config(NEW_MEMBER, transport);
        settings.passes.own.push(pass(NEW_MEMBER, NEW_MEMBER));
        let mut ahead = start_host(settings);
        ahead.handle.dial(behind.address()).unwrap();
        wait_for_reason(&ahead, &behind, PassRefusal::UnknownIssuer);
        behind.next("the tip of the other", |event| match event {
            ConsensusEvent::PeerStatus { tip, .. } => (tip.height == HEIGHT).then_some(()),
            _ => None,
        });
        assert!(gets_blocks(&mut behind, &ahead));
        assert!(!gets_blocks(&mut ahead, &behind));

        behind.handle.set_pass_issuers(issuers(&[HOST, NEW_MEMBER])).unwrap();
        ahead.wait_for_peers(1);
        behind.wait_for_peers(1);
        behind.broadcast_vote(&vote(HOST, 5, 0, b"block"));
        ahead.next_vote();
    }
}

/// Method: the validator has no proofs, as when it has no state. Another one behind the same sentry sends
/// an invalid pass in a member's name, which expires later.
#[test]
fn a_sentry_shows_the_valid_passes_of_its_validators() {
    let host = start_host(config(HOST, TestTransport::Quic));
    let mut settings = NetConfig {
        role: Role::Sentry,
        ..with_access_control(unstaked(GUEST, TestTransport::Quic))
    };
    settings.private_peers.extend([STRANGER, MEMBER].map(|seed| node_key(seed).peer_id()));
    let mut sentry = TestPeer::join(settings, &host);
    wait_for_reason(&sentry, &host, PassRefusal::NoPass);

    let invalid = key_of(HOST).sign(&chain(), node_key(HOST).peer_id(), u64::MAX);
    let _validators = [(STRANGER, invalid), (MEMBER, pass(MEMBER, GUEST))].map(|(seed, pass)| {
        let mut settings = unstaked(seed, TestTransport::Quic);
        settings.passes.of_sentries.insert(sentry.handle.peer_id(), vec![pass]);
        let validator = TestPeer::join(settings, &sentry);
        validator.wait_for_peers(1);
        validator
    });
    host.wait_for_peers(1);
    assert!(gets_blocks(&mut sentry, &host));
}
