//! Closes a job: stores its records and its cost, and deletes its input, in one transaction.

use palisade_proof::Proof;
use palisade_protocol::digest::{JobId, TxId};
use palisade_protocol::units::Amount;
use palisade_sdk::{JobEnding, Response, VerifiedAnswer};

use crate::private::{self, NewPrivateRows};
use crate::record::reference_of;
use crate::sql::{Sql, SqlValue};
use crate::{Database, RecordState, Result, calls, damaged, retention, spending};

/// The row of an open job.
struct JobRow {
    id: u64,
    account: u64,
    nonce: u64,
    tx: TxId,
    fee: Amount,
    is_stored: bool,
    input: u64,
    first_input: u64,
    positions: Vec<u8>,
}

/// A record that is ready to be written.
struct NewRecord {
    reference: Option<String>,
    decision: Option<String>,
    is_error: bool,
    /// The beginning of the proof file, with both halves and with neither.
    body: String,
    bare: String,
}

/// Does nothing unless the job is open. It has been paid for, so this may use the reserve of the disk.
pub(crate) fn close(database: &Database, job: JobId, ending: JobEnding<'_>) -> Result<()> {
    let prepare = || -> Result<Vec<NewRecord>> {
        match ending {
            JobEnding::Answered(result) => result.answers().map(NewRecord::new).collect(),
            _ => Ok(Vec::new()),
        }
    };
    // This is most of the work, and other writers need not wait for it.
    let mut prepared = Some(prepare()?);
    database.write_with_reserve(|sql| {
        // The sender of a job and a recovery may both close it. The second finds it closed, so nothing is
        // recorded or settled twice.
        let Some(job) = JobRow::load(sql, job)? else { return Ok(()) };
        private::wipe(sql, [job.input])?;
        // Records are large, so writing consumes them. A second attempt on a full disk makes them again.
        let records = prepared.take().map_or_else(prepare, Ok)?;
        match ending {
            JobEnding::Answered(result) => job.store_end(sql, result.proven().proof(), records),
            JobEnding::Failed(proven) => job.store_end(sql, proven.proof(), records),
            JobEnding::Void { replaced_by } => job.delete(sql, replaced_by),
        }
    })
}

impl NewRecord {
    fn new(answer: VerifiedAnswer<'_>) -> Result<Self> {
        let proof = answer.known_proof()?;
        let reference = proof.request().and_then(|request| reference_of(request.bytes));
        Ok(Self {
            reference,
            decision: answer.response().decision().map(|decision| decision.band.clone()),
            is_error: matches!(answer.response(), Response::Error(_)),
            body: proof.request_part(),
            bare: proof.without_request().without_response().request_part(),
        })
    }
}

impl JobRow {
    fn load(sql: &mut Sql, job: JobId) -> Result<Option<Self>> {
        let text = "SELECT id, account, nonce, tx_id, fee, is_stored, input, first_input, positions
                    FROM jobs WHERE job = ? AND cost IS NULL";
        let Some(row) = sql.query_one(text, &[job.into()])? else { return Ok(None) };
        Ok(Some(Self {
            id: row.get(0)?,
            account: row.get(1)?,
            nonce: row.get(2)?,
            tx: row.get(3)?,
            fee: row.get(4)?,
            is_stored: row.get(5)?,
            input: row.get(6)?,
            first_input: row.get(7)?,
            positions: row.get(8)?,
        }))
    }

    fn store_end(&self, sql: &mut Sql, proof: &Proof, records: Vec<NewRecord>) -> Result<()> {
        let statement = proof.statement();
        let cost = statement.cost_max.saturating_add(self.fee);
        spending::settle(sql, self.account, self.nonce, cost)?;
        let first_record = sql.next_id("records")?;
        let record_count = records.len();
        if record_count > 0 {
            self.store_records(sql, proof, first_record, records)?;
        }
        // The period counts from the time of the block, so it does not depend on when the job is closed.
        let expires = retention::read(sql)?.and_then(|period| period.end(statement.time_ms));
        sql.execute(
            "UPDATE jobs SET cost = ?, first_record = ?, record_count = ?, expires_ms = ?, due_ms = ?,
                job_part = ?, tx = NULL, positions = NULL
             WHERE id = ?",
            &[
                cost.into(),
                first_record.into(),
                record_count.into(),
                expires.into(),
                expires.into(),
                proof.job_part().into_bytes().into(),
                self.id.into(),
            ],
        )
        .map(drop)
    }

    fn store_records(
        &self,
        sql: &mut Sql,
        proof: &Proof,
        first_record: u64,
        records: Vec<NewRecord>,
    ) -> Result<()> {
        let model = model_row(sql, proof)?;
        let in_calls = self.positions_in_calls(sql)?;
        if in_calls.len() != records.len() {
            return Err(damaged("a job has another number of requests than was stored"));
        }
        let mut private = NewPrivateRows::new(sql)?;
        let mut rows = Vec::with_capacity(records.len());
        for ((id, record), (call, position)) in (first_record..).zip(records).zip(in_calls) {
            let body = self.is_stored.then_some(record.body);
            let bytes = body.as_ref().unwrap_or(&record.bare).len();
            // Reference and decision are private too, so they are stored only with the body.
            let reference = body.as_ref().and(record.reference.as_deref());
            let decision = body.as_ref().and(record.decision.as_deref());
            let hash =
                |text: Option<&str>| text.map(|text| sql.keyed_hash(text.as_bytes())).transpose();
            let state = if body.is_some() { RecordState::Kept } else { RecordState::Unstored };
            rows.push([
                id.into(),
                self.id.into(),
                proof.statement().time_ms.into(),
                model.into(),
                state.code().into(),
                call.into(),
                position.into(),
                hash(reference)?.into(),
                hash(decision)?.into(),
                (self.is_stored && record.is_error).into(),
                body.map(|body| private.add_record(reference, decision, Some(body.into()))).into(),
                bytes.into(),
                record.bare.as_bytes().into(),
            ]);
        }
        private.append(sql)?;
        sql.insert(
            "records (id, job, time_ms, model, state, call, position, reference_hash, decision_hash,
                      is_error, body, bytes, bare)",
            rows,
        )
    }

    /// For each request its call and its position there. An order without claims counts as one call.
    fn positions_in_calls(&self, sql: &mut Sql) -> Result<Vec<(u64, u64)>> {
        let positions = self.positions.as_chunks().0.iter().copied().map(u64::from_be_bytes);
        let mut in_calls: Vec<_> = positions.map(|position| (self.first_input, position)).collect();
        for claim in calls::claims_of_jobs(sql, [self.id])? {
            let claimed = in_calls.get_mut(claim.indices);
            let claimed = claimed.ok_or_else(|| damaged("a claim is outside its job"))?;
            for (position, in_call) in (claim.position as u64..).zip(claimed) {
                *in_call = (claim.call, position);
            }
        }
        Ok(in_calls)
    }

    fn delete(&self, sql: &mut Sql, replaced_by: Option<TxId>) -> Result<()> {
        // If the ledger has refused the job, it has still taken the fee. The charge of a nonce that another
        // transaction has, or may get, stays.
        if replaced_by.is_none()
            && spending::is_last_of_nonce(sql, self.account, self.nonce, self.tx)?
        {
            spending::settle(sql, self.account, self.nonce, self.fee)?;
        }
        calls::release(sql, self.id)?;
        sql.execute("DELETE FROM jobs WHERE id = ?", &[self.id.into()]).map(drop)
    }
}

/// The id in `models` of the proof's root and names.
fn model_row(sql: &mut Sql, proof: &Proof) -> Result<u64> {
    let statement = proof.statement();
    // The model's author chooses the name, and a text in PostgreSQL cannot contain a zero byte.
    let name = proof.model().map(|summary| summary.name.replace('\0', ""));
    let listing = statement.listing.as_ref().map(|listed| listed.name.to_string());
    let values: [SqlValue; 3] = [
        statement.model_root.into(),
        name.unwrap_or_default().into(),
        listing.unwrap_or_default().into(),
    ];
    let text = "SELECT id FROM models WHERE root = ? AND name = ? AND listing = ?";
    if let Some(row) = sql.query_one(text, &values)? {
        return row.get(0);
    }
    let id = sql.next_id("models")?;
    let [root, name, listing] = values;
    sql.insert("models (id, root, name, listing)", vec![[id.into(), root, name, listing]])?;
    Ok(id)
}
