//! Address book: the addresses of peers, from their signed records and from this node's own
//! connections. Discovery fills the book, and [`crate::dial_targets`] chooses peers from it. The
//! caller passes the current time.
//!
//! An attacker can create any number of peer ids. When the book is full, a new peer therefore
//! replaces one that this node has never reached, if there is any. Nodes that belong to validators
//! are never replaced.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};
use protocol::digest::ChainId;
use protocol::keys::BadSignature;

use crate::ip_guard::{host_prefix, ip_address};
use crate::node_address::{NODE_ADDRESSES_MAX, NodeAddress};
use crate::peer_record::PeerRecord;

/// Maximum number of known peers.
const KNOWN_PEERS_MAX: usize = 1_000;
/// Maximum number of peers in one IP network (a /16, or a /32 for IPv6) that
/// [`AddressBook::choose`] picks. Validators and other peers are counted separately.
const PEERS_PER_NETWORK_MAX: usize = 2;

/// A peer whose addresses are known, as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownPeer {
    pub peer: PeerId,
    /// Addresses at which this node has reached it, newest first, at most four.
    pub addresses: Vec<Multiaddr>,
    /// Its latest address record.
    pub record: Option<PeerRecord>,
    /// Whether it is one of the first peers to dial after a restart.
    pub is_anchor: bool,
}

#[derive(Clone, Debug, Default)]
struct Entry {
    /// Addresses at which this node has reached the peer, newest first.
    reached: Vec<Multiaddr>,
    record: Option<PeerRecord>,
    /// Number of failed dials and lost connections since this node last reached the peer.
    failures: u32,
    /// Earliest time of the next dial after a failure.
    retry_at: Duration,
}

impl Entry {
    /// The addresses of the record that may be dialled, then the other addresses at which the peer was reached.
    fn addresses(&self, allow_private: bool) -> Vec<Multiaddr> {
        let announced = self.record.iter().flat_map(PeerRecord::addresses);
        let usable = announced.filter(|address| address.is_usable(allow_private));
        let mut addresses: Vec<Multiaddr> = usable.copied().map(Multiaddr::from).collect();
        for address in &self.reached {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }
}

/// The addresses of known peers.
#[derive(Debug, Default)]
pub(crate) struct AddressBook {
    known: BTreeMap<PeerId, Entry>,
    /// Nodes of validators, which are never removed.
    validators: BTreeSet<PeerId>,
    /// Whether to dial private addresses that peers have announced.
    allow_private: bool,
}

impl AddressBook {
    pub(crate) fn new(known: Vec<KnownPeer>, allow_private: bool) -> Self {
        let entry_of = |known: KnownPeer| {
            let entry = Entry {
                reached: known.addresses.into_iter().take(NODE_ADDRESSES_MAX).collect(),
                record: known.record.filter(|record| record.peer() == known.peer),
                ..Entry::default()
            };
            let is_usable = !entry.addresses(allow_private).is_empty();
            is_usable.then_some((known.peer, entry))
        };
        let known = known.into_iter().take(KNOWN_PEERS_MAX);
        Self {
            known: known.filter_map(entry_of).collect(),
            validators: BTreeSet::new(),
            allow_private,
        }
    }

    /// Replaces the set of nodes that belong to validators.
    pub(crate) fn set_validators(&mut self, validators: BTreeSet<PeerId>) {
        self.validators = validators;
    }

    /// Whether a peer is a node that belongs to a validator.
    pub(crate) fn is_validator(&self, peer: &PeerId) -> bool {
        self.validators.contains(peer)
    }

    /// Nodes of validators whose addresses are not known.
    pub(crate) fn missing_validators(&self) -> impl Iterator<Item = PeerId> {
        let validators = self.validators.iter().copied();
        validators.filter(move |peer| !self.known.contains_key(peer))
    }

    /// Records a successful dial. Returns whether the known addresses of the peer have changed.
    pub(crate) fn on_connected(&mut self, peer: PeerId, address: &Multiaddr, now_ms: u64) -> bool {
        let address = without_peer_id(address);
        if !self.make_room_for(&peer, now_ms) {
            return false;
        }
        let entry = self.known.entry(peer).or_default();
        entry.failures = 0;
        if entry.reached.first() == Some(&address) {
            return false;
        }
        entry.reached.retain(|known| *known != address);
        entry.reached.insert(0, address);
        entry.reached.truncate(NODE_ADDRESSES_MAX);
        true
    }

    /// Records a failed dial or a lost connection. [`Self::choose`] does not return the peer before
    /// `retry_at`, and afterwards prefers peers with fewer failures.
    pub(crate) fn on_failure(&mut self, peer: &PeerId, retry_at: Duration) {
        if let Some(entry) = self.known.get_mut(peer) {
            entry.failures = entry.failures.saturating_add(1);
            entry.retry_at = retry_at;
        }
    }

    pub(crate) fn failures(&self, peer: &PeerId) -> u32 {
        self.known.get(peer).map_or(0, |entry| entry.failures)
    }

    /// Stores a record if it is valid now, newer than the stored one, and has an address that may
    /// be dialled. Returns whether the addresses of the peer have changed; if so, its failures and
    /// backoff are reset.
    ///
    /// # Errors
    /// If the signature is invalid. It is verified only for records that would be stored.
    pub(crate) fn add_record(
        &mut self,
        record: PeerRecord,
        chain: &ChainId,
        now_ms: u64,
    ) -> Result<bool, BadSignature> {
        let peer = record.peer();
        let stored = self.known.get(&peer).and_then(|entry| entry.record.as_ref());
        let is_newer = stored.is_none_or(|stored| record.issued_ms() > stored.issued_ms());
        let has_moved = stored.is_none_or(|stored| record.addresses() != stored.addresses());
        let mut addresses = record.addresses().iter();
        let is_usable = addresses.any(|address| address.is_usable(self.allow_private));
        if !(is_newer && is_usable && record.is_valid_at(now_ms)) {
            return Ok(false);
        }
        record.verify(chain)?;
        if !self.make_room_for(&peer, now_ms) {
            return Ok(false);
        }
        let entry = self.known.entry(peer).or_default();
        entry.record = Some(record);
        if has_moved {
            entry.failures = 0;
            entry.retry_at = Duration::ZERO;
        }
        Ok(has_moved)
    }

    /// Removes another peer if the book is full. Returns `false` if none may be removed. Nodes of
    /// validators always stay. A peer that was reached and has a valid record is replaced only by
    /// the node of a validator. Validators need that exception because an attacker can fill the
    /// book with such peers from a single address.
    fn make_room_for(&mut self, peer: &PeerId, now_ms: u64) -> bool {
        if self.known.len() < KNOWN_PEERS_MAX || self.known.contains_key(peer) {
            return true;
        }
        let is_validator = self.validators.contains(peer);
        let random = RandomState::new();
        // `(was reached, has a valid record)`: the peer with the lowest rank is evicted.
        let rank = |entry: &Entry| {
            let record = entry.record.as_ref();
            let is_valid = record.is_some_and(|record| record.is_valid_at(now_ms));
            (!entry.reached.is_empty(), is_valid)
        };
        let evicted = self
            .known
            .iter()
            .filter(|&(peer, entry)| {
                !self.validators.contains(peer) && (is_validator || rank(entry) != (true, true))
            })
            .min_by_key(|&(peer, entry)| (rank(entry), random.hash_one(peer)))
            .map(|(peer, _)| *peer);
        evicted.is_some_and(|evicted| self.known.remove(&evicted).is_some())
    }

    /// The valid records in the order of peer ids, starting at `first` and wrapping around.
    pub(crate) fn records_from(
        &self,
        first: PeerId,
        now_ms: u64,
    ) -> impl Iterator<Item = &PeerRecord> {
        let following = self.known.range(first..).chain(self.known.range(..first));
        following
            .filter_map(|(_, entry)| entry.record.as_ref())
            .filter(move |record| record.is_valid_at(now_ms))
    }

    /// All addresses that may be dialled, those of the latest record first.
    pub(crate) fn addresses_of(&self, peer: &PeerId) -> Vec<Multiaddr> {
        let entry = self.known.get(peer);
        entry.map_or_else(Vec::new, |entry| entry.addresses(self.allow_private))
    }

    /// The IP addresses at which this node has reached these peers, as [`host_prefix`] returns them.
    pub(crate) fn reached_ips(&self, peers: &HashSet<PeerId>) -> HashSet<IpAddr> {
        let entries = peers.iter().filter_map(|peer| self.known.get(peer));
        entries.flat_map(|entry| &entry.reached).filter_map(ip_address).map(host_prefix).collect()
    }

    /// The networks of a peer's public addresses.
    fn networks_of(&self, peer: &PeerId) -> BTreeSet<IpAddr> {
        let addresses = self.addresses_of(peer);
        let addresses = addresses.iter().filter_map(NodeAddress::from_multiaddr);
        addresses.filter_map(|address| address.network()).collect()
    }

    /// Chooses one more peer to connect to, in addition to those already `chosen`.
    ///
    /// Two rules keep one attacker from controlling all chosen peers. Every second peer is a node
    /// of a validator, if one is available. At most [`PEERS_PER_NETWORK_MAX`] peers are in the same
    /// network; validators are counted separately, so that other peers cannot crowd them out.
    ///
    /// Within these rules, peers with fewer failures come first, then peers that this node has
    /// reached before. Ties are broken at random.
    pub(crate) fn choose(
        &self,
        chosen: &[PeerId],
        now: Duration,
        is_excluded: impl Fn(&PeerId) -> bool,
    ) -> Option<PeerId> {
        // The limit per network applies to each group `(network, is_validator)`.
        let groups_of = |peer: &PeerId| {
            let is_validator = self.is_validator(peer);
            let networks = self.networks_of(peer).into_iter();
            networks.map(move |network| (network, is_validator))
        };
        let mut group_sizes: HashMap<(IpAddr, bool), usize> = HashMap::new();
        for group in chosen.iter().flat_map(groups_of) {
            *group_sizes.entry(group).or_default() += 1;
        }
        let is_full = |group: (IpAddr, bool)| {
            group_sizes.get(&group).copied().unwrap_or(0) >= PEERS_PER_NETWORK_MAX
        };
        let validators = chosen.iter().filter(|peer| self.is_validator(peer));
        let prefers_validators = validators.count() * 2 <= chosen.len();
        let random = RandomState::new();
        let candidates = self.known.iter().filter(|&(peer, entry)| {
            entry.retry_at <= now && !is_excluded(peer) && !groups_of(peer).any(is_full)
        });
        let best = candidates.min_by_key(|&(peer, entry)| {
            (
                prefers_validators && !self.is_validator(peer),
                entry.failures,
                entry.reached.is_empty(),
                random.hash_one(peer),
            )
        });
        best.map(|(peer, _)| *peer)
    }

    /// All known peers, for storage.
    pub(crate) fn known_peers(&self, anchors: &[PeerId]) -> Vec<KnownPeer> {
        self.known
            .iter()
            .map(|(peer, entry)| KnownPeer {
                peer: *peer,
                addresses: entry.reached.clone(),
                record: entry.record.clone(),
                is_anchor: anchors.contains(peer),
            })
            .collect()
    }
}

/// Removes the peer id at the end of an address.
pub(crate) fn without_peer_id(address: &Multiaddr) -> Multiaddr {
    let mut address = address.clone();
    if matches!(address.iter().last(), Some(Protocol::P2p(_))) {
        address.pop();
    }
    address
}

#[cfg(test)]
#[path = "address_book_tests.rs"]
mod tests;
