//! Finds the record of a job's attestation.
//!
//! The jobs of the active segment are in memory. Those of a closed segment are in its summary
//! ([`crate::record::summary`]), sorted by id:
//!
//! ```text
//! [newest stored_at u64][highest started u64] n × [job 32][offset u32]
//! ```
//! Memory holds only the first id of each page of that list, a quarter of a byte for each job. A
//! look-up reads one page for each segment that it has to try.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::units::{Height, TimeMs};

use super::record::{Age, AttestationRecord, ChunkRecord, CompactPosition, KIND_ATTESTATION};
use crate::record::format::{LogRecord, array_at, take_array};
use crate::record::log::RecordPosition;
use crate::record::{RecordFold, summary};

const AGE_BYTES: usize = 8 + 8;
const ENTRY_BYTES: usize = 32 + 4;
const PAGE_BYTES: usize = 128 * ENTRY_BYTES;

#[derive(Debug)]
enum SegmentJobs {
    /// Offsets by job.
    InMemory(BTreeMap<JobId, u32>),
    InSummary {
        /// The first job of each page.
        pages: Vec<JobId>,
        /// Length of all entries.
        bytes: usize,
    },
}

#[derive(Debug)]
pub(super) struct IndexedSegment {
    /// When the first record was stored. Exact for the active segment only.
    pub(super) begun_at: TimeMs,
    pub(super) age: Age,
    jobs: SegmentJobs,
}

impl IndexedSegment {
    fn from_summary(mut summary: &[u8]) -> Option<Self> {
        let stored_at = TimeMs(u64::from_be_bytes(take_array(&mut summary)?));
        let started = Height(u64::from_be_bytes(take_array(&mut summary)?));
        let first_job = |page| array_at(page, 0).map(|id| JobId(Digest(id)));
        let pages = summary.chunks(PAGE_BYTES).map(first_job).collect::<Option<_>>()?;
        let jobs = SegmentJobs::InSummary { pages, bytes: summary.len() };
        Some(Self { begun_at: stored_at, age: Age { stored_at, started }, jobs })
    }

    fn offset_of(&self, dir: &Path, ordinal: u32, job: &JobId) -> io::Result<Option<u32>> {
        let (pages, bytes) = match &self.jobs {
            SegmentJobs::InMemory(offsets) => return Ok(offsets.get(job).copied()),
            SegmentJobs::InSummary { pages, bytes } => (pages, *bytes),
        };
        let Some(number) = pages.partition_point(|first| first <= job).checked_sub(1) else {
            return Ok(None);
        };
        let from = number * PAGE_BYTES;
        let mut page = vec![0; PAGE_BYTES.min(bytes - from)];
        summary::read_part(dir, ordinal, AGE_BYTES + from, &mut page)?;
        let offset = page.chunks(ENTRY_BYTES).find_map(|entry| entry.strip_prefix(job.as_bytes()));
        Ok(offset.and_then(|offset| array_at(offset, 0)).map(u32::from_be_bytes))
    }
}

/// The segments that have durable records, by number.
#[derive(Debug, Default)]
pub(super) struct AttestationIndex {
    pub(super) segments: BTreeMap<u32, IndexedSegment>,
}

impl AttestationIndex {
    /// Adds a record; `job` is `None` for a chunk.
    pub(super) fn add(&mut self, at: CompactPosition, age: Age, job: Option<JobId>) {
        let segment = self.segments.entry(at.segment).or_insert_with(|| IndexedSegment {
            begun_at: age.stored_at,
            age,
            jobs: SegmentJobs::InMemory(BTreeMap::new()),
        });
        segment.age.stored_at = segment.age.stored_at.max(age.stored_at);
        segment.age.started = segment.age.started.max(age.started);
        if let (SegmentJobs::InMemory(offsets), Some(job)) = (&mut segment.jobs, job) {
            offsets.insert(job, at.offset);
        }
    }

    /// Returns the place of the newest attestation for a job that started at `started` or later.
    pub(super) fn find(
        &self,
        dir: &Path,
        job: &JobId,
        started: Height,
    ) -> io::Result<Option<CompactPosition>> {
        let newest_first = self.segments.iter().rev();
        for (&segment, content) in newest_first.filter(|(_, it)| it.age.started >= started) {
            if let Some(offset) = content.offset_of(dir, segment, job)? {
                return Ok(Some(CompactPosition { segment, offset }));
            }
        }
        Ok(None)
    }
}

impl RecordFold for AttestationIndex {
    fn add_record(&mut self, at: RecordPosition, record: &LogRecord<'_>) {
        // The log has verified the checksum, so this skips nothing that the node wrote.
        if record.kind == KIND_ATTESTATION {
            if let Ok(record) = decode_canonical::<AttestationRecord>(record.payload) {
                self.add(at.into(), record.age(), Some(record.attestation.job));
            }
        } else if let Ok(chunk) = decode_canonical::<ChunkRecord>(record.payload) {
            self.add(at.into(), chunk.age, None);
        }
    }

    /// If the summary cannot be stored, the jobs stay in memory.
    fn close_segment(&mut self, ordinal: u32, store: &dyn Fn(&[u8]) -> bool) {
        let Some(IndexedSegment { age, jobs: SegmentJobs::InMemory(offsets), .. }) =
            self.segments.get(&ordinal)
        else {
            return;
        };
        let mut summary = encode(age);
        for (job, offset) in offsets {
            summary.extend_from_slice(job.as_bytes());
            summary.extend_from_slice(&offset.to_be_bytes());
        }
        if store(&summary) {
            self.restore_segment(ordinal, &summary);
        }
    }

    fn restore_segment(&mut self, ordinal: u32, summary: &[u8]) -> bool {
        let segment = IndexedSegment::from_summary(summary);
        segment.map(|segment| self.segments.insert(ordinal, segment)).is_some()
    }
}
