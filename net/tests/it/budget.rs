//! Goal: unstaked peers cannot fill the tables of gossipsub. Method: they write gossipsub's protobuf
//! by hand to a host whose clock stands still, so that no budget refills.

use std::time::Duration;

use futures::AsyncWriteExt;
use libp2p::core::muxing::StreamMuxerExt;
use libp2p::core::transport::{DialOpts, PortUse};
use libp2p::core::{Endpoint, upgrade};
use libp2p::{StreamProtocol, Transport as _, identity, tcp, tls, yamux};
use palisade_net::{Clock, GossipAdmission, NetConfig, Topic};
use palisade_net_fixtures::raw::{RawPeer, RawReply, frame, hello};
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, chain, config, config_at, next, poll, unstaked, vote,
};
use palisade_net_fixtures::transfers::{bundle, transfer, transfer_until};
use palisade_protocol::envelope::seal_vote;
use palisade_protocol::units::Height;
use tokio::runtime::Runtime;

const IGNORED_HEIGHT: u64 = 9;

/// Prepends the length as a varint.
fn delimited(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut length = bytes.len();
    while length > 0x7f {
        out.push(length.to_le_bytes()[0] | 0x80);
        length >>= 7;
    }
    [&out, &length.to_le_bytes()[..1], bytes].concat()
}

fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [vec![number << 3 | 2], delimited(bytes)].concat()
}

fn topic(number: u8) -> Vec<u8> {
    field(number, format!("/palisade/{}/cons/1", &chain().to_string()[..8]).as_bytes())
}

fn publish(envelope: &[u8]) -> Vec<u8> {
    delimited(&field(2, &[field(2, envelope), topic(4)].concat()))
}

fn control(kind: u8, fields: &[u8]) -> Vec<u8> {
    delimited(&field(3, &field(kind, fields)))
}

/// Connects a new peer, and waits until the host has read its RPCs.
fn send(runtime: &Runtime, host: &TestPeer, rpcs: Vec<u8>) -> RawPeer {
    runtime.block_on(async {
        let protocol = StreamProtocol::new("/meshsub/1.2.0");
        let mut raw = RawPeer::dial(host.address(), None, protocol).await.unwrap();
        assert!(matches!(raw.send_hello(frame(&hello())).await, RawReply::Answered(_)));
        raw.request(rpcs).await;
        raw
    })
}

fn over_budget(host: &TestPeer) -> f64 {
    host.metric("p2p_rate_limited_total", &[("scope", "unstaked")])
}

#[test]
fn ignored_messages_share_one_budget_and_valid_ones_are_refunded() {
    let clock = Clock::manual();
    let runtime = Runtime::new().unwrap();
    let configured = TestPeer::start(unstaked(51, TestTransport::Quic));
    let mut host = TestPeer::connect(config_at(&clock, 1), &configured);
    host.world.admissions.lock().insert(IGNORED_HEIGHT, GossipAdmission::Ignore);
    let validator = TestPeer::connect(config_at(&clock, 2), &host);
    let honest = TestPeer::connect(unstaked(50, TestTransport::Quic), &host);
    let mut envelope = seal_vote(&vote(3, IGNORED_HEIGHT, 0, b""));
    let mut junk = (0_u32..).map(|number| {
        *envelope.last_chunk_mut().unwrap() = number.to_be_bytes();
        publish(&envelope)
    });
    let _flooders =
        [(); 4].map(|()| send(&runtime, &host, junk.by_ref().take(1_000).flatten().collect()));
    let cached = || host.metric("p2p_messages_total", &[("outcome", "ignored")]);
    poll("the flood", || cached() + over_budget(&host) == 4_000.0);
    assert!(cached() < 2_048.0, "{}", cached());
    let before = over_budget(&host);
    let _grafter = send(&runtime, &host, control(3, &topic(1)).repeat(100));
    poll("control messages are charged too", || over_budget(&host) > before + 90.0);

    let mut assert_heard = |node: &TestPeer, seed| {
        for height in 10..60 {
            let vote = vote(seed, height, 0, b"");
            node.broadcast_vote(&vote);
            assert_eq!(host.next_vote(), vote.message);
        }
    };
    assert_heard(&validator, 2);
    assert_heard(&configured, 4);
    // A peer without any balance relays useless transactions, and still gets its own through.
    for nonce in 0..20 {
        honest.publish(Topic::Tx, transfer_until(Height(IGNORED_HEIGHT), 100, nonce));
    }
    honest.publish(Topic::Tx, transfer(101, 0));
    next(&mut host.events.tx, "the transaction", Some);
    // Without refunds, this income would pay for a few votes. Some may be sent before it is paid out.
    clock.advance(Duration::from_millis(50));
    let mut height = 100;
    poll("the income", || {
        height += 1;
        honest.broadcast_vote(&vote(6, height, 0, b""));
        host.metric("p2p_messages_total", &[("outcome", "accepted")]) >= 150.0
    });
    assert_eq!(host.metric("p2p_rate_limited_total", &[("scope", "relayer")]), 0.0, "no offence");
}

#[test]
fn a_peer_with_too_many_control_messages_is_muted() {
    let host = TestPeer::start(config_at(&Clock::manual(), 1));
    let runtime = Runtime::new().unwrap();
    let _flooder = send(&runtime, &host, control(2, &field(1, &[7; 20])).repeat(510));
    host.wait_count("p2p_rate_limited_total", &[("scope", "relayer")], 10.0);
    // A change of the validators refreshes the view.
    host.handle.set_validators(Vec::new()).unwrap();
    host.wait_count("p2p_muted_peers", &[], 1.0);
}

/// Each peer subscribes, which puts it into the mesh, and asks to leave it for 10 or 127 seconds.
#[test]
fn only_a_prune_with_the_usual_backoff_is_obeyed() {
    let clock = Clock::manual();
    let runtime = Runtime::new().unwrap();
    let mut host = TestPeer::start(config_at(&clock, 1));
    let _peers = [(1, 10), (2, 127), (3, 127)].map(|(height, backoff)| {
        let subscribe = delimited(&field(1, &[vec![1 << 3, 1], topic(2)].concat()));
        let prune = control(4, &[topic(1), vec![3 << 3, backoff]].concat());
        let last = publish(&seal_vote(&vote(2, height, 0, b"")));
        (send(&runtime, &host, [subscribe, prune, last].concat()), host.next_vote())
    });
    clock.advance(Duration::from_secs(1));
    host.wait_count("p2p_gossip_mesh_peers", &[("topic", "cons")], 2.0);
}

/// Padded to the limit of an RPC, two forwarded messages would break the stream to the neighbour.
#[test]
fn padding_is_not_forwarded() {
    let clock = Clock::system();
    let runtime = Runtime::new().unwrap();
    let relay = crate::relay::RecordingRelay::new();
    let host = TestPeer::start(config_at(&clock, 1));
    let static_peers = vec![crate::restarts::relayed_address(&relay, &host)];
    let mut neighbour = TestPeer::start(NetConfig { static_peers, ..config_at(&clock, 2) });
    host.wait_count("p2p_gossip_mesh_peers", &[("topic", "cons")], 1.0);
    let envelope = seal_vote(&vote(3, 5, 0, b""));
    let key = field(6, &vec![0; 60_000]);
    let _peer =
        send(&runtime, &host, delimited(&field(2, &[field(2, &envelope), topic(4), key].concat())));
    neighbour.next_vote();
    assert!(relay.recording.lock().len() < 60_000);
}

#[test]
fn single_transactions_are_forwarded_in_few_bundles() {
    let clock = Clock::system();
    let runtime = Runtime::new().unwrap();
    let host = TestPeer::start(config_at(&clock, 1));
    let neighbour = TestPeer::connect(config_at(&clock, 2), &host);
    host.wait_count("p2p_gossip_mesh_peers", &[("topic", "tx")], 1.0);
    let topic = field(4, format!("/palisade/{}/tx/1", &chain().to_string()[..8]).as_bytes());
    let message =
        |nonce| field(2, &[field(2, &bundle(&[transfer(100, nonce)])), topic.clone()].concat());
    let _peer = send(&runtime, &host, delimited(&Vec::from_iter((0..100).flat_map(message))));
    neighbour.wait_count("p2p_messages_total", &[("outcome", "accepted")], 100.0);
    assert!(neighbour.metric("p2p_gossip_copies_total", &[]) < 50.0);
}

/// The runtime of the subscribers stops. The reader, an older peer, would be the first to go if its
/// backlog were counted.
#[test]
fn subscribers_that_do_not_read_are_disconnected() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let host = TestPeer::start(config(1, TestTransport::Noise));
    let mut reader = TestPeer::connect(unstaked(50, TestTransport::Noise), &host);
    let mut padded = seal_vote(&vote(1, IGNORED_HEIGHT, 0, b""));
    padded.resize(10_000, 0);
    reader.world.admissions.lock().insert(IGNORED_HEIGHT, GossipAdmission::Ignore);
    let mut gossip = |number: u32| {
        *padded.last_chunk_mut().unwrap() = number.to_be_bytes();
        host.publish(Topic::Consensus, padded.clone());
        // A reader that falls behind would have a backlog too.
        reader.wait_count("p2p_gossip_copies_total", &[], f64::from(number + 1));
    };
    gossip(0);
    let subscribe = delimited(&field(1, &[vec![1 << 3, 1], topic(2)].concat()));
    let _subscribers = [(); 16].map(|()| send(&runtime, &host, subscribe.clone()));
    let is_half_gone = (1..1_000).any(|number| {
        gossip(number);
        host.handle.view().peers.len() <= 9
    });
    assert!(is_half_gone, "each holds 5 MB");
    assert!(!reader.has(|event| matches!(event, palisade_net::ConsensusEvent::PeerDown { .. })));
}

/// The padding is in a field that gossipsub's decoder skips. No machine can be faster than the limit.
#[test]
#[ignore = "speed: 50 MB of padding take more than 4 s"]
fn speed_padding_is_read_slowly() {
    let clock = Clock::system();
    let runtime = Runtime::new().unwrap();
    let mut host = TestPeer::start(config(1, TestTransport::Quic));
    let rpc = |height| {
        let message = [field(2, &seal_vote(&vote(2, height, 0, b""))), topic(4)].concat();
        delimited(&[field(2, &message), field(15, &vec![0; 50_000])].concat())
    };
    let _peer = send(&runtime, &host, [rpc(1).repeat(1_000), rpc(2)].concat());
    while host.next_vote().height != Height(2) {}
    assert!(clock.now() > Duration::from_secs(4), "50 MB at 8 MB a second");
}

/// The peer keeps asking for the list of protocols, and reads no answer. What it sends after that
/// would stay in the host's memory.
#[test]
#[ignore = "speed: aborted within 8 s, before a timeout has the same effect"]
fn speed_a_blocked_negotiation_is_aborted() {
    let host =
        TestPeer::start(NetConfig { clock: Clock::manual(), ..config(1, TestTransport::Tls) });
    Runtime::new().unwrap().block_on(async {
        let security = tls::Config::new(&identity::Keypair::generate_secp256k1()).unwrap();
        let mut transport = tcp::tokio::Transport::default()
            .upgrade(upgrade::Version::V1)
            .authenticate(security)
            .multiplex(yamux::Config::default());
        let options = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
        let (_, mut muxer) =
            Box::pin(transport.dial(host.address(), options).unwrap()).await.unwrap();
        let mut stream = std::future::poll_fn(|cx| muxer.poll_outbound_unpin(cx)).await.unwrap();
        tokio::spawn(std::future::poll_fn(move |cx| muxer.poll_unpin(cx)));
        let bytes =
            [delimited(b"/multistream/1.0.0\n"), delimited(b"ls\n").repeat(1 << 18)].concat();
        let written = tokio::time::timeout(Duration::from_secs(8), stream.write_all(&bytes)).await;
        assert!(written.expect("aborted before the negotiation times out").is_err());
    });
}
