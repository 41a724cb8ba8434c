//! Rate limits of the API for each address and each account.

use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::num::NonZeroU32;
use std::time::Duration;

use governor::clock::{Clock, DefaultClock};
use governor::middleware::NoOpMiddleware;
use governor::state::keyed::DefaultKeyedStateStore;
use governor::{Quota, RateLimiter};
use protocol::digest::Address;

/// Factor for the limits on local chains, where all programs of a developer have the same address.
pub(crate) const LOCAL_FACTOR: u32 = 8;
/// Number of addresses or accounts above which idle ones are removed.
const KEYS_MAX: usize = 100_000;

/// How costly a route is. Each class has a rate limit and a limit on concurrent requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CostClass {
    Read,
    /// Responses with many rows, and requests that need computation.
    Heavy,
    Tx,
    Blob,
    Sse,
    /// Health and metrics. They have their own limit, so that other requests cannot exhaust it.
    Health,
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
    sse: Limiter<K, C>,
    health: Limiter<K, C>,
}

/// The rate limits of a node's API. Tests replace the clock.
#[derive(Debug)]
pub(crate) struct RateLimits<C: Clock = DefaultClock> {
    addresses: ClassLimiters<IpAddr, C>,
    accounts: ClassLimiters<Address, C>,
}

fn quota(per_second: u32, burst: u32, factor: u32) -> Quota {
    let times =
        |number: u32| NonZeroU32::new(number.saturating_mul(factor)).unwrap_or(NonZeroU32::MIN);
    Quota::per_second(times(per_second)).allow_burst(times(burst))
}

fn new_limiter<K: Clone + Eq + Hash, C: Clock + Clone>(quota: Quota, clock: &C) -> Limiter<K, C> {
    RateLimiter::new(quota, DefaultKeyedStateStore::default(), clock.clone())
}

/// Takes one token. The error is the number of seconds until the next one.
fn take<K: Clone + Eq + Hash, C: Clock>(limiter: &Limiter<K, C>, key: &K) -> Result<(), u64> {
    if limiter.len() > KEYS_MAX {
        limiter.retain_recent();
        limiter.shrink_to_fit();
    }
    limiter.check_key(key).map_err(|not_until| {
        let wait = not_until.wait_time_from(limiter.clock().now());
        wait.saturating_add(Duration::from_millis(999))
            .as_secs()
            .max(1)
    })
}

impl<K: Clone + Eq + Hash, C: Clock> ClassLimiters<K, C> {
    const fn limiter(&self, class: CostClass) -> &Limiter<K, C> {
        match class {
            CostClass::Read => &self.read,
            CostClass::Heavy => &self.heavy,
            CostClass::Tx => &self.tx,
            CostClass::Blob => &self.blob,
            CostClass::Sse => &self.sse,
            CostClass::Health => &self.health,
        }
    }
}

impl RateLimits {
    /// The limits for a local or public chain. `tx_factor` is the setting `limits.tx_factor`, which multiplies the
    /// limits of the class `Tx`.
    pub(crate) fn new(local: bool, tx_factor: u32) -> Self {
        Self::with_clock(&DefaultClock::default(), local, tx_factor)
    }
}

impl<C: Clock + Clone> RateLimits<C> {
    fn with_clock(clock: &C, local: bool, tx_factor: u32) -> Self {
        let factor = if local { LOCAL_FACTOR } else { 1 };
        let tx_factor = factor.saturating_mul(tx_factor);
        let by_address = |per_second, burst| new_limiter(quota(per_second, burst, factor), clock);
        let by_account = |per_second, burst| new_limiter(quota(per_second, burst, factor), clock);
        // Each row has the requests per second, and how many may come at once. The closures differ
        // only in the type of the limiter's key.
        Self {
            addresses: ClassLimiters {
                read: by_address(20, 60),
                heavy: by_address(5, 10),
                tx: new_limiter(quota(10, 20, tx_factor), clock),
                blob: by_address(8, 32),
                sse: by_address(1, 4),
                health: by_address(10, 30),
            },
            accounts: ClassLimiters {
                read: by_account(40, 120),
                heavy: by_account(10, 20),
                tx: new_limiter(quota(5, 20, tx_factor), clock),
                blob: by_account(16, 64),
                sse: by_account(2, 8),
                health: by_account(10, 30),
            },
        }
    }

    /// Takes a token of an address. The error is the number of seconds until the next one.
    pub(crate) fn take(&self, class: CostClass, client: IpAddr) -> Result<(), u64> {
        take(self.addresses.limiter(class), &network_of(client))
    }

    /// Takes a token of the account that signed a request. The error is as for [`Self::take`].
    pub(crate) fn take_account(&self, class: CostClass, account: &Address) -> Result<(), u64> {
        take(self.accounts.limiter(class), account)
    }
}

/// The network that an address counts for. For IPv6 it is the /64 prefix, usually one customer.
pub(crate) fn network_of(peer: IpAddr) -> IpAddr {
    match peer {
        IpAddr::V4(_) => peer,
        IpAddr::V6(address) => match address.to_ipv4_mapped() {
            Some(v4) => IpAddr::V4(v4),
            None => {
                let bits = address.to_bits() >> 64 << 64;
                IpAddr::V6(Ipv6Addr::from_bits(bits))
            }
        },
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
        let (one, other) = ("192.0.2.1".parse().unwrap(), "192.0.2.2".parse().unwrap());
        let pass = || {
            let asked = (0..50).map(|_| limits.take(CostClass::Heavy, one));
            asked.filter(Result::is_ok).count()
        };
        assert_eq!(pass(), 10);
        assert_eq!(limits.take(CostClass::Heavy, one), Err(1));
        clock.advance(Duration::from_secs(1));
        assert_eq!(pass(), 5);
        assert!(limits.take(CostClass::Heavy, other).is_ok());
        // Health probes have their own limit.
        assert!(limits.take(CostClass::Health, one).is_ok());
    }

    #[test]
    fn accounts_have_their_own_limit() {
        let limits = RateLimits::with_clock(&FakeRelativeClock::default(), false, 1);
        let (one, other) = (Address([1; 20]), Address([2; 20]));
        let asked = (0..200).map(|_| limits.take_account(CostClass::Blob, &one));
        assert_eq!(asked.filter(Result::is_ok).count(), 64);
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
