//! The wall clock.
//!
//! All parts of a node read the time of day here, so that a test can step the clock of one process
//! without touching that of the host: if the variable [`OFFSET_FILE_VARIABLE`] names a file, the
//! number of milliseconds in it is added to each reading.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use palisade_protocol::units::TimeMs;
use parking_lot::Mutex;

/// The environment variable that names the file with the offset.
pub const OFFSET_FILE_VARIABLE: &str = "PALISADE_CLOCK_OFFSET_FILE";

/// Milliseconds since the Unix epoch.
#[must_use]
pub fn wall() -> TimeMs {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    TimeMs(millis(since_epoch).saturating_add_signed(offset_ms()))
}

/// Seconds since the Unix epoch.
#[must_use]
pub fn unix_seconds() -> u64 {
    wall().0 / 1_000
}

/// The time of day to compare with the modification time of a file. It ignores the offset of tests,
/// as the kernel does.
#[must_use]
pub fn file_time() -> SystemTime {
    SystemTime::now()
}

/// As [`wall`], but it follows a step of the clock only once that has lasted an hour. Data is dated
/// and expires by this clock, so that a clock that is wrong for a moment deletes nothing early.
#[must_use]
pub fn steady_wall() -> TimeMs {
    static CLOCK: LazyLock<Mutex<SteadyClock>> =
        LazyLock::new(|| Mutex::new(SteadyClock::new(wall().0, Instant::now())));
    TimeMs(CLOCK.lock().read(wall().0, Instant::now()))
}

/// A smaller difference between the wall clock and the monotonic clock is no step.
const STEP_MS_MIN: u64 = 5_000;
const STEP_IGNORED_FOR: Duration = Duration::from_secs(3_600);

struct SteadyClock {
    /// The last reading of the wall clock that was believed.
    believed: (u64, Instant),
    stepped_at: Option<Instant>,
}

impl SteadyClock {
    const fn new(wall_ms: u64, now: Instant) -> Self {
        Self { believed: (wall_ms, now), stepped_at: None }
    }

    fn read(&mut self, wall_ms: u64, now: Instant) -> u64 {
        let (believed_ms, believed_at) = self.believed;
        let expected_ms = believed_ms.saturating_add(millis(now - believed_at));
        if wall_ms.abs_diff(expected_ms) >= STEP_MS_MIN
            && now - *self.stepped_at.get_or_insert(now) < STEP_IGNORED_FOR
        {
            return expected_ms;
        }
        *self = Self::new(wall_ms, now);
        wall_ms
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn offset_ms() -> i64 {
    static FILE: LazyLock<Option<PathBuf>> =
        LazyLock::new(|| std::env::var_os(OFFSET_FILE_VARIABLE).map(PathBuf::from));
    let text = FILE.as_ref().and_then(|file| std::fs::read_to_string(file).ok());
    text.and_then(|text| text.trim().parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_in_either_direction_counts_only_if_it_lasts() {
        const DAY: u64 = 86_400;
        let start = Instant::now();
        for stepped in [0, 2 * DAY] {
            let mut clock = SteadyClock::new(DAY * 1_000, start);
            // Seconds since the start, and the time of the start by each clock.
            for (elapsed, wall, steady) in [
                (10, stepped, DAY),
                (20, DAY, DAY),
                (9_000, stepped, DAY),
                (12_599, stepped, DAY),
                (12_600, stepped, stepped),
            ] {
                let found =
                    clock.read((wall + elapsed) * 1_000, start + Duration::from_secs(elapsed));
                assert_eq!(found, (steady + elapsed) * 1_000, "after {elapsed} s");
            }
        }
    }
}
