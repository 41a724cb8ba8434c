//! Removes the records, calls and addresses whose period has ended.

use palisade_protocol::digest::ChainId;
use palisade_protocol::units::TimeMs;

use crate::access_log::{self, AccessAction, Principal};
use crate::chain_time::{Clocks, OF_CHAIN};
use crate::erasure::{BATCH_BYTES, BATCH_RECORDS, remove};
use crate::sql::{Sql, SqlRow};
use crate::{Database, RecordState, Result, search};

/// The most jobs whose records one transaction of an expiry looks at.
const BATCH_JOBS: usize = 100;
/// Who the access log names for an expiry that nobody has asked for. No token has a colon in its name.
const AUTOMATIC: &str = "system:retention";

/// How much an expiry has removed, or would remove.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExpiryCounts {
    pub records: u64,
    /// Calls of a gateway, with their idempotency keys.
    pub calls: u64,
    /// Addresses in the access log.
    pub addresses: u64,
}

impl ExpiryCounts {
    #[must_use]
    pub fn is_zero(&self) -> bool {
        *self == Self::default()
    }
}

impl Database {
    /// Removes what [`Self::erase`] would from the records whose retention has ended, and logs them. It also
    /// forgets old calls and addresses. It only reads if nothing is due.
    ///
    /// `host` is the time by this host's clock. A period has ended only if the
    /// [proven time](Self::advance_chain_time) of its own chain says so too, or for an address that of any.
    pub fn expire(&self, host: TimeMs) -> Result<ExpiryCounts> {
        self.forget_closed_jobs()?;
        let by = Principal { name: AUTOMATIC.to_owned(), address: None };
        self.expire_by(host, Clocks::earlier, &by)
    }

    /// `present` chooses the time up to which periods have ended.
    pub(crate) fn expire_by(
        &self,
        host: TimeMs,
        present: fn(Clocks) -> TimeMs,
        by: &Principal,
    ) -> Result<ExpiryCounts> {
        let mut expired = ExpiryCounts::default();
        for (chain, clocks) in self.read(|sql| Clocks::of_each_chain(sql, host))? {
            self.redate_calls(chain, clocks)?;
            self.redate_spending(chain, clocks)?;
            expired.calls += self.expire_calls(chain, present(clocks))?;
            expired.records += self.expire_records(chain, present(clocks), by)?;
        }
        let clocks = self.read(|sql| Clocks::of_any_chain(sql, host))?;
        self.redate_addresses(clocks)?;
        expired.addresses = self.expire_addresses(present(clocks))?;
        self.expire_notices(present(clocks))?;
        if expired.calls > 0 {
            // A busy gateway forgets some every few seconds.
            tracing::debug!(calls = expired.calls, "calls have expired");
        }
        if expired.addresses > 0 {
            tracing::info!(
                addresses = expired.addresses,
                "addresses in the access log have expired"
            );
        }
        if expired.records > 0 {
            self.remove_old_pages()?;
        } else if !expired.is_zero() {
            self.remove_old_pages_unless_busy()?;
        }
        Ok(expired)
    }

    fn expire_records(&self, chain: ChainId, now: TimeMs, by: &Principal) -> Result<u64> {
        let mut records = 0;
        while !self.read(|sql| due_jobs(sql, chain, now))?.is_empty() {
            records += self.write_with_reserve(|sql| expire_batch(sql, chain, now, by))?;
        }
        if records > 0 {
            let as_of = palisade_clock::timestamp::rfc3339(now.0 / 1_000);
            tracing::info!(records, %chain, %as_of, "records have reached the end of their retention");
        }
        Ok(records)
    }
}

/// The number of a chain's records that still have their request, although their retention ends by `now`.
pub(crate) fn count_due(sql: &mut Sql, chain: ChainId, now: TimeMs) -> Result<u64> {
    // The subquery makes both databases begin with the few jobs that are due.
    let text = format!(
        "SELECT CAST(COALESCE(SUM((
            SELECT COUNT(*) FROM records
            WHERE records.id >= jobs.first_record AND records.id < jobs.first_record + jobs.record_count
                AND records.body IS NOT NULL)), 0) AS BIGINT)
         FROM jobs WHERE {OF_CHAIN} AND due_ms <= ?"
    );
    sql.number(&text, &[chain.into(), now.into()])
}

/// The ids, first records and numbers of records of some jobs whose retention has ended.
fn due_jobs(sql: &mut Sql, chain: ChainId, now: TimeMs) -> Result<Vec<SqlRow>> {
    let text = format!(
        "SELECT id, first_record, record_count FROM jobs WHERE {OF_CHAIN} AND due_ms <= ?
         LIMIT {BATCH_JOBS}"
    );
    sql.query(&text, &[chain.into(), now.into()])
}

fn expire_batch(sql: &mut Sql, chain: ChainId, now: TimeMs, by: &Principal) -> Result<u64> {
    let mut rows = Vec::new();
    let mut finished = Vec::new();
    for job in due_jobs(sql, chain, now)? {
        let first: u64 = job.get("first_record")?;
        let end = first + job.get::<u64>("record_count")?;
        let text =
            "SELECT id FROM records WHERE id >= ? AND id < ? AND body IS NOT NULL ORDER BY id";
        let stored = sql.query(text, &[first.into(), end.into()])?;
        // A job stays due until a pass finds none of its records stored, so one that spans several
        // transactions is not forgotten.
        if stored.is_empty() {
            finished.push(job.get::<u64>("id")?);
        }
        for row in stored.iter().take(BATCH_RECORDS - rows.len()) {
            rows.push(row.get("id")?);
        }
        if rows.len() == BATCH_RECORDS {
            break;
        }
    }
    sql.query_in("UPDATE jobs SET due_ms = NULL WHERE id IN (?*)", finished)?;
    let mut records = search::by_rows(sql, &rows)?;
    records.truncate(search::count_within(&records, BATCH_BYTES));
    if !records.is_empty() {
        remove(sql, &records, RecordState::Expired)?;
        let mut ids: Vec<_> = records.iter().map(|found| found.record.id).collect();
        // The log writes consecutive ids as one range.
        ids.sort_unstable();
        access_log::append(sql, by, AccessAction::Expire, &ids)?;
    }
    Ok(records.len() as u64)
}
