//! Goal: stores on one disk keep a large model once, and none of them trusts another's file.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::PathBuf;

use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::FileDigest;
use palisade_storage::blobs::{BlobClass, BlobConfig, BlobStore, ChunkSender};
use tempfile::TempDir;

use crate::blobs::{MIB, client, config, input, model};

const LARGE_BYTES: u64 = 16 * MIB;

/// A store that may link from two others, of which only the second exists, and has a file of zeros.
struct SharedDisk {
    dir: TempDir,
    store: BlobStore,
    file: FileDigest,
}

impl SharedDisk {
    fn with_file_of(bytes: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let store = BlobStore::open(BlobConfig {
            quota_bytes: 4 * LARGE_BYTES,
            link_models_from: vec![dir.path().join("not-started"), dir.path().join("other")],
            ..config(&dir.path().join("own"))
        })
        .unwrap();
        let file = FileDigest::of(&vec![0; usize::try_from(bytes).unwrap()]);
        let disk = Self { dir, store, file };
        fs::create_dir_all(disk.dir.path().join("other/models")).unwrap();
        File::create(disk.original(&disk.file)).unwrap().set_len(bytes).unwrap();
        disk
    }

    fn original(&self, file: &FileDigest) -> PathBuf {
        self.dir.path().join(format!("other/models/{}", file.sha256))
    }

    /// Offers the manifest of a model as the fetcher does. Returns its root and the chunks to download.
    fn fetch(&self, file: &FileDigest) -> (Digest, Vec<Digest>) {
        self.store
            .put_manifest(ChunkSender::Peers(Digest::ZERO), &model("m", file.clone()))
            .unwrap()
    }

    #[track_caller]
    fn assert_is_downloaded(&self, file: &FileDigest) {
        assert_eq!(self.fetch(file).1, file.chunks);
        assert_eq!(self.original(file).metadata().unwrap().nlink(), 1);
    }
}

#[test]
fn a_large_model_is_linked_and_outlives_its_original() {
    let disk = SharedDisk::with_file_of(LARGE_BYTES);
    let (root, missing) = disk.fetch(&disk.file);
    assert_eq!(missing, []);
    let original = disk.original(&disk.file);
    assert_eq!(original.metadata().unwrap().nlink(), 2);
    fs::remove_file(original).unwrap();
    disk.store.verify_file(BlobClass::Model, root).unwrap();
}

#[test]
fn a_small_model_is_downloaded() {
    let disk = SharedDisk::with_file_of(MIB);
    disk.assert_is_downloaded(&disk.file);
}

#[test]
fn a_file_that_differs_from_its_manifest_is_not_linked() {
    let disk = SharedDisk::with_file_of(LARGE_BYTES);
    let mut false_chunk = disk.file.clone();
    false_chunk.chunks[1] = sha256(b"other");
    disk.assert_is_downloaded(&false_chunk);

    let false_hash = FileDigest { sha256: sha256(b"other"), ..disk.file.clone() };
    fs::rename(disk.original(&disk.file), disk.original(&false_hash)).unwrap();
    disk.assert_is_downloaded(&false_hash);

    let longer = File::create(disk.original(&disk.file)).unwrap();
    longer.write_all_at(&[0], LARGE_BYTES).unwrap();
    disk.assert_is_downloaded(&disk.file);
}

#[test]
fn knowing_a_hash_gives_neither_a_client_nor_an_input_the_file() {
    let disk = SharedDisk::with_file_of(LARGE_BYTES);
    let uploaded = disk.store.put_manifest(client(1), &model("m", disk.file.clone()));
    assert_eq!(uploaded.unwrap().1, disk.file.chunks);
    let fetched =
        disk.store.put_manifest(ChunkSender::Peers(Digest::ZERO), &input(disk.file.clone()));
    assert_eq!(fetched.unwrap().1, disk.file.chunks);
}
