//! Goal: a long upload loses no work, and a registration pays for one copy of its model and nothing else.

use std::fs;

use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::FileDigest;
use palisade_protocol::units::TimeMs;
use palisade_storage::blobs::BlobClass::Model;
use palisade_storage::blobs::{
    BlobError, BlobRetention, BlobStore, CHUNK_BYTES, ChunkReceipt, ChunkSender,
};

use crate::blobs::{client, count_files, model, open, pinning, send_chunks};
use crate::setup::noise;

/// Begins the upload of a model that is registered.
fn register(store: &BlobStore, manifest: &[u8]) -> (Digest, ChunkSender) {
    let root = store.upload_manifest(client(1), manifest).unwrap().0;
    store.retain(pinning(&[root]));
    store.upload_manifest(ChunkSender::Peers(root), manifest).unwrap();
    (root, ChunkSender::Peers(root))
}

#[test]
fn after_a_crash_only_unsent_and_damaged_chunks_are_missing() {
    let bytes = noise(1, 3 * CHUNK_BYTES);
    let file = FileDigest::of(&bytes);
    let chunks = Vec::from_iter(bytes.chunks(CHUNK_BYTES));
    let manifest = model("m", file.clone());
    for is_registered in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path());
        let sender = if is_registered { register(&store, &manifest).1 } else { client(1) };
        send_chunks(&store, sender, chunks[0]).unwrap();
        let first = fs::read_dir(dir.path().join("tmp")).unwrap().next().unwrap().unwrap().path();
        send_chunks(&store, sender, chunks[1]).unwrap();
        drop(store);
        fs::write(first, vec![0; CHUNK_BYTES]).unwrap();

        let store = open(dir.path());
        assert_eq!(store.upload_manifest(client(2), &manifest).unwrap().1, file.chunks);
        for index in [2, 0] {
            assert_eq!(store.upload_manifest(sender, &manifest).unwrap().1, [file.chunks[index]]);
            store.upload_chunk(sender, file.chunks[index], chunks[index]).unwrap();
        }
        let root = store.upload_manifest(sender, &manifest).unwrap().0;
        assert_eq!(store.file(Model, root).unwrap(), bytes);
        assert_eq!(count_files(dir.path(), "tmp"), 0);
    }
}

#[test]
fn a_registration_pays_for_each_chunk_of_its_model_once() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let manifest = model("m", FileDigest::of(b"model"));
    let (root, sender) = register(&store, &manifest);
    store.set_upload_quota(0);
    let send = |bytes: &[u8]| store.upload_chunk(sender, sha256(bytes), bytes);
    let forged = store.upload_chunk(sender, sha256(b"model"), b"other");
    assert!(matches!(forged, Err(BlobError::WrongHash { .. })), "{forged:?}");
    let receipts = [b"other", b"model", b"model"].map(|bytes| send(bytes).unwrap());
    assert_eq!(receipts, [ChunkReceipt::Unpaid, ChunkReceipt::Paid, ChunkReceipt::Unpaid]);
    let other = store.upload_manifest(sender, &model("other", FileDigest::of(b"model")));
    assert!(matches!(other, Err(BlobError::InvalidManifest(_))), "{other:?}");

    store.retain(BlobRetention { sweep_at: Some(TimeMs(u64::MAX)), ..pinning(&[root]) });
    assert_eq!(count_files(dir.path(), "tmp"), 1);
    store.retain(pinning(&[]));
    assert!(matches!(send(b"model"), Err(BlobError::Missing { .. })));
    assert_eq!((store.used_bytes(), count_files(dir.path(), "tmp")), (0, 0));
}

#[test]
fn a_false_manifest_gets_one_upload_for_its_registration() {
    let dir = tempfile::tempdir().unwrap();
    let manifest = model("m", FileDigest { sha256: Digest::ZERO, ..FileDigest::of(b"model") });
    let store = open(dir.path());
    let (_, sender) = register(&store, &manifest);
    let send = || store.upload_chunk(sender, sha256(b"model"), b"model");
    send().unwrap();
    for _ in 0..2 {
        let refused = store.upload_manifest(sender, &manifest);
        assert!(matches!(refused, Err(BlobError::ManifestMismatch { .. })), "{refused:?}");
        assert!(matches!(send(), Err(BlobError::Missing { .. })));
    }
}

#[test]
fn a_model_that_will_not_fit_is_refused_before_its_first_chunk() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let file = FileDigest { sha256: Digest::ZERO, size: 5 << 20, chunks: vec![Digest::ZERO; 20] };
    register(&store, &model("first", file.clone()));
    let refused = store.upload_manifest(client(1), &model("second", file));
    assert!(matches!(refused, Err(BlobError::NoSpace { .. })), "{refused:?}");
}
