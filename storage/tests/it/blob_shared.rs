//! Goal: one client's uploads cannot remove, replace or misrepresent the blobs of another client.
//! Method: store files, chunks and manifests, then refer to them from an attacker's manifests.
//!
//! A manifest describes a file and lists the hashes of its chunks. Its key in the store is its
//! *root*, a domain-separated hash.

use std::collections::BTreeSet;
use std::path::Path;

use protocol::codec::encode;
use protocol::digest::{Digest, Tag, sha256};
use protocol::manifest::{FileDigest, InputManifest, InputTensor, MANIFEST_VERSION};
use protocol::result::Dtype;
use storage::blobs::{BlobConfig, BlobError, BlobStore, CHUNK_BYTES};

use crate::setup::noise;

fn open(dir: &Path) -> BlobStore {
    open_with(dir, 64 << 20)
}

fn open_with(dir: &Path, quota_bytes: u64) -> BlobStore {
    let dir = dir.to_path_buf();
    BlobStore::open(BlobConfig { dir, quota_bytes }).unwrap()
}

fn manifest(bundle: FileDigest) -> InputManifest {
    let input =
        InputTensor { name: "x".to_owned(), dtype: Dtype::U8, dims: vec![bundle.size], offset: 0 };
    InputManifest { version: MANIFEST_VERSION, inputs: vec![input], bundle }
}

/// Uploads a file as the CLI does: sends the missing chunks, assembles the file, and stores its
/// manifest. Returns the root of the manifest.
fn upload(store: &mut BlobStore, bytes: &[u8]) -> Digest {
    let manifest = manifest(FileDigest::of(bytes));
    let missing = store.assemble(&manifest.bundle).unwrap();
    for chunk in bytes.chunks(CHUNK_BYTES) {
        if missing.contains(&sha256(chunk)) {
            store.put_chunk(sha256(chunk), chunk).unwrap();
        }
    }
    assert_eq!(store.assemble(&manifest.bundle).unwrap(), []);
    store.put_manifest(manifest.root(), &encode(&manifest)).unwrap();
    manifest.root()
}

#[test]
fn assembling_a_file_keeps_a_blob_that_is_also_its_chunk() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(dir.path());
    let [input, output, unannounced, announced] = [1, 2, 3, 4].map(|seed| noise(seed, 100));
    let root = upload(&mut store, &input);
    store.put(sha256(&output), &output).unwrap();
    // Two uploads are unfinished. The first sent a chunk without announcing its file, and the
    // second announced its file with `assemble` before it sent a chunk.
    store.put_chunk(sha256(&unannounced), &unannounced).unwrap();
    let unfinished = [noise(5, CHUNK_BYTES), announced.clone()].concat();
    store.assemble(&FileDigest::of(&unfinished)).unwrap();
    store.put_chunk(sha256(&announced), &announced).unwrap();
    for (seed, victim) in (10..).zip([&input, &output, &unannounced, &announced]) {
        upload(&mut store, &[noise(seed, CHUNK_BYTES), victim.clone()].concat());
        assert_eq!(&store.get(&sha256(victim)).unwrap(), victim, "{seed}");
    }
    assert!(store.has_file_of(&root));
    let mut store = open(dir.path());
    assert!(store.has_file_of(&root), "after a restart");
    assert_eq!(store.get(&sha256(&output)).unwrap(), output);
}

/// The attacker's file ends with the bytes of a stored manifest, and lists its root as a chunk.
#[test]
fn a_manifest_cannot_be_used_as_a_chunk() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(dir.path());
    let root = upload(&mut store, &noise(1, 100));
    let (first, manifest_bytes) = (noise(2, CHUNK_BYTES), store.get(&root).unwrap());
    store.put_chunk(sha256(&first), &first).unwrap();
    let mut file = FileDigest::of(&[first, manifest_bytes].concat());
    file.chunks[1] = root;
    let error = store.assemble(&file).unwrap_err();
    assert!(matches!(error, BlobError::ManifestMismatch { .. }), "{error}");
    assert!(store.has_file_of(&root));
}

/// A root is the SHA-256 of a tagged message, so a file that holds this message has the same key.
#[test]
fn no_file_can_be_stored_under_the_key_of_a_manifest() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(dir.path());
    let bytes = noise(1, 100);
    let manifest = manifest(FileDigest::of(&bytes));
    let tag = sha256(Tag::Input.as_str().as_bytes());
    let preimage = [tag.as_ref(), tag.as_ref(), &encode(&manifest.reference())].concat();
    let root = manifest.root();
    assert_eq!(sha256(&preimage), root);
    for refused in [
        store.put(root, &preimage),
        store.put_chunk(root, &preimage),
        store.put_manifest(root, &preimage),
    ] {
        assert!(matches!(refused, Err(BlobError::WrongHash { .. })));
    }
    assert_eq!(upload(&mut store, &bytes), root);
    assert_eq!(store.get(&root).unwrap(), encode(&manifest));
    assert_eq!(store.chunk(&root, 0).unwrap(), encode(&manifest));
}

#[test]
fn a_manifest_with_false_chunks_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(dir.path());
    let bytes = noise(1, 2 * CHUNK_BYTES + 100);
    let good = FileDigest::of(&bytes);
    let root = upload(&mut store, &bytes);
    let other = FileDigest::of(&noise(2, 2 * CHUNK_BYTES + 100)).chunks;
    let false_digests = [
        FileDigest { chunks: other, ..good.clone() },
        FileDigest { size: good.size + 1, ..good.clone() },
        FileDigest { size: 7, chunks: vec![good.sha256], ..good.clone() },
    ];
    // Also test a reopened store, which has no cache of verified hashes.
    for mut store in [store, open(dir.path())] {
        for false_digest in &false_digests {
            let manifest = manifest(false_digest.clone());
            let stored = store.put_manifest(manifest.root(), &encode(&manifest));
            assert!(matches!(stored, Err(BlobError::ManifestMismatch { .. })), "{false_digest:?}");
            let assembled = store.assemble(false_digest);
            assert!(
                matches!(assembled, Err(BlobError::ManifestMismatch { .. })),
                "{false_digest:?}"
            );
            assert!(!store.has_file_of(&manifest.root()));
        }
        assert!(store.has_file_of(&root));
    }
}

#[test]
fn a_manifest_is_refused_until_its_file_is_stored() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(dir.path());
    let bytes = noise(1, 100);
    let manifest = manifest(FileDigest::of(&bytes));
    let result = store.put_manifest(manifest.root(), &encode(&manifest));
    assert!(matches!(result, Err(BlobError::Missing { .. })));
    // The process stops after storing the only chunk. That chunk has the same hash as the file, but
    // must not count as the file after a restart.
    store.put_chunk(sha256(&bytes), &bytes).unwrap();
    let mut store = open(dir.path());
    let result = store.put_manifest(manifest.root(), &encode(&manifest));
    assert!(matches!(result, Err(BlobError::Missing { .. })));
    assert_eq!(upload(&mut store, &bytes), manifest.root());
}

/// Uploads that fill the quota evict only blobs that no open job names.
#[test]
fn manifests_of_open_jobs_and_their_files_are_not_evicted() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open_with(dir.path(), 20_000);
    let (before, after) = (noise(1, 1_000), noise(2, 1_000));
    let root = upload(&mut store, &before);
    let later = manifest(FileDigest::of(&after)).root();
    store.pin(BTreeSet::from([root, later]));
    assert_eq!(upload(&mut store, &after), later);
    for seed in 10..60 {
        let junk = noise(seed, 1_000);
        store.put(sha256(&junk), &junk).unwrap();
    }
    assert!(store.has_file_of(&root) && store.has_file_of(&later));
    assert_eq!(store.get(&sha256(&after)).unwrap(), after);
    // The job of `root` has ended, so `root` is no longer pinned.
    store.pin(BTreeSet::from([later]));
    for seed in 60..90 {
        let junk = noise(seed, 1_000);
        store.put(sha256(&junk), &junk).unwrap();
    }
    assert!(!store.has_file_of(&root) && store.has_file_of(&later));
}

/// Uploads that are never finished do not evict complete files.
#[test]
fn chunks_never_evict_all_files() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open_with(dir.path(), 20_000);
    store.pin(BTreeSet::new());
    let files: Vec<_> = (1..9).map(|seed| noise(seed, 1_000)).collect();
    let roots: Vec<_> = files.iter().map(|bytes| upload(&mut store, bytes)).collect();
    for seed in 100..200 {
        let chunk = noise(seed, 1_000);
        store.put_chunk(sha256(&chunk), &chunk).unwrap();
    }
    assert!(roots.iter().all(|root| store.has_file_of(root)));
    assert_eq!(store.get(&sha256(&noise(199, 1_000))).unwrap().len(), 1_000);
    assert!(store.used_bytes() <= 20_000);
}
