//! Summaries of the closed (full) segments of a record file. A summary is a small file beside its
//! segment, and is read at startup instead of the segment.
//!
//! ```text
//! [magic "PLSS"][format u16][kind u8][genesis hash 32]
//! [length u64][changed u64][first seq u64][last seq u64][end u64][folded][crc32c u32]
//! ```
//! `length` and `changed` are the length and the change time (ctime) of the segment file. The next
//! three fields are a `RecordSpan`, and `folded` is the content that a `RecordFold` supplied.
//!
//! If the segment's length or change time differs now, or the summary is lost, that segment and all
//! later ones are read in full. That only costs time, so summaries are written without a sync, and
//! not through [`crate::file_system`], where tests inject faults. Damage that changes neither
//! value, such as bit rot, is found only when the record is read.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use super::format::{RecordFileIdentity, array_at};
use super::log::LogConfig;
use super::segments::segment_path;

const MAGIC: [u8; 4] = *b"PLSS";
const FORMAT: u16 = 1;
/// Length of magic, format, kind and genesis hash.
const PREFIX_BYTES: usize = 4 + 2 + 1 + 32;
/// Length of the prefix and the five numbers after it.
const HEADER_BYTES: usize = PREFIX_BYTES + 5 * 8;
const CHECKSUM_BYTES: usize = 4;

/// Range of the records of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordSpan {
    pub(super) first_seq: u64,
    pub(super) last_seq: u64,
    /// The offset after the last record.
    pub(super) end: u64,
}

impl RecordSpan {
    /// Extends the range of a segment by its next record.
    pub(super) fn extend(spans: &mut BTreeMap<u32, Self>, ordinal: u32, seq: u64, end: u64) {
        let span = spans.entry(ordinal).or_insert(Self { first_seq: seq, last_seq: seq, end });
        span.last_seq = seq;
        span.end = end;
    }
}

/// A decoded summary with the length of its segment.
#[derive(Debug)]
pub(crate) struct SegmentSummary {
    pub(super) span: RecordSpan,
    pub(super) segment_bytes: u64,
    /// What the [`super::fold::RecordFold`] stored when the segment was closed.
    pub(crate) folded: Vec<u8>,
}

fn path_of(dir: &Path, ordinal: u32) -> PathBuf {
    segment_path(dir, ordinal).with_extension("summary")
}

/// Length and change time of a file. Unlike the modification time, the change time cannot be set.
fn stamp(path: &Path) -> io::Result<[u64; 2]> {
    let metadata = fs::metadata(path)?;
    let changed = metadata.ctime().wrapping_mul(1_000_000_000).wrapping_add(metadata.ctime_nsec());
    Ok([metadata.len(), changed.cast_unsigned()])
}

fn header(
    identity: &RecordFileIdentity,
    [length, changed]: [u64; 2],
    span: &RecordSpan,
) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    out.extend_from_slice(&FORMAT.to_be_bytes());
    out.push(identity.kind as u8);
    out.extend_from_slice(identity.genesis.as_bytes());
    let numbers = [length, changed, span.first_seq, span.last_seq, span.end];
    numbers.iter().for_each(|n| out.extend_from_slice(&n.to_be_bytes()));
    out
}

/// Writes the summary of a closed segment. False if that fails.
pub(super) fn write(config: &LogConfig, ordinal: u32, span: &RecordSpan, folded: &[u8]) -> bool {
    let write = || -> io::Result<()> {
        let stamp = stamp(&segment_path(&config.dir, ordinal))?;
        let mut bytes = header(&config.identity, stamp, span);
        bytes.extend_from_slice(folded);
        let crc = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&crc.to_be_bytes());
        fs::write(path_of(&config.dir, ordinal), bytes)
    };
    let written = write();
    if let Err(error) = &written {
        tracing::warn!(%error, ordinal, "storage.summary_not_written");
    }
    written.is_ok()
}

/// Reads a summary; `None` if it is missing or damaged, or the segment has changed since.
pub(crate) fn read(config: &LogConfig, ordinal: u32) -> Option<SegmentSummary> {
    let bytes = fs::read(path_of(&config.dir, ordinal)).ok()?;
    let (covered, crc) = bytes.split_at_checked(bytes.len().checked_sub(CHECKSUM_BYTES)?)?;
    (crc == crc32c::crc32c(covered).to_be_bytes()).then_some(())?;
    // Numbers 0 and 1, `length` and `changed`, are not decoded. `strip_prefix` below checks them by
    // comparing the stored header with one built from the segment's current metadata.
    let number = |index: usize| array_at(covered, PREFIX_BYTES + index * 8).map(u64::from_be_bytes);
    let span = RecordSpan { first_seq: number(2)?, last_seq: number(3)?, end: number(4)? };
    let stamp = stamp(&segment_path(&config.dir, ordinal)).ok()?;
    let [segment_bytes, _changed] = stamp;
    let folded = covered.strip_prefix(header(&config.identity, stamp, &span).as_slice())?;
    Some(SegmentSummary { span, segment_bytes, folded: folded.to_vec() })
}

/// Fills `part` from offset `at` of a summary's `folded` bytes, without verifying the checksum.
/// The caller must detect damage: the block reader reads a record's offset this way, and then
/// checks the checksum and the height of the record that it finds there.
pub(crate) fn read_part(dir: &Path, ordinal: u32, at: usize, part: &mut [u8]) -> io::Result<()> {
    let file = File::open(path_of(dir, ordinal))?;
    file.read_exact_at(part, (HEADER_BYTES + at) as u64)
}

/// Deletes the summary of a closed segment.
pub(crate) fn remove(dir: &Path, ordinal: u32) -> io::Result<()> {
    fs::remove_file(path_of(dir, ordinal))
}

/// Overwrites the magic of a summary, so that the next start reads the segment in full. The rest of
/// the file stays, because [`read_part`] needs it until then.
pub(crate) fn invalidate(dir: &Path, ordinal: u32) -> io::Result<()> {
    let path = path_of(dir, ordinal);
    let file = OpenOptions::new().write(true).open(path)?;
    file.write_all_at(&[0; MAGIC.len()], 0)
}
