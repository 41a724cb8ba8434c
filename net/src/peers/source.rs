//! Limits on address records by their *source*: the IP address of the connection over which this
//! node learned of a peer. Peer ids and the addresses inside a record cost an attacker nothing, so
//! no limit can rest on them.

use std::collections::HashMap;
use std::net::IpAddr;

use crate::identity::node_address::prefix;

/// A size of address ranges, with the limits that apply to each such range.
#[derive(Clone, Copy, Debug)]
pub(super) struct RangeLimits {
    v4_prefix: u8,
    v6_prefix: u8,
    /// Maximum number of peers in the address book whose sources are in one range.
    pub(super) stored_max: usize,
    /// Maximum number of their records in one response.
    shared_max: usize,
}

const HOST: RangeLimits =
    RangeLimits { v4_prefix: 32, v6_prefix: 64, stored_max: 32, shared_max: 2 };
const SUBNET: RangeLimits =
    RangeLimits { v4_prefix: 24, v6_prefix: 48, stored_max: 64, shared_max: 4 };
pub(super) const NETWORK: RangeLimits =
    RangeLimits { v4_prefix: 16, v6_prefix: 32, stored_max: 128, shared_max: 8 };
/// From the narrowest to the widest.
pub(super) const RANGES: [RangeLimits; 3] = [HOST, SUBNET, NETWORK];

impl RangeLimits {
    /// The first address of the range that contains `ip`.
    pub(super) fn of(self, ip: IpAddr) -> IpAddr {
        prefix(ip, self.v4_prefix, self.v6_prefix)
    }
}

/// Drops the items above each range's limit for one response, and orders the others so that every
/// range has an item before any has a second. `items` have their sources, and are in random order.
pub(super) fn share_fairly<T>(mut items: Vec<(IpAddr, T)>) -> impl Iterator<Item = T> {
    for range in RANGES {
        let mut counts: HashMap<IpAddr, usize> = HashMap::new();
        let with_turn = |item: (IpAddr, T)| {
            let turn = counts.entry(range.of(item.0)).or_default();
            *turn += 1;
            (*turn <= range.shared_max).then_some((*turn, item))
        };
        let mut turns: Vec<_> = items.into_iter().filter_map(with_turn).collect();
        turns.sort_by_key(|(turn, _)| *turn);
        items = turns.into_iter().map(|(_, item)| item).collect();
    }
    items.into_iter().map(|(_, item)| item)
}
