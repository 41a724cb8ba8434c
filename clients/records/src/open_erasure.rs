//! What an erasure does about requests that have no record yet, because their job is open.

use std::collections::BTreeSet;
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
use crate::search::{self, SortOrder};
use crate::sql::{Sql, SqlRow};
use crate::{DAY_MS, Database, Filter, Result, calls, jobs, private};

const OPEN_JOB_POLL: Duration = Duration::from_millis(50);
/// The age at which an open job is not waited for any more. It may stay open for ever.
const ABANDONED_AGE: TimeMs = TimeMs(DAY_MS);

/// An open job that may have a request which an erasure is to remove.
pub(crate) struct CandidateJob {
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

    /// Waits for the orders that are open now, and not for later ones, which might never cease. Returns
    /// the matching jobs that are abandoned.
    pub(crate) fn wait_for_open_jobs(
        &self,
        filter: &Filter,
        wait: Duration,
    ) -> Result<Vec<CandidateJob>> {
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
pub(crate) fn erase_inputs(
    sql: &mut Sql,
    abandoned: &[CandidateJob],
    by: &Principal,
) -> Result<()> {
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
