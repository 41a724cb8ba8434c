//! Access to the monotonic clock and the wall clock. A lint forbids reading them anywhere else in
//! this crate.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use protocol::units::TimeMs;

/// Reads the monotonic clock, for measuring durations.
#[expect(clippy::disallowed_methods, reason = "this file is where the crate reads clocks")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Reads the wall clock, for timestamps that are written to disk.
#[expect(clippy::disallowed_methods, reason = "this file is where the crate reads clocks")]
pub(crate) fn wall() -> TimeMs {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    TimeMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
