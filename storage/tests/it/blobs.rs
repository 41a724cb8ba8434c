//! Files and uploads for the tests of the blob store.

use std::path::Path;

use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Address, Digest, sha256};
use palisade_protocol::manifest::{
    FileDigest, InputManifest, MANIFEST_VERSION, ModelKind, ModelManifest, OutputSpec,
};
use palisade_protocol::units::{ByteLen, TimeMs};
use palisade_storage::blobs::{
    BlobConfig, BlobError, BlobRetention, BlobStore, CHUNK_BYTES, ChunkSender,
};

pub(crate) const MIB: u64 = 1 << 20;

/// A store of 16 MiB, in which an account may upload 6 MiB.
pub(crate) fn open(dir: &Path) -> BlobStore {
    BlobStore::open(config(dir)).unwrap()
}

pub(crate) fn config(dir: &Path) -> BlobConfig {
    BlobConfig {
        dir: dir.to_path_buf(),
        quota_bytes: 16 * MIB,
        upload_quota_bytes: 6 * MIB,
        reserve: ByteLen::ZERO,
        link_models_from: Vec::new(),
    }
}

pub(crate) const fn client(number: u8) -> ChunkSender {
    ChunkSender::Client(Address([number; 20]))
}

pub(crate) fn model(name: &str, file: FileDigest) -> Vec<u8> {
    encode(&ModelManifest {
        version: MANIFEST_VERSION,
        kind: ModelKind::Probe,
        name: name.to_owned(),
        licence: String::new(),
        origin: None,
        card: Vec::new(),
        file,
        inputs: Vec::new(),
        outputs: vec![OutputSpec { name: "y".to_owned(), dtype: None, rank: None }],
    })
}

pub(crate) fn input(bundle: FileDigest) -> Vec<u8> {
    encode(&InputManifest { version: MANIFEST_VERSION, bundle })
}

pub(crate) fn send_chunks(
    store: &BlobStore,
    sender: ChunkSender,
    file: &[u8],
) -> Result<(), BlobError> {
    file.chunks(CHUNK_BYTES).try_for_each(|chunk| store.put_chunk(sender, sha256(chunk), chunk))
}

fn upload(store: &BlobStore, sender: ChunkSender, manifest: &[u8], file: &[u8]) -> Digest {
    send_chunks(store, sender, file).unwrap();
    let (root, missing) = store.put_manifest(sender, manifest).unwrap();
    assert_eq!(missing, []);
    root
}

pub(crate) fn upload_model(store: &BlobStore, sender: ChunkSender, file: &[u8]) -> Digest {
    upload(store, sender, &model("m", FileDigest::of(file)), file)
}

pub(crate) fn upload_input(store: &BlobStore, sender: ChunkSender, bundle: &[u8]) -> Digest {
    upload(store, sender, &input(FileDigest::of(bundle)), bundle)
}

/// Open jobs name these roots, since before they were uploaded.
pub(crate) fn pinning(roots: &[Digest]) -> BlobRetention {
    BlobRetention {
        pinned: roots.iter().map(|root| (*root, TimeMs(0))).collect(),
        ..BlobRetention::default()
    }
}

pub(crate) fn count_files(dir: &Path, folder: &str) -> usize {
    std::fs::read_dir(dir.join(folder)).unwrap().count()
}
