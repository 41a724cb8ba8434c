//! Removes the records whose retention has ended.

use palisade_protocol::units::TimeMs;

use crate::erasure::{BATCH_BYTES, BATCH_RECORDS, remove};
use crate::sql::{Sql, SqlRow};
use crate::{Database, RecordState, Result, search};

/// The most jobs whose records one transaction of an expiry looks at.
const BATCH_JOBS: usize = 100;

impl Database {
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
