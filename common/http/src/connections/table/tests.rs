//! Tests of the eviction policy of [`ConnectionTable`]: a client cannot take the connections,
//! response budget or event streams of other clients, however many connections it opens.

use palisade_api::ErrorCode;

use super::*;

const CONNECTIONS_MAX: usize = 384;
/// Maximum number of connections of one client address.
const LIMIT: Option<usize> = Some(128);
const RESPONSES: MemoryBudget = MemoryBudget { name: "responses", bytes: 12 << 20 };
const OUTPUTS: MemoryBudget = MemoryBudget { name: "outputs", bytes: 20 << 20 };

/// The IP address of test client `number`, in 10.0.0.0/8.
fn address(number: u32) -> IpAddr {
    IpAddr::V4(std::net::Ipv4Addr::from(0x0a00_0000 + number))
}

fn after(now: Instant, seconds: u64) -> Instant {
    now + Duration::from_secs(seconds)
}

/// Goal: idle connections of one address evict each other, but no connection of another address.
#[test]
fn idle_connections_of_an_address_replace_each_other() {
    let mut table = ConnectionTable::new(CONNECTIONS_MAX);
    let now = palisade_clock::now();
    let (other, _) = table.register(address(2), LIMIT, now).unwrap();
    for number in 0..1_000 {
        let now = after(now, number);
        let (_, evicted) = table.register(address(1), LIMIT, now).unwrap();
        assert_ne!(evicted, Some(other));
    }
    assert_eq!(table.count(address(1)), CONNECTIONS_PER_NETWORK);
    assert_eq!(table.count(address(2)), 1);
}

/// Goal: connections opened at the same moment do not evict each other, but their number is
/// limited.
#[test]
fn new_connections_are_not_evicted() {
    let mut table = ConnectionTable::new(CONNECTIONS_MAX);
    let now = palisade_clock::now();
    let registered = (0..1_000).filter_map(|_| table.register(address(1), LIMIT, now));
    let evictions = registered.filter(|(_, evicted)| evicted.is_some()).count();
    assert_eq!((evictions, Some(table.live().count())), (0, LIMIT));
    assert!(table.register(address(1), LIMIT, now + IDLE_AGE_MIN).is_some());
    // A trusted proxy has no limit.
    assert!(table.register(address(1), None, now).is_some());
}

/// Goal: a new connection can evict a stalled response of its address, but not a request that is
/// being served.
#[test]
fn stalled_connections_are_evicted_but_not_busy_ones() {
    let mut table = ConnectionTable::new(CONNECTIONS_MAX);
    let now = palisade_clock::now();
    let register = |table: &mut ConnectionTable, activity, now| {
        let (id, evicted) = table.register(address(1), Some(20), now)?;
        table.set(id, activity, now);
        Some((id, evicted))
    };
    for _ in 0..20 {
        let registered = register(&mut table, Activity::Serving, now);
        assert!(registered.is_some_and(|(_, evicted)| evicted.is_none()));
    }
    assert!(register(&mut table, Activity::Serving, now).is_none());
    let stalled_id = 7;
    table.set(stalled_id, Activity::Sending, now);
    assert!(register(&mut table, Activity::Serving, now).is_none());
    let later = now + STALL_AGE;
    let (_, evicted) = register(&mut table, Activity::Serving, later).unwrap();
    assert_eq!(evicted, Some(stalled_id));
}

/// Goal: a budget is never exceeded. When it is used up, an address with few responses in progress
/// evicts those of an address with many, and anybody evicts a stalled one.
#[test]
fn a_budget_is_taken_from_the_largest_holder() {
    let mut table = ConnectionTable::new(CONNECTIONS_MAX);
    let now = palisade_clock::now();
    let quarter = RESPONSES.bytes / 4;
    let send = |table: &mut ConnectionTable, client, bytes, now| {
        let (id, _) = table.register(address(client), LIMIT, now).unwrap();
        table.set(id, Activity::Sending, now);
        table.reserve(id, RESPONSES, bytes, now)
    };
    for _ in 0..4 {
        assert_eq!(send(&mut table, 1, quarter, now), Some(vec![]));
    }
    assert_eq!(send(&mut table, 1, quarter, now), None);
    assert_eq!(send(&mut table, 1, UNBUDGETED_BYTES_MAX, now), Some(vec![]));
    // Nobody is closed for a request that cannot be served.
    assert_eq!(send(&mut table, 2, 4 * quarter, now), None);
    assert_eq!(send(&mut table, 2, 2 * quarter, now), Some(vec![1, 2]));
    assert_eq!(send(&mut table, 2, quarter, now), None);
    assert_eq!(send(&mut table, 2, quarter, now + STALL_AGE), Some(vec![3]));
    // A complete response frees its part, and other budgets are not affected.
    table.set(4, Activity::Idle, now);
    assert_eq!(send(&mut table, 2, quarter, now), Some(vec![]));
    assert_eq!(table.reserve(4, OUTPUTS, 16 << 20, now), Some(vec![]));
}

#[test]
fn a_flood_does_not_take_the_budget_of_a_download_that_it_delays() {
    let mut table = ConnectionTable::new(CONNECTIONS_MAX);
    let now = palisade_clock::now();
    let [download, _, _, flooder] =
        [1, 2, 2, 2].map(|client| table.register(address(client), LIMIT, now).unwrap().0);
    table.set(download, Activity::Sending, now);
    let mut reserve = |id, now| table.reserve(id, RESPONSES, RESPONSES.bytes, now);
    assert_eq!(reserve(download, now), Some(vec![]));
    assert_eq!(reserve(flooder, now + STALL_AGE), None);
    assert_eq!(reserve(flooder, now + SMALL_NETWORK_GRACE), Some(vec![download]));
}

/// Goal: addresses that have one busy connection or one event stream each do not lock out another.
#[test]
fn many_addresses_do_not_lock_out_a_new_one() {
    let mut table = ConnectionTable::new(CONNECTIONS_MAX);
    let now = palisade_clock::now();
    for client in 0..1_000 {
        let (id, _) = table.register(address(client), LIMIT, now).unwrap();
        match client % 2 {
            0 => table.set(id, Activity::Serving, now),
            _ => assert!(table.open_stream(id, now).is_ok()),
        }
    }
    assert!(table.live().count() <= CONNECTIONS_MAX);
    assert_eq!(table.streams(), STREAMS_MAX);
}

/// Goal: a full table admits a new address by evicting a connection of the address that has the
/// most.
#[test]
fn full_table_evicts_from_the_largest_holder() {
    let mut table = ConnectionTable::new(CONNECTIONS_MAX);
    let now = palisade_clock::now();
    let single = table.register(address(0), LIMIT, now).unwrap().0;
    for number in 1..u32::try_from(CONNECTIONS_MAX).unwrap() {
        table.register(address(1 + number / 8), LIMIT, now).unwrap();
    }
    assert_eq!(table.live().count(), CONNECTIONS_MAX);
    // This holds both while the other connections are new and once they count as idle.
    for now in [now, now + IDLE_AGE_MIN] {
        let (_, evicted) = table.register(address(99_999), LIMIT, now).unwrap();
        assert!(evicted.is_some_and(|other| other != single));
    }
}

#[test]
fn ipv6_addresses_are_counted_by_network() {
    let mut table = ConnectionTable::new(CONNECTIONS_MAX);
    let now = palisade_clock::now();
    for number in 0..100_u16 {
        let peer: IpAddr = format!("2001:db8::{number:x}").parse().unwrap();
        table.register(peer, Some(CONNECTIONS_PER_NETWORK), now);
    }
    assert_eq!(table.live().count(), CONNECTIONS_PER_NETWORK);
}

/// Goal: every activity has a timeout, and a client that reads steadily keeps its stream.
#[test]
fn overdue_connections_are_found() {
    let mut table = ConnectionTable::new(CONNECTIONS_MAX);
    let now = palisade_clock::now();
    let limits = Limits::default();
    let mut ids = (0..6).map(|_| table.register(address(1), LIMIT, now).unwrap().0);
    let [silent, idle, serving, slow, unread_stream, read_stream] =
        std::array::from_fn(|_| ids.next().unwrap());
    table.set(idle, Activity::Idle, now);
    table.set(serving, Activity::Serving, now);
    // The client reads a piece now and then, but never the whole response.
    for second in (0..70).step_by(10) {
        table.set(slow, Activity::Sending, after(now, second));
    }
    for stream in [unread_stream, read_stream] {
        table.open_stream(stream, now).unwrap();
    }
    assert_eq!(table.mark_overdue(&limits, after(now, 6)), [silent]);
    assert!(table.mark_overdue(&limits, after(now, 30)).is_empty());
    assert_eq!(table.mark_overdue(&limits, after(now, 31)), [idle]);
    table.set(read_stream, Activity::Sending, after(now, 50));
    assert_eq!(table.mark_overdue(&limits, after(now, 61)), [serving, slow, unread_stream]);
    assert!(table.mark_overdue(&limits, after(now, 110)).is_empty());
    assert_eq!(table.streams(), 1);
}

/// Goal: a new address gets an event stream even when all streams are in use.
#[test]
fn event_streams_are_shared_fairly() {
    let mut table = ConnectionTable::new(CONNECTIONS_MAX);
    let now = palisade_clock::now();
    let mut open = |client: u32| {
        let (id, _) = table.register(address(client), LIMIT, now).unwrap();
        let opened = table.open_stream(id, now);
        (id, opened)
    };
    for client in 0..16 {
        for _ in 0..STREAMS_PER_NETWORK {
            assert_eq!(open(client).1.unwrap(), None);
        }
        assert_eq!(open(client).1.unwrap_err().code, ErrorCode::ApiRate);
    }
    let (newcomer, first) = open(100);
    assert!(first.unwrap().is_some());
    let (_, second) = open(101);
    assert!(second.unwrap().is_some_and(|other| other != newcomer));
    assert_eq!(table.streams(), STREAMS_MAX);
}

/// Goal: an address with many connections cannot evict the only connection of another address, even
/// if it looks idle. On a busy machine, a connection looks idle until its request is read.
#[test]
fn large_holders_do_not_evict_the_only_connection_of_others() {
    let mut table = ConnectionTable::new(CONNECTIONS_MAX);
    let now = palisade_clock::now();
    let single = table.register(address(0), LIMIT, now).unwrap().0;
    let later = now + IDLE_AGE_MIN;
    for number in 1..u32::try_from(CONNECTIONS_MAX).unwrap() {
        let client = address(1 + number % 20);
        let (id, _) = table.register(client, LIMIT, later).unwrap();
        table.set(id, Activity::Serving, later);
    }
    for client in 1..=20 {
        let evicted = table.register(address(client), LIMIT, later);
        assert!(evicted.is_none_or(|(_, other)| other != Some(single)));
    }
    // Nor can a further address of the attacker, until the connection has been idle for long.
    assert_ne!(table.register(address(21), LIMIT, later).unwrap().1, Some(single));
    let (_, evicted) = table.register(address(22), LIMIT, now + SMALL_NETWORK_GRACE).unwrap();
    assert_eq!(evicted, Some(single));
}

#[test]
fn a_flood_displaces_neither_the_owner_nor_another_address() {
    let mut table = ConnectionTable::new(4);
    let now = palisade_clock::now();
    let [owner, _other] = [1, 2].map(|client| table.register_always(address(client), now).0);
    assert_eq!(table.authenticate(owner), Some(None));
    let flood = [1; 4].map(|client| table.register_always(address(client), now));
    assert_eq!(flood.map(|(_, evicted)| evicted), [None, None, Some(flood[0].0), Some(flood[1].0)]);
}

#[test]
fn a_connection_that_is_being_answered_is_never_displaced() {
    let mut table = ConnectionTable::new(3);
    let now = palisade_clock::now();
    let [first, second, third] = [1; 3].map(|client| table.register_always(address(client), now).0);
    for id in [first, second] {
        assert_eq!(table.authenticate(id), Some(None));
        table.set(id, Activity::Serving, now);
    }
    assert_eq!(table.authenticate(third), None);
    table.set(second, Activity::Sending, now);
    assert_eq!(table.authenticate(third), Some(Some(second)));
}

#[test]
fn a_client_that_waits_for_the_server_is_not_stalled() {
    let mut table = ConnectionTable::new(CONNECTIONS_MAX);
    let now = palisade_clock::now();
    let ids = [Activity::Reading, Activity::Sending, Activity::Queued, Activity::Serving].map(
        |activity| {
            let (id, _) = table.register_always(address(1), now);
            table.set(id, activity, now);
            id
        },
    );
    assert!(table.mark_stalled(STALL_AGE, now + STALL_AGE).is_empty());
    assert_eq!(table.mark_stalled(STALL_AGE, now + 2 * STALL_AGE), ids[..2]);
}
