//! Records in the audit log which worker computed which result, so that a slash can be traced to a host.
//!
//! The log is never pruned and each record is synced. So one record covers many results of a worker, and
//! names each job by the first 16 digits of its id.

use std::collections::BTreeMap;

use palisade_protocol::digest::JobId;

use super::{Intent, WorkerId};

/// With more jobs, the subject of a record would exceed its 1,024 bytes.
const JOBS_MAX: usize = 56;
const JOB_DIGITS: usize = 16;
/// The longest wait of a result for its record.
const DELAY_MS: u64 = 10_000;

/// For each worker, when its next record is due, and the jobs for it.
#[derive(Debug, Default)]
pub(super) struct Attribution(BTreeMap<WorkerId, (u64, Vec<String>)>);

impl Attribution {
    pub(super) fn note(&mut self, worker: &WorkerId, job: JobId, now: u64) {
        let (_, jobs) =
            self.0.entry(worker.clone()).or_insert((now.saturating_add(DELAY_MS), Vec::new()));
        jobs.push(job.to_string().chars().take(JOB_DIGITS).collect());
    }

    pub(super) fn take_due(&mut self, now: u64) -> Vec<Intent> {
        let mut records = Vec::new();
        for (worker, (_, jobs)) in self.0.extract_if(.., |_, (due, _)| *due <= now) {
            records.extend(jobs.chunks(JOBS_MAX).map(|jobs| Intent::Audit {
                worker: worker.name.clone(),
                action: "worker_results",
                subject: format!("instance {:016x} jobs {}", worker.instance, jobs.join(" ")),
            }));
        }
        records
    }
}
