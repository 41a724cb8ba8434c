//! Address book: the addresses of peers, from their signed records and from this node's own
//! connections. Discovery fills the book, and [`crate::peers::dial_targets`] chooses peers from it. The
//! caller passes the current time.
//!
//! An attacker can create any number of peer ids. So each peer counts against its
//! [source](super::source), which has a limited share of the book, of each response and of the dials.
//! The source is the peer's own IP address once it has been connected, and until then the address
//! of the node that passed on its record. Nodes that belong to validators are exempt from these
//! limits, and are never replaced.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};
use palisade_protocol::digest::ChainId;
use palisade_protocol::keys::BadSignature;

use crate::identity::node_address::{NODE_ADDRESSES_MAX, NodeAddress, host_prefix, ip_address};
use crate::identity::peer_record::PeerRecord;
use crate::peers::source::{NETWORK, RANGES, share_fairly};
use crate::wire::messages::RECORDS_MAX;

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
    /// The IP address from which this node has learned of it.
    pub source: IpAddr,
    /// Whether it is one of the first peers to dial after a restart.
    pub is_anchor: bool,
}

impl KnownPeer {
    /// The addresses that the peer has announced to everybody, as far as they may be dialled.
    #[must_use]
    pub fn announced(&self, allow_private: bool) -> Vec<Multiaddr> {
        announced(self.record.as_ref(), allow_private)
    }

    /// What holds of the peer on a successor chain. Its record is signed for the old chain, so a node that
    /// passed it on would be punished for a forgery. Only its addresses are kept.
    #[must_use]
    pub fn for_successor(self, allow_private: bool) -> Self {
        let mut addresses = all_addresses(self.record.as_ref(), &self.addresses, allow_private);
        addresses.truncate(NODE_ADDRESSES_MAX);
        Self { addresses, record: None, ..self }
    }
}

fn announced(record: Option<&PeerRecord>, allow_private: bool) -> Vec<Multiaddr> {
    let addresses = record.into_iter().flat_map(PeerRecord::addresses);
    addresses.filter(|it| it.is_usable(allow_private)).copied().map(Multiaddr::from).collect()
}

/// The addresses of the record that may be dialled, then the other addresses at which the peer was reached.
fn all_addresses(
    record: Option<&PeerRecord>,
    reached: &[Multiaddr],
    allow_private: bool,
) -> Vec<Multiaddr> {
    let mut addresses = announced(record, allow_private);
    for address in reached {
        if !addresses.contains(address) {
            addresses.push(address.clone());
        }
    }
    addresses
}

/// The connected peer from which a record came.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordSender {
    pub(crate) peer: PeerId,
    pub(crate) ip: IpAddr,
}

#[derive(Clone, Debug)]
struct BookEntry {
    source: IpAddr,
    /// Whether the peer itself has sent its record since this node started.
    has_announced: bool,
    /// Addresses at which this node has reached the peer, newest first.
    reached: Vec<Multiaddr>,
    record: Option<PeerRecord>,
    /// Number of failed dials and lost connections since this node last reached the peer.
    failures: u32,
    /// Earliest time of the next dial after a failure.
    retry_at: Duration,
}

impl BookEntry {
    const fn new(source: IpAddr) -> Self {
        Self {
            source,
            has_announced: false,
            reached: Vec::new(),
            record: None,
            failures: 0,
            retry_at: Duration::ZERO,
        }
    }

    fn valid_record(&self, now_ms: u64) -> Option<&PeerRecord> {
        self.record.as_ref().filter(|record| record.is_valid_at(now_ms))
    }

    fn addresses(&self, allow_private: bool) -> Vec<Multiaddr> {
        all_addresses(self.record.as_ref(), &self.reached, allow_private)
    }
}

/// The addresses of known peers.
#[derive(Debug, Default)]
pub(crate) struct AddressBook {
    known: BTreeMap<PeerId, BookEntry>,
    /// Nodes of validators, which are never removed.
    validators: BTreeSet<PeerId>,
    /// Whether to dial private addresses that peers have announced.
    allow_private: bool,
}

impl AddressBook {
    pub(crate) fn new(known: Vec<KnownPeer>, allow_private: bool) -> Self {
        let entry_of = |known: KnownPeer| {
            let entry = BookEntry {
                reached: known.addresses.into_iter().take(NODE_ADDRESSES_MAX).collect(),
                record: known.record.filter(|record| record.peer() == known.peer),
                ..BookEntry::new(known.source)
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
        let Some(entry) = ip_address(&address).and_then(|ip| self.entry_from(peer, ip, now_ms))
        else {
            return false;
        };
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
            entry.retry_at = entry.retry_at.max(retry_at);
        }
    }

    pub(crate) fn failures(&self, peer: &PeerId) -> u32 {
        self.known.get(peer).map_or(0, |entry| entry.failures)
    }

    /// Stores a record if it is valid now, newer than the stored one, has an address that may be
    /// dialled, and its source has capacity. Returns whether the addresses of the peer have changed; if
    /// so, its failures and backoff are reset.
    ///
    /// # Errors
    /// If the signature is invalid. It is verified only for records that are new and usable.
    pub(crate) fn add_record(
        &mut self,
        record: PeerRecord,
        sender: RecordSender,
        chain: &ChainId,
        now_ms: u64,
    ) -> Result<bool, BadSignature> {
        let peer = record.peer();
        // Otherwise an attacker could keep a peer within its own share, by passing its record on first.
        let is_own = peer == sender.peer;
        if is_own
            && self.known.contains_key(&peer)
            && let Some(entry) = self.entry_from(peer, sender.ip, now_ms)
        {
            entry.has_announced = true;
        }
        let stored = self.known.get(&peer).and_then(|entry| entry.record.as_ref());
        let is_newer = stored.is_none_or(|stored| record.issued_ms() > stored.issued_ms());
        let has_moved = stored.is_none_or(|stored| record.addresses() != stored.addresses());
        let mut addresses = record.addresses().iter();
        let is_usable = addresses.any(|address| address.is_usable(self.allow_private));
        if !(is_newer && is_usable && record.is_valid_at(now_ms)) {
            return Ok(false);
        }
        record.verify(chain)?;
        let source = self.known.get(&peer).map_or(sender.ip, |entry| entry.source);
        let Some(entry) = self.entry_from(peer, source, now_ms) else {
            return Ok(false);
        };
        entry.record = Some(record);
        entry.has_announced |= is_own;
        if has_moved {
            entry.failures = 0;
            entry.retry_at = Duration::ZERO;
        }
        Ok(has_moved)
    }

    /// The entry of a peer, which counts against `source` from now on. If there is no capacity for
    /// that, a known peer keeps its old source, and a new one gets no entry.
    fn entry_from(&mut self, peer: PeerId, source: IpAddr, now_ms: u64) -> Option<&mut BookEntry> {
        let is_new_source = self.known.get(&peer).is_none_or(|entry| entry.source != source);
        if is_new_source
            && self.ensure_capacity_in_source(&peer, source, now_ms)
            && self.ensure_capacity_in_book(&peer, now_ms)
        {
            self.known.entry(peer).or_insert_with(|| BookEntry::new(source)).source = source;
        }
        self.known.get_mut(&peer)
    }

    /// If a range around `source` is full, removes one of its peers that has failed or has no valid
    /// record. Returns `false` if there is none.
    fn ensure_capacity_in_source(&mut self, peer: &PeerId, source: IpAddr, now_ms: u64) -> bool {
        if self.is_validator(peer) {
            return true;
        }
        for range in RANGES {
            let members = self.known.iter().filter(|&(other, entry)| {
                range.of(entry.source) == range.of(source)
                    && other != peer
                    && !self.is_validator(other)
            });
            if members.clone().count() >= range.stored_max {
                let stale = members
                    .filter(|(_, entry)| entry.failures > 0 || entry.valid_record(now_ms).is_none())
                    .max_by_key(|(_, entry)| entry.failures)
                    .map(|(other, _)| *other);
                // That frees capacity in the wider ranges too.
                return stale.is_some_and(|stale| self.known.remove(&stale).is_some());
            }
        }
        true
    }

    /// If the book is full, removes a peer from the network that has supplied the most, preferably
    /// one that this node has never reached. Returns `false` if none may be removed: a peer that was
    /// reached and has a valid record is replaced only by the node of a validator.
    fn ensure_capacity_in_book(&mut self, peer: &PeerId, now_ms: u64) -> bool {
        if self.known.len() < KNOWN_PEERS_MAX || self.known.contains_key(peer) {
            return true;
        }
        let mut supplied: HashMap<IpAddr, usize> = HashMap::new();
        for entry in self.known.values() {
            *supplied.entry(NETWORK.of(entry.source)).or_default() += 1;
        }
        let is_validator = self.is_validator(peer);
        let random = RandomState::new();
        let rank =
            |entry: &BookEntry| (!entry.reached.is_empty(), entry.valid_record(now_ms).is_some());
        let evicted = self
            .known
            .iter()
            .filter(|&(peer, entry)| {
                !self.is_validator(peer) && (is_validator || rank(entry) != (true, true))
            })
            .min_by_key(|&(peer, entry)| {
                let supplied = supplied.get(&NETWORK.of(entry.source));
                (Reverse(supplied), rank(entry), random.hash_one(peer))
            })
            .map(|(peer, _)| *peer);
        evicted.is_some_and(|evicted| self.known.remove(&evicted).is_some())
    }

    /// Valid records for a response to `requester`: that of `wanted`, then a random sample. Half of
    /// a response is reserved for validators, and the sources of the other records take turns.
    pub(crate) fn records_to_share(
        &self,
        requester: PeerId,
        wanted: PeerId,
        now_ms: u64,
    ) -> impl Iterator<Item = &PeerRecord> {
        let mut first = None;
        let mut validators = Vec::new();
        let mut others = Vec::new();
        let mut entries: Vec<_> =
            self.known.iter().filter(|(peer, _)| **peer != requester).collect();
        let random = RandomState::new();
        // An honest node passes on invented records too, which must not displace its own.
        entries.sort_by_cached_key(|(peer, entry)| {
            (!entry.has_announced && entry.reached.is_empty(), random.hash_one(peer))
        });
        for (peer, entry) in entries {
            match entry.valid_record(now_ms) {
                Some(record) if *peer == wanted => first = Some(record),
                Some(record) if self.is_validator(peer) => validators.push(record),
                Some(record) => others.push((entry.source, record)),
                None => {}
            }
        }
        let further_validators = validators.split_off(validators.len().min(RECORDS_MAX / 2));
        first.into_iter().chain(validators).chain(share_fairly(others)).chain(further_validators)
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
    /// Within these rules, peers whose source has supplied the fewest of `chosen` come first, then
    /// those with fewer failures, then those that this node has reached before. Ties are broken at
    /// random.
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
        let sources: Vec<IpAddr> =
            chosen.iter().filter_map(|peer| Some(self.known.get(peer)?.source)).collect();
        let chosen_from = |source: IpAddr| {
            let mut counts = RANGES.map(|range| {
                sources.iter().filter(|other| range.of(**other) == range.of(source)).count()
            });
            counts.reverse();
            counts
        };
        let random = RandomState::new();
        self.known
            .iter()
            .filter(|&(peer, entry)| {
                entry.retry_at <= now && !is_excluded(peer) && !groups_of(peer).any(is_full)
            })
            .min_by_key(|&(peer, entry)| {
                (
                    prefers_validators && !self.is_validator(peer),
                    chosen_from(entry.source),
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
                source: entry.source,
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
    use crate::identity::node_key::NodeKey;
    use crate::identity::peer_record::RECORD_LIFETIME_MS;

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

    /// Adds a record that its own node has sent, from the address that the record names.
    fn announce(book: &mut AddressBook, record: PeerRecord) -> Result<bool, BadSignature> {
        let ip = ip_address(&record.addresses()[0].into()).unwrap();
        let sender = RecordSender { peer: record.peer(), ip };
        book.add_record(record, sender, &chain(), NOW_MS)
    }

    /// Adds a record that another node at `ip` has passed on. Returns whether it was stored.
    fn relay(book: &mut AddressBook, ip: &str, record: PeerRecord) -> bool {
        let sender = RecordSender { peer: PeerId::random(), ip: ip.parse().unwrap() };
        book.add_record(record, sender, &chain(), NOW_MS).unwrap()
    }

    /// The peers whose records are in a response.
    fn shared(book: &AddressBook, wanted: PeerId) -> Vec<PeerId> {
        let records = book.records_to_share(PeerId::random(), wanted, NOW_MS);
        records.map(PeerRecord::peer).take(RECORDS_MAX).collect()
    }

    fn book_with(records: impl IntoIterator<Item = PeerRecord>) -> AddressBook {
        let mut book = AddressBook::default();
        for record in records {
            assert_eq!(announce(&mut book, record), Ok(true));
        }
        book
    }

    /// The addresses 0 to 255 are in different /16 networks.
    fn dialled_address(number: u16) -> Multiaddr {
        let [a, b] = number.to_be_bytes();
        format!("/ip4/12.{b}.{a}.1/tcp/1").parse().unwrap()
    }

    /// `add_record` returns whether the addresses of the peer have changed.
    #[test]
    fn only_newer_valid_records_are_stored() {
        let public = "/ip4/11.0.0.2/tcp/1";
        let mut book = book_with([record(1)]);
        let mut add = |record| announce(&mut book, record);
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
            assert_eq!(announce(&mut book, record), Ok(false));
        }
        assert!(book.known.is_empty());
        assert_eq!(book.choose(&[], LATER, |_| false), None);
    }

    #[test]
    fn private_addresses_are_dialled_if_allowed() {
        let local = record_at(1, NOW_MS, "/ip4/127.0.0.1/tcp/1");
        let mut book = AddressBook::new(Vec::new(), true);
        assert_eq!(announce(&mut book, local), Ok(true));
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
            assert_eq!(announce(&mut book, record(number)), Ok(true));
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
        let added = announce(&mut book, newcomer.clone());
        assert_eq!(added, Ok(false));
        book.set_validators(BTreeSet::from([newcomer.peer()]));
        let added = announce(&mut book, newcomer);
        assert_eq!(added, Ok(true));
        assert_eq!(book.known.len(), KNOWN_PEERS_MAX);
    }

    #[test]
    fn number_of_reached_peers_is_bounded() {
        let mut book = AddressBook::default();
        for number in 1..3_000 {
            book.on_connected(PeerId::random(), &dialled_address(number), NOW_MS);
        }
        assert_eq!(book.known_peers(&[]).len(), KNOWN_PEERS_MAX);
    }

    /// Goal: a source has a small share of the book and of each response, however many records it
    /// sends. Method: four honest nodes announce themselves after 990 records from one address, one
    /// subnet or one network.
    #[test]
    fn records_are_limited_by_their_source() {
        type Source = fn(u16) -> String;
        let rows: [(Source, usize, usize); 5] = [
            (|_| "13.0.0.1".to_owned(), 32, 2),
            (|number| format!("2001:db8::{number:x}"), 32, 2),
            (|number| format!("13.0.0.{}", number % 250), 64, 4),
            (|number| format!("2001:db8:0:{number:x}::1"), 64, 4),
            (|number| format!("13.0.{}.1", number % 250), 128, 8),
        ];
        let fakes: Vec<PeerRecord> = (10..1_000).map(record).collect();
        for (source, stored, in_response) in rows {
            let mut book = AddressBook::default();
            for (number, fake) in (0..).zip(&fakes) {
                relay(&mut book, &source(number), fake.clone());
            }
            assert_eq!(book.known.len(), stored);
            (0..4).for_each(|number| assert_eq!(announce(&mut book, record(number)), Ok(true)));
            let response = shared(&book, PeerId::random());
            assert_eq!(response.len(), 4 + in_response);
            assert!((0..4).all(|number| response[..5].contains(&key(number).peer_id())));
        }
    }

    #[test]
    fn a_node_is_not_displaced_by_the_records_that_it_passes_on() {
        let mut book = book_with([record(1)]);
        assert!((10..40).all(|number| relay(&mut book, "11.1.0.1", record(number))));
        assert!((0..20).all(|_| shared(&book, PeerId::random())[0] == key(1).peer_id()));
    }

    /// The sources are so many that they fill the book. The honest nodes were never reached, as
    /// at a seed.
    #[test]
    fn a_full_book_evicts_from_the_largest_source() {
        let mut book = book_with((0..20).map(record));
        for number in 100..3_000_u16 {
            relay(&mut book, &format!("13.{}.{}.1", number % 10, number % 251), record(number));
        }
        assert_eq!(book.known.len(), KNOWN_PEERS_MAX);
        assert!((0..20).all(|number| book.known.contains_key(&key(number).peer_id())));
    }

    #[test]
    fn a_full_source_regains_capacity_from_peers_that_fail_or_connect() {
        let mut book = AddressBook::default();
        assert!((0..32).all(|number| relay(&mut book, "13.0.0.1", record(number))));
        assert!(!relay(&mut book, "13.0.0.1", record(32)));
        book.on_failure(&key(0).peer_id(), LATER);
        book.on_connected(key(1).peer_id(), &dialled_address(1), NOW_MS);
        assert_eq!(announce(&mut book, record(2)), Ok(false));
        book.set_validators(BTreeSet::from([key(40).peer_id()]));
        let stored = (32..=40).filter(|number| relay(&mut book, "13.0.0.1", record(*number)));
        assert_eq!(stored.collect::<Vec<_>>(), [32, 33, 34, 40]);
        assert!(!book.known.contains_key(&key(0).peer_id()));
    }

    #[test]
    fn a_response_has_the_wanted_peer_the_validators_and_a_random_sample() {
        let mut book = book_with((0..200).map(record));
        let validators: BTreeSet<PeerId> = (0..4).map(|number| key(number).peer_id()).collect();
        book.set_validators(validators.clone());
        let wanted = key(100).peer_id();
        let response = shared(&book, wanted);
        assert_eq!(response[0], wanted);
        assert_eq!(BTreeSet::from_iter(response[1..5].iter().copied()), validators);
        assert_ne!(response, shared(&book, wanted));
        assert_eq!(book.records_to_share(wanted, wanted, NOW_MS + RECORD_LIFETIME_MS).count(), 0);
    }

    /// An attacker has passed on thirty records, each with an address in another network.
    #[test]
    fn sources_take_turns_in_the_choice_of_peers() {
        let mut book = book_with((0..3).map(record));
        assert!((10..40).all(|number| relay(&mut book, "13.0.0.1", record(number))));
        let chosen = choose_all(&book);
        assert!((0..3).all(|number| chosen[..4].contains(&key(number).peer_id())));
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
        for (number, peer) in [(1, failed), (2, reached)] {
            assert!(book.on_connected(peer, &dialled_address(number), NOW_MS));
        }
        book.on_failure(&failed, LATER);
        assert_eq!(choose_all(&book), [reached, untried, failed]);
        let others = [reached, untried];
        let early = LATER - Duration::from_secs(1);
        let next = book.choose(&others, early, |peer| others.contains(peer));
        assert_eq!(next, None);
    }
}
