//! Durations and timeouts, on the monotonic clock.

use std::time::{Duration, Instant};

/// The pause between two calls of the condition in [`poll`].
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Reads the monotonic clock.
#[must_use]
pub fn now() -> Instant {
    Instant::now()
}

/// A point in time at which a wait ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline(Instant);

impl Deadline {
    /// The deadline at this duration from now.
    #[must_use]
    pub fn after(timeout: Duration) -> Self {
        // Callers pass `Duration::MAX` for no timeout, which an `Instant` cannot hold.
        const CENTURY: Duration = Duration::from_hours(100 * 365 * 24);
        Self(Instant::now() + timeout.min(CENTURY))
    }

    /// Whether the deadline has passed.
    #[must_use]
    pub fn passed(&self) -> bool {
        self.remaining().is_zero()
    }

    /// The time until the deadline; zero if it has passed.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }

    /// The time since the deadline; `None` before it.
    #[must_use]
    pub fn overdue(&self) -> Option<Duration> {
        Instant::now().checked_duration_since(self.0)
    }
}

/// Measures elapsed time on the monotonic clock.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch(Instant);

impl Stopwatch {
    #[must_use]
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Time since the start.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }

    /// Seconds since the start, for reports.
    #[must_use]
    pub fn seconds(&self) -> f64 {
        self.elapsed().as_secs_f64()
    }
}

/// Calls `condition` every 100 ms until it returns a value or `timeout` passes, but at least once.
pub fn poll<T>(timeout: Duration, mut condition: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Deadline::after(timeout);
    loop {
        if let Some(value) = condition() {
            return Some(value);
        }
        if deadline.passed() {
            return None;
        }
        std::thread::park_timeout(POLL_INTERVAL.min(deadline.remaining()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_timeout_has_passed_and_the_longest_has_not() {
        let shortest = Deadline::after(Duration::ZERO);
        let longest = Deadline::after(Duration::MAX);
        assert!(shortest.passed() && shortest.overdue().is_some());
        assert!(!longest.passed() && longest.overdue().is_none());
    }
}
