//! The one writer of records, whether their proofs come from a node or from a file.
//!
//! It closes a job that is open, completes one that is closed, and adds one that an import brings. It never
//! refills a record that was erased or has expired, and never changes the end of a retention.

mod completion;

use std::borrow::Cow;
use std::collections::BTreeSet;

use palisade_proof::{Halves, Proof};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::units::{Amount, TimeMs};

use crate::chain_time::{self, Clocks};
use crate::new_records::Content;
pub(crate) use crate::new_records::NewRecords;
use crate::private::{self, NewPrivateRows};
use crate::sql::{Sql, SqlValue};
use crate::{RecordId, RecordState, Result, damaged};
use crate::{call_expiry, calls, open_input, retention, retention_history, spending};

/// The most records whose bodies are copied for one statement.
const CHUNK_RECORDS: usize = 256;

/// What [`store`] has done with the proofs of requests.
#[derive(Debug, Default)]
pub(crate) struct Written {
    pub(crate) added: Vec<RecordId>,
    /// Records that have got their answer, or a half that they lacked.
    pub(crate) completed: Vec<RecordId>,
}

/// The row of a job.
struct JobRow {
    id: u64,
    job: JobId,
    account: u64,
    /// `None` if the job was not paid through this database.
    nonce: Option<u64>,
    fee: Amount,
    model_root: Digest,
    opened: TimeMs,
    is_stored: bool,
    input: u64,
    first_input: u64,
    erased: Vec<u8>,
    /// `None` while it is open.
    first_record: Option<u64>,
    expires: Option<TimeMs>,
    is_due: bool,
}

/// What the records of a job share.
struct Shared {
    first_record: u64,
    time: TimeMs,
    model: u64,
}

struct NewRow<'a> {
    index: u32,
    /// The call and the position in it.
    in_call: (u64, u64),
    state: RecordState,
    content: Option<Cow<'a, Content>>,
}

/// Stores what the proofs of a job add to the database. Nothing is recorded or settled twice.
pub(crate) fn store(sql: &mut Sql, new: &NewRecords) -> Result<Written> {
    let statement = new.job.statement();
    chain_time::advance(sql, statement.chain, statement.time_ms)?;
    // Without a leaf, nobody knows how many requests it had.
    let is_known_enough = statement.output_root().is_none() || !new.contents.is_empty();
    let job = match JobRow::load(sql, statement.job)? {
        Some(job) => job,
        None if new.is_import && is_known_enough => JobRow::add_foreign(sql, &new.job)?,
        None => return Ok(Written::default()),
    };
    match job.first_record {
        Some(first_record) => job.complete(sql, first_record, new),
        None => job.close(sql, Some(new)),
    }
}

/// Closes an open job of which no node has even the statement. Its requests are recorded as unanswered, at
/// the time when it was signed.
pub(crate) fn store_unproven(sql: &mut Sql, job: JobId) -> Result<()> {
    let open = JobRow::load(sql, job)?.filter(|job| job.first_record.is_none());
    open.map_or(Ok(()), |job| job.close(sql, None).map(drop))
}

impl JobRow {
    fn load(sql: &mut Sql, job: JobId) -> Result<Option<Self>> {
        let text =
            "SELECT id, account, nonce, fee, model_root, opened_ms, is_stored, input, first_input,
                        erased, first_record, expires_ms, due_ms
                    FROM jobs WHERE job = ?";
        let Some(row) = sql.query_one(text, &[job.into()])? else { return Ok(None) };
        Ok(Some(Self {
            id: row.get("id")?,
            job,
            account: row.get("account")?,
            nonce: row.get("nonce")?,
            fee: row.get("fee")?,
            model_root: row.get("model_root")?,
            opened: row.get("opened_ms")?,
            is_stored: row.get("is_stored")?,
            input: row.get("input")?,
            first_input: row.get("first_input")?,
            erased: row.get::<Option<_>>("erased")?.unwrap_or_default(),
            first_record: row.get("first_record")?,
            expires: row.get("expires_ms")?,
            is_due: row.get::<Option<TimeMs>>("due_ms")?.is_some(),
        }))
    }

    /// Adds a job that was paid elsewhere, as an open one without an input.
    fn add_foreign(sql: &mut Sql, proof: &Proof) -> Result<Self> {
        let statement = proof.statement();
        let wallet: [SqlValue; 2] = [statement.chain.into(), statement.client.into()];
        let text = "SELECT id FROM accounts WHERE chain = ? AND address = ?";
        let account: u64 = if let Some(row) = sql.query_one(text, &wallet)? {
            row.get("id")?
        } else {
            let id = sql.next_id("accounts")?;
            let [chain, address] = wallet;
            let row = [id.into(), chain, address, 0_u32.into()];
            sql.insert("accounts (id, chain, address, revision)", &[row])?;
            id
        };
        // Its id stands for the call, and so must be one that no call has.
        let mut private = NewPrivateRows::new(sql)?;
        let input = private.add(None);
        private.append(sql)?;
        let id = sql.next_id("jobs")?;
        sql.execute(
            "INSERT INTO jobs (id, job, first_job, account, model_root, opened_ms, input, first_input,
                fee, is_rejected, is_stored, missing_count)
             VALUES (?, ?, ?, ?, ?, ?, ?, ?, 0, 0, 1, 0)",
            &[
                id.into(),
                statement.job.into(),
                statement.job.into(),
                account.into(),
                statement.model_root.into(),
                statement.time_ms.into(),
                input.into(),
                input.into(),
            ],
        )?;
        Self::load(sql, statement.job)?.ok_or_else(|| damaged("a job is missing"))
    }

    fn close(&self, sql: &mut Sql, new: Option<&NewRecords>) -> Result<Written> {
        let proof = new.map(|new| &new.job);
        let statement = proof.map(Proof::statement);
        let cost = statement.map_or(self.fee, |it| it.cost_max.saturating_add(self.fee));
        if let Some((statement, nonce)) = statement.zip(self.nonce) {
            if !spending::keeps_charge(statement) {
                spending::settle(sql, self.account, nonce, cost)?;
            }
            call_expiry::job_ended(sql, self.id, statement.time_ms)?;
        }
        // The period counts from the time of the block, so it does not depend on when the job is closed.
        let time = statement.map_or(self.opened, |it| it.time_ms);
        let expires = match self.nonce {
            Some(_) => retention::read(sql)?.and_then(|period| period.end(time)),
            None => retention_history::end_of_imported(sql, time)?,
        };

        let proven_count = new.and_then(|new| new.leaves.request_count()).map(|it| it as usize);
        let mut rows = match new {
            _ if statement.is_some_and(|it| it.output_root().is_none()) => Vec::new(),
            Some(new) if self.nonce.is_none() => {
                new.contents.keys().map(|index| self.imported_row(new, *index)).collect()
            }
            _ => self.rows_of_requests(sql, new)?,
        };
        let count = proven_count.unwrap_or(rows.len());
        if self.nonce.is_some() && count != rows.len() {
            return Err(damaged("a job has another number of requests than was stored"));
        }
        // The sender of a job needs its answers, however late it collects them.
        if new.is_some_and(|new| new.is_import) && self.has_passed(sql, expires)? {
            rows.iter_mut().for_each(NewRow::expire);
        }
        private::wipe(sql, [self.input])?;

        let first_record = next_record(sql)?;
        if !rows.is_empty() {
            let model = model_row(sql, self.model_root, proof)?;
            self.insert(sql, &Shared { first_record, time, model }, &rows)?;
        }
        if let Some(new) = new.filter(|_| proven_count.is_some()) {
            self.store_leaves(sql, new.leaves.to_bytes())?;
        }
        sql.execute(
            "UPDATE jobs SET cost = ?, first_record = ?, record_count = ?, missing_count = ?, expires_ms = ?,
                due_ms = ?, job_part = ?, tx = NULL, positions = NULL, erased = NULL
             WHERE id = ?",
            &[
                cost.into(),
                first_record.into(),
                count.into(),
                (count - rows.len()).into(),
                expires.into(),
                expires.into(),
                proof.map(|proof| proof.job_part().into_bytes()).into(),
                self.id.into(),
            ],
        )?;
        let added = rows.iter().map(|row| self.record_id(row.index)).collect();
        Ok(Written { added, ..Written::default() })
    }

    /// A row for each request of an open job. What the proofs lack is taken from its input.
    fn rows_of_requests<'a>(
        &self,
        sql: &mut Sql,
        new: Option<&'a NewRecords>,
    ) -> Result<Vec<NewRow<'a>>> {
        let erased = self.erased.as_chunks().0.iter().copied().map(u32::from_be_bytes);
        let erased = BTreeSet::from_iter(erased);
        let given = |index: u32| new?.contents.get(&index)?.as_ref();
        let in_calls = positions_in_calls(sql, self.id)?;
        let has_request = |index| given(index).is_some_and(|content| content.has_request);
        let mut requests = Vec::new();
        if self.is_stored && !(0..).take(in_calls.len()).all(has_request) {
            requests = open_input::requests(sql, self.id)?.unwrap_or_default();
        }
        let mut requests = requests.into_iter();
        let mut rows = Vec::with_capacity(in_calls.len());
        for (index, in_call) in (0..).zip(in_calls) {
            let request = requests.next().flatten();
            let leaves = new.map(|new| &new.leaves).filter(|leaves| leaves.contains(index));
            let content = if !self.is_stored || erased.contains(&index) {
                None
            } else if has_request(index) {
                given(index).map(Cow::Borrowed)
            } else {
                let request =
                    request.filter(|it| leaves.is_none_or(|all| all.has_request(index, it)));
                let halves = Halves { request, response: None };
                Content::merged(self.record_id(index), given(index), halves)?.map(Cow::Owned)
            };
            let state = match content {
                None if erased.contains(&index) => RecordState::Erased,
                None => RecordState::Unstored,
                Some(_) if given(index).is_some() => RecordState::Kept,
                Some(_) => RecordState::Unanswered,
            };
            rows.push(NewRow { index, in_call, state, content });
        }
        Ok(rows)
    }

    fn imported_row<'a>(&self, new: &'a NewRecords, index: u32) -> NewRow<'a> {
        let content = new.contents.get(&index).and_then(Option::as_ref).map(Cow::Borrowed);
        let state = if content.is_some() { RecordState::Kept } else { RecordState::Erased };
        NewRow { index, in_call: (self.first_input, index.into()), state, content }
    }

    fn insert(&self, sql: &mut Sql, shared: &Shared, rows: &[NewRow<'_>]) -> Result<()> {
        for chunk in rows.chunks(CHUNK_RECORDS) {
            let mut private = NewPrivateRows::new(sql)?;
            let mut values = Vec::with_capacity(chunk.len());
            for NewRow { index, in_call: (call, position), state, content } in chunk {
                let content = content.as_deref();
                let reference = content.and_then(|it| it.reference.as_deref());
                let decision = content.and_then(|it| it.decision.as_deref());
                let body = content
                    .map(|it| private.add_record(reference, decision, Some(it.body.clone())));
                values.push([
                    (shared.first_record + u64::from(*index)).into(),
                    self.id.into(),
                    shared.time.into(),
                    shared.model.into(),
                    state.code().into(),
                    (*call).into(),
                    (*position).into(),
                    reference.map(|it| sql.case_hash(it)).transpose()?.into(),
                    decision.map(|it| sql.keyed_hash(it.as_bytes())).transpose()?.into(),
                    content.is_some_and(|it| it.is_error).into(),
                    body.into(),
                    content.map_or(0, |it| it.bytes).into(),
                ]);
            }
            private.append(sql)?;
            sql.insert(
                "records (id, job, time_ms, model, state, call, position, reference_hash, decision_hash,
                          is_error, body, body_bytes)",
                &values,
            )?;
        }
        Ok(())
    }

    fn store_leaves(&self, sql: &mut Sql, hashes: Vec<u8>) -> Result<()> {
        let text = "INSERT INTO leaves (job, hashes) VALUES (?, ?)
                    ON CONFLICT (job) DO UPDATE SET hashes = excluded.hashes";
        sql.execute(text, &[self.id.into(), hashes.into()]).map(drop)
    }

    fn has_passed(&self, sql: &mut Sql, end: Option<TimeMs>) -> Result<bool> {
        let Some(end) = end else { return Ok(false) };
        Ok(end <= Clocks::of_account(sql, self.account, palisade_clock::wall())?.earlier())
    }

    const fn record_id(&self, index: u32) -> RecordId {
        RecordId { job: self.job, index }
    }
}

impl NewRow<'_> {
    fn expire(&mut self) {
        self.content = None;
        if self.state != RecordState::Erased {
            self.state = RecordState::Expired;
        }
    }
}

/// For each request of an open job its call and its position there. An order without claims counts as one call.
pub(crate) fn positions_in_calls(sql: &mut Sql, job_row: u64) -> Result<Vec<(u64, u64)>> {
    let text = "SELECT first_input, positions FROM jobs WHERE id = ? AND positions IS NOT NULL";
    let Some(row) = sql.query_one(text, &[job_row.into()])? else { return Ok(Vec::new()) };
    let order: u64 = row.get("first_input")?;
    let positions: Vec<u8> = row.get("positions")?;
    let positions = positions.as_chunks().0.iter().copied().map(u64::from_be_bytes);
    let mut in_calls: Vec<_> = positions.map(|position| (order, position)).collect();
    for claim in calls::claims_of_jobs(sql, [job_row])? {
        let claimed = in_calls.get_mut(claim.indices);
        let claimed = claimed.ok_or_else(|| damaged("a claim is outside its job"))?;
        for (position, in_call) in (claim.position as u64..).zip(claimed) {
            *in_call = (claim.call, position);
        }
    }
    Ok(in_calls)
}

/// The first id that no job has reserved. The newest job may lack its last records.
fn next_record(sql: &mut Sql) -> Result<u64> {
    let text = "SELECT first_record + record_count AS next FROM jobs
                WHERE id = (SELECT job FROM records ORDER BY id DESC LIMIT 1)";
    sql.query_one(text, &[])?.map_or(Ok(1), |row| row.get("next"))
}

/// The id in `models` of a root with the names that the proof has for it.
fn model_row(sql: &mut Sql, root: Digest, proof: Option<&Proof>) -> Result<u64> {
    // The model's author chooses the name, and a text in PostgreSQL cannot contain a zero byte.
    let name = proof.and_then(Proof::model).map(|summary| summary.name.replace('\0', ""));
    let listing = proof.and_then(|it| Some(it.statement().listing.as_ref()?.name.to_string()));
    let values: [SqlValue; 3] =
        [root.into(), name.unwrap_or_default().into(), listing.unwrap_or_default().into()];
    let text = "SELECT id FROM models WHERE root = ? AND name = ? AND listing = ?";
    if let Some(row) = sql.query_one(text, &values)? {
        return row.get("id");
    }
    let id = sql.next_id("models")?;
    let [root, name, listing] = values;
    sql.insert("models (id, root, name, listing)", &[[id.into(), root, name, listing]])?;
    Ok(id)
}
