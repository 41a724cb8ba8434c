//! A token bucket that limits how fast the node gossips its own transactions. Pure: the caller
//! passes the time.
//!
//! Instead of counting tokens, it stores the time at which the bucket is full again, as in the
//! generic cell rate algorithm (GCRA).
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use std::time::Duration;

use net::Rate;

/// A rate limiter that allows a burst, and then one token per interval.
#[derive(Clone, Copy, Debug)]
pub struct TokenBucket {
    /// Time to regain one token.
    interval: Duration,
    /// Time to regain a whole burst, less one token.
    burst_time: Duration,
    /// Time at which the bucket is full again.
    full_at: Duration,
}

impl TokenBucket {
    #[must_use]
    pub fn new(rate: Rate) -> Self {
        let interval = rate.per.checked_div(rate.count).unwrap_or(rate.per);
        Self {
            interval,
            burst_time: interval.saturating_mul(rate.burst.saturating_sub(1)),
            full_at: Duration::ZERO,
        }
    }

    /// Takes a token.
    ///
    /// # Errors
    /// Returns the time until the next token if the bucket is empty.
    pub fn take(&mut self, now: Duration) -> Result<(), Duration> {
        let until_full = self.full_at.saturating_sub(now);
        match until_full.checked_sub(self.burst_time) {
            Some(wait) if wait > Duration::ZERO => Err(wait),
            _ => {
                self.full_at = self.full_at.max(now).saturating_add(self.interval);
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_a_burst_and_then_the_steady_rate() {
        // `sending` takes four fifths: 8 per second, with a burst of 32.
        let mut bucket = TokenBucket::new(Rate::per_second(10, 40).sending());
        let mut now = Duration::from_secs(7);
        let burst = (0..100).filter(|_| bucket.take(now).is_ok()).count();
        assert_eq!(burst, 32);
        let wait = bucket.take(now).unwrap_err();
        assert_eq!(wait, Duration::from_millis(125));
        assert!(bucket.take(now + wait - Duration::from_nanos(1)).is_err());
        now += wait;
        assert!(bucket.take(now).is_ok() && bucket.take(now).is_err());
        now += Duration::from_secs(1);
        assert_eq!((0..100).filter(|_| bucket.take(now).is_ok()).count(), 8);
        now += Duration::from_secs(3_600);
        assert_eq!((0..100).filter(|_| bucket.take(now).is_ok()).count(), 32);
    }
}
