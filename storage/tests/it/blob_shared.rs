//! Goal: knowing the hashes of a file gives no right to it, and nobody's uploads disturb those of
//! others. Method: name the files and chunks of one sender in the manifests of another.

use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::{Tag, sha256};
use palisade_protocol::manifest::{FileDigest, ModelManifest};
use palisade_storage::blobs::BlobClass::{Input, Model};
use palisade_storage::blobs::{BlobError, CHUNK_BYTES, ChunkSender};

use crate::blobs::{
    client, count_files, input, model, open, send_chunks, upload_input, upload_model,
};
use crate::setup::{digest, noise};

#[test]
fn no_manifest_makes_a_file_of_chunks_that_others_have_sent() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(dir.path());
    let stored = noise(1, 100);
    let unfinished = noise(2, 100);
    let root = upload_input(&store, client(1), &stored);
    send_chunks(&store, client(1), &unfinished).unwrap();
    for _ in ["before a restart", "and after it"] {
        for file in [&stored, &unfinished].map(|bytes| FileDigest::of(bytes)) {
            for sender in [client(2), ChunkSender::Peers(digest("a job's model"))] {
                let (_, missing) = store.put_manifest(sender, &model("m", file.clone())).unwrap();
                assert_eq!(missing, file.chunks);
            }
            // The answer does not even show that the input is stored.
            assert_eq!(store.put_manifest(client(2), &input(file.clone())).unwrap().1, file.chunks);
            for key in [file.sha256, root] {
                assert!(matches!(store.model_chunk(key, 0), Err(BlobError::Missing { .. })));
            }
        }
        assert!(store.contains(Input, root) && !store.contains(Model, root));
        store = open(dir.path());
    }
}

#[test]
fn a_model_is_stored_once_under_all_its_names() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let bytes = noise(1, CHUNK_BYTES + 1);
    upload_model(&store, client(1), &bytes);
    let manifest = model("alias", FileDigest::of(&bytes));
    let (alias, missing) = store.put_manifest(client(2), &manifest).unwrap();
    assert_eq!((missing, store.model_chunk(alias, 0).unwrap().bytes), (Vec::new(), manifest));
    upload_model(&store, client(3), &bytes);
    assert_eq!((count_files(dir.path(), "models"), count_files(dir.path(), "tmp")), (3, 0));
}

#[test]
fn assembling_a_file_keeps_a_file_that_is_also_its_chunk() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let victim = noise(1, 100);
    let root = upload_model(&store, client(1), &victim);
    send_chunks(&store, client(3), &victim).unwrap();
    upload_model(&store, client(2), &[noise(2, CHUNK_BYTES), victim.clone()].concat());
    assert_eq!(store.file(Model, root).unwrap(), victim);
    assert_eq!(store.put_manifest(client(3), &input(FileDigest::of(&victim))).unwrap().1, []);
}

/// Inputs with the same tensors differ only in their first chunk, which has the job secret.
#[test]
fn files_with_equal_chunks_can_be_uploaded_side_by_side() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let bundles =
        [1, 2, 3].map(|seed| [noise(seed, CHUNK_BYTES), vec![0; 2 * CHUNK_BYTES]].concat());
    let missing =
        |bundle: &[u8]| store.put_manifest(client(1), &input(FileDigest::of(bundle))).unwrap().1;
    for bundle in &bundles {
        assert_eq!(missing(bundle), FileDigest::of(bundle).chunks);
        send_chunks(&store, client(1), bundle).unwrap();
    }
    assert!(bundles.iter().rev().all(|bundle| missing(bundle).is_empty()));
    assert_eq!(count_files(dir.path(), "tmp"), 0);
}

/// A root is the SHA-256 of a tagged message, so a file that holds this message has the same key.
#[test]
fn no_file_can_be_stored_under_the_key_of_a_manifest() {
    let dir = tempfile::tempdir().unwrap();
    let manifest: ModelManifest = decode_canonical(&model("m", FileDigest::of(b"x"))).unwrap();
    let tag = sha256(Tag::Model.as_str().as_bytes());
    let preimage = [tag.as_ref(), tag.as_ref(), &encode(&manifest.reference())].concat();
    assert_eq!(sha256(&preimage), manifest.root());
    let refused = send_chunks(&open(dir.path()), client(1), &preimage);
    assert!(matches!(refused, Err(BlobError::WrongHash { .. })));
}
