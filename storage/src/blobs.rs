//! Content-addressed storage of the models and large inputs of jobs.
//!
//! A *blob* is a file, a chunk of a file, or a manifest. A *manifest* describes a model or input
//! file and lists the hashes of its chunks. The key of a file or chunk is its SHA-256. The key of a
//! manifest is its *root*, the domain-separated hash by which jobs refer to it.
//!
//! A file can be stored whole, or assembled from chunks. A manifest is stored after its file, and
//! only if it describes the file correctly. Reads check the hash and delete a damaged blob, so that
//! it is fetched again. The module `references` decides which blobs may be removed, and
//! `retention` deletes inputs on time.

mod assembly;
mod files;
mod index;
mod manifests;
mod references;
mod removal;
mod retention;
mod store;
mod uploads;

use std::io;

use protocol::digest::{Digest, Tag, sha256};
use protocol::manifest::verify_manifest;

pub use retention::{DisputedInput, Retention, UPLOAD_RETENTION};
pub use store::{BlobConfig, BlobStore};
pub use uploads::Requester;

/// Size of the chunks in which blobs are transferred and verified.
pub const CHUNK_BYTES: usize = protocol::manifest::CHUNK_BYTES;
/// Maximum length of a blob.
pub(crate) const BLOB_BYTES_MAX: u64 = 512 << 20;
/// The domain-separation tags with which manifests are hashed.
const MANIFEST_TAGS: [Tag; 2] = [Tag::Model, Tag::Input];

/// Why a blob cannot be stored or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BlobError {
    #[error("blob {key} is not stored on this node")]
    Missing { key: Digest },
    #[error("content does not match blob hash {key}")]
    WrongHash { key: Digest },
    /// The stored bytes were damaged; they are deleted and must be fetched again.
    #[error("blob {key} was damaged and has been deleted")]
    Corrupt { key: Digest },
    #[error("blob or chunk of {found} bytes, limit {limit}")]
    TooLong { found: u64, limit: u64 },
    /// The list of chunks does not fit the file's size.
    #[error("wrong number of chunks ({chunks}) for a file of {size} bytes")]
    WrongChunkCount { chunks: usize, size: u64 },
    /// The file does not match its manifest.
    #[error("size or chunk hashes do not match file {key}")]
    ManifestMismatch { key: Digest },
    #[error("offset {offset} of blob {key} is not the start of a chunk")]
    Offset { key: Digest, offset: u64 },
    /// The blob does not fit the quota, and no other blob may be evicted.
    #[error("blob quota is full: {needed} bytes needed, {used} of {quota} in use")]
    QuotaFull { needed: u64, used: u64, quota: u64 },
    /// Reading or writing a file failed.
    #[error("{action} blob: {source}")]
    Io { action: &'static str, source: io::Error },
}

/// Whether `bytes` may be stored as a file under `key`, which must be their SHA-256. Bytes that
/// begin with a manifest tag are refused, because their SHA-256 could be the root of a manifest.
fn is_file_with_key(key: &Digest, bytes: &[u8]) -> bool {
    sha256(bytes) == *key && !MANIFEST_TAGS.into_iter().any(|tag| tag.is_prefix_of(bytes))
}

/// Whether `key` is the key of `bytes`: their SHA-256, or their root if they are a manifest.
#[must_use]
pub fn is_blob_with_key(key: &Digest, bytes: &[u8]) -> bool {
    is_file_with_key(key, bytes) || verify_manifest(key, bytes).is_some()
}
