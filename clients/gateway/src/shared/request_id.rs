//! [`RequestId`]: names one request of a job, and its proof.

use std::fmt;

use palisade_proof::Proof;
use palisade_protocol::digest::JobId;

/// It is written `JOB-INDEX`. The id of a job alone stands for its first request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestId {
    pub(crate) job: JobId,
    pub(crate) index: u32,
}

impl RequestId {
    pub(crate) fn of(proof: &Proof) -> Self {
        Self { job: proof.statement().job, index: proof.index().unwrap_or(0) }
    }

    /// The form that leaves out an index of 0.
    pub(crate) fn short(self) -> String {
        if self.index == 0 { self.job.to_string() } else { self.to_string() }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (job, index) = text.split_once('-').unwrap_or((text, "0"));
        Some(Self { job: job.parse().ok()?, index: index.parse().ok()? })
    }
}

impl From<JobId> for RequestId {
    fn from(job: JobId) -> Self {
        Self { job, index: 0 }
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.job, self.index)
    }
}
