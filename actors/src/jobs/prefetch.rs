//! Prefetches the files of jobs whose committee may include this validator. Pure.
//!
//! Downloading a large model can take longer than a committee has to commit to its results. So the
//! download starts before the committee is drawn, for a few jobs at a time and with low priority.
//! This is only an optimization: a validator that is drawn requests the files in any case.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use std::collections::{BTreeMap, BTreeSet};

use protocol::digest::{Digest, JobId};

use crate::jobs::workflow::Artifact;

/// Maximum number of jobs whose files are prefetched at once. Together they take at most 2.3 GiB of
/// the blob store, whose default size is 20 GiB.
const JOBS_MAX: usize = 4;

/// A job whose committee is not drawn yet, and may include this validator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpcomingJob {
    pub id: JobId,
    pub model: Digest,
    pub input: Digest,
}

/// The jobs whose files are being prefetched, with the artifacts that are still missing.
#[derive(Clone, Debug)]
pub(super) struct Prefetches(BTreeMap<JobId, BTreeSet<Artifact>>);

impl Prefetches {
    pub(super) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Adds a job and returns its artifacts. Returns an empty set if the job is known already or
    /// [`JOBS_MAX`] is reached.
    pub(super) fn add(&mut self, job: &UpcomingJob) -> BTreeSet<Artifact> {
        if self.0.contains_key(&job.id) || self.0.len() >= JOBS_MAX {
            return BTreeSet::new();
        }
        let artifacts = BTreeSet::from([Artifact::Model(job.model), Artifact::Input(job.input)]);
        self.0.insert(job.id, artifacts.clone());
        artifacts
    }

    /// Returns the artifacts in `among` that are being prefetched.
    pub(super) fn pending(&self, among: &BTreeSet<Artifact>) -> BTreeSet<Artifact> {
        let is_pending = |artifact: &&Artifact| self.0.values().any(|set| set.contains(artifact));
        among.iter().filter(is_pending).copied().collect()
    }

    /// Called when the fetch of an artifact has succeeded or failed.
    pub(super) fn fetched(&mut self, artifact: &Artifact) {
        self.0.retain(|_, missing| {
            missing.remove(artifact);
            !missing.is_empty()
        });
    }

    /// Removes a job after its draw or its end. Returns the artifacts that no other job is waiting for.
    pub(super) fn remove(&mut self, job: JobId) -> BTreeSet<Artifact> {
        let missing = self.0.remove(&job).unwrap_or_default();
        let still_needed = self.pending(&missing);
        missing.difference(&still_needed).copied().collect()
    }
}
