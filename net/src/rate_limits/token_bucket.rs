//! Token buckets, one for each key, on top of the `governor` crate.
//!
//! A bucket holds up to [`Rate::burst`] tokens and is refilled at a constant rate. The rate limits
//! of peers, signers and signature checks are built from this type.

use std::hash::Hash;
use std::num::NonZeroU32;
use std::time::Duration;

use governor::middleware::NoOpMiddleware;
use governor::state::keyed::DashMapStateStore;
use governor::{Quota, RateLimiter};

use crate::clock::Clock;
use crate::rate_limits::Rate;

/// One token bucket for each key, all with the same rate.
pub(crate) struct TokenBuckets<K: Hash + Eq + Clone> {
    limiter: RateLimiter<K, DashMapStateStore<K>, Clock, NoOpMiddleware<Duration>>,
}

/// Whether tokens were taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Taken {
    Yes,
    /// Not enough tokens; none were taken.
    Empty,
    /// More tokens were requested than the bucket can ever hold; none were taken.
    Oversize,
}

/// Converts a rate to the quota of `governor`, which accepts neither a burst nor a period of zero.
/// A `burst` or `count` of zero is treated as one, so a zero rate does not block everything.
///
/// The period between two tokens is rounded down to whole nanoseconds, and is at least one. High
/// byte rates are therefore inexact: 75 MB/s allows 77 MB/s, and any rate above 500 MB/s allows
/// 1 GB/s.
fn quota(rate: Rate) -> Quota {
    let burst = NonZeroU32::new(rate.burst).unwrap_or(NonZeroU32::MIN);
    let period = rate.per.checked_div(rate.count).unwrap_or(rate.per);
    // The fallback is never used: `with_period` returns `None` only for a period of zero.
    Quota::with_period(period.max(Duration::from_nanos(1)))
        .unwrap_or_else(|| Quota::per_second(burst))
        .allow_burst(burst)
}

impl<K: Hash + Eq + Clone> TokenBuckets<K> {
    pub(crate) fn new(rate: Rate, clock: &Clock) -> Self {
        let limiter = RateLimiter::new(quota(rate), DashMapStateStore::default(), clock.clone());
        Self { limiter }
    }

    /// Takes all of `tokens` or none.
    pub(crate) fn take(&self, key: &K, tokens: u32) -> Taken {
        let Some(tokens) = NonZeroU32::new(tokens) else {
            return Taken::Yes;
        };
        match self.limiter.check_key_n(key, tokens) {
            Ok(Ok(())) => Taken::Yes,
            Ok(Err(_)) => Taken::Empty,
            Err(_) => Taken::Oversize,
        }
    }

    /// Takes one token.
    ///
    /// # Errors
    /// If the bucket is empty, returns the time on the [`Clock`] at which it gets its next token.
    pub(crate) fn take_one(&self, key: &K) -> Result<(), Duration> {
        self.limiter.check_key(key).map_err(|not_until| not_until.earliest_possible())
    }

    /// Removes full buckets, so that memory is used only for active keys.
    pub(crate) fn prune(&self) {
        self.limiter.retain_recent();
        self.limiter.shrink_to_fit();
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.limiter.len()
    }
}

impl<K: Hash + Eq + Clone> std::fmt::Debug for TokenBuckets<K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TokenBuckets").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_then_rate() {
        let clock = Clock::manual();
        let buckets = TokenBuckets::new(Rate::per_second(10, 30), &clock);
        let burst = (0..100).filter(|_| buckets.take(&1, 1) == Taken::Yes).count();
        assert_eq!(burst, 30, "the burst and no more");
        clock.advance(Duration::from_secs(1));
        let refilled = (0..100).filter(|_| buckets.take(&1, 1) == Taken::Yes).count();
        assert_eq!(refilled, 10, "then the rate");
        assert_eq!(buckets.take(&2, 1), Taken::Yes, "another key has its own bucket");
    }

    #[test]
    fn more_than_the_burst_is_oversize() {
        let buckets = TokenBuckets::new(Rate::per_second(10, 30), &Clock::manual());
        assert_eq!(buckets.take(&1, 31), Taken::Oversize);
        assert_eq!(buckets.take(&1, 30), Taken::Yes, "an oversize take costs nothing");
    }

    #[test]
    fn rates_below_one_token_a_second_are_enforced() {
        let clock = Clock::manual();
        let rate = Rate { count: 1, per: Duration::from_secs(10), burst: 2 };
        let buckets = TokenBuckets::new(rate, &clock);
        assert_eq!(buckets.take(&1, 2), Taken::Yes);
        clock.advance(Duration::from_secs(9));
        assert_eq!(buckets.take(&1, 1), Taken::Empty);
        clock.advance(Duration::from_secs(1));
        assert_eq!(buckets.take(&1, 1), Taken::Yes);
    }

    #[test]
    fn byte_rates_do_not_round_away() {
        let clock = Clock::manual();
        let buckets = TokenBuckets::new(Rate::per_second(1 << 20, 4 << 20), &clock);
        assert_eq!(buckets.take(&1, 4 << 20), Taken::Yes);
        clock.advance(Duration::from_secs(1));
        assert_eq!(buckets.take(&1, 1 << 20), Taken::Yes, "a full second's worth came back");
        assert_eq!(buckets.take(&1, 1 << 20), Taken::Empty);
    }

    #[test]
    fn pruning_forgets_idle_keys() {
        let clock = Clock::manual();
        let buckets = TokenBuckets::new(Rate::per_second(10, 10), &clock);
        for key in 0..1_000 {
            assert_eq!(buckets.take(&key, 1), Taken::Yes);
        }
        clock.advance(Duration::from_secs(5));
        buckets.prune();
        assert_eq!(buckets.len(), 0);
    }
}
