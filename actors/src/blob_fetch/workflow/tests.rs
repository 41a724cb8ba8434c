//! Tests of [`Fetcher`], which downloads *artifacts* (models and inputs of jobs) from
//! peers. The tests act as its actor: they check each intent and pass the outcome back.

use palisade_net::FetchFailure::{NoAnswer, NotHeld};
use palisade_net::{BlobChunk, FetchFailure};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{JobId, sha256};
use palisade_protocol::manifest::{
    InputManifest, MANIFEST_VERSION, ModelKind, ModelManifest, OutputSpec,
};

use super::peer_backoff::{FIRST_PAUSE, ROUND_PAUSE};
use super::pending_requests::LATE_AFTER;
use super::scheduling::{
    BACKGROUND_IN_FLIGHT_MAX, IN_FLIGHT_MAX, MODELS_PER_PEER_MAX, PER_PEER_MAX, RETRIES_PER_TICK,
};
use super::simulation::ms;
use super::*;

fn peer() -> PeerId {
    PeerId::random()
}

/// Five seconds and ten blocks.
pub(super) const PATIENCE: InputDeadlines = InputDeadlines {
    wait: Moment { time: Duration::from_secs(5), blocks: 10 },
    bytes_per_second: 8 << 20,
};

/// A model with this file, and its manifest.
pub(super) fn model_of(bytes: &[u8]) -> (Artifact, ModelManifest) {
    let manifest = ModelManifest {
        version: MANIFEST_VERSION,
        kind: ModelKind::Probe,
        name: "x".to_owned(),
        licence: String::new(),
        origin: None,
        card: Vec::new(),
        file: FileDigest::of(bytes),
        inputs: Vec::new(),
        outputs: vec![OutputSpec { name: "y".to_owned(), dtype: None, rank: None }],
    };
    (Artifact::Model(manifest.root()), manifest)
}

/// A model of three chunks: its artifact, its manifest and its bytes.
fn model() -> (Artifact, ModelManifest, Vec<u8>) {
    let bytes: Vec<u8> = (0..CHUNK_BYTES * 2 + 4).map(|n| u8::try_from(n % 251).unwrap()).collect();
    let (artifact, manifest) = model_of(&bytes);
    (artifact, manifest, bytes)
}

fn request(key: Digest, chunk: usize) -> BlobRequest {
    BlobRequest { key, offset: u64::try_from(chunk * CHUNK_BYTES).unwrap() }
}

/// Index of the requested chunk in its file.
fn index(request: BlobRequest) -> usize {
    usize::try_from(request.offset).unwrap() / CHUNK_BYTES
}

fn root(artifact: Artifact) -> BlobRequest {
    request_for(&(artifact, artifact.root(), 0))
}

fn chunk(bytes: &[u8], index: usize) -> Vec<u8> {
    bytes[index * CHUNK_BYTES..bytes.len().min((index + 1) * CHUNK_BYTES)].to_vec()
}

/// An honest peer's response to the request for chunk `index` of this file.
fn answer(bytes: &[u8], index: usize) -> Result<BlobChunk, FetchFailure> {
    Ok(BlobChunk { size: u64::try_from(bytes.len()).unwrap(), bytes: chunk(bytes, index) })
}

/// A fetcher to which each of these peers has sent a chunk quickly.
fn fetcher(peers: &[PeerId]) -> Fetcher {
    let mut fetcher = Fetcher::new(PATIENCE);
    fetcher.set_peers(peers.to_vec());
    peers.iter().for_each(|peer| fetcher.chunk_times.record(*peer, ms(1)));
    fetcher
}

/// Starts to fetch an artifact that is not stored. Returns the fetcher and its first intents.
fn start_fetch(artifact: Artifact, peers: &[PeerId]) -> (Fetcher, Vec<Intent>) {
    let mut fetcher = fetcher(peers);
    let intents = fetcher.fetch(artifact);
    (fetcher, intents)
}

/// Puts the fetcher into the state in which it has the manifest and lacks all chunks of the file.
/// Returns its requests.
fn request_chunks(fetcher: &mut Fetcher, artifact: Artifact, file: &FileDigest) -> Vec<Intent> {
    fetcher.manifests.insert(artifact, (Vec::new(), file.clone()));
    fetcher.put_manifest(artifact);
    fetcher.manifest_put(artifact, Some(file.chunks.clone()))
}

/// Advances the fetcher's clock, with ten blocks a second, and runs one tick.
fn advance(fetcher: &mut Fetcher, time: Duration) -> Vec<Intent> {
    let time = fetcher.now.time + time;
    fetcher.set_time(Moment { time, blocks: u64::try_from(time.as_millis() / 100).unwrap() });
    fetcher.tick()
}

#[test]
fn a_file_that_is_stored_under_another_name_is_not_fetched() {
    let (artifact, manifest, _) = model();
    let holder = peer();
    let (mut fetcher, _) = start_fetch(artifact, &[holder]);
    assert_eq!(fetcher.fetch(artifact), []);
    fetcher.received(holder, root(artifact), answer(&encode(&manifest), 0));
    let mut contradicted = fetcher.clone();
    assert_eq!(fetcher.manifest_put(artifact, Some(vec![])), [Intent::Finished(artifact, true)]);
    assert_eq!(contradicted.manifest_put(artifact, None), [Intent::Finished(artifact, false)]);
}

#[test]
fn pieces_are_fetched_and_verified() {
    let (artifact, manifest, bytes) = model();
    let good = peer();
    let bad = peer();
    let other = peer();
    let (mut fetcher, intents) = start_fetch(artifact, &[bad, other, good]);
    let root = root(artifact);
    let encoded = encode(&manifest);
    assert_eq!(intents, [Intent::Request(bad, root)]);
    assert_eq!(
        fetcher.received(bad, root, answer(&[1, 2, 3], 0)),
        [Intent::Report(bad, root.key), Intent::Request(other, root)]
    );
    assert_eq!(
        fetcher.received(bad, root, answer(&encoded, 0)),
        [],
        "an unsolicited response is ignored"
    );
    assert_eq!(
        fetcher.received(other, root, answer(&encoded, 0)),
        [Intent::PutManifest(artifact, encoded.clone())]
    );
    let file = manifest.file;
    let missing = vec![file.chunks[0], file.chunks[2]];
    assert_eq!(
        fetcher.manifest_put(artifact, Some(missing)),
        [
            Intent::Request(other, request(file.sha256, 0)),
            Intent::Request(other, request(file.sha256, 2))
        ]
    );
    let mut wrong = bytes.clone();
    wrong[CHUNK_BYTES * 2] ^= 1;
    assert_eq!(
        fetcher.received(other, request(file.sha256, 2), answer(&wrong, 2)),
        [Intent::Request(good, request(file.sha256, 2))],
        "the peer is not reported, because the manifest may be wrong"
    );
    assert_eq!(
        fetcher.received(good, request(file.sha256, 2), answer(&bytes, 2)),
        [Intent::Store(artifact, file.chunks[2], chunk(&bytes, 2))]
    );
    assert_eq!(fetcher.chunk_stored(artifact, true), []);
    fetcher.received(other, request(file.sha256, 0), answer(&bytes, 0));
    assert_eq!(fetcher.chunk_stored(artifact, true), [Intent::PutManifest(artifact, encoded)]);
    assert_eq!(fetcher.manifest_put(artifact, Some(vec![])), [Intent::Finished(artifact, true)]);
}

/// Goal: a missing response is not a denial: the peer is asked again.
#[test]
fn a_busy_peer_is_asked_again() {
    let (artifact, ..) = model();
    let holder = peer();
    let (mut fetcher, _) = start_fetch(artifact, &[holder]);
    assert_eq!(fetcher.received(holder, root(artifact), Err(NoAnswer)), []);
    assert_eq!(advance(&mut fetcher, FIRST_PAUSE), [Intent::Request(holder, root(artifact))]);
}

#[test]
fn the_requests_for_an_input_name_only_its_job() {
    let bytes = vec![7; CHUNK_BYTES + 32];
    let manifest = InputManifest::of(&bytes);
    let job = JobId(sha256(b"job"));
    let holder = peer();
    let artifact = Artifact::Input { job, root: manifest.root() };
    let piece = |piece| BlobRequest::input(job, piece);
    let (mut fetcher, intents) = start_fetch(artifact, &[holder]);
    assert_eq!(intents, [Intent::Request(holder, piece(0))]);
    fetcher.received(holder, piece(0), answer(&encode(&manifest), 0));
    let intents = fetcher.manifest_put(artifact, Some(manifest.bundle.chunks.clone()));
    assert_eq!(intents, [1, 2].map(|index| Intent::Request(holder, piece(index))));
    let stored = Intent::Store(artifact, manifest.bundle.chunks[1], chunk(&bytes, 1));
    assert_eq!(fetcher.received(holder, piece(2), answer(&bytes, 1)), [stored]);
}

/// Method: fifty files of 512 MiB that no peer has, of which one peer says nothing.
#[test]
fn huge_files_that_do_not_exist_do_not_delay_others() {
    let peers = [peer(), peer(), peer()];
    let silent = peers[0];
    let holder = peers[2];
    let mut fetcher = fetcher(&peers);
    let mut intents = Vec::new();
    for number in 0..50 {
        let artifact = Artifact::Model(sha256(&[number]));
        let key = sha256(&[number, 0]);
        let chunks = (0..2_048_u32).map(|n| sha256(&n.to_be_bytes())).collect();
        let file = FileDigest { sha256: key, size: 512 << 20, chunks };
        intents.extend(request_chunks(&mut fetcher, artifact, &file));
    }
    let (artifact, manifest, bytes) = model();
    let mut stored = 0;
    for tick in 0..=20 {
        if tick == 20 {
            intents.extend(request_chunks(&mut fetcher, artifact, &manifest.file));
        }
        let mut sent_to_holder = 0;
        while let Some(intent) = intents.pop() {
            match intent {
                Intent::Request(peer, _) if peer == silent => {}
                Intent::Request(peer, request) => {
                    let is_held = peer == holder && request.key == manifest.file.sha256;
                    sent_to_holder += usize::from(peer == holder && !is_held);
                    let outcome =
                        if is_held { answer(&bytes, index(request)) } else { Err(NotHeld) };
                    intents.extend(fetcher.received(peer, request, outcome));
                }
                Intent::Store(..) => stored += 1,
                other => panic!("{other:?}"),
            }
        }
        assert!(tick < 10 || sent_to_holder <= RETRIES_PER_TICK, "{sent_to_holder} in tick {tick}");
        intents = advance(&mut fetcher, ms(100));
    }
    assert_eq!(stored, 3, "all chunks have arrived without any wait");
}

/// Goal: a file that its holder denied at first is not starved by a long download from that holder.
#[test]
fn a_second_attempt_gets_its_turn_beside_a_long_download() {
    let (denied, ..) = model();
    let (long, file) = long_model(20);
    let holder = peer();
    let (mut fetcher, _) = start_fetch(denied, &[holder]);
    fetcher.received(holder, root(denied), Err(NotHeld));
    assert_eq!(request_chunks(&mut fetcher, long, &file).len(), MODELS_PER_PEER_MAX);
    assert_eq!(advance(&mut fetcher, FIRST_PAUSE), []);
    let chunk = BlobChunk { size: file.size, bytes: vec![20; CHUNK_BYTES] };
    let next = fetcher.received(holder, request(file.sha256, 0), Ok(chunk));
    assert_eq!(next[1..], [Intent::Request(holder, root(denied))]);
}

#[test]
fn a_search_among_a_hundred_peers_takes_few_round_trips() {
    let peers: Vec<_> = (0..100).map(|_| peer()).collect();
    let (mut fetcher, mut intents) = start_fetch(model().0, &peers);
    let mut trips = 0;
    let mut asked = 0;
    while !intents.is_empty() {
        trips += 1;
        asked += intents.len();
        let deny = |intent| match intent {
            Intent::Request(peer, request) => fetcher.received(peer, request, Err(NotHeld)),
            other => panic!("{other:?}"),
        };
        intents = intents.into_iter().flat_map(deny).collect();
    }
    assert!(asked == 100 && trips <= 15, "{asked} peers in {trips} round trips");
}

/// Goal: a false manifest harms only the job that names it. Method: the manifest has the right file
/// hash but wrong chunk hashes, and the peers serve the true file.
#[test]
fn no_peer_is_reported_for_a_false_manifest() {
    let (_, mut manifest, bytes) = model();
    manifest.file.chunks = [5, 6, 7].map(|n| sha256(&[n])).to_vec();
    let artifact = Artifact::Model(manifest.root());
    let first = peer();
    let honest = peer();
    let (mut fetcher, _) = start_fetch(artifact, &[first, honest]);
    fetcher.received(first, root(artifact), answer(&encode(&manifest), 0));
    let file = manifest.file.clone();
    let mut intents = fetcher.manifest_put(artifact, Some(file.chunks));
    for _ in 0..100 {
        intents = match intents.pop() {
            Some(Intent::Request(peer, request)) => {
                let answer = answer(&bytes, index(request));
                intents.extend(fetcher.received(peer, request, answer));
                intents
            }
            Some(other) => panic!("{other:?}"),
            None => advance(&mut fetcher, ROUND_PAUSE),
        };
    }
    assert_eq!(advance(&mut fetcher, ROUND_PAUSE), [], "neither peer is asked again");
}

/// Goal: peers that lack a large file are not asked for each of its pieces, and their quick
/// `NotHeld` responses do not make the fetch fail. Method: only one peer of three has the file.
#[test]
fn a_large_file_is_fetched_from_its_only_holder() {
    let pieces = 264;
    let bytes: Vec<u8> =
        (0..pieces * CHUNK_BYTES).map(|n| u8::try_from(n / CHUNK_BYTES % 251).unwrap()).collect();
    let (artifact, manifest) = model_of(&bytes);
    let holder = peer();
    let mut fetcher = fetcher(&[peer(), peer(), holder]);
    let mut intents = request_chunks(&mut fetcher, artifact, &manifest.file);
    let mut denials = 0;
    let mut stored = 0;
    while let Some(intent) = intents.pop() {
        // Peers without the file respond first, so requests to the holder are postponed.
        match intent {
            Intent::Request(peer, request) if peer == holder => {
                let only_holder_left = intents
                    .iter()
                    .all(|next| matches!(next, Intent::Request(peer, _) if *peer == holder));
                if only_holder_left {
                    let answer = answer(&bytes, index(request));
                    intents.extend(fetcher.received(peer, request, answer));
                } else {
                    intents.insert(0, Intent::Request(peer, request));
                }
            }
            Intent::Request(peer, request) => {
                denials += 1;
                intents.extend(fetcher.received(peer, request, Err(NotHeld)));
            }
            Intent::Store(..) => {
                stored += 1;
                intents.extend(fetcher.chunk_stored(artifact, true));
            }
            Intent::PutManifest(..) => intents.extend(fetcher.manifest_put(artifact, Some(vec![]))),
            other => assert_eq!(other, Intent::Finished(artifact, true)),
        }
    }
    assert_eq!(stored, pieces);
    assert!(fetcher.transfers.is_empty());
    assert!(denials <= 2 * PER_PEER_MAX, "{denials}");
}

/// Goal: a fetch does not fail while the node has no peers, as after a start.
#[test]
fn fetches_wait_for_the_first_peer() {
    let (artifact, ..) = model();
    let (mut fetcher, intents) = start_fetch(artifact, &[]);
    assert_eq!(intents, []);
    for _ in 0..20 {
        assert_eq!(advance(&mut fetcher, ROUND_PAUSE), []);
        assert!(fetcher.is_requesting());
    }
    let late = peer();
    fetcher.set_peers(vec![late]);
    assert_eq!(fetcher.tick(), [Intent::Request(late, root(artifact))]);
}

/// Goal: a job can name any blob as its file. A peer that serves this blob is not at fault.
#[test]
fn a_peer_may_serve_a_blob_of_another_type() {
    let (artifact, manifest, bytes) = model();
    let honest = peer();
    let other = peer();
    for (named, held) in [
        (Artifact::Input { job: JobId::ZERO, root: artifact.root() }, encode(&manifest)),
        (Artifact::Model(sha256(b"some file")), b"some file".to_vec()),
    ] {
        let (mut fetcher, _) = start_fetch(named, &[honest, other]);
        assert_eq!(
            fetcher.received(honest, root(named), answer(&held, 0)),
            [Intent::Finished(named, false)],
            "the hash matches, so no peer can have a valid manifest"
        );
    }
    let long = Artifact::Model(sha256(&bytes));
    let (mut fetcher, _) = start_fetch(long, &[honest, other]);
    assert_eq!(
        fetcher.received(honest, root(long), answer(&bytes, 0)),
        [Intent::Request(other, root(long))],
        "the first chunk of a long file cannot be verified"
    );
}

/// Goal: a peer cannot end a fetch by sending the SHA-256 preimage of a manifest's root. The
/// preimage has the requested hash, so it could be mistaken for a blob of another type.
#[test]
fn the_preimage_of_a_root_is_not_its_manifest() {
    let (artifact, manifest, _) = model();
    let tag = sha256(b"palisade/model/v1");
    let preimage = [tag.as_ref(), tag.as_ref(), &encode(&manifest.reference())].concat();
    assert_eq!(sha256(&preimage), artifact.root());
    let bad = peer();
    let good = peer();
    let (mut fetcher, _) = start_fetch(artifact, &[bad, good]);
    assert_eq!(
        fetcher.received(bad, root(artifact), answer(&preimage, 0)),
        [Intent::Report(bad, artifact.root()), Intent::Request(good, root(artifact))]
    );
}

/// Goal: two models whose manifests name the same file both receive its chunks.
#[test]
fn artifacts_that_share_a_file_do_not_starve_each_other() {
    let (artifact, manifest, bytes) = model();
    let mut renamed = manifest.clone();
    renamed.name = "y".to_owned();
    let other = Artifact::Model(renamed.root());
    let from = peer();
    let mut fetcher = fetcher(&[from]);
    let file = manifest.file.clone();
    for (artifact, manifest) in [(artifact, &manifest), (other, &renamed)] {
        fetcher.fetch(artifact);
        fetcher.received(from, root(artifact), answer(&encode(manifest), 0));
        fetcher.manifest_put(artifact, Some(vec![file.chunks[0]]));
    }
    let first = request(file.sha256, 0);
    let mut stored = Vec::new();
    for _ in 0..2 {
        let intents = fetcher.received(from, first, answer(&bytes, 0));
        stored.extend(intents.into_iter().filter_map(|intent| match intent {
            Intent::Store(artifact, ..) => Some(artifact),
            _ => None,
        }));
    }
    stored.sort();
    let mut both = vec![artifact, other];
    both.sort();
    assert_eq!(stored, both);
}

/// Counts the requests for this key.
fn count_requests(intents: &[Intent], key: Digest) -> usize {
    let has_key = |intent: &&Intent| matches!(intent, Intent::Request(_, req) if req.key == key);
    intents.iter().filter(has_key).count()
}

/// A model with this number of distinct chunks, and the digest of its file.
fn long_model(chunks: u8) -> (Artifact, FileDigest) {
    let bytes: Vec<u8> = (0..chunks).flat_map(|n| vec![n + chunks; CHUNK_BYTES]).collect();
    let (artifact, manifest) = model_of(&bytes);
    (artifact, manifest.file)
}

/// Goal: a prefetch does not delay a file that a seat needs. Method: prefetch one file,
/// then fetch another, with enough peers to reach the limit of pending requests.
#[test]
fn seats_have_priority_over_prefetches() {
    let (prefetched, prefetched_file) = long_model(40);
    let (needed, needed_file) = long_model(60);
    let peers: Vec<_> = (0..8).map(|_| peer()).collect();
    let mut fetcher = fetcher(&peers);
    fetcher.background.insert(prefetched);
    let first = request_chunks(&mut fetcher, prefetched, &prefetched_file);
    let prefetches = count_requests(&first, prefetched_file.sha256);
    assert_eq!(prefetches, BACKGROUND_IN_FLIGHT_MAX);
    let second = request_chunks(&mut fetcher, needed, &needed_file);
    let remaining = IN_FLIGHT_MAX - BACKGROUND_IN_FLIGHT_MAX;
    assert_eq!(count_requests(&second, needed_file.sha256), remaining);
    // When a request of the prefetch ends, the next request is for the seat's file.
    let Some(Intent::Request(peer, request)) = first.first() else { panic!("{first:?}") };
    let next = fetcher.received(*peer, *request, Err(NotHeld));
    assert_eq!(count_requests(&next, needed_file.sha256), 1);
    assert_eq!(count_requests(&next, prefetched_file.sha256), 0);
    // If a seat needs the prefetched file, the transfer is not started again.
    assert_eq!(fetcher.fetch(prefetched), []);
}

#[test]
fn a_prefetch_can_be_cancelled() {
    let (artifact, file) = long_model(5);
    let only = peer();
    let mut fetcher = fetcher(&[only]);
    fetcher.background.insert(artifact);
    let intents = request_chunks(&mut fetcher, artifact, &file);
    let Some(Intent::Request(_, request)) = intents.first() else { panic!("{intents:?}") };
    fetcher.forget(&artifact);
    let late = answer(&[5; CHUNK_BYTES], 0);
    assert_eq!(fetcher.received(only, *request, late), []);
    assert_eq!(fetcher.chunk_stored(artifact, true), []);
    assert_eq!(
        fetcher.fetch(artifact),
        [Intent::Request(only, root(artifact))],
        "a new fetch starts from the beginning"
    );
}

/// Simulates the download of a file. Returns its duration, or `None` if it failed.
///
/// `answers` maps a peer and a chunk index to the delay of the response and whether the peer has
/// the chunk. Each peer handles its requests concurrently.
fn download_time(
    bytes: &[u8],
    peers: &[PeerId],
    answers: impl Fn(PeerId, usize) -> (Duration, bool),
) -> Option<Duration> {
    let (artifact, manifest) = model_of(bytes);
    let (mut fetcher, mut intents) = start_fetch(artifact, peers);
    // Pending responses: arrival time, peer, request, and whether the peer has the chunk.
    let mut pending: Vec<(Duration, PeerId, BlobRequest, bool)> = Vec::new();
    let step = Duration::from_millis(50);
    let mut missing = manifest.file.chunks.clone();
    loop {
        while let Some(intent) = intents.pop() {
            match intent {
                Intent::Request(peer, request) => {
                    let (delay, held) = answers(peer, index(request));
                    pending.push((fetcher.now.time + delay, peer, request, held));
                }
                Intent::PutManifest(..) => {
                    intents
                        .extend(fetcher.manifest_put(artifact, Some(std::mem::take(&mut missing))));
                }
                Intent::Store(..) => intents.extend(fetcher.chunk_stored(artifact, true)),
                Intent::Finished(_, held) => return held.then_some(fetcher.now.time),
                Intent::Report(..) => panic!("{intent:?}"),
            }
        }
        let due = pending.iter().position(|(at, ..)| *at <= fetcher.now.time);
        let Some(next) = due else {
            intents = advance(&mut fetcher, step);
            continue;
        };
        let (_, peer, request, held) = pending.remove(next);
        let outcome = if !held {
            Err(NotHeld)
        } else if request.key == artifact.root() {
            answer(&encode(&manifest), 0)
        } else {
            answer(bytes, index(request))
        };
        intents = fetcher.received(peer, request, outcome);
    }
}

/// Goal: slow peers cannot use up the time that a seat has for its files. Method: one honest peer has the file and
/// responds at once. The three other peers are asked first and delay the download in various ways.
#[test]
fn slow_peers_do_not_use_up_the_time_of_a_seat() {
    let short = chunk(&model().2, 0);
    let long: Vec<u8> = (0..12_u8).flat_map(|n| vec![n; CHUNK_BYTES]).collect();
    let never = ms(10_000);
    let peers = [peer(), peer(), peer(), peer()];
    let holder = peers[3];
    type Answers = fn(usize) -> (Duration, bool);
    let hostile: [(&str, Answers); 5] = [
        ("silent", |_| (ms(10_000), false)),
        ("just in time", |_| (ms(450), true)),
        ("just too late", |_| (ms(550), true)),
        ("all but the last chunk", |index| (ms(if index == 11 { 10_000 } else { 1 }), true)),
        ("denies what it has", |_| (ms(450), false)),
    ];
    for (name, hostile) in hostile {
        for (file, limit) in [(&short, ms(2_000)), (&long, ms(3_000))] {
            let took = download_time(file, &peers, |peer, index| {
                if peer == holder { (ms(1), true) } else { hostile(index) }
            });
            let took = took.unwrap_or(never);
            assert!(took <= limit, "{name}, {} bytes: {took:?}", file.len());
        }
    }
}

/// Goal: the fetcher waits for the only peer that has the file, even if that peer is slow.
#[test]
fn a_slow_holder_is_not_given_up() {
    let bytes: Vec<u8> = (0..12_u8).flat_map(|n| vec![n; CHUNK_BYTES]).collect();
    let peers = [peer(), peer(), peer()];
    let took = download_time(&bytes, &peers, |peer, _| {
        let holds = peer == peers[0];
        (ms(if holds { 1_500 } else { 1 }), holds)
    });
    assert!(took.is_some_and(|took| took < ms(10_000)), "{took:?}");
}

/// Goal: a peer that was slow in one transfer is asked last in later transfers.
#[test]
fn slow_peers_are_ranked_lower() {
    let (first, ..) = model();
    let (second, _) = long_model(5);
    let slow = peer();
    let good = peer();
    let (mut fetcher, intents) = start_fetch(first, &[slow, good]);
    assert_eq!(intents, [Intent::Request(slow, root(first))]);
    assert_eq!(advance(&mut fetcher, LATE_AFTER), [Intent::Request(good, root(first))]);
    let request_to = |peer| [Intent::Request(peer, root(second))];
    assert_eq!(fetcher.fetch(second), request_to(good));
    fetcher.set_peers(vec![slow, good]);
    assert_eq!(fetcher.received(good, root(second), Err(NotHeld)), request_to(slow));
}

/// Goal: a peer that delays its `NotHeld` response is ranked lower, too.
#[test]
fn a_slow_denial_counts_as_a_slow_response() {
    let (first, ..) = model();
    let (second, _) = long_model(5);
    let slow = peer();
    let good = peer();
    let (mut fetcher, _) = start_fetch(first, &[slow, good]);
    advance(&mut fetcher, ms(450));
    fetcher.received(slow, root(first), Err(NotHeld));
    assert_eq!(fetcher.fetch(second), [Intent::Request(good, root(second))]);
}

/// Goal: requests to a stalled peer do not block requests to other peers. Method: the stalled peer
/// is the first choice for many files at once.
#[test]
fn one_stalled_peer_does_not_delay_many_transfers() {
    let stalled = peer();
    let good = peer();
    let mut fetcher = fetcher(&[stalled, good]);
    let mut intents = Vec::new();
    for n in 0..40_u8 {
        let artifact = Artifact::Model(sha256(&[n]));
        intents.extend(fetcher.fetch(artifact));
    }
    let mut answered = BTreeSet::new();
    for _ in 0..20 {
        for intent in std::mem::take(&mut intents) {
            if let Intent::Request(peer, request) = intent
                && peer == good
            {
                answered.insert(request.key);
                intents.extend(fetcher.received(good, request, Err(NotHeld)));
            }
        }
        intents.extend(advance(&mut fetcher, ms(100)));
    }
    assert_eq!(answered.len(), 40, "every file is requested from the good peer");
}
