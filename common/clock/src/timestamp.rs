//! Timestamps as text.

use time::format_description::well_known::Rfc3339;
use time::{Date, Month, OffsetDateTime, UtcDateTime};

/// Formats a time according to RFC 3339, in UTC with seconds. That format ends with the year
/// 9999; a later time is shown as a number.
pub fn rfc3339(unix_seconds: u64) -> String {
    let time = i64::try_from(unix_seconds).ok().map(UtcDateTime::from_unix_timestamp);
    let text = time.and_then(Result::ok).and_then(|time| time.format(&Rfc3339).ok());
    text.unwrap_or_else(|| format!("{unix_seconds} s after 1970"))
}

/// A time according to RFC 3339, in seconds since 1970.
pub fn parse_rfc3339(text: &str) -> Option<u64> {
    OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp().try_into().ok()
}

/// The start of the day `YYYY-MM-DD` in UTC, in seconds since 1970.
pub fn parse_date(text: &str) -> Option<u64> {
    let (year, rest) = text.split_once('-')?;
    let (month, day) = rest.split_once('-')?;
    let month = Month::try_from(month.parse::<u8>().ok()?).ok()?;
    let date = Date::from_calendar_date(year.parse().ok()?, month, day.parse().ok()?).ok()?;
    date.midnight().as_utc().unix_timestamp().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_its_zone() {
        assert_eq!(parse_rfc3339("2026-09-21T16:13:20+02:00"), Some(1_790_000_000));
        assert_eq!(parse_rfc3339("2026-09-21T14:13:20"), None);
    }

    #[test]
    fn rfc3339_handles_leap_years() {
        assert_eq!(rfc3339(0), "1970-01-01T00:00:00Z");
        assert_eq!(rfc3339(951_782_400), "2000-02-29T00:00:00Z");
        assert_eq!(rfc3339(1_790_000_000), "2026-09-21T14:13:20Z");
        assert_eq!(rfc3339(4_107_542_399), "2100-02-28T23:59:59Z");
        assert_eq!(rfc3339(4_107_542_400), "2100-03-01T00:00:00Z");
        assert_eq!(rfc3339(u64::MAX), format!("{} s after 1970", u64::MAX));
    }
}
