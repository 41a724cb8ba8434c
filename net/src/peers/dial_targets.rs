//! Dial targets: the peers that this node stays connected to, and when it dials them. The event
//! loop polls [`DialTargets::take_due_dials`] and passes the current time.
//!
//! Static peers are always targets. Public validators and sentries also dial the nodes of
//! validators: all of them in a set of up to 128, and only the next four by peer id in a larger set.
//! While fewer than 8 targets are connected (16 if this node dials into a larger set), peers from
//! the address book ("known peers") are added. One that is of no use can be replaced.
//!
//! After failures the backoff doubles from 1 s up to 10 s for static peers and validators, and up
//! to 300 s for known peers. It has random jitter, so that nodes that restart together do not dial
//! at the same moment.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};

use crate::identity::node_address::{host_prefix, ip_address};
use crate::identity::role::Role;
use crate::peers::address_book::{AddressBook, KnownPeer, without_peer_id};

const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(300);
/// Longest backoff for protected peers: static peers and validators. It is short because after a
/// partition the chain may halt until they are connected again.
const PROTECTED_BACKOFF_MAX: Duration = Duration::from_secs(10);
/// Time until the next dial after a peer has closed a connection before the handshake.
const QUICK_RETRY_DELAY: Duration = Duration::from_millis(200);
/// Number of consecutive dials after which [`QUICK_RETRY_DELAY`] is replaced by the usual backoff.
const QUICK_RETRIES_MAX: u32 = 8;
/// With more than [`CONNECTED_MIN`] static peers, their first dials are spread over this time for each
/// further one. Nodes that start together then seldom dial each other at once, and their handshakes do
/// not all compete until they time out.
const FIRST_DIAL_SPACING: Duration = Duration::from_millis(250);
/// Interval at which known peers are added.
const KNOWN_PEERS_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which a known peer that has not answered a dial is replaced. It covers the timeouts
/// of the connection and of the handshake.
const KNOWN_PEER_TIMEOUT: Duration = Duration::from_secs(10);
/// Largest set of validators in which all are connected to each other.
const FULL_MESH_MAX: usize = 128;
/// Number of validators that each member of a larger set always dials: the next ones in the order of ids.
/// This reconnects the parts of a partitioned network even if each part has enough connections.
const NEIGHBOURS: usize = 4;
/// Minimum number of connected targets.
const CONNECTED_MIN: usize = 8;
/// Minimum number of connected targets if there are too many validators for a full mesh.
const CONNECTED_MIN_LARGE_SET: usize = 16;
/// Number of replaced peers that stay connected.
const REPLACED_MAX: usize = 8;
/// Time for which a replaced peer is not chosen again after it was disconnected.
const REPLACED_PAUSE: Duration = Duration::from_secs(60);
/// Maximum length of `DialTarget::wrong_addresses`.
const WRONG_ADDRESSES_MAX: usize = 16;

/// Why a peer is dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DialReason {
    /// The operator has configured it as a static peer.
    Static,
    /// Both this node and the peer belong to validators.
    Validator,
    /// Chosen from the address book because this node had too few connections.
    Known,
}

/// A peer to stay connected to.
#[derive(Clone, Debug)]
struct DialTarget {
    /// Configured addresses of a static peer, in addition to those in the address book.
    configured: Vec<Multiaddr>,
    /// The peer's id. If the configured address has none, it is `None` until the first connection.
    peer: Option<PeerId>,
    /// Addresses at which a peer with another id has answered.
    wrong_addresses: Vec<Multiaddr>,
    /// Dials since the last connection.
    attempts: u32,
    next_dial_at: Duration,
    reason: DialReason,
}

/// A peer to dial now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Dial {
    pub(crate) peer: Option<PeerId>,
    pub(crate) addresses: Vec<Multiaddr>,
}

#[derive(Debug)]
pub(crate) struct DialTargets {
    targets: Vec<DialTarget>,
    /// Known peers are added while fewer targets than this are connected.
    connected_min: usize,
    add_known_peers_at: Duration,
    /// Former targets that are still connected, oldest first.
    replaced: VecDeque<PeerId>,
    /// Random number generator: hashes of a counter with random keys.
    random: RandomState,
    random_count: u64,
}

/// The peer id at the end of an address (`/p2p/…`).
fn peer_id_in(address: &Multiaddr) -> Option<PeerId> {
    match address.iter().last() {
        Some(Protocol::P2p(peer)) => Some(peer),
        _ => None,
    }
}

impl DialTargets {
    /// Starts with the static peers and the known peers that were stored to be dialled first
    /// ([`KnownPeer::is_anchor`]).
    pub(crate) fn new(static_peers: &[Multiaddr], known: &[KnownPeer]) -> Self {
        let mut new = Self {
            targets: Vec::new(),
            connected_min: CONNECTED_MIN,
            add_known_peers_at: Duration::ZERO,
            replaced: VecDeque::new(),
            random: RandomState::new(),
            random_count: 0,
        };
        new.set_static_peers(static_peers);
        let further = new.targets.len().saturating_sub(CONNECTED_MIN);
        let spread = FIRST_DIAL_SPACING * u32::try_from(further).unwrap_or(u32::MAX);
        for index in 0..new.targets.len() {
            new.targets[index].next_dial_at = new.jitter(spread * 2) - spread;
        }
        for anchor in known.iter().filter(|known| known.is_anchor) {
            new.add(Vec::new(), Some(anchor.peer), DialReason::Known);
        }
        new
    }

    /// Replaces the static peers. They are dialled at once, unless they are connected.
    pub(crate) fn set_static_peers(&mut self, addresses: &[Multiaddr]) {
        let peers: HashSet<PeerId> = addresses.iter().filter_map(peer_id_in).collect();
        self.targets.retain(|target| {
            target.reason != DialReason::Static
                && target.peer.is_none_or(|peer| !peers.contains(&peer))
        });
        for address in addresses {
            let peer = peer_id_in(address);
            match peer.and_then(|peer| self.of_peer(peer).next()) {
                Some(target) => target.configured.push(address.clone()),
                None => self.add(vec![address.clone()], peer, DialReason::Static),
            }
        }
    }

    /// Adds a target unless the peer is already a target.
    fn add(&mut self, configured: Vec<Multiaddr>, peer: Option<PeerId>, reason: DialReason) {
        if peer.is_some_and(|peer| self.contains(&peer)) {
            return;
        }
        self.targets.push(DialTarget {
            configured,
            peer,
            wrong_addresses: Vec::new(),
            attempts: 0,
            next_dial_at: Duration::ZERO,
            reason,
        });
    }

    fn contains(&self, peer: &PeerId) -> bool {
        let mut targets = self.targets.iter();
        targets.any(|target| target.peer.as_ref() == Some(peer))
    }

    fn of_peer(&mut self, peer: PeerId) -> impl Iterator<Item = &mut DialTarget> {
        self.targets.iter_mut().filter(move |target| target.peer == Some(peer))
    }

    fn peers_of(&self, reason: DialReason) -> impl Iterator<Item = PeerId> {
        self.targets
            .iter()
            .filter(move |target| target.reason == reason)
            .filter_map(|target| target.peer)
    }

    /// Whether the operator has configured this peer.
    pub(crate) fn is_static(&self, peer: &PeerId) -> bool {
        self.peers_of(DialReason::Static).any(|other| other == *peer)
    }

    /// The static peers whose ids are known.
    pub(crate) fn static_peers(&self) -> HashSet<PeerId> {
        self.peers_of(DialReason::Static).collect()
    }

    /// Configured IP addresses, as [`host_prefix`] returns them.
    pub(crate) fn static_ips(&self) -> HashSet<IpAddr> {
        self.targets
            .iter()
            .flat_map(|target| &target.configured)
            .filter_map(ip_address)
            .map(host_prefix)
            .collect()
    }

    /// Chooses the nodes of validators to dial from `peers`. `local` is this node, which also belongs to a
    /// validator.
    pub(crate) fn set_validators(&mut self, local: PeerId, peers: &BTreeSet<PeerId>) {
        let (connected_min, count) = match peers.len() <= FULL_MESH_MAX {
            true => (CONNECTED_MIN, FULL_MESH_MAX),
            false => (CONNECTED_MIN_LARGE_SET, NEIGHBOURS),
        };
        self.connected_min = connected_min;
        let dialled: BTreeSet<PeerId> = peers
            .range(local..)
            .chain(peers.range(..local))
            .copied()
            .filter(|peer| *peer != local)
            .take(count)
            .collect();
        self.targets.retain(|target| {
            let is_dialled = target.peer.is_some_and(|peer| dialled.contains(&peer));
            match target.reason {
                DialReason::Static => true,
                DialReason::Validator => is_dialled,
                // A known peer among `dialled` is added again below, as a validator.
                DialReason::Known => !is_dialled,
            }
        });
        for peer in dialled {
            self.add(Vec::new(), Some(peer), DialReason::Validator);
        }
    }

    /// Adds peers from the address book while too few targets are connected, and removes those that did not
    /// answer. Does so once a second, however often it is called.
    ///
    /// Even if enough targets are connected, adds validators until validators and static peers make
    /// up half of the minimum. All other peers might belong to one attacker, whose nodes never
    /// disconnect.
    pub(crate) fn add_known_peers(
        &mut self,
        now: Duration,
        book: &mut AddressBook,
        is_connected: impl Fn(&PeerId) -> bool,
        is_excluded: impl Fn(&PeerId) -> bool,
    ) {
        if now < self.add_known_peers_at {
            return;
        }
        self.add_known_peers_at = now.saturating_add(KNOWN_PEERS_INTERVAL);
        let failed = self.targets.iter().filter(|target| {
            let has_timed_out = target.attempts > 0 && target.next_dial_at <= now;
            let is_connected = target.peer.as_ref().is_some_and(&is_connected);
            target.reason == DialReason::Known && has_timed_out && !is_connected
        });
        let failed: Vec<PeerId> = failed.filter_map(|target| target.peer).collect();
        for peer in failed {
            self.remove_known(peer, BACKOFF_MIN, now, book);
        }
        // Known peers count even while they are being dialled, so that not too many are added.
        let is_counted = |target: &&DialTarget| {
            target.reason == DialReason::Known || target.peer.as_ref().is_some_and(&is_connected)
        };
        loop {
            let counted = self.targets.iter().filter(is_counted).count();
            let chosen: Vec<PeerId> = self.peers_of(DialReason::Known).collect();
            let non_validators = chosen.iter().filter(|peer| !book.is_validator(peer));
            let trusted = counted.saturating_sub(non_validators.count());
            let is_full = counted >= self.connected_min;
            if is_full && trusted >= self.connected_min / 2 {
                return;
            }
            let is_excluded = |peer: &PeerId| {
                is_excluded(peer) || self.contains(peer) || (is_full && !book.is_validator(peer))
            };
            let Some(peer) = book.choose(&chosen, now, is_excluded) else {
                return;
            };
            self.add(Vec::new(), Some(peer), DialReason::Known);
        }
    }

    /// Records a failure of any peer in the address book, and removes its target if that has
    /// [`DialReason::Known`]. The book may choose the peer again after the usual backoff or
    /// `pause`, whichever is longer, with jitter.
    fn remove_known(
        &mut self,
        peer: PeerId,
        pause: Duration,
        now: Duration,
        book: &mut AddressBook,
    ) {
        self.targets
            .retain(|target| target.reason != DialReason::Known || target.peer != Some(peer));
        let wait = self.jitter(backoff(book.failures(&peer)).max(pause));
        book.on_failure(&peer, now.saturating_add(wait));
    }

    /// Frees the place of a connected known peer for another. The peer stays connected, because it
    /// may only be slow, and the next one may not even exist. Returns a peer to disconnect if too
    /// many have stayed.
    pub(crate) fn replace(
        &mut self,
        peer: PeerId,
        now: Duration,
        book: &mut AddressBook,
    ) -> Option<PeerId> {
        if !self.peers_of(DialReason::Known).any(|known| known == peer) {
            return None;
        }
        self.remove_known(peer, BACKOFF_MIN, now, book);
        self.add_known_peers_at = now;
        self.replaced.push_back(peer);
        if self.replaced.len() <= REPLACED_MAX {
            return None;
        }
        let oldest = self.replaced.pop_front()?;
        self.remove_known(oldest, REPLACED_PAUSE, now, book);
        // It may have become a target again, as the node of a validator.
        (!self.contains(&oldest)).then_some(oldest)
    }

    /// Records a successful dial.
    pub(crate) fn on_connected(&mut self, peer: PeerId, address: &Multiaddr) {
        let address = without_peer_id(address);
        for target in &mut self.targets {
            let mut configured = target.configured.iter().map(without_peer_id);
            let has_address = configured.any(|known| known == address);
            if target.peer == Some(peer) || (target.peer.is_none() && has_address) {
                target.peer = Some(peer);
                target.wrong_addresses.clear();
                target.attempts = 0;
                target.next_dial_at = Duration::ZERO;
            }
        }
    }

    /// Records that a connection to a peer was lost. Static peers and validators are dialled again
    /// within a second. Known peers are replaced, because they may have evicted this node in favour
    /// of another peer. Seeds, even static ones, are not dialled again for minutes, because they
    /// need their connections for new nodes.
    pub(crate) fn on_disconnected(
        &mut self,
        peer: PeerId,
        role: Role,
        now: Duration,
        book: &mut AddressBook,
    ) {
        let pause = match role {
            Role::Seed => BACKOFF_MAX,
            _ => BACKOFF_MIN,
        };
        self.remove_known(peer, pause, now, book);
        self.replaced.retain(|replaced| *replaced != peer);
        let wait = self.jitter(pause);
        for target in self.of_peer(peer) {
            target.attempts = 0;
            target.next_dial_at = now.saturating_add(wait);
        }
    }

    /// Records that a peer has closed a connection before the handshake, and schedules a quick
    /// retry.
    ///
    /// A peer that still has an older connection to our peer id closes both connections. The older
    /// one may be from before a restart, or from another host that uses a copy of our key. In the
    /// second case this node must reconnect before the other host does, or it never receives the
    /// messages by which it detects that the key is in use twice.
    pub(crate) fn on_closed_before_handshake(&mut self, peer: PeerId, now: Duration) {
        let soon = now.saturating_add(QUICK_RETRY_DELAY);
        let targets = self.of_peer(peer);
        for target in targets.filter(|target| target.attempts <= QUICK_RETRIES_MAX) {
            target.next_dial_at = target.next_dial_at.min(soon);
        }
    }

    /// Records that another peer, or this node, has answered at an address of a target.
    pub(crate) fn on_wrong_peer(&mut self, peer: PeerId, address: &Multiaddr) {
        for target in self.of_peer(peer) {
            if target.wrong_addresses.len() >= WRONG_ADDRESSES_MAX {
                target.wrong_addresses.clear();
            }
            target.wrong_addresses.push(without_peer_id(address));
        }
    }

    /// The distinct addresses of a dial. Omits those at which a peer with another id has answered,
    /// unless none would be left: libp2p dials all addresses at once, and the dial fails if the
    /// wrong peer answers first.
    pub(crate) fn addresses_to_dial(&self, dial: &Dial) -> Vec<Multiaddr> {
        let mut addresses: Vec<Multiaddr> = Vec::new();
        for address in dial.addresses.iter().map(without_peer_id) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        let mut targets = self.targets.iter();
        let target = targets.find(|target| target.peer.is_some() && target.peer == dial.peer);
        let wrong: &[Multiaddr] = target.map_or(&[], |target| &target.wrong_addresses);
        if !addresses.iter().all(|address| wrong.contains(address)) {
            addresses.retain(|address| !wrong.contains(address));
        }
        addresses
    }

    /// Targets that are not connected.
    pub(crate) fn missing(&self, is_connected: impl Fn(&PeerId) -> bool) -> Vec<PeerId> {
        self.targets
            .iter()
            .filter_map(|target| target.peer)
            .filter(|peer| !is_connected(peer))
            .collect()
    }

    /// Returns the peers to dial now, except excluded ones and those without a known address. Also
    /// schedules a retry for each, in case the dial fails. `is_excluded` must be true for peers
    /// that are connected already.
    pub(crate) fn take_due_dials(
        &mut self,
        now: Duration,
        book: &AddressBook,
        is_excluded: impl Fn(&PeerId) -> bool,
    ) -> Vec<Dial> {
        let mut dials = Vec::new();
        for index in 0..self.targets.len() {
            let target = &self.targets[index];
            if target.next_dial_at > now || target.peer.as_ref().is_some_and(&is_excluded) {
                continue;
            }
            let mut addresses = target.configured.clone();
            addresses.extend(target.peer.iter().flat_map(|peer| book.addresses_of(peer)));
            if addresses.is_empty() {
                continue;
            }
            dials.push(Dial { peer: target.peer, addresses });
            let wait = match target.reason {
                DialReason::Known => KNOWN_PEER_TIMEOUT,
                DialReason::Static | DialReason::Validator => {
                    let backoff = backoff(target.attempts).min(PROTECTED_BACKOFF_MAX);
                    self.jitter(backoff)
                }
            };
            let target = &mut self.targets[index];
            target.attempts = target.attempts.saturating_add(1);
            target.next_dial_at = now.saturating_add(wait);
        }
        dials
    }

    /// A random time between half of `max` and `max`. The lower bound ensures that at
    /// [`PROTECTED_BACKOFF_MAX`] the previous dial has timed out (after 5 s); libp2p refuses to
    /// dial a peer that it is still dialling.
    fn jitter(&mut self, max: Duration) -> Duration {
        self.random_count = self.random_count.wrapping_add(1);
        let thousandths = self.random.hash_one(self.random_count) % 1_000;
        let min = max / 2;
        min + (max - min) * u32::try_from(thousandths).unwrap_or(0) / 1_000
    }
}

fn backoff(attempts: u32) -> Duration {
    BACKOFF_MIN.saturating_mul(2u32.saturating_pow(attempts.min(16))).min(BACKOFF_MAX)
}

#[cfg(test)]
mod tests {
    //! Tests of `DialTargets`: which peers this node dials, how often, and at which addresses. A
    //! *target* is a peer that the node stays connected to, and a *known peer* is one from the address
    //! book.

    use super::*;

    fn address(port: u16) -> Multiaddr {
        format!("/ip4/127.0.0.1/tcp/{port}").parse().unwrap()
    }

    /// An address book in which each of these peers was reached before.
    fn book_of(peers: &[PeerId]) -> AddressBook {
        let known = (1..).zip(peers).map(|(port, peer)| KnownPeer {
            peer: *peer,
            addresses: vec![address(port)],
            record: None,
            source: IpAddr::from([127, 0, 0, 1]),
            is_anchor: false,
        });
        AddressBook::new(known.collect(), false)
    }

    fn static_target(static_peer: Multiaddr) -> DialTargets {
        DialTargets::new(&[static_peer], &[])
    }

    fn no_static_peers() -> DialTargets {
        DialTargets::new(&[], &[])
    }

    fn peers<const N: usize>() -> [PeerId; N] {
        std::array::from_fn(|_| PeerId::random())
    }

    /// The peers that are dialled at time `now` if no peer is connected.
    fn dialled(targets: &mut DialTargets, book: &AddressBook, now: Duration) -> BTreeSet<PeerId> {
        let dials = targets.take_due_dials(now, book, |_| false);
        dials.into_iter().filter_map(|dial| dial.peer).collect()
    }

    #[test]
    fn new_static_peers_replace_the_old_ones_and_are_dialled_at_once() {
        let [local, dead, validator] = peers();
        let book = book_of(&[validator]);
        let mut targets = static_target(address(7).with_p2p(dead).unwrap());
        targets.set_validators(local, &[validator].into());
        assert_eq!(dialled(&mut targets, &book, Duration::ZERO), [dead, validator].into());

        let moved = address(8).with_p2p(validator).unwrap();
        targets.set_static_peers(std::slice::from_ref(&moved));
        let dials = targets.take_due_dials(Duration::ZERO, &book, |_| false);
        assert_eq!(dials, [Dial { peer: Some(validator), addresses: vec![moved, address(1)] }]);
        assert_eq!(targets.static_peers(), [validator].into());
    }

    #[test]
    fn a_static_peer_is_dialled_at_all_its_addresses() {
        let [peer] = peers();
        let addresses = [1, 2].map(|port| address(port).with_p2p(peer).unwrap());
        let mut targets = DialTargets::new(&addresses, &[]);
        let dials = targets.take_due_dials(Duration::ZERO, &book_of(&[]), |_| false);
        assert_eq!(dials.len(), 1);
        assert_eq!(targets.addresses_to_dial(&dials[0]), [1, 2].map(address));
    }

    #[test]
    fn backoff_doubles_to_five_minutes() {
        let seconds: Vec<u64> = (0..11).map(|attempts| backoff(attempts).as_secs()).collect();
        assert_eq!(seconds, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]);
    }

    /// Goal: static peers and validators are dialled within ten seconds after a partition of any
    /// length. During the partition, they are dialled at most about every five seconds.
    #[test]
    fn silent_targets_are_dialled_every_ten_seconds() {
        let [configured, validator] = peers();
        let mut targets = static_target(address(1).with_p2p(configured).unwrap());
        targets.set_validators(PeerId::random(), &BTreeSet::from([validator]));
        let book = book_of(&[validator]);
        for silent in [configured, validator] {
            let is_other = |peer: &PeerId| *peer != silent;
            let seconds = (0..3_600).filter(|second| {
                let now = Duration::from_secs(*second);
                !targets.take_due_dials(now, &book, is_other).is_empty()
            });
            let seconds: Vec<u64> = seconds.collect();
            let pauses = seconds.windows(2).map(|pair| pair[1] - pair[0]);
            assert_eq!(pauses.max(), Some(10));
            assert!(seconds.len() < 3_600 / 5 + 10, "{} dials", seconds.len());
        }
    }

    /// The first eight retries are 200 ms apart, and then the usual backoff applies. `tenths` has the
    /// times of the dials in tenths of a second.
    #[test]
    fn the_first_retries_after_a_close_before_the_handshake_are_quick() {
        let [peer, _] = peers();
        let mut targets = static_target(address(1).with_p2p(peer).unwrap());
        let book = AddressBook::default();
        let tenths = (0..300).filter(|tenth| {
            let now = Duration::from_millis(tenth * 100);
            let is_dialled = !dialled(&mut targets, &book, now).is_empty();
            if is_dialled {
                targets.on_closed_before_handshake(peer, now);
            }
            is_dialled
        });
        let tenths: Vec<u64> = tenths.collect();
        assert_eq!(tenths[..9], [0, 2, 4, 6, 8, 10, 12, 14, 16]);
        assert!(tenths.len() < 16, "{tenths:?}");
    }

    /// Seeds disconnect their peers to free capacity for new nodes, so a node must not reconnect at
    /// once. With jitter, the wait is between `pause` and twice `pause` seconds.
    #[test]
    fn seeds_are_not_dialled_again_for_minutes() {
        let [seed, other] = peers();
        let mut book = book_of(&[seed, other]);
        for (peer, role, pause) in [(other, Role::Full, 1), (seed, Role::Seed, 150)] {
            let mut targets = static_target(address(1).with_p2p(peer).unwrap());
            targets.on_disconnected(peer, role, Duration::ZERO, &mut book);
            let before = Duration::from_secs(pause - 1);
            let after = Duration::from_secs(pause * 2);
            assert_eq!(dialled(&mut targets, &book, before), BTreeSet::new());
            assert_eq!(dialled(&mut targets, &book, after), BTreeSet::from([peer]));
            let is_other = |known: &PeerId| *known != peer;
            assert_eq!(book.choose(&[], before, is_other), None);
            assert_eq!(book.choose(&[], after, is_other), Some(peer));
        }
    }

    #[test]
    fn excluded_peers_are_not_dialled() {
        let peer = PeerId::random();
        let mut targets = static_target(address(1).with_p2p(peer).unwrap());
        let book = AddressBook::default();
        let now = Duration::from_secs(1);
        assert!(targets.take_due_dials(now, &book, |_| true).is_empty());
        assert_eq!(dialled(&mut targets, &book, now), BTreeSet::from([peer]));
    }

    #[test]
    fn a_static_peer_without_an_id_learns_it_from_the_connection() {
        let mut targets = static_target(address(1));
        let peer = PeerId::random();
        targets.on_connected(peer, &address(1).with_p2p(peer).unwrap());
        assert!(targets.is_static(&peer));
        let book = AddressBook::default();
        let now = Duration::from_secs(9);
        let dials = targets.take_due_dials(now, &book, |other| *other == peer);
        assert!(dials.is_empty());
    }

    #[test]
    fn only_many_static_peers_are_dialled_gradually() {
        let book = book_of(&[]);
        let of = |count: u16| DialTargets::new(&(1..=count).map(address).collect::<Vec<_>>(), &[]);
        let due = |count, now| of(count).take_due_dials(now, &book, |_| false).len();
        assert_eq!(due(8, Duration::ZERO), 8);
        assert!(due(64, FIRST_DIAL_SPACING) < 32);
        assert_eq!(due(64, FIRST_DIAL_SPACING * 56), 64);
    }

    #[test]
    fn validators_are_targets_while_they_are_in_the_set() {
        let [known, unknown] = peers();
        let book = book_of(&[known]);
        let mut targets = no_static_peers();
        assert!(dialled(&mut targets, &book, Duration::ZERO).is_empty());
        targets.set_validators(PeerId::random(), &BTreeSet::from([known, unknown]));
        let found = dialled(&mut targets, &book, Duration::ZERO);
        assert_eq!(found, BTreeSet::from([known]), "the other has no address");
        assert_eq!(targets.missing(|peer| *peer == known), [unknown]);
        targets.set_validators(PeerId::random(), &BTreeSet::new());
        assert!(dialled(&mut targets, &book, Duration::from_secs(999)).is_empty());
    }

    /// A validator's neighbours are the next four validators by peer id. If nodes dialled only until
    /// they had enough connections, the parts of a partitioned network would never reconnect.
    #[test]
    fn nodes_of_large_sets_always_dial_their_neighbours() {
        let mut peers: [PeerId; FULL_MESH_MAX + 1] = peers();
        peers.sort_unstable();
        let mut book = book_of(&peers);
        let mut targets = no_static_peers();
        let local = peers[FULL_MESH_MAX - 1];
        targets.set_validators(local, &BTreeSet::from(peers));
        let neighbours = BTreeSet::from([peers[FULL_MESH_MAX], peers[0], peers[1], peers[2]]);
        let found = dialled(&mut targets, &book, Duration::ZERO);
        assert_eq!(found, neighbours);
        let is_far = |peer: &PeerId| !neighbours.contains(peer);
        targets.add_known_peers(Duration::ZERO, &mut book, is_far, |_| false);
        let found = dialled(&mut targets, &book, Duration::ZERO);
        assert_eq!(found.len(), CONNECTED_MIN_LARGE_SET);
        let later = Duration::from_secs(3_600);
        targets.add_known_peers(later, &mut book, is_far, is_far);
        let due: BTreeSet<PeerId> = targets
            .take_due_dials(later, &book, is_far)
            .into_iter()
            .filter_map(|dial| dial.peer)
            .collect();
        assert_eq!(
            due, neighbours,
            "neighbours are dialled even if enough other peers are connected"
        );
    }

    /// Only the last four of twelve known peers answer. The other eight are retried with a growing
    /// backoff.
    #[test]
    fn known_peers_that_do_not_answer_are_replaced() {
        let peers: [PeerId; 12] = peers();
        let answers = |peer: &PeerId| peers[8..].contains(peer);
        let mut book = book_of(&peers);
        let mut targets = no_static_peers();
        let mut connected = BTreeSet::new();
        let mut failed_dials = 0;
        for second in 0..3_600 {
            let now = Duration::from_secs(second);
            let is_connected = |peer: &PeerId| connected.contains(peer);
            targets.add_known_peers(now, &mut book, is_connected, is_connected);
            for dial in targets.take_due_dials(now, &book, is_connected) {
                match dial.peer {
                    Some(peer) if answers(&peer) => {
                        targets.on_connected(peer, &dial.addresses[0]);
                        connected.insert(peer);
                    }
                    _ => failed_dials += 1,
                }
            }
        }
        assert_eq!(connected, BTreeSet::from_iter(peers[8..].iter().copied()));
        // Each of the eight is retried with a backoff of 1, 2, 4 … 300 s.
        assert!((80..500).contains(&failed_dials), "{failed_dials}");
    }

    #[test]
    fn known_peers_are_added_only_while_too_few_targets_are_connected() {
        let validators: [PeerId; CONNECTED_MIN] = peers();
        let mut book = book_of(&peers::<3>());
        let mut targets = no_static_peers();
        targets.set_validators(PeerId::random(), &BTreeSet::from(validators));
        targets.add_known_peers(Duration::ZERO, &mut book, |_| true, |_| false);
        assert!(dialled(&mut targets, &book, Duration::ZERO).is_empty());
        let later = Duration::from_secs(1);
        targets.add_known_peers(later, &mut book, |_| false, |_| false);
        assert_eq!(dialled(&mut targets, &book, later).len(), 3);
    }

    /// Goal: replacing useless peers leads through the whole address book, with a bounded number of
    /// connections, and never drops a static peer.
    #[test]
    fn replaced_peers_give_way_to_all_others() {
        let peers: [PeerId; 40] = peers();
        let mut book = book_of(&peers);
        let mut targets = static_target(address(1).with_p2p(peers[0]).unwrap());
        let mut connected = BTreeSet::new();
        let mut tried = BTreeSet::new();
        for second in 0..6 {
            let now = Duration::from_secs(second);
            let is_connected = |peer: &PeerId| connected.contains(peer);
            targets.add_known_peers(now, &mut book, is_connected, is_connected);
            let dials = targets.take_due_dials(now, &book, is_connected);
            connected.extend(dials.into_iter().filter_map(|dial| dial.peer));
            assert!(connected.len() <= CONNECTED_MIN + REPLACED_MAX, "{}", connected.len());
            tried.extend(connected.clone());
            for peer in connected.clone() {
                if let Some(surplus) = targets.replace(peer, now, &mut book) {
                    targets.on_disconnected(surplus, Role::Full, now, &mut book);
                    connected.remove(&surplus);
                }
            }
            assert!(connected.contains(&peers[0]));
        }
        assert_eq!(tried, BTreeSet::from(peers));
    }

    /// A peer has moved, and another node now has its configured address.
    #[test]
    fn addresses_at_which_another_peer_answered_are_skipped() {
        let peer = PeerId::random();
        let configured = address(7).with_p2p(peer).unwrap();
        let mut targets = static_target(configured.clone());
        let book = book_of(&[peer]);
        let dial = targets.take_due_dials(Duration::ZERO, &book, |_| false);
        assert_eq!(targets.addresses_to_dial(&dial[0]), [address(7), address(1)]);
        targets.on_wrong_peer(peer, &configured);
        assert_eq!(targets.addresses_to_dial(&dial[0]), [address(1)]);
        targets.on_wrong_peer(peer, &address(1));
        assert_eq!(
            targets.addresses_to_dial(&dial[0]).len(),
            2,
            "all addresses are dialled if all were wrong"
        );
    }
}
