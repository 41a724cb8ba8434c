//! Tests of `SnapshotFetch`. Each validator set here has one member. Validators and peers are
//! identified by the seeds of their keys. The attacks run in [`join`], which simulates the peers.

use palisade_net::NodeKey;
use palisade_protocol::block::Header;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{BlockId, ChainId};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::history::block_leaf;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::light_client::{CheckpointBlock, LightBlock};
use palisade_protocol::merkle::MerkleTree;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Signed;
use palisade_protocol::snapshot::{
    BlockInclusion, SNAPSHOT_VERSION, SnapshotOffer, SnapshotResponse,
};
use palisade_protocol::units::{Amount, Round, TimeMs};
use palisade_protocol::validators::{ValidatorEntry, ValidatorSet};
use palisade_protocol::vote::{CertificateSignature, CommitCertificate};

use super::*;

/// Seed of the peer that is a sentry of this node.
const SENTRY: u8 = 99;
const CHECKPOINT: Height = Height(10);
/// Height and number of chunks of the snapshot that honest peers offer.
const HEIGHT: u64 = 5_000;
const CHUNKS: u32 = 400;
/// The first byte of the chunks of true snapshots.
const TRUE: u8 = 0;

fn chain() -> ChainId {
    ChainId::of_genesis(b"palisade-local")
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32]).unwrap()
}

fn peer(seed: u8) -> PeerId {
    NodeKey::from_secret(&key(seed)).unwrap().peer_id()
}

/// A set of one validator.
fn set(seed: u8) -> ValidatorSet {
    ValidatorSet::new(vec![ValidatorEntry {
        id: ValidatorId(sha256(&[seed])),
        consensus_key: key(seed).public(),
        power: 1,
    }])
}

fn certify(header: &Header, voter: u8) -> CommitCertificate {
    let mut certificate = CommitCertificate {
        height: header.height,
        round: Round::ZERO,
        block: header.id(),
        signatures: Vec::new(),
    };
    let signer = key(voter).public();
    let vote = Signed::sign(certificate.vote(signer), &key(voter), &chain());
    certificate.signatures.push(CertificateSignature { signer, signature: vote.signature });
    certificate
}

/// A block that the validator `voter` certifies, and that names `next` as the next set. Its time is
/// its height.
fn light_block(height: u64, voter: u8, next: u8) -> LightBlock {
    let next_set = set(next);
    let header = Header {
        height: Height(height),
        time_ms: TimeMs(height),
        parent: Digest([2; 32]),
        state_root: Digest([3; 32]),
        next_set: next_set.digest(),
        ..Header::ZERO
    };
    LightBlock { certificate: certify(&header, voter), header, next_set }
}

/// The leaves of the first blocks.
fn leaves(count: u64) -> impl Iterator<Item = Digest> {
    (1..=count).map(|height| block_leaf(&light_block(height, 1, 1).header.id(), &Digest::ZERO))
}

fn checkpoint_block(next: u8) -> CheckpointBlock {
    let LightBlock { header, next_set, .. } = light_block(CHECKPOINT.0, 1, next);
    let before = leaves(CHECKPOINT.0 - 1).collect();
    CheckpointBlock { header, results_root: Digest::ZERO, before, next_set }
}

fn offer(offer: SnapshotOffer) -> Vec<u8> {
    encode(&SnapshotResponse::Offer(Box::new(offer)))
}

fn genesis() -> Genesis {
    Genesis {
        chain_id: chain(),
        chain_name: "palisade-local".to_owned(),
        time_ms: TimeMs::ZERO,
        conformance: Digest::ZERO,
        protocol: 1,
        reward_pool: Amount::ZERO,
        treasury: Amount::ZERO,
        guardian: None,
        history: leaves(0).collect(),
        models: Vec::new(),
        members: Vec::new(),
        listings: Vec::new(),
        params: Params::local(),
        accounts: Vec::new(),
        validators: Vec::new(),
    }
}

/// The chunks of a list: its tag and their numbers.
fn chunks(tag: u8, count: u32) -> impl Iterator<Item = Vec<u8>> {
    (0..count).map(move |number| [&[tag][..], &number.to_be_bytes()].concat())
}

/// A snapshot that the validator `voter` has certified.
fn snapshot_of(voter: u8, height: u64, tag: u8, count: u32) -> SnapshotOffer {
    let manifest = SnapshotManifest {
        version: SNAPSHOT_VERSION,
        chain: chain(),
        height: Height(height),
        block: BlockId(Digest([2; 32])),
        root: Digest([3; 32]),
        leaves: 1,
        chunks: chunks(tag, count).map(|chunk| sha256(&chunk)).collect(),
    };
    let next = light_block(height + 1, voter, 1);
    SnapshotOffer { checkpoint_block: checkpoint_block(1), manifest, next, inclusion: None }
}

fn snapshot(voter: u8) -> SnapshotOffer {
    snapshot_of(voter, HEIGHT, TRUE, CHUNKS)
}

/// A fetch whose peers were asked for their offers. The checkpoint's header has the time 10.
fn new_fetch(peers: &[u8]) -> SnapshotFetch {
    let checkpoint = checkpoint_block(1).checkpoint();
    let trust =
        JoinTrust { genesis: genesis(), checkpoint, since: TimeMs(3), snapshot_min: Height::ZERO };
    let mut fetch = SnapshotFetch::new(trust, BTreeSet::from([peer(SENTRY)]), BTreeSet::new());
    peers.iter().for_each(|seed| fetch.add_peer(peer(*seed), None));
    assert_eq!(fetch.take_actions().len(), peers.len(), "all are asked at once");
    fetch
}

fn receive(fetch: &mut SnapshotFetch, seed: u8, offer: &[u8]) -> ResponseVerdict<Height> {
    fetch.offer_received(peer(seed), CHECKPOINT, Some(offer), usize::MAX)
}

fn actions_after(fetch: &mut SnapshotFetch, ticks: u64) -> Vec<SnapshotAction> {
    (0..ticks).for_each(|_| fetch.tick());
    fetch.take_actions()
}

fn offer_request(seed: u8, from: Height) -> SnapshotAction {
    SnapshotAction::RequestOffer { peer: peer(seed), from }
}

/// A simulated peer.
#[derive(Clone, Copy)]
struct SimulatedPeer {
    connects_at: u64,
    /// Time that each chunk takes.
    delay: u64,
    validator: Option<ValidatorId>,
    /// The arguments of [`snapshot_of`] for its offer.
    height: u64,
    tag: u8,
    count: u32,
}

const HONEST: SimulatedPeer = SimulatedPeer {
    connects_at: SECOND,
    delay: 1,
    validator: None,
    height: HEIGHT,
    tag: TRUE,
    count: CHUNKS,
};

#[derive(Debug, PartialEq, Eq)]
struct JoinResult {
    ticks: u64,
    height: u64,
}

/// Runs a join on a disk with space for `capacity` chunks. A list is false if its tag is above 100.
fn join(servers: &[SimulatedPeer], capacity: usize) -> JoinResult {
    let mut fetch = new_fetch(&[]);
    let servers: BTreeMap<PeerId, SimulatedPeer> =
        (1..).map(peer).zip(servers.iter().copied()).collect();
    let lists = servers.values().flat_map(|server| chunks(server.tag, server.count));
    let contents: BTreeMap<Digest, Vec<u8>> = lists.map(|chunk| (sha256(&chunk), chunk)).collect();
    let mut in_flight = Vec::new();
    let mut disk = BTreeSet::new();
    for now in 0..600 * SECOND {
        for (peer, server) in servers.iter().filter(|(_, server)| server.connects_at == now) {
            fetch.add_peer(*peer, server.validator);
        }
        let mut arrived: Vec<_> = in_flight.extract_if(.., |(due, _, _)| *due <= now).collect();
        loop {
            let actions = fetch.take_actions();
            for action in &actions {
                match *action {
                    SnapshotAction::RequestOffer { peer, from } => {
                        let SimulatedPeer { height, tag, count, .. } = servers[&peer];
                        let offer = offer(snapshot_of(1, height, tag, count));
                        fetch.offer_received(peer, from, Some(&offer), capacity / 2);
                    }
                    SnapshotAction::RequestChunk { peer, hash } => {
                        in_flight.push((now + servers[&peer].delay, peer, hash));
                    }
                    SnapshotAction::RemoveChunk(hash) => assert!(disk.remove(&hash)),
                    SnapshotAction::Replace(_) => {}
                    SnapshotAction::RequestLightBlock { .. } => panic!("the set has not changed"),
                }
            }
            if let Some((_, peer, hash)) = arrived.pop() {
                let chunk = BlobChunk { size: 5, bytes: contents[&hash].clone() };
                match fetch.chunk_received(peer, hash, Ok(chunk)) {
                    ResponseVerdict::Valid(_) if disk.len() >= capacity => fetch.reclaim_space(),
                    ResponseVerdict::Valid(_) => {
                        assert!(disk.insert(hash));
                        fetch.chunk_stored(hash);
                    }
                    other => assert_eq!(other, ResponseVerdict::Ignored),
                }
            } else if actions.is_empty() {
                break;
            }
        }
        while let Some((id, ChunkDownload { manifest, .. })) = fetch.download_to_check() {
            assert!(manifest.chunks.iter().all(|hash| disk.contains(hash)));
            if contents[&manifest.chunks[0]][0] <= 100 {
                return JoinResult { ticks: now, height: manifest.height.0 };
            }
            assert!(fetch.reject(id).iter().all(|peer| servers[peer].tag > 100));
        }
        fetch.tick();
    }
    panic!("not joined");
}

#[test]
fn chunks_come_from_all_peers_that_offer_them() {
    let ticks = |count| join(&vec![HONEST; count], usize::MAX).ticks - HONEST.connects_at;
    assert_eq!([ticks(1), ticks(2), ticks(4)], [100, 50, 25]);
}

/// Goal: hostile peers that connect and answer first do not delay a join. Method: compare with a
/// join without them. Their ids are before, between and after those of the two honest peers.
#[test]
fn hostile_offers_do_not_delay_a_join() {
    let first = SimulatedPeer { connects_at: 0, ..HONEST };
    let dripping = SimulatedPeer { delay: 4 * SECOND, ..first };
    let attacks = [
        ("a false list, slowly", SimulatedPeer { tag: 101, count: 256, ..dripping }),
        ("a short false list, quickly", SimulatedPeer { tag: 101, count: 3, ..first }),
        ("a long false list, quickly", SimulatedPeer { tag: 101, count: 4_000, ..first }),
        (
            "a false list of a later block",
            SimulatedPeer { tag: 101, height: HEIGHT + 999, ..dripping },
        ),
        ("the true list, slowly", dripping),
        ("the true list, and no chunk", SimulatedPeer { delay: 1_000 * SECOND, ..first }),
        ("a true snapshot that is old", SimulatedPeer { tag: 1, height: 1_000, count: 3, ..first }),
    ];
    let usual = join(&[HONEST; 2], usize::MAX);
    for (name, attacker) in attacks {
        for count in [1, 20] {
            let own_tag = |number: u8| if attacker.tag > 100 { 101 + number } else { attacker.tag };
            let attackers =
                (0..count).map(|number| SimulatedPeer { tag: own_tag(number), ..attacker });
            let servers: Vec<SimulatedPeer> = attackers.chain([HONEST; 2]).collect();
            let joined = join(&servers, usize::MAX);
            assert_eq!(joined.height, HEIGHT, "{name}");
            assert!(joined.ticks <= usual.ticks + 1, "{count} x {name}: {joined:?}, {usual:?}");
        }
    }
}

#[test]
fn a_newer_snapshot_is_awaited_only_as_long_as_it_would_save() {
    let usual = join(&[HONEST], usize::MAX);
    let newer = SimulatedPeer { tag: 101, height: HEIGHT + 1_000, delay: 4 * SECOND, ..HONEST };
    let ticks = usual.ticks + SYNC_TIME_PER_INTERVAL;
    assert_eq!(join(&[HONEST, newer], usize::MAX), JoinResult { ticks, ..usual });
}

/// The disk has space for just the true snapshot and its state. Eight peers fill it again and again
/// with lists that are shorter, and another lists more than the disk holds.
#[test]
fn false_lists_give_way_on_a_full_disk() {
    let validator = SimulatedPeer { validator: Some(set(1).members()[0].id), ..HONEST };
    let mut servers = vec![validator, SimulatedPeer { tag: 200, count: 4_000, ..HONEST }];
    servers.extend((101..109).map(|tag| SimulatedPeer {
        tag,
        count: 390,
        connects_at: 0,
        ..HONEST
    }));
    let usual = join(&[validator], 800);
    let joined = join(&servers, 800);
    assert!(joined.ticks <= usual.ticks + usual.ticks / 10, "{joined:?}, {usual:?}");
}

#[test]
fn a_snapshot_that_does_not_fit_is_requested_again() {
    let mut fetch = new_fetch(&[1]);
    let offer = offer(snapshot(1));
    assert_eq!(
        fetch.offer_received(peer(1), CHECKPOINT, Some(&offer), 399),
        ResponseVerdict::Ignored
    );
    assert_eq!((fetch.take_too_long(), fetch.chunks_left()), (Some(400), None));
    assert_eq!(actions_after(&mut fetch, SECOND), [offer_request(1, CHECKPOINT)]);
}

/// All lists are complete, that of the validator last. The third peer belongs to a validator that has left.
#[test]
fn the_list_of_a_validator_is_checked_first() {
    let mut fetch = new_fetch(&[1, 2, 3]);
    fetch.add_peer(peer(2), Some(set(1).members()[0].id));
    fetch.add_peer(peer(3), Some(set(7).members()[0].id));
    for (seed, height) in [(3, 23), (1, 21), (2, 22)] {
        receive(&mut fetch, seed, &offer(snapshot_of(1, height, TRUE, 0)));
        assert!(fetch.download_to_check().is_none(), "offers are compared first");
        fetch.tick();
    }
    actions_after(&mut fetch, COMPARISON);
    let order = std::iter::from_fn(|| {
        let (id, _) = fetch.download_to_check()?;
        fetch.reject(id).pop()
    });
    assert!(order.eq([2, 3, 1].map(peer)));
}

/// The first peer is silent, the second has nothing, the third drips, and the fourth sends a MiB per second.
#[test]
fn peers_that_send_little_are_replaced() {
    let mut fetch = new_fetch(&[1, 2, 3, 4]);
    receive(&mut fetch, 2, &encode(&SnapshotResponse::Unavailable));
    let bytes = vec![0; SNAPSHOT_CHUNK_BYTES_MAX];
    let hash = sha256(&bytes);
    let mut listed = snapshot(1);
    listed.manifest.chunks = vec![hash];
    for seed in [3, 4] {
        receive(&mut fetch, seed, &offer(listed.clone()));
    }
    let mut replaced = BTreeSet::new();
    for now in 0..2 * IDLE_LIMIT_MIN {
        for action in actions_after(&mut fetch, 1) {
            if let SnapshotAction::Replace(peer) = action {
                replaced.insert(peer);
            }
        }
        for seed in [3, 4].into_iter().filter(|seed| *seed == 4 || now % SECOND == 0) {
            fetch.chunk_received(peer(seed), hash, Ok(BlobChunk { size: 0, bytes: bytes.clone() }));
        }
    }
    assert_eq!(replaced, BTreeSet::from([1, 2, 3].map(peer)));
}

/// Offers the snapshot, and answers the first request for a chunk with `response`.
fn answer_chunk(
    seed: u8,
    response: Result<BlobChunk, FetchFailure>,
) -> (SnapshotFetch, ResponseVerdict<Vec<u8>>) {
    let mut fetch = new_fetch(&[seed]);
    receive(&mut fetch, seed, &offer(snapshot(1)));
    let SnapshotAction::RequestChunk { peer, hash } = fetch.take_actions()[0] else {
        panic!("no chunk is requested");
    };
    let received = fetch.chunk_received(peer, hash, response);
    (fetch, received)
}

#[test]
fn a_peer_with_a_false_chunk_is_not_asked_again() {
    let (mut fetch, received) = answer_chunk(1, Ok(BlobChunk { size: 1, bytes: vec![1] }));
    assert!(matches!(received, ResponseVerdict::Invalid(_)), "{received:?}");
    fetch.add_peer(peer(1), None);
    assert_eq!(actions_after(&mut fetch, SECOND), [SnapshotAction::Replace(peer(1)); 2]);
}

/// A peer has deleted its snapshot, or a sentry has relayed a corrupt chunk.
#[test]
fn a_peer_without_a_chunk_is_asked_for_another_offer() {
    let corrupt = Ok(BlobChunk { size: 1, bytes: vec![1] });
    for (seed, response) in [(1, Err(FetchFailure::NotHeld)), (SENTRY, corrupt)] {
        let (mut fetch, received) = answer_chunk(seed, response);
        assert_eq!((received, fetch.chunks_left()), (ResponseVerdict::Ignored, None));
        assert_eq!(actions_after(&mut fetch, SECOND), [offer_request(seed, CHECKPOINT)]);
    }
}

/// The chunks are from an earlier attempt, and another peer's list comes first.
#[test]
fn stored_chunks_are_not_requested() {
    let mut fetch = new_fetch(&[1, 2]);
    fetch.stored = chunks(TRUE, CHUNKS - 1).map(|chunk| sha256(&chunk)).collect();
    receive(&mut fetch, 1, &offer(snapshot_of(1, HEIGHT, 101, 9)));
    fetch.take_actions();
    receive(&mut fetch, 2, &offer(snapshot(1)));
    let hash = *snapshot(1).manifest.chunks.last().unwrap();
    assert_eq!(fetch.take_actions(), [SnapshotAction::RequestChunk { peer: peer(2), hash }]);
}

/// An offer from before the checkpoint. Its certificate is worthless.
fn older_snapshot(height: u64) -> SnapshotOffer {
    let siblings = MerkleTree::new(leaves(CHECKPOINT.0).collect()).path(height).unwrap();
    let inclusion = Some(BlockInclusion { results_root: Digest::ZERO, siblings });
    SnapshotOffer { inclusion, ..snapshot_of(77, height, TRUE, 1) }
}

#[test]
fn hashes_prove_a_snapshot_from_before_the_checkpoint() {
    for height in 2..CHECKPOINT.0 {
        let received = receive(&mut new_fetch(&[1]), 1, &offer(older_snapshot(height)));
        assert_eq!(received, ResponseVerdict::Valid(Height(height)));
    }
    let at_checkpoint = offer(snapshot_of(1, CHECKPOINT.0, TRUE, 1));
    assert_eq!(
        receive(&mut new_fetch(&[1]), 1, &at_checkpoint),
        ResponseVerdict::Valid(CHECKPOINT)
    );
}

/// Retired validators could sign other blocks after the first, and the node has better than the second.
#[test]
fn a_true_snapshot_that_is_too_old_is_ignored() {
    let mut fetch = new_fetch(&[1, 2]);
    assert_eq!(receive(&mut fetch, 1, &offer(older_snapshot(1))), ResponseVerdict::Ignored);
    fetch.trust.snapshot_min = Height(6);
    assert_eq!(receive(&mut fetch, 2, &offer(older_snapshot(5))), ResponseVerdict::Ignored);
    assert_eq!(fetch.outdated_checkpoint(), None);
}

/// Offers a snapshot that `voter` has certified, and answers all requests for light blocks.
fn catch_up(voter: u8, block: impl Fn(u64) -> LightBlock) -> ResponseVerdict<Height> {
    let mut fetch = new_fetch(&[1]);
    let mut received = receive(&mut fetch, 1, &offer(snapshot(voter)));
    while let [SnapshotAction::RequestLightBlock { peer, height }] = fetch.take_actions()[..] {
        let response = encode(&SnapshotResponse::LightBlock(Box::new(block(height.0))));
        received = fetch.offer_received(peer, height, Some(&response), usize::MAX);
    }
    received
}

#[test]
fn a_snapshot_is_proven_after_a_hundred_rotations_of_all_keys() {
    let voter = |height: u64| u8::try_from(1 + height / 50).unwrap();
    let block = |height| light_block(height, voter(height), voter(height + 1));
    assert_eq!(catch_up(voter(HEIGHT + 1), block), ResponseVerdict::Valid(Height(HEIGHT)));
    assert!(matches!(catch_up(200, block), ResponseVerdict::Invalid(_)));
    assert!(matches!(catch_up(2, |height| light_block(height, 2, 2)), ResponseVerdict::Invalid(_)));
    assert!(matches!(catch_up(2, |_| block(11)), ResponseVerdict::Invalid(_)));
}

#[test]
fn an_unproven_or_pruned_offer_does_not_affect_other_peers() {
    let mut fetch = new_fetch(&[1, 2, 3]);
    receive(&mut fetch, 1, &offer(snapshot(2)));
    assert!(!fetch.take_is_pruned());
    receive(&mut fetch, 2, &encode(&SnapshotResponse::Pruned));
    assert!(fetch.take_is_pruned() && fetch.outdated_checkpoint().is_none());
    assert_eq!(receive(&mut fetch, 3, &offer(snapshot(1))), ResponseVerdict::Valid(Height(HEIGHT)));
}

/// Goal: validators that have unbonded since the checkpoint cannot make a node join a forged chain.
#[test]
fn a_checkpoint_from_before_the_unbonding_time_is_refused() {
    for (since, refused) in [(10, false), (11, true)] {
        let mut fetch = new_fetch(&[1]);
        fetch.trust.since = TimeMs(since);
        let received = receive(&mut fetch, 1, &offer(snapshot(1)));
        assert_eq!(received == ResponseVerdict::Ignored, refused);
        assert_eq!(fetch.outdated_checkpoint().is_some(), refused);
    }
}

#[test]
fn a_peer_with_a_false_offer_is_not_asked_again() {
    let mut other_root = snapshot(1);
    other_root.manifest.root = Digest::ZERO;
    let mut other_past = older_snapshot(5);
    other_past.manifest.root = Digest::ZERO;
    other_past.next.header.state_root = Digest::ZERO;
    for offer in [
        offer(SnapshotOffer { checkpoint_block: checkpoint_block(2), ..snapshot(2) }),
        offer(snapshot_of(2, CHECKPOINT.0, TRUE, 1)),
        // Signatures do not prove the past.
        offer(snapshot_of(1, 5, TRUE, 1)),
        offer(other_past),
        offer(other_root),
        vec![1],
    ] {
        let mut fetch = new_fetch(&[1]);
        let received = receive(&mut fetch, 1, &offer);
        assert!(matches!(received, ResponseVerdict::Invalid(_)), "{received:?}");
        assert_eq!(actions_after(&mut fetch, SECOND), [SnapshotAction::Replace(peer(1))]);
    }
}
