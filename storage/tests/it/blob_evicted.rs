//! Goal: uploads, which cost nothing, take no space from jobs and keep no other client out. Method:
//! fill the store from many accounts.

use palisade_protocol::manifest::FileDigest;
use palisade_protocol::units::TimeMs;
use palisade_storage::blobs::BlobClass::{Input, Model};
use palisade_storage::blobs::{BlobError, BlobRetention, BlobStore, CHUNK_BYTES, ChunkSender};

use crate::blobs::{MIB, client, model, open, pinning, send_chunks, upload_input, upload_model};
use crate::setup::noise;

/// A file of different chunks.
fn file(seed: u8, mib: u8) -> Vec<u8> {
    (0..4 * mib).flat_map(|index| [seed, index].repeat(CHUNK_BYTES / 2)).collect()
}

/// Uploads three times the quota for uploads, as chunks and as complete models.
fn flood(store: &BlobStore) {
    for account in 100..112 {
        send_chunks(store, client(account), &file(account, 1)).unwrap();
        upload_model(store, client(account + 100), &file(account, 1));
        assert!(store.used_bytes() <= 16 * MIB);
    }
}

#[test]
fn a_flood_of_uploads_evicts_only_other_uploads() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let cached = upload_input(&store, client(1), &file(1, 2));
    let unused = upload_input(&store, client(1), &file(2, 1));
    let needed = upload_input(&store, client(1), &file(3, 1));
    let fetched = file(4, 1);
    let manifest = model("m", FileDigest::of(&fetched));
    let root = store.put_manifest(client(1), &manifest).unwrap().0;
    store.retain(pinning(&[cached]));
    store.retain(pinning(&[needed, root]));
    send_chunks(&store, ChunkSender::Peers(root), &fetched).unwrap();
    flood(&store);
    assert!(store.contains(Input, cached) && store.contains(Input, needed));
    assert_eq!(store.put_manifest(ChunkSender::Peers(root), &manifest).unwrap().1, []);
    let deleted = store.retain(pinning(&[needed, root]));
    assert_eq!(deleted[0], unused.to_string(), "an eviction is audited");
    // A newcomer is not refused.
    assert!(store.contains(Model, upload_model(&store, client(2), &file(5, 5))));
}

#[test]
fn the_quota_of_an_account_is_freed_by_its_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let root = upload_model(&store, client(1), &file(1, 5));
    let refused = send_chunks(&store, client(1), &file(2, 2));
    assert!(matches!(refused, Err(BlobError::UploadQuota { .. })), "{refused:?}");
    store.retain(pinning(&[root]));
    send_chunks(&store, client(1), &file(2, 2)).unwrap();
}

#[test]
fn a_file_counts_with_its_size_however_few_chunks_it_has() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let zeros = vec![0; 7 << 20];
    send_chunks(&store, client(1), &zeros).unwrap();
    let refused = store.put_manifest(client(1), &model("m", FileDigest::of(&zeros)));
    assert!(matches!(refused, Err(BlobError::UploadQuota { .. })), "{refused:?}");
    upload_model(&store, client(1), &noise(1, 100));
}

#[test]
fn the_least_recently_used_file_is_evicted_but_never_a_registered_model() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let model = upload_model(&store, client(1), &file(1, 5));
    store.retain(pinning(&[model]));
    let [read, unread] = [2, 3].map(|seed| {
        let root = upload_input(&store, client(1), &file(seed, 5));
        store.retain(pinning(&[model, root]));
        root
    });
    store.retain(pinning(&[model, read, unread]));
    let refused = send_chunks(&store, client(1), &file(4, 2));
    assert!(matches!(refused, Err(BlobError::NoSpace { .. })), "{refused:?}");
    store.retain(pinning(&[model]));
    store.chunk(Input, read, 0).unwrap();
    upload_model(&store, client(1), &file(4, 2));
    assert!(store.contains(Model, model) && store.contains(Input, read));
    assert!(!store.contains(Input, unread));
}

/// Method: the model takes most of the quota. Two uploads end together, and a third sends its chunks
/// afterwards.
#[test]
fn parallel_uploads_of_one_model_need_its_quota_once() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let bytes = file(1, 5);
    let manifest = model("m", FileDigest::of(&bytes));
    (0..2).for_each(|_| send_chunks(&store, client(1), &bytes).unwrap());
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| assert_eq!(store.put_manifest(client(1), &manifest).unwrap().1, []));
        }
    });
    upload_model(&store, client(1), &bytes);
    assert!(store.used_bytes() < 6 * MIB);
}

#[test]
fn the_input_of_an_admitted_job_is_the_last_upload_to_be_evicted() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let [admitted, other] = [1, 2].map(|seed| upload_input(&store, client(seed), &file(seed, 3)));
    assert!(store.renew_input(admitted));
    send_chunks(&store, client(3), &file(3, 3)).unwrap();
    assert!(store.contains(Input, admitted) && !store.renew_input(other));
}

#[test]
fn a_sweep_notices_that_the_file_of_a_registered_model_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let [kept, lost] = [b"kept", b"lost"].map(|bytes| upload_model(&store, client(1), bytes));
    let path = dir.path().join(format!("models/{}", FileDigest::of(b"lost").sha256));
    std::fs::remove_file(path).unwrap();
    store.retain(BlobRetention { sweep_at: Some(TimeMs(0)), ..pinning(&[kept, lost]) });
    assert_eq!(store.held_models(), [kept].into());
}
