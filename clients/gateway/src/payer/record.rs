//! [`Record`]: the jobs that were signed for a request, and how the request has ended.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime};

use palisade_protocol::digest::{Digest, JobId, sha256};
use palisade_protocol::job::JobSecret;
use palisade_sdk::{JobOrder, Result};
use serde::{Deserialize, Serialize};

use super::identity::Identity;
use super::{Retention, Salt, journal};
use crate::catalog::model_key;

/// The key under which a retry finds a job that was already signed: a hash of its model, listing,
/// secret and requests. So a retry never gets the responses to other requests, even if the model
/// was imported again or the call is now split differently.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct JobKey(pub(super) [u8; 32]);

/// A job that was signed for a [`JobKey`].
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct RecordedJob {
    pub(super) job: [u8; 32],
    pub(super) fee: u64,
    /// The costs of the order's earlier jobs, including their fees.
    pub(super) costs_before: Vec<u64>,
    /// What the SDK needs to continue the order: its transactions, and no text.
    pub(super) order: Vec<u8>,
}

/// The place of a [`JobKey`] in a job that several calls share.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Share {
    pub(super) job_key: JobKey,
    pub(super) id: [u8; 32],
    /// The index of its first request.
    pub(super) first: usize,
}

/// The values that a request's first attempt chose, and that its retries reuse.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) salt: Salt,
    /// [`Identity::content`].
    pub(super) content: [u8; 32],
    pub(super) retention: Retention,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum End {
    Delivered(SystemTime),
    /// A job was paid for, and gave no answer.
    Failed(SystemTime),
}

/// A line of a request's file.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Line {
    Signed {
        origin: Origin,
        job_key: JobKey,
        job: RecordedJob,
    },
    Gathered {
        origin: Origin,
        share: Share,
    },
    /// The last job with this key was refunded, or was a shared job that failed, so a retry needs a
    /// new one. The responses of earlier jobs with this key are still used.
    Refunded(JobKey),
    Ended(End),
}

#[derive(Clone, Default)]
pub(super) struct Record {
    /// `None` until a job is signed, and after the record was erased.
    pub(super) origin: Option<Origin>,
    /// An order has further jobs if it has resubmitted requests.
    pub(super) jobs: BTreeMap<JobKey, Vec<RecordedJob>>,
    pub(super) shares: Vec<Share>,
    pub(super) end: Option<End>,
}

impl JobKey {
    pub(super) fn of(order: &JobOrder<'_>, secret: &JobSecret) -> Self {
        let mut hashes = vec![model_key(order.model).0, secret.0];
        hashes.extend(order.requests.iter().map(|request| sha256(&request.to_bytes()).0));
        Self(sha256(hashes.as_flattened()).0)
    }
}

impl RecordedJob {
    pub(super) fn id(&self) -> JobId {
        JobId(Digest(self.job))
    }
}

impl Record {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let mut record = Self::default();
        journal::read(path)?.into_iter().for_each(|line| record.apply(line));
        Ok(record)
    }

    pub(super) fn apply(&mut self, line: Line) {
        match line {
            Line::Signed { origin, job_key, job } => {
                self.origin = Some(origin);
                let jobs = self.jobs.entry(job_key).or_default();
                // It takes the place of a job that the chain will never include.
                jobs.truncate(job.costs_before.len());
                jobs.push(job);
            }
            Line::Gathered { origin, share } => {
                self.origin = Some(origin);
                self.shares.push(share);
            }
            Line::Refunded(job_key) => drop(self.jobs.get_mut(&job_key).and_then(Vec::pop)),
            Line::Ended(end) => self.end = Some(end),
        }
    }

    /// Whether an attempt with this record's name is a retry, and not a new request.
    pub(super) fn is_retry(
        &self,
        attempt: &Identity,
        arrived: SystemTime,
        window: Duration,
    ) -> bool {
        match self.end {
            None => true,
            Some(End::Failed(at)) => arrived < at + window,
            Some(End::Delivered(_)) if attempt.name.is_idempotency_key() => true,
            // A proxy may have lost the answer, which only the client can know.
            Some(End::Delivered(at)) if attempt.is_marked_retry => arrived < at + window,
            Some(End::Delivered(at)) => arrived < at,
        }
    }

    /// An upper bound on its size in memory.
    pub(super) fn bytes(&self) -> usize {
        2_048 + self.jobs.values().flatten().map(|job| job.order.len() + 256).sum::<usize>()
    }
}
