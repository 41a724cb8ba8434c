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

use thiserror::Error;

use crate::codec::{Canonical, CodecError, decode_canonical, encode};
use crate::digest::{BlockId, ChainId, Digest, Tag, tagged_hash};
use crate::keys::{KeyError, PublicKey, Signature};
use crate::limits::{
    BLOCK_BYTES_MAX, CERTIFICATE_BYTES_MAX, ENVELOPE_HEADER_BYTES, PAYLOAD_BYTES_MAX,
};
use crate::signed::Signed;
use crate::units::{Height, Round};
use crate::vote::{
    BodyPlace, Certificate, Proposal, RelayedCertificate, RelayedPair, Vote, VoteKind,
};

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

/// An envelope without magic, signature and body. Except for transactions, this is the signed part.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Preimage {
    kind: EnvelopeKind,
    flags: u8,
    signer: PublicKey,
    height: Height,
    round: Round,
    payload: Vec<u8>,
}

impl Preimage {
    pub(crate) fn of_vote(vote: &Vote) -> Self {
        let kind = match vote.kind {
            VoteKind::Prevote => EnvelopeKind::Prevote,
            VoteKind::Precommit => EnvelopeKind::Precommit,
        };
        let payload = vote.block.map_or_else(
            || vec![0; VOTE_PAYLOAD_BYTES],
            |block| [&[1], block.as_bytes().as_slice()].concat(),
        );
        let height = vote.height;
        let round = vote.round;
        let signer = vote.signer;
        Self { kind, flags: 0, signer, height, round, payload }
    }

    pub(crate) fn of_proposal(proposal: &Proposal) -> Self {
        let (has_pol, pol) = proposal.pol_round.map_or((0, 0), |round| (1, round.0));
        let payload =
            [&[has_pol], pol.to_be_bytes().as_slice(), proposal.block.as_bytes()].concat();
        Self {
            kind: EnvelopeKind::Proposal,
            flags: match proposal.body {
                BodyPlace::Separate => 0,
                BodyPlace::Inline => FLAG_BODY,
            },
            signer: proposal.signer,
            height: proposal.height,
            round: proposal.round,
            payload,
        }
    }

    pub(crate) fn of_certificate(relayed: &RelayedCertificate) -> Self {
        Self {
            kind: EnvelopeKind::Certificate,
            flags: 0,
            signer: relayed.signer,
            height: relayed.certificate.height(),
            round: relayed.certificate.round(),
            payload: encode(&relayed.certificate),
        }
    }

    pub(crate) fn of_pair(pair: &RelayedPair) -> Self {
        let payload = PairPayload { first: pair.first.clone(), second: pair.second.clone() };
        Self {
            kind: EnvelopeKind::Pair,
            flags: 0,
            signer: pair.signer,
            height: pair.height,
            round: pair.round,
            payload: encode(&payload),
        }
    }

    /// Encodes the header without the magic, followed by the payload.
    fn bytes(&self) -> Vec<u8> {
        let len = u32::try_from(self.payload.len()).unwrap_or(u32::MAX);
        let mut bytes = vec![self.kind.code(), self.flags, 0, 0];
        bytes.extend_from_slice(self.signer.as_bytes());
        bytes.extend_from_slice(&self.height.0.to_be_bytes());
        bytes.extend_from_slice(&self.round.0.to_be_bytes());
        bytes.extend_from_slice(&len.to_be_bytes());
        bytes.extend_from_slice(&self.payload);
        bytes
    }

    /// The digest that the signer signs.
    #[must_use]
    pub fn digest(&self, chain: &ChainId) -> Digest {
        tagged_hash(self.kind.tag(), &[chain.as_ref(), &self.bytes()])
    }

    fn seal(&self, signature: &Signature, body: &[u8]) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.extend_from_slice(&self.bytes());
        bytes.extend_from_slice(&signature.0);
        bytes.extend_from_slice(body);
        bytes
    }
}

/// Encodes a signed vote as an envelope.
#[must_use]
pub fn seal_vote(vote: &Signed<Vote>) -> Vec<u8> {
    Preimage::of_vote(&vote.message).seal(&vote.signature, &[])
}

/// Encodes a proposal, with `block` appended if the proposal says [`BodyPlace::Inline`]. For
/// evidence, callers pass an empty `block`.
#[must_use]
pub fn seal_proposal(proposal: &Signed<Proposal>, block: &[u8]) -> Vec<u8> {
    let body = match proposal.message.body {
        BodyPlace::Separate => &[],
        BodyPlace::Inline => block,
    };
    Preimage::of_proposal(&proposal.message).seal(&proposal.signature, body)
}

/// Encodes a relayed certificate.
#[must_use]
pub fn seal_certificate(relayed: &Signed<RelayedCertificate>) -> Vec<u8> {
    Preimage::of_certificate(&relayed.message).seal(&relayed.signature, &[])
}

/// Encodes a relayed pair.
#[must_use]
pub fn seal_pair(pair: &Signed<RelayedPair>) -> Vec<u8> {
    Preimage::of_pair(&pair.message).seal(&pair.signature, &[])
}

/// Encodes a transaction from `tx`, its canonical bytes without the signature. `kind` is `Tx` or
/// `ValidatorTx`; `signer` and `valid_until` must equal the transaction's fields.
#[must_use]
pub fn seal_tx(
    kind: EnvelopeKind,
    tx: &[u8],
    signer: PublicKey,
    valid_until: Height,
    signature: &Signature,
) -> Vec<u8> {
    let payload = tx.to_vec();
    let preimage =
        Preimage { kind, flags: 0, signer, height: valid_until, round: Round::ZERO, payload };
    preimage.seal(signature, &[])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::sha256;
    use crate::keys::SecretKey;
    use crate::limits::VOTE_ENVELOPE_BYTES;
    use crate::vote::CommitCertificate;

    fn chain() -> ChainId {
        ChainId::of_genesis(b"palisade-local")
    }

    fn key() -> SecretKey {
        SecretKey::from_bytes(&[1; 32]).unwrap()
    }

    fn vote() -> Signed<Vote> {
        let vote = Vote {
            kind: VoteKind::Prevote,
            height: Height(3),
            round: Round(2),
            block: Some(BlockId(sha256(b"b"))),
            signer: key().public(),
        };
        Signed::sign(vote, &key(), &chain())
    }

    fn proposal(body: BodyPlace) -> Signed<Proposal> {
        let proposal = Proposal {
            height: Height(3),
            round: Round(2),
            pol_round: Some(Round(0)),
            block: BlockId(sha256(b"b")),
            body,
            signer: key().public(),
        };
        Signed::sign(proposal, &key(), &chain())
    }

    #[test]
    fn votes_round_trip() {
        let bytes = seal_vote(&vote());
        assert_eq!(bytes.len(), VOTE_ENVELOPE_BYTES);
        let decoded = Envelope::parse(&bytes).unwrap().to_vote().unwrap();
        assert_eq!(decoded, vote());
        assert!(decoded.verify(&chain()).is_ok());
    }

    #[test]
    fn every_flipped_bit_is_refused() {
        let bytes = seal_vote(&vote());
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let accepted = Envelope::parse(&flipped)
                .and_then(|envelope| envelope.to_vote())
                .is_ok_and(|vote| vote.verify(&chain()).is_ok());
            assert!(!accepted, "bit {bit}");
        }
    }

    #[test]
    fn inline_blocks_can_neither_be_stripped_nor_added() {
        let inline = seal_proposal(&proposal(BodyPlace::Inline), b"block");
        let envelope = Envelope::parse(&inline).unwrap();
        assert_eq!(envelope.body, b"block");
        assert_eq!(envelope.to_proposal().unwrap(), proposal(BodyPlace::Inline));

        let mut separate = seal_proposal(&proposal(BodyPlace::Separate), b"ignored");
        assert_eq!(Envelope::parse(&separate).unwrap().body, b"");
        separate.push(0);
        assert_eq!(Envelope::parse(&separate), Err(EnvelopeError::Trailing(1)));

        let mut stripped = inline;
        // Byte 5 holds the flag that announces a body.
        stripped[5] = 0;
        assert_eq!(Envelope::parse(&stripped), Err(EnvelopeError::Trailing(5)));
    }

    #[test]
    fn certificates_and_pairs_round_trip() {
        let certificate = Certificate::Commit(CommitCertificate {
            height: Height(3),
            round: Round(0),
            block: BlockId(sha256(b"b")),
            signatures: Vec::new(),
        });
        let relayed = RelayedCertificate { certificate, signer: key().public() };
        let relayed = Signed::sign(relayed, &key(), &chain());
        let bytes = seal_certificate(&relayed);
        assert_eq!(Envelope::parse(&bytes).unwrap().to_certificate(), Ok(relayed));

        let pair = RelayedPair {
            height: Height(3),
            round: Round(2),
            first: seal_vote(&vote()),
            second: seal_vote(&vote()),
            signer: key().public(),
        };
        let pair = Signed::sign(pair, &key(), &chain());
        let bytes = seal_pair(&pair);
        assert_eq!(Envelope::parse(&bytes).unwrap().to_pair(), Ok(pair));
    }

    #[test]
    fn lengths_are_checked_before_anything_is_read() {
        let mut bytes = seal_vote(&vote());
        // Bytes 53 to 56 hold the payload length.
        bytes[53..57].copy_from_slice(&u32::MAX.to_be_bytes());
        assert!(matches!(Envelope::parse(&bytes), Err(EnvelopeError::PayloadLength { .. })));
        assert!(matches!(Envelope::parse(&bytes[..20]), Err(EnvelopeError::Truncated(20))));
    }

    #[test]
    fn decoding_as_another_kind_fails() {
        let bytes = seal_vote(&vote());
        let envelope = Envelope::parse(&bytes).unwrap();
        assert_eq!(envelope.to_proposal(), Err(EnvelopeError::Kind(1)));
        assert_eq!(envelope.to_tx_bytes(), Err(EnvelopeError::Kind(1)));
    }
}
