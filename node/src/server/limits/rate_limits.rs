//! Rate limits of the API: a token bucket per [`CostClass`] for each client IP address and each
//! account.
//!
//! `dispatch` takes a token of the IP address for every request over TCP, and also a token of the
//! account if it has verified an HTTP signature. The signature inside a transaction does not count
//! as one.
//!
//! The buckets are small, because requests are free. A transaction pays a fee, so each one that the
//! mempool admits earns *credits*: further requests, for the next transaction and for the result of
//! its job. A paying client is thus limited only by the mempool. Likewise, each chunk that a registered
//! model lacked earns the request for the next one.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use governor::clock::{Clock, DefaultClock};
use governor::middleware::NoOpMiddleware;
use governor::state::keyed::DefaultKeyedStateStore;
use governor::{Quota, RateLimiter};
use palisade_http::network_of;
use palisade_protocol::digest::Address;
use parking_lot::Mutex;

/// Factor for the limits on local (development) chains, where all clients share one IP address.
pub(crate) const LOCAL_FACTOR: u32 = 8;
/// Interval at which keys (IP addresses or accounts) with full buckets are removed. Every bucket is
/// full again within 4 s, so a limiter holds only the keys of the last few seconds' requests.
const FORGET_INTERVAL: Duration = Duration::from_secs(2);
/// Credits for one admitted transaction. A job takes three requests, and five with an uploaded input.
const CREDITS_PER_TX: u32 = 8;
/// Maximum credits of one key: those of all nonces that an account can use ahead.
const CREDITS_MAX: u32 = CREDITS_PER_TX * 1_024;
/// Number of keys with credits above which all credits are halved.
const CREDITED_KEYS_MAX: usize = 10_000;

/// How costly a route is. Each class has a rate limit, and some have a concurrency limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CostClass {
    Read,
    /// Responses with many rows, and requests that need computation.
    Heavy,
    Tx,
    Blob,
    /// Tiles of the history, which are small and are copied by the thousand.
    Tile,
    /// Results and proofs. Their handlers mostly wait, for a block or for peers.
    Job,
    /// Streams of server-sent events.
    Sse,
    /// Health and metrics. They have their own limit, so that other requests cannot exhaust it.
    Health,
}

impl CostClass {
    /// The limit of one IP address. `docs/reference/api.md` states it to clients.
    const fn rate_per_address(self) -> RequestRate {
        match self {
            Self::Read => RequestRate { per_second: 20, burst: 60 },
            Self::Heavy => RequestRate { per_second: 5, burst: 10 },
            Self::Tx => RequestRate { per_second: 10, burst: 20 },
            Self::Blob => RequestRate { per_second: 8, burst: 32 },
            Self::Tile => RequestRate { per_second: 128, burst: 256 },
            Self::Job => RequestRate { per_second: 8, burst: 32 },
            Self::Sse => RequestRate { per_second: 1, burst: 4 },
            Self::Health => RequestRate { per_second: 10, burst: 30 },
        }
    }

    /// The limit of one account, from all its addresses together.
    const fn rate_per_account(self) -> RequestRate {
        match self {
            Self::Read => RequestRate { per_second: 40, burst: 120 },
            Self::Heavy => RequestRate { per_second: 10, burst: 20 },
            Self::Tx => RequestRate { per_second: 5, burst: 20 },
            Self::Blob => RequestRate { per_second: 16, burst: 64 },
            Self::Tile => RequestRate { per_second: 256, burst: 512 },
            Self::Job => RequestRate { per_second: 16, burst: 64 },
            Self::Sse => RequestRate { per_second: 2, burst: 8 },
            Self::Health => RequestRate { per_second: 10, burst: 30 },
        }
    }
}

/// A token bucket: the requests that it regains each second, and those that it holds when full.
#[derive(Clone, Copy)]
struct RequestRate {
    per_second: u32,
    burst: u32,
}

impl RequestRate {
    fn quota(self, factor: u32) -> Quota {
        let scaled =
            |number: u32| NonZeroU32::new(number.saturating_mul(factor)).unwrap_or(NonZeroU32::MIN);
        Quota::per_second(scaled(self.per_second)).allow_burst(scaled(self.burst))
    }
}

type Limiter<K, C> =
    RateLimiter<K, DefaultKeyedStateStore<K>, C, NoOpMiddleware<<C as Clock>::Instant>>;

/// One limiter for each class.
#[derive(Debug)]
struct ClassLimiters<K: Clone + Eq + Hash, C: Clock> {
    read: Limiter<K, C>,
    heavy: Limiter<K, C>,
    tx: Limiter<K, C>,
    blob: Limiter<K, C>,
    tile: Limiter<K, C>,
    job: Limiter<K, C>,
    sse: Limiter<K, C>,
    health: Limiter<K, C>,
    credits: Mutex<HashMap<K, u32>>,
}

/// The rate limits of a node's API. Tests replace the clock.
#[derive(Debug)]
pub(crate) struct RateLimits<C: Clock = DefaultClock> {
    ips: ClassLimiters<IpAddr, C>,
    accounts: ClassLimiters<Address, C>,
}

/// Takes one token. The error is the number of seconds until the next one.
fn take<K: Clone + Eq + Hash, C: Clock>(limiter: &Limiter<K, C>, key: &K) -> Result<(), u64> {
    limiter.check_key(key).map_err(|not_until| {
        let wait = not_until.wait_time_from(limiter.clock().now());
        // Round up to whole seconds, the unit of `Retry-After`.
        wait.saturating_add(Duration::from_millis(999)).as_secs().max(1)
    })
}

impl<K: Clone + Eq + Hash, C: Clock> ClassLimiters<K, C> {
    fn new(clock: &C, quota_of: impl Fn(CostClass) -> Quota) -> Self
    where
        C: Clone,
    {
        let limiter = |class| -> Limiter<K, C> {
            RateLimiter::new(quota_of(class), DefaultKeyedStateStore::default(), clock.clone())
        };
        Self {
            read: limiter(CostClass::Read),
            heavy: limiter(CostClass::Heavy),
            tx: limiter(CostClass::Tx),
            blob: limiter(CostClass::Blob),
            tile: limiter(CostClass::Tile),
            job: limiter(CostClass::Job),
            sse: limiter(CostClass::Sse),
            health: limiter(CostClass::Health),
            credits: Mutex::default(),
        }
    }

    const fn limiter(&self, class: CostClass) -> &Limiter<K, C> {
        match class {
            CostClass::Read => &self.read,
            CostClass::Heavy => &self.heavy,
            CostClass::Tx => &self.tx,
            CostClass::Blob => &self.blob,
            CostClass::Tile => &self.tile,
            CostClass::Job => &self.job,
            CostClass::Sse => &self.sse,
            CostClass::Health => &self.health,
        }
    }

    fn forget_idle(&self) {
        let Self { read, heavy, tx, blob, tile, job, sse, health, credits: _ } = self;
        for limiter in [read, heavy, tx, blob, tile, job, sse, health] {
            limiter.retain_recent();
            limiter.shrink_to_fit();
        }
    }

    fn credit(&self, key: K, requests: u32) {
        let mut credits = self.credits.lock();
        // Halving drops the keys with the fewest credits first, and so keeps those that have paid
        // most.
        while credits.len() > CREDITED_KEYS_MAX {
            credits.retain(|_, left| {
                *left /= 2;
                *left > 0
            });
        }
        let left = credits.entry(key).or_default();
        *left = (*left + requests).min(CREDITS_MAX);
    }

    /// Takes a token, or else a credit if jobs need this class.
    fn take(&self, class: CostClass, key: &K) -> Result<(), u64> {
        take(self.limiter(class), key).or_else(|seconds| {
            if matches!(
                class,
                CostClass::Heavy | CostClass::Tile | CostClass::Sse | CostClass::Health
            ) {
                return Err(seconds);
            }
            let mut credits = self.credits.lock();
            let left = credits.get_mut(key).filter(|left| **left > 0).ok_or(seconds)?;
            *left -= 1;
            Ok(())
        })
    }
}

impl RateLimits {
    /// Creates the limits. On a local chain they are multiplied by [`LOCAL_FACTOR`]. The limits of
    /// the class `Tx` are also multiplied by `tx_factor`, the setting `limits.tx_factor`.
    pub(crate) fn new(is_local: bool, tx_factor: u32) -> Self {
        Self::with_clock(&DefaultClock::default(), is_local, tx_factor)
    }

    /// Runs forever and removes the keys whose buckets are full.
    pub(crate) async fn forget_idle(&self) {
        loop {
            tokio::time::sleep(FORGET_INTERVAL).await;
            self.ips.forget_idle();
            self.accounts.forget_idle();
        }
    }
}

impl<C: Clock + Clone> RateLimits<C> {
    fn with_clock(clock: &C, is_local: bool, tx_factor: u32) -> Self {
        let factor = if is_local { LOCAL_FACTOR } else { 1 };
        let quota = |class, rate: RequestRate| match class {
            CostClass::Tx => rate.quota(factor.saturating_mul(tx_factor)),
            _ => rate.quota(factor),
        };
        Self {
            ips: ClassLimiters::new(clock, |class| quota(class, class.rate_per_address())),
            accounts: ClassLimiters::new(clock, |class| quota(class, class.rate_per_account())),
        }
    }

    /// Takes a token of an IP address. The error is the number of seconds until the next token.
    pub(crate) fn take(&self, class: CostClass, client: IpAddr) -> Result<(), u64> {
        // An IPv6 client has a whole /64, so a limit for each address would be none.
        self.ips.take(class, &network_of(client))
    }

    /// Takes a token of the account that signed a request. The error is as for [`Self::take`].
    pub(crate) fn take_account(&self, class: CostClass, account: &Address) -> Result<(), u64> {
        self.accounts.take(class, account)
    }

    /// Credits the IP address from which the mempool has admitted a transaction.
    pub(crate) fn credit(&self, client: IpAddr) {
        self.ips.credit(network_of(client), CREDITS_PER_TX);
    }

    /// Credits the account whose transaction the mempool has admitted.
    pub(crate) fn credit_account(&self, account: Address) {
        self.accounts.credit(account, CREDITS_PER_TX);
    }

    /// Gives back a signed request that a model's fee has paid for.
    pub(crate) fn refund(&self, client: IpAddr, account: Address) {
        self.ips.credit(network_of(client), 1);
        self.accounts.credit(account, 1);
    }
}

#[cfg(test)]
mod tests {
    use governor::clock::FakeRelativeClock;

    use super::*;

    #[test]
    fn requests_beyond_the_burst_wait() {
        let clock = FakeRelativeClock::default();
        let limits = RateLimits::with_clock(&clock, false, 1);
        let one = "192.0.2.1".parse().unwrap();
        let other = "192.0.2.2".parse().unwrap();
        let count_allowed = || {
            let results = (0..50).map(|_| limits.take(CostClass::Heavy, one));
            results.filter(Result::is_ok).count()
        };
        assert_eq!(count_allowed(), 10);
        assert_eq!(limits.take(CostClass::Heavy, one), Err(1));
        clock.advance(Duration::from_secs(1));
        assert_eq!(count_allowed(), 5);
        assert!(limits.take(CostClass::Heavy, other).is_ok());
        // Health probes have their own limit.
        assert!(limits.take(CostClass::Health, one).is_ok());
    }

    /// Goal: a paying client is never limited, and gains little for requests that pay nothing.
    /// Method: the clock stands still, so no bucket is refilled.
    #[test]
    fn admitted_transactions_earn_further_requests() {
        let limits = RateLimits::with_clock(&FakeRelativeClock::default(), false, 1);
        let payer = "192.0.2.1".parse().unwrap();
        let non_payer = "192.0.2.2".parse().unwrap();
        let allowed =
            |class, client| (0..20_000).filter(|_| limits.take(class, client).is_ok()).count();
        for _ in 0..5_000 {
            limits.take(CostClass::Tx, payer).unwrap();
            limits.credit(payer);
            limits.take(CostClass::Job, payer).unwrap();
            limits.take(CostClass::Job, payer).unwrap();
        }
        assert_eq!(allowed(CostClass::Tx, non_payer), 20);
        assert_eq!(allowed(CostClass::Heavy, payer), 10);
        assert_eq!(allowed(CostClass::Tx, payer), CREDITS_MAX as usize - 2);
    }

    #[test]
    fn paid_chunks_are_not_limited_and_earn_nothing_more() {
        let limits = RateLimits::with_clock(&FakeRelativeClock::default(), false, 1);
        let client = "192.0.2.1".parse().unwrap();
        let account = Address([1; 20]);
        for _ in 0..10_000 {
            limits.take(CostClass::Blob, client).unwrap();
            limits.take_account(CostClass::Blob, &account).unwrap();
            limits.refund(client, account);
        }
        assert_eq!((0..100).filter(|_| limits.take(CostClass::Blob, client).is_ok()).count(), 32);
    }

    #[test]
    fn idle_addresses_are_forgotten_and_busy_ones_stay_limited() {
        let clock = FakeRelativeClock::default();
        let limits = RateLimits::with_clock(&clock, false, 1);
        let address = |number: u32| IpAddr::V4(number.into());
        for number in 1..10_000 {
            limits.take(CostClass::Read, address(number)).unwrap();
        }
        clock.advance(FORGET_INTERVAL);
        while limits.take(CostClass::Read, address(0)).is_ok() {}
        limits.ips.forget_idle();
        assert_eq!(limits.ips.read.len(), 1);
        assert!(limits.take(CostClass::Read, address(0)).is_err());
    }

    #[test]
    fn accounts_have_their_own_limit() {
        let limits = RateLimits::with_clock(&FakeRelativeClock::default(), false, 1);
        let one = Address([1; 20]);
        let other = Address([2; 20]);
        let results = (0..200).map(|_| limits.take_account(CostClass::Blob, &one));
        assert_eq!(results.filter(Result::is_ok).count(), 64);
        assert!(limits.take_account(CostClass::Blob, &other).is_ok());
    }

    #[test]
    fn ipv6_addresses_share_the_limit_of_their_network() {
        let a: IpAddr = "2001:db8::1".parse().unwrap();
        let b: IpAddr = "2001:db8::ffff".parse().unwrap();
        let c: IpAddr = "2001:db8:0:1::1".parse().unwrap();
        assert_eq!(network_of(a), network_of(b));
        assert_ne!(network_of(a), network_of(c));
        assert_eq!(
            network_of("::ffff:192.0.2.1".parse().unwrap()),
            "192.0.2.1".parse::<IpAddr>().unwrap()
        );
    }
}
