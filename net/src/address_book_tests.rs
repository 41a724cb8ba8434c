//! Tests of the address book: which signed address records it stores, evicts and shares, and which
//! peers it chooses to dial.

use super::*;
use crate::node_key::NodeKey;
use crate::peer_record::RECORD_LIFETIME_MS;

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
        let records = book.records_from(first, NOW_MS);
        records.map(PeerRecord::peer).collect()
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
