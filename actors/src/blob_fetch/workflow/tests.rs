//! Tests of [`Fetcher`], which downloads *artifacts* (models, inputs and outputs of jobs) from
//! peers. The tests act as its actor: they check each intent and pass the outcome back.

use net::FetchFailure::{NoAnswer, NotHeld};
use net::{Chunk, FetchFailure};
use protocol::codec::encode;
use protocol::digest::sha256;
use protocol::manifest::{InputManifest, InputTensor, MANIFEST_VERSION};
use protocol::result::{Dtype, OutputTensor, encode_blob, result_root};

use super::peer_backoff::{ROUND_PAUSE, ROUNDS_MAX, SILENCE_MAX};
use super::pending_requests::LATE_AFTER;
use super::scheduling::{IN_FLIGHT_MAX, PER_PEER_MAX, PREFETCH_IN_FLIGHT_MAX};
use super::*;

fn peer() -> PeerId {
    PeerId::random()
}

/// An input of one tensor with these bytes, and its manifest.
fn input_of(bytes: &[u8]) -> (Artifact, InputManifest) {
    let manifest = InputManifest {
        version: MANIFEST_VERSION,
        inputs: vec![InputTensor {
            name: "x".to_owned(),
            dtype: Dtype::F32,
            dims: vec![u64::try_from(bytes.len() / 4).unwrap()],
            offset: 0,
        }],
        bundle: FileDigest::of(bytes),
    };
    (Artifact::Input(manifest.root()), manifest)
}

/// An input of three chunks: its artifact, its manifest and its bytes.
fn input() -> (Artifact, InputManifest, Vec<u8>) {
    let bytes: Vec<u8> = (0..CHUNK_BYTES * 2 + 4).map(|n| u8::try_from(n % 251).unwrap()).collect();
    let (artifact, manifest) = input_of(&bytes);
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
    request(artifact.root(), 0)
}

fn chunk(bytes: &[u8], index: usize) -> Vec<u8> {
    bytes[index * CHUNK_BYTES..bytes.len().min((index + 1) * CHUNK_BYTES)].to_vec()
}

/// An honest peer's response to the request for chunk `index` of this file.
fn answer(bytes: &[u8], index: usize) -> Result<Chunk, FetchFailure> {
    Ok(Chunk { size: u64::try_from(bytes.len()).unwrap(), bytes: chunk(bytes, index) })
}

fn fetcher(peers: &[PeerId]) -> Fetcher {
    let mut fetcher = Fetcher::default();
    fetcher.set_peers(peers.to_vec());
    fetcher
}

/// Starts to fetch an artifact that is not stored. Returns the fetcher and its first intents.
fn start_fetch(artifact: Artifact, peers: &[PeerId]) -> (Fetcher, Vec<Intent>) {
    let mut fetcher = fetcher(peers);
    fetcher.fetch(artifact);
    let intents = fetcher.manifest_read(artifact, None);
    (fetcher, intents)
}

/// Tells the fetcher that all chunks of the file are missing, and returns its requests.
fn request_chunks(fetcher: &mut Fetcher, artifact: Artifact, file: &FileDigest) -> Vec<Intent> {
    fetcher.list_missing(artifact, file.clone());
    fetcher.missing_listed(artifact, Some(file.chunks.clone()))
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Advances the fetcher's clock and runs one tick.
fn advance(fetcher: &mut Fetcher, time: Duration) -> Vec<Intent> {
    fetcher.set_time(fetcher.now + time);
    fetcher.tick()
}

#[test]
fn stored_artifacts_are_not_fetched() {
    let (artifact, manifest, _) = input();
    let mut fetcher = Fetcher::default();
    assert_eq!(fetcher.fetch(artifact), [Intent::ReadManifest(artifact)]);
    assert_eq!(fetcher.fetch(artifact), []);
    let bundle = manifest.bundle.clone();
    let check = Intent::ListMissing(artifact, bundle.clone());
    let read = fetcher.manifest_read(artifact, Some(encode(&manifest)));
    assert_eq!(read, [check]);
    let listed = fetcher.missing_listed(artifact, Some(vec![]));
    assert_eq!(listed, [Intent::Assemble(artifact, bundle)]);
    let assembled = fetcher.assembled(artifact, true);
    assert_eq!(assembled, [Intent::Finished(artifact, true)]);
}

#[test]
fn pieces_are_fetched_and_verified() {
    let (artifact, manifest, bytes) = input();
    let (good, bad, other) = (peer(), peer(), peer());
    let (mut fetcher, intents) = start_fetch(artifact, &[bad, other, good]);
    let (root, encoded) = (root(artifact), encode(&manifest));
    assert_eq!(intents, [Intent::Request(bad, root)]);
    assert_eq!(
        fetcher.received(bad, root, answer(&[1, 2, 3], 0)),
        [Intent::Report(bad), Intent::Request(other, root)]
    );
    assert_eq!(
        fetcher.received(bad, root, answer(&encoded, 0)),
        [],
        "an unsolicited response is ignored"
    );
    assert_eq!(
        fetcher.received(other, root, answer(&encoded, 0)),
        [Intent::ListMissing(artifact, manifest.bundle.clone())]
    );
    let file = manifest.bundle;
    let missing = vec![file.chunks[0], file.chunks[2]];
    assert_eq!(
        fetcher.missing_listed(artifact, Some(missing)),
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
    assert_eq!(fetcher.piece_stored(artifact, true), []);
    fetcher.received(other, request(file.sha256, 0), answer(&bytes, 0));
    assert_eq!(fetcher.piece_stored(artifact, true), [Intent::Assemble(artifact, file)]);
    assert_eq!(
        fetcher.assembled(artifact, true),
        [Intent::PutManifest(artifact, encoded)],
        "the manifest is stored after its file"
    );
    assert_eq!(fetcher.piece_stored(artifact, true), [Intent::Finished(artifact, true)]);
}

#[test]
fn an_artifact_that_no_peer_has_is_given_up() {
    let (artifact, ..) = input();
    let peers = [peer(), peer()];
    let (mut fetcher, mut intents) = start_fetch(artifact, &peers);
    let root = root(artifact);
    for round in 1..=ROUNDS_MAX {
        for peer in peers {
            assert_eq!(intents, [Intent::Request(peer, root)]);
            intents = fetcher.received(peer, root, Err(NotHeld));
        }
        if round < ROUNDS_MAX {
            assert_eq!(intents, [], "a pause after round {round}");
            assert_eq!(advance(&mut fetcher, ROUND_PAUSE / 2), []);
            intents = advance(&mut fetcher, ROUND_PAUSE / 2);
        }
    }
    assert_eq!(intents, [Intent::Finished(artifact, false)]);
}

/// Goal: rounds in which a busy or rate-limited peer is silent do not count towards `ROUNDS_MAX`.
#[test]
fn a_missing_response_is_not_a_denial() {
    let (artifact, manifest, _) = input();
    let (holder, other) = (peer(), peer());
    let (mut fetcher, mut intents) = start_fetch(artifact, &[holder, other]);
    let root = root(artifact);
    for _ in 0..ROUNDS_MAX * 3 {
        assert_eq!(intents, [Intent::Request(holder, root)]);
        let next = fetcher.received(holder, root, Err(NoAnswer));
        assert_eq!(next, [Intent::Request(other, root)]);
        assert_eq!(fetcher.received(other, root, Err(NotHeld)), []);
        intents = advance(&mut fetcher, ROUND_PAUSE);
    }
    let mut timed_out = fetcher.clone();
    assert_eq!(
        fetcher.received(holder, root, answer(&encode(&manifest), 0)),
        [Intent::ListMissing(artifact, manifest.bundle)]
    );
    timed_out.received(holder, root, Err(NoAnswer));
    timed_out.set_time(timed_out.now + SILENCE_MAX);
    assert_eq!(
        timed_out.received(other, root, Err(NotHeld)),
        [Intent::Finished(artifact, false)],
        "the fetch fails after `SILENCE_MAX`"
    );
}

/// Goal: a false manifest harms only the job that names it. Method: the manifest has the right file
/// hash but wrong chunk hashes, and the peers serve the true file.
#[test]
fn no_peer_is_reported_for_a_false_manifest() {
    let (_, mut manifest, bytes) = input();
    manifest.bundle.chunks = [5, 6, 7].map(|n| sha256(&[n])).to_vec();
    let artifact = Artifact::Input(manifest.root());
    let (first, honest) = (peer(), peer());
    let (mut fetcher, _) = start_fetch(artifact, &[first, honest]);
    fetcher.received(first, root(artifact), answer(&encode(&manifest), 0));
    let file = manifest.bundle.clone();
    let mut intents = fetcher.missing_listed(artifact, Some(file.chunks));
    let mut rounds = 0;
    while intents != [Intent::Finished(artifact, false)] {
        intents = match intents.pop() {
            Some(Intent::Request(peer, request)) => {
                let answer = answer(&bytes, index(request));
                intents.extend(fetcher.received(peer, request, answer));
                intents
            }
            Some(other) => panic!("{other:?}"),
            None => advance(&mut fetcher, ROUND_PAUSE),
        };
        rounds += 1;
        assert!(rounds < 100, "not given up");
    }
}

/// Goal: peers that lack a large file are not asked for each of its pieces, and their quick
/// `NotHeld` responses do not make the fetch fail. Method: only one peer of three has the file.
#[test]
fn a_large_file_is_fetched_from_its_only_holder() {
    let pieces = 264;
    let bytes: Vec<u8> =
        (0..pieces * CHUNK_BYTES).map(|n| u8::try_from(n / CHUNK_BYTES % 251).unwrap()).collect();
    let (artifact, manifest) = input_of(&bytes);
    let holder = peer();
    let mut fetcher = fetcher(&[peer(), peer(), holder]);
    fetcher.fetch(artifact);
    let mut intents = request_chunks(&mut fetcher, artifact, &manifest.bundle);
    let (mut denials, mut stored) = (0, 0);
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
                intents.extend(fetcher.piece_stored(artifact, true));
            }
            Intent::Assemble(..) => intents.extend(fetcher.assembled(artifact, true)),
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
    let (artifact, ..) = input();
    let (mut fetcher, intents) = start_fetch(artifact, &[]);
    assert_eq!(intents, []);
    for _ in 0..ROUNDS_MAX * 2 {
        assert_eq!(advance(&mut fetcher, ROUND_PAUSE), []);
        assert!(fetcher.is_requesting());
    }
    let late = peer();
    fetcher.set_peers(vec![late]);
    assert_eq!(fetcher.tick(), [Intent::Request(late, root(artifact))]);
}

/// Goal: a job can name any blob as its input. A peer that serves this blob is not at fault.
#[test]
fn a_peer_may_serve_a_blob_of_another_type() {
    let (artifact, manifest, bytes) = input();
    let (honest, other) = (peer(), peer());
    for (named, held) in [
        (Artifact::Model(artifact.root()), encode(&manifest)),
        (Artifact::Input(sha256(b"some file")), b"some file".to_vec()),
    ] {
        let (mut fetcher, _) = start_fetch(named, &[honest, other]);
        assert_eq!(
            fetcher.received(honest, root(named), answer(&held, 0)),
            [Intent::Finished(named, false)],
            "the hash matches, so no peer can have a valid manifest"
        );
    }
    let long = Artifact::Input(sha256(&bytes));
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
    let (artifact, manifest, _) = input();
    let tag = sha256(b"palisade/input/v1");
    let preimage = [tag.as_ref(), tag.as_ref(), &encode(&manifest.reference())].concat();
    assert_eq!(sha256(&preimage), artifact.root());
    let (bad, good) = (peer(), peer());
    let (mut fetcher, _) = start_fetch(artifact, &[bad, good]);
    assert_eq!(
        fetcher.received(bad, root(artifact), answer(&preimage, 0)),
        [Intent::Report(bad), Intent::Request(good, root(artifact))]
    );
}

/// Goal: two inputs whose manifests name the same file both receive its chunks.
#[test]
fn artifacts_that_share_a_file_do_not_starve_each_other() {
    let (artifact, manifest, bytes) = input();
    let mut renamed = manifest.clone();
    renamed.inputs[0].name = "y".to_owned();
    let other = Artifact::Input(renamed.root());
    let from = peer();
    let mut fetcher = fetcher(&[from]);
    let file = manifest.bundle.clone();
    for (artifact, manifest) in [(artifact, &manifest), (other, &renamed)] {
        fetcher.fetch(artifact);
        fetcher.manifest_read(artifact, Some(encode(manifest)));
        fetcher.missing_listed(artifact, Some(vec![file.chunks[0]]));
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

/// An input with this number of distinct chunks, and the digest of its file.
fn long_input(chunks: u8) -> (Artifact, FileDigest) {
    let bytes: Vec<u8> = (0..chunks).flat_map(|n| vec![n + chunks; CHUNK_BYTES]).collect();
    let (artifact, manifest) = input_of(&bytes);
    (artifact, manifest.bundle)
}

/// Goal: a prefetch does not delay a file that a committee seat needs. Method: prefetch one file,
/// then fetch another, with enough peers to reach the limit of pending requests.
#[test]
fn seats_have_priority_over_prefetches() {
    let ((prefetched, prefetched_file), (needed, needed_file)) = (long_input(40), long_input(60));
    let peers: Vec<_> = (0..8).map(|_| peer()).collect();
    let mut fetcher = fetcher(&peers);
    assert_ne!(fetcher.prefetch(prefetched), []);
    let first = request_chunks(&mut fetcher, prefetched, &prefetched_file);
    let prefetches = count_requests(&first, prefetched_file.sha256);
    assert_eq!(prefetches, PREFETCH_IN_FLIGHT_MAX);
    assert_ne!(fetcher.fetch(needed), []);
    let second = request_chunks(&mut fetcher, needed, &needed_file);
    let remaining = IN_FLIGHT_MAX - PREFETCH_IN_FLIGHT_MAX;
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
    let (artifact, file) = long_input(5);
    let only = peer();
    let mut fetcher = fetcher(&[only]);
    fetcher.prefetch(artifact);
    let intents = request_chunks(&mut fetcher, artifact, &file);
    let Some(Intent::Request(_, request)) = intents.first() else { panic!("{intents:?}") };
    fetcher.forget(&artifact);
    let late = answer(&[5; CHUNK_BYTES], 0);
    assert_eq!(fetcher.received(only, *request, late), []);
    assert_eq!(fetcher.piece_stored(artifact, true), []);
    assert_eq!(
        fetcher.fetch(artifact),
        [Intent::ReadManifest(artifact)],
        "a new fetch starts from the beginning"
    );
}

#[test]
fn an_output_with_an_invalid_size_is_not_requested() {
    let artifact = Artifact::Output {
        sha256: sha256(b"claimed"),
        size: u64::MAX,
        result_root: sha256(b"agreed"),
    };
    let (_, intents) = start_fetch(artifact, &[peer()]);
    assert_eq!(intents, [Intent::Finished(artifact, false)]);
}

/// An output of three chunks: its artifact and its bytes.
fn output() -> (Artifact, Vec<u8>) {
    let length = CHUNK_BYTES * 2;
    let outputs = [OutputTensor {
        name: "y".to_owned(),
        dtype: Dtype::U8,
        dims: vec![u64::try_from(length).unwrap()],
        elements: vec![7; length],
    }];
    let blob = encode_blob(&outputs).unwrap();
    let artifact = Artifact::Output {
        sha256: sha256(&blob),
        size: u64::try_from(blob.len()).unwrap(),
        result_root: result_root(&outputs).unwrap(),
    };
    (artifact, blob)
}

/// Goal: all chunks of an output are requested from one peer, which is reported if the hash of the
/// assembled output is wrong.
#[test]
fn an_output_is_checked_as_a_whole() {
    let (artifact, bytes) = output();
    let (faulty, good) = (peer(), peer());
    let (mut fetcher, intents) = start_fetch(artifact, &[faulty, good]);
    let requests =
        |peer| [0, 1, 2].map(|index| Intent::Request(peer, request(artifact.root(), index)));
    assert_eq!(intents, requests(faulty));
    let mut wrong = bytes.clone();
    wrong[5] ^= 1;
    fetcher.received(faulty, request(artifact.root(), 0), answer(&wrong, 0));
    fetcher.received(faulty, request(artifact.root(), 1), answer(&bytes, 1));
    let retry = fetcher.received(faulty, request(artifact.root(), 2), answer(&bytes, 2));
    assert_eq!(retry[0], Intent::Report(faulty));
    assert_eq!(retry[1..], requests(good));
    fetcher.received(good, request(artifact.root(), 0), answer(&bytes, 0));
    fetcher.received(good, request(artifact.root(), 1), answer(&bytes, 1));
    let completed = fetcher.received(good, request(artifact.root(), 2), answer(&bytes, 2));
    assert_eq!(completed, [Intent::Store(artifact, sha256(&bytes), bytes)]);
    assert_eq!(fetcher.piece_stored(artifact, true), [Intent::Finished(artifact, true)]);
}

/// Goal: if the committee has agreed on a wrong blob, no peer is penalized. Method: a right hash with a
/// wrong size, and a blob that does not match the result; both are served honestly.
#[test]
fn no_peer_is_reported_for_a_wrongly_revealed_output() {
    let (artifact, bytes) = output();
    let Artifact::Output { sha256, size, .. } = artifact else { panic!("{artifact:?}") };
    let (honest, result_root) = (peer(), sha256);
    let wrong_size = Artifact::Output { sha256, size: size + 1, result_root };
    let (mut fetcher, _) = start_fetch(wrong_size, &[honest]);
    let first = request(sha256, 0);
    assert_eq!(fetcher.received(honest, first, answer(&bytes, 0)), []);
    let wrong_root = Artifact::Output { sha256, size, result_root };
    let (mut fetcher, _) = start_fetch(wrong_root, &[honest]);
    let outcomes = [0, 1, 2]
        .map(|index| fetcher.received(honest, request(sha256, index), answer(&bytes, index)));
    assert_eq!(outcomes[2], [Intent::Finished(wrong_root, false)]);
    assert_eq!(fetcher.fetch(wrong_root), [Intent::ReadManifest(wrong_root)]);
    assert_eq!(
        fetcher.manifest_read(wrong_root, Some(bytes)),
        [Intent::Finished(wrong_root, false)],
        "a stored blob that does not match the result is rejected, too"
    );
}

#[test]
fn a_stalled_output_is_fetched_from_another_peer() {
    let (artifact, bytes) = output();
    let (stalled, good) = (peer(), peer());
    let (mut fetcher, _) = start_fetch(artifact, &[stalled, good]);
    fetcher.received(stalled, request(artifact.root(), 0), answer(&bytes, 0));
    let mut intents = Vec::new();
    for _ in 0..20 {
        intents.extend(advance(&mut fetcher, ms(100)));
    }
    let requests = [0, 1, 2].map(|index| Intent::Request(good, request(artifact.root(), index)));
    assert_eq!(intents, requests);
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
    let (artifact, manifest) = input_of(bytes);
    let (mut fetcher, mut intents) = start_fetch(artifact, peers);
    // Pending responses: arrival time, peer, request, and whether the peer has the chunk.
    let mut pending: Vec<(Duration, PeerId, BlobRequest, bool)> = Vec::new();
    let step = Duration::from_millis(50);
    loop {
        while let Some(intent) = intents.pop() {
            match intent {
                Intent::Request(peer, request) => {
                    let (delay, held) = answers(peer, index(request));
                    pending.push((fetcher.now + delay, peer, request, held));
                }
                Intent::ListMissing(..) => {
                    let missing = Some(manifest.bundle.chunks.clone());
                    intents.extend(fetcher.missing_listed(artifact, missing));
                }
                Intent::Store(..) | Intent::PutManifest(..) => {
                    intents.extend(fetcher.piece_stored(artifact, true));
                }
                Intent::Assemble(..) => intents.extend(fetcher.assembled(artifact, true)),
                Intent::Finished(_, held) => return held.then_some(fetcher.now),
                Intent::ReadManifest(_) | Intent::Report(_) => panic!("{intent:?}"),
            }
        }
        let due = pending.iter().position(|(at, ..)| *at <= fetcher.now);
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

/// Goal: slow peers cannot use up the commit window, the time in which a committee member must
/// fetch a job's files, run it and commit to the result. Method: one honest peer has the file and
/// responds at once. The three other peers are asked first and delay the download in various ways.
#[test]
fn slow_peers_do_not_use_up_the_commit_window() {
    let short = chunk(&input().2, 0);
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
    let ((first, ..), (second, _)) = (input(), long_input(5));
    let (slow, good) = (peer(), peer());
    let (mut fetcher, intents) = start_fetch(first, &[slow, good]);
    assert_eq!(intents, [Intent::Request(slow, root(first))]);
    assert_eq!(advance(&mut fetcher, LATE_AFTER), [Intent::Request(good, root(first))]);
    fetcher.fetch(second);
    let request_to = |peer| [Intent::Request(peer, root(second))];
    assert_eq!(fetcher.manifest_read(second, None), request_to(good));
    fetcher.set_peers(vec![slow, good]);
    assert_eq!(fetcher.received(good, root(second), Err(NotHeld)), request_to(slow));
}

/// Goal: a peer that delays its `NotHeld` response is ranked lower, too.
#[test]
fn a_slow_denial_counts_as_a_slow_response() {
    let ((first, ..), (second, _)) = (input(), long_input(5));
    let (slow, good) = (peer(), peer());
    let (mut fetcher, _) = start_fetch(first, &[slow, good]);
    advance(&mut fetcher, ms(450));
    fetcher.received(slow, root(first), Err(NotHeld));
    fetcher.fetch(second);
    assert_eq!(fetcher.manifest_read(second, None), [Intent::Request(good, root(second))]);
}

/// Goal: requests to a stalled peer do not block requests to other peers. Method: the stalled peer
/// is the first choice for many files at once.
#[test]
fn one_stalled_peer_does_not_delay_many_transfers() {
    let (stalled, good) = (peer(), peer());
    let mut fetcher = fetcher(&[stalled, good]);
    let mut intents = Vec::new();
    for n in 0..40_u8 {
        let artifact = Artifact::Input(sha256(&[n]));
        fetcher.fetch(artifact);
        intents.extend(fetcher.manifest_read(artifact, None));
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
