//! What an erasure does about requests that have no record yet, because their job is open.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_proof::CaseName;
use palisade_protocol::digest::{ChainId, Digest, JobId};
use palisade_protocol::units::TimeMs;

use crate::access_log::{self, AccessAction, Principal};
use crate::filter::matching_models;
use crate::open_input::{OpenInput, OpenRequest};
use crate::record::reference_of;
use crate::search::{self, SortOrder};
use crate::sql::{Sql, SqlRow};
use crate::{DAY_MS, Database, Filter, RecordId, Result, calls, erasure, jobs, writer};

const OPEN_JOB_POLL: Duration = Duration::from_millis(50);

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

/// An open job whose input is stored.
struct OpenJobRow {
    row: u64,
    job: JobId,
    first_job: JobId,
    chain: ChainId,
    model: Digest,
    opened: TimeMs,
    is_rejected: bool,
    /// Whether it is not waited for, because it may stay open for ever.
    is_abandoned: bool,
}

impl Database {
    /// For each open job that was not rejected, its first request for one of these cases. The input of each
    /// open job is read once, however many references there are.
    pub fn open_cases(&self, references: &BTreeSet<&str>) -> Result<Vec<OpenCase>> {
        let names: BTreeSet<_> = references.iter().copied().map(CaseName::of).collect();
        self.read(|sql| {
            let mut cases = Vec::new();
            for open in open_jobs(sql)?.iter().filter(|open| !open.is_rejected) {
                // Without an input, the job was closed just now, and has records.
                let Some(input) = OpenInput::load(sql, open.row)? else { continue };
                let requests = input.requests()?;
                let mut found = requests.iter().filter_map(|one| reference_of(one.record.bytes));
                if let Some(reference) = found.find(|it| names.contains(&CaseName::of(it))) {
                    cases.push(OpenCase { job: open.job, chain: open.chain, reference });
                }
            }
            Ok(cases)
        })
    }

    /// The requests in open jobs that an erasure with this filter would remove, or wait for.
    pub fn open_requests(&self, filter: &Filter) -> Result<Vec<RecordId>> {
        let mut ids = Vec::new();
        for (open, indices) in self.read(|sql| find_candidates(sql, filter))? {
            ids.extend(indices.into_iter().map(|index| RecordId { job: open.job, index }));
        }
        Ok(ids)
    }

    /// Waits for the open jobs that may have a matching request, and erases such requests from the abandoned
    /// ones. Their other requests stay. Returns how many requests and records it has erased.
    pub(crate) fn erase_open(
        &self,
        filter: &Filter,
        by: &Principal,
        wait: Duration,
    ) -> Result<u64> {
        let abandoned = self.wait_for_open_jobs(filter, wait)?;
        // A job without an end has no decision.
        if filter.decision.is_some() {
            return Ok(0);
        }
        let mut erased = 0;
        for open in &abandoned {
            erased += self.write_with_reserve(|sql| erase_requests(sql, filter, open, by))?;
        }
        Ok(erased)
    }

    /// Waits for the orders that are open now, and not for later ones, which might never cease. Returns
    /// their jobs that are abandoned.
    fn wait_for_open_jobs(&self, filter: &Filter, wait: Duration) -> Result<Vec<OpenJobRow>> {
        let deadline = Deadline::after(wait);
        let candidates = self.read(|sql| find_candidates(sql, filter))?;
        let mut jobs = Vec::from_iter(candidates.into_iter().map(|(open, _)| open));
        let orders: BTreeSet<JobId> = jobs.iter().map(|open| open.first_job).collect();
        while let Some(open) = jobs.iter().find(|open| !open.is_abandoned) {
            if deadline.passed() {
                let job = open.job;
                let text = format!("job {job} may have a matching request; nothing was erased");
                return Err(Problem::new(ErrorCode::RecordsJobOpen, text));
            }
            std::thread::sleep(OPEN_JOB_POLL);
            jobs = self.read(open_jobs)?;
            // A resubmission has the same requests under another job id, so the whole order is waited for.
            jobs.retain(|open| orders.contains(&open.first_job));
        }
        Ok(jobs)
    }
}

fn open_jobs(sql: &mut Sql) -> Result<Vec<OpenJobRow>> {
    let text = "SELECT jobs.id, job, first_job, chain, model_root, opened_ms, is_rejected
                FROM jobs LEFT JOIN accounts ON accounts.id = jobs.account
                WHERE cost IS NULL AND is_stored = 1";
    // This is the host's time, because an erasure must be possible when the chain is silent. If it is wrong,
    // the job is still collected, and its erased requests stay erased.
    let now = palisade_clock::wall();
    let read = |row: &SqlRow| {
        let opened: TimeMs = row.get("opened_ms")?;
        let is_rejected: bool = row.get("is_rejected")?;
        Ok(OpenJobRow {
            row: row.get("id")?,
            job: row.get("job")?,
            first_job: row.get("first_job")?,
            chain: row.get("chain")?,
            model: row.get("model_root")?,
            opened,
            is_rejected,
            is_abandoned: is_rejected || opened.0.abs_diff(now.0) > DAY_MS,
        })
    };
    sql.query(text, &[])?.iter().map(read).collect()
}

/// The open jobs that may have matching requests, with the indices of those.
fn find_candidates(sql: &mut Sql, filter: &Filter) -> Result<Vec<(OpenJobRow, BTreeSet<u32>)>> {
    let mut candidates = Vec::new();
    for open in open_jobs(sql)? {
        if let Some((_, indices)) = matching_requests(sql, filter, &open)? {
            candidates.push((open, indices));
        }
    }
    Ok(candidates)
}

/// The input of a job and the indices of its matching requests; `None` if there are none, or it is closed.
fn matching_requests(
    sql: &mut Sql,
    filter: &Filter,
    open: &OpenJobRow,
) -> Result<Option<(OpenInput, BTreeSet<u32>)>> {
    // An abandoned job counts for the time at which it was signed. Any other may still be decided.
    let latest = if open.is_abandoned { open.opened } else { TimeMs::MAX };
    let may_match = filter.chain.is_none_or(|chain| chain == open.chain)
        && filter.from.is_none_or(|from| from <= latest)
        && filter.until.is_none_or(|until| open.opened < until)
        && may_have_model(sql, filter, open)?;
    let input = if may_match { OpenInput::load(sql, open.row)? } else { None };
    let Some(input) = input.filter(|input| input.job() == open.job) else { return Ok(None) };
    let by_id = indices_by_id(sql, filter, open)?;
    let matches = |request: &OpenRequest<'_>| {
        let has_case =
            || reference_of(request.record.bytes).is_some_and(|it| filter.is_reference(&it));
        by_id.as_ref().is_none_or(|indices| indices.contains(&request.index))
            && (filter.reference.is_none() || has_case())
    };
    let indices: BTreeSet<u32> =
        input.requests()?.into_iter().filter(matches).map(|request| request.index).collect();
    Ok((!indices.is_empty()).then_some((input, indices)))
}

/// The requests that the filter's id or job selects, as such or as further attempts; `None` stands for all.
fn indices_by_id(
    sql: &mut Sql,
    filter: &Filter,
    open: &OpenJobRow,
) -> Result<Option<BTreeSet<u32>>> {
    let Some(job) = filter.id.map(|id| id.job).or(filter.job) else { return Ok(None) };
    if job == open.job {
        return Ok(filter.id.map(|id| BTreeSet::from([id.index])));
    }
    let records = search::page(sql, filter, SortOrder::OldestFirst, None, usize::MAX)?;
    let text = "SELECT call, position FROM records WHERE id IN (?*)";
    let mut selected: BTreeSet<(u64, u64)> = BTreeSet::new();
    for row in sql.query_in(text, records.iter().map(|found| found.row))? {
        selected.insert((row.get("call")?, row.get("position")?));
    }
    let in_calls = (0..).zip(writer::positions_in_calls(sql, open.row)?);
    Ok(Some(in_calls.filter(|(_, it)| selected.contains(it)).map(|(index, _)| index).collect()))
}

fn may_have_model(sql: &mut Sql, filter: &Filter, open: &OpenJobRow) -> Result<bool> {
    let Some(model) = &filter.model else { return Ok(true) };
    if filter.model_roots.contains(&open.model) {
        return Ok(true);
    }
    if let Ok(root) = model.parse::<Digest>() {
        return Ok(root == open.model);
    }
    // The names of a model are known once one of its jobs has ended. Until then a job is waited for,
    // but its requests are not erased on a guess.
    let is_unnamed = matching_models(sql, &open.model.to_string(), &[])?.is_empty();
    let is_named = matching_models(sql, model, &[])?.iter().any(|(_, root)| *root == open.model);
    Ok(is_named || (is_unnamed && !open.is_abandoned))
}

/// The job stays open. If it is closed later, these requests get erased records.
fn erase_requests(
    sql: &mut Sql,
    filter: &Filter,
    open: &OpenJobRow,
    by: &Principal,
) -> Result<u64> {
    // They are selected again, as the only writer. If the job was closed meanwhile, its records are erased next.
    let Some((input, indices)) = matching_requests(sql, filter, open)? else { return Ok(0) };
    let in_calls = (0..).zip(writer::positions_in_calls(sql, open.row)?);
    let mut attempts = Vec::new();
    for (_, (call, position)) in in_calls.filter(|(index, _)| indices.contains(index)) {
        let text = "SELECT id FROM records WHERE call = ? AND position = ?";
        for row in sql.query(text, &[call.into(), position.into()])? {
            attempts.push(row.get("id")?);
        }
    }
    input.erase(sql, &indices)?;
    jobs::wipe_secrets(sql, [open.row])?;
    let mut claims = calls::claims_of_jobs(sql, [open.row])?;
    // A shared job also serves other calls, whose retries must still find it.
    claims.retain(|claim| indices.iter().any(|index| claim.indices.contains(&(*index as usize))));
    calls::wipe(sql, &Vec::from_iter(claims.iter().map(|claim| claim.call)))?;
    let ids = Vec::from_iter(indices.iter().map(|index| RecordId { job: open.job, index: *index }));
    access_log::append(sql, by, AccessAction::Erase, &ids)?;
    Ok(ids.len() as u64 + erasure::erase_rows(sql, &attempts, by)?)
}
