//! The history log: append-only files with the compressed [`BlockHistory`] of each height.
//!
//! ```text
//! state/history/<segment>     LZ4 blocks, one after another
//! state/history/damaged       empty; a read has found damage, so the next start rebuilds the state
//! ```
//! In the database, this data would take several times its size on disk and in memory. The database
//! holds its location and checksum instead. The files are synced before the database commit, and the
//! index's header records their end, so the next append overwrites what a crash has left behind.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bincode::{Decode, Encode};
use palisade_protocol::codec::{Canonical, decode_canonical, encode};
use palisade_protocol::units::Height;
use parking_lot::Mutex;

use super::block_history::BlockHistory;
use super::rows::key_of;
use super::{IndexHeader, kind};
use crate::durable_file::write_at_synced;
use crate::kv::{Kv, StoreError, WriteBatch};

/// Name of the log's directory within that of the state database.
const DIR: &str = "history";
const DAMAGE_MARK: &str = "damaged";
/// A segment of this length is full. Pruning deletes whole segments.
const SEGMENT_BYTES: u64 = 2 << 20;
/// A history of up to this length stays in the database, so that an empty block costs no second sync.
const INLINE_BYTES_MAX: usize = 416;
/// Limits of the cache of decoded histories. The minimum covers the life of a job in full blocks.
const CACHED_MIN: usize = 4;
const CACHED_MAX: usize = 128;
const CACHED_BYTES_MAX: usize = 2 << 20;

const DAMAGED: StoreError = StoreError::Content("the history of a block in the chain index");

/// Where the next history is appended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(super) struct HistoryLogEnd {
    segment: u32,
    offset: u64,
    /// The highest height in the segment.
    highest: Height,
}

/// The database row of a height.
#[derive(Debug, Encode, Decode)]
enum HistoryLocation {
    Inline(Vec<u8>),
    InSegment { segment: u32, offset: u64, len: u32, crc: u32 },
}

impl Canonical for HistoryLocation {
    const BYTES_MAX: usize = INLINE_BYTES_MAX + 64;
}

/// A block that is to be added to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NewBlock {
    pub(super) height: Height,
    pub(super) history: BlockHistory,
}

#[derive(Debug)]
struct CachedHistory {
    height: Height,
    history: Arc<BlockHistory>,
    /// Length of its encoding.
    bytes: usize,
}

/// One thread appends while any number of threads read.
#[derive(Debug)]
pub(crate) struct HistoryLog {
    dir: PathBuf,
    /// The least recently used first.
    cache: Mutex<VecDeque<CachedHistory>>,
}

impl HistoryLog {
    /// Fails if the active segment lacks bytes that `header` counts on, or a read has found damage.
    pub(crate) fn open(state_dir: &Path, header: &IndexHeader) -> Result<Self, StoreError> {
        let log = Self { dir: state_dir.join(DIR), cache: Mutex::default() };
        let HistoryLogEnd { segment, offset, .. } = header.log_end;
        let length = match fs::metadata(log.path(segment)) {
            Ok(file) => file.len(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(log.io_error("read", segment, error)),
        };
        if length < offset || log.dir.join(DAMAGE_MARK).exists() {
            return Err(DAMAGED);
        }
        Ok(log)
    }

    /// Makes the next [`Self::open`] fail, so that the state is rebuilt.
    pub(crate) fn mark_damaged(&self) {
        let dir = fs::create_dir_all(&self.dir);
        if let Err(error) = dir.and_then(|()| File::create(self.dir.join(DAMAGE_MARK))) {
            tracing::warn!(%error, "storage.damage_not_marked");
        }
    }

    fn path(&self, segment: u32) -> PathBuf {
        self.dir.join(format!("{segment:010}"))
    }

    fn io_error(&self, action: &'static str, segment: u32, source: io::Error) -> StoreError {
        StoreError::Io { action, path: self.path(segment), source }
    }

    /// Makes the histories of `blocks` durable, and adds their rows to `batch`.
    pub(super) fn append(
        &self,
        blocks: Vec<NewBlock>,
        batch: &mut WriteBatch,
        end: &mut HistoryLogEnd,
    ) -> Result<(), StoreError> {
        if end.offset >= SEGMENT_BYTES {
            let key = key_of(kind::SEGMENT, &[&end.segment.to_be_bytes()]);
            batch.put(key, end.highest.0.to_be_bytes().to_vec())?;
            *end = HistoryLogEnd { segment: end.segment + 1, ..HistoryLogEnd::default() };
        }
        let segment = end.segment;
        let start = end.offset;
        let mut appended = Vec::new();
        for NewBlock { height, history } in blocks {
            let bytes = lz4_flex::block::compress_prepend_size(&encode(&history));
            let history = if bytes.len() <= INLINE_BYTES_MAX {
                HistoryLocation::Inline(bytes)
            } else {
                let len = u32::try_from(bytes.len()).map_err(|_| DAMAGED)?;
                let offset = end.offset;
                let crc = crc32c::crc32c(&bytes);
                end.offset = offset + u64::from(len);
                end.highest = end.highest.max(height);
                appended.extend(bytes);
                HistoryLocation::InSegment { segment, offset, len, crc }
            };
            batch.put(height_key(height), encode(&history))?;
        }
        if appended.is_empty() {
            return Ok(());
        }
        write_at_synced(&self.path(segment), start, &appended)
            .map_err(|error| self.io_error("write", segment, error))
    }

    /// Deletes a segment, which may be gone already.
    pub(super) fn remove(&self, segment: u32) -> Result<(), StoreError> {
        match fs::remove_file(self.path(segment)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(self.io_error("remove", segment, error))
            }
            _ => Ok(()),
        }
    }

    /// The history of a height; `None` if it is pruned or not indexed.
    pub(super) fn read(
        &self,
        kv: &dyn Kv,
        height: Height,
    ) -> Result<Option<Arc<BlockHistory>>, StoreError> {
        let Some(row) = kv.get(&height_key(height))? else {
            return Ok(None);
        };
        if let Some(history) = self.cached(height) {
            return Ok(Some(history));
        }
        let compressed = match decode_canonical(&row).map_err(|_| DAMAGED)? {
            HistoryLocation::Inline(bytes) => bytes,
            HistoryLocation::InSegment { segment, offset, len, crc } => {
                let mut bytes = vec![0; len as usize];
                let file = File::open(self.path(segment));
                match file.and_then(|file| file.read_exact_at(&mut bytes, offset)) {
                    Ok(()) if crc32c::crc32c(&bytes) == crc => bytes,
                    Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
                    Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => {
                        return Err(self.io_error("read", segment, error));
                    }
                    _ => {
                        self.mark_damaged();
                        return Err(DAMAGED);
                    }
                }
            }
        };
        let bytes = lz4_flex::block::decompress_size_prepended(&compressed).map_err(|_| DAMAGED)?;
        let history: Arc<BlockHistory> = Arc::new(decode_canonical(&bytes).map_err(|_| DAMAGED)?);
        self.remember(CachedHistory { height, history: Arc::clone(&history), bytes: bytes.len() });
        Ok(Some(history))
    }

    fn cached(&self, height: Height) -> Option<Arc<BlockHistory>> {
        let mut cache = self.cache.lock();
        let at = cache.iter().rposition(|cached| cached.height == height)?;
        let cached = cache.remove(at)?;
        let history = Arc::clone(&cached.history);
        cache.push_back(cached);
        Some(history)
    }

    fn remember(&self, new: CachedHistory) {
        let mut cache = self.cache.lock();
        cache.retain(|cached| cached.height != new.height);
        cache.push_back(new);
        let mut bytes: usize = cache.iter().map(|cached| cached.bytes).sum();
        while cache.len() > CACHED_MAX || (cache.len() > CACHED_MIN && bytes > CACHED_BYTES_MAX) {
            bytes -= cache.pop_front().map_or(0, |oldest| oldest.bytes);
        }
    }
}

pub(super) fn height_key(height: Height) -> Vec<u8> {
    key_of(kind::HEIGHT, &[&height.0.to_be_bytes()])
}
