//! Goal: proposed blocks, decided blocks, snapshot offers and chunks of blobs (model and job files)
//! are fetched completely, and every request ends with a response or a failure.

use palisade_net::{
    BlobAccess, BlobRequest, CHUNK_BYTES, ChunkEvent, ConsensusEvent, EncodedDecision,
    FetchFailure, PeerId,
};
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, chain, cluster, config, header, next, unstaked,
};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::light_client::{CheckpointBlock, LightBlock};
use palisade_protocol::merkle::Frontier;
use palisade_protocol::snapshot::{
    REQUEST_TILES_MAX, SNAPSHOT_CHUNKS_MAX, SnapshotManifest, SnapshotOffer, SnapshotRequest,
    SnapshotResponse,
};
use palisade_protocol::tiles::{TILE_BYTES_MAX, Tile};
use palisade_protocol::units::{Height, Round};
use palisade_protocol::validators::ValidatorSet;
use palisade_protocol::vote::CommitCertificate;

/// Waits for the result of the next block request; `None` if it has failed.
pub(crate) fn next_block(node: &mut TestPeer) -> Option<Vec<u8>> {
    node.next("a block", |event| match event {
        ConsensusEvent::Block { bytes, .. } => Some(bytes),
        _ => None,
    })
}

fn next_decided_blocks(node: &mut TestPeer) -> Vec<EncodedDecision> {
    node.next("blocks", |event| match event {
        ConsensusEvent::DecidedBlocks { blocks, .. } => Some(blocks),
        _ => None,
    })
}

fn next_chunk(node: &mut TestPeer) -> ChunkEvent {
    next(&mut node.events.bulk, "a chunk", Some)
}

#[test]
fn the_largest_block_is_fetched_and_an_unknown_one_is_not() {
    let mut nodes = cluster(2, TestTransport::Quic);
    let block_id = BlockId(sha256(b"held"));
    let bytes = vec![3; 1 << 20];
    nodes[0].world.bodies.lock().insert(block_id, bytes.clone());
    let peer = nodes[0].handle.peer_id();
    nodes[1].handle.fetch_block(peer, block_id).unwrap();
    assert_eq!(next_block(&mut nodes[1]), Some(bytes));
    nodes[1].handle.fetch_block(peer, BlockId(sha256(b"other"))).unwrap();
    assert_eq!(next_block(&mut nodes[1]), None);
}

#[test]
fn a_sync_response_has_at_most_64_blocks() {
    let mut nodes = cluster(2, TestTransport::Quic);
    let block =
        |height: u8| EncodedDecision { block: vec![height; 900], certificate: vec![1; 300] };
    *nodes[0].world.decided.lock() = (0..100).map(block).collect();
    let peer = nodes[0].handle.peer_id();
    nodes[1].handle.fetch_decided_blocks(peer, Height(10)).unwrap();
    let blocks = next_decided_blocks(&mut nodes[1]);
    assert_eq!(blocks, (10..74).map(block).collect::<Vec<_>>());
}

#[test]
fn snapshot_offers_are_served_up_to_the_largest() {
    let mut nodes = cluster(2, TestTransport::Quic);
    let peer = nodes[0].handle.peer_id();
    let largest = SnapshotOffer {
        checkpoint_block: CheckpointBlock {
            header: header(&[]),
            results_root: sha256(b"results"),
            before: Frontier::new(),
            next_set: ValidatorSet::new(Vec::new()),
        },
        inclusion: None,
        manifest: SnapshotManifest {
            version: 1,
            chain: chain(),
            height: Height(9),
            block: BlockId(sha256(b"block")),
            root: sha256(b"root"),
            leaves: 1,
            chunks: vec![sha256(b"chunk"); SNAPSHOT_CHUNKS_MAX],
        },
        next: LightBlock {
            header: header(&[]),
            next_set: ValidatorSet::new(Vec::new()),
            certificate: CommitCertificate {
                height: Height(10),
                round: Round::ZERO,
                block: BlockId(sha256(b"next")),
                signatures: Vec::new(),
            },
        },
    };
    let tiles = |count| SnapshotRequest::Tiles(Tile::all(1 << 20).take(count).collect());
    let full_tiles = vec![Some(vec![7; TILE_BYTES_MAX]); REQUEST_TILES_MAX];
    let exchanges = [
        (SnapshotRequest::LightBlock(Height(3)), SnapshotResponse::Pruned),
        (SnapshotRequest::Offer(Height(3)), SnapshotResponse::Offer(Box::new(largest))),
        (tiles(REQUEST_TILES_MAX), SnapshotResponse::Tiles(full_tiles)),
    ];
    for (id, (request, response)) in (0..).zip(exchanges) {
        *nodes[0].world.snapshot.lock() = response.clone();
        nodes[1].handle.request_snapshot(peer, id, &request).unwrap();
        let event = next(&mut nodes[1].events.snapshot, "a response", Some);
        assert_eq!((event.peer, event.id), (peer, id));
        assert_eq!(decode_canonical(&event.response.unwrap()), Ok(response));
    }
    for (peer, count) in [(PeerId::random(), 1), (peer, REQUEST_TILES_MAX + 1)] {
        nodes[1].handle.request_snapshot(peer, 9, &tiles(count)).unwrap();
        let event = next(&mut nodes[1].events.snapshot, "a failure", Some);
        assert_eq!((event.peer, event.response), (peer, None));
    }
}

/// The host tells its blob store whether the requester belongs to a validator (`BlobAccess`).
#[test]
fn blobs_are_fetched_in_chunks_with_the_access_of_the_requester() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let blob: Vec<u8> =
        (0..CHUNK_BYTES + 1_000).map(|at| u8::try_from(at % 251).unwrap()).collect();
    let key = sha256(&blob);
    *host.world.blob.lock() = blob.clone();
    let mut fetched = Vec::new();
    let mut guest = TestPeer::join(config(2, TestTransport::Quic), &host);
    guest.wait_for_peers(1);
    host.wait("the guest is known as a validator", |view| {
        view.peers.iter().any(|row| row.validator.is_some())
    });
    for offset in [0, CHUNK_BYTES as u64] {
        let request = BlobRequest { key, offset };
        guest.fetch_chunk(&host, request);
        let chunk = next_chunk(&mut guest).outcome.unwrap();
        assert_eq!(chunk.size, blob.len() as u64);
        fetched.extend_from_slice(&chunk.bytes);
    }
    assert_eq!(fetched, blob);
    let mut other = TestPeer::join(unstaked(50, TestTransport::Quic), &host);
    other.wait_for_peers(1);
    host.wait_for_peers(2);
    let request = BlobRequest { key: sha256(b"unknown"), offset: 0 };
    other.fetch_chunk(&host, request);
    assert_eq!(next_chunk(&mut other).outcome, Err(FetchFailure::NotHeld));
    let accesses = host.world.accesses.lock().clone();
    let proved = BlobAccess::Peer(vec![palisade_net_fixtures::support::validator(2)]);
    assert_eq!(accesses, [proved.clone(), proved, BlobAccess::Peer(Vec::new())]);
}

/// A large file takes more requests than a peer accepts at once. The node fails the excess requests
/// locally instead of sending them, so that it never exceeds the peer's rate limit.
#[test]
fn chunk_requests_stay_within_the_limit_of_the_peer() {
    let without_refill = |seed: u8| {
        let mut config = config(seed, TestTransport::Quic);
        // The token buckets must not refill during the test.
        config.limits.blob.requests.per *= 1_000;
        config.limits.validator_factor = 1;
        config
    };
    let host = TestPeer::start(without_refill(1));
    let guest = without_refill(2);
    let limit = guest.limits.blob.requests;
    let mut guest = TestPeer::join(guest, &host);
    guest.wait_for_peers(1);
    let blob = vec![7_u8; 1_000];
    let key = sha256(&blob);
    *host.world.blob.lock() = blob;
    let mut answered = 0;
    let mut held_back = 0;
    for _ in 0..2 * limit.burst {
        let request = BlobRequest { key, offset: 0 };
        guest.fetch_chunk(&host, request);
        match next_chunk(&mut guest).outcome {
            Ok(_) => answered += 1,
            Err(FetchFailure::NoAnswer) => held_back += 1,
            Err(other) => panic!("{other:?}"),
        }
    }
    assert_eq!(answered, limit.for_sender().burst);
    assert_eq!(answered + held_back, 2 * limit.burst);
    let refused = [("protocol", "blob"), ("outcome", "refused")];
    host.wait_count("p2p_requests_total", &refused, 0.0);
    host.wait_count("p2p_rate_limited_total", &[("scope", "request")], 0.0);
}

#[test]
fn requests_wait_for_a_free_stream() {
    let mut nodes = cluster(2, TestTransport::Quic);
    let peer = nodes[0].handle.peer_id();
    // The block protocol allows two streams to a peer, so ten of these requests must wait.
    for _ in 0..12 {
        nodes[1].handle.fetch_block(peer, BlockId(sha256(b"missing"))).unwrap();
    }
    for _ in 0..12 {
        assert_eq!(next_block(&mut nodes[1]), None);
    }
    nodes[0].wait_count("p2p_requests_total", &[("protocol", "body"), ("outcome", "served")], 12.0);
}

#[test]
fn requests_to_a_disconnected_peer_fail() {
    let mut nodes = cluster(2, TestTransport::Quic);
    let mut requester = nodes.pop().unwrap();
    let leaving = nodes.pop().unwrap();
    for _ in 0..12 {
        requester.handle.fetch_block(leaving.handle.peer_id(), BlockId(sha256(b"x"))).unwrap();
    }
    drop(leaving);
    for _ in 0..12 {
        assert_eq!(next_block(&mut requester), None);
    }
}

#[test]
fn requests_to_an_unknown_peer_fail() {
    let mut node = TestPeer::start(config(1, TestTransport::Quic));
    let unknown_peer = PeerId::random();
    node.handle.fetch_block(unknown_peer, BlockId(sha256(b"x"))).unwrap();
    assert_eq!(next_block(&mut node), None);
    node.handle.fetch_decided_blocks(unknown_peer, Height(1)).unwrap();
    assert!(next_decided_blocks(&mut node).is_empty());
    let request = BlobRequest { key: sha256(b"x"), offset: 0 };
    node.handle.fetch_chunk(unknown_peer, request).unwrap();
    assert_eq!(next_chunk(&mut node).outcome, Err(FetchFailure::NoAnswer));
}
