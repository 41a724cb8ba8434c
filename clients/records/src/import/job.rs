//! [`ImportedJob`]: the proofs that an import has of one job, and how they are written.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use palisade_proof::Proof;
use palisade_protocol::digest::JobId;
use palisade_protocol::units::TimeMs;

use super::{ImportCounts, content_bytes};
use crate::access_log::Principal;
use crate::chain_time::Clocks;
use crate::sql::Sql;
use crate::writer::{self, NewRecords};
use crate::{DAY_MS, RecordId, RecordState, Result, damaged, erasure, unanswered};

pub(super) struct ImportedJob {
    /// The proof of its statement.
    proof: Proof,
    request_count: usize,
    records: NewRecords,
    /// The requests of which it has a half or both.
    disclosed: BTreeSet<u32>,
    /// Those whose erasure is confirmed.
    erased: BTreeSet<u32>,
}

/// What the database has of an imported job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JobStanding {
    Unknown,
    Closed,
    /// It is open, and the import has all its requests.
    Open,
    /// To close it would leave the other requests unanswered. Until it is abandoned, nodes have their answers.
    OpenInPart {
        is_abandoned: bool,
    },
}

pub(super) struct JobRow {
    /// `None` while the job is open.
    pub(super) first_record: Option<u64>,
    expires: Option<TimeMs>,
}

/// For the id of each account, when its first job was paid through this database.
#[derive(Default)]
pub(super) struct FirstPayments(BTreeMap<u64, Option<TimeMs>>);

impl ImportedJob {
    /// `proof` is that of any request. It is not added.
    pub(super) fn new(proof: &Proof) -> Self {
        Self {
            proof: proof.clone().without_leaf(),
            request_count: proof.request_count().unwrap_or_default() as usize,
            records: NewRecords::imported(proof),
            disclosed: BTreeSet::new(),
            erased: BTreeSet::new(),
        }
    }

    /// A proof with neither half erases its request. Returns `false` for a repetition.
    pub(super) fn add(&mut self, index: u32, proof: Proof) -> Result<bool> {
        let indices =
            if content_bytes(&proof).is_some() { &mut self.disclosed } else { &mut self.erased };
        self.records.add(proof)?;
        Ok(indices.insert(index))
    }

    pub(super) fn id(&self) -> JobId {
        self.proof.statement().job
    }

    pub(super) fn proof_count(&self) -> u64 {
        (self.disclosed.len() + self.erased.len()) as u64
    }

    pub(super) fn place_in_history(&self) -> (u64, u64) {
        (self.proof.path().index, self.proof.path().position)
    }

    pub(super) fn is_of_local_chain(&self) -> bool {
        self.proof.statement().is_local
    }

    fn is_whole(&self) -> bool {
        self.disclosed.union(&self.erased).count() == self.request_count
    }

    pub(super) fn standing(&self, sql: &mut Sql) -> Result<JobStanding> {
        Ok(match JobRow::load(sql, self.id())? {
            None => JobStanding::Unknown,
            Some(JobRow { first_record: Some(_), .. }) => JobStanding::Closed,
            Some(_) if self.is_whole() => JobStanding::Open,
            Some(_) => {
                let statement = self.proof.statement();
                let now = Clocks::of_chain(sql, statement.chain, palisade_clock::wall())?.earlier();
                let is_abandoned = now.saturating_sub(statement.time_ms) > TimeMs(DAY_MS);
                JobStanding::OpenInPart { is_abandoned }
            }
        })
    }

    /// Appends the records that it adds or fills to `changed`. Erasures have their own entry in the access log.
    pub(super) fn write(
        &self,
        sql: &mut Sql,
        standing: JobStanding,
        by: &Principal,
        changed: &mut Vec<RecordId>,
    ) -> Result<ImportCounts> {
        let job = self.id();
        if matches!(standing, JobStanding::OpenInPart { .. }) {
            unanswered::close(sql, job, Some(&self.proof))?;
        }
        let written = writer::store(sql, &self.records)?;
        if standing == JobStanding::Closed && self.is_whole() {
            unanswered::forget_input(sql, job)?;
        }
        let new =
            BTreeSet::from_iter(written.added.iter().chain(&written.completed).map(|it| it.index));
        changed.extend(new.iter().map(|index| RecordId { job, index: *index }));

        let row = JobRow::load(sql, job)?.ok_or_else(|| damaged("an imported job is missing"))?;
        let was_open = !matches!(standing, JobStanding::Unknown | JobStanding::Closed);
        let mut counts = ImportCounts { closed_jobs: was_open.into(), ..ImportCounts::default() };
        for (index, state) in row.states(sql, &self.disclosed)? {
            let count = match (state, new.contains(&index)) {
                (RecordState::Expired, true) => &mut counts.expired,
                _ if !state.is_stored() => &mut counts.withheld,
                (RecordState::Kept, true) => &mut counts.imported,
                _ => &mut counts.present,
            };
            *count += 1;
        }
        if row.expires.is_some_and(|end| end <= palisade_clock::wall()) {
            counts.overdue = counts.imported;
        }

        let mut rows = Vec::new();
        for (index, state) in row.states(sql, &self.erased)? {
            if state.is_stored() {
                rows.extend(row.first_record.map(|first| first + u64::from(index)));
            } else if was_open {
                counts.erased += 1;
            } else if new.contains(&index) {
                counts.added_as_erased += 1;
            }
        }
        if !rows.is_empty() {
            counts.erased += erasure::erase_rows(sql, &rows, by)?;
        }
        Ok(counts)
    }
}

impl JobRow {
    pub(super) fn load(sql: &mut Sql, job: JobId) -> Result<Option<Self>> {
        let text = "SELECT first_record, expires_ms FROM jobs WHERE job = ?";
        let Some(row) = sql.query_one(text, &[job.into()])? else { return Ok(None) };
        Ok(Some(Self { first_record: row.get("first_record")?, expires: row.get("expires_ms")? }))
    }

    /// The states of those of these requests that have a record.
    pub(super) fn states(
        &self,
        sql: &mut Sql,
        indices: &BTreeSet<u32>,
    ) -> Result<BTreeMap<u32, RecordState>> {
        let mut states = BTreeMap::new();
        let Some(first) = self.first_record else { return Ok(states) };
        let ids = indices.iter().map(|index| first + u64::from(*index));
        for row in sql.query_in("SELECT id, state FROM records WHERE id IN (?*)", ids)? {
            let index = u32::try_from(row.get::<u64>("id")? - first).map_err(damaged)?;
            states.insert(index, RecordState::from_code(row.get("state")?)?);
        }
        Ok(states)
    }
}

impl FirstPayments {
    /// Takes a job that the database has not known off [`Database::foreign_nonces`](crate::Database::foreign_nonces).
    ///
    /// A proof does not tell its nonce, but each job has used one. Those before the first payment here were
    /// never counted.
    pub(super) fn count_nonce(&mut self, sql: &mut Sql, job: &ImportedJob) -> Result<()> {
        let statement = job.proof.statement();
        let text = "SELECT id, skipped_nonces FROM accounts
                    WHERE chain = ? AND address = ? AND next_nonce IS NOT NULL";
        let Some(row) = sql.query_one(text, &[statement.chain.into(), statement.client.into()])?
        else {
            return Ok(());
        };
        let account: u64 = row.get("id")?;
        let first = match self.0.entry(account) {
            Entry::Occupied(entry) => *entry.get(),
            Entry::Vacant(entry) => *entry.insert(first_payment(sql, account)?),
        };
        if first.is_none_or(|first| statement.time_ms < first) {
            return Ok(());
        }
        // A payment since the restore has counted the nonce as skipped. Otherwise it is still ahead.
        let text = match row.get::<u64>("skipped_nonces")? {
            0 => "UPDATE accounts SET next_nonce = next_nonce + 1 WHERE id = ?",
            _ => "UPDATE accounts SET skipped_nonces = skipped_nonces - 1 WHERE id = ?",
        };
        sql.execute(text, &[account.into()]).map(drop)
    }
}

/// The time of the block that decided it, or of its signature if it has no record.
fn first_payment(sql: &mut Sql, account: u64) -> Result<Option<TimeMs>> {
    let text = "SELECT COALESCE(records.time_ms, opened_ms) AS time_ms FROM jobs
                LEFT JOIN records ON records.id = jobs.first_record AND records.job = jobs.id
                WHERE account = ? AND nonce IS NOT NULL ORDER BY jobs.id LIMIT 1";
    sql.query_one(text, &[account.into()])?.map(|row| row.get("time_ms")).transpose()
}
