//! Tests of the blob fetcher with slow peers: peers that respond late, never, or just before a
//! request counts as late (`LATE_AFTER`, 500 ms).

use super::*;
use crate::blob_fetch::workflow::pending_requests::LATE_AFTER;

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
