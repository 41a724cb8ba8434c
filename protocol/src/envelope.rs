//! Envelopes: the encoding of signed messages in gossip and in evidence. The `seal_*` functions
//! encode a message; [`Envelope::parse`] and the `to_*` methods decode it.
//!
//! ```text
//! 0     4     5      6       8       41      49     53   57       57+len     121+len
//! PLS1  kind  flags  0 0     signer  height  round  len  payload  signature  body
//! ```
//! Integers are big-endian. The body is the block of a proposal, if it is sent inline. The
//! signature covers a tagged hash of the chain id and bytes 4 to 57+len. Transactions differ: their
//! signature covers the chain id and the payload ([`crate::tx`]), and the header repeats their
//! signer and, as `height`, their `valid_until`.

mod encoding;

use thiserror::Error;

use crate::codec::{Canonical, CodecError, decode_canonical};
use crate::digest::{BlockId, Digest, Tag};
use crate::keys::{KeyError, PublicKey, Signature};
use crate::limits::{
    BLOCK_BYTES_MAX, CERTIFICATE_BYTES_MAX, ENVELOPE_HEADER_BYTES, PAYLOAD_BYTES_MAX,
};
use crate::signed::Signed;
use crate::units::{Height, Round};
use crate::vote::{
    BodyPlace, Certificate, Proposal, RelayedCertificate, RelayedPair, Vote, VoteKind,
};

pub use encoding::{Preimage, seal_certificate, seal_pair, seal_proposal, seal_tx, seal_vote};

/// First bytes of every envelope.
pub const MAGIC: [u8; 4] = *b"PLS1";
const FLAG_BODY: u8 = 1;
/// Length of a vote's payload: a flag byte (0 for a nil vote, otherwise 1) and the block id.
const VOTE_PAYLOAD_BYTES: usize = 33;
/// Length of a proposal's payload: a flag byte (1 if there is a `pol_round`), that round as a
/// `u32`, and the block id.
const PROPOSAL_PAYLOAD_BYTES: usize = 37;

/// The type of message in an envelope. Each kind belongs to exactly one gossip topic: votes, proposals and
/// certificates to `cons`, pairs to `evid`, wallet transactions to `tx`, validator transactions to `duty`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum EnvelopeKind {
    Prevote,
    Precommit,
    Proposal,
    Certificate,
    /// Two conflicting messages that prove equivocation.
    Pair,
    /// A transaction signed by a wallet or operator.
    Tx,
    /// A validator transaction, signed with a session key.
    ValidatorTx,
}

impl EnvelopeKind {
    pub const ALL: [Self; 7] = [
        Self::Prevote,
        Self::Precommit,
        Self::Proposal,
        Self::Certificate,
        Self::Pair,
        Self::Tx,
        Self::ValidatorTx,
    ];

    /// The number on the wire.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::Prevote => 1,
            Self::Precommit => 2,
            Self::Proposal => 3,
            Self::Certificate => 4,
            Self::Pair => 8,
            Self::Tx => 16,
            Self::ValidatorTx => 17,
        }
    }

    /// The kind with this number.
    #[must_use]
    pub fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.code() == code)
    }

    /// The longest payload of this kind.
    #[must_use]
    pub const fn payload_bytes_max(self) -> usize {
        match self {
            Self::Prevote | Self::Precommit => VOTE_PAYLOAD_BYTES,
            Self::Proposal => PROPOSAL_PAYLOAD_BYTES,
            Self::Certificate => CERTIFICATE_BYTES_MAX,
            Self::Pair | Self::Tx | Self::ValidatorTx => PAYLOAD_BYTES_MAX,
        }
    }

    const fn tag(self) -> Tag {
        match self {
            Self::Prevote | Self::Precommit => Tag::Vote,
            Self::Proposal => Tag::Proposal,
            Self::Certificate => Tag::Certificate,
            Self::Pair => Tag::Pair,
            Self::Tx | Self::ValidatorTx => Tag::Tx,
        }
    }
}

/// Why bytes are not an envelope of the expected kind.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum EnvelopeError {
    /// The bytes end before the header, payload or signature is complete.
    #[error("truncated at {0} bytes")]
    Truncated(usize),
    /// The first bytes are not [`MAGIC`].
    #[error("not an envelope")]
    Magic,
    /// A reserved field is not zero, or a flag is unknown for this kind.
    #[error("a reserved field or an unknown flag is set")]
    Reserved,
    /// An unknown kind, or not the one expected.
    #[error("unexpected envelope kind {0}")]
    Kind(u8),
    #[error(transparent)]
    Signer(#[from] KeyError),
    /// The payload is longer than its kind allows.
    #[error("payload of {len} bytes, at most {max} allowed")]
    PayloadLength { len: usize, max: usize },
    /// The payload has a wrong length or flag byte for its kind, or contradicts the header.
    #[error("payload is not canonical or contradicts the header")]
    Payload,
    /// The payload of a certificate or pair does not decode.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// Bytes after the envelope, a body without its flag, or a body longer than a block.
    #[error("{0} trailing bytes")]
    Trailing(usize),
}

#[derive(Clone, PartialEq, Eq, Debug, bincode::Encode, bincode::Decode)]
struct PairPayload {
    first: Vec<u8>,
    second: Vec<u8>,
}

impl Canonical for PairPayload {
    const BYTES_MAX: usize = PAYLOAD_BYTES_MAX;
}

/// The fixed-width part of an envelope. It is enough to decide whether to verify the signature, and is
/// parsed without allocation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EnvelopeHeader {
    pub kind: EnvelopeKind,
    /// The body flag. It is signed, so it stays `Inline` when the block is stripped for evidence.
    pub body: BodyPlace,
    /// Public key of the claimed signer. Only its first byte has been checked.
    pub signer: [u8; 33],
    /// Height of the message; for transactions `valid_until`.
    pub height: Height,
    /// Round of the message; zero for transactions.
    pub round: Round,
    /// Payload length in bytes, within the kind's limit.
    pub payload_len: usize,
}

/// An envelope split into its parts; its signature is not verified.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Envelope<'a> {
    pub header: EnvelopeHeader,
    pub payload: &'a [u8],
    pub signature: Signature,
    /// The inline block of a proposal; otherwise empty.
    pub body: &'a [u8],
}

fn read_array<const N: usize>(bytes: &[u8], offset: usize) -> Result<[u8; N], EnvelopeError> {
    bytes
        .get(offset..)
        .and_then(|rest| rest.first_chunk::<N>())
        .copied()
        .ok_or(EnvelopeError::Truncated(bytes.len()))
}

impl EnvelopeHeader {
    /// Reads the first 57 bytes, at the offsets of the diagram at the top of this file.
    ///
    /// # Errors
    /// [`EnvelopeError`] for anything but a well-formed header within its kind's limits.
    pub fn parse(bytes: &[u8]) -> Result<Self, EnvelopeError> {
        if read_array(bytes, 0)? != MAGIC {
            return Err(EnvelopeError::Magic);
        }
        if read_array(bytes, 6)? != [0, 0] {
            return Err(EnvelopeError::Reserved);
        }
        let [code, flags] = read_array(bytes, 4)?;
        let kind = EnvelopeKind::from_code(code).ok_or(EnvelopeError::Kind(code))?;
        let body = match (flags, kind) {
            (0, _) => BodyPlace::Separate,
            (FLAG_BODY, EnvelopeKind::Proposal) => BodyPlace::Inline,
            _ => return Err(EnvelopeError::Reserved),
        };
        let signer: [u8; 33] = read_array(bytes, 8)?;
        if !PublicKey::has_prefix(&signer) {
            return Err(EnvelopeError::Signer(KeyError::PublicKey));
        }
        let max = kind.payload_bytes_max();
        let len = usize::try_from(u32::from_be_bytes(read_array(bytes, 53)?)).unwrap_or(usize::MAX);
        if len > max {
            return Err(EnvelopeError::PayloadLength { len, max });
        }
        Ok(Self {
            kind,
            body,
            signer,
            height: Height(u64::from_be_bytes(read_array(bytes, 41)?)),
            round: Round(u32::from_be_bytes(read_array(bytes, 49)?)),
            payload_len: len,
        })
    }
}

impl<'a> Envelope<'a> {
    /// Splits an envelope into its parts. No bytes may be missing or left over.
    ///
    /// # Errors
    /// [`EnvelopeError`] if the header is invalid or the length does not match it.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, EnvelopeError> {
        let header = EnvelopeHeader::parse(bytes)?;
        let truncated = EnvelopeError::Truncated(bytes.len());
        let rest = bytes.get(ENVELOPE_HEADER_BYTES..).ok_or(truncated.clone())?;
        let (payload, rest) = rest.split_at_checked(header.payload_len).ok_or(truncated.clone())?;
        let (signature, body) = rest.split_at_checked(Signature::LEN).ok_or(truncated.clone())?;
        let signature = Signature::from_slice(signature).map_err(|_| truncated)?;
        let body_max = match header.body {
            BodyPlace::Separate => 0,
            BodyPlace::Inline => BLOCK_BYTES_MAX,
        };
        if body.len() > body_max {
            return Err(EnvelopeError::Trailing(body.len().saturating_sub(body_max)));
        }
        Ok(Self { header, payload, signature, body })
    }

    fn signer(&self) -> Result<PublicKey, EnvelopeError> {
        Ok(PublicKey::from_bytes(self.header.signer)?)
    }

    const fn unexpected_kind(&self) -> EnvelopeError {
        EnvelopeError::Kind(self.header.kind.code())
    }

    /// Decodes a vote without verifying it.
    ///
    /// # Errors
    /// [`EnvelopeError`] if the envelope is of another kind or its payload is not canonical.
    pub fn to_vote(&self) -> Result<Signed<Vote>, EnvelopeError> {
        let kind = match self.header.kind {
            EnvelopeKind::Prevote => VoteKind::Prevote,
            EnvelopeKind::Precommit => VoteKind::Precommit,
            _ => return Err(self.unexpected_kind()),
        };
        let payload: &[u8; VOTE_PAYLOAD_BYTES] =
            self.payload.try_into().map_err(|_| EnvelopeError::Payload)?;
        let (flag, id) = payload.split_first().ok_or(EnvelopeError::Payload)?;
        let id = Digest(id.try_into().map_err(|_| EnvelopeError::Payload)?);
        let block = match flag {
            0 if id == Digest::ZERO => None,
            1 => Some(BlockId(id)),
            _ => return Err(EnvelopeError::Payload),
        };
        let EnvelopeHeader { height, round, .. } = self.header;
        let message = Vote { kind, height, round, block, signer: self.signer()? };
        Ok(Signed { message, signature: self.signature })
    }

    /// Decodes a proposal without verifying it. Its inline block is in [`Self::body`].
    ///
    /// # Errors
    /// As [`Self::to_vote`].
    pub fn to_proposal(&self) -> Result<Signed<Proposal>, EnvelopeError> {
        if self.header.kind != EnvelopeKind::Proposal {
            return Err(self.unexpected_kind());
        }
        if self.payload.len() != PROPOSAL_PAYLOAD_BYTES {
            return Err(EnvelopeError::Payload);
        }
        let [has_pol] = read_array(self.payload, 0)?;
        let pol = u32::from_be_bytes(read_array(self.payload, 1)?);
        let pol_round = match (has_pol, pol) {
            (0, 0) => None,
            (1, pol) => Some(Round(pol)),
            _ => return Err(EnvelopeError::Payload),
        };
        let message = Proposal {
            height: self.header.height,
            round: self.header.round,
            pol_round,
            block: BlockId(Digest(read_array(self.payload, 5)?)),
            body: self.header.body,
            signer: self.signer()?,
        };
        Ok(Signed { message, signature: self.signature })
    }

    /// Decodes a relayed certificate without verifying it.
    ///
    /// # Errors
    /// As [`Self::to_vote`].
    pub fn to_certificate(&self) -> Result<Signed<RelayedCertificate>, EnvelopeError> {
        if self.header.kind != EnvelopeKind::Certificate {
            return Err(self.unexpected_kind());
        }
        let certificate: Certificate = decode_canonical(self.payload)?;
        if certificate.height() != self.header.height || certificate.round() != self.header.round {
            return Err(EnvelopeError::Payload);
        }
        let message = RelayedCertificate { certificate, signer: self.signer()? };
        Ok(Signed { message, signature: self.signature })
    }

    /// Decodes a relayed pair without verifying it.
    ///
    /// # Errors
    /// As [`Self::to_vote`].
    pub fn to_pair(&self) -> Result<Signed<RelayedPair>, EnvelopeError> {
        if self.header.kind != EnvelopeKind::Pair {
            return Err(self.unexpected_kind());
        }
        let PairPayload { first, second } = decode_canonical(self.payload)?;
        let EnvelopeHeader { height, round, .. } = self.header;
        let message = RelayedPair { height, round, first, second, signer: self.signer()? };
        Ok(Signed { message, signature: self.signature })
    }

    /// The bytes of a transaction with its signature, as [`Signed<Tx>`](crate::tx) encodes them.
    /// The header is not signed, so the caller must compare it with the decoded transaction.
    ///
    /// # Errors
    /// [`EnvelopeError::Kind`] if the envelope is not a transaction.
    pub fn to_tx_bytes(&self) -> Result<Vec<u8>, EnvelopeError> {
        match self.header.kind {
            EnvelopeKind::Tx | EnvelopeKind::ValidatorTx => {
                Ok([self.payload, &self.signature.0].concat())
            }
            _ => Err(self.unexpected_kind()),
        }
    }
}

#[cfg(test)]
#[path = "envelope_tests.rs"]
mod tests;
