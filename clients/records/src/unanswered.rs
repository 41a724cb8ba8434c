//! Jobs that nobody has collected before validators deleted their output.
//!
//! Each request of such a job has an unanswered record, and its case can be decided again. The job keeps a
//! *spare input*, from which its answers are computed if its model turns up later. Only all responses together
//! can be checked against the statement, so the spare input goes when the first record is erased or expires.

use palisade_api::ErrorCode;
use palisade_proof::{Halves, JobProofs, Proof};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job_files::{RequestRecord, ResponseRecord, encode_output};
use palisade_sdk::{Client, JobResult, ProvenJob};

use crate::open_input::OpenInput;
use crate::private::{self, NewPrivateRows};
use crate::record::parse_job_part;
use crate::sql::Sql;
use crate::writer::{self, NewRecords};
use crate::{Database, Filter, RecordId, RecordState, Result, calls, damaged};

impl Database {
    /// Computes and records the answers of unanswered jobs whose model `client` [has at
    /// hand](Client::with_local_models), or only those of one model. Returns the number of these jobs.
    ///
    /// A job whose run fails stays unanswered, which is logged, and is no error.
    pub fn answer_locally(&self, client: &Client, model: Option<Digest>) -> Result<usize> {
        let text = "SELECT job, model_root FROM jobs
                    WHERE spare_input IS NOT NULL
                        AND account IN (SELECT id FROM accounts WHERE chain = ?)";
        let mut answered = 0;
        for row in self.read(|sql| sql.query(text, &[client.genesis().chain_id.into()]))? {
            let job = row.get("job")?;
            let root = row.get("model_root")?;
            if model.is_none_or(|model| model == root) && client.can_recompute(&job, &root) {
                answered += usize::from(self.answer_job(client, job)?);
            }
        }
        Ok(answered)
    }

    /// As [`Self::answer_locally`], for one job. Returns whether it has got its answers now.
    pub fn answer_job(&self, client: &Client, job: JobId) -> Result<bool> {
        let text =
            "SELECT job_part, private.value FROM jobs JOIN private ON private.id = jobs.spare_input
                    WHERE job = ?";
        let Some(row) = self.read(|sql| sql.query_one(text, &[job.into()]))? else {
            return Ok(false);
        };
        let proof = parse_job_part(job, &row.get::<Vec<u8>>("job_part")?)?;
        let input: Vec<u8> = row.get("value")?;
        let output = match client.recompute(proof.statement(), &input) {
            Ok(Some(output)) => output,
            Ok(None) => return Ok(false),
            Err(problem) => {
                tracing::warn!(%job, "cannot compute the answers of a job: {problem}");
                // The engine is deterministic, so each later command would waste the same time.
                if problem.code == ErrorCode::ProofFalse {
                    self.write_with_reserve(|sql| forget_input(sql, job))?;
                }
                return Ok(false);
            }
        };
        let mut records = NewRecords::new(&proof);
        let proofs = JobProofs::new(proof, &output).and_then(|it| it.with_requests(&input));
        let proofs =
            proofs.map_err(|why| damaged(format!("the input of job {job} is damaged: {why}")))?;
        for proof in (0..proofs.count()).filter_map(|index| proofs.proof(index)) {
            records.add(proof)?;
        }
        self.write(|sql| {
            writer::store(sql, &records)?;
            forget_input(sql, job)
        })?;
        tracing::info!(%job, "computed the answers of a job that nobody had collected");
        Ok(true)
    }

    /// The unanswered jobs whose answers can no longer be computed after an erasure with this filter.
    pub fn answerable_jobs(&self, filter: &Filter) -> Result<Vec<JobId>> {
        let text = "SELECT job FROM jobs WHERE spare_input IS NOT NULL";
        let mut jobs = Vec::new();
        for row in self.read(|sql| sql.query(text, &[]))? {
            let job = row.get("job")?;
            if filter.job.is_none_or(|only| only == job)
                && self.count(&Filter { job: Some(job), ..filter.clone() })? > 0
            {
                jobs.push(job);
            }
        }
        Ok(jobs)
    }

    /// How many requests of a job are recorded as unanswered.
    pub fn count_unanswered(&self, job: JobId) -> Result<u64> {
        let text = "SELECT COUNT(*) FROM jobs
                    JOIN records ON records.id >= first_record AND records.id < first_record + record_count
                    WHERE jobs.job = ? AND state = ?";
        self.read(|sql| sql.number(text, &[job.into(), RecordState::Unanswered.code().into()]))
    }

    /// The result of a job, put together from its records, which outlive the output at validators. `None` unless
    /// each of them has its request and its response. The caller logs the access.
    pub fn recorded_result(&self, proven: &ProvenJob) -> Result<Option<JobResult>> {
        let job = proven.job();
        let text = "SELECT record_count FROM jobs
                    WHERE job = ? AND record_count > 0 AND missing_count = 0 AND job_part IS NOT NULL";
        let Some(row) = self.read(|sql| sql.query_one(text, &[job.into()]))? else {
            return Ok(None);
        };
        let ids = Vec::from_iter(
            (0..row.get::<u32>("record_count")?).map(|index| RecordId { job, index }),
        );
        let halves = Vec::from_iter(self.proofs(&ids)?.into_iter().map(|(_, it)| it.into_halves()));
        let Some(responses) = halves.iter().map(response_record).collect::<Option<Vec<_>>>() else {
            return Ok(None);
        };
        proven.with_output(encode_output(&responses).map_err(damaged)?).map(Some)
    }
}

fn response_record(halves: &Halves) -> Option<ResponseRecord<'_>> {
    let request = halves.request.as_ref()?;
    let response = halves.response.as_ref()?;
    let request_hash =
        RequestRecord { limits: request.limits, bytes: &request.bytes }.hash(&request.salt);
    Some(ResponseRecord { request_hash, salt: response.salt, bytes: &response.bytes })
}

/// Closes an open job without answers. `proof` is that of its statement, if a node still had it.
pub(crate) fn close(sql: &mut Sql, job: JobId, proof: Option<&Proof>) -> Result<()> {
    let text = "SELECT id FROM jobs WHERE job = ? AND cost IS NULL";
    let Some(row) = sql.query_one(text, &[job.into()])? else { return Ok(()) };
    let row: u64 = row.get("id")?;
    if let Some(proof) = proof {
        let input = OpenInput::load(sql, row)?.and_then(OpenInput::into_file);
        writer::store(sql, &NewRecords::new(proof))?;
        if input.is_some() {
            let mut private = NewPrivateRows::new(sql)?;
            let spare = private.add(input);
            private.append(sql)?;
            sql.execute(
                "UPDATE jobs SET spare_input = ? WHERE id = ?",
                &[spare.into(), row.into()],
            )?;
        }
    } else {
        writer::store_unproven(sql, job)?;
    }
    // A retry with an idempotency key is then told that the answer is gone, instead of being paid for again
    // under that key. Any other counts as a new call.
    let claims = calls::claims_of_jobs(sql, [row])?;
    calls::wipe(sql, &Vec::from_iter(claims.iter().map(|claim| claim.call)))?;
    tracing::warn!(%job, "nobody has collected this job in time, so its requests are recorded as unanswered");
    Ok(())
}

/// Wipes the spare input of a job, if it has one.
pub(crate) fn forget_input(sql: &mut Sql, job: JobId) -> Result<()> {
    let text = "SELECT id FROM jobs WHERE job = ? AND spare_input IS NOT NULL";
    let Some(row) = sql.query_one(text, &[job.into()])? else { return Ok(()) };
    forget_inputs(sql, &[row.get("id")?])
}

pub(crate) fn forget_inputs(sql: &mut Sql, job_rows: &[u64]) -> Result<()> {
    let text = "SELECT spare_input FROM jobs WHERE spare_input IS NOT NULL AND id IN (?*)";
    let rows = sql.query_in(text, job_rows.to_vec())?;
    private::wipe(
        sql,
        rows.iter().map(|row| row.get("spare_input")).collect::<Result<Vec<u64>>>()?,
    )?;
    let text = "UPDATE jobs SET spare_input = NULL WHERE spare_input IS NOT NULL AND id IN (?*)";
    sql.query_in(text, job_rows.to_vec()).map(drop)
}
