//! Open jobs: those that were signed, and whose end is not stored yet.

use std::time::Duration;

use palisade_proof::Proof;
use palisade_protocol::digest::JobId;
use palisade_protocol::units::TimeMs;
use palisade_sdk::{Client, NewJob, OpenJob, SignedTx, Wallet};

use crate::chain_time::Clocks;
use crate::private::{self, NewPrivateRows};
use crate::record::parse_job_part;
use crate::sql::Sql;
use crate::{Database, Persistence, Result, unanswered};

/// The result of [`open`].
pub(crate) struct Opened {
    /// The id in `jobs`.
    pub(crate) row: u64,
    /// Whether the payment repeats a rejected one, whose job has run all the same.
    pub(crate) has_ended: bool,
}

impl Database {
    /// `None` if the job is closed, or was not paid through this database.
    pub fn open_job(&self, job: &JobId) -> Result<Option<OpenJob>> {
        // What an erasure leaves of an input is not the job's input any more.
        let text = "SELECT tx, private.value, is_rejected
                    FROM jobs LEFT JOIN private ON private.id = jobs.input AND jobs.erased IS NULL
                    WHERE job = ? AND cost IS NULL";
        let Some(row) = self.read(|sql| sql.query_one(text, &[(*job).into()]))? else {
            return Ok(None);
        };
        Ok(Some(OpenJob {
            id: *job,
            tx: row.get("tx")?,
            input: row.get("value")?,
            is_rejected: row.get("is_rejected")?,
        }))
    }

    /// The proof of the statement of a job that has ended without an output.
    pub fn failed_job(&self, job: &JobId) -> Result<Option<Proof>> {
        let text = "SELECT job_part FROM jobs WHERE job = ? AND record_count = 0";
        let Some(row) = self.read(|sql| sql.query_one(text, &[(*job).into()]))? else {
            return Ok(None);
        };
        parse_job_part(*job, &row.get::<Vec<u8>>("job_part")?).map(Some)
    }

    /// Makes one pass over the wallet's open jobs that were signed at least `age_min` ago. It closes those
    /// that have ended, and sends the same bytes again for the others. Returns how many it has closed.
    /// It ends with [`Self::answer_locally`].
    ///
    /// # Errors
    /// The first error, after all jobs were tried.
    pub fn recover_jobs(
        &self,
        client: &Client,
        wallet: &Wallet,
        age_min: Duration,
    ) -> Result<usize> {
        self.recover_jobs_except(client, wallet, age_min, |_| false)
    }

    /// As [`Self::recover_jobs`], without even reading the jobs for which `is_skipped` holds.
    pub fn recover_jobs_except(
        &self,
        client: &Client,
        wallet: &Wallet,
        age_min: Duration,
        is_skipped: impl Fn(JobId) -> bool,
    ) -> Result<usize> {
        let genesis = client.genesis();
        let age_min = TimeMs(u64::try_from(age_min.as_millis()).unwrap_or(u64::MAX));
        let now = palisade_clock::wall();
        // A job from the future counts too, because the clock of its sender was ahead.
        let text = "SELECT job FROM jobs
                    WHERE cost IS NULL AND (opened_ms <= ? OR opened_ms > ?)
                        AND account = (SELECT id FROM accounts WHERE chain = ? AND address = ?)
                    ORDER BY nonce";
        let values = [
            now.saturating_sub(age_min).into(),
            now.saturating_add(age_min).into(),
            genesis.chain_id.into(),
            wallet.address().into(),
        ];
        let client = client.with_journal(self.journal(genesis));
        let mut closed = 0;
        let mut first_problem = None;
        for row in self.read(|sql| sql.query(text, &values))? {
            let id = row.get("job")?;
            if is_skipped(id) {
                continue;
            }
            // Inputs are large, so only one is in memory at a time.
            let Some(job) = self.open_job(&id)? else { continue };
            match client.recover_job(wallet, &job) {
                Ok(is_closed) => closed += usize::from(is_closed),
                // One job that cannot be finished must not keep the later ones open.
                Err(problem) => first_problem = first_problem.or(Some(problem)),
            }
        }
        let answered = self.answer_locally(&client, None);
        first_problem.map_or(answered.map(|_| closed), Err)
    }
}

/// Stores a job that is about to be sent. If it is open already, the new payment replaces the earlier one.
pub(crate) fn open(
    sql: &mut Sql,
    private: &mut NewPrivateRows,
    account: u64,
    tx: &SignedTx,
    job: &NewJob<'_>,
    storage: Persistence,
) -> Result<Opened> {
    let text = "SELECT id, input, cost FROM jobs WHERE job = ?";
    let row = match sql.query_one(text, &[job.id.into()])? {
        None => sql.next_id("jobs")?,
        Some(known) => {
            let row: u64 = known.get("id")?;
            // Only a closed job has a cost. It keeps its row, which its records refer to.
            if known.get::<Option<u64>>("cost")?.is_some() {
                return Ok(Opened { row, has_ended: true });
            }
            private::wipe(sql, [known.get("input")?])?;
            sql.execute("DELETE FROM jobs WHERE id = ?", &[row.into()])?;
            row
        }
    };
    let is_stored = storage == Persistence::Stored;
    let input = private.add(is_stored.then(|| job.input.to_vec()));
    let mut first_input = input;
    if job.first_job != job.id {
        let text = "SELECT first_input FROM jobs WHERE first_job = ? LIMIT 1";
        if let Some(earlier) = sql.query_one(text, &[job.first_job.into()])? {
            first_input = earlier.get("first_input")?;
        }
    }
    // A retention may count from this, so a slow clock must not date it back.
    let opened = Clocks::of_account(sql, account, palisade_clock::wall())?.later();
    let positions = job.positions.iter().flat_map(|position| (*position as u64).to_be_bytes());
    sql.insert(
        "jobs (id, job, first_job, account, nonce, tx_id, fee, model_root, opened_ms, is_rejected,
               is_stored, input, first_input, tx, positions, missing_count)",
        &[[
            row.into(),
            job.id.into(),
            job.first_job.into(),
            account.into(),
            tx.nonce.into(),
            tx.id.into(),
            tx.fee.into(),
            job.model.into(),
            opened.into(),
            false.into(),
            is_stored.into(),
            input.into(),
            first_input.into(),
            tx.bytes.as_slice().into(),
            positions.collect::<Vec<u8>>().into(),
            0_u32.into(),
        ]],
    )?;
    Ok(Opened { row, has_ended: false })
}

/// Wipes what still has the secrets of these jobs: their spare inputs, and the rejected transactions of their
/// nonces.
pub(crate) fn wipe_secrets(sql: &mut Sql, job_rows: impl IntoIterator<Item = u64>) -> Result<()> {
    let job_rows = Vec::from_iter(job_rows);
    unanswered::forget_inputs(sql, &job_rows)?;
    let text = "SELECT transactions.secret FROM jobs
                LEFT JOIN transactions ON transactions.account = jobs.account AND transactions.nonce = jobs.nonce
                WHERE jobs.id IN (?*)";
    let mut secrets = Vec::new();
    for row in sql.query_in(text, job_rows)? {
        secrets.extend(row.get::<Option<u64>>("secret")?);
    }
    private::wipe(sql, secrets)
}
