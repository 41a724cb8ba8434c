//! [`Retention`]: how long a database keeps requests and responses.

use std::fmt;
use std::str::FromStr;

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_protocol::units::TimeMs;

use crate::access_log::{self, AccessAction, Principal};
use crate::sql::Sql;
use crate::{DAY_MS, Database, Result, damaged, schema};

const SETTING: &str = "retention";
const MONTHS_PER_YEAR: u32 = 12;
/// The days of four years, one of which is a leap year.
const LEAP_CYCLE_DAYS: u32 = 4 * 365 + 1;
/// A month counts as the longest one, so that no record ends early.
const MONTH_DAYS_MAX: u32 = 31;
const DAYS_PER_WEEK: u32 = 7;

/// A period from the time of a record's block. It is written `30d`, `6w`, `18m`, `10y` or `forever`.
/// Months and years are rounded up to whole days, so that no record ends before the calendar says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    Forever,
    Days(u32),
}

impl Retention {
    /// When a record of this time expires.
    pub(crate) fn end(self, time: TimeMs) -> Option<TimeMs> {
        match self {
            Self::Forever => None,
            Self::Days(days) => Some(time.saturating_add(TimeMs(u64::from(days) * DAY_MS))),
        }
    }
}

fn days_of_years(years: u32) -> Option<u32> {
    Some(years.checked_mul(LEAP_CYCLE_DAYS)?.div_ceil(4))
}

fn days_of_months(months: u32) -> Option<u32> {
    days_of_years(months / MONTHS_PER_YEAR)?.checked_add(months % MONTHS_PER_YEAR * MONTH_DAYS_MAX)
}

impl FromStr for Retention {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self> {
        if text == "forever" {
            return Ok(Self::Forever);
        }
        let unit = text.trim_start_matches(|character: char| character.is_ascii_digit());
        let count = text[..text.len() - unit.len()].parse::<u32>().ok().filter(|count| *count > 0);
        let days = count.and_then(|count| match unit {
            "d" => Some(count),
            "w" => count.checked_mul(DAYS_PER_WEEK),
            "m" => days_of_months(count),
            "y" => days_of_years(count),
            _ => None,
        });
        days.map(Self::Days).ok_or_else(|| {
            let text = format!("{text:?} is not a period such as 30d, 6w, 18m, 10y or forever");
            Problem::new(ErrorCode::Usage, text).hint("palisade database retention --help")
        })
    }
}

impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Forever => f.write_str("forever"),
            Self::Days(days) => {
                let years = days.saturating_mul(4) / LEAP_CYCLE_DAYS;
                if years > 0 && days_of_years(years) == Some(days) {
                    write!(f, "{years}y")
                } else {
                    write!(f, "{days}d")
                }
            }
        }
    }
}

impl Database {
    /// The period for new records. Without one, only a local chain takes jobs, and they are kept for ever.
    pub fn retention(&self) -> Result<Option<Retention>> {
        self.read(read)
    }

    /// Fails with `records.retention` if there is no period, as a job on a chain that is not local would.
    pub fn require_retention(&self) -> Result<()> {
        self.read(|sql| require(sql, self))
    }

    /// Sets the period for new records, and logs that. Each earlier record keeps its own.
    pub fn set_retention(&self, retention: Retention, by: &Principal) -> Result<()> {
        self.write(|sql| write(sql, retention, by))
    }

    /// As [`Self::set_retention`], unless the database has a period. Returns the one that it has now.
    pub fn set_retention_if_unset(
        &self,
        retention: Retention,
        by: &Principal,
    ) -> Result<Retention> {
        self.write(|sql| match read(sql)? {
            Some(existing) => Ok(existing),
            None => write(sql, retention, by).map(|()| retention),
        })
    }
}

pub(crate) fn read(sql: &mut Sql) -> Result<Option<Retention>> {
    let parse = |text: String| text.parse().map_err(|_| damaged("the retention is unreadable"));
    schema::setting(sql, SETTING)?.map(parse).transpose()
}

pub(crate) fn require(sql: &mut Sql, database: &Database) -> Result<()> {
    if read(sql)?.is_none() {
        refuse!(
            ErrorCode::RecordsRetention,
            "requests and answers are recorded in {}, which does not know for how long; \
             the job was not sent",
            database.location()
        );
    }
    Ok(())
}

fn write(sql: &mut Sql, retention: Retention, by: &Principal) -> Result<()> {
    crate::retention_history::remember_current(sql)?;
    schema::set_setting(sql, SETTING, &retention.to_string())?;
    access_log::append(sql, by, AccessAction::SetRetention, &[])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_is_never_shorter_than_in_the_calendar() {
        for (text, days) in [("30d", 30), ("6w", 42), ("1m", 31), ("1y", 366), ("10y", 3653)] {
            let retention: Retention = text.parse().unwrap();
            assert_eq!(retention, Retention::Days(days), "{text}");
            assert_eq!(retention.to_string().parse::<Retention>().unwrap(), retention);
        }
        assert_eq!(Retention::Days(3653).to_string(), "10y");
    }

    #[test]
    fn a_period_needs_a_count_and_a_unit() {
        for text in ["", "30", "0d", "d", "-1d", "1.5y", "1h", "4294967295y"] {
            assert_eq!(text.parse::<Retention>().unwrap_err().code, ErrorCode::Usage, "{text}");
        }
    }
}
