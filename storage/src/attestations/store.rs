//! Appends attestations, and deletes them when they are no longer needed.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::{ChainId, JobId};
use palisade_protocol::manifest::CHUNK_BYTES;
use palisade_protocol::units::{ByteLen, Height, TimeMs};

use super::index::AttestationIndex;
use super::record::{
    Age, AttestationRecord, ChunkRecord, CompactPosition, KIND_ATTESTATION, KIND_CHUNK, log_config,
};
use super::{AttestationReader, StoredAttestation};
use crate::disk;
use crate::file_system::FileSystem;
use crate::record::format::LogRecord;
use crate::record::log::{LogError, RecordLog};
use crate::record::{RecordFold as _, read_with, summary};

/// A segment takes records for at most this fraction of the retention period, which bounds how long
/// an output stays on the disk after that period.
pub(super) const SEGMENTS_PER_RETENTION: u32 = 24;
/// Time that a client has to fetch its output even if the disk is short.
const SHORT_DISK_RETENTION_MS: u64 = 10 * 60_000;

/// The attestations' record file, open for appending.
#[derive(Debug)]
pub struct AttestationStore {
    log: RecordLog,
    segment_bytes: u64,
    reader: AttestationReader,
    /// Records that the next sync makes durable and adds to the index.
    unsynced: Vec<(CompactPosition, Age, Option<JobId>)>,
    /// The attestations among them.
    unsynced_jobs: BTreeMap<JobId, StoredAttestation>,
    /// All segments before this one have been given their summaries.
    summarised_below: u32,
}

impl AttestationStore {
    /// Opens the record file in `dir`. Outputs are served for `retention`. A damaged segment is set
    /// aside: other attesters have its outputs, and a job that runs again gives the same answer.
    ///
    /// # Errors
    /// When the files cannot be used.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        chain: ChainId,
        segment_bytes: u64,
        retention: Duration,
    ) -> Result<Self, LogError> {
        let config = log_config(dir, chain, segment_bytes);
        let (log, index, _) = RecordLog::open_folding(fs, config, AttestationIndex::default)?;
        let reader = AttestationReader::new(dir, index, retention);
        let unsynced = Vec::new();
        let unsynced_jobs = BTreeMap::new();
        Ok(Self { log, segment_bytes, reader, unsynced, unsynced_jobs, summarised_below: 0 })
    }

    /// A reader of what is durable.
    #[must_use]
    pub fn reader(&self) -> AttestationReader {
        self.reader.clone()
    }

    /// Returns the attestation for a job that started at `started`.
    ///
    /// # Errors
    /// When its record is damaged or cannot be read.
    pub fn get(&self, job: &JobId, started: Height) -> Result<Option<StoredAttestation>, LogError> {
        Ok(self.get_with_output(job, started)?.map(|(attestation, _)| attestation))
    }

    /// Like [`Self::get`], and also returns whether an output is stored.
    fn get_with_output(
        &self,
        job: &JobId,
        started: Height,
    ) -> Result<Option<(StoredAttestation, bool)>, LogError> {
        // The index has only durable records, but two requests that share a sync must get the same
        // attestation.
        if let Some(attestation) = self.unsynced_jobs.get(job) {
            return Ok(Some((attestation.clone(), true)));
        }
        let record = self.reader.record(job, started).map_err(|source| LogError::Io {
            action: "read an attestation in",
            path: self.log.dir().to_path_buf(),
            source,
        })?;
        Ok(record.map(|record| (record.attestation, !record.last_chunk.is_empty())))
    }

    /// Whether `reserve` bytes of the disk stay free with this output, which may begin a segment.
    pub(super) fn has_space(&self, output: &[u8], reserve: ByteLen) -> bool {
        disk::leaves_reserve(self.log.dir(), output.len() as u64 + self.segment_bytes, reserve)
    }

    /// Appends an attestation with its output, unless the job has one already. Returns the job's
    /// attestation, which may be sent after the next [`Self::sync`].
    ///
    /// # Errors
    /// When the record file fails.
    pub fn insert(
        &mut self,
        attestation: StoredAttestation,
        output: &[u8],
        now: TimeMs,
    ) -> Result<StoredAttestation, LogError> {
        if let Some((first, has_output)) =
            self.get_with_output(&attestation.job, attestation.started)?
        {
            // An imported attestation gets its output from the first run on this host.
            let adds_output = first == attestation && !has_output && !output.is_empty();
            if !adds_output {
                return Ok(first);
            }
        }
        let age = Age { stored_at: now, started: attestation.started };
        // The attestation's record is written last, so that a crash cannot leave it without its
        // output.
        let mut chunks = output.chunks(CHUNK_BYTES);
        let last_chunk = chunks.next_back().unwrap_or_default().to_vec();
        let mut leading_chunks = Vec::new();
        for chunk in chunks {
            let payload = encode(&ChunkRecord { age, bytes: chunk.to_vec() });
            let position = self.log.append(KIND_CHUNK, &payload)?.1.into();
            self.unsynced.push((position, age, None));
            leading_chunks.push(position);
        }
        let record = AttestationRecord { stored_at: now, attestation, leading_chunks, last_chunk };
        let (_, at) = self.log.append(KIND_ATTESTATION, &encode(&record))?;
        let attestation = record.attestation;
        self.unsynced.push((at.into(), age, Some(attestation.job)));
        self.unsynced_jobs.insert(attestation.job, attestation.clone());
        Ok(attestation)
    }

    /// Makes everything that was inserted durable and readable.
    ///
    /// # Errors
    /// When the record file fails.
    pub fn sync(&mut self) -> Result<(), LogError> {
        self.log.sync()?;
        let mut index = self.reader.index_mut();
        for (position, age, job) in self.unsynced.drain(..) {
            index.add(position, age, job);
        }
        self.unsynced_jobs.clear();
        let active = self.log.active_ordinal();
        let closed = index.segments.range(self.summarised_below..active);
        for ordinal in closed.map(|(ordinal, _)| *ordinal).collect::<Vec<_>>() {
            index.close_segment(ordinal, &|summary| self.log.write_summary(ordinal, summary));
        }
        self.summarised_below = active;
        Ok(())
    }

    /// Deletes the segments whose retention is over and whose jobs all started before `oldest_open`,
    /// the start of the oldest job in which this validator has a seat. Returns their numbers.
    ///
    /// # Errors
    /// When the record file fails.
    pub fn delete_expired(
        &mut self,
        now: TimeMs,
        oldest_open: Height,
    ) -> Result<Vec<u32>, LogError> {
        let active =
            self.reader.index().segments.get(&self.log.active_ordinal()).map(|it| it.begun_at);
        let filled_for = |begun_at: TimeMs| Duration::from_millis(now.0.saturating_sub(begun_at.0));
        let limit = self.reader.retention() / SEGMENTS_PER_RETENTION;
        if active.is_some_and(|begun_at| filled_for(begun_at) >= limit) {
            // Only closed segments can be deleted, and a validator with few jobs might never fill
            // this one.
            self.log.rotate()?;
        }
        self.delete_oldest(oldest_open, |store, stored_at| store.reader.has_expired(stored_at, now))
    }

    /// Deletes the oldest segments before their retention is over, until `free` bytes of the disk stay
    /// free beside a new segment. Otherwise jobs with large outputs could fill the disk, and keep this
    /// validator from serving others for the whole retention period. Returns their numbers.
    ///
    /// # Errors
    /// When the record file fails.
    pub fn reclaim_space(
        &mut self,
        free: ByteLen,
        now: TimeMs,
        oldest_open: Height,
    ) -> Result<Vec<u32>, LogError> {
        if self.has_space(&[], free) {
            return Ok(Vec::new());
        }
        self.delete_oldest(oldest_open, |store, stored_at| {
            now.0.saturating_sub(stored_at.0) >= SHORT_DISK_RETENTION_MS
                && !store.has_space(&[], free)
        })
    }

    /// Deletes segments without open jobs while `is_due` holds for the time of their last record.
    fn delete_oldest(
        &mut self,
        oldest_open: Height,
        is_due: impl Fn(&Self, TimeMs) -> bool,
    ) -> Result<Vec<u32>, LogError> {
        self.sync()?;
        let mut deleted = Vec::new();
        while let Some(ordinal) = self.log.oldest_sealed() {
            let mut index = self.reader.index_mut();
            // An open job keeps its attestation beyond the retention period: after a restart the
            // validator must give the same answer, and reveal its trace.
            let is_needed = |age: Age| age.started >= oldest_open || !is_due(self, age.stored_at);
            if index.segments.get(&ordinal).is_some_and(|segment| is_needed(segment.age)) {
                break;
            }
            // The index goes first, so that it never leads a reader to a deleted file.
            index.segments.remove(&ordinal);
            drop(index);
            // The summary is missing if it could not be written.
            let _missing = summary::remove(self.log.dir(), ordinal);
            self.log.remove_oldest()?;
            deleted.push(ordinal);
        }
        Ok(deleted)
    }
}

/// Reads the last `count` attestations without changing a file.
pub(crate) fn read_newest(
    fs: &dyn FileSystem,
    dir: &Path,
    chain: ChainId,
    count: usize,
) -> Result<BTreeMap<JobId, StoredAttestation>, LogError> {
    let add = |newest: &mut VecDeque<StoredAttestation>, _, record: &LogRecord<'_>| {
        if record.kind == KIND_ATTESTATION
            && let Ok(record) = decode_canonical::<AttestationRecord>(record.payload)
        {
            newest.push_back(record.attestation);
            newest.drain(..newest.len().saturating_sub(count));
        }
    };
    // The segment size is not used for reading.
    let newest = read_with(fs, &log_config(dir, chain, 0), VecDeque::new, add)?;
    Ok(newest.into_iter().map(|attestation| (attestation.job, attestation)).collect())
}
