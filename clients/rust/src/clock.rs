//! Clocks and timeouts. Only this file of the crate reads the system's clocks.
#![expect(clippy::disallowed_methods, reason = "the clock of this crate")]

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The end of a wait.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    start: Instant,
    timeout: Duration,
}

impl Deadline {
    pub(crate) fn after(timeout: Duration) -> Self {
        Self { start: Instant::now(), timeout }
    }

    pub(crate) fn passed(&self) -> bool {
        self.start.elapsed() >= self.timeout
    }
}

/// Seconds since the Unix epoch.
pub(crate) fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
