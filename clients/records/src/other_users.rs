//! Finds out whether another process uses a database whose content is about to be replaced.

use std::time::Duration;

use palisade_api::Problem;

use crate::sql::Sql;
use crate::{Location, Result, unavailable};

/// Long enough for a command to end, or a gateway that was told to stop.
const WAIT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);

/// A connection for long work, which [`require_none`] does not count in PostgreSQL.
pub(crate) fn connect_for_maintenance(location: &Location) -> Result<Sql> {
    let mut sql = Sql::connect(location)?;
    sql.lift_time_limits()?;
    if !sql.is_sqlite() {
        sql.script("SET application_name = 'palisade maintenance'")?;
    }
    Ok(sql)
}

/// Fails with `records.unavailable` if the database stays in use. In SQLite, the connection then keeps all
/// others out until it is dropped.
pub(crate) fn require_none(sql: &mut Sql, location: &Location) -> Result<()> {
    let is_alone = sql.lock_out_others(WAIT)?.map_or_else(|| others_leave(sql), Ok)?;
    if is_alone {
        return Ok(());
    }
    Err(in_use(location))
}

fn in_use(location: &Location) -> Problem {
    unavailable(format!("another program has {location} open; nothing was changed")).hint(
        "Stop each palisade gateway and all else that uses it, and repeat this command. \
         palisade testnet down stops a testnet's gateway.",
    )
}

fn others_leave(sql: &mut Sql) -> Result<bool> {
    // Every role can read these columns of all sessions.
    let others = "SELECT COUNT(*) FROM pg_stat_activity
                  WHERE datname = current_database() AND application_name = 'palisade'";
    let deadline = palisade_clock::Deadline::after(WAIT);
    while sql.number(others, &[])? > 0 {
        if deadline.passed() {
            return Ok(false);
        }
        std::thread::sleep(POLL);
    }
    Ok(true)
}
