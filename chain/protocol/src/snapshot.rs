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
//! proven header of the next block ([`SnapshotOffer`]).

mod offer;

use bincode::{Decode, Encode};
use thiserror::Error;

use crate::codec::{Canonical, CodecError, decode_canonical};
use crate::digest::{BlockId, ChainId, Digest, sha256};
use crate::limits::{GENESIS_BYTES_MAX, STATE_VALUE_BYTES_MAX};
use crate::manifest::CHUNK_BYTES;
use crate::units::Height;

pub use offer::{
    BlockInclusion, OfferError, REQUEST_TILES_MAX, SnapshotOffer, SnapshotRequest, SnapshotResponse,
};

/// Version of manifests and chunks.
pub const SNAPSHOT_VERSION: u8 = 1;
/// Maximum length of an encoded chunk. It equals the unit in which nodes transfer files.
pub const SNAPSHOT_CHUNK_BYTES_MAX: usize = CHUNK_BYTES;
/// Maximum number of chunks, which limits a snapshot to 4 GiB.
pub const SNAPSHOT_CHUNKS_MAX: usize = 1 << 14;
#[expect(clippy::as_conversions, reason = "`u64::try_from` is not const")]
const _: () = assert!(2 * (SNAPSHOT_CHUNKS_MAX * CHUNK_BYTES) as u64 <= GENESIS_BYTES_MAX);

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
        let mut chunk = Vec::new();
        let mut free = CHUNK_LEAVES_BYTES_MAX;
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

/// Tests of snapshot chunks: splitting and reading preserves the state's leaves (key-value pairs)
/// in order, and invalid chunks are rejected.
#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec::encode;

    fn manifest(chunks: &[Vec<u8>], leaves: u64) -> SnapshotManifest {
        SnapshotManifest {
            version: SNAPSHOT_VERSION,
            chain: ChainId(Digest([1; 32])),
            height: Height(1_000),
            block: BlockId(Digest([2; 32])),
            root: Digest([3; 32]),
            leaves,
            chunks: chunks.iter().map(|chunk| sha256(chunk)).collect(),
        }
    }

    /// Reads `chunks` against a manifest that lists their hashes and declares this number of leaves.
    fn read(chunks: &[Vec<u8>], leaves: u64) -> Result<Vec<Leaf>, SnapshotError> {
        let manifest = manifest(chunks, leaves);
        let mut reader = ChunkReader::new(&manifest);
        let mut found = Vec::new();
        for chunk in chunks {
            found.append(&mut reader.read(chunk)?);
        }
        reader.finish().map(|()| found)
    }

    /// Encodes a chunk. Each leaf is given as a one-byte key and the length of its value.
    fn chunk(leaves: &[(u8, usize)]) -> Vec<u8> {
        let leaves = leaves.iter().map(|(key, length)| (vec![*key], vec![7; *length]));
        encode(&SnapshotChunk(leaves.collect()))
    }

    #[test]
    fn encodings_are_stable() {
        let one = chunk(&[(5, 2)]);
        let length = |length: u8| [0, 0, 0, 0, 0, 0, 0, length];
        let expected = [&length(1)[..], &length(1), &[5], &length(2), &[7, 7]].concat();
        assert_eq!(one, expected);
        let expected = [
            &[1][..],
            &[1; 32],
            &[0, 0, 0, 0, 0, 0, 3, 232],
            &[2; 32],
            &[3; 32],
            &length(9),
            &length(1),
            sha256(&one).as_bytes(),
        ]
        .concat();
        assert_eq!(encode(&manifest(&[one], 9)), expected);
    }

    #[test]
    fn the_largest_manifest_can_be_decoded() {
        let mut largest = manifest(&[], 0);
        largest.chunks = vec![Digest::ZERO; SNAPSHOT_CHUNKS_MAX];
        let decoded = decode_canonical::<SnapshotManifest>(&encode(&largest));
        assert_eq!(decoded, Ok(largest.clone()));
        largest.chunks.push(Digest::ZERO);
        assert!(decode_canonical::<SnapshotManifest>(&encode(&largest)).is_err());
    }

    #[test]
    fn invalid_chunks_are_rejected_with_a_specific_error() {
        let good = [chunk(&[(1, 0), (2, 9)]), chunk(&[(3, STATE_VALUE_BYTES_MAX)])];
        assert_eq!(read(&good, 3).map(|leaves| leaves.len()), Ok(3));
        let order = |index| Err(SnapshotError::Order { index });
        assert_eq!(read(&[chunk(&[(2, 0), (1, 0)])], 2), order(0));
        assert_eq!(read(&[chunk(&[(1, 0), (1, 0)])], 2), order(0));
        assert_eq!(read(&[good[1].clone(), good[0].clone()], 3), order(1));
        assert_eq!(read(&[good[0].clone(), good[0].clone()], 4), order(1));
        let empty_key = encode(&SnapshotChunk(vec![(Vec::new(), vec![1])]));
        assert_eq!(read(&[empty_key], 1), order(0));
        let index = 0;
        let found = STATE_VALUE_BYTES_MAX + 1;
        let too_long = Err(SnapshotError::ValueTooLong { index, found });
        assert_eq!(read(&[chunk(&[(1, found)])], 1), too_long);
        let trailing = [good[0].clone(), vec![0]].concat();
        let error = CodecError::Trailing(1);
        assert_eq!(read(&[trailing], 2), Err(SnapshotError::Codec { index, error }));
        let oversized = vec![0; SNAPSHOT_CHUNK_BYTES_MAX + 1];
        assert!(matches!(read(&[oversized], 0), Err(SnapshotError::Codec { .. })));
        let found = 3;
        let expected = 4;
        let what = "leaves";
        let count = Err(SnapshotError::Count { what, found, expected });
        assert_eq!(read(&good, 4), count);
    }

    #[test]
    fn missing_additional_and_damaged_chunks_are_noticed() {
        let chunks = [chunk(&[(1, 3)]), chunk(&[(2, 3)])];
        let manifest = manifest(&chunks, 2);
        let mut reader = ChunkReader::new(&manifest);
        for bit in 0..chunks[0].len() * 8 {
            let mut damaged = chunks[0].clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(reader.read(&damaged), Err(SnapshotError::Hash { index: 0 }));
        }
        reader.read(&chunks[0]).unwrap();
        let what = "chunks";
        let found = 1;
        let expected = 2;
        let missing = SnapshotError::Count { what, found, expected };
        assert_eq!(reader.finish(), Err(missing));
        let mut reader = ChunkReader::new(&manifest);
        chunks.iter().for_each(|chunk| drop(reader.read(chunk).unwrap()));
        let additional = reader.read(&chunks[1]);
        assert_eq!(additional, Err(SnapshotError::Hash { index: 2 }));
    }

    #[test]
    fn other_chains_and_versions_are_refused() {
        let manifest = manifest(&[], 0);
        let other = ChainId(Digest([9; 32]));
        assert_eq!(manifest.check(&manifest.chain), Ok(()));
        assert!(matches!(manifest.check(&other), Err(SnapshotError::OtherChain { .. })));
        let newer = SnapshotManifest { version: 2, ..manifest };
        assert_eq!(newer.check(&newer.chain), Err(SnapshotError::Version { found: 2 }));
    }

    proptest! {
        /// For keys and values of any length, reading the chunks returns the original leaves. Each
        /// chunk but the last is full: the next leaf would not fit.
        #[test]
        fn chunks_hold_all_leaves(
            lengths in prop::collection::vec((1..40_usize, 0..=STATE_VALUE_BYTES_MAX), 0..60),
        ) {
            let leaf = |(index, (key_len, value_len)): (u16, &(usize, usize))| {
                let mut bytes = index.to_be_bytes().to_vec();
                bytes.resize(2 + key_len, 1);
                (bytes, vec![2; *value_len])
            };
            let leaves: Vec<Leaf> = (0..).zip(&lengths).map(leaf).collect();
            let chunks: Vec<SnapshotChunk> = split_into_chunks(leaves.iter().cloned()).collect();
            let encoded: Vec<Vec<u8>> = chunks.iter().map(encode).collect();
            for pair in chunks.windows(2) {
                let longer = [pair[0].0.clone(), pair[1].0[..1].to_vec()].concat();
                prop_assert!(encode(&SnapshotChunk(longer)).len() > SNAPSHOT_CHUNK_BYTES_MAX);
            }
            prop_assert_eq!(read(&encoded, leaves.len() as u64), Ok(leaves));
        }
    }
}
