//! The daily limit of an account, which all replicas share.
//!
//! From the moment it is signed, a payment counts with the most that it can cost. The proven cost of a job
//! replaces that. A node that says it has rejected a payment may be lying, so that frees nothing. But the
//! chain includes only one transaction for each nonce, so a nonce counts once, with its dearest one.
//!
//! A day ends when both the host's clock and the chain say so. Otherwise each step of a clock would renew the
//! limit.

use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, refuse};
use palisade_protocol::digest::{Address, ChainId, TxId};
use palisade_protocol::events::FailCode;
use palisade_protocol::statement::Statement;
use palisade_protocol::units::{Amount, TimeMs};
use palisade_sdk::NewPayment;

use crate::chain_time::Clocks;
use crate::sql::Sql;
use crate::{DAY_MS, Database, Result, damaged};

impl Database {
    /// What the payments through [`Self::journal_for`] have spent or locked on this day in UTC.
    pub fn spent_today(&self, chain: &ChainId, account: &Address) -> Result<Amount> {
        let text =
            "SELECT spent FROM accounts WHERE chain = ? AND address = ? AND spending_day >= ?";
        let row = self.read(|sql| {
            let today = day_of(Clocks::of_chain(sql, *chain, palisade_clock::wall())?.earlier());
            sql.query_one(text, &[(*chain).into(), (*account).into(), today.into()])
        })?;
        row.map_or(Ok(Amount::ZERO), |row| row.get("spent"))
    }

    /// Moves spending to today if a clock that was ahead has dated it. The limit would otherwise not be
    /// renewed until that day has passed.
    pub(crate) fn redate_spending(&self, chain: ChainId, clocks: Clocks) -> Result<()> {
        let last = day_of(clocks.latest_credible());
        let any = "SELECT id FROM accounts WHERE chain = ? AND spending_day > ?";
        if self.read(|sql| sql.query_one(any, &[chain.into(), last.into()]))?.is_none() {
            return Ok(());
        }
        let text = "UPDATE accounts SET spending_day = ? WHERE chain = ? AND spending_day > ?";
        let values = [day_of(clocks.later()).into(), chain.into(), last.into()];
        self.write_with_reserve(|sql| sql.execute(text, &values)).map(drop)
    }
}

const fn day_of(time: TimeMs) -> u64 {
    time.0 / DAY_MS
}

/// Counts a payment.
///
/// # Errors
/// `records.daily_limit` if the account would then have spent more than `limit`.
pub(crate) fn charge(
    sql: &mut Sql,
    account: u64,
    payment: &NewPayment<'_>,
    limit: Amount,
) -> Result<()> {
    let nonce = payment.tx.nonce;
    let text = "SELECT spending_day, spent, charges.amount FROM accounts
                LEFT JOIN charges ON charges.account = accounts.id AND charges.nonce = ?
                WHERE accounts.id = ?";
    let row = sql.query_one(text, &[nonce.into(), account.into()])?;
    let row = row.ok_or_else(|| damaged("an account is missing"))?;
    let mut day: u64 = row.get("spending_day")?;
    let mut spent: Amount = row.get("spent")?;
    let mut before = row.get::<Option<Amount>>("amount")?.unwrap_or_default();
    let clocks = Clocks::of_account(sql, account, palisade_clock::wall())?;
    // An account that was never charged has day 0, and its chain may have no proven time yet.
    if day == 0 || day_of(clocks.earlier()) > day {
        day = day_of(clocks.later());
        sql.execute("DELETE FROM charges WHERE account = ?", &[account.into()])?;
        spent = Amount::ZERO;
        before = Amount::ZERO;
    }
    // A cheaper transaction with the same nonce frees nothing, because the dearer one may still be
    // included.
    let added = payment.cost_max.saturating_sub(before);
    // More than the limit may be spent already, if it was lowered or another replica has a higher one.
    let free = limit.saturating_sub(spent);
    if added > free {
        let added = format_pal(added.0);
        let free = format_pal(free.0);
        let limit = format_pal(limit.0);
        refuse!(
            ErrorCode::RecordsDailyLimit,
            "this request would lock {added}, and {free} of the --daily-limit of {limit} is neither \
             spent nor locked"
        );
    }
    sql.execute(
        "INSERT INTO charges (account, nonce, tx, amount) VALUES (?, ?, ?, ?)
         ON CONFLICT (account, nonce) DO UPDATE SET tx = excluded.tx, amount = excluded.amount",
        &[account.into(), nonce.into(), payment.tx.id.into(), before.max(payment.cost_max).into()],
    )?;
    let text = "UPDATE accounts SET spending_day = ?, spent = ? WHERE id = ?";
    sql.execute(text, &[day.into(), spent.saturating_add(added).into(), account.into()]).map(drop)
}

/// Whether a job goes on counting with the most that it could cost. A member gets an aborted run refunded, and
/// its callers could otherwise keep validators busy without any limit.
pub(crate) fn keeps_charge(statement: &Statement) -> bool {
    statement.client_name.is_some() && statement.outcome == FailCode::RunAborted.name()
}

/// Replaces the charge of a nonce, if it has one, by what it has provably cost.
pub(crate) fn settle(sql: &mut Sql, account: u64, nonce: u64, cost: Amount) -> Result<()> {
    let text = "SELECT amount FROM charges WHERE account = ? AND nonce = ?";
    // There is no charge if the payment had no limit, or if it was counted on an earlier day. Its refund
    // must not raise today's allowance.
    let Some(row) = sql.query_one(text, &[account.into(), nonce.into()])? else { return Ok(()) };
    let before: Amount = row.get("amount")?;
    let text = "UPDATE charges SET amount = ? WHERE account = ? AND nonce = ?";
    sql.execute(text, &[cost.into(), account.into(), nonce.into()])?;
    let text = "UPDATE accounts SET spent = spent - ? + ? WHERE id = ?";
    sql.execute(text, &[before.into(), cost.into(), account.into()]).map(drop)
}

/// Whether no later transaction was charged with the nonce of this one.
pub(crate) fn is_last_of_nonce(sql: &mut Sql, account: u64, nonce: u64, tx: TxId) -> Result<bool> {
    let text = "SELECT COUNT(*) FROM charges WHERE account = ? AND nonce = ? AND tx = ?";
    Ok(sql.number(text, &[account.into(), nonce.into(), tx.into()])? > 0)
}

#[cfg(test)]
mod tests {
    use palisade_proof::Proof;

    use super::*;

    #[test]
    fn only_the_aborted_run_of_a_member_keeps_its_charge() {
        let file = include_bytes!("../../../compatibility/0.3/proofs/table/proof.json");
        let answered = Proof::parse(file).unwrap().statement().clone();
        let failed = |code: FailCode| Statement { outcome: code.name().into(), ..answered.clone() };
        let on_open_chain = Statement { client_name: None, ..failed(FailCode::RunAborted) };
        assert!(keeps_charge(&failed(FailCode::RunAborted)));
        for settled in [failed(FailCode::InputMissing), on_open_chain, answered] {
            assert!(!keeps_charge(&settled), "{settled:?}");
        }
    }
}
