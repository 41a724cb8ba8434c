//! Parses the event name and the time of a line in a node's log.
//!
//! A node writes one JSON object per line, with `timestamp` (RFC 3339, UTC) and `message`, which is
//! the name of the event. Other lines, such as those of a panic, have neither a time nor an event.

use palisade_protocol::units::TimeMs;
use serde::Deserialize;
use time::UtcDateTime;
use time::format_description::well_known::Rfc3339;

#[derive(Deserialize)]
struct LogLine {
    timestamp: Option<String>,
    message: Option<String>,
}

/// Whether a line is about this event.
#[must_use]
pub(crate) fn is_event(line: &str, event: &str) -> bool {
    // Search for the name first, because parsing every line would be slow.
    line.contains(event)
        && serde_json::from_str(line)
            .is_ok_and(|line: LogLine| line.message.as_deref() == Some(event))
}

/// Time at which a line was written; `None` if it has no timestamp.
#[must_use]
pub(crate) fn time(line: &str) -> Option<TimeMs> {
    match serde_json::from_str::<LogLine>(line) {
        Ok(line) => parse_time(&line.timestamp?),
        // A line of the gateway begins with its time.
        Err(_) => broker_time(line).or_else(|| parse_time(line.split(' ').next()?)),
    }
}

/// Time of a line of `nats-server`, which begins like `[4711] 2026/09/21 14:13:20.123456`.
fn broker_time(line: &str) -> Option<TimeMs> {
    let mut words = line.split(' ').skip(1);
    parse_time(&format!("{}T{}Z", words.next()?.replace('/', "-"), words.next()?))
}

/// Parses a time such as `2026-09-21T14:13:20.123456Z`; `None` also for a time before 1970.
fn parse_time(text: &str) -> Option<TimeMs> {
    let nanoseconds = UtcDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos();
    u64::try_from(nanoseconds.div_euclid(1_000_000)).ok().map(TimeMs)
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
        assert_eq!(time("[7] 2026/09/21 14:13:20.123456 [INF] Server is ready"), time(LINE));
        assert_eq!(time("2026-09-21T14:13:20.123456Z  INFO request"), time(LINE));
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
