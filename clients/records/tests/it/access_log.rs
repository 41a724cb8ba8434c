//! Goal: the log says who has seen which records, and strangers can neither fill nor flush it.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use palisade_protocol::digest::{JobId, sha256};
use palisade_records::RecordId;
use palisade_records::access_log::{
    AccessAction, AccessEntry, Principal, REFUSAL_ENTRIES_MAX, REFUSED_CALLERS_MAX, Refusals,
};

use crate::harness::{Backend, logged, officer};

const HOUR_MS: u64 = 3_600_000;

fn id(job: &str, index: u32) -> RecordId {
    RecordId { job: JobId(sha256(job.as_bytes())), index }
}

fn stranger(number: u32) -> Principal {
    Principal { name: String::new(), address: Some(Ipv4Addr::from_bits(number).into()) }
}

fn total(entries: &[AccessEntry]) -> u64 {
    entries.iter().map(|entry| entry.count).sum()
}

/// The most entries in one hour. A test can run across the end of an hour.
fn most_in_an_hour(entries: &[AccessEntry]) -> usize {
    let mut hours = BTreeMap::new();
    for entry in entries {
        *hours.entry(entry.time.0 / HOUR_MS).or_default() += 1;
    }
    hours.into_values().max().unwrap()
}

fn entries_name_their_actor_and_every_record(backend: &mut Backend) {
    let database = backend.open();
    let few = [id("a", 1), id("a", 2), id("b", 3), id("a", 0), id("a", u32::MAX)];
    let many: Vec<_> = (0..2_500).map(|index| id("c", index)).collect();
    let user = Principal { name: "user:alice".to_owned(), address: None };
    database.log_access(&officer(), AccessAction::Read, &few).unwrap();
    database.log_access(&user, AccessAction::Export, &many).unwrap();
    database.log_access(&user, AccessAction::List, &[]).unwrap();

    let first = backend.open().access_log(None, 1).unwrap().remove(0);
    assert_eq!(first.actor, officer());
    assert_eq!(first.action, AccessAction::Read);
    assert_eq!(first.records, few);
    let mut rest = database.access_log(Some(first.number), 100).unwrap();
    assert!(rest.iter().all(|entry| entry.actor == user));
    assert_eq!(rest.pop().unwrap().action, AccessAction::List);
    assert_eq!(rest.into_iter().flat_map(|entry| entry.records).collect::<Vec<_>>(), many);
}

fn a_hundred_refusals_are_one_entry_with_their_address(backend: &mut Backend) {
    let database = backend.open();
    let refusals = Refusals::default();
    for _ in 0..10 {
        (0..10).for_each(|_| refusals.note(stranger(7)));
        refusals.flush(&database).unwrap();
    }
    let entries = logged(&database, AccessAction::Refused);
    assert_eq!(total(&entries), 100);
    assert_eq!(most_in_an_hour(&entries), 1);
    assert_eq!(entries[0].actor, stranger(7));
}

fn a_flood_from_many_addresses_is_counted_in_few_entries(backend: &mut Backend) {
    let database = backend.open();
    let refusals = Refusals::default();
    for round in 0..5 {
        (0..10_000).for_each(|number| refusals.note(stranger(round * 10_000 + number)));
        // Somebody with a valid token cannot hide in the flood.
        refusals.note(officer());
        refusals.flush(&database).unwrap();
    }
    let mut entries = logged(&database, AccessAction::Refused);
    assert_eq!(total(&entries), 50_005);
    assert!(most_in_an_hour(&entries) <= REFUSED_CALLERS_MAX + 2);
    entries.retain(|entry| entry.actor.name == officer().name);
    assert_eq!(total(&entries), 5);
}

fn old_refusals_make_room_and_other_entries_stay(backend: &mut Backend) {
    let database = backend.open();
    database.log_access(&officer(), AccessAction::Read, &[id("a", 0)]).unwrap();
    let oldest = Principal { name: String::new(), address: Some([198, 51, 100, 9].into()) };
    database.log_access(&oldest, AccessAction::Refused, &[]).unwrap();
    backend.sql(&format!(
        "WITH RECURSIVE numbers(n) AS \
         (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {REFUSAL_ENTRIES_MAX}) \
         INSERT INTO access_log (time_ms, actor, action, count, subject) \
         SELECT n, '', 'refused', 1, '' FROM numbers ORDER BY n"
    ));
    let refusals = Refusals::default();
    (0..3).for_each(|number| refusals.note(stranger(number)));
    refusals.flush(&database).unwrap();

    let entries = logged(&database, AccessAction::Refused);
    assert_eq!(entries.len(), REFUSAL_ENTRIES_MAX);
    assert_eq!(entries[0].time.0, 4);
    assert_eq!(entries.last().unwrap().actor, stranger(2));
    assert_eq!(logged(&database, AccessAction::Read).len(), 1);
    // Closing the database empties SQLite's log.
    drop(database);
    assert!(!backend.holds("198.51.100.9"));
}

fn refusals_outlast_a_failed_write(backend: &mut Backend) {
    let database = backend.open();
    database.check_writable().unwrap();
    let refusals = Refusals::default();
    refusals.note(stranger(1));
    backend.sql("ALTER TABLE access_log RENAME TO away");
    assert!(refusals.flush(&database).is_err());
    backend.sql("ALTER TABLE away RENAME TO access_log");
    refusals.note(stranger(1));
    refusals.flush(&database).unwrap();
    assert_eq!(total(&logged(&database, AccessAction::Refused)), 2);
}

on_both!(
    entries_name_their_actor_and_every_record,
    a_hundred_refusals_are_one_entry_with_their_address,
    a_flood_from_many_addresses_is_counted_in_few_entries,
    old_refusals_make_room_and_other_entries_stay,
    refusals_outlast_a_failed_write,
);
