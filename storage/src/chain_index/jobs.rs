//! The queries of the chain index about jobs. Sorted runs (`super::runs`) lead from a job to the
//! heights at which it has events, and the history log has the events and records of those heights.

use std::collections::BTreeSet;

use bincode::{Decode, Encode};
use palisade_protocol::digest::JobId;
use palisade_protocol::events::Event;
use palisade_protocol::limits::BLOCK_TXS_MAX;
use palisade_protocol::units::Height;

use super::reader::{first_height_of, read_rows};
use super::rows::key_of;
use super::runs::{RunEntry, between};
use super::{ChainIndex, EventId, IndexedEvent, IndexedJob, kind};
use crate::kv::{Kv, StoreError};

type Result<T> = std::result::Result<T, StoreError>;

/// A height at which a job has events. It holds only the start of the job's id; the history of that
/// height tells jobs with the same start apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub(super) struct JobHeight {
    prefix: u64,
    height: Height,
}

impl JobHeight {
    pub(super) fn new(job: &JobId, height: Height) -> Self {
        let prefix = job.as_bytes().first_chunk().copied().unwrap_or_default();
        Self { prefix: u64::from_be_bytes(prefix), height }
    }
}

impl RunEntry for JobHeight {
    const KIND: u8 = kind::JOB;
    const BLOCK_ENTRIES: usize = BLOCK_TXS_MAX;
    type Key = Self;

    fn key(&self) -> Self {
        *self
    }

    fn byte_len(&self) -> usize {
        size_of::<Self>()
    }
}

/// The heights at which a job may have events, ascending.
fn heights_of(kv: &dyn Kv, job: &JobId) -> Result<Vec<Height>> {
    let range = (JobHeight::new(job, Height::ZERO), JobHeight::new(job, Height::MAX));
    let entries = between::<JobHeight>(kv, range, usize::MAX)?;
    Ok(entries.into_iter().map(|entry| entry.height).collect())
}

pub(super) fn queued_key(height: Height) -> Vec<u8> {
    key_of(kind::QUEUED, &[&(!height.0).to_be_bytes()])
}

impl ChainIndex {
    /// Events and last record of a job, without those of pruned blocks. An unknown job has no events.
    pub fn job(&self, id: &JobId) -> Result<IndexedJob> {
        self.kv.with(|kv| {
            let mut job = IndexedJob::default();
            for height in heights_of(kv, id)? {
                let block = self.log.read(kv, height)?;
                let Some(found) = block.as_ref().and_then(|block| block.job(id)) else {
                    continue;
                };
                job.events.extend(found.events.iter().map(|(index, event)| IndexedEvent {
                    id: EventId { height, index: *index },
                    event: event.clone(),
                }));
                if let Some(record) = &found.record {
                    job.record = Some((height, record.clone()));
                }
            }
            Ok(job)
        })
    }

    /// Ids of jobs from `first` through `last`, in ascending order, at most `limit`.
    pub fn jobs_between(&self, first: &JobId, last: &JobId, limit: usize) -> Result<Vec<JobId>> {
        let mut from = JobHeight::new(first, Height::ZERO);
        let to = JobHeight::new(last, Height::MAX);
        self.kv.with(|kv| {
            let mut found = BTreeSet::new();
            while found.len() < limit
                && let Some(JobHeight { prefix, .. }) =
                    between::<JobHeight>(kv, (from, to), 1)?.pop()
            {
                let range = [Height::ZERO, Height::MAX].map(|height| JobHeight { prefix, height });
                for entry in between::<JobHeight>(kv, range.into(), usize::MAX)? {
                    let block = self.log.read(kv, entry.height)?;
                    let ids = block.iter().flat_map(|block| &block.jobs).map(|(id, _)| *id);
                    let matching = ids.filter(|id| JobHeight::new(id, entry.height) == entry);
                    found.extend(matching.filter(|id| (first..=last).contains(&id)));
                }
                let Some(prefix) = prefix.checked_add(1) else { break };
                from = JobHeight { prefix, height: Height::ZERO };
            }
            Ok(found.into_iter().take(limit).collect())
        })
    }

    /// Ids of at most `limit` jobs, newest first. `after` is the last job of the previous page:
    /// only jobs submitted earlier than it are listed, and none if its submission is not indexed.
    pub fn jobs(&self, after: Option<&JobId>, limit: usize) -> Result<Vec<JobId>> {
        let mut before = EventId { height: Height::MAX, index: u32::MAX };
        if let Some(after) = after {
            let mut events = self.job(after)?.events.into_iter();
            match events.find(|found| matches!(found.event, Event::Queued { .. })) {
                Some(queued) => before = queued.id,
                None => return Ok(Vec::new()),
            }
        }
        let prefix = key_of(kind::QUEUED, &[]);
        let first = queued_key(before.height);
        self.kv.with(|kv| {
            let mut found = Vec::new();
            // Each of these blocks adds a job, except perhaps that of `after`.
            let blocks = limit.saturating_add(1);
            for height in read_rows(kv, (&prefix, &first), blocks, |key, _| first_height_of(key))? {
                if found.len() >= limit {
                    break;
                }
                let queued = self.log.read(kv, height)?.map(|block| block.queued_jobs());
                let earlier =
                    |(index, _): &(u32, JobId)| EventId { height, index: *index } < before;
                found.extend(queued.into_iter().flatten().filter(earlier).map(|(_, job)| job));
            }
            found.truncate(limit);
            Ok(found)
        })
    }
}
