//! Closes a job: stores its records and its cost, and deletes its input, in one transaction.

use palisade_protocol::digest::{JobId, TxId};
use palisade_sdk::{JobEnding, ProvenJob};

use crate::sql::Sql;
use crate::writer::{self, NewRecords};
use crate::{Database, Result, calls, private, spending, unanswered};

/// The sender of a job and a recovery may both close it. The second changes nothing, unless it has answers
/// that the first had not. The job has been paid for, so this may use the reserve of the disk.
pub(crate) fn close(database: &Database, job: JobId, ending: JobEnding<'_>) -> Result<()> {
    let new = match ending {
        // Other writers need not wait for this.
        JobEnding::Answered(result) => NewRecords::of_all(result.proofs()),
        JobEnding::Failed(proven) => NewRecords::new(proven.proof()),
        JobEnding::Unanswered(proven) => {
            let proof = proven.map(ProvenJob::proof);
            return database.write_with_reserve(|sql| unanswered::close(sql, job, proof));
        }
        JobEnding::Void { replaced_by } => {
            return database.write_with_reserve(|sql| delete(sql, job, replaced_by));
        }
    };
    database.write_with_reserve(|sql| {
        writer::store(sql, &new)?;
        unanswered::forget_input(sql, job)
    })
}

/// Does nothing unless the job is open.
fn delete(sql: &mut Sql, job: JobId, replaced_by: Option<TxId>) -> Result<()> {
    let text =
        "SELECT id, account, nonce, tx_id, fee, input FROM jobs WHERE job = ? AND cost IS NULL";
    let Some(row) = sql.query_one(text, &[job.into()])? else { return Ok(()) };
    let id: u64 = row.get("id")?;
    let account = row.get("account")?;
    let nonce = row.get("nonce")?;
    private::wipe(sql, [row.get("input")?])?;
    // If the ledger has refused the job, it has still taken the fee. The charge of a nonce that another
    // transaction has, or may get, stays.
    if replaced_by.is_none() && spending::is_last_of_nonce(sql, account, nonce, row.get("tx_id")?)?
    {
        spending::settle(sql, account, nonce, row.get("fee")?)?;
    }
    calls::release(sql, id)?;
    sql.execute("DELETE FROM jobs WHERE id = ?", &[id.into()]).map(drop)
}
