//! Blocks: a header, whose version fixes its width, and a body of signed transactions.
//!
//! This module defines the format; the `ledger` crate validates and executes blocks. `TH` is the
//! tagged hash of [`crate::digest`].

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use thiserror::Error;

use crate::codec::{Canonical, CodecError, decode_canonical, encode};
use crate::digest::{BlockId, ChainId, Digest, Tag, ValidatorId, tagged_hash};
use crate::history::Checkpoint;
use crate::keys::{SecretKey, Signature};
use crate::limits::BLOCK_BYTES_MAX;
use crate::units::{Height, Round, TimeMs};

/// The first byte of a header without [`OwnResults`], as protocol 1 has.
const PLAIN_VERSION: u8 = 1;
/// The first byte of a header with them.
const RESULTS_VERSION: u8 = 2;
/// Length of a header without [`OwnResults`]: version, height, time, five 32-byte hashes (`parent` to
/// `builder`), history, round and signature.
pub const HEADER_BYTES_MIN: usize = 1 + 8 + 8 + 5 * 32 + Checkpoint::LEN + 4 + Signature::LEN;
/// Length of a header with them.
pub const HEADER_BYTES_MAX: usize = HEADER_BYTES_MIN + 2 * 32;
/// The longest body that fits behind any header.
pub const BODY_BYTES_MAX: usize = BLOCK_BYTES_MAX - HEADER_BYTES_MAX;

/// Header of a block. Its tagged hash is the block id, which validators vote on. It is encoded as its
/// [version](Self::version) and then its fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// This block's height, from 1.
    pub height: Height,
    /// The builder's clock, clamped to what may follow the parent's time. Validators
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
    /// Present from protocol 2 on.
    pub results: Option<OwnResults>,
    /// Signature over all other fields by the builder's session key ([`crate::tx`]). Without it,
    /// a later proposer could pass off its own block as that of an earlier round's proposer.
    pub signature: Signature,
}

/// What lets a certified header prove the statements of its own block, without the next header.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct OwnResults {
    /// Root of the tree of the block's statements.
    pub root: Digest,
    /// Digest of the validator set of this height. Only a quorum of that very set commits a block.
    pub set: Digest,
}

impl Encode for Header {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        (self.version(), self.height, self.time_ms, self.parent).encode(encoder)?;
        (self.state_root, self.history, self.body_hash, self.next_set).encode(encoder)?;
        (self.builder, self.build_round).encode(encoder)?;
        if let Some(results) = &self.results {
            results.encode(encoder)?;
        }
        self.signature.encode(encoder)
    }
}

impl<Context> Decode<Context> for Header {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let has_results = match u8::decode(decoder)? {
            PLAIN_VERSION => false,
            RESULTS_VERSION => true,
            _ => return Err(DecodeError::Other("a header of a newer release")),
        };
        Ok(Self {
            height: Decode::decode(decoder)?,
            time_ms: Decode::decode(decoder)?,
            parent: Decode::decode(decoder)?,
            state_root: Decode::decode(decoder)?,
            history: Decode::decode(decoder)?,
            body_hash: Decode::decode(decoder)?,
            next_set: Decode::decode(decoder)?,
            builder: Decode::decode(decoder)?,
            build_round: Decode::decode(decoder)?,
            results: has_results.then(|| Decode::decode(decoder)).transpose()?,
            signature: Decode::decode(decoder)?,
        })
    }
}

bincode::impl_borrow_decode!(Header);

impl Canonical for Header {
    const BYTES_MAX: usize = HEADER_BYTES_MAX;
}

/// Divides an encoded block into header and body, without decoding either; `None` if it is too short.
#[must_use]
pub fn split_block(block: &[u8]) -> Option<(&[u8], &[u8])> {
    let has_results = block.first() == Some(&RESULTS_VERSION);
    block.split_at_checked(if has_results { HEADER_BYTES_MAX } else { HEADER_BYTES_MIN })
}

impl Header {
    /// A header in which all fields are zero, for tests and the simulator.
    pub const ZERO: Self = Self {
        height: Height::ZERO,
        time_ms: TimeMs::ZERO,
        parent: Digest::ZERO,
        state_root: Digest::ZERO,
        history: Checkpoint { size: 0, root: Digest::ZERO },
        body_hash: Digest::ZERO,
        next_set: Digest::ZERO,
        builder: ValidatorId::ZERO,
        build_round: Round::ZERO,
        results: None,
        signature: Signature([0; Signature::LEN]),
    };

    /// The header of an encoded block; `None` if it does not decode.
    #[must_use]
    pub fn of_block(block: &[u8]) -> Option<Self> {
        decode_canonical(split_block(block)?.0).ok()
    }

    /// Version of its layout.
    #[must_use]
    pub const fn version(&self) -> u8 {
        if self.results.is_some() { RESULTS_VERSION } else { PLAIN_VERSION }
    }

    /// Whether its certificate proves the statements of its own block. In the last block of a validator
    /// set it does not, because a light block names only the next set.
    #[must_use]
    pub fn proves_own_results(&self) -> bool {
        self.results.is_some_and(|results| results.set == self.next_set)
    }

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
    const BYTES_MAX: usize = BLOCK_BYTES_MAX - HEADER_BYTES_MIN;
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
    #[error("{0} bytes are too many for a block")]
    TooLong(usize),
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
        if bytes.len() > BLOCK_BYTES_MAX {
            return Err(BlockError::TooLong(bytes.len()));
        }
        let (head, rest) = split_block(bytes).ok_or(BlockError::TooShort(bytes.len()))?;
        let header: Header = decode_canonical(head)?;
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
    split_block(bytes).is_some_and(|(head, body)| {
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
            results: Some(OwnResults { root: Digest([1; 32]), set: Digest([2; 32]) }),
            ..Header::ZERO
        };
        Block { header, body }
    }

    #[test]
    fn each_version_has_a_fixed_width() {
        for (header, bytes) in
            [(Header::ZERO, HEADER_BYTES_MIN), (block().header, HEADER_BYTES_MAX)]
        {
            assert_eq!(encode(&header).len(), bytes);
            assert_eq!(Header::of_block(&Block { header, ..block() }.to_bytes()), Some(header));
        }
    }

    #[test]
    fn an_auditor_reads_id_and_time_from_the_encoded_header() {
        for header in [block().header, Header { results: None, ..block().header }] {
            let encoded = crate::archive::EncodedHeader(encode(&header));
            assert_eq!(encoded.id(), header.id());
            assert_eq!(encoded.time_ms(), Some(header.time_ms));
        }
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
