//! Tests of the handshake (`hello`). Goal: a node disconnects peers of other chains and peers that
//! send no handshake, and verifies the `PeerProof` with which a peer claims to belong to a
//! validator.

use libp2p::identity::secp256k1;
use palisade_net::{
    Clock, ConsensusEvent, NetConfig, PROOF_LIFETIME_MS_MAX, PeerProof, RequestProtocol, Role,
};
use palisade_net_fixtures::raw::{RawPeer, frame, protocol_name};
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, block_on, chain, config, node_key, node_secret, poll, proof,
    session_key, unstaked, validator, vote,
};
use palisade_protocol::digest::{BlockId, ChainId, Digest};

/// Another chain whose id has the same prefix, so that protocol names agree and only the handshake
/// can tell them apart.
fn chain_with_our_prefix() -> ChainId {
    let mut bytes = *chain().as_bytes();
    bytes[31] ^= 1;
    ChainId(Digest(bytes))
}

/// Starts a host on our chain, and a peer on the chain `other` that dials it.
fn dial_from(other: ChainId, transport: TestTransport) -> (TestPeer, TestPeer) {
    let host = TestPeer::start(config(1, transport));
    let guest = NetConfig { chain: other, ..unstaked(2, transport) };
    let guest = TestPeer::join(guest, &host);
    (host, guest)
}

#[test]
fn wrong_chain_stops_at_hello() {
    let elsewhere = ChainId::of_genesis(b"elsewhere");
    for (transport, label) in [(TestTransport::Tls, "tcp"), (TestTransport::Quic, "quic")] {
        for other in [elsewhere, chain_with_our_prefix()] {
            let (host, guest) = dial_from(other, transport);
            let labels = [("transport", label), ("reason", "wrong_chain")];
            let failures = |node: &TestPeer| node.metric("p2p_handshake_failures_total", &labels);
            // The first node to read the other's handshake closes the connection; the other may not
            // learn why.
            poll("one node counts the failure", || failures(&host) + failures(&guest) >= 1.0);
            assert!(host.handle.view().peers.is_empty());
            assert!(guest.handle.view().peers.is_empty());
            assert!(
                guest.handle.view().bans.is_empty(),
                "a wrong chain over TLS is not an offence"
            );
        }
    }
}

/// The Noise prologue contains the chain id, so the connection fails before any `hello`.
#[test]
fn wrong_chain_fails_in_the_noise_handshake() {
    let (host, guest) = dial_from(chain_with_our_prefix(), TestTransport::Noise);
    // Restart the peer with Noise only, so that it cannot fall back to TLS.
    drop(guest);
    let mut noise_only =
        NetConfig { chain: chain_with_our_prefix(), ..unstaked(3, TestTransport::Noise) };
    noise_only.tcp_security = palisade_net::TcpSecurity::Noise;
    let guest = TestPeer::join(noise_only, &host);
    let labels = [("transport", "tcp"), ("reason", "transport")];
    guest.wait_metric("p2p_handshake_failures_total", &labels, |count| count >= 1.0);
    assert_eq!(host.metric("p2p_requests_total", &[("protocol", "hello"), ("outcome", "ok")]), 0.0);
    assert!(host.handle.view().peers.is_empty());
}

#[test]
fn a_peer_with_the_proof_of_another_peer_is_banned() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let mut faulty = unstaked(2, TestTransport::Quic);
    faulty.proof = Some(proof(3));
    let faulty = TestPeer::join(faulty, &host);
    let view = host.wait("the peer is banned", |view| !view.bans.is_empty());
    assert_eq!(view.bans[0].peer, faulty.handle.peer_id());
    assert_eq!(view.bans[0].reason, "foreign_proof");
    assert!(
        view.bans[0].until_ms - view.bans[0].since_ms >= 15 * 60_000,
        "the ban lasts at least 15 minutes"
    );
    host.wait("the peer is disconnected", |view| view.peers.is_empty());
}

#[test]
fn expired_forged_and_missing_proofs_give_no_role() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let long_ago = Clock::system().unix_ms() - 2 * PROOF_LIFETIME_MS_MAX;
    let peer = |seed| node_key(seed).peer_id();
    let sign = |signer_seed, seed, issued_ms| {
        PeerProof::sign(
            &session_key(signer_seed),
            &chain(),
            Role::Validator,
            validator(seed),
            peer(seed),
            issued_ms,
        )
    };
    let expired = sign(2, 2, long_ago);
    let forged = sign(9, 3, Clock::system().unix_ms());
    let cases = [(2, Some(expired)), (3, Some(forged)), (4, None)];
    let mut guests = Vec::new();
    for (seed, proof) in cases {
        let mut guest = config(seed, TestTransport::Quic);
        guest.proof = proof;
        guests.push(TestPeer::join(guest, &host));
    }
    let view = host.wait("three handshakes", |view| view.peers.len() == 3);
    for row in &view.peers {
        assert_eq!((row.role, row.validator), (Role::Full, None), "{}", row.peer);
    }
}

/// Test nodes start with validators 1 to 8, so the host does not know validator 20 at first.
#[test]
fn proof_counts_once_its_validator_is_admitted() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let guest = TestPeer::join(config(20, TestTransport::Quic), &host);
    host.wait("the handshake", |view| view.peers.len() == 1 && view.peers[0].validator.is_none());
    host.handle.set_validators(vec![palisade_net_fixtures::support::member(20)]).unwrap();
    host.wait("the peer has its validator", |view| view.peers[0].validator == Some(validator(20)));
    host.handle.set_validators(Vec::new()).unwrap();
    host.wait("the peer has lost its validator", |view| view.peers[0].validator.is_none());
    drop(guest);
}

/// The proof names the right peer, and is signed by an admitted validator, but not by the one that it
/// names. Otherwise a validator could read the inputs of another one's seats.
#[test]
fn a_validator_cannot_prove_to_be_another() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let mut guest = config(2, TestTransport::Quic);
    let key = palisade_net_fixtures::support::session_key(2);
    let peer = guest.node_key.peer_id();
    let chain = guest.chain;
    let now = guest.clock.unix_ms();
    guest.proof =
        Some(palisade_net::PeerProof::sign(&key, &chain, Role::Sentry, validator(3), peer, now));
    let _guest = TestPeer::connect(guest, &host);
    assert_eq!(host.handle.view().peers[0].validator, None);
}

#[test]
fn peers_without_a_handshake_are_disconnected() {
    for transport in [TestTransport::Quic, TestTransport::Noise] {
        let host = TestPeer::start(config(1, transport));
        block_on(async {
            let mut raw = RawPeer::connect(host.address(), RequestProtocol::Status).await;
            let mut idle = RawPeer::connect(host.address(), RequestProtocol::Status).await;
            raw.send_requests(1, &[]);
            raw.disconnected().await;
            idle.disconnected().await;
        });
        let labels = [("reason", "hello_timeout")];
        host.wait_count("p2p_handshake_failures_total", &labels, 1.0);
        assert!(host.handle.view().bans.is_empty());
    }
}

#[test]
fn a_validator_may_repeat_its_hello_without_limit() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let guest = TestPeer::connect(config(2, TestTransport::Quic), &host);
    let requests = |outcome| {
        guest.metric("p2p_requests_total", &[("protocol", "hello"), ("outcome", outcome)])
    };
    for count in 2..40 {
        guest.handle.set_proofs(proof(2), Vec::new()).unwrap();
        poll("an outcome", || requests("ok") + requests("failed") >= f64::from(count));
        assert_eq!(requests("failed"), 0.0);
    }
}

/// An unused connection in the name of the guest is what a false address record leaves behind.
#[test]
fn a_connection_without_a_hello_disturbs_no_other() {
    let mut host = config(1, TestTransport::Quic);
    host.connections.established_in = 1;
    let mut host = TestPeer::start(host);
    let guest = TestPeer::connect(config(2, TestTransport::Quic), &host);
    let mut client = TestPeer::connect(unstaked(50, TestTransport::Quic), &host);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let protocol = RequestProtocol::Status;
    let secret = secp256k1::SecretKey::try_from_bytes(*node_secret(2).expose()).unwrap();
    let _open = runtime.block_on(async {
        let key = secp256k1::Keypair::from(secret).into();
        let twin = RawPeer::start_as(key, None, protocol_name(protocol)).await;
        let twin = twin.connect_to(host.address()).await;
        let mut other = RawPeer::connect(host.address(), protocol).await;
        other.request(frame(&[0; 49])).await;
        (twin, other)
    });
    guest.world.bodies.lock().insert(BlockId::ZERO, vec![1]);
    for _ in 0..4 {
        host.handle.fetch_block(guest.handle.peer_id(), BlockId::ZERO).unwrap();
        assert_eq!(crate::bulk::next_block(&mut host), Some(vec![1]), "a request was lost");
    }
    assert_eq!(host.metric("p2p_validator_disconnects_total", &[]), 0.0);
    assert!(!client.has(|event| matches!(event, ConsensusEvent::PeerDown { .. })), "evicted");
}

/// The second node must receive gossip, in which it would find the votes of the first.
#[test]
fn a_key_that_is_in_use_twice_is_noticed() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let _first = TestPeer::connect(config(2, TestTransport::Quic), &host);
    let mut second = TestPeer::join(config(2, TestTransport::Quic), &host);
    let mut height = 0;
    poll("a vote", || {
        height += 1;
        host.broadcast_vote(&vote(1, height, 0, b"block"));
        second.has(|event| matches!(event, ConsensusEvent::Vote { .. }))
    });
    host.wait_metric("p2p_validator_disconnects_total", &[("reason", "unstable")], |n| n >= 2.0);
}
