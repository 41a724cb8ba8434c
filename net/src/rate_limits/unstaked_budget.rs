//! The gossip budget that all unstaked peers share. An attacker can create any number of peer ids,
//! so limits for each peer do not bound what they put into gossipsub's caches.
//!
//! A message is charged before gossipsub sees it, and refunded if it turns out to be new and valid.
//! The budget's income is divided equally among IP addresses, and then among the peers of an address.
//! A quarter is reserved for peers that this node has dialled. What a peer does not need goes into a
//! surplus, which any peer may use. All amounts are in bytes.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use libp2p::PeerId;

/// Bytes that all unstaked peers together gain in a millisecond: about 1 MiB a second.
const INCOME_PER_MS: i64 = 1 << 10;
/// The part of the income that is reserved for dialled peers is one in this many.
const DIALLED_DIVISOR: i64 = 4;
/// The largest burst, in bytes, that unstaked peers can send beyond their own balances.
const SURPLUS_MAX: i64 = 8 << 20;
/// The most bytes that one peer can save up.
const BALANCE_MAX: i64 = 256 << 10;
/// Gossipsub keeps about 700 bytes for two minutes for a message of any length. At this price the
/// income buys 250 messages a second, or about 20 MiB.
const CACHE_ENTRY_COST: i64 = 4 << 10;
/// The price in bytes of one of gossipsub's control messages.
const CONTROL_COST: i64 = 512;
/// Control messages leave this much of a balance, so that they cannot hold up the peer's transactions.
const CONTROL_BALANCE_MIN: i64 = 32 << 10;

pub(crate) const fn message_cost(bytes: &[u8]) -> i64 {
    CACHE_ENTRY_COST + bytes.len() as i64
}

/// Peers of the same origin divide one share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PeerOrigin {
    pub(crate) is_dialled: bool,
    pub(crate) host: Option<IpAddr>,
}

#[derive(Debug)]
pub(crate) struct UnstakedBudget {
    balances: HashMap<PeerId, (PeerOrigin, i64)>,
    surplus: i64,
    refilled_at: Duration,
}

impl UnstakedBudget {
    pub(crate) fn new(now: Duration) -> Self {
        Self { balances: HashMap::new(), surplus: SURPLUS_MAX, refilled_at: now }
    }

    /// A peer without an origin is exempt, or gone. A new peer starts with an empty balance, so that
    /// changing identities gains nothing.
    pub(crate) fn set_origin(&mut self, peer: PeerId, origin: Option<PeerOrigin>) {
        let balance = self.balances.remove(&peer).map_or(0, |(_, balance)| balance);
        self.balances.extend(origin.map(|origin| (peer, (origin, balance))));
    }

    pub(crate) fn applies_to(&self, peer: &PeerId) -> bool {
        self.balances.contains_key(peer)
    }

    /// One message may overdraw a balance, so that a new peer need not save up for it.
    pub(crate) fn take_message(&mut self, peer: &PeerId, bytes: &[u8]) -> bool {
        self.take(peer, message_cost(bytes), 1)
    }

    pub(crate) fn take_control(&mut self, peer: &PeerId, count: u32) -> bool {
        let cost = CONTROL_COST * i64::from(count);
        self.take(peer, cost, cost + CONTROL_BALANCE_MIN)
    }

    fn take(&mut self, peer: &PeerId, cost: i64, balance_min: i64) -> bool {
        match self.balances.get_mut(peer) {
            // Only unstaked peers have a balance. The others are exempt.
            None => {}
            Some((_, balance)) if *balance >= balance_min => *balance -= cost,
            Some(_) if self.surplus >= cost => self.surplus -= cost,
            Some(_) => return false,
        }
        true
    }

    pub(crate) fn refund(&mut self, peer: &PeerId, amount: i64) {
        if let Some((_, balance)) = self.balances.get_mut(peer) {
            // The cap keeps a peer from saving up for a flood. What exceeds it goes to the surplus.
            let kept = amount.min(BALANCE_MAX - *balance);
            *balance += kept;
            self.surplus = SURPLUS_MAX.min(self.surplus + amount - kept);
        }
    }

    /// Distributes the income since the last call.
    pub(crate) fn refill(&mut self, now: Duration) {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.refilled_at, now));
        let income =
            INCOME_PER_MS * i64::from(u32::try_from(elapsed.as_millis()).unwrap_or(u32::MAX));
        let mut peers: HashMap<PeerOrigin, i64> = HashMap::new();
        for (origin, _) in self.balances.values() {
            *peers.entry(*origin).or_default() += 1;
        }
        let dialled = peers.keys().filter(|origin| origin.is_dialled).count() as i64;
        let reserved = income / DIALLED_DIVISOR;
        // The shares are rounded down, and the remainders go to the surplus with what peers cannot
        // keep.
        let mut unused = income;
        for (origin, balance) in self.balances.values_mut() {
            let common = (income - reserved) / peers.len() as i64;
            // `dialled` counts this origin, so it is not zero here.
            let share = if origin.is_dialled { common + reserved / dialled } else { common };
            let kept = (share / peers[origin]).min(BALANCE_MAX - *balance);
            *balance += kept;
            unused -= kept;
        }
        self.surplus = SURPLUS_MAX.min(self.surplus + unused);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Method: for 100 s, all peers send what they can. Sixty share an address, and always come first.
    #[test]
    fn addresses_get_equal_shares_and_dialled_peers_a_reserve() {
        let mut budget = UnstakedBudget { surplus: 0, ..UnstakedBudget::new(Duration::ZERO) };
        let peers = [(); 62].map(|()| PeerId::random());
        for (number, peer) in (0_u8..).zip(peers) {
            let host = Some(IpAddr::from([10, 0, 0, number.max(59)]));
            budget.set_origin(peer, Some(PeerOrigin { is_dialled: number == 61, host }));
        }
        let mut sent = [0; 62];
        for tick in 1..=400 {
            budget.refill(Duration::from_millis(250) * tick);
            for (peer, sent) in peers.iter().zip(&mut sent) {
                while budget.take_message(peer, &[]) {
                    *sent += 1;
                }
                assert!(!budget.take_control(peer, 8));
            }
        }
        let per_second = [sent[..60].iter().sum(), sent[60], sent[61]].map(|sent: u32| sent / 100);
        assert_eq!(per_second, [63, 62, 125]);
    }
}
