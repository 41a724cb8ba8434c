//! Goal: a validator behind a sentry takes part in consensus and file transfers, and only its
//! sentry is connected to it. Method: three nodes in a line: the hidden validator, its sentry, and
//! a public validator.

use std::collections::HashSet;
use std::time::Duration;

use palisade_net::{
    BlobRequest, Clock, ConsensusEvent, NetConfig, PeerProof, Rate, RateLimits, RequestLimits,
    Role, Topic,
};
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, chain, config, member, next, node_key, session_key, unstaked,
    validator, vote,
};
use palisade_protocol::digest::{JobId, sha256};

// Key seeds of the three nodes.
pub(crate) const HIDDEN: u8 = 1;
const SENTRY: u8 = 2;
pub(crate) const PUBLIC: u8 = 3;

/// Starts `(hidden, sentry, public)`, and waits until both validators have verified the sentry's
/// role.
fn start() -> (TestPeer, TestPeer, TestPeer) {
    start_with(&RateLimits::default())
}

pub(crate) fn start_with(limits: &RateLimits) -> (TestPeer, TestPeer, TestPeer) {
    let config = |seed| NetConfig { limits: limits.clone(), ..config(seed, TestTransport::Quic) };
    let mut sentry = config(SENTRY);
    sentry.role = Role::Sentry;
    sentry.proof = None;
    sentry.private_peers = HashSet::from([node_key(HIDDEN).peer_id()]);
    let sentry = TestPeer::start(sentry);
    let public = TestPeer::join(config(PUBLIC), &sentry);

    let mut hidden = config(HIDDEN);
    let sentry_id = sentry.handle.peer_id();
    hidden.static_peers = vec![sentry.address()];
    hidden.sentries = HashSet::from([sentry_id]);
    hidden.sentry_proofs = vec![PeerProof::sign(
        &session_key(HIDDEN),
        &chain(),
        Role::Sentry,
        validator(HIDDEN),
        sentry_id,
        Clock::system().unix_ms(),
    )];
    let hidden = TestPeer::start(hidden);
    for node in [&hidden, &public] {
        node.wait("the sentry has its role", |view| {
            let mut rows = view.peers.iter();
            rows.any(|row| {
                (row.role, row.validator) == (Role::Sentry, Some(validator(HIDDEN)))
                    && row.topics == Topic::ALL.len()
            })
        });
    }
    sentry.wait_for_peers(2);
    // The sentry sends every message to the hidden validator, so only the public one is in its
    // mesh.
    sentry.wait_count("p2p_gossip_mesh_peers", &[("topic", "cons")], 1.0);
    (hidden, sentry, public)
}

#[test]
fn votes_and_files_pass_a_sentry() {
    let (mut hidden, sentry, mut public) = start();
    hidden.broadcast_vote(&vote(HIDDEN, 5, 0, b"block"));
    assert_eq!(public.next_vote().signer, vote(HIDDEN, 5, 0, b"").message.signer);
    public.broadcast_vote(&vote(PUBLIC, 5, 0, b"block"));
    assert_eq!(hidden.next_vote().signer, vote(PUBLIC, 5, 0, b"").message.signer);

    // Each validator fetches a blob from the other through the sentry. The blob is the peer id of
    // the requester, so that the two blobs differ.
    let sentry = sentry.handle.peer_id();
    for (holder, requester) in [(&public.world, &hidden.handle), (&hidden.world, &public.handle)] {
        let blob = requester.peer_id().to_bytes();
        let request = BlobRequest { key: sha256(&blob), offset: 0 };
        *holder.blob.lock() = blob;
        requester.fetch_chunk(sentry, request).unwrap();
    }
    for node in [&mut hidden, &mut public] {
        let own = node.handle.peer_id().to_bytes();
        let chunk = next(&mut node.events.bulk, "a chunk", Some);
        assert_eq!(chunk.outcome.unwrap().bytes, own);
    }
}

/// Goal: one requester cannot use up the rate limit for the blobs of a hidden validator. Method:
/// two validators send four requests each through the sentry, together more than the limit of five
/// for one peer.
#[test]
fn each_requester_has_its_own_limit_at_a_sentry() {
    let blob = vec![7; 1_000];
    let without_refill = |burst| Rate { count: 1, per: Duration::from_secs(3_600), burst };
    let limits = RateLimits {
        blob: RequestLimits { requests: without_refill(5), response_bytes: without_refill(5_000) },
        validator_factor: 1,
        ..RateLimits::default()
    };
    let (hidden, sentry, public) = start_with(&limits);
    let other = TestPeer::join(config(PUBLIC + 1, TestTransport::Quic), &sentry);
    other.wait_for_peers(1);
    sentry.wait_for_peers(3);
    let request = BlobRequest { key: sha256(&blob), offset: 0 };
    *hidden.world.blob.lock() = blob;
    for mut requester in [public, other] {
        for _ in 0..4 {
            requester.fetch_chunk(&sentry, request);
            let chunk = next(&mut requester.events.bulk, "a chunk", Some);
            assert_eq!(chunk.outcome.map(|chunk| chunk.size), Ok(1_000));
        }
    }
}

/// Goal: the hidden validator sees only its sentry, so the sentry must check the seat.
#[test]
fn a_sentry_relays_requests_for_an_input_only_for_a_seat() {
    let (hidden, sentry, mut public) = start();
    *hidden.world.blob.lock() = b"input".to_vec();
    let mut fetch = || {
        public.fetch_chunk(&sentry, BlobRequest::input(JobId::ZERO, 0));
        next(&mut public.events.bulk, "a response", Some).outcome.map(|chunk| chunk.bytes)
    };
    assert_eq!(fetch(), Err(palisade_net::FetchFailure::NotHeld));
    assert_eq!(*hidden.world.accesses.lock(), []);
    sentry.world.seats.lock().push(validator(PUBLIC));
    assert_eq!(fetch(), Ok(b"input".to_vec()));
    assert_eq!(*hidden.world.accesses.lock(), [palisade_net::BlobAccess::OwnSentry]);
}

/// Goal: peers can send inputs to each validator behind a shared sentry, and to no other. Method:
/// of three hidden validators, the last signs its proof with a wrong key.
#[test]
fn a_shared_sentry_proves_each_of_its_validators() {
    let config = |seed| config(seed, TestTransport::Quic);
    let private_peers = [5, 6, 7].map(|seed| node_key(seed).peer_id()).into();
    let sentry = TestPeer::start(NetConfig {
        role: Role::Sentry,
        proof: None,
        private_peers,
        ..config(SENTRY)
    });
    let id = sentry.handle.peer_id();
    let _hidden = [(5, 5), (7, 5), (6, 6)].map(|(seed, signer)| {
        let key = session_key(signer);
        let now = Clock::system().unix_ms();
        let proof = PeerProof::sign(&key, &chain(), Role::Sentry, validator(seed), id, now);
        let config =
            NetConfig { sentries: [id].into(), sentry_proofs: vec![proof], ..config(seed) };
        TestPeer::connect(config, &sentry)
    });
    let public = TestPeer::connect(config(PUBLIC), &sentry);
    let view = public.wait("two validators", |view| {
        view.peers.iter().any(|row| row.belongs_to(&validator(5)) && row.belongs_to(&validator(6)))
    });
    assert!(!view.peers[0].belongs_to(&validator(7)));
    // Its first proof names a validator that is no longer admitted, for example a jailed one.
    public.handle.set_validators(vec![member(6)]).unwrap();
    public.wait("the sentry of one validator", |view| {
        let row = &view.peers[0];
        (row.role, row.validator) == (Role::Sentry, Some(validator(6)))
            && row.further_validators.is_empty()
    });
}

#[test]
fn only_its_sentry_reaches_a_hidden_validator() {
    let (hidden, _sentry, public) = start();
    let guest = TestPeer::start(unstaked(50, TestTransport::Quic));
    for node in [&guest, &public] {
        node.handle.dial(hidden.address()).unwrap();
    }
    let refused = [("reason", "no_sentry")];
    hidden.wait_metric("p2p_connections_refused_total", &refused, |n| n >= 2.0);
    assert_eq!(hidden.handle.view().peers.len(), 1);
    let hidden = hidden.handle.peer_id();
    assert!(public.handle.view().peers.iter().all(|row| row.peer != hidden));
}

#[test]
fn a_seed_node_disconnects_its_peers_after_a_minute() {
    let mut seed = config(SENTRY, TestTransport::Quic);
    seed.role = Role::Seed;
    seed.proof = None;
    seed.clock = Clock::manual();
    let clock = seed.clock.clone();
    let seed = TestPeer::start(seed);
    let mut guest = TestPeer::start(unstaked(50, TestTransport::Quic));
    guest.handle.dial(seed.address()).unwrap();
    let view = guest.wait("the handshake", |view| !view.peers.is_empty());
    assert_eq!((view.peers[0].role, view.peers[0].topics), (Role::Seed, 0));
    clock.advance(std::time::Duration::from_secs(61));
    guest.next("the seed disconnects", |event| {
        matches!(event, ConsensusEvent::PeerDown { .. }).then_some(())
    });
}
