//! Encoding of a sign-state slot.
//!
//! A slot is one checksummed copy of the last-signed watermark: the height, round and step of the
//! validator's last signature. [`super::state`] overwrites two slots in turn, so that a crash
//! during a write leaves the other slot intact. Integers are big-endian.
//!
//! ```text
//! [magic "PLSS"][version u16][chain id 32][public key 33][seq u64][height u64][round u32][step u8]
//! [has digest u8][signing digest 32][wal seq u64][crc32c u32]            zeroes up to 4 KiB
//! ```

use palisade_protocol::digest::{ChainId, Digest};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signing::{LastSigned, SignPoint, Step};
use palisade_protocol::units::{Height, Round};

use crate::record::format::{array_at, take_array};

/// First bytes of a slot.
pub const MAGIC: [u8; 4] = *b"PLSS";
/// The slot layout of this release.
pub const VERSION: u16 = 1;
/// Length of a slot: one page, so that a torn write of one slot cannot damage the other.
pub const SLOT_BYTES: usize = 4096;
/// Length of the fields before the checksum.
const COVERED_BYTES: usize = 133;

/// The key whose signatures the slots record, and its chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignerIdentity {
    pub chain: ChainId,
    pub public_key: PublicKey,
}

/// The decoded content of a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignSlot {
    pub identity: SignerIdentity,
    /// Sequence number of the write. Of two valid slots, the one with the higher number is newer.
    pub seq: u64,
    pub last_signed: LastSigned,
    /// Sequence number of the last WAL record that was durable when the slot was written. A WAL
    /// that ends before it has lost acknowledged records, which the next start reports.
    pub wal_seq: u64,
}

/// Why a slot cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SlotError {
    /// Magic, checksum, step or key is wrong.
    #[error("slot is damaged")]
    Damaged,
    /// Intact, but written by a newer release.
    #[error("slot version {found} is newer than {VERSION}")]
    NewerVersion { found: u16 },
}

impl SignSlot {
    /// Encodes the slot with its checksum, padded to [`SLOT_BYTES`].
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(SLOT_BYTES);
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&VERSION.to_be_bytes());
        out.extend_from_slice(self.identity.chain.as_bytes());
        out.extend_from_slice(self.identity.public_key.as_bytes());
        out.extend_from_slice(&self.seq.to_be_bytes());
        out.extend_from_slice(&self.last_signed.point.height.0.to_be_bytes());
        out.extend_from_slice(&self.last_signed.point.round.0.to_be_bytes());
        out.push(self.last_signed.point.step as u8);
        out.push(u8::from(self.last_signed.digest.is_some()));
        out.extend_from_slice(self.last_signed.digest.unwrap_or(Digest::ZERO).as_bytes());
        out.extend_from_slice(&self.wal_seq.to_be_bytes());
        let crc = crc32c::crc32c(&out);
        out.extend_from_slice(&crc.to_be_bytes());
        out.resize(SLOT_BYTES, 0);
        out
    }

    /// Decodes a slot and checks its checksum.
    ///
    /// # Errors
    /// When the slot is damaged or of a newer version.
    pub fn decode(bytes: &[u8]) -> Result<Self, SlotError> {
        Self::verify_and_decode(bytes)?.ok_or(SlotError::Damaged)
    }

    /// Checks magic, checksum and version, then decodes. Returns `None` if a field is invalid.
    fn verify_and_decode(bytes: &[u8]) -> Result<Option<Self>, SlotError> {
        let covered = bytes.get(..COVERED_BYTES).ok_or(SlotError::Damaged)?;
        let crc: [u8; 4] = array_at(bytes, COVERED_BYTES).ok_or(SlotError::Damaged)?;
        let mut fields = covered.strip_prefix(&MAGIC).ok_or(SlotError::Damaged)?;
        if crc != crc32c::crc32c(covered).to_be_bytes() {
            return Err(SlotError::Damaged);
        }
        let version = take_array(&mut fields).ok_or(SlotError::Damaged)?;
        let version = u16::from_be_bytes(version);
        if version != VERSION {
            return Err(SlotError::NewerVersion { found: version });
        }
        Ok(Self::decode_fields(fields))
    }

    /// Decodes the fields after the version.
    fn decode_fields(mut fields: &[u8]) -> Option<Self> {
        let chain = ChainId(Digest(take_array(&mut fields)?));
        let public_key = PublicKey::from_bytes(take_array(&mut fields)?).ok()?;
        let seq = u64::from_be_bytes(take_array(&mut fields)?);
        let height = Height(u64::from_be_bytes(take_array(&mut fields)?));
        let round = Round(u32::from_be_bytes(take_array(&mut fields)?));
        let [step, has_digest] = take_array(&mut fields)?;
        let digest = Digest(take_array(&mut fields)?);
        let wal_seq = u64::from_be_bytes(take_array(&mut fields)?);
        let point = SignPoint::new(height, round, Step::from_byte(step)?);
        Some(Self {
            identity: SignerIdentity { chain, public_key },
            seq,
            last_signed: LastSigned { point, digest: (has_digest != 0).then_some(digest) },
            wal_seq,
        })
    }
}
