//! Storage of the models and large inputs of jobs.
//!
//! A *manifest* describes a file and lists the hashes of its chunks. Jobs name it by its *root*.
//! The store has a manifest only together with its file, and only if it describes that correctly.
//!
//! ```text
//!  put_chunk --> chunks of one sender --put_manifest--> models/   read by root, or by hash
//!                                                   `-> inputs/   read only by root
//! ```
//! Invariants:
//! - A file is made only of chunks that its sender has sent. Knowing a hash therefore gives no
//!   right to a file, and no input ever becomes a model. Only a model that this node fetches may instead
//!   be linked from a store that the operator names.
//! - A chunk that was sent once is used once, so the work for a file is in proportion to the bytes
//!   that were sent for it.
//! - Chunks survive a restart, so that uploads and downloads resume.
//! - Reads never wait for a write. They check hashes, and delete a damaged file, so that it is
//!   fetched again. Only [`BlobStore::open_file`] leaves the check to its caller.
//! - No write takes the reserve of the disk.
//!
//! Reading order: `catalog`, `store` (reads), `assembly` and `uploads` (writes), `eviction`, `retention`,
//! `linking`.

mod assembly;
mod catalog;
mod eviction;
mod files;
mod linking;
mod retention;
mod store;
mod uploads;

use std::io;

use palisade_protocol::digest::{Address, Digest, Tag, sha256};
use palisade_protocol::manifest::verify_manifest;

pub use eviction::{capacity_for_models, store_capacity};
pub use retention::{BlobRetention, DisputedInput, UPLOAD_RETENTION};
pub use store::{BlobConfig, BlobStore, FileChunk};
pub use uploads::ChunkReceipt;

/// Size of the chunks in which files are transferred and verified.
pub const CHUNK_BYTES: usize = palisade_protocol::manifest::CHUNK_BYTES;
/// The domain-separation tags with which manifests are hashed.
const MANIFEST_TAGS: [Tag; 2] = [Tag::Model, Tag::Input];

/// Who may read a file. It follows from the type of its manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BlobClass {
    /// Public, or private to validators if only members may use the chain.
    Model,
    /// Private to the seats of its jobs.
    Input,
}

/// Where chunks come from. The chunks of different senders are kept apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChunkSender {
    /// An account that uploads through the API.
    Client(Address),
    /// The peers from which this node fetches the file of the manifest with this root. If that is a
    /// registered model, clients can send its chunks in their place.
    Peers(Digest),
}

/// Why a blob cannot be stored or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BlobError {
    #[error("blob {key} is not stored on this node")]
    Missing { key: Digest },
    #[error("content does not match blob hash {key}")]
    WrongHash { key: Digest },
    /// The stored bytes were damaged; they are deleted and must be sent again.
    #[error("blob {root} was damaged and has been deleted")]
    Corrupt { root: Digest },
    #[error("chunk of {found} bytes, at most {CHUNK_BYTES} allowed")]
    TooLong { found: usize },
    #[error("manifest: {0}")]
    InvalidManifest(String),
    #[error("size or chunk hashes of manifest {root} do not match its file")]
    ManifestMismatch { root: Digest },
    #[error("the file of {root} is being verified")]
    Assembling { root: Digest },
    #[error("offset {offset} of blob {key} is not the start of a chunk")]
    Offset { key: Digest, offset: u64 },
    #[error("{held} bytes that neither a job nor the registry names; the quota is {quota}")]
    UploadQuota { held: u64, quota: u64 },
    /// The blob fits neither the quota nor the disk beside its reserve, and nothing may be evicted.
    #[error("no space for {needed} bytes: {used} of {capacity} in use")]
    NoSpace { needed: u64, used: u64, capacity: u64 },
    /// Reading or writing a file failed.
    #[error("{action} blob: {source}")]
    Io { action: &'static str, source: io::Error },
}

fn io_error(action: &'static str) -> impl FnOnce(io::Error) -> BlobError {
    move |source| BlobError::Io { action, source }
}

/// Whether `bytes` may be stored as a chunk under `key`, which must be their SHA-256. Bytes that
/// begin with a manifest tag are refused, because their SHA-256 could be the root of a manifest.
fn is_chunk_with_key(key: &Digest, bytes: &[u8]) -> bool {
    sha256(bytes) == *key && !MANIFEST_TAGS.into_iter().any(|tag| tag.is_prefix_of(bytes))
}

/// Whether `key` is the key of `bytes`: their SHA-256, or their root if they are a manifest.
#[must_use]
pub fn is_blob_with_key(key: &Digest, bytes: &[u8]) -> bool {
    is_chunk_with_key(key, bytes) || verify_manifest(key, bytes).is_some()
}
