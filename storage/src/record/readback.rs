//! Reading a record file at startup, and repairing its tail.
//!
//! `RecordLog::open` calls three steps in turn: `ReadBack::read` passes the segment files to
//! `Recovery`, which finds the end of the intact records; `repair` zeroes a torn write after that
//! end; `into_log` opens the file for appending.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::fold::{FnFold, RecordFold};
use super::format::{LogRecord, encode_segment_header, is_blank};
use super::log::{
    ActiveSegment, FoundRecord, LogConfig, LogError, OnDamage, RecordLog, RecordPosition, io_error,
};
use super::recovery::{LogEnd, PlacedRecord, Recovery, RecoveryError, SegmentGaps};
use super::segments::{NextSegment, fill_with_zeroes, make_segment, segment_ordinal, segment_path};
use super::summary::{self, RecordSpan};
use crate::file_system::FileSystem;

/// The result of reading and checking all segments of a record file.
pub(super) struct ReadBack<F> {
    files: Vec<SegmentFile>,
    /// The result folded from the intact records.
    pub(super) folded: F,
    spans: BTreeMap<u32, RecordSpan>,
    end: LogEnd,
}

/// A segment with a damaged record that was acknowledged, that is, reported as durable.
pub(super) struct DamagedSegment {
    pub(super) path: PathBuf,
    /// Highest seq of an intact record after the damage.
    pub(super) seq_seen: u64,
}

impl<F: RecordFold> ReadBack<F> {
    /// Folds all intact records in order, with one segment in memory at a time. The leading
    /// segments that have a valid summary are restored from it instead of being read. For
    /// the other closed segments, this writes the summaries that the fold supplies.
    ///
    /// The inner error names a damaged segment under `OnDamage::SetAside`. The caller can then set
    /// the segment aside and read again.
    pub(super) fn read(
        fs: &dyn FileSystem,
        config: &LogConfig,
        mut folded: F,
    ) -> Result<Result<Self, DamagedSegment>, LogError> {
        let dir = &config.dir;
        let names = fs.names(dir).map_err(io_error("list", dir))?;
        let ordinals: Vec<u32> = names.iter().filter_map(|name| segment_ordinal(name)).collect();
        let gaps = match config.on_damage {
            OnDamage::Refuse => SegmentGaps::Refused,
            OnDamage::SetAside => SegmentGaps::Allowed,
        };
        let mut recovery = Recovery::new(config.identity, gaps);
        let mut spans = BTreeMap::new();
        let mut files = read_summaries(config, &ordinals, &mut recovery, &mut folded, &mut spans);
        let mut failure = None;
        // The latest segment with records. It counts as closed once a later one has records too.
        let mut previous: Option<u32> = None;
        for &ordinal in ordinals.iter().skip(files.len()) {
            let path = segment_path(dir, ordinal);
            let bytes = fs.read(&path).map_err(io_error("read", &path))?;
            files.push(SegmentFile::read(ordinal, &bytes));
            let placed = match recovery.read_segment(&bytes) {
                Ok(placed) => placed,
                Err(error) => {
                    failure = Some(error);
                    break;
                }
            };
            if let Some(closed) = previous.filter(|_| !placed.is_empty()) {
                let store = |summary: &[u8]| {
                    let span = spans.get(&closed);
                    span.is_some_and(|span| summary::write(config, closed, span, summary))
                };
                folded.close_segment(closed, &store);
            }
            for PlacedRecord { offset, record } in placed {
                let offset = offset as u64;
                folded.add_record(RecordPosition { ordinal, offset }, &record);
                let end = offset + record.bytes() as u64;
                RecordSpan::extend(&mut spans, ordinal, record.seq, end);
                previous = Some(ordinal);
            }
        }
        match failure.map_or_else(|| recovery.finish(), Err) {
            Ok(end) => Ok(Ok(Self { files, folded, spans, end })),
            Err(RecoveryError::Acknowledged { segment, seq_seen, .. })
                if config.on_damage == OnDamage::SetAside =>
            {
                let ordinal = ordinals.get(segment).copied().unwrap_or_default();
                let path = segment_path(dir, ordinal);
                Ok(Err(DamagedSegment { path, seq_seen }))
            }
            Err(refused) => Err(LogError::Refused { dir: dir.clone(), refused }),
        }
    }

    /// The ordinal of the segment in which the records end, if only its summary was read.
    pub(super) fn unread_last_segment(&self) -> Option<u32> {
        let (index, _) = self.end.position?;
        let file = self.files.get(index)?;
        (file.content == SegmentContent::Summarized).then_some(file.ordinal)
    }

    /// Number of segments that were read in full, not counting blank ones.
    pub(super) fn segments_read(&self) -> usize {
        self.files.iter().filter(|file| file.content == SegmentContent::Read).count()
    }

    /// Zeroes everything after the last intact record. False if there was nothing to zero.
    pub(super) fn repair(&self, fs: &dyn FileSystem, config: &LogConfig) -> Result<bool, LogError> {
        if !self.end.is_torn {
            return Ok(false);
        }
        let (end_index, offset) = self.end.position.unwrap_or_default();
        // Zero from the last segment backwards, so that the next start finds the same end if the
        // process crashes during the repair.
        for (index, file) in self.files.iter().enumerate().skip(end_index).rev() {
            let from = if index == end_index { offset as u64 } else { 0 };
            if file.content == SegmentContent::Blank || from >= file.bytes {
                continue;
            }
            let path = segment_path(&config.dir, file.ordinal);
            let handle = fs.open(&path).map_err(io_error("open", &path))?;
            fill_with_zeroes(handle.as_ref(), from, file.bytes).map_err(io_error("zero", &path))?;
            handle.sync_data().map_err(io_error("sync", &path))?;
            tracing::warn!(path = %path.display(), from, "storage.tail_zeroed");
        }
        Ok(true)
    }

    /// Opens the segment in which the records end for appending, or creates a first segment. Starts
    /// to create the following segment unless it exists.
    pub(super) fn into_log(
        self,
        fs: Arc<dyn FileSystem>,
        config: LogConfig,
    ) -> Result<(RecordLog, F), LogError> {
        let next_seq = self.end.next_seq;
        let active = match self.end.position {
            Some((index, offset)) => {
                let SegmentFile { ordinal, bytes, .. } = self.files[index];
                let path = segment_path(&config.dir, ordinal);
                let file = fs.open(&path).map_err(io_error("open", &path))?;
                // The bytes that were read may be only in the page cache, but count as durable from now on.
                file.sync_data().map_err(io_error("sync", &path))?;
                ActiveSegment { ordinal, file, path, written: offset as u64, bytes }
            }
            None => {
                let ordinal = self.files.first().map_or(1, |file| file.ordinal);
                let path = segment_path(&config.dir, ordinal);
                let file = make_segment(fs.as_ref(), &config.dir, ordinal, config.segment_bytes)
                    .map_err(io_error("prepare", &path))?;
                ActiveSegment { ordinal, file, path, written: 0, bytes: config.segment_bytes }
            }
        };
        let pending = if active.written == 0 {
            encode_segment_header(&config.identity, next_seq)
        } else {
            Vec::new()
        };
        let next = active.ordinal + 1;
        let ready = self.files.iter().find(|file| file.ordinal == next);
        let path = segment_path(&config.dir, next);
        let next_segment = match ready {
            Some(file) if file.bytes == config.segment_bytes => {
                NextSegment::Ready(fs.open(&path).map_err(io_error("open", &path))?)
            }
            _ => NextSegment::start(&fs, &config.dir, next, config.segment_bytes)
                .map_err(io_error("prepare", &path))?,
        };
        let spans = self.spans;
        let log = RecordLog::new(fs, config, active, next_segment, pending, next_seq, spans);
        Ok((log, self.folded))
    }
}

/// Restores the first segments from their summaries, up to the first segment without one.
fn read_summaries<F: RecordFold>(
    config: &LogConfig,
    ordinals: &[u32],
    recovery: &mut Recovery,
    folded: &mut F,
    spans: &mut BTreeMap<u32, RecordSpan>,
) -> Vec<SegmentFile> {
    let mut files = Vec::new();
    for &ordinal in ordinals {
        let Some(summary) = summary::read(config, ordinal) else {
            break;
        };
        let span = summary.span;
        if !recovery.follows(span.first_seq) || !folded.restore_segment(ordinal, &summary.folded) {
            break;
        }
        recovery.skip_segment(span.last_seq, span.end);
        spans.insert(ordinal, span);
        files.push(SegmentFile {
            ordinal,
            bytes: summary.segment_bytes,
            content: SegmentContent::Summarized,
        });
    }
    files
}

/// Collects the records, each with the part of its payload that `keep` returns.
pub(super) fn collect(
    keep: fn(u8, &[u8]) -> Vec<u8>,
) -> impl Fn(&mut Vec<FoundRecord>, RecordPosition, &LogRecord<'_>) {
    move |found, at, record| {
        found.push(FoundRecord {
            at,
            kind: record.kind,
            seq: record.seq,
            payload: keep(record.kind, record.payload),
        });
    }
}

/// Folds all records without changing the file. A missing directory counts as empty, and so does
/// the whole file if `OnDamage::SetAside` applies to one of its segments. That case arises in an
/// export of the sign-state, which is safe without blocks and attestations (see `sign::export`).
pub(crate) fn read_with<T>(
    fs: &dyn FileSystem,
    config: &LogConfig,
    init: impl Fn() -> T,
    add: impl Fn(&mut T, RecordPosition, &LogRecord<'_>),
) -> Result<T, LogError> {
    if !config.dir.exists() {
        return Ok(init());
    }
    let read = ReadBack::read(fs, config, FnFold::new(init(), add))?;
    Ok(read.map_or_else(|_| init(), |read| read.folded.value))
}

/// Reads all records without changing the file. A missing directory counts as empty.
pub(crate) fn read_records(
    fs: &dyn FileSystem,
    config: &LogConfig,
    keep: fn(u8, &[u8]) -> Vec<u8>,
) -> Result<Vec<FoundRecord>, LogError> {
    read_with(fs, config, Vec::new, collect(keep))
}

/// A segment that was found in the directory, with its length in `bytes`.
#[derive(Clone, Copy, Debug)]
struct SegmentFile {
    ordinal: u32,
    bytes: u64,
    content: SegmentContent,
}

impl SegmentFile {
    fn read(ordinal: u32, bytes: &[u8]) -> Self {
        let content = if is_blank(bytes) { SegmentContent::Blank } else { SegmentContent::Read };
        Self { ordinal, bytes: bytes.len() as u64, content }
    }
}

/// What was read of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SegmentContent {
    /// All bytes are zero.
    Blank,
    /// The whole segment was read.
    Read,
    /// Only the summary was read.
    Summarized,
}

/// Creates a record file's directory.
pub(super) fn make_dir(fs: &dyn FileSystem, dir: &Path) -> Result<(), LogError> {
    std::fs::create_dir_all(dir).map_err(io_error("create", dir))?;
    match dir.parent() {
        Some(parent) => fs.sync_dir(parent).map_err(io_error("sync", parent)),
        None => Ok(()),
    }
}

/// Renames a damaged segment so that nothing reads it again.
pub(super) fn set_aside(fs: &dyn FileSystem, dir: &Path, path: &Path) -> Result<(), LogError> {
    let mut name = path.as_os_str().to_owned();
    name.push(".bad");
    fs.rename(path, Path::new(&name)).map_err(io_error("rename", path))?;
    fs.sync_dir(dir).map_err(io_error("sync", dir))
}
