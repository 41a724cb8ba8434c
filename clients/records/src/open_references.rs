//! [`OpenReferences`]: finds the open jobs that have a reference, which no index of the database does.

use std::collections::BTreeSet;

use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job_files::decode_input;
use palisade_protocol::units::TimeMs;

use crate::record::reference_of;
use crate::sql::{Sql, SqlRow};
use crate::{Result, damaged};

/// The hashes of the references in open jobs, so that a process reads an input only once, unless it has a
/// wanted reference.
#[derive(Default)]
pub(crate) struct OpenReferences {
    jobs: BTreeSet<JobId>,
    /// Ordered, so that the jobs of a hash are one range.
    hashes: BTreeSet<(i64, JobId)>,
}

/// An open job whose input is stored.
#[derive(Clone, Copy)]
pub(crate) struct StoredJob {
    pub(crate) id: JobId,
    pub(crate) first_job: JobId,
    pub(crate) account: u64,
    pub(crate) model: Digest,
    pub(crate) nonce: u64,
    pub(crate) is_rejected: bool,
    input: u64,
    pub(crate) opened: TimeMs,
}

impl OpenReferences {
    /// Returns all open jobs that have an input, and forgets the others.
    pub(crate) fn refresh(&mut self, sql: &mut Sql) -> Result<Vec<StoredJob>> {
        let text =
            "SELECT job, first_job, account, model_root, nonce, is_rejected, input, opened_ms
                    FROM jobs WHERE cost IS NULL AND is_stored = 1";
        let jobs: Vec<_> =
            sql.query(text, &[])?.iter().map(StoredJob::read).collect::<Result<_>>()?;
        let open: BTreeSet<JobId> = jobs.iter().map(|job| job.id).collect();
        if !self.jobs.is_subset(&open) {
            self.jobs.retain(|job| open.contains(job));
            self.hashes.retain(|(_, job)| open.contains(job));
        }
        Ok(jobs)
    }

    pub(crate) fn add(&mut self, sql: &mut Sql, job: &StoredJob) -> Result<()> {
        if self.jobs.contains(&job.id) {
            return Ok(());
        }
        let mut hashes = Vec::new();
        let has_input = job.for_each_request(sql, |sql, reference, _| {
            hashes.push((sql.keyed_hash(reference.as_bytes())?, job.id));
            Ok(())
        })?;
        if has_input {
            self.jobs.insert(job.id);
            self.hashes.extend(hashes);
        }
        Ok(())
    }

    pub(crate) fn jobs_with(&self, hash: i64) -> impl Iterator<Item = JobId> {
        let from = self.hashes.range((hash, JobId(Digest::ZERO))..);
        from.take_while(move |(other, _)| *other == hash).map(|(_, job)| *job)
    }
}

impl StoredJob {
    fn read(row: &SqlRow) -> Result<Self> {
        Ok(Self {
            id: row.get(0)?,
            first_job: row.get(1)?,
            account: row.get(2)?,
            model: row.get(3)?,
            nonce: row.get(4)?,
            is_rejected: row.get(5)?,
            input: row.get(6)?,
            opened: row.get(7)?,
        })
    }

    /// Visits the reference and the bytes of each request that has one. Returns `false` if the input is gone,
    /// because the job was closed or sent again since it was listed.
    pub(crate) fn for_each_request(
        &self,
        sql: &mut Sql,
        mut visit: impl FnMut(&Sql, &str, &[u8]) -> Result<()>,
    ) -> Result<bool> {
        let text = "SELECT value FROM private WHERE id = ? AND value IS NOT NULL";
        let Some(row) = sql.query_one(text, &[self.input.into()])? else { return Ok(false) };
        let input: Vec<u8> = row.get(0)?;
        let unreadable = |_| damaged(format!("the input of job {} is unreadable", self.id));
        for request in decode_input(&input).map_err(unreadable)? {
            if let Some(reference) = reference_of(request.bytes) {
                visit(sql, &reference, request.bytes)?;
            }
        }
        Ok(true)
    }
}
