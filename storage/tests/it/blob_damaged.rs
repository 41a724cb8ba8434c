//! Goal: the blob store never returns a wrong byte and never exceeds its quota. Method: damage
//! stored files, offer wrong chunks, and fill the quota.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use protocol::digest::{Digest, sha256};
use protocol::manifest::FileDigest;
use storage::blobs::{BlobConfig, BlobError, BlobStore, CHUNK_BYTES};

use crate::setup::{digest, noise};

fn open(dir: &Path, quota_bytes: u64) -> BlobStore {
    BlobStore::open(BlobConfig { dir: dir.to_path_buf(), quota_bytes }).unwrap()
}

fn path(dir: &Path, key: &Digest) -> PathBuf {
    let name = key.to_string();
    dir.join(&name[..2]).join(name)
}

#[test]
fn reopening_keeps_blobs_and_removes_temporary_files() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = noise(1, 1_000);
    let key = sha256(&bytes);
    let mut store = open(dir.path(), 1 << 20);
    assert!(matches!(store.get(&key), Err(BlobError::Missing { .. })));
    store.put(key, &bytes).unwrap();
    store.put(key, &bytes).unwrap();
    assert_eq!(store.used_bytes(), 1_000);
    fs::write(dir.path().join("tmp/left-over"), b"x").unwrap();
    let mut store = open(dir.path(), 1 << 20);
    assert_eq!(store.get(&key).unwrap(), bytes);
    assert_eq!(store.used_bytes(), 1_000);
    assert_eq!(fs::read_dir(dir.path().join("tmp")).unwrap().count(), 0);
}

#[test]
fn a_damaged_blob_is_deleted_and_never_returned() {
    let bytes = noise(2, CHUNK_BYTES + 10);
    let key = sha256(&bytes);
    for (damaged_offset, by_chunk) in
        [(0, false), (CHUNK_BYTES + 3, false), (5, true), (CHUNK_BYTES, true)]
    {
        let dir = tempfile::tempdir().unwrap();
        let mut store = open(dir.path(), 1 << 20);
        store.put(key, &bytes).unwrap();
        let start = (damaged_offset / CHUNK_BYTES * CHUNK_BYTES) as u64;
        if by_chunk {
            // Read once, so that the blob is verified. The hash of the chunk must still reveal the
            // later damage.
            assert_eq!(store.chunk(&key, 0).unwrap(), bytes[..CHUNK_BYTES]);
        }
        let mut wrong = bytes.clone();
        wrong[damaged_offset] ^= 1;
        fs::write(path(dir.path(), &key), &wrong).unwrap();
        let error = if by_chunk { store.chunk(&key, start) } else { store.get(&key) };
        assert!(matches!(error, Err(BlobError::Corrupt { .. })), "{damaged_offset}");
        assert!(!path(dir.path(), &key).exists());
        assert!(matches!(store.get(&key), Err(BlobError::Missing { .. })));
        store.put(key, &bytes).unwrap();
        assert_eq!(store.get(&key).unwrap(), bytes);
    }
}

#[test]
fn a_file_cut_short_is_corrupt() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = noise(3, 3 * CHUNK_BYTES);
    let key = sha256(&bytes);
    let mut store = open(dir.path(), 1 << 20);
    store.put(key, &bytes).unwrap();
    store.chunk(&key, 0).unwrap();
    fs::write(path(dir.path(), &key), &bytes[..CHUNK_BYTES]).unwrap();
    let error = store.chunk(&key, 2 * CHUNK_BYTES as u64).unwrap_err();
    assert!(matches!(error, BlobError::Corrupt { .. }), "{error}");
}

/// A directory in place of the file can be opened, but every read of it fails.
#[test]
fn a_read_error_does_not_delete_a_blob() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = noise(7, 1_000);
    let key = sha256(&bytes);
    let mut store = open(dir.path(), 1 << 20);
    store.put(key, &bytes).unwrap();
    store.chunk(&key, 0).unwrap();
    let (file, aside) = (path(dir.path(), &key), dir.path().join("aside"));
    fs::rename(&file, &aside).unwrap();
    fs::create_dir(&file).unwrap();
    let error = store.chunk(&key, 0).unwrap_err();
    let is_read_error = matches!(error, BlobError::Io { action: "read", .. });
    assert!(is_read_error, "{error}");
    fs::remove_dir(&file).unwrap();
    fs::rename(&aside, &file).unwrap();
    assert_eq!(store.chunk(&key, 0).unwrap(), bytes);
}

#[test]
fn chunk_offsets_must_be_aligned_and_within_the_blob() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = noise(4, CHUNK_BYTES + 10);
    let key = sha256(&bytes);
    let mut store = open(dir.path(), 1 << 20);
    store.put(key, &bytes).unwrap();
    assert_eq!(store.chunk(&key, CHUNK_BYTES as u64).unwrap(), bytes[CHUNK_BYTES..]);
    for offset in [1, CHUNK_BYTES as u64 - 1, 2 * CHUNK_BYTES as u64, u64::MAX] {
        assert!(matches!(store.chunk(&key, offset), Err(BlobError::Offset { .. })), "{offset}");
    }
}

#[test]
fn a_file_is_assembled_of_its_chunks() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = noise(5, 2 * CHUNK_BYTES + 100);
    let file = FileDigest::of(&bytes);
    let mut store = open(dir.path(), 8 << 20);
    // `assemble` returns the hashes of the chunks that are still missing.
    for (index, chunk) in bytes.chunks(CHUNK_BYTES).enumerate().rev() {
        assert_eq!(store.assemble(&file).unwrap(), file.chunks[..=index]);
        store.put_chunk(sha256(chunk), chunk).unwrap();
    }
    assert!(store.assemble(&file).unwrap().is_empty());
    assert_eq!(store.get(&file.sha256).unwrap(), bytes);
    assert_eq!(store.used_bytes(), bytes.len() as u64, "the chunks must be removed after assembly");
    assert!(store.assemble(&file).unwrap().is_empty(), "assembling a stored file must succeed");
}

#[test]
fn chunks_that_do_not_form_the_file_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let bytes = noise(6, 2 * CHUNK_BYTES);
    let good = FileDigest::of(&bytes);
    let mut store = open(dir.path(), 8 << 20);
    for chunk in bytes.chunks(CHUNK_BYTES) {
        store.put_chunk(sha256(chunk), chunk).unwrap();
    }
    let wrong_count = FileDigest { size: good.size + 1, ..good.clone() };
    assert!(matches!(
        store.assemble(&wrong_count),
        Err(BlobError::WrongChunkCount { chunks: 2, .. })
    ));
    let too_long = FileDigest { size: u64::MAX, ..good.clone() };
    assert!(matches!(store.assemble(&too_long), Err(BlobError::TooLong { .. })));
    let swapped =
        FileDigest { chunks: good.chunks.iter().rev().copied().collect(), ..good.clone() };
    let single = FileDigest { sha256: digest("x"), size: 1, chunks: vec![good.chunks[0]] };
    assert!(matches!(store.assemble(&single), Err(BlobError::ManifestMismatch { .. })));
    let short = FileDigest { size: good.size - 1, ..good.clone() };
    assert_eq!(
        store.assemble(&short).unwrap(),
        [good.chunks[1]],
        "a chunk of the wrong length counts as missing"
    );
    assert!(matches!(store.assemble(&swapped), Err(BlobError::ManifestMismatch { .. })));
    assert!(store.assemble(&good).unwrap().is_empty());
    assert_eq!(fs::read_dir(dir.path().join("tmp")).unwrap().count(), 0);
}

#[test]
fn the_quota_evicts_the_least_recently_used_unreferenced_blob() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(dir.path(), 3_000);
    let blobs: Vec<_> = (0..5).map(|seed| noise(seed * 1_000, 1_000)).collect();
    let keys: Vec<_> = blobs.iter().map(|bytes| sha256(bytes)).collect();
    for index in 0..3 {
        store.put(keys[index], &blobs[index]).unwrap();
    }
    let full = store.put(keys[3], &blobs[3]).unwrap_err();
    assert!(matches!(full, BlobError::QuotaFull { needed: 1_000, used: 3_000, quota: 3_000 }));
    // Eviction starts with the first call of `pin`. Blob 1 is pinned and blob 0 is read, so blob 2
    // is evicted first.
    store.pin(BTreeSet::from([keys[1]]));
    store.get(&keys[0]).unwrap();
    store.put(keys[3], &blobs[3]).unwrap();
    let stored: Vec<_> = keys.iter().map(|key| store.length_of(key).is_some()).collect();
    assert_eq!(stored, [true, true, false, true, false]);
    store.put(keys[4], &blobs[4]).unwrap();
    let stored: Vec<_> = keys.iter().map(|key| store.length_of(key).is_some()).collect();
    assert_eq!(stored, [false, true, false, true, true]);
    store.pin(keys.iter().copied().collect());
    assert!(matches!(store.put(keys[0], &blobs[0]), Err(BlobError::QuotaFull { .. })));
    assert_eq!(fs::read(path(dir.path(), &keys[1])).unwrap(), blobs[1]);
}
