//! Erasure and expiry. Both leave a record whose proof has neither half, so that an audit can count it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_protocol::digest::{ChainId, Digest, JobId};
use palisade_protocol::job_files::decode_input;
use palisade_protocol::units::TimeMs;

use crate::access_log::{self, AccessAction, Principal};
use crate::filter::matching_models;
use crate::record::reference_of;
use crate::search::{self, Cursor, RecordRow, SortOrder};
use crate::sql::{Sql, SqlRow};
use crate::{DAY_MS, Database, Filter, RecordState, Result, calls, jobs, private};

/// The most records and bytes in one transaction, so that it fits into the reserve of a full disk, and
/// payments need not wait long.
const BATCH_RECORDS: usize = 500;
const BATCH_BYTES: usize = 4 << 20;
/// How long an erasure waits for open jobs by default, and how often it looks at them.
const OPEN_JOB_WAIT: Duration = Duration::from_secs(10);
const OPEN_JOB_POLL: Duration = Duration::from_millis(50);
/// The age at which an open job is not waited for any more. It may stay open for ever.
const ABANDONED_AGE: TimeMs = TimeMs(DAY_MS);
/// The most jobs whose records one transaction of an expiry looks at.
const BATCH_JOBS: usize = 100;

/// An open job that may have a request which an erasure is to remove.
struct CandidateJob {
    row: u64,
    job: JobId,
    first_job: JobId,
    input: u64,
    /// Whether it was rejected, or is older than [`ABANDONED_AGE`].
    is_abandoned: bool,
}

/// A request that has no record yet, because its job is open.
pub struct OpenCase {
    pub job: JobId,
    pub chain: ChainId,
    pub reference: String,
}

/// Omits the reference, which is private.
impl fmt::Debug for OpenCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenCase").field("job", &self.job).finish_non_exhaustive()
    }
}

impl Database {
    /// For each open job that was not rejected, its first request with one of these references. The input
    /// of each open job is read once, however many references there are.
    pub fn open_cases(&self, references: &BTreeSet<&str>) -> Result<Vec<OpenCase>> {
        self.read(|sql| {
            let mut cases = Vec::new();
            for open in open_jobs(sql)?.iter().filter(|open| !open.is_rejected) {
                if let Some(reference) = find_reference(sql, open, |it| references.contains(it))? {
                    cases.push(OpenCase { job: open.candidate.job, chain: open.chain, reference });
                }
            }
            Ok(cases)
        })
    }

    /// As [`Self::erase_within`], which waits for ten seconds.
    pub fn erase(&self, filter: &Filter, by: &Principal) -> Result<u64> {
        self.erase_within(filter, by, OPEN_JOB_WAIT)
    }

    /// Removes request, response, reference, decision and salts of the matching records, and of all other
    /// attempts at the same requests. Returns how many records it has changed. Each transaction has its
    /// entry in the access log, and after an error the erasure can be repeated.
    ///
    /// # Errors
    /// `usage` for an empty filter. `records.job_open` if a job that may have a matching request has not
    /// ended within `wait`; nothing is erased then.
    pub fn erase_within(&self, filter: &Filter, by: &Principal, wait: Duration) -> Result<u64> {
        // An empty filter matches every record.
        if filter.is_empty() {
            return Err(Problem::new(ErrorCode::Usage, "an erasure needs a case, period or model")
                .hint("palisade decisions erase --help"));
        }
        // An open job would write its records after the erasure, and so bring the data back.
        let abandoned = self.wait_for_open_jobs(filter, wait)?;
        // A job without an end has no decision.
        if !abandoned.is_empty() && filter.decision.is_none() {
            self.write_with_reserve(|sql| erase_inputs(sql, &abandoned, by))?;
        }
        let mut erased = 0;
        let mut after = None;
        while let Some((count, last)) =
            self.write_with_reserve(|sql| erase_batch(sql, filter, after, by))?
        {
            erased += count;
            after = Some(last);
        }
        // SQLite's files still have the pages as they were. This runs even if nothing has changed, because
        // an earlier erasure may have failed here.
        self.remove_old_pages()?;
        Ok(erased)
    }

    /// Removes what [`Self::erase`] would from the records whose retention has ended by `now`, and forgets
    /// old calls. Returns the number of those records. It only reads if nothing is due.
    pub fn expire(&self, now: TimeMs) -> Result<u64> {
        self.expire_calls(now)?;
        self.forget_closed_jobs()?;
        let mut expired = 0;
        while !self.read(|sql| due_jobs(sql, now))?.is_empty() {
            expired += self.write_with_reserve(|sql| expire_batch(sql, now))?;
        }
        if expired > 0 {
            self.remove_old_pages()?;
            tracing::info!(records = expired, "records have reached the end of their retention");
        }
        Ok(expired)
    }

    /// Waits for the orders that are open now, and not for later ones, which might never cease. Returns
    /// the matching jobs that are abandoned.
    fn wait_for_open_jobs(&self, filter: &Filter, wait: Duration) -> Result<Vec<CandidateJob>> {
        let deadline = Deadline::after(wait);
        let mut candidates = self.read(|sql| find_candidates(sql, filter))?;
        let orders: BTreeSet<JobId> =
            candidates.iter().map(|candidate| candidate.first_job).collect();
        while let Some(open) = candidates.iter().find(|candidate| !candidate.is_abandoned) {
            if deadline.passed() {
                let job = open.job;
                let text = format!("job {job} may have a matching request; nothing was erased");
                return Err(Problem::new(ErrorCode::RecordsJobOpen, text));
            }
            std::thread::sleep(OPEN_JOB_POLL);
            candidates = self.read(open_jobs)?.into_iter().map(|open| open.candidate).collect();
            // A resubmission has the same requests under another job id, so the whole order is waited for.
            candidates.retain(|candidate| orders.contains(&candidate.first_job));
        }
        Ok(candidates)
    }
}

/// What a filter can know about an open job.
struct OpenJobRow {
    candidate: CandidateJob,
    chain: ChainId,
    model: Digest,
    opened: TimeMs,
    first_input: u64,
    is_rejected: bool,
}

fn open_jobs(sql: &mut Sql) -> Result<Vec<OpenJobRow>> {
    let text = "SELECT jobs.id, job, first_job, input, is_rejected, chain, model_root, opened_ms, first_input
                FROM jobs LEFT JOIN accounts ON accounts.id = jobs.account
                WHERE cost IS NULL AND is_stored = 1";
    let now = palisade_clock::wall();
    let read = |row: &SqlRow| {
        let opened: TimeMs = row.get(7)?;
        let is_rejected: bool = row.get(4)?;
        let candidate = CandidateJob {
            row: row.get(0)?,
            job: row.get(1)?,
            first_job: row.get(2)?,
            input: row.get(3)?,
            is_abandoned: is_rejected || opened.saturating_add(ABANDONED_AGE) < now,
        };
        let first_input = row.get(8)?;
        Ok(OpenJobRow {
            candidate,
            chain: row.get(5)?,
            model: row.get(6)?,
            opened,
            first_input,
            is_rejected,
        })
    };
    sql.query(text, &[])?.iter().map(read).collect()
}

fn find_candidates(sql: &mut Sql, filter: &Filter) -> Result<Vec<CandidateJob>> {
    let mut candidates = Vec::new();
    for open in open_jobs(sql)? {
        // An abandoned job counts for the time at which it was signed. Any other may still be decided.
        let latest = if open.candidate.is_abandoned { open.opened } else { TimeMs::MAX };
        let may_match = filter.chain.is_none_or(|chain| chain == open.chain)
            && filter.from.is_none_or(|from| from <= latest)
            && filter.until.is_none_or(|until| open.opened < until)
            && may_have_id(sql, filter, &open)?
            && may_have_model(sql, filter, &open)?
            && has_reference(sql, filter, &open)?;
        if may_match {
            candidates.push(open.candidate);
        }
    }
    Ok(candidates)
}

/// Whether the job is the filter's, or a further attempt at the same call.
fn may_have_id(sql: &mut Sql, filter: &Filter, open: &OpenJobRow) -> Result<bool> {
    let Some(job) = filter.id.map(|id| id.job).or(filter.job) else { return Ok(true) };
    if job == open.candidate.job {
        return Ok(true);
    }
    let claims = calls::claims_of_jobs(sql, [open.candidate.row])?;
    let own_calls: BTreeSet<_> =
        claims.iter().map(|it| it.call).chain([open.first_input]).collect();
    let records = search::page(sql, filter, SortOrder::OldestFirst, None, usize::MAX)?;
    Ok(records.iter().any(|found| own_calls.contains(&found.call)))
}

fn may_have_model(sql: &mut Sql, filter: &Filter, open: &OpenJobRow) -> Result<bool> {
    let Some(model) = &filter.model else { return Ok(true) };
    if let Ok(root) = model.parse::<Digest>() {
        return Ok(root == open.model);
    }
    // The names of a model are known once one of its jobs has ended. Until then a job is waited for,
    // but its input is not given up on a guess.
    let is_unnamed = matching_models(sql, &open.model.to_string())?.is_empty();
    let is_named = matching_models(sql, model)?.iter().any(|(_, root)| *root == open.model);
    Ok(is_named || (is_unnamed && !open.candidate.is_abandoned))
}

fn has_reference(sql: &mut Sql, filter: &Filter, open: &OpenJobRow) -> Result<bool> {
    let Some(wanted) = &filter.reference else { return Ok(true) };
    Ok(find_reference(sql, open, |reference| reference == wanted)?.is_some())
}

fn find_reference(
    sql: &mut Sql,
    open: &OpenJobRow,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Option<String>> {
    let row =
        sql.query_one("SELECT value FROM private WHERE id = ?", &[open.candidate.input.into()])?;
    let input: Option<Vec<u8>> = row.map(|row| row.get(0)).transpose()?.flatten();
    // Without an input, the job was closed just now, and has records.
    let Some(input) = input else { return Ok(None) };
    let requests = decode_input(&input).map_err(|_| crate::damaged("an input is unreadable"))?;
    Ok(requests.iter().filter_map(|request| reference_of(request.bytes)).find(|it| is_wanted(it)))
}

/// Should one of these jobs run after all, it is recorded as if its sender had not wanted it stored.
fn erase_inputs(sql: &mut Sql, abandoned: &[CandidateJob], by: &Principal) -> Result<()> {
    let rows = || abandoned.iter().map(|candidate| candidate.row);
    private::wipe(sql, abandoned.iter().map(|candidate| candidate.input))?;
    jobs::wipe_secrets(sql, rows())?;
    let claims = calls::claims_of_jobs(sql, rows())?;
    calls::wipe(sql, &claims.iter().map(|claim| claim.call).collect::<Vec<_>>())?;
    let text = "UPDATE jobs SET is_stored = 0 WHERE cost IS NULL AND input IN (?*)";
    sql.query_in(text, abandoned.iter().map(|candidate| candidate.input))?;
    let ids = abandoned.iter().map(|candidate| crate::RecordId { job: candidate.job, index: 0 });
    access_log::append(sql, by, AccessAction::Erase, &ids.collect::<Vec<_>>())
}

/// Returns the number of erased records and where to go on, or `None` at the end.
fn erase_batch(
    sql: &mut Sql,
    filter: &Filter,
    after: Option<Cursor>,
    by: &Principal,
) -> Result<Option<(u64, Cursor)>> {
    let mut found = search::page(sql, filter, SortOrder::OldestFirst, after, BATCH_RECORDS)?;
    found.truncate(search::count_within(&found, BATCH_BYTES));
    let Some(last) = found.last().map(RecordRow::cursor) else { return Ok(None) };
    // Another attempt at a request has the same text, but may not match the filter: it can have another
    // time, id or decision.
    let text = "SELECT other.id FROM records
                LEFT JOIN records AS other ON other.call = records.call AND other.position = records.position
                WHERE records.id IN (?*)";
    let attempts = sql.query_in(text, found.iter().map(|one| one.row))?;
    let attempts: BTreeSet<u64> = attempts.iter().map(|row| row.get(0)).collect::<Result<_>>()?;
    let mut attempts = search::by_rows(sql, &Vec::from_iter(attempts))?;
    // Records that are not kept are included, because their calls and jobs may still have salts and
    // secrets. Only the kept ones are counted and logged.
    remove(sql, &attempts, RecordState::Erased)?;
    attempts.retain(|one| one.record.state == RecordState::Kept);
    let ids: Vec<_> = attempts.iter().map(|one| one.record.id).collect();
    if !ids.is_empty() {
        access_log::append(sql, by, AccessAction::Erase, &ids)?;
    }
    Ok(Some((ids.len() as u64, last)))
}

/// The ids, first records and numbers of records of some jobs whose retention has ended.
fn due_jobs(sql: &mut Sql, now: TimeMs) -> Result<Vec<SqlRow>> {
    let text = format!(
        "SELECT id, first_record, record_count FROM jobs WHERE due_ms <= ? LIMIT {BATCH_JOBS}"
    );
    sql.query(&text, &[now.into()])
}

fn expire_batch(sql: &mut Sql, now: TimeMs) -> Result<u64> {
    let mut rows = Vec::new();
    let mut finished = Vec::new();
    for job in due_jobs(sql, now)? {
        let first: u64 = job.get(1)?;
        let end = first + job.get::<u64>(2)?;
        let text = "SELECT id FROM records WHERE id >= ? AND id < ? AND state = ?";
        let kept = sql.query(text, &[first.into(), end.into(), RecordState::Kept.code().into()])?;
        // A job stays due until a pass finds none of its records kept, so one that spans several
        // transactions is not forgotten.
        if kept.is_empty() {
            finished.push(job.get::<u64>(0)?);
        }
        for row in kept.iter().take(BATCH_RECORDS - rows.len()) {
            rows.push(row.get(0)?);
        }
        if rows.len() == BATCH_RECORDS {
            break;
        }
    }
    sql.query_in("UPDATE jobs SET due_ms = NULL WHERE id IN (?*)", finished)?;
    let mut records = search::by_rows(sql, &rows)?;
    records.truncate(search::count_within(&records, BATCH_BYTES));
    remove(sql, &records, RecordState::Expired)?;
    Ok(records.len() as u64)
}

/// Removes all that is private about records, their calls and their jobs. Those that were kept get `state`.
fn remove(sql: &mut Sql, records: &[RecordRow], state: RecordState) -> Result<()> {
    private::wipe(sql, records.iter().filter_map(|found| found.body))?;
    let kept = records.iter().filter(|found| found.record.state == RecordState::Kept);
    let text = format!(
        "UPDATE records SET state = {}, reference_hash = NULL, decision_hash = NULL, is_error = 0,
            body = NULL
         WHERE id IN (?*)",
        state.code()
    );
    sql.query_in(&text, kept.map(|found| found.row))?;

    let mut indices: BTreeMap<u64, BTreeSet<usize>> = BTreeMap::new();
    for found in records {
        indices.entry(found.job_row).or_default().insert(found.record.id.index as usize);
    }
    // With the secret of a job, the public root of its input could confirm a guess at the requests.
    jobs::wipe_secrets(sql, indices.keys().copied())?;
    let mut claims = calls::claims_of_jobs(sql, indices.keys().copied())?;
    // A shared job also serves other calls, whose retries must still find their answers.
    claims.retain(|claim| indices[&claim.job_row].range(claim.indices.clone()).next().is_some());
    calls::wipe(sql, &claims.iter().map(|claim| claim.call).collect::<Vec<_>>())
}
