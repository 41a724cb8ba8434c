//! [`Import`]: takes proofs back into a database, as after a restore.
//!
//! ```text
//! add each proof -> ask which erasures they have -> repeat those, if somebody confirms it -> finish
//! ```
//! A proof with a request or a response is written at once, in batches, so an import can be interrupted and
//! repeated. One with neither is put aside. Anybody can strip a proof, and an erasure is for ever.

mod erasures;
mod job;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::AddAssign;

use palisade_api::{ErrorCode, refuse};
use palisade_proof::Proof;
use palisade_protocol::digest::JobId;
use palisade_sdk::TrustedProof;
use serde::Serialize;

pub use self::erasures::FileErasures;
use self::erasures::StrippedProofs;
use self::job::{FirstPayments, ImportedJob, JobStanding};
use crate::access_log::{self, AccessAction, Principal};
use crate::erasure::{BATCH_BYTES, BATCH_RECORDS};
use crate::{Database, Result, retention};

/// The most jobs in one transaction. Each takes a dozen statements, during which payments wait.
const BATCH_JOBS: usize = 100;

/// What has become of the proofs of an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ImportCounts {
    /// Records that are new, or that have got a request or a response which they lacked.
    pub imported: u64,
    /// Those of them whose retention has ended by this host's clock, but not by their chain's.
    pub overdue: u64,
    /// Proofs that had nothing new.
    pub present: u64,
    /// Proofs whose content was left out, because their record is erased, expired or unstored.
    pub withheld: u64,
    /// New records without content, because their retention has ended.
    pub expired: u64,
    /// Records that were erased, because a file has them without content.
    pub erased: u64,
    /// New records without content, for the same reason.
    pub added_as_erased: u64,
    /// Proofs of a job's statement alone, which make no record.
    pub without_request: u64,
    /// Proofs that were left out, because their job is open and the files lack some of its requests.
    pub in_open_jobs: u64,
    /// Jobs that were open.
    pub closed_jobs: u64,
}

/// An import in progress. Dropping it loses only what the files still have.
#[expect(missing_debug_implementations, reason = "it holds applicants' data")]
pub struct Import<'a> {
    database: &'a Database,
    by: &'a Principal,
    batch: Batch,
    /// Open jobs that wait for the rest of their proofs.
    waiting: BTreeMap<JobId, ImportedJob>,
    stripped: StrippedProofs,
    first_payments: FirstPayments,
    counts: ImportCounts,
}

#[derive(Default)]
struct Batch {
    jobs: BTreeMap<JobId, ImportedJob>,
    proofs: usize,
    bytes: usize,
}

/// What to do about an open job of which the files have only some requests.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PartialJobs {
    Wait,
    /// Close it if no node can have its output any more.
    CloseAbandoned,
}

impl Database {
    /// Begins an import, whose entries in the access log name `by`. It never refills an erased or an expired
    /// record, and never changes when one expires.
    #[must_use]
    pub fn import<'a>(&'a self, by: &'a Principal) -> Import<'a> {
        Import {
            database: self,
            by,
            batch: Batch::default(),
            waiting: BTreeMap::new(),
            stripped: StrippedProofs::new(),
            first_payments: FirstPayments::default(),
            counts: ImportCounts::default(),
        }
    }
}

impl Import<'_> {
    /// Proofs may come in any order, and more than once. It is fastest if those of a job follow each other.
    ///
    /// # Errors
    /// `records.retention` if its chain is not local, and the database has no period.
    pub fn add(&mut self, proof: TrustedProof) -> Result<()> {
        let proof = proof.into_proof();
        match proof.index() {
            None => self.counts.without_request += 1,
            Some(index) if content_bytes(&proof).is_none() => {
                self.counts.present += u64::from(!self.stripped.add(index, &proof)?);
            }
            Some(index) => self.enqueue(index, proof)?,
        }
        Ok(())
    }

    /// Writes the proofs that were added, and returns what [`Self::repeat_erasures`] would change.
    pub fn erasures(&mut self) -> Result<FileErasures> {
        self.write_batch(PartialJobs::Wait)?;
        let before = self.stripped.count();
        let erasures = self.database.read(|sql| self.stripped.keep_effective(sql))?;
        self.counts.present += before - self.stripped.count();
        let shown = Vec::from_iter(erasures.examples.iter().map(|record| record.id));
        if !shown.is_empty() {
            self.database.log_access(self.by, AccessAction::List, &shown)?;
        }
        Ok(erasures)
    }

    /// Erases what [`Self::erasures`] has reported.
    pub fn repeat_erasures(&mut self) -> Result<()> {
        for proof in std::mem::replace(&mut self.stripped, StrippedProofs::new()).into_proofs()? {
            let (index, proof) = proof?;
            self.enqueue(index, proof)?;
        }
        self.write_batch(PartialJobs::Wait)
    }

    /// Writes the rest. Erasures that were not repeated are dropped.
    pub fn finish(mut self) -> Result<ImportCounts> {
        self.write_batch(PartialJobs::Wait)?;
        for (id, job) in std::mem::take(&mut self.waiting) {
            self.batch.jobs.insert(id, job);
            self.write_batch(PartialJobs::CloseAbandoned)?;
        }
        self.counts.in_open_jobs = self.waiting.values().map(ImportedJob::proof_count).sum();
        if self.counts.erased > 0 {
            self.database.remove_old_pages()?;
        }
        Ok(self.counts)
    }

    fn enqueue(&mut self, index: u32, proof: Proof) -> Result<()> {
        let id = proof.statement().job;
        // A job is never split, because each part would write its leaves again.
        if self.batch.is_full() && !self.batch.jobs.contains_key(&id) {
            self.write_batch(PartialJobs::Wait)?;
        }
        self.batch.proofs += 1;
        self.batch.bytes += content_bytes(&proof).unwrap_or_default();
        let job = match self.batch.jobs.entry(id) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                entry.insert(self.waiting.remove(&id).unwrap_or_else(|| ImportedJob::new(&proof)))
            }
        };
        self.counts.present += u64::from(!job.add(index, proof)?);
        Ok(())
    }

    fn write_batch(&mut self, partial: PartialJobs) -> Result<()> {
        let mut jobs = Vec::from_iter(std::mem::take(&mut self.batch).jobs.into_values());
        if jobs.is_empty() {
            return Ok(());
        }
        // Records with the same time are listed in the order in which they were written.
        jobs.sort_by_key(ImportedJob::place_in_history);
        let counts = self.database.write(|sql| {
            // The reserve is for the answers of paid jobs, and for erasures.
            self.database.keep_reserve()?;
            if !jobs.iter().all(ImportedJob::is_of_local_chain) && retention::read(sql)?.is_none() {
                let location = self.database.location();
                refuse!(
                    ErrorCode::RecordsRetention,
                    "{location} does not know for how long to keep these decisions"
                );
            }
            let mut counts = ImportCounts::default();
            let mut changed = Vec::new();
            for job in jobs {
                let standing = job.standing(sql)?;
                if let JobStanding::OpenInPart { is_abandoned } = standing
                    && !(is_abandoned && partial == PartialJobs::CloseAbandoned)
                {
                    self.waiting.insert(job.id(), job);
                    continue;
                }
                if standing == JobStanding::Unknown {
                    self.first_payments.count_nonce(sql, &job)?;
                }
                counts += job.write(sql, standing, self.by, &mut changed)?;
            }
            if !changed.is_empty() {
                access_log::append(sql, self.by, AccessAction::Import, &changed)?;
            }
            Ok(counts)
        })?;
        self.counts += counts;
        Ok(())
    }
}

impl Batch {
    fn is_full(&self) -> bool {
        self.jobs.len() >= BATCH_JOBS || self.proofs >= BATCH_RECORDS || self.bytes >= BATCH_BYTES
    }
}

impl AddAssign for ImportCounts {
    fn add_assign(&mut self, other: Self) {
        self.imported += other.imported;
        self.overdue += other.overdue;
        self.present += other.present;
        self.withheld += other.withheld;
        self.expired += other.expired;
        self.erased += other.erased;
        self.added_as_erased += other.added_as_erased;
        self.without_request += other.without_request;
        self.in_open_jobs += other.in_open_jobs;
        self.closed_jobs += other.closed_jobs;
    }
}

/// The length of request and response; `None` if the proof has neither.
fn content_bytes(proof: &Proof) -> Option<usize> {
    let halves = [proof.request().map(|request| request.bytes), proof.response()];
    halves.into_iter().flatten().map(<[u8]>::len).reduce(usize::saturating_add)
}
