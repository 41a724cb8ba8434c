//! Parses the event name and the time of a line in a node's log.
//!
//! A node writes one JSON object per line, with `timestamp` (RFC 3339, UTC) and `message`, which is
//! the name of the event. Other lines, such as those of a panic, have neither a time nor an event.

use protocol::units::TimeMs;
use serde_json::Value;

/// Whether a line is about this event.
#[must_use]
pub(crate) fn is_event(line: &str, event: &str) -> bool {
    // Search for the name first, because parsing every line would be slow.
    line.contains(event)
        && serde_json::from_str::<Value>(line).is_ok_and(|line| line["message"] == event)
}

/// Time at which a line was written; `None` if it has no timestamp.
#[must_use]
pub(crate) fn time(line: &str) -> Option<TimeMs> {
    let line: Value = serde_json::from_str(line).ok()?;
    parse_time(line["timestamp"].as_str()?)
}

/// Parses a time such as `2026-09-21T14:13:20.123456Z`, in UTC and with any number of fractional digits. A
/// leap second counts as the second after it.
fn parse_time(text: &str) -> Option<TimeMs> {
    let (date, clock) = text.strip_suffix('Z')?.split_once('T')?;
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, ""));
    let [year, month, day] = three_numbers(date, '-')?;
    let [hour, minute, second] = three_numbers(clock, ':')?;
    let plausible = (1970..10_000).contains(&year)
        && (1..=12).contains(&month)
        && (1..=31).contains(&day)
        && hour < 24
        && minute < 60
        && second <= 60;
    if !plausible || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits: String = fraction.chars().chain("000".chars()).take(3).collect();
    let milliseconds: u64 = digits.parse().ok()?;
    let seconds = ((days_since_epoch(year, month, day) * 24 + hour) * 60 + minute) * 60 + second;
    Some(TimeMs(seconds * 1000 + milliseconds))
}

fn three_numbers(text: &str, separator: char) -> Option<[u64; 3]> {
    let parts: Option<Vec<u64>> = text.split(separator).map(|part| part.parse().ok()).collect();
    parts?.try_into().ok()
}

/// Days from 0000-03-01 to 1970-01-01.
const DAYS_TO_1970: u64 = 719_468;

/// Days since 1970-01-01. Years are shifted to begin in March, so that a leap day is the last day of a year.
const fn days_since_epoch(year: u64, month: u64, day: u64) -> u64 {
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let leap_days = year / 4 - year / 100 + year / 400;
    // Every five months from March on have 153 days.
    let days_before_month = (153 * month + 2) / 5;
    year * 365 + leap_days + days_before_month + (day - 1) - DAYS_TO_1970
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE: &str = "{\"timestamp\":\"2026-09-21T14:13:20.123456Z\",\"level\":\"INFO\",\
                        \"message\":\"job_ended\",\"job\":\"node_started\"}\n";

    #[test]
    fn an_event_is_the_message_and_no_other_field() {
        assert!(is_event(LINE, "job_ended"));
        for other in ["node_started", "job", "INFO", "job_end", "message", ""] {
            assert!(!is_event(LINE, other), "{other}");
        }
        assert!(!is_event("job_ended, said a panic", "job_ended"));
    }

    #[test]
    fn only_valid_times_are_parsed() {
        assert_eq!(time(LINE), Some(TimeMs(1_790_000_000_123)));
        for (text, expected) in [
            ("1970-01-01T00:00:00Z", 0),
            ("2000-02-29T00:00:00.5Z", 951_782_400_500),
            ("2100-02-28T23:59:59.999999Z", 4_107_542_399_999),
            ("2100-03-01T00:00:00Z", 4_107_542_400_000),
        ] {
            assert_eq!(parse_time(text), Some(TimeMs(expected)), "{text}");
        }
        for bad in [
            "",
            "2026-09-21",
            "2026-09-21T14:13:20",
            "2026-13-01T00:00:00Z",
            "2026-09-21T24:00:00Z",
            "0001-01-01T00:00:00Z",
            "2026-09-21T14:13:20.+5Z",
            "99999999999999999999-01-01T00:00:00Z",
        ] {
            assert_eq!(parse_time(bad), None, "{bad}");
        }
        assert_eq!(time("thread panicked"), None);
    }
}
