//! Goal: uploads of clients cannot evict the chunks that this node has fetched for an open job.
//! Method: fetch one chunk of a job's model. Then start more uploads than the store tracks (256),
//! end an upload that lists the same chunk, and fill the chunk quota.

use std::collections::BTreeSet;

use protocol::digest::{Digest, sha256};
use protocol::manifest::{CHUNK_BYTES, FileDigest};
use storage::blobs::{BlobConfig, BlobError, BlobStore, Requester};

use crate::setup::{digest, noise};

/// Uploads 16 chunks. That is twice the chunk quota, which is half of the store's quota.
fn flood(store: &mut BlobStore, seed: u64) {
    for seed in seed..seed + 16 {
        let chunk = noise(seed, CHUNK_BYTES);
        store.put_chunk(sha256(&chunk), &chunk).unwrap();
    }
}

#[test]
fn uploads_never_evict_chunks_that_an_open_job_waits_for() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = BlobStore::open(BlobConfig {
        dir: dir.path().to_path_buf(),
        quota_bytes: 16 * CHUNK_BYTES as u64,
    })
    .unwrap();
    store.pin(BTreeSet::from([digest("the job's model")]));
    let first = noise(1, CHUNK_BYTES);
    let model = [first.clone(), noise(2, 100)].concat();
    let file = FileDigest::of(&model);
    assert_eq!(store.missing(&file, Requester::Node).unwrap(), file.chunks);

    // An attacker announces an upload that lists the same chunk.
    let other = noise(3, 100);
    let attacker_file = FileDigest {
        sha256: digest("no such file"),
        size: file.size,
        chunks: vec![file.chunks[0], sha256(&other)],
    };
    assert_eq!(store.assemble(&attacker_file).unwrap(), attacker_file.chunks);
    store.put_chunk(file.chunks[0], &first).unwrap();
    for number in 0..300_u32 {
        let chunk: Digest = sha256(&number.to_le_bytes());
        let upload = FileDigest { sha256: chunk, size: 4, chunks: vec![chunk] };
        assert_eq!(store.assemble(&upload).unwrap(), [chunk]);
    }
    assert_eq!(store.assemble(&attacker_file).unwrap(), [attacker_file.chunks[1]]);
    store.put_chunk(attacker_file.chunks[1], &other).unwrap();
    let error = store.assemble(&attacker_file).unwrap_err();
    assert!(matches!(error, BlobError::ManifestMismatch { .. }), "{error}");
    store.remove_leftover(&file.chunks[0]);
    flood(&mut store, 100);
    let missing = store.missing(&file, Requester::Node).unwrap();
    assert_eq!(missing, [file.chunks[1]]);

    // The job is over: its chunk is evicted like any other.
    store.pin(BTreeSet::new());
    flood(&mut store, 200);
    assert_eq!(store.length_of(&file.chunks[0]), None);
}
