//! Goal: the blob store never returns a wrong byte. Method: damage stored files, and offer wrong
//! chunks and manifests.

use std::fs;
use std::io::Read as _;

use palisade_protocol::deposit::{NameHash, file_proof};
use palisade_protocol::digest::sha256;
use palisade_protocol::manifest::FileDigest;
use palisade_storage::blobs::BlobClass::Model;
use palisade_storage::blobs::{BlobError, CHUNK_BYTES};

use crate::blobs::{client, count_files, model, open, send_chunks, upload_model};
use crate::setup::noise;

#[test]
fn reopening_keeps_complete_files_and_removes_the_rest() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let files = [1, 2, 3].map(|seed| noise(seed, 1_000));
    let roots = files.each_ref().map(|file| upload_model(&store, client(1), file));
    let used = store.used_bytes();
    // A crash can leave a file without its manifest, or the reverse.
    fs::remove_file(dir.path().join(format!("models/{}.manifest", roots[1]))).unwrap();
    fs::remove_file(dir.path().join(format!("models/{}", sha256(&files[2])))).unwrap();
    fs::write(dir.path().join("tmp/left-over"), b"x").unwrap();
    let store = open(dir.path());
    assert_eq!(store.file(Model, roots[0]).unwrap(), files[0]);
    assert_eq!(store.used_bytes(), used / 3);
    assert_eq!((count_files(dir.path(), "models"), count_files(dir.path(), "tmp")), (2, 0));
}

#[test]
fn a_damaged_file_is_deleted_and_never_returned() {
    let bytes = noise(2, CHUNK_BYTES + 10);
    let mut flipped = bytes.clone();
    flipped[CHUNK_BYTES + 3] ^= 1;
    for damaged in [&flipped[..], &bytes[..CHUNK_BYTES]] {
        for is_read_whole in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let store = open(dir.path());
            let root = upload_model(&store, client(1), &bytes);
            store.put_manifest(client(2), &model("alias", FileDigest::of(&bytes))).unwrap();
            fs::write(dir.path().join(format!("models/{}", sha256(&bytes))), damaged).unwrap();
            let error = match is_read_whole {
                true => store.file(Model, root).unwrap_err(),
                false => store.chunk(Model, root, CHUNK_BYTES as u64).unwrap_err(),
            };
            assert!(matches!(error, BlobError::Corrupt { .. }), "{error}");
            assert_eq!((store.used_bytes(), count_files(dir.path(), "models")), (0, 0));
            upload_model(&store, client(1), &bytes);
            assert_eq!(store.file(Model, root).unwrap(), bytes);
        }
    }
}

#[test]
fn a_damaged_model_gives_no_file_proof() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let member = NameHash(sha256(b"member"));
    let mut bytes = noise(4, CHUNK_BYTES + 10);
    let root = upload_model(&store, client(1), &bytes);
    assert_eq!(
        store.file_proof(root, &member, || false).unwrap(),
        Some(file_proof(&member, &bytes))
    );
    assert_eq!(store.file_proof(root, &member, || true).unwrap(), None, "cancelled");

    let path = dir.path().join(format!("models/{}", sha256(&bytes)));
    bytes[CHUNK_BYTES + 3] ^= 1;
    fs::write(path, &bytes).unwrap();
    assert!(matches!(store.file_proof(root, &member, || false), Err(BlobError::Corrupt { .. })));
    assert!(!store.contains(Model, root));
}

#[test]
fn an_opened_file_is_deleted_only_once_the_store_has_seen_its_damage() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let mut bytes = noise(3, CHUNK_BYTES + 10);
    let root = upload_model(&store, client(1), &bytes);
    store.verify_file(Model, root).unwrap();
    let path = dir.path().join(format!("models/{}", sha256(&bytes)));
    bytes[CHUNK_BYTES + 3] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let mut opened = store.open_file(Model, root).unwrap();
    assert!(matches!(store.verify_file(Model, root), Err(BlobError::Corrupt { .. })));
    assert!(matches!(store.open_file(Model, root), Err(BlobError::Missing { .. })));
    let mut read = Vec::new();
    opened.read_to_end(&mut read).unwrap();
    assert_eq!(read, bytes);

    bytes[CHUNK_BYTES + 3] ^= 1;
    upload_model(&store, client(1), &bytes);
    fs::write(&path, &bytes[1..]).unwrap();
    assert!(matches!(store.open_file(Model, root), Err(BlobError::Corrupt { .. })));
    assert!(!store.contains(Model, root));
}

/// A directory in place of the file can be opened, but every read of it fails.
#[test]
fn a_read_error_does_not_delete_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let bytes = noise(7, 1_000);
    let root = upload_model(&store, client(1), &bytes);
    let file = dir.path().join(format!("models/{}", sha256(&bytes)));
    let aside = dir.path().join("aside");
    fs::rename(&file, &aside).unwrap();
    fs::create_dir(&file).unwrap();
    let error = store.chunk(Model, root, 0).unwrap_err();
    assert!(matches!(error, BlobError::Io { action: "read", .. }), "{error}");
    fs::remove_dir(&file).unwrap();
    fs::rename(&aside, &file).unwrap();
    assert_eq!(store.chunk(Model, root, 0).unwrap().bytes, bytes);
}

#[test]
fn chunk_offsets_must_be_aligned_and_within_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let bytes = noise(4, CHUNK_BYTES + 10);
    let root = upload_model(&store, client(1), &bytes);
    let read = |offset| store.model_chunk(sha256(&bytes), offset);
    assert_eq!(read(CHUNK_BYTES as u64).unwrap().bytes, bytes[CHUNK_BYTES..]);
    for offset in [1, CHUNK_BYTES as u64 - 1, 2 * CHUNK_BYTES as u64, u64::MAX] {
        assert!(matches!(read(offset), Err(BlobError::Offset { .. })), "{offset}");
    }
    assert_eq!(store.served_bytes(root), 10);
}

#[test]
fn a_file_is_assembled_of_its_chunks() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let bytes = noise(5, 2 * CHUNK_BYTES + 100);
    let file = FileDigest::of(&bytes);
    let put = || store.put_manifest(client(1), &model("m", file.clone())).unwrap();
    for (index, chunk) in bytes.chunks(CHUNK_BYTES).enumerate().rev() {
        let (root, missing) = put();
        assert!(missing == file.chunks[..=index] && !store.contains(Model, root));
        send_chunks(&store, client(1), chunk).unwrap();
    }
    let (root, missing) = put();
    assert_eq!((missing, store.file(Model, root).unwrap()), (Vec::new(), bytes));
    assert_eq!(count_files(dir.path(), "tmp"), 0);
    assert_eq!(put().1, []);
}

#[test]
fn a_false_manifest_is_refused_and_uses_up_its_chunks() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let bytes = noise(6, 2 * CHUNK_BYTES);
    let good = FileDigest::of(&bytes);
    let put =
        |file: &FileDigest| store.put_manifest(client(1), &model("m", file.clone())).unwrap_err();
    let swapped =
        FileDigest { chunks: good.chunks.iter().rev().copied().collect(), ..good.clone() };
    let short = FileDigest { size: good.size - 1, ..good.clone() };
    for file in [&swapped, &short] {
        send_chunks(&store, client(1), &bytes).unwrap();
        assert!(matches!(put(file), BlobError::ManifestMismatch { .. }), "{file:?}");
        assert_eq!((store.used_bytes(), count_files(dir.path(), "tmp")), (0, 0));
    }
    upload_model(&store, client(2), &bytes);
    assert!(matches!(put(&swapped), BlobError::ManifestMismatch { .. }));
    let wrong_count = put(&FileDigest { size: good.size + 1, ..good.clone() });
    assert_eq!(wrong_count.to_string(), "manifest: 2 chunk hashes for 524289 bytes");
    let trailing =
        store.put_manifest(client(1), &[model("m", good), vec![0]].concat()).unwrap_err();
    let expected = "manifest: invalid for a model (1 trailing bytes) and for an input (";
    assert!(trailing.to_string().starts_with(expected), "{trailing}");
}
