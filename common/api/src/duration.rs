//! Lengths of time for people, such as `21 days`.

use palisade_protocol::params::Params;

/// Reads a duration such as `500ms`, `10s` or `1h 30m` in whole milliseconds.
#[must_use]
pub fn parse_duration_ms(text: &str) -> Option<u64> {
    let duration = humantime::parse_duration(text).ok()?;
    let is_whole = duration.subsec_nanos().is_multiple_of(1_000_000);
    u64::try_from(duration.as_millis()).ok().filter(|_| is_whole)
}

/// Formats milliseconds in the largest unit that fits into them at least twice, rounded down.
#[must_use]
pub fn format_duration(ms: u64) -> String {
    // Length in seconds and name of each unit, largest first.
    const UNITS: [(u64, &str); 3] = [(86_400, "days"), (3_600, "hours"), (60, "min")];
    let seconds = ms / 1_000;
    let unit = UNITS.iter().find(|(length, _)| seconds / length >= 2);
    match unit {
        Some((length, name)) => format!("{} {name}", seconds / length),
        None if seconds < 10 => format!("{seconds}.{} s", ms % 1_000 / 100),
        None => format!("{seconds} s"),
    }
}

/// Formats the time that an idle chain takes for this many blocks. A busy chain is faster.
#[must_use]
pub fn format_blocks(blocks: u64, params: &Params) -> String {
    format_duration(blocks.saturating_mul(params.idle_block_interval_ms.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_read_only_with_its_unit_and_in_whole_milliseconds() {
        for (text, expected) in [
            ("0ms", 0),
            ("500ms", 500),
            ("500 ms", 500),
            ("0.3s", 300),
            ("2m", 120_000),
            ("1h 30m", 5_400_000),
        ] {
            assert_eq!(parse_duration_ms(text), Some(expected), "{text}");
        }
        for text in ["", "300", "ms", "-1ms", "1500us", "5 PAL", "18446744073709551615s"] {
            assert_eq!(parse_duration_ms(text), None, "{text}");
        }
    }

    #[test]
    fn durations_have_one_unit() {
        for (ms, expected) in [
            (0, "0.0 s"),
            (560, "0.5 s"),
            (9_999, "9.9 s"),
            (10_000, "10 s"),
            (119_999, "119 s"),
            (120_000, "2 min"),
            (7_199_000, "119 min"),
            (7_200_000, "2 hours"),
            (172_800_000, "2 days"),
        ] {
            assert_eq!(format_duration(ms), expected, "{ms}");
        }
        let params = Params::network();
        assert_eq!(format_blocks(params.unbonding_blocks, &params), "21 days");
    }
}
