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
        self.remaining().is_zero()
    }

    /// The time since its end; `None` before.
    pub(crate) fn overdue(&self) -> Option<Duration> {
        self.start.elapsed().checked_sub(self.timeout)
    }

    pub(crate) fn remaining(&self) -> Duration {
        self.timeout.saturating_sub(self.start.elapsed())
    }
}

/// Seconds since the Unix epoch.
pub(crate) fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
