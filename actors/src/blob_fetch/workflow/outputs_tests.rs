//! Tests of the download of job outputs by the blob fetcher. An output has no manifest with chunk
//! hashes, so it is verified only after all of its chunks have arrived.

use protocol::result::{OutputTensor, encode_blob, result_root};

use super::*;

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
