//! Blocks: a fixed-width header and a body of signed transactions.
//!
//! This module defines the format; the `ledger` crate validates and executes blocks. `TH` is the
//! tagged hash of [`crate::digest`].

use bincode::{Decode, Encode};
use thiserror::Error;

use crate::codec::{Canonical, CodecError, decode_canonical, encode};
use crate::digest::{BlockId, ChainId, Digest, Tag, ValidatorId, tagged_hash};
use crate::history::Checkpoint;
use crate::keys::{SecretKey, Signature};
use crate::limits::BLOCK_BYTES_MAX;
use crate::units::{Height, Round, TimeMs};

/// Version of the header's layout.
pub const HEADER_VERSION: u8 = 1;
/// Length of every encoded header: version, height, time, five 32-byte hashes (`parent` to
/// `builder`), history, round and signature.
pub const HEADER_BYTES: usize = 1 + 8 + 8 + 5 * 32 + Checkpoint::LEN + 4 + Signature::LEN;

/// Header of a block. Its tagged hash is the block id, which validators vote on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Header {
    /// Layout version; [`HEADER_VERSION`] in this release.
    pub version: u8,
    /// This block's height, from 1.
    pub height: Height,
    /// The builder's clock, clamped to between 1 ms and 60 s after the parent's time. Validators
    /// postpone a block that is more than 1 s ahead of their own clocks, unless it has a quorum.
    pub time_ms: TimeMs,
    /// Id of the previous block; the chain id at height 1.
    pub parent: Digest,
    /// State root after the previous block.
    pub state_root: Digest,
    /// The history up to and including the previous block.
    pub history: Checkpoint,
    /// `TH("palisade/body/v1", body)`, signatures included.
    pub body_hash: Digest,
    /// Digest of the validator set of the next height.
    pub next_set: Digest,
    /// The validator that built the block: the proposer of `build_round`. It stays the same if
    /// another validator proposes the block again in a later round.
    pub builder: ValidatorId,
    /// The round for which the block was built.
    pub build_round: Round,
    /// Signature over all other fields by the builder's session key ([`crate::tx`]). Without it,
    /// a later proposer could pass off its own block as that of an earlier round's proposer.
    pub signature: Signature,
}

impl Canonical for Header {
    const BYTES_MAX: usize = HEADER_BYTES;
}

impl Header {
    /// A header in which all fields but the version are zero, for tests and the simulator.
    pub const ZERO: Self = Self {
        version: HEADER_VERSION,
        height: Height::ZERO,
        time_ms: TimeMs::ZERO,
        parent: Digest::ZERO,
        state_root: Digest::ZERO,
        history: Checkpoint { size: 0, root: Digest::ZERO },
        body_hash: Digest::ZERO,
        next_set: Digest::ZERO,
        builder: ValidatorId::ZERO,
        build_round: Round::ZERO,
        signature: Signature([0; Signature::LEN]),
    };

    /// The block id: `TH("palisade/block/v1", header)`.
    #[must_use]
    pub fn id(&self) -> BlockId {
        BlockId(tagged_hash(Tag::Block, &[&encode(self)]))
    }

    /// The digest that the builder signs: chain id and all header fields before the signature.
    #[must_use]
    pub fn signing_digest(&self, chain: &ChainId) -> Digest {
        let bytes = encode(self);
        let signed_len = bytes.len().saturating_sub(Signature::LEN);
        let signed = bytes.get(..signed_len).unwrap_or_default();
        tagged_hash(Tag::Header, &[chain.as_ref(), signed])
    }

    /// The same header with its builder's signature.
    #[must_use]
    pub fn signed(self, session: &SecretKey, chain: &ChainId) -> Self {
        let signature = session.sign(&self.signing_digest(chain));
        Self { signature, ..self }
    }
}

/// The transactions of a block, each the bytes of a `Signed<Tx>`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Body(pub Vec<Vec<u8>>);

impl Canonical for Body {
    const BYTES_MAX: usize = BLOCK_BYTES_MAX - HEADER_BYTES;
}

impl Body {
    /// The hash that [`Header::body_hash`] must equal.
    #[must_use]
    pub fn hash(&self) -> Digest {
        tagged_hash(Tag::Body, &[&encode(self)])
    }
}

/// A header with its body. The encoding is `header ‖ body`, on the wire and on disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Block {
    pub header: Header,
    pub body: Body,
}

/// Why bytes are not a block.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum BlockError {
    /// Header or body is not canonical.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// Shorter than a header.
    #[error("{0} bytes are too few for a block")]
    TooShort(usize),
    #[error("block version {found}, expected {HEADER_VERSION}")]
    Version { found: u8 },
    /// The hash of the body differs from the header's `body_hash`.
    #[error("body hash is {found}, but the header has {expected}")]
    BodyHash { found: Digest, expected: Digest },
}

impl Block {
    /// The id of its header.
    #[must_use]
    pub fn id(&self) -> BlockId {
        self.header.id()
    }

    /// The encoding `header ‖ body`.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = encode(&self.header);
        bytes.extend_from_slice(&encode(&self.body));
        bytes
    }

    /// Decodes `header ‖ body` and checks the body hash.
    ///
    /// # Errors
    /// [`BlockError`] for bytes that are not exactly one well-formed block.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BlockError> {
        let (head, rest) =
            bytes.split_at_checked(HEADER_BYTES).ok_or(BlockError::TooShort(bytes.len()))?;
        let header: Header = decode_canonical(head)?;
        if header.version != HEADER_VERSION {
            return Err(BlockError::Version { found: header.version });
        }
        // The hash is checked before the body is decoded, so bytes that a peer has swapped allocate
        // nothing.
        let found = tagged_hash(Tag::Body, &[rest]);
        if found != header.body_hash {
            return Err(BlockError::BodyHash { found, expected: header.body_hash });
        }
        Ok(Self { header, body: decode_canonical(rest)? })
    }
}

/// Whether `bytes` are a header with this id, followed by a body that matches its `body_hash`.
///
/// The body is not decoded. A malformed body with the right hash is the proposer's fault, whereas a
/// mismatch means that the bytes are not the block that was proposed.
#[must_use]
pub fn is_block_with_id(bytes: &[u8], id: &BlockId) -> bool {
    bytes.split_at_checked(HEADER_BYTES).is_some_and(|(head, body)| {
        decode_canonical::<Header>(head).is_ok_and(|header| {
            header.id() == *id && header.body_hash == tagged_hash(Tag::Body, &[body])
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block() -> Block {
        let body = Body(vec![vec![1, 2, 3], vec![]]);
        let header = Header {
            height: Height(1),
            time_ms: TimeMs(5),
            body_hash: body.hash(),
            ..Header::ZERO
        };
        Block { header, body }
    }

    #[test]
    fn header_has_fixed_width() {
        assert_eq!(encode(&block().header).len(), HEADER_BYTES);
    }

    #[test]
    fn an_auditor_reads_id_and_time_from_the_encoded_header() {
        let header = block().header;
        let encoded = crate::archive::EncodedHeader(encode(&header));
        assert_eq!(encoded.id(), header.id());
        assert_eq!(encoded.time_ms(), Some(header.time_ms));
    }

    #[test]
    fn builders_sign_all_but_their_signature() {
        let header = block().header;
        let chain = ChainId::of_genesis(b"one");
        let digest = header.signing_digest(&chain);
        let mut signed = header;
        signed.signature = Signature([1; Signature::LEN]);
        assert_eq!(signed.signing_digest(&chain), digest);
        assert_ne!(signed.id(), header.id(), "the id covers the signature too");
        signed.build_round = Round(1);
        assert_ne!(signed.signing_digest(&chain), digest);
        assert_ne!(header.signing_digest(&ChainId::of_genesis(b"two")), digest);
    }

    #[test]
    fn every_changed_byte_is_noticed() {
        let bytes = block().to_bytes();
        assert_eq!(Block::from_bytes(&bytes), Ok(block()));
        for index in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[index] ^= 1;
            assert!(!is_block_with_id(&changed, &block().id()), "byte {index}");
            let same_id = Block::from_bytes(&changed).is_ok_and(|other| other.id() == block().id());
            assert!(!same_id, "byte {index} can change without changing the id");
        }
    }
}
