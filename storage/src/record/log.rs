//! Appending to a record file, which is a log split into segment files. Appended records are
//! buffered, written together and made durable by one `fdatasync`. If a record does not fit into
//! the active segment, the log continues in the next one, which was created in advance.
//!
//! Each record has a sequence number (`seq`), and each segment has a number (`ordinal`). A segment
//! before the active one is called closed or sealed.
//!
//! Invariants:
//! - a record never spans segments;
//! - a segment is synced before the next one gets its header;
//! - a segment is deleted only when all records after it are durable;
//! - after a failed write or sync the log refuses every operation, because the kernel may have
//!   dropped the pages that it failed to write.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::fold::{FnFold, RecordFold};
use super::format::{
    LogRecord, RECORD_HEADER_BYTES, RecordFileIdentity, SEGMENT_HEADER_BYTES, encode_record,
    encode_segment_header,
};
use super::readback::{DamagedSegment, ReadBack, collect, make_dir, set_aside};
use super::segments::{NextSegment, segment_path};
use super::summary::{self, RecordSpan};
use crate::file_system::{FileHandle, FileSystem};

pub use super::error::LogError;

/// What to do if a record is damaged that was acknowledged, that is, reported as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDamage {
    /// Refuse to open, because the records are of no use with a gap. The caller starts a new log.
    Refuse,
    /// Rename the segment to `.bad` and continue without it.
    SetAside,
}

/// Configuration of a record file.
#[derive(Clone, Debug)]
pub struct LogConfig {
    pub identity: RecordFileIdentity,
    /// Directory of the segments.
    pub dir: PathBuf,
    /// Size of new segments.
    pub segment_bytes: u64,
    pub on_damage: OnDamage,
}

/// Position of a record in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordPosition {
    /// Number of the segment, from 1.
    pub ordinal: u32,
    /// The record's offset in it.
    pub offset: u64,
}

/// A record found when the file was opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundRecord {
    pub at: RecordPosition,
    pub kind: u8,
    pub seq: u64,
    /// The part of the payload that the `keep` function of [`RecordLog::open`] returned.
    pub payload: Vec<u8>,
}

/// Result of opening a record file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogReport {
    /// Every intact record, in order. Empty unless the file was opened by [`RecordLog::open`].
    pub records: Vec<FoundRecord>,
    /// Whether the remains of an interrupted write at the end of the file were zeroed.
    pub tail_zeroed: bool,
    /// Segments renamed to `.bad`.
    pub set_aside: Vec<PathBuf>,
    /// Number of segments that were read in full, not restored from a summary.
    pub segments_read: usize,
}

/// The segment that records are appended to.
#[derive(Debug)]
pub(super) struct ActiveSegment {
    pub(super) ordinal: u32,
    pub(super) file: Box<dyn FileHandle>,
    pub(super) path: PathBuf,
    /// Offset after the last written byte, where `RecordLog::pending` will be written.
    pub(super) written: u64,
    /// Length of the segment.
    pub(super) bytes: u64,
}

/// A record file open for appending.
#[derive(Debug)]
pub struct RecordLog {
    fs: Arc<dyn FileSystem>,
    config: LogConfig,
    active: ActiveSegment,
    next_segment: Option<NextSegment>,
    /// Encoded records that are appended but not written yet. In a new segment they follow its
    /// header.
    pending: Vec<u8>,
    /// Whether bytes were written since the last sync.
    unsynced: bool,
    next_seq: u64,
    durable_seq: u64,
    /// Whether a write or sync has failed, after which every operation fails.
    poisoned: bool,
    /// The range of records in each non-empty segment, by segment number.
    spans: BTreeMap<u32, RecordSpan>,
}

pub(crate) fn io_error<'a>(
    action: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> LogError + 'a {
    move |source| LogError::Io { action, path: path.to_path_buf(), source }
}

impl RecordLog {
    /// Opens the record file, or creates it if the directory is empty. `keep` chooses the part of
    /// each payload that is returned; it is called with the record's kind and payload.
    ///
    /// # Errors
    /// When the file is damaged or belongs to another chain or kind, or reading, zeroing or syncing
    /// fails.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        config: LogConfig,
        keep: fn(u8, &[u8]) -> Vec<u8>,
    ) -> Result<(Self, LogReport), LogError> {
        let (log, records, report) = Self::open_with(fs, config, Vec::new, collect(keep))?;
        Ok((log, LogReport { records, ..report }))
    }

    /// Opens a record file that is too large to keep in memory. `init` creates a value, and `add`
    /// folds each intact record into it. If a damaged segment is set aside, the fold restarts with
    /// a new value.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_with<T>(
        fs: Arc<dyn FileSystem>,
        config: LogConfig,
        init: impl Fn() -> T,
        add: impl Fn(&mut T, RecordPosition, &LogRecord<'_>),
    ) -> Result<(Self, T, LogReport), LogError> {
        let init = || FnFold::new(init(), &add);
        let (log, fold, report) = Self::open_folding(fs, config, init)?;
        Ok((log, fold.value, report))
    }

    /// As [`Self::open_with`], but reads only the summary of each closed segment that has one.
    pub(crate) fn open_folding<F: RecordFold>(
        fs: Arc<dyn FileSystem>,
        config: LogConfig,
        init: impl Fn() -> F,
    ) -> Result<(Self, F, LogReport), LogError> {
        let needed = SEGMENT_HEADER_BYTES + RECORD_HEADER_BYTES + config.identity.payload_bytes_max;
        if config.segment_bytes < needed as u64 {
            let found = config.segment_bytes;
            let needed = needed as u64;
            return Err(LogError::SegmentTooSmall { found, needed });
        }
        make_dir(fs.as_ref(), &config.dir)?;
        let mut report = LogReport::default();
        let read = loop {
            match ReadBack::read(fs.as_ref(), &config, init())? {
                Ok(read) => match read.unread_last_segment() {
                    // The records end in a closed segment, for example after a crash before the
                    // first write to the next one. Deleted later segments look the same and cause
                    // no error here. Appending would make the summary stale: invalidate it and
                    // read again.
                    Some(ordinal) => summary::invalidate(&config.dir, ordinal)
                        .map_err(io_error("invalidate a summary in", &config.dir))?,
                    None => break read,
                },
                Err(DamagedSegment { path, seq_seen }) => {
                    set_aside(fs.as_ref(), &config.dir, &path)?;
                    tracing::warn!(path = %path.display(), seq_seen, "storage.segment_set_aside");
                    report.set_aside.push(path);
                }
            }
        };
        report.tail_zeroed = read.repair(fs.as_ref(), &config)?;
        report.segments_read = read.segments_read();
        let (log, folded) = read.into_log(fs, config)?;
        Ok((log, folded, report))
    }

    pub(super) fn new(
        fs: Arc<dyn FileSystem>,
        config: LogConfig,
        active: ActiveSegment,
        next_segment: NextSegment,
        pending: Vec<u8>,
        next_seq: u64,
        spans: BTreeMap<u32, RecordSpan>,
    ) -> Self {
        Self {
            fs,
            config,
            active,
            next_segment: Some(next_segment),
            pending,
            unsynced: false,
            next_seq,
            durable_seq: next_seq - 1,
            poisoned: false,
            spans,
        }
    }

    /// Buffers a record until the next write or sync, and returns its sequence number and position.
    ///
    /// # Errors
    /// When the payload is too long, or sealing a full segment failed.
    pub fn append(&mut self, kind: u8, payload: &[u8]) -> Result<(u64, RecordPosition), LogError> {
        self.check_usable()?;
        let limit = self.config.identity.payload_bytes_max;
        if payload.len() > limit {
            return Err(LogError::PayloadTooLong { found: payload.len(), limit });
        }
        let record_bytes = (RECORD_HEADER_BYTES + payload.len()) as u64;
        if self.offset() + record_bytes > self.active.bytes {
            self.rotate()?;
        }
        let seq = self.next_seq;
        let at = RecordPosition { ordinal: self.active.ordinal, offset: self.offset() };
        // With `durable`, recovery can tell damage to an acknowledged record from an interrupted
        // write.
        let record = LogRecord { kind, seq, durable: self.durable_seq, payload };
        encode_record(&mut self.pending, &record);
        self.next_seq += 1;
        let end = self.offset();
        RecordSpan::extend(&mut self.spans, at.ordinal, seq, end);
        Ok((seq, at))
    }

    /// Writes the buffered records without a sync. They then survive a crash of this process, but
    /// not a power cut.
    ///
    /// # Errors
    /// When the write fails; the log is then unusable.
    pub fn write(&mut self) -> Result<(), LogError> {
        self.check_usable()?;
        if self.pending.is_empty() {
            return Ok(());
        }
        let outcome = self.active.file.write_all_at(&self.pending, self.active.written);
        self.poison_on_error("write", outcome)?;
        self.active.written += self.pending.len() as u64;
        self.pending.clear();
        self.unsynced = true;
        Ok(())
    }

    /// Writes the buffered records, makes everything appended so far durable, and returns the last
    /// seq.
    ///
    /// # Errors
    /// When the write or the sync fails; the log is then unusable.
    pub fn sync(&mut self) -> Result<u64, LogError> {
        self.write()?;
        if self.unsynced {
            let outcome = self.active.file.sync_data();
            self.poison_on_error("sync", outcome)?;
            self.unsynced = false;
        }
        self.durable_seq = self.next_seq - 1;
        Ok(self.durable_seq)
    }

    /// Highest seq that is durable.
    #[must_use]
    pub const fn durable_seq(&self) -> u64 {
        self.durable_seq
    }

    /// Sequence number of the next record.
    #[must_use]
    pub const fn next_seq(&self) -> u64 {
        self.next_seq
    }

    /// The directory of the segments.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.config.dir
    }

    /// Number of the segment that records are appended to.
    #[must_use]
    pub const fn active_ordinal(&self) -> u32 {
        self.active.ordinal
    }

    /// Number of records in the segment that records are appended to.
    pub(crate) fn active_records(&self) -> u64 {
        self.spans.get(&self.active.ordinal).map_or(0, |span| span.last_seq - span.first_seq + 1)
    }

    /// Ordinal of the oldest sealed segment; `None` if only the active segment has records.
    #[must_use]
    pub fn oldest_sealed(&self) -> Option<u32> {
        self.spans.range(..self.active.ordinal).map(|(&ordinal, _)| ordinal).next()
    }

    /// Deletes the oldest sealed segment. Deleting another one would leave a gap in the sequence.
    ///
    /// # Errors
    /// When a sync or the deletion fails.
    pub fn remove_oldest(&mut self) -> Result<(), LogError> {
        // Sync first, or a power cut could leave no record at all. The sequence would then restart
        // at 1, and the sign-state, which stores a higher seq of the WAL, would report a lost log.
        self.sync()?;
        let Some(ordinal) = self.oldest_sealed() else {
            return Ok(());
        };
        let path = segment_path(&self.config.dir, ordinal);
        let outcome = self.fs.remove(&path);
        self.poison_on_error("remove the oldest segment in the directory of", outcome)?;
        // Each deletion is durable before the next one, or a power cut could undo only the earlier
        // and leave a gap in the sequence.
        let outcome = self.fs.sync_dir(&self.config.dir);
        self.poison_on_error("sync directory of", outcome)?;
        self.spans.remove(&ordinal);
        Ok(())
    }

    /// Writes the summary of a closed segment, which speeds up the next start. `folded` is the data
    /// for `RecordFold::restore_segment`. Returns `false` if the summary was not written.
    pub(crate) fn write_summary(&self, ordinal: u32, folded: &[u8]) -> bool {
        let span = self.spans.get(&ordinal);
        span.is_some_and(|span| summary::write(&self.config, ordinal, span, folded))
    }

    /// Offset in the active segment at which the next record starts.
    fn offset(&self) -> u64 {
        self.active.written + self.pending.len() as u64
    }

    fn check_usable(&self) -> Result<(), LogError> {
        if self.poisoned {
            return Err(LogError::Poisoned { dir: self.config.dir.clone() });
        }
        Ok(())
    }

    fn poison_on_error(
        &mut self,
        action: &'static str,
        outcome: io::Result<()>,
    ) -> Result<(), LogError> {
        outcome.map_err(|source| {
            self.poisoned = true;
            LogError::Io { action, path: self.active.path.clone(), source }
        })
    }

    /// Syncs the active segment, switches to the next one, and starts to create its successor.
    pub(crate) fn rotate(&mut self) -> Result<(), LogError> {
        self.sync()?;
        let ordinal = self.active.ordinal + 1;
        let path = segment_path(&self.config.dir, ordinal);
        let prepared = self.next_segment.take().map_or_else(
            || Err(io::Error::other("the next segment was not created")),
            NextSegment::take,
        );
        match prepared {
            Ok(file) => {
                self.active = ActiveSegment {
                    ordinal,
                    file,
                    path,
                    written: 0,
                    bytes: self.config.segment_bytes,
                };
            }
            Err(source) => {
                self.poisoned = true;
                return Err(LogError::Io { action: "prepare", path, source });
            }
        }
        // The header is written with the first records. Until then the segment is blank, and
        // recovery skips it.
        self.pending = encode_segment_header(&self.config.identity, self.next_seq);
        let bytes = self.config.segment_bytes;
        let next = NextSegment::start(&self.fs, &self.config.dir, ordinal + 1, bytes);
        match next {
            Ok(next_segment) => self.next_segment = Some(next_segment),
            Err(source) => self.poison_on_error("create the segment that follows", Err(source))?,
        }
        Ok(())
    }
}

impl Drop for RecordLog {
    /// Waits for the thread that creates the next segment, so that it has ended when the directory is opened
    /// again.
    fn drop(&mut self) {
        drop(self.next_segment.take().map(NextSegment::take));
    }
}
