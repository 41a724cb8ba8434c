//! What the chain index keeps of a block: its events, its statements, and the records of the jobs that
//! ended in it.
//!
//! Events and records are grouped by job, so that a job is found by binary search, and so that the ids
//! and hashes which they repeat are close enough to be compressed.

use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::JobId;
use palisade_protocol::events::Event;

use super::results::StoredResults;

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(super) struct JobHistory {
    /// Its events with their positions in the block.
    pub(super) events: Vec<(u32, Event)>,
    /// Its record as the ledger encodes it, if it ended in the block.
    pub(super) record: Option<Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct BlockHistory {
    /// In ascending order of the ids.
    pub(super) jobs: Vec<(JobId, JobHistory)>,
    /// The events that belong to no job.
    others: Vec<(u32, Event)>,
    pub(super) results: StoredResults,
}

impl Canonical for BlockHistory {
    /// All running jobs can end in one block, each with a seat of every validator.
    const BYTES_MAX: usize = 1 << 30;
}

impl BlockHistory {
    pub(super) fn new(
        events: &[Event],
        records: BTreeMap<JobId, Vec<u8>>,
        results: StoredResults,
    ) -> Self {
        let with_records =
            |(job, record)| (job, JobHistory { events: Vec::new(), record: Some(record) });
        let mut jobs: BTreeMap<JobId, JobHistory> = records.into_iter().map(with_records).collect();
        let mut others = Vec::new();
        for (index, event) in (0..).zip(events) {
            let group =
                event.job().map_or(&mut others, |job| &mut jobs.entry(job).or_default().events);
            group.push((index, event.clone()));
        }
        Self { jobs: jobs.into_iter().collect(), others, results }
    }

    pub(super) fn job(&self, id: &JobId) -> Option<&JobHistory> {
        let at = self.jobs.binary_search_by_key(id, |(id, _)| *id).ok()?;
        Some(&self.jobs[at].1)
    }

    /// All events with their positions, in no particular order.
    pub(super) fn numbered_events(&self) -> impl Iterator<Item = &(u32, Event)> {
        self.jobs.iter().flat_map(|(_, job)| &job.events).chain(&self.others)
    }

    /// All events in the order of the block.
    pub(super) fn events(&self) -> Vec<Event> {
        let mut events: Vec<&(u32, Event)> = self.numbered_events().collect();
        events.sort_unstable_by_key(|(index, _)| *index);
        events.into_iter().map(|(_, event)| event.clone()).collect()
    }

    /// The jobs that the block queued, with the positions of their events, newest first.
    pub(super) fn queued_jobs(&self) -> Vec<(u32, JobId)> {
        let queued = self.numbered_events().filter_map(|(index, event)| match event {
            Event::Queued { job, .. } => Some((*index, *job)),
            _ => None,
        });
        let mut queued: Vec<(u32, JobId)> = queued.collect();
        queued.sort_unstable_by(|a, b| b.cmp(a));
        queued
    }
}
