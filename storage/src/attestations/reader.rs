//! Reads durable attestations and outputs. Any thread that may block can do so while the store
//! appends.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use palisade_protocol::codec::{Canonical, decode_canonical};
use palisade_protocol::digest::{Address, Digest, JobId};
use palisade_protocol::units::{Height, TimeMs};
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::index::AttestationIndex;
use super::record::{AttestationRecord, ChunkRecord, CompactPosition, PAYLOAD_BYTES_MAX};
use crate::record::format::decode_record;
use crate::record::log::RecordPosition;
use crate::record::read_record;

/// Reader of the outputs that this node has attested. Cheap to clone.
#[derive(Clone, Debug)]
pub struct AttestationReader {
    dir: Arc<PathBuf>,
    index: Arc<RwLock<AttestationIndex>>,
    retention: Duration,
}

impl AttestationReader {
    /// The reader of a node that has never been a validator.
    pub(crate) fn empty() -> Self {
        Self::new(Path::new(""), AttestationIndex::default(), Duration::ZERO)
    }

    pub(super) fn new(dir: &Path, index: AttestationIndex, retention: Duration) -> Self {
        Self { dir: Arc::new(dir.to_path_buf()), index: Arc::new(RwLock::new(index)), retention }
    }

    /// How long an output is served after it was stored.
    #[must_use]
    pub const fn retention(&self) -> Duration {
        self.retention
    }

    /// Returns the output of a job; `None` if this node has attested none, or its retention is over.
    ///
    /// # Errors
    /// When the record is damaged or cannot be read.
    pub fn find(&self, job: &JobId) -> io::Result<Option<StoredOutput>> {
        let is_served = |record: &AttestationRecord| {
            !record.last_chunk.is_empty()
                && !self.has_expired(record.stored_at, palisade_clock::steady_wall())
        };
        Ok(self.record(job, Height::ZERO)?.filter(is_served).map(|record| StoredOutput {
            client: record.attestation.client,
            result_root: record.attestation.answer.result_root,
            bytes: record.attestation.answer.output_bytes.into(),
            dir: Arc::clone(&self.dir),
            record,
        }))
    }

    pub(super) fn has_expired(&self, stored_at: TimeMs, now: TimeMs) -> bool {
        Duration::from_millis(now.0.saturating_sub(stored_at.0)) >= self.retention
    }

    /// Reads the attestation for a job that started at `started` or later.
    pub(super) fn record(
        &self,
        job: &JobId,
        started: Height,
    ) -> io::Result<Option<AttestationRecord>> {
        // Held during the read, so that the segment is not deleted meanwhile.
        let index = self.index();
        let Some(position) = index.find(&self.dir, job, started)? else {
            return Ok(None);
        };
        let record: AttestationRecord = read(&self.dir, position)?;
        if record.attestation.job != *job {
            return Err(damaged(position));
        }
        Ok(Some(record))
    }

    pub(super) fn index(&self) -> RwLockReadGuard<'_, AttestationIndex> {
        self.index.read()
    }

    pub(super) fn index_mut(&self) -> RwLockWriteGuard<'_, AttestationIndex> {
        self.index.write()
    }
}

/// The output blob of a job.
pub struct StoredOutput {
    /// The account that may read it.
    pub client: Address,
    pub result_root: Digest,
    /// Length of the blob.
    pub bytes: u64,
    dir: Arc<PathBuf>,
    record: AttestationRecord,
}

impl StoredOutput {
    /// Reads the piece that begins at `index` times `CHUNK_BYTES`.
    ///
    /// # Errors
    /// When the blob is shorter, is damaged, or was deleted meanwhile.
    pub fn chunk(&self, index: u64) -> io::Result<Vec<u8>> {
        let leading = &self.record.leading_chunks;
        let index = usize::try_from(index).unwrap_or(usize::MAX);
        match leading.get(index) {
            Some(position) => Ok(read::<ChunkRecord>(&self.dir, *position)?.bytes),
            None if index == leading.len() => Ok(self.record.last_chunk.clone()),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Reads the whole blob.
    ///
    /// # Errors
    /// When it is damaged, or was deleted meanwhile.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let mut blob = Vec::new();
        for index in 0..=self.record.leading_chunks.len() {
            blob.append(&mut self.chunk(index as u64)?);
        }
        Ok(blob)
    }
}

impl fmt::Debug for StoredOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StoredOutput({})", self.record.attestation.job)
    }
}

fn read<T: Canonical>(dir: &Path, position: CompactPosition) -> io::Result<T> {
    let at = RecordPosition { ordinal: position.segment, offset: position.offset.into() };
    let bytes = read_record(dir, at, PAYLOAD_BYTES_MAX)?;
    let record = decode_record(&bytes, 0, PAYLOAD_BYTES_MAX);
    record.and_then(|record| decode_canonical(record.payload).ok()).ok_or_else(|| damaged(position))
}

fn damaged(CompactPosition { segment, offset }: CompactPosition) -> io::Error {
    let text = format!("the record at offset {offset} of segment {segment} is damaged");
    io::Error::new(io::ErrorKind::InvalidData, text)
}
