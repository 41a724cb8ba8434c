//! The write-ahead log of consensus, for heights that are not committed yet.
//!
//! After a crash, consensus replays the log to return to its previous state. The log is a
//! [`RecordLog`] with three kinds of records: inputs, own signed messages and blocks. `consensus`
//! encodes their content, which is opaque here. This module reads only the height, to delete old
//! segments, and the [`SignMark`] of own messages, to restore the last-signed watermark at start
//! (see [`crate::sign`]).
//!
//! Consensus gets all entries of a height or none, because a part might lack the block on which the
//! node is locked. Without them it signs nothing more at that height.
//!
//! A repair or an import replaces the whole log. The new one is written to `wal.tmp`, which nothing
//! reads. Renaming that to `wal.next` makes it the log, and it then moves to `wal`. So after a crash the
//! node has all of the old log or all of the new one.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use palisade_protocol::digest::{BlockId, ChainId, Digest};
use palisade_protocol::limits::{BLOCK_BYTES_MAX, CERTIFICATE_BYTES_MAX};
use palisade_protocol::signing::{LastSigned, SignMark, SignPoint, Step};
use palisade_protocol::units::{Height, Round};

use crate::file_system::FileSystem;
use crate::paths::SMALL_SEGMENT_BYTES;
use crate::record::format::{RecordFileIdentity, RecordFileKind, array_at, take_array};
use crate::record::log::{
    FoundRecord, LogConfig, LogError, LogReport, OnDamage, RecordLog, io_error,
};
use crate::record::{last_intact_records, read_records};
use crate::set_aside::set_aside;

/// Maximum size of an input or a signed message.
pub const ENTRY_BYTES_MAX: usize = 64 << 10;
/// Maximum size of a block entry.
pub const BODY_BYTES_MAX: usize = BLOCK_BYTES_MAX + (64 << 10);
/// Size of the longest entry header: height, round, step and digest.
const ENTRY_HEADER_BYTES_MAX: usize = 8 + 4 + 1 + 32;
/// Record kinds of the variants of [`WalEntry`].
const RECORD_INPUT: u8 = 1;
const RECORD_OWN: u8 = 2;
const RECORD_BODY: u8 = 3;
/// Extensions of the directory of a replacement: while it is written, and once it is complete.
const UNFINISHED_EXTENSION: &str = "tmp";
const COMPLETE_EXTENSION: &str = "next";
// The largest record is a block entry, and a certificate fits into an input entry.
const _: () = assert!(ENTRY_BYTES_MAX < BODY_BYTES_MAX);
const _: () = assert!(CERTIFICATE_BYTES_MAX < ENTRY_BYTES_MAX);

/// One entry of the write-ahead log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WalEntry {
    /// An input of the consensus core: a message, a timeout, the validity of a block, a certificate.
    Input {
        /// The height it belongs to.
        height: Height,
        bytes: Vec<u8>,
    },
    /// A message signed by this node.
    Own { mark: SignMark, bytes: Vec<u8> },
    /// A block of a height that is not committed yet.
    Body {
        /// The height it belongs to.
        height: Height,
        id: BlockId,
        /// Canonical bytes of header and body.
        bytes: Vec<u8>,
    },
}

impl WalEntry {
    /// The height the entry belongs to.
    #[must_use]
    pub const fn height(&self) -> Height {
        match self {
            Self::Input { height, .. } | Self::Body { height, .. } => *height,
            Self::Own { mark, .. } => mark.point.height,
        }
    }

    /// Height, round, step and digest of a message signed by this node; `None` for other entries.
    #[must_use]
    pub const fn mark(&self) -> Option<SignMark> {
        match self {
            Self::Own { mark, .. } => Some(*mark),
            _ => None,
        }
    }

    /// Checks the entry's length.
    ///
    /// # Errors
    /// When it is too long.
    pub fn check(&self) -> Result<(), LogError> {
        let (found, limit) = match self {
            Self::Body { bytes, .. } => (bytes.len(), BODY_BYTES_MAX),
            Self::Input { bytes, .. } | Self::Own { bytes, .. } => (bytes.len(), ENTRY_BYTES_MAX),
        };
        if found > limit { Err(LogError::PayloadTooLong { found, limit }) } else { Ok(()) }
    }

    /// The kind byte of the record that stores this entry.
    #[must_use]
    pub const fn kind(&self) -> u8 {
        match self {
            Self::Input { .. } => RECORD_INPUT,
            Self::Own { .. } => RECORD_OWN,
            Self::Body { .. } => RECORD_BODY,
        }
    }

    /// Encodes the entry as a record payload; the inverse of [`WalEntry::decode`].
    #[must_use]
    pub fn payload(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.extend_from_slice(&self.height().0.to_be_bytes());
        match self {
            Self::Input { bytes, .. } => out.extend_from_slice(bytes),
            Self::Own { mark, bytes } => {
                out.extend_from_slice(&mark.point.round.0.to_be_bytes());
                out.push(mark.point.step as u8);
                out.extend_from_slice(mark.digest.as_bytes());
                out.extend_from_slice(bytes);
            }
            Self::Body { id, bytes, .. } => {
                out.extend_from_slice(id.as_bytes());
                out.extend_from_slice(bytes);
            }
        }
        out
    }

    /// Decodes an entry from the kind and payload of its record.
    #[must_use]
    pub fn decode(kind: u8, payload: &[u8]) -> Option<Self> {
        let mut rest = payload;
        let height = Height(u64::from_be_bytes(take_array(&mut rest)?));
        match kind {
            RECORD_INPUT => Some(Self::Input { height, bytes: rest.to_vec() }),
            RECORD_OWN => {
                let round = Round(u32::from_be_bytes(take_array(&mut rest)?));
                let [step] = take_array(&mut rest)?;
                let step = Step::from_byte(step)?;
                let digest = Digest(take_array(&mut rest)?);
                let point = SignPoint::new(height, round, step);
                Some(Self::Own { mark: SignMark { point, digest }, bytes: rest.to_vec() })
            }
            RECORD_BODY => {
                let id = BlockId(Digest(take_array(&mut rest)?));
                Some(Self::Body { height, id, bytes: rest.to_vec() })
            }
            _ => None,
        }
    }
}

/// An entry with its sequence number in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalRecord {
    pub seq: u64,
    pub entry: WalEntry,
}

/// The write-ahead log, open for appending.
#[derive(Debug)]
pub struct Wal {
    log: RecordLog,
    /// Highest height in each segment, by ordinal. A segment is deleted once that height is
    /// committed.
    height_max: BTreeMap<u32, Height>,
}

/// The values that every segment header of this chain's write-ahead log must contain.
#[must_use]
pub const fn identity(chain: ChainId) -> RecordFileIdentity {
    RecordFileIdentity {
        kind: RecordFileKind::Wal,
        genesis: chain.0,
        payload_bytes_max: BODY_BYTES_MAX + ENTRY_HEADER_BYTES_MAX,
    }
}

fn log_config(dir: &Path, chain: ChainId, segment_bytes: u64) -> LogConfig {
    LogConfig {
        identity: identity(chain),
        dir: dir.to_path_buf(),
        segment_bytes,
        on_damage: OnDamage::Refuse,
    }
}

/// The watermark of the last message that this node has signed in `records`.
pub(crate) fn last_signed(records: &[WalRecord]) -> Option<LastSigned> {
    let marks = records.iter().filter_map(|record| record.entry.mark());
    marks.map(LastSigned::from).reduce(LastSigned::max)
}

/// Decodes the records. One with an unknown kind or a malformed entry header is skipped without an
/// error, so consensus does not replay it. This code never writes such a record, and damage on disk
/// is detected earlier, by the checksums of the [`RecordLog`].
fn decode_all(found: &[FoundRecord]) -> Vec<WalRecord> {
    let decode = |found: &FoundRecord| {
        let entry = WalEntry::decode(found.kind, &found.payload)?;
        Some(WalRecord { seq: found.seq, entry })
    };
    found.iter().filter_map(decode).collect()
}

/// Reads the log without changing it. Of a damaged one, only the records after the damage are read.
pub(crate) fn read(
    fs: &dyn FileSystem,
    dir: &Path,
    chain: ChainId,
) -> Result<Vec<WalRecord>, LogError> {
    let replacement = dir.with_extension(COMPLETE_EXTENSION);
    let dir = if replacement.exists() { &replacement } else { dir };
    // The segment size is not used for reading.
    let config = log_config(dir, chain, SMALL_SEGMENT_BYTES);
    let found = match read_records(fs, &config, |_, payload| payload.to_vec()) {
        Err(error) if error.is_damage() => last_intact_records(fs, &config)?,
        other => other?,
    };
    Ok(decode_all(&found))
}

/// Moves a complete replacement to `dir`, if there is one, and sets the old log aside.
pub(crate) fn finish_replacement(fs: &dyn FileSystem, dir: &Path) -> Result<(), LogError> {
    let replacement = dir.with_extension(COMPLETE_EXTENSION);
    if !replacement.exists() {
        return Ok(());
    }
    set_aside(dir).map_err(io_error("set aside", dir))?;
    rename_durably(fs, &replacement, dir)
}

fn rename_durably(fs: &dyn FileSystem, from: &Path, to: &Path) -> Result<(), LogError> {
    fs.rename(from, to).map_err(io_error("rename", from))?;
    to.parent().map_or(Ok(()), |parent| fs.sync_dir(parent).map_err(io_error("sync", parent)))
}

/// The lowest height from which on `records` lack nothing, although earlier records may be deleted or
/// damaged. A node signs only at its current height, so it had not begun the next one at its first
/// signature in `records`.
pub(crate) fn complete_from(records: &[WalRecord]) -> Height {
    // Sequence numbers start at 1, so no record is missing before that one.
    if records.first().is_none_or(|first| first.seq == 1) {
        return Height::ZERO;
    }
    let first_mark = records.iter().find_map(|record| record.entry.mark());
    // Without a signature, no height is known to be complete.
    first_mark.map_or(Height::MAX, |mark| mark.point.height.next())
}

impl Wal {
    /// Replaces the log atomically by one with these entries, and sets the old one aside.
    ///
    /// # Errors
    /// When the files cannot be used.
    pub(crate) fn replace<'a>(
        fs: &Arc<dyn FileSystem>,
        dir: &Path,
        (chain, segment_bytes): (ChainId, u64),
        entries: impl Iterator<Item = &'a WalEntry>,
    ) -> Result<(), LogError> {
        finish_replacement(fs.as_ref(), dir)?;
        let unfinished = dir.with_extension(UNFINISHED_EXTENSION);
        match std::fs::remove_dir_all(&unfinished) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed.map_err(io_error("delete", &unfinished))?,
        }
        let (mut wal, ..) = Self::open(Arc::clone(fs), &unfinished, chain, segment_bytes)?;
        for entry in entries {
            wal.append(entry)?;
        }
        wal.sync()?;
        // This waits for the thread that creates the next segment under the directory's old name.
        drop(wal);
        rename_durably(fs.as_ref(), &unfinished, &dir.with_extension(COMPLETE_EXTENSION))?;
        finish_replacement(fs.as_ref(), dir)
    }

    /// As [`Self::open`], but replaces a damaged log by one with the heights that are complete.
    pub(crate) fn open_or_repair(
        fs: &Arc<dyn FileSystem>,
        dir: &Path,
        chain: ChainId,
        segment_bytes: u64,
    ) -> Result<(Self, Vec<WalRecord>, bool), LogError> {
        let open = || Self::open(Arc::clone(fs), dir, chain, segment_bytes);
        match open() {
            Err(error) if error.is_damage() => tracing::warn!(%error, "storage.wal_damaged"),
            opened => return opened,
        }
        let records = read(fs.as_ref(), dir, chain)?;
        let from = complete_from(&records);
        let entries = records.iter().map(|record| &record.entry);
        let entries = entries.filter(|entry| entry.height() >= from);
        Self::replace(fs, dir, (chain, segment_bytes), entries)?;
        open()
    }

    /// Opens the log and returns its records, and whether an unacknowledged tail was zeroed.
    ///
    /// # Errors
    /// When acknowledged records are damaged, or the files cannot be used.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        chain: ChainId,
        segment_bytes: u64,
    ) -> Result<(Self, Vec<WalRecord>, bool), LogError> {
        let config = log_config(dir, chain, segment_bytes);
        let (log, report) = RecordLog::open(fs, config, |_, payload| payload.to_vec())?;
        let LogReport { records: found, tail_zeroed, .. } = report;
        let mut height_max: BTreeMap<u32, Height> = BTreeMap::new();
        for record in &found {
            // Every payload begins with the height of its entry.
            if let Some(height) = array_at(&record.payload, 0).map(u64::from_be_bytes) {
                let max = height_max.entry(record.at.ordinal).or_default();
                *max = (*max).max(Height(height));
            }
        }
        Ok((Self { log, height_max }, decode_all(&found), tail_zeroed))
    }

    /// Buffers an entry for the next write or sync, and returns its sequence number.
    ///
    /// # Errors
    /// When it is too long or the log fails.
    pub fn append(&mut self, entry: &WalEntry) -> Result<u64, LogError> {
        entry.check()?;
        let (seq, at) = self.log.append(entry.kind(), &entry.payload())?;
        let max = self.height_max.entry(at.ordinal).or_default();
        *max = (*max).max(entry.height());
        Ok(seq)
    }

    /// Writes the buffered entries to the file, without syncing it.
    ///
    /// # Errors
    /// When the write fails.
    pub fn write(&mut self) -> Result<(), LogError> {
        self.log.write()
    }

    /// Makes everything appended so far durable, and returns the last sequence number.
    ///
    /// # Errors
    /// When the write or the sync fails.
    pub fn sync(&mut self) -> Result<u64, LogError> {
        self.log.sync()
    }

    /// Sequence number of the last durable entry.
    #[must_use]
    pub const fn durable_seq(&self) -> u64 {
        self.log.durable_seq()
    }

    /// Deletes sealed segments, oldest first, until one holds a height above `committed`.
    ///
    /// # Errors
    /// When a deletion fails.
    pub(crate) fn delete_through(&mut self, committed: Height) -> Result<(), LogError> {
        while let Some(ordinal) = self.log.oldest_sealed() {
            if self.height_max.get(&ordinal).is_some_and(|&max| max > committed) {
                break;
            }
            self.log.remove_oldest()?;
            self.height_max.remove(&ordinal);
        }
        Ok(())
    }
}
