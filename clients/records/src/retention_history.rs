//! The retention periods that a database has had, so that a decision which is imported again after a restore
//! does not get a longer one that was set since.

use palisade_protocol::units::TimeMs;

use crate::access_log::AccessAction;
use crate::sql::Sql;
use crate::{Result, Retention, damaged, retention, schema};

/// It has a line `FROM UNTIL PERIOD` for each period that was replaced.
const SETTING: &str = "earlier_retentions";

/// Call this before the period is replaced, and before that is logged.
pub(crate) fn remember_current(sql: &mut Sql) -> Result<()> {
    let Some(period) = retention::read(sql)? else { return Ok(()) };
    let text = "SELECT COALESCE(MAX(time_ms), 0) FROM access_log WHERE action = ?";
    let from = sql.number(text, &[AccessAction::SetRetention.name().into()])?;
    let until = palisade_clock::wall().0;
    let earlier = schema::setting(sql, SETTING)?.unwrap_or_default();
    schema::set_setting(sql, SETTING, &format!("{earlier}{from} {until} {period}\n"))
}

/// When an imported record of this time expires: by the period of that time, or by today's if that is shorter.
pub(crate) fn end_of_imported(sql: &mut Sql, time: TimeMs) -> Result<Option<TimeMs>> {
    let mut periods = Vec::from_iter(retention::read(sql)?);
    for line in schema::setting(sql, SETTING)?.unwrap_or_default().lines() {
        let (from, until, period) =
            parse(line).ok_or_else(|| damaged("an earlier retention is unreadable"))?;
        periods.extend((from..until).contains(&time.0).then_some(period));
    }
    Ok(periods.into_iter().filter_map(|period| period.end(time)).min())
}

fn parse(line: &str) -> Option<(u64, u64, Retention)> {
    let (from, rest) = line.split_once(' ')?;
    let (until, period) = rest.split_once(' ')?;
    Some((from.parse().ok()?, until.parse().ok()?, period.parse().ok()?))
}
