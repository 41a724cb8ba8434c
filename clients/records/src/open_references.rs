//! [`OpenReferences`]: finds the open jobs that have a reference, which no index of the database does.

use std::collections::{BTreeMap, BTreeSet};

use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::units::TimeMs;

use crate::Result;
use crate::open_input::{OpenInput, OpenRequest};
use crate::record::reference_of;
use crate::sql::{Sql, SqlRow};

/// The hashes of the references in open jobs, so that a process reads an input only once, unless it has a
/// wanted reference.
#[derive(Default)]
pub(crate) struct OpenReferences {
    /// With the id of the input that was read, which an erasure replaces.
    jobs: BTreeMap<JobId, u64>,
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
    row: u64,
    input: u64,
    pub(crate) opened: TimeMs,
}

impl OpenReferences {
    /// Returns all open jobs that have an input, and forgets the others.
    pub(crate) fn refresh(&mut self, sql: &mut Sql) -> Result<Vec<StoredJob>> {
        let text =
            "SELECT job, first_job, account, model_root, nonce, is_rejected, input, opened_ms, id
                    FROM jobs WHERE cost IS NULL AND is_stored = 1";
        let jobs: Vec<_> =
            sql.query(text, &[])?.iter().map(StoredJob::read).collect::<Result<_>>()?;
        let open: BTreeSet<_> = jobs.iter().map(|job| (job.id, job.input)).collect();
        let known = self.jobs.len();
        self.jobs.retain(|job, input| open.contains(&(*job, *input)));
        if self.jobs.len() < known {
            self.hashes.retain(|(_, job)| self.jobs.contains_key(job));
        }
        Ok(jobs)
    }

    pub(crate) fn add(&mut self, sql: &mut Sql, job: &StoredJob) -> Result<()> {
        if self.jobs.contains_key(&job.id) {
            return Ok(());
        }
        let mut hashes = Vec::new();
        let has_input = job.for_each_request(sql, |sql, reference, _| {
            hashes.push((sql.case_hash(reference)?, job.id));
            Ok(())
        })?;
        if has_input {
            self.jobs.insert(job.id, job.input);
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
            id: row.get("job")?,
            first_job: row.get("first_job")?,
            account: row.get("account")?,
            model: row.get("model_root")?,
            nonce: row.get("nonce")?,
            is_rejected: row.get("is_rejected")?,
            input: row.get("input")?,
            opened: row.get("opened_ms")?,
            row: row.get("id")?,
        })
    }

    /// Visits the reference and the bytes of each request that has one. Returns `false` if the input is gone,
    /// because the job was closed since it was listed.
    pub(crate) fn for_each_request(
        &self,
        sql: &mut Sql,
        mut visit: impl FnMut(&Sql, &str, &[u8]) -> Result<()>,
    ) -> Result<bool> {
        let Some(input) = OpenInput::load(sql, self.row)?.filter(|it| it.job() == self.id) else {
            return Ok(false);
        };
        for OpenRequest { record, .. } in input.requests()? {
            if let Some(reference) = reference_of(record.bytes) {
                visit(sql, &reference, record.bytes)?;
            }
        }
        Ok(true)
    }
}
