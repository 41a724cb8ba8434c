//! Goal: unstaked peers take neither the disk reads nor the uplink of validators, hold little memory, and
//! cannot delay the files that a sentry relays.

use palisade_protocol::codec::encode;
use std::time::Duration;

use palisade_net::{
    BlobRequest, CHUNK_BYTES, Clock, EncodedDecision, FetchFailure, NetConfig, RateLimits,
    RequestProtocol,
};
use palisade_net_fixtures::raw::{RawPeer, frame};
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, config, config_at, next, poll, unstaked, validator,
};
use palisade_protocol::digest::{JobId, sha256};
use tokio::runtime::Runtime;

use crate::sentries::{HIDDEN, PUBLIC, start_with};

/// Method: the host's clock stands still, so what unstaked peers have used never comes back.
#[test]
fn unstaked_peers_that_use_up_their_share_leave_validators_theirs() {
    let clock = Clock::manual();
    let uplink_bytes_per_second = 10 << 20;
    let host = NetConfig {
        clock: clock.clone(),
        uplink_bytes_per_second,
        ..config(1, TestTransport::Quic)
    };
    let host = TestPeer::start(host);
    let request = BlobRequest { key: sha256(&[7; CHUNK_BYTES]), offset: 0 };
    *host.world.blob.lock() = vec![7; CHUNK_BYTES];
    let mut seat = TestPeer::connect(config_at(&clock, 2), &host);
    let runtime = Runtime::new().unwrap();
    for _ in 0..16 {
        let mut raw = runtime.block_on(RawPeer::handshaked(host.address(), RequestProtocol::Blob));
        raw.send_requests(8, &frame(&[request.key.as_ref(), &[0; 9]].concat()));
        runtime.spawn(raw.serve(Vec::new()));
    }
    let reads_of_unstaked_peers = || {
        let accesses = host.world.accesses.lock();
        accesses
            .iter()
            .filter(|access| **access == palisade_net::BlobAccess::Peer(Vec::new()))
            .count()
    };
    poll("the first reads", || reads_of_unstaked_peers() > 0);
    for _ in 0..16 {
        seat.fetch_chunk(&host, request);
        assert!(next(&mut seat.events.bulk, "a chunk", Some).outcome.is_ok());
    }
    // A fifth of the uplink for a quarter of a second is two chunks.
    assert!(reads_of_unstaked_peers() <= 3, "{}", reads_of_unstaked_peers());
    let mut newcomer = TestPeer::connect(unstaked(50, TestTransport::Quic), &host);
    newcomer.fetch_chunk(&host, request);
    poll("the turn of a new unstaked peer", || {
        clock.advance(Duration::from_millis(125));
        match newcomer.events.bulk.try_recv().map(|event| event.outcome) {
            Ok(Err(_)) => newcomer.fetch_chunk(&host, request),
            Ok(Ok(_)) => return true,
            Err(_) => {}
        }
        false
    });
}

/// Method: the host's clock stands still, so its limits never refill.
#[test]
fn models_leave_uplink_to_inputs_and_an_input_that_is_held_back_is_not_denied() {
    check_chunks_served_at_once(1 << 20, 9);
}

#[test]
fn one_validator_gets_models_with_a_third_of_a_fast_uplink() {
    check_chunks_served_at_once(51 << 20, 67);
}

fn check_chunks_served_at_once(uplink_bytes_per_second: u32, model_chunks: usize) {
    let clock = Clock::manual();
    let host = TestPeer::start(NetConfig {
        clock: clock.clone(),
        uplink_bytes_per_second,
        ..config(1, TestTransport::Quic)
    });
    *host.world.blob.lock() = vec![7; CHUNK_BYTES];
    host.world.seats.lock().push(validator(2));
    let mut seat = TestPeer::connect(config_at(&clock, 2), &host);
    let mut first_failure = |request| {
        (0..100).find_map(|served| {
            seat.fetch_chunk(&host, request);
            Some((served, next(&mut seat.events.bulk, "a response", Some).outcome.err()?))
        })
    };
    let model = BlobRequest { key: sha256(&[7; CHUNK_BYTES]), offset: 0 };
    assert_eq!(first_failure(model), Some((model_chunks, FetchFailure::NoAnswer)));
    assert_eq!(first_failure(BlobRequest::input(JobId::ZERO, 0)), Some((63, FetchFailure::Busy)));
}

/// Method: each unstaked peer requests 12 MiB of blocks, and its runtime stops before the responses come.
#[test]
#[ignore = "speed: disconnected within 12 s, before a timeout has the same effect"]
fn speed_unstaked_peers_that_do_not_read_are_disconnected_when_their_responses_pile_up() {
    let clock = Clock::manual();
    let mut config = NetConfig { clock: clock.clone(), ..config(1, TestTransport::Noise) };
    config.limits.sync.response_bytes = config.limits.sync.response_bytes.times(2);
    let host = TestPeer::start(config);
    let block = EncodedDecision { block: vec![1; 1 << 20], certificate: Vec::new() };
    *host.world.decided.lock() = vec![block; 3];
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let received = || host.metric("p2p_bytes_total", &[("direction", "in")]);
    for _ in 0..8 {
        runtime.block_on(async {
            let mut raw = RawPeer::handshaked(host.address(), RequestProtocol::Sync).await;
            let before = received();
            raw.send_requests(4, &frame(&[0; 8]));
            tokio::spawn(raw.serve(Vec::new()));
            while received() < before + 32.0 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
    }
    host.wait("all unstaked peers", |view| view.peers.len() == 8);
    // Far sooner than requests or connections time out.
    host.wait_within(Duration::from_secs(12), "the first is disconnected", |view| {
        clock.advance(Duration::from_secs(1));
        view.peers.len() < 8
    });
}

/// Requests a piece until it arrives. Returns the number of attempts.
fn attempts_to_fetch(hidden: &mut TestPeer, sentry: &TestPeer, job: u8, piece: &[u8]) -> usize {
    let request = BlobRequest::input(JobId(sha256(&[job])), 0);
    let arrived = (1..=100).find(|_| {
        hidden.handle.fetch_piece(sentry.handle.peer_id(), request, Some(sha256(piece))).unwrap();
        let outcome = next(&mut hidden.events.bulk, "a response", Some).outcome;
        outcome.is_ok_and(|chunk| {
            assert_eq!(chunk.bytes, piece, "false data were relayed");
            true
        })
    });
    arrived.expect("the piece arrives")
}

/// Method: eight unstaked peers are silent, and eight send false data at once. The file is on a validator,
/// then on a full node, then nowhere.
#[test]
fn a_sentry_relays_true_pieces_among_silent_and_lying_unstaked_peers() {
    relay_among_hostile_unstaked_peers();
}

#[test]
#[ignore = "speed: three searches take less than the timeout of one request"]
fn speed_silent_and_lying_unstaked_peers_do_not_hold_up_the_relay_of_a_sentry() {
    let took = relay_among_hostile_unstaked_peers();
    assert!(
        took < RequestProtocol::Blob.timeout(),
        "a silent unstaked peer was waited for: {took:?}"
    );
}

/// Returns how long the three searches took.
fn relay_among_hostile_unstaked_peers() -> Duration {
    let (mut hidden, sentry, public) = start_with(&RateLimits::default());
    sentry.world.seats.lock().extend([validator(HIDDEN), validator(PUBLIC)]);
    let full_node = TestPeer::connect(unstaked(50, TestTransport::Quic), &sentry);
    let runtime = Runtime::new().unwrap();
    let connect = || runtime.block_on(RawPeer::handshaked(sentry.address(), RequestProtocol::Blob));
    let _silent = [(); 8].map(|()| connect());
    let lie = frame(&encode(&(1_u32, 3_u64, "lie")));
    for _ in 0..8 {
        runtime.spawn(connect().serve(lie.clone()));
    }
    let clock = Clock::system();
    for (job, holder) in [(1, &public), (2, &full_node)] {
        *holder.world.blob.lock() = vec![job; 100];
        attempts_to_fetch(&mut hidden, &sentry, job, &[job; 100]);
        holder.world.blob.lock().clear();
    }
    let missing = BlobRequest::input(JobId::ZERO, 0);
    let is_denied = (0..100).any(|_| {
        hidden.handle.fetch_piece(sentry.handle.peer_id(), missing, Some(sha256(b""))).unwrap();
        next(&mut hidden.events.bulk, "a failure", Some).outcome == Err(FetchFailure::NotHeld)
    });
    assert!(is_denied, "silent unstaked peers keep the sentry from denying an input");
    clock.now()
}

/// Method: the full node's disk is blocked until the first attempt has failed, and then for good.
#[test]
fn a_sentry_keeps_the_late_piece_of_an_unstaked_peer_for_the_next_attempt() {
    let (mut hidden, sentry, _public) = start_with(&RateLimits::default());
    sentry.world.seats.lock().push(validator(HIDDEN));
    let full_node = TestPeer::connect(unstaked(50, TestTransport::Quic), &sentry);
    let mut disk = full_node.world.blob.lock();
    let request = BlobRequest::input(JobId(sha256(&[1])), 0);
    hidden.handle.fetch_piece(sentry.handle.peer_id(), request, Some(sha256(b"late"))).unwrap();
    assert!(next(&mut hidden.events.bulk, "a failure", Some).outcome.is_err());
    *disk = b"late".to_vec();
    drop(disk);
    // The denial of the public validator, and the piece.
    sentry.wait_count("p2p_requests_total", &[("protocol", "blob"), ("outcome", "ok")], 2.0);
    full_node.world.blob.lock().clear();
    assert_eq!(attempts_to_fetch(&mut hidden, &sentry, 1, b"late"), 1);
}

/// Method: the disk of the public validator is blocked after its first piece.
#[test]
fn a_sentry_does_not_deny_an_input_that_a_validator_sends_slowly() {
    let (mut hidden, sentry, public) = start_with(&RateLimits::default());
    sentry.world.seats.lock().push(validator(HIDDEN));
    *public.world.blob.lock() = b"first".to_vec();
    attempts_to_fetch(&mut hidden, &sentry, 1, b"first");
    let _blocked = public.world.blob.lock();
    let request = BlobRequest::input(JobId(sha256(&[1])), 1);
    hidden.handle.fetch_piece(sentry.handle.peer_id(), request, Some(sha256(b"second"))).unwrap();
    assert_eq!(next(&mut hidden.events.bulk, "a failure", Some).outcome, Err(FetchFailure::Busy));
}
