//! The callers' addresses in the access log, which expire while their entries stay.
//!
//! Each is a row of `private`, so that it leaves SQLite's file like an erased request.

use std::net::IpAddr;

use palisade_protocol::units::TimeMs;

use crate::access_log::{self, AccessAction, Principal};
use crate::chain_time::Clocks;
use crate::private::{self, NewPrivateRows};
use crate::sql::Sql;
use crate::{DAY_MS, Database, Result, Retention, damaged, schema};

const SETTING: &str = "address_retention";
/// Long enough to look into a misuse that a quarterly review has found.
const DEFAULT_RETENTION: Retention = Retention::Days(90);
/// The most addresses that expire in one transaction.
const EXPIRY_BATCH: usize = 2_000;

impl Database {
    /// How long the access log keeps an address.
    pub fn address_retention(&self) -> Result<Retention> {
        self.read(retention)
    }

    /// Sets the period of all addresses, including those that the log has already, and logs that.
    pub fn set_address_retention(&self, retention: Retention, by: &Principal) -> Result<()> {
        self.write(|sql| {
            schema::set_setting(sql, SETTING, &retention.to_string())?;
            access_log::append(sql, by, AccessAction::SetAddressRetention, &[])
        })
    }

    /// Removes the addresses whose period has ended by `now`, and returns their number.
    pub(crate) fn expire_addresses(&self, now: TimeMs) -> Result<u64> {
        let Some(last) = self.read(|sql| last_due(sql, now))? else { return Ok(0) };
        let due = format!(
            "SELECT id, address FROM access_log WHERE address_ms <= ? LIMIT {EXPIRY_BATCH}"
        );
        let mut expired = 0;
        while self.read(|sql| sql.query_one(&due, &[last.into()]))?.is_some() {
            expired += self.write_with_reserve(|sql| {
                let rows = sql.query(&due, &[last.into()])?;
                let ids = |name| rows.iter().map(|row| row.get(name)).collect::<Result<Vec<u64>>>();
                private::wipe(sql, ids("address")?)?;
                let text =
                    "UPDATE access_log SET address = NULL, address_ms = NULL WHERE id IN (?*)";
                sql.query_in(text, ids("id")?)?;
                Ok(rows.len() as u64)
            })?;
        }
        Ok(expired)
    }

    /// Lets the periods of addresses begin now if a clock that was ahead has dated them.
    pub(crate) fn redate_addresses(&self, clocks: Clocks) -> Result<()> {
        let last = clocks.latest_credible();
        let any = "SELECT id FROM access_log WHERE address_ms > ? LIMIT 1";
        if self.read(|sql| sql.query_one(any, &[last.into()]))?.is_none() {
            return Ok(());
        }
        let text = "UPDATE access_log SET address_ms = ? WHERE address_ms > ?";
        let values = [clocks.later().into(), last.into()];
        self.write_with_reserve(|sql| sql.execute(text, &values)).map(drop)
    }
}

/// Returns the row of `private` with the address, and when its period begins.
pub(crate) fn store(sql: &mut Sql, address: IpAddr, host: TimeMs) -> Result<(u64, TimeMs)> {
    let mut private = NewPrivateRows::new(sql)?;
    let id = private.add(Some(address.to_string().into_bytes()));
    private.append(sql)?;
    Ok((id, Clocks::of_any_chain(sql, host)?.later()))
}

pub(crate) fn decode(bytes: &[u8]) -> Option<IpAddr> {
    str::from_utf8(bytes).ok()?.parse().ok()
}

pub(crate) fn count_due(sql: &mut Sql, now: TimeMs) -> Result<u64> {
    let Some(last) = last_due(sql, now)? else { return Ok(0) };
    sql.number("SELECT COUNT(*) FROM access_log WHERE address_ms <= ?", &[last.into()])
}

/// The latest beginning of a period that has ended by `now`.
fn last_due(sql: &mut Sql, now: TimeMs) -> Result<Option<TimeMs>> {
    Ok(match retention(sql)? {
        Retention::Forever => None,
        Retention::Days(days) => now.0.checked_sub(u64::from(days) * DAY_MS).map(TimeMs),
    })
}

fn retention(sql: &mut Sql) -> Result<Retention> {
    let parse = |text: String| {
        text.parse().map_err(|_| damaged("the retention of addresses is unreadable"))
    };
    schema::setting(sql, SETTING)?.map_or(Ok(DEFAULT_RETENTION), parse)
}
