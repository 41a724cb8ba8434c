//! Snapshots of the state, from which a new node can start without replaying old blocks.
//!
//! The state is a Merkle tree of key-value pairs, its leaves. A snapshot holds all leaves after one
//! block, split into chunks, and a manifest that lists the chunks.
//!
//! ```text
//! manifest   version, chain id, height, block id, state root, number of leaves, SHA-256 of each chunk
//! chunk      leaves as pairs of key and value; keys ascend through all chunks
//! ```
//! Chunks depend only on the leaves, so all nodes make the same chunks at a height. The manifest is
//! not signed. A node trusts a snapshot if the root of its leaves equals the state root in the
//! certified header of the next block ([`CertifiedSnapshot`]).

mod offer;

use bincode::{Decode, Encode};
use thiserror::Error;

use crate::codec::{Canonical, CodecError, decode_canonical};
use crate::digest::{BlockId, ChainId, Digest, sha256};
use crate::limits::STATE_VALUE_BYTES_MAX;
use crate::manifest::CHUNK_BYTES;
use crate::units::Height;

pub use offer::{CertifiedSnapshot, OFFER_PATH_MAX, OfferError, SnapshotOffer};

/// Version of manifests and chunks.
pub const SNAPSHOT_VERSION: u8 = 1;
/// Maximum length of an encoded chunk. It equals the unit in which nodes transfer files.
pub const SNAPSHOT_CHUNK_BYTES_MAX: usize = CHUNK_BYTES;
/// Maximum number of chunks, which limits a snapshot to 4 GiB.
pub const SNAPSHOT_CHUNKS_MAX: usize = 1 << 14;

/// Size of the length prefix of an encoded `Vec`.
const LENGTH_BYTES: usize = 8;
/// Size of the two length prefixes of a leaf, for its key and its value.
const LEAF_LENGTHS_BYTES: usize = 2 * LENGTH_BYTES;
/// Space for leaves in a chunk, after the chunk's own length prefix.
const CHUNK_LEAVES_BYTES_MAX: usize = SNAPSHOT_CHUNK_BYTES_MAX - LENGTH_BYTES;
/// Upper bound of the length of a leaf's key, for the assertion that any leaf fits into a chunk.
const KEY_BYTES_MAX: usize = 256;
const _: () =
    assert!(LEAF_LENGTHS_BYTES + KEY_BYTES_MAX + STATE_VALUE_BYTES_MAX <= CHUNK_LEAVES_BYTES_MAX);

/// A leaf of the state tree: its key and its value.
pub type Leaf = (Vec<u8>, Vec<u8>);

/// Description of a snapshot, from which its chunks can be requested and checked.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct SnapshotManifest {
    pub version: u8,
    pub chain: ChainId,
    /// Height of the last block that the state contains.
    pub height: Height,
    /// Id of that block.
    pub block: BlockId,
    /// State root after that block.
    pub root: Digest,
    /// Number of leaves in all chunks.
    pub leaves: u64,
    /// SHA-256 of each chunk, in order.
    pub chunks: Vec<Digest>,
}

impl Canonical for SnapshotManifest {
    // The terms are the encoded lengths of the fields, in order.
    const BYTES_MAX: usize = 1 + 32 + 8 + 32 + 32 + 8 + LENGTH_BYTES + SNAPSHOT_CHUNKS_MAX * 32;
}

/// Consecutive leaves of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct SnapshotChunk(pub Vec<Leaf>);

impl Canonical for SnapshotChunk {
    const BYTES_MAX: usize = SNAPSHOT_CHUNK_BYTES_MAX;
}

/// Why a manifest or chunk is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SnapshotError {
    #[error("snapshot version {found}, expected {SNAPSHOT_VERSION}")]
    Version { found: u8 },
    #[error("snapshot of chain {found}, expected {expected}")]
    OtherChain { found: ChainId, expected: ChainId },
    #[error("the hash of chunk {index} does not match the manifest")]
    Hash { index: usize },
    #[error("chunk {index}: {error}")]
    Codec { index: usize, error: CodecError },
    /// A key is not above the one before it, which may be in the previous chunk.
    #[error("chunk {index} has a key out of order")]
    Order { index: usize },
    #[error("chunk {index} has a value of {found} bytes, at most {STATE_VALUE_BYTES_MAX} allowed")]
    ValueTooLong { index: usize, found: usize },
    /// There are more or fewer chunks or leaves than in the manifest.
    #[error("{found} {what}, the manifest has {expected}")]
    Count {
        /// What was counted: `chunks` or `leaves`.
        what: &'static str,
        found: u64,
        expected: u64,
    },
}

impl SnapshotManifest {
    /// Checks that the snapshot is of this chain, and of a version that this release can read.
    ///
    /// # Errors
    /// [`SnapshotError`] naming the difference.
    pub fn check(&self, chain: &ChainId) -> Result<(), SnapshotError> {
        if self.version != SNAPSHOT_VERSION {
            let found = self.version;
            return Err(SnapshotError::Version { found });
        }
        if self.chain != *chain {
            return Err(SnapshotError::OtherChain { found: self.chain, expected: *chain });
        }
        Ok(())
    }
}

fn leaf_bytes((key, value): &Leaf) -> usize {
    LEAF_LENGTHS_BYTES.saturating_add(key.len()).saturating_add(value.len())
}

/// Splits the leaves of a state, ascending by key, into chunks of the greatest possible length.
pub fn split_into_chunks(
    leaves: impl Iterator<Item = Leaf>,
) -> impl Iterator<Item = SnapshotChunk> {
    let mut leaves = leaves.peekable();
    std::iter::from_fn(move || {
        let (mut chunk, mut free) = (Vec::new(), CHUNK_LEAVES_BYTES_MAX);
        while let Some(leaf) = leaves.next_if(|leaf| leaf_bytes(leaf) <= free) {
            free = free.saturating_sub(leaf_bytes(&leaf));
            chunk.push(leaf);
        }
        (!chunk.is_empty()).then_some(SnapshotChunk(chunk))
    })
}

/// Checks and decodes the chunks of a snapshot, one after the other.
#[derive(Debug)]
pub struct ChunkReader<'a> {
    manifest: &'a SnapshotManifest,
    /// Number of chunks read.
    chunks: usize,
    /// Number of leaves read.
    leaves: u64,
    last_key: Vec<u8>,
}

impl<'a> ChunkReader<'a> {
    /// Starts with the first chunk of this manifest.
    #[must_use]
    pub const fn new(manifest: &'a SnapshotManifest) -> Self {
        Self { manifest, chunks: 0, leaves: 0, last_key: Vec::new() }
    }

    /// Decodes the next chunk.
    ///
    /// # Errors
    /// [`SnapshotError`] if the chunk's hash, encoding, key order or a value length is wrong.
    pub fn read(&mut self, bytes: &[u8]) -> Result<Vec<Leaf>, SnapshotError> {
        let index = self.chunks;
        if self.manifest.chunks.get(index) != Some(&sha256(bytes)) {
            return Err(SnapshotError::Hash { index });
        }
        let SnapshotChunk(leaves) =
            decode_canonical(bytes).map_err(|error| SnapshotError::Codec { index, error })?;
        let mut last = self.last_key.as_slice();
        for (key, value) in &leaves {
            // `last_key` starts empty, so this also refuses an empty key.
            if key.as_slice() <= last {
                return Err(SnapshotError::Order { index });
            }
            let found = value.len();
            if found > STATE_VALUE_BYTES_MAX {
                return Err(SnapshotError::ValueTooLong { index, found });
            }
            last = key;
        }
        self.last_key = last.to_vec();
        self.chunks = index.saturating_add(1);
        self.leaves = self.leaves.saturating_add(count(leaves.len()));
        Ok(leaves)
    }

    /// Checks that all chunks and leaves of the manifest were read.
    ///
    /// # Errors
    /// [`SnapshotError::Count`] if the number of chunks or leaves differs from the manifest.
    pub fn finish(&self) -> Result<(), SnapshotError> {
        let manifest = self.manifest;
        let counts = [
            ("chunks", count(self.chunks), count(manifest.chunks.len())),
            ("leaves", self.leaves, manifest.leaves),
        ];
        let differs = |(_, found, expected): &(&str, u64, u64)| found != expected;
        match counts.into_iter().find(differs) {
            Some((what, found, expected)) => Err(SnapshotError::Count { what, found, expected }),
            None => Ok(()),
        }
    }
}

fn count(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}

#[cfg(test)]
#[path = "snapshot_tests.rs"]
mod tests;
