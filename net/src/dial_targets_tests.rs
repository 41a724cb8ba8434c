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

/// Seeds disconnect their peers to make room for new nodes, so a node must not reconnect at once.
/// With jitter, the wait is between `pause` and twice `pause` seconds.
#[test]
fn seeds_are_not_dialled_again_for_minutes() {
    let [seed, other] = peers();
    let mut book = book_of(&[seed, other]);
    for (peer, role, pause) in [(other, Role::Full, 1), (seed, Role::Seed, 150)] {
        let mut targets = static_target(address(1).with_p2p(peer).unwrap());
        targets.on_disconnected(peer, role, Duration::ZERO, &mut book);
        let (before, after) = (Duration::from_secs(pause - 1), Duration::from_secs(pause * 2));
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
    let (book, now) = (AddressBook::default(), Duration::from_secs(1));
    assert!(targets.take_due_dials(now, &book, |_| true).is_empty());
    assert_eq!(dialled(&mut targets, &book, now), BTreeSet::from([peer]));
}

#[test]
fn a_static_peer_without_an_id_learns_it_from_the_connection() {
    let mut targets = static_target(address(1));
    let peer = PeerId::random();
    targets.on_connected(peer, &address(1).with_p2p(peer).unwrap());
    assert!(targets.is_static(&peer));
    let (book, now) = (AddressBook::default(), Duration::from_secs(9));
    let dials = targets.take_due_dials(now, &book, |other| *other == peer);
    assert!(dials.is_empty());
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
    let due = targets.take_due_dials(later, &book, is_far).into_iter();
    let due: BTreeSet<PeerId> = due.filter_map(|dial| dial.peer).collect();
    assert_eq!(due, neighbours, "neighbours are dialled even if enough other peers are connected");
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
