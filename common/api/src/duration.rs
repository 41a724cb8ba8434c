//! Lengths of time for people, such as `21 days`.

use palisade_protocol::params::Params;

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
