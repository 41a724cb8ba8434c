//! Finding the end of a record file after a crash. The code performs no I/O: the caller passes in
//! the bytes of each segment.
//!
//! Each record has a sequence number `seq`, and a field `durable` with the highest seq that had
//! been synced when the record was appended. Reading stops at the first record that is not intact;
//! let `s` be its expected seq. If a later intact record has `durable >= s`, record `s` was
//! acknowledged (reported as durable) and then damaged, and the file is refused. Otherwise record
//! `s` belongs to the write that the crash interrupted, whose sectors may have reached the disk in
//! any order, and the file ends there.
//!
//! Damage to the last synced write looks like an interrupted write, because no later record proves
//! that it was durable. That case is noticed later, for two files only: the end of the write-ahead
//! log is compared with the sign-state, and the end of the block log with the committed height.
//! In the other files, the records of that write are lost without an error.

use super::format::{
    HeaderError, LogRecord, RecordFileIdentity, SEGMENT_HEADER_BYTES, claimed_seq, decode_record,
    decode_segment_header, is_blank,
};

/// The search after a damaged record ignores candidates whose seq exceeds the expected one by more
/// than this. That saves a checksum computation at most offsets, though not in a payload that was
/// crafted to contain plausible seqs.
/// It does not apply if the first segment's header is damaged, because no seq is known then.
const SEQ_AHEAD_MAX: u64 = 1 << 24;

/// Why a record file is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// A record is damaged, and a later one proves that it was acknowledged.
    #[error("record {seq} at segment {segment} offset {offset} was acknowledged and is damaged")]
    Acknowledged {
        /// Index of the segment in the order given.
        segment: usize,
        offset: usize,
        seq: u64,
        /// Highest seq of an intact record after the damage.
        seq_seen: u64,
    },
    /// A segment has the header of another file, chain or format.
    #[error("segment {segment}: {error}")]
    Header {
        /// Index of the segment in the order given.
        segment: usize,
        error: HeaderError,
    },
}

/// A record with its position in the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlacedRecord<'a> {
    /// Offset of the record in its segment.
    pub offset: usize,
    pub record: LogRecord<'a>,
}

/// Where a record file ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// The seq of the next record to write.
    pub next_seq: u64,
    /// Index of the segment in which the intact records end, and the offset after the last of them.
    /// `None` if all segments are blank.
    pub position: Option<(usize, usize)>,
    /// Whether remains of an interrupted write follow the end. They must be zeroed before the next
    /// record is written, so that no stale record ever follows a new one.
    pub is_torn: bool,
}

/// The end of the intact records read so far.
#[derive(Clone, Copy, Debug)]
struct Tail {
    segment: usize,
    offset: usize,
    /// The seq that the next record must have.
    next_seq: u64,
    /// Whether only zeroes follow in the segment.
    is_clean: bool,
    /// Segment and offset of the damage, if it is not where the intact records end.
    damage: Option<(usize, usize)>,
    /// Highest `durable` of the intact records found after the tail.
    max_durable: u64,
    /// Highest seq of the intact records found after the tail.
    max_seq: u64,
}

/// Whether whole segments may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentGaps {
    /// Each segment must continue the previous one. The first may start at any seq, because old
    /// segments are deleted.
    Refused,
    /// A segment may start at any higher seq, because segments before it were deleted or damaged.
    Allowed,
}

/// Reads the segments of a file in order, one at a time.
#[derive(Clone, Debug)]
pub struct Recovery {
    identity: RecordFileIdentity,
    tail: Option<Tail>,
    /// Whether a segment had a damaged header or did not continue the sequence. From there on,
    /// segments are only searched for records that prove an acknowledgement.
    is_broken: bool,
    gaps: SegmentGaps,
    segments_read: usize,
}

impl Recovery {
    /// Starts to read a file whose segment headers must match `identity`.
    #[must_use]
    pub const fn new(identity: RecordFileIdentity, gaps: SegmentGaps) -> Self {
        Self { identity, tail: None, is_broken: false, gaps, segments_read: 0 }
    }

    /// Reads the next segment and returns its intact, contiguous records.
    ///
    /// # Errors
    /// When acknowledged bytes are damaged or the header does not match the file's identity.
    pub fn read_segment<'a>(
        &mut self,
        bytes: &'a [u8],
    ) -> Result<Vec<PlacedRecord<'a>>, RecoveryError> {
        let segment = self.segments_read;
        self.segments_read += 1;
        if is_blank(bytes) {
            return Ok(Vec::new());
        }
        if self.is_broken {
            self.find_later_records(bytes, 0);
            return self.check_tail().map(|()| Vec::new());
        }
        match decode_segment_header(&self.identity, bytes) {
            Ok(first_seq) if self.continues(first_seq)? => {
                Ok(self.read_records(segment, bytes, first_seq))
            }
            Ok(_) | Err(HeaderError::Damaged) => {
                self.mark_broken(segment);
                self.find_later_records(bytes, 0);
                self.check_tail().map(|()| Vec::new())
            }
            Err(error) => Err(RecoveryError::Header { segment, error }),
        }
    }

    /// Whether a segment that starts with `first_seq` may come next.
    pub(crate) fn follows(&self, first_seq: u64) -> bool {
        !self.is_broken && self.continues(first_seq) == Ok(true)
    }

    /// Skips the next segment, which is known to be intact and for which [`Recovery::follows`] is
    /// true. `end` is the offset after its last record.
    pub(crate) fn skip_segment(&mut self, last_seq: u64, end: u64) {
        self.tail = Some(Tail {
            segment: self.segments_read,
            offset: usize::try_from(end).unwrap_or(usize::MAX),
            next_seq: last_seq.saturating_add(1),
            is_clean: true,
            damage: None,
            max_durable: 0,
            max_seq: 0,
        });
        self.segments_read += 1;
    }

    /// Returns the end of the file, once all segments were read.
    ///
    /// # Errors
    /// When acknowledged bytes are damaged.
    pub fn finish(self) -> Result<LogEnd, RecoveryError> {
        self.check_tail()?;
        Ok(self.tail.map_or(LogEnd { next_seq: 1, position: None, is_torn: false }, |tail| {
            LogEnd {
                next_seq: tail.next_seq,
                position: Some((tail.segment, tail.offset)),
                is_torn: self.is_broken || !tail.is_clean,
            }
        }))
    }

    /// Whether `first_seq` continues the sequence or follows an allowed gap. Returns an error if
    /// a record in the previous segment proves that acknowledged records were damaged there.
    /// Without such a record, a damaged end of that segment counts as part of the gap.
    fn continues(&self, first_seq: u64) -> Result<bool, RecoveryError> {
        let Some(tail) = self.tail else {
            return Ok(first_seq >= 1);
        };
        if first_seq > tail.next_seq && self.gaps == SegmentGaps::Allowed {
            return self.check_tail().map(|()| true);
        }
        Ok(first_seq == tail.next_seq)
    }

    /// Records that `segment` has a damaged header or does not continue the sequence.
    fn mark_broken(&mut self, segment: usize) {
        self.is_broken = true;
        let offset = 0;
        let empty = Tail {
            segment,
            offset,
            next_seq: 1,
            is_clean: false,
            damage: None,
            max_durable: 0,
            max_seq: 0,
        };
        self.tail.get_or_insert(empty).damage = Some((segment, offset));
    }

    /// Reads the consecutive intact records of a segment, and moves the tail to their end.
    fn read_records<'a>(
        &mut self,
        segment: usize,
        bytes: &'a [u8],
        first_seq: u64,
    ) -> Vec<PlacedRecord<'a>> {
        let mut placed = Vec::new();
        let mut offset = SEGMENT_HEADER_BYTES;
        let mut seq = first_seq;
        while let Some(record) = decode_record(bytes, offset, self.identity.payload_bytes_max) {
            if record.seq != seq {
                break;
            }
            placed.push(PlacedRecord { offset, record });
            offset += record.bytes();
            seq += 1;
        }
        let rest = bytes.get(offset..).unwrap_or_default();
        let is_clean = is_blank(rest);
        self.tail = Some(Tail {
            segment,
            offset,
            next_seq: seq,
            is_clean,
            damage: None,
            max_durable: 0,
            max_seq: 0,
        });
        if !is_clean {
            self.find_later_records(bytes, offset);
        }
        placed
    }

    /// Searches every offset from `from` on for intact records, and notes their highest `durable`
    /// and seq in the tail. An intact record is skipped as a whole, so that bytes of its payload
    /// are not mistaken for a record.
    fn find_later_records(&mut self, bytes: &[u8], from: usize) {
        let Some(tail) = &mut self.tail else { return };
        let is_start_unknown = tail.damage.is_some() && tail.next_seq == 1;
        let ahead_max = if is_start_unknown { u64::MAX } else { SEQ_AHEAD_MAX };
        let mut offset = from;
        while let Some(seq) = claimed_seq(bytes, offset) {
            let plausible = seq > tail.next_seq && seq - tail.next_seq <= ahead_max;
            let record = plausible
                .then(|| decode_record(bytes, offset, self.identity.payload_bytes_max))
                .flatten();
            match record {
                Some(record) => {
                    tail.max_durable = tail.max_durable.max(record.durable);
                    tail.max_seq = tail.max_seq.max(record.seq);
                    offset += record.bytes();
                }
                None => offset += 1,
            }
        }
    }

    /// Fails if a record after the tail proves that the record missing at the tail was
    /// acknowledged.
    fn check_tail(&self) -> Result<(), RecoveryError> {
        match self.tail {
            Some(tail) if tail.max_durable >= tail.next_seq => {
                let (segment, offset) = tail.damage.unwrap_or((tail.segment, tail.offset));
                Err(RecoveryError::Acknowledged {
                    segment,
                    offset,
                    seq: tail.next_seq,
                    seq_seen: tail.max_seq,
                })
            }
            _ => Ok(()),
        }
    }
}

/// The records of a file, and its end.
pub type RecoveredRecords<'a> = (Vec<PlacedRecord<'a>>, LogEnd);

/// Reads a whole file, given as all its segments in order, with [`Recovery`].
///
/// # Errors
/// When acknowledged bytes are damaged or a header does not match `identity`.
pub fn recover<'a>(
    identity: RecordFileIdentity,
    segments: &[&'a [u8]],
) -> Result<RecoveredRecords<'a>, RecoveryError> {
    let mut recovery = Recovery::new(identity, SegmentGaps::Refused);
    let mut records = Vec::new();
    for bytes in segments {
        records.append(&mut recovery.read_segment(bytes)?);
    }
    Ok((records, recovery.finish()?))
}
