//! On-disk format of a record file: an append-only log that is split into segment files. A segment
//! consists of a header, then records, then zeroes.
//!
//! ```text
//! segment: [magic "PLSR"][format u16][kind u8][genesis hash 32][first seq u64][crc32c u32]
//! record:  [len u32][crc32c u32][kind u8][seq u64][durable u64][payload]
//! ```
//! All integers are big-endian. A record's checksum covers all its other fields. `seq` is the
//! record's sequence number. `durable` is the highest seq that had been synced when the record was
//! appended; recovery uses it to tell damage to acknowledged records from a torn write.

use palisade_protocol::digest::Digest;

/// First bytes of every segment.
pub const MAGIC: [u8; 4] = *b"PLSR";
/// The record format written by this release.
pub(crate) const FORMAT: u16 = 1;
/// Length of a segment's header.
pub const SEGMENT_HEADER_BYTES: usize = 51;
/// Length of a record's header.
pub const RECORD_HEADER_BYTES: usize = 25;
/// Length of the fields after the checksum: kind, seq and durable.
const FIELDS_BYTES: usize = 1 + 8 + 8;
/// Offset of the seq in a record, after length, checksum and kind.
const SEQ_OFFSET: usize = 4 + 4 + 1;

/// The kind of a record file, which is stored in every segment header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum RecordFileKind {
    /// Consensus inputs, signed messages and blocks of heights that are not committed.
    Wal = 1,
    /// Committed blocks with their certificates.
    Blocks = 2,
    Evidence = 3,
    // 4 is reserved for headers without their blocks.
    Audit = 5,
    /// The attestations of this node, with the outputs of their jobs.
    Attestations = 6,
}

/// Identifies a record file. The header of every segment must match `kind` and `genesis`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFileIdentity {
    pub kind: RecordFileKind,
    /// Genesis hash of the chain that the file belongs to.
    pub genesis: Digest,
    /// Maximum length of a record's payload.
    pub payload_bytes_max: usize,
}

/// Why a segment header is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HeaderError {
    /// Magic or checksum is wrong, or the bytes are too few.
    #[error("segment header is damaged")]
    Damaged,
    /// An intact header of a format this binary does not know.
    #[error("record format {found} is newer than {FORMAT}")]
    NewerFormat { found: u16 },
    /// An intact header of another kind of file.
    #[error("segment holds kind {found}, expected {expected}")]
    OtherKind { found: u8, expected: u8 },
    /// An intact header of another chain.
    #[error("segment belongs to chain {found}")]
    OtherGenesis { found: Digest },
}

/// One record, borrowed from the bytes of its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRecord<'a> {
    /// Type of the payload. Each kind of file defines its own values.
    pub kind: u8,
    /// Position in the file's sequence, from 1.
    pub seq: u64,
    /// Highest seq that had been synced when this record was appended.
    pub durable: u64,
    pub payload: &'a [u8],
}

impl LogRecord<'_> {
    /// Length of the record in its segment.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        RECORD_HEADER_BYTES + self.payload.len()
    }
}

/// Encodes the header of a segment whose first record will carry `first_seq`.
#[must_use]
pub fn encode_segment_header(identity: &RecordFileIdentity, first_seq: u64) -> Vec<u8> {
    let mut out = Vec::with_capacity(SEGMENT_HEADER_BYTES);
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&FORMAT.to_be_bytes());
    out.push(identity.kind as u8);
    out.extend_from_slice(identity.genesis.as_bytes());
    out.extend_from_slice(&first_seq.to_be_bytes());
    let crc = crc32c::crc32c(&out);
    out.extend_from_slice(&crc.to_be_bytes());
    out
}

/// Decodes a segment header and returns its first seq.
///
/// # Errors
/// When the header is damaged, has another format, or does not match `identity`.
pub fn decode_segment_header(
    identity: &RecordFileIdentity,
    bytes: &[u8],
) -> Result<u64, HeaderError> {
    let header = bytes.get(..SEGMENT_HEADER_BYTES).ok_or(HeaderError::Damaged)?;
    let (covered, crc) = header.split_at(SEGMENT_HEADER_BYTES - 4);
    if crc != crc32c::crc32c(covered).to_be_bytes() {
        return Err(HeaderError::Damaged);
    }
    let (format, kind, genesis, first_seq) = header_fields(covered).ok_or(HeaderError::Damaged)?;
    if format != FORMAT {
        return Err(HeaderError::NewerFormat { found: format });
    }
    let found = kind;
    let expected = identity.kind as u8;
    if found != expected {
        return Err(HeaderError::OtherKind { found, expected });
    }
    if genesis != identity.genesis {
        return Err(HeaderError::OtherGenesis { found: genesis });
    }
    Ok(first_seq)
}

/// Decodes format, kind, genesis hash and first seq of a segment header.
fn header_fields(covered: &[u8]) -> Option<(u16, u8, Digest, u64)> {
    let mut rest = covered.strip_prefix(&MAGIC)?;
    let format = u16::from_be_bytes(take_array(&mut rest)?);
    let [kind] = take_array(&mut rest)?;
    let genesis = Digest(take_array(&mut rest)?);
    let first_seq = u64::from_be_bytes(take_array(&mut rest)?);
    Some((format, kind, genesis, first_seq))
}

/// Appends one encoded record to `out`.
///
/// The caller has checked the payload against its limit, which is far below `u32::MAX`.
pub fn encode_record(out: &mut Vec<u8>, record: &LogRecord<'_>) {
    let length = u32::try_from(record.payload.len()).unwrap_or(u32::MAX).to_be_bytes();
    let mut fields = [0_u8; FIELDS_BYTES];
    fields[0] = record.kind;
    fields[1..9].copy_from_slice(&record.seq.to_be_bytes());
    fields[9..].copy_from_slice(&record.durable.to_be_bytes());
    let crc = checksum(&length, &fields, record.payload);
    out.extend_from_slice(&length);
    out.extend_from_slice(&crc.to_be_bytes());
    out.extend_from_slice(&fields);
    out.extend_from_slice(record.payload);
}

/// Decodes the record that starts at `offset`; `None` if the bytes there are not one.
#[must_use]
pub fn decode_record(
    bytes: &[u8],
    offset: usize,
    payload_bytes_max: usize,
) -> Option<LogRecord<'_>> {
    let mut rest = bytes.get(offset..)?;
    let length = take_array(&mut rest)?;
    let payload_bytes = usize::try_from(u32::from_be_bytes(length)).ok()?;
    if payload_bytes > payload_bytes_max {
        return None;
    }
    let crc = u32::from_be_bytes(take_array(&mut rest)?);
    let fields: [u8; FIELDS_BYTES] = take_array(&mut rest)?;
    let payload = rest.get(..payload_bytes)?;
    if crc != checksum(&length, &fields, payload) {
        return None;
    }
    let seq = u64::from_be_bytes(array_at(&fields, 1)?);
    let durable = u64::from_be_bytes(array_at(&fields, 9)?);
    // A record cannot have been durable before it was appended.
    (durable < seq).then_some(LogRecord { kind: fields[0], seq, durable, payload })
}

/// Reads the seq of a possible record at `offset`, without verifying it.
pub(crate) fn claimed_seq(bytes: &[u8], offset: usize) -> Option<u64> {
    array_at(bytes.get(offset..)?, SEQ_OFFSET).map(u64::from_be_bytes)
}

/// Whether all bytes are zero. Compares whole blocks, because segments are megabytes long.
pub(crate) fn is_blank(bytes: &[u8]) -> bool {
    const ZEROES: [u8; 4096] = [0; 4096];
    bytes.chunks(ZEROES.len()).all(|block| ZEROES.starts_with(block))
}

/// Copies the `N` bytes at offset `at`; `None` if there are fewer.
pub(crate) fn array_at<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at.checked_add(N)?)?.try_into().ok()
}

/// Removes the first `N` bytes of `rest` and returns them; `None` if there are fewer.
pub(crate) fn take_array<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (first, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*first)
}

fn checksum(length: &[u8; 4], fields: &[u8; FIELDS_BYTES], payload: &[u8]) -> u32 {
    let crc = crc32c::crc32c_append(crc32c::crc32c(length), fields);
    crc32c::crc32c_append(crc, payload)
}
