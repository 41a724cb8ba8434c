//! How long calls are remembered.
//!
//! A call is deleted at its `forget_ms`. Its `due_ms` is the same, or the earlier time at which it is wiped.
//! A gateway's clock sets both, so they are corrected when the chain shows that this clock was wrong.

use palisade_protocol::digest::ChainId;
use palisade_protocol::units::TimeMs;

use crate::chain_time::{Clocks, OF_CHAIN, TOLERANCE};
use crate::sql::Sql;
use crate::{DAY_MS, Database, Result, calls};

/// How long a call is remembered, unless it has an open job.
pub(crate) const CALL_LIFETIME: TimeMs = TimeMs(DAY_MS);
/// The most calls that expire in one transaction.
const EXPIRY_BATCH: usize = 2_000;

/// Selects the calls of a chain that are due at a time. A call is kept however old it is while it has an open
/// job that was not rejected. Without its claims, a retry would pay again.
fn select_due(columns: &str) -> String {
    format!(
        "SELECT {columns} FROM calls WHERE {OF_CHAIN} AND due_ms <= ? AND NOT EXISTS (
            SELECT 1 FROM claims LEFT JOIN jobs ON jobs.id = claims.job
            WHERE claims.call = calls.id AND jobs.cost IS NULL AND jobs.is_rejected = 0)"
    )
}

pub(crate) fn count_due(sql: &mut Sql, chain: ChainId, now: TimeMs) -> Result<u64> {
    sql.number(&select_due("COUNT(*)"), &[chain.into(), now.into()])
}

/// Gives the calls of a job a lifetime from its block on, if the clock that began them was behind.
pub(crate) fn job_ended(sql: &mut Sql, job_row: u64, block_time: TimeMs) -> Result<()> {
    let end = block_time.saturating_add(CALL_LIFETIME);
    let text = "UPDATE calls
                SET due_ms = CASE WHEN due_ms < forget_ms THEN due_ms ELSE ? END, forget_ms = ?
                WHERE id IN (SELECT call FROM claims WHERE job = ?) AND forget_ms < ?";
    let values = [end.into(), end.into(), job_row.into(), end.saturating_sub(TOLERANCE).into()];
    sql.execute(text, &values).map(drop)
}

impl Database {
    /// Wipes or deletes the calls of a chain whose time has come, and returns their number.
    pub(crate) fn expire_calls(&self, chain: ChainId, now: TimeMs) -> Result<u64> {
        let due = format!("{} LIMIT {EXPIRY_BATCH}", select_due("id, forget_ms"));
        let values = [chain.into(), now.into()];
        let mut expired = 0;
        // This runs every few seconds and mostly finds nothing, so it reads before it takes the lock for
        // writing.
        while self.read(|sql| sql.query_one(&due, &values))?.is_some() {
            expired += self.write_with_reserve(|sql| {
                let mut old = Vec::new();
                let mut recent = Vec::new();
                for row in sql.query(&due, &values)? {
                    let list =
                        if row.get::<TimeMs>("forget_ms")? <= now { &mut old } else { &mut recent };
                    list.push(row.get("id")?);
                }
                calls::delete(sql, &old)?;
                calls::wipe(sql, &recent)?;
                Ok((old.len() + recent.len()) as u64)
            })?;
        }
        Ok(expired)
    }

    /// Lets the periods of calls begin now if a clock that was ahead has dated them. They would otherwise
    /// keep their salts for as long as that clock was wrong by.
    pub(crate) fn redate_calls(&self, chain: ChainId, clocks: Clocks) -> Result<()> {
        let condition = format!("{OF_CHAIN} AND due_ms > ?");
        let last = clocks.latest_credible().saturating_add(CALL_LIFETIME);
        let any = format!("SELECT id FROM calls WHERE {condition} LIMIT 1");
        if self.read(|sql| sql.query_one(&any, &[chain.into(), last.into()]))?.is_none() {
            return Ok(());
        }
        let now = clocks.later();
        let end = now.saturating_add(CALL_LIFETIME);
        let text = format!(
            "UPDATE calls SET
                due_ms = CASE WHEN due_ms < forget_ms AND due_ms - ended_ms < {}
                    THEN due_ms - ended_ms + ? ELSE ? END,
                ended_ms = CASE WHEN ended_ms > ? THEN ? ELSE ended_ms END,
                forget_ms = ?
             WHERE {condition}",
            CALL_LIFETIME.0
        );
        let values =
            [now.into(), end.into(), now.into(), now.into(), end.into(), chain.into(), last.into()];
        self.write_with_reserve(|sql| sql.execute(&text, &values)).map(drop)
    }
}
