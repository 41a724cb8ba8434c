//! Address book: the addresses of peers, from their signed records and from this node's own
//! connections. Discovery fills the book, and [`crate::connections::dial_targets`] chooses peers from it. The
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

use crate::connections::ip_guard::{host_prefix, ip_address};
use crate::discovery::node_address::{NODE_ADDRESSES_MAX, NodeAddress};
use crate::discovery::peer_record::PeerRecord;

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
        let mut addresses: Vec<Multiaddr> = self
            .record
            .iter()
            .flat_map(PeerRecord::addresses)
            .filter(|address| address.is_usable(allow_private))
            .copied()
            .map(Multiaddr::from)
            .collect();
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
        self.validators.iter().copied().filter(move |peer| !self.known.contains_key(peer))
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
        self.known
            .range(first..)
            .chain(self.known.range(..first))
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
        peers
            .iter()
            .filter_map(|peer| self.known.get(peer))
            .flat_map(|entry| &entry.reached)
            .filter_map(ip_address)
            .map(host_prefix)
            .collect()
    }

    /// The networks of a peer's public addresses.
    fn networks_of(&self, peer: &PeerId) -> BTreeSet<IpAddr> {
        self.addresses_of(peer)
            .iter()
            .filter_map(NodeAddress::from_multiaddr)
            .filter_map(|address| address.network())
            .collect()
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
            self.networks_of(peer).into_iter().map(move |network| (network, is_validator))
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
        self.known
            .iter()
            .filter(|&(peer, entry)| {
                entry.retry_at <= now && !is_excluded(peer) && !groups_of(peer).any(is_full)
            })
            .min_by_key(|&(peer, entry)| {
                (
                    prefers_validators && !self.is_validator(peer),
                    entry.failures,
                    entry.reached.is_empty(),
                    random.hash_one(peer),
                )
            })
            .map(|(peer, _)| *peer)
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
mod tests {
    //! Tests of the address book: which signed address records it stores, evicts and shares, and which
    //! peers it chooses to dial.

    use super::*;
    use crate::discovery::peer_record::RECORD_LIFETIME_MS;
    use crate::identity::node_key::NodeKey;

    const NOW_MS: u64 = 1_704_067_200_000;
    /// Monotonic time at which peers are chosen.
    const LATER: Duration = Duration::from_secs(60);

    fn chain() -> ChainId {
        ChainId::of_genesis(b"palisade-local")
    }

    fn key(number: u16) -> NodeKey {
        let mut bytes = [1; 32];
        bytes[..2].copy_from_slice(&number.to_be_bytes());
        NodeKey::from_bytes(bytes).unwrap()
    }

    fn record_at(number: u16, issued_ms: u64, address: &str) -> PeerRecord {
        let address = NodeAddress::from_multiaddr(&address.parse().unwrap());
        PeerRecord::sign(&key(number), &chain(), issued_ms, vec![address.unwrap()])
    }

    /// A record of node `number`. The nodes 0 to 255 are in different /16 networks.
    fn record(number: u16) -> PeerRecord {
        let [a, b] = number.to_be_bytes();
        record_at(number, NOW_MS, &format!("/ip4/11.{b}.{a}.1/tcp/1"))
    }

    fn book_with(records: impl IntoIterator<Item = PeerRecord>) -> AddressBook {
        let mut book = AddressBook::default();
        for record in records {
            assert_eq!(book.add_record(record, &chain(), NOW_MS), Ok(true));
        }
        book
    }

    fn dialled_address(port: u16) -> Multiaddr {
        format!("/ip4/12.0.0.1/tcp/{port}").parse().unwrap()
    }

    /// `add_record` returns whether the addresses of the peer have changed.
    #[test]
    fn only_newer_valid_records_are_stored() {
        let public = "/ip4/11.0.0.2/tcp/1";
        let mut book = book_with([record(1)]);
        let mut add = |record| book.add_record(record, &chain(), NOW_MS);
        let replayed = record_at(1, NOW_MS - 1, public);
        assert_eq!(add(replayed), Ok(false));
        let same_time = record_at(1, NOW_MS, public);
        assert_eq!(add(same_time), Ok(false));
        let expired = record_at(2, NOW_MS - RECORD_LIFETIME_MS, public);
        assert_eq!(add(expired), Ok(false));
        let from_the_future = record_at(1, NOW_MS + 3_600_000, public);
        assert_eq!(add(from_the_future), Ok(false));
        let other_chain = ChainId::of_genesis(b"elsewhere");
        let address = NodeAddress::from_multiaddr(&public.parse().unwrap()).unwrap();
        let foreign = PeerRecord::sign(&key(3), &other_chain, NOW_MS, vec![address]);
        assert_eq!(add(foreign), Err(BadSignature));
        let renewed = record_at(1, NOW_MS + 1, "/ip4/11.1.0.1/tcp/1");
        assert_eq!(add(renewed), Ok(false), "the address has not changed");
        let moved = record_at(1, NOW_MS + 2, public);
        assert_eq!(add(moved), Ok(true));
        assert_eq!(book.known.len(), 1);
        let moved_to: Multiaddr = public.parse().unwrap();
        assert_eq!(book.addresses_of(&key(1).peer_id()), [moved_to]);
    }

    /// The records are signed for another chain, so this also shows that they are refused before their
    /// signatures are verified.
    #[test]
    fn ten_thousand_private_addresses_are_not_stored() {
        let other_chain = ChainId::of_genesis(b"elsewhere");
        let mut book = AddressBook::default();
        for number in 0..10_000_u16 {
            let [a, b] = number.to_be_bytes();
            let address = format!("/ip4/192.168.{a}.{b}/tcp/1").parse().unwrap();
            let address = NodeAddress::from_multiaddr(&address).unwrap();
            let record = PeerRecord::sign(&key(number), &other_chain, NOW_MS, vec![address]);
            assert_eq!(book.add_record(record, &chain(), NOW_MS), Ok(false));
        }
        assert!(book.known.is_empty());
        assert_eq!(book.choose(&[], LATER, |_| false), None);
    }

    #[test]
    fn private_addresses_are_dialled_if_allowed() {
        let local = record_at(1, NOW_MS, "/ip4/127.0.0.1/tcp/1");
        let mut book = AddressBook::new(Vec::new(), true);
        assert_eq!(book.add_record(local, &chain(), NOW_MS), Ok(true));
        let stored = book.known_peers(&[]);
        let peer = key(1).peer_id();
        let allowed = AddressBook::new(stored.clone(), true);
        assert_eq!(allowed.addresses_of(&peer).len(), 1);
        let forbidden = AddressBook::new(stored, false);
        assert_eq!(forbidden.choose(&[], LATER, |_| false), None);
    }

    /// The book is full. This node has reached one of its peers, and another belongs to a validator.
    /// Both are still there after a thousand new records.
    #[test]
    fn fake_peers_evict_neither_reached_peers_nor_validators() {
        let mut book = book_with((0..1_000).map(record));
        let [honest, validator] = [key(0), key(1)].map(|key| key.peer_id());
        assert!(book.on_connected(honest, &dialled_address(1), NOW_MS));
        book.set_validators(BTreeSet::from([validator]));
        for number in 1_000..2_000 {
            assert_eq!(book.add_record(record(number), &chain(), NOW_MS), Ok(true));
            assert_eq!(book.known.len(), KNOWN_PEERS_MAX);
        }
        assert!(book.known.contains_key(&honest));
        assert!(book.known.contains_key(&validator));
    }

    /// This node has reached a thousand nodes of one attacker, and then a validator announces its
    /// address.
    #[test]
    fn only_validators_are_added_to_a_book_full_of_reached_peers() {
        let mut book = book_with((0..1_000).map(record));
        for number in 0..1_000 {
            book.on_connected(key(number).peer_id(), &dialled_address(number), NOW_MS);
        }
        let newcomer = record(1_000);
        let added = book.add_record(newcomer.clone(), &chain(), NOW_MS);
        assert_eq!(added, Ok(false));
        book.set_validators(BTreeSet::from([newcomer.peer()]));
        let added = book.add_record(newcomer, &chain(), NOW_MS);
        assert_eq!(added, Ok(true));
        assert_eq!(book.known.len(), KNOWN_PEERS_MAX);
    }

    #[test]
    fn number_of_reached_peers_is_bounded() {
        let mut book = AddressBook::default();
        for port in 1..3_000 {
            book.on_connected(PeerId::random(), &dialled_address(port), NOW_MS);
        }
        assert_eq!(book.known_peers(&[]).len(), KNOWN_PEERS_MAX);
    }

    #[test]
    fn shared_records_start_at_the_requested_peer_and_wrap_around() {
        let book = book_with((0..5).map(record));
        let ids: Vec<PeerId> = book.known.keys().copied().collect();
        let answer = |first| -> Vec<PeerId> {
            book.records_from(first, NOW_MS).map(PeerRecord::peer).collect()
        };
        assert_eq!(answer(ids[0]), ids);
        assert_eq!(answer(ids[3]), [ids[3], ids[4], ids[0], ids[1], ids[2]]);
        let later = NOW_MS + RECORD_LIFETIME_MS;
        assert_eq!(book.records_from(ids[0], later).count(), 0);
    }

    /// Chooses peers until none is left.
    fn choose_all(book: &AddressBook) -> Vec<PeerId> {
        let mut chosen = Vec::new();
        while let Some(peer) = book.choose(&chosen, LATER, |peer| chosen.contains(peer)) {
            chosen.push(peer);
        }
        chosen
    }

    #[test]
    fn at_most_two_peers_of_one_ip_network_are_chosen() {
        let same_network = (10..60).map(|number| {
            let address = format!("/ip4/13.7.{number}.1/tcp/1");
            record_at(number, NOW_MS, &address)
        });
        let book = book_with(same_network.chain((0..3).map(record)));
        let chosen = choose_all(&book);
        assert_eq!(chosen.len(), 5);
        for number in 0..3 {
            assert!(chosen.contains(&key(number).peer_id()));
        }
    }

    /// This node has chosen the maximum number of peers in one /16. A third peer there belongs to a
    /// validator, and is chosen too.
    #[test]
    fn validators_have_their_own_limit_per_ip_network() {
        let same_network = (0..3).map(|number| {
            let address = format!("/ip4/13.7.{number}.1/tcp/1");
            record_at(number, NOW_MS, &address)
        });
        let mut book = book_with(same_network);
        let chosen = choose_all(&book);
        assert_eq!(chosen.len(), PEERS_PER_NETWORK_MAX);
        let is_chosen = |peer: &PeerId| chosen.contains(peer);
        let mut peers = (0..3).map(|number| key(number).peer_id());
        let validator = peers.find(|peer| !is_chosen(peer)).unwrap();
        book.set_validators(BTreeSet::from([validator]));
        assert_eq!(book.choose(&chosen, LATER, is_chosen), Some(validator));
    }

    #[test]
    fn validators_are_missing_until_their_addresses_are_known() {
        let [known, unknown] = [0, 1].map(|number| key(number).peer_id());
        let mut book = book_with([record(0)]);
        book.set_validators(BTreeSet::from([known, unknown]));
        assert!(book.missing_validators().eq([unknown]));
    }

    #[test]
    fn every_second_choice_is_a_validator() {
        let mut book = book_with((0..100).map(record));
        let validators = BTreeSet::from([1, 2, 3].map(|number| key(number).peer_id()));
        book.set_validators(validators.clone());
        let chosen = choose_all(&book);
        let first = chosen.iter().take(6);
        assert_eq!(first.filter(|peer| validators.contains(*peer)).count(), 3);
    }

    #[test]
    fn peers_that_failed_are_chosen_last() {
        let mut book = book_with((0..3).map(record));
        let [failed, reached, untried] = [0, 1, 2].map(|number| key(number).peer_id());
        for peer in [failed, reached] {
            assert!(book.on_connected(peer, &dialled_address(1), NOW_MS));
        }
        book.on_failure(&failed, LATER);
        assert_eq!(choose_all(&book), [reached, untried, failed]);
        let others = [reached, untried];
        let early = LATER - Duration::from_secs(1);
        let next = book.choose(&others, early, |peer| others.contains(peer));
        assert_eq!(next, None);
    }
}
