//! Erasure, which leaves a record whose proof has neither half, so that an audit can count it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::Digest;

use crate::access_log::{self, AccessAction, Principal};
use crate::search::{self, Cursor, RecordRow, SortOrder};
use crate::sql::Sql;
use crate::{Database, Filter, RecordState, Result, calls, jobs, private};

/// How long an erasure waits for open jobs by default.
const OPEN_JOB_WAIT: Duration = Duration::from_secs(10);
/// The most records and bytes in one transaction, so that it fits into the reserve of a full disk, and
/// payments need not wait long.
pub(crate) const BATCH_RECORDS: usize = 500;
pub(crate) const BATCH_BYTES: usize = 4 << 20;

impl Database {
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
        let mut erased = self.erase_open(filter, by, wait)?;
        self.announce_erasure(filter)?;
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

    /// Checks that a filter with a local name of a model misses nothing. `nameless` are the imports of which
    /// nobody knows the name, so any of them may have had this one.
    ///
    /// # Errors
    /// `usage` if one of them has stored records that match in all else.
    pub fn require_no_nameless_match(&self, filter: &Filter, nameless: &[Digest]) -> Result<()> {
        let (Some(name), false) = (&filter.model, filter.model_roots.is_empty()) else {
            return Ok(());
        };
        let included = self.read(|sql| filter.models(sql))?.unwrap_or_default();
        for root in nameless.iter().filter(|root| included.iter().all(|(_, it)| it != *root)) {
            let model = Some(root.to_string());
            let count = self.count(&Filter { model, model_roots: Vec::new(), ..filter.clone() })?;
            if count > 0 {
                let text = format!(
                    "the import {root} has lost its name, which may have been {name}, and {count} of its \
                     records match in all else"
                );
                return Err(Problem::new(ErrorCode::Usage, text).hint(format!(
                    "If it was, palisade decisions erase takes that root as --model. Otherwise name \
                     each model by its root, or delete that import with palisade model remove --local {root}."
                )));
            }
        }
        Ok(())
    }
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
    let rows = Vec::from_iter(found.iter().map(|one| one.row));
    Ok(Some((erase_rows(sql, &rows, by)?, last)))
}

/// Erases the records with these ids and all other attempts at their requests, and logs that. Returns how many
/// of them were stored.
pub(crate) fn erase_rows(sql: &mut Sql, rows: &[u64], by: &Principal) -> Result<u64> {
    // Another attempt at a request has the same text, but may not match the filter: it can have another
    // time, id or decision.
    let text = "SELECT other.id FROM records
                LEFT JOIN records AS other ON other.call = records.call AND other.position = records.position
                WHERE records.id IN (?*)";
    let attempts = sql.query_in(text, rows.iter().copied())?;
    let attempts: BTreeSet<u64> =
        attempts.iter().map(|row| row.get("id")).collect::<Result<_>>()?;
    let mut attempts = search::by_rows(sql, &Vec::from_iter(attempts))?;
    // Records that are not stored are included, because their calls and jobs may still have salts and
    // secrets. Only the stored ones are counted and logged.
    remove(sql, &attempts, RecordState::Erased)?;
    attempts.retain(|one| one.record.state.is_stored());
    let ids: Vec<_> = attempts.iter().map(|one| one.record.id).collect();
    if !ids.is_empty() {
        access_log::append(sql, by, AccessAction::Erase, &ids)?;
    }
    Ok(ids.len() as u64)
}

/// Removes all that is private about records, their calls and their jobs. Those that were stored get `state`.
pub(crate) fn remove(sql: &mut Sql, records: &[RecordRow], state: RecordState) -> Result<()> {
    private::wipe(sql, records.iter().filter_map(|found| found.body))?;
    // The request of an unstored record may be in a gateway's memory or in a file. The state tells them both
    // that it must not come back.
    let changed = records.iter().filter(|found| match found.record.state {
        RecordState::Unstored => state == RecordState::Erased,
        other => other.is_stored(),
    });
    let text = format!(
        "UPDATE records SET state = {}, reference_hash = NULL, decision_hash = NULL, is_error = 0,
            body = NULL, body_bytes = 0
         WHERE id IN (?*)",
        state.code()
    );
    sql.query_in(&text, changed.map(|found| found.row))?;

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
