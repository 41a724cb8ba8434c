//! [`Record`]: the jobs that were signed for a request, and how the request has ended.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime};

use palisade_protocol::digest::{Digest, JobId, sha256};
use palisade_sdk::{JobOrder, Result};
use serde::{Deserialize, Serialize};

use super::identity::Identity;
use super::{Retention, Salt, journal};

/// Names a job of a request by its model and input. So a retry never gets the outputs for another input,
/// even if the model was imported again or the request is now split differently.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Part(pub(super) [u8; 32]);

/// The last transaction that was signed for a [`Part`].
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Earlier {
    pub(super) job: [u8; 32],
    pub(super) nonce: u64,
    pub(super) fee: u64,
    pub(super) tx: Vec<u8>,
}

/// What the first attempt at a request fixes for its retries.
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
        part: Part,
        job: Earlier,
    },
    /// The last job of a part is proven to be refunded, so a retry needs a new one.
    Refunded(Part),
    /// A job has run out of fuel, and has cost this much with its fee.
    Exhausted {
        job: [u8; 32],
        upal: u64,
    },
    Ended(End),
}

#[derive(Clone, Default)]
pub(super) struct Record {
    /// `None` until a job is signed, and after the record was erased.
    pub(super) origin: Option<Origin>,
    pub(super) jobs: BTreeMap<Part, Earlier>,
    /// The costs of the jobs that ran out of fuel, by their ids.
    pub(super) exhausted: BTreeMap<[u8; 32], u64>,
    pub(super) end: Option<End>,
}

impl Part {
    pub(super) fn of(order: &JobOrder<'_>) -> Self {
        Self(sha256(&[order.model.root().0, order.input.root().0].concat()).0)
    }
}

impl Earlier {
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
            Line::Signed { origin, part, job } => {
                self.origin = Some(origin);
                self.jobs.insert(part, job);
            }
            Line::Refunded(part) => drop(self.jobs.remove(&part)),
            Line::Exhausted { job, upal } => drop(self.exhausted.insert(job, upal)),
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

    /// More than the memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        2_048 + self.jobs.values().map(|job| job.tx.len() + 256).sum::<usize>()
    }
}
