//! Goal: nothing expires by the host's clock alone, and nothing stays because that clock was wrong once.
//! Method: the argument of `expire` is the host's clock, and the lender's chain has the right time.

use std::net::IpAddr;

use palisade_protocol::digest::{ChainId, Digest};
use palisade_protocol::units::{Amount, TimeMs};
use palisade_records::access_log::{AccessAction, Principal, Refusals};
use palisade_records::{
    Call, CallEnd, CallPart, Case, Database, EndedCall, ExpiryCounts, NewCases, Overdue,
    Persistence, Retention, Scope, SilentChain, Standing, StoredCall,
};
use palisade_sdk::JobOrder;
use palisade_sdk_fixtures::example::genesis;

use crate::erasure::GONE;
use crate::harness::{Backend, case, found, logged, officer, with_decision};
use crate::lender::{DAY_MS, Lender, application};

const HOUR_MS: u64 = 3_600_000;
const YEAR_MS: u64 = 365 * DAY_MS;
const OTHER_CHAIN: ChainId = ChainId(Digest([9; 32]));

/// Expires at a time on which the host and the lender's chain agree. Returns the number of records.
pub(crate) fn expire_at(database: &Database, time: TimeMs) -> u64 {
    database.advance_chain_time(&genesis().chain_id, time).unwrap();
    database.expire(time).unwrap().records
}

fn after(time: TimeMs, ms: u64) -> TimeMs {
    TimeMs(time.0 + ms)
}

fn operator() -> Principal {
    Principal { name: "user:alice".to_owned(), address: None }
}

fn with_retention(backend: &Backend, days: u32) -> Database {
    let database = backend.open();
    database.set_retention(Retention::Days(days), &operator()).unwrap();
    database
}

/// Pays for a call with an idempotency key, which a gateway has dated `created`.
fn paid_call(lender: &Lender, database: &Database, key: u8, created: TimeMs) -> Call {
    let fingerprint = [key + 100; 32];
    let call = Call { key: [key; 32], is_idempotent: true, fingerprint, salt: [key; 32], created };
    let parts = vec![CallPart { call, requests: 0..1, known_jobs: Vec::new() }];
    let new = NewCases::default();
    let journal = database.journal_for(&genesis(), parts, new, Persistence::Stored, Amount::MAX);
    let requests = [application("1", "a loan")];
    let order = JobOrder::new(&lender.models[0], &requests);
    lender.client(journal).run(&lender.wallet, &order).unwrap();
    call
}

fn stored(database: &Database, call: Call) -> Option<StoredCall> {
    database.calls(&[call.key]).unwrap().remove(0)
}

/// Whether a retry finds the job, and so does not pay.
fn is_known(database: &Database, call: Call) -> bool {
    matches!(stored(database, call), Some(StoredCall::Known { claims, .. }) if claims.len() == 1)
}

fn addresses(database: &Database) -> Vec<Option<IpAddr>> {
    database.access_log(None, 100).unwrap().iter().map(|entry| entry.actor.address).collect()
}

fn a_clock_that_is_a_year_ahead_expires_none_of_500_records(backend: &mut Backend) {
    let lender = Lender::start();
    let database = with_retention(backend, 180);
    let requests: Vec<_> = (0..500).map(|at| application(&at.to_string(), GONE)).collect();
    let ids = lender.decide(&database, &requests);
    let now = lender.time();
    // A gateway does this every five seconds.
    for elapsed in [0, 5_000, 10_000, 12_000] {
        database.advance_chain_time(&genesis().chain_id, after(now, elapsed)).unwrap();
        assert!(database.expire(after(now, YEAR_MS + elapsed)).unwrap().is_zero());
    }
    assert_eq!(database.overdue(after(now, YEAR_MS)).unwrap().counts.records, 500);
    assert_eq!(database.overdue(after(now, 12_000)).unwrap(), Overdue::default());
    assert_eq!(found(&database, &with_decision("approved")), ids);

    assert_eq!(expire_at(&database, after(now, 180 * DAY_MS)), 500);
    assert!(!backend.holds(GONE));
    let entries = logged(&database, AccessAction::Expire);
    assert!(entries.iter().all(|entry| entry.actor.name == "system:retention"));
    assert_eq!(Vec::from_iter(entries.into_iter().flat_map(|entry| entry.records)), ids);
}

fn neither_another_chain_nor_its_own_expires_a_record_alone(backend: &mut Backend) {
    let lender = Lender::start();
    let database = with_retention(backend, 180);
    lender.decide(&database, &[application("1", "a loan")]);
    let late = after(lender.time(), YEAR_MS);
    database.advance_chain_time(&OTHER_CHAIN, late).unwrap();
    assert_eq!(database.expire(late).unwrap().records, 0);
    database.advance_chain_time(&genesis().chain_id, late).unwrap();
    assert_eq!(database.expire(lender.time()).unwrap().records, 0);
    // A node that is behind does not turn the time back.
    database.advance_chain_time(&genesis().chain_id, lender.time()).unwrap();
    assert_eq!(database.overdue(late).unwrap(), Overdue::default());
    assert_eq!(database.expire(late).unwrap().records, 1);
}

fn what_a_silent_chain_keeps_is_shown_and_expires_when_confirmed(backend: &mut Backend) {
    let lender = Lender::start();
    let database = with_retention(backend, 30);
    let call = paid_call(&lender, &database, 1, lender.time());
    lender.decide(&database, &[application("2", GONE), application("3", GONE)]);
    database.erase(&case("3"), &operator()).unwrap();
    database.set_retention(Retention::Days(60), &operator()).unwrap();
    let stays = lender.decide(&database, &[application("4", "a loan")]);
    let chain = genesis().chain_id;
    let proven = lender.time();
    database.advance_chain_time(&chain, proven).unwrap();

    let host = after(proven, 31 * DAY_MS);
    let counts = ExpiryCounts { records: 2, calls: 1, addresses: 0 };
    let chains = vec![SilentChain { chain, proven: Some(proven), records: 2, calls: 1 }];
    assert_eq!(database.overdue(host).unwrap(), Overdue { counts, chains });
    assert_eq!(database.expire_overdue(host, &operator()).unwrap(), counts);
    assert_eq!(database.overdue(host).unwrap(), Overdue::default());
    assert!(!backend.holds(GONE) && !is_known(&database, call));
    for action in [AccessAction::ConfirmTime, AccessAction::Expire] {
        assert_eq!(logged(&database, action)[0].actor, operator());
    }
    // A confirmation holds once.
    assert!(database.expire(after(proven, YEAR_MS)).unwrap().is_zero());
    assert_eq!(found(&database, &case("4")), stays);
}

fn a_command_learns_the_time_of_its_chain_without_a_job(backend: &mut Backend) {
    let lender = Lender::start();
    let database = with_retention(backend, 1);
    let request = application("1", "a loan");
    let id = lender.decide(&database, std::slice::from_ref(&request))[0];
    let end = after(lender.time(), 120_000);
    backend.sql(&format!("UPDATE jobs SET expires_ms = {0}, due_ms = {0}", end.0));
    let record = database.record(id).unwrap().unwrap();
    let scope = Scope { chain: record.chain, wallet: record.wallet, model: record.model };
    let step = || {
        database.catch_up_if_due(&lender.plain_client()).unwrap();
        let standing = database.look_up(&scope, &[Case::of(&request)]).unwrap().standings[0];
        (standing, database.expire(palisade_clock::wall()).unwrap().records)
    };
    assert!(end < palisade_clock::wall());
    assert_eq!(step(), (Standing::Answered(id), 0));
    lender.advance_to(after(end, 60_000));
    assert_eq!(step(), (Standing::New, 1));
}

fn a_step_of_25_hours_drops_no_idempotency_key(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let call = paid_call(&lender, &database, 1, lender.time());
    let stepped = after(lender.time(), 25 * HOUR_MS);
    assert!(database.expire(stepped).unwrap().is_zero());
    assert!(is_known(&database, call));
    expire_at(&database, stepped);
    assert_eq!(stored(&database, call), None);
}

fn a_key_lasts_a_day_whatever_clock_has_dated_it(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let slow = paid_call(&lender, &database, 1, TimeMs(lender.time().0 - 25 * HOUR_MS));
    let fast = paid_call(&lender, &database, 2, after(lender.time(), YEAR_MS));
    let unstored = paid_call(&lender, &database, 3, fast.created);
    let ended =
        |call: Call, wipe_at| EndedCall { call, end: CallEnd::Delivered(call.created), wipe_at };
    let soon = Some(after(unstored.created, HOUR_MS));
    database.end_calls(&[ended(slow, None), ended(fast, None), ended(unstored, soon)]).unwrap();

    let now = lender.time();
    let known_after = |ms| {
        expire_at(&database, after(now, ms));
        [slow, fast, unstored].map(|call| is_known(&database, call))
    };
    assert_eq!(known_after(0), [true, true, true]);
    assert_eq!(known_after(HOUR_MS), [true, true, false]);
    assert_eq!(known_after(23 * HOUR_MS), [true, true, false]);
    assert_eq!(known_after(DAY_MS), [false, false, false]);
    // Calls expire every few seconds, so that does not empty the log of SQLite.
    database.vacuum().unwrap();
    assert!(!backend.holds(fast.fingerprint));
}

fn addresses_expire_and_their_entries_stay(backend: &mut Backend) {
    let database = backend.open();
    let stranger = Principal { name: String::new(), address: "2001:db8::4711".parse().ok() };
    database.log_access(&officer(), AccessAction::List, &[]).unwrap();
    let refusals = Refusals::default();
    refusals.note(stranger.clone());
    refusals.flush(&database).unwrap();
    let now = palisade_clock::wall();
    let mut entries = database.access_log(None, 100).unwrap();

    assert!(database.expire(after(now, YEAR_MS)).unwrap().is_zero());
    assert_eq!(database.overdue(after(now, YEAR_MS)).unwrap().counts.addresses, 2);
    expire_at(&database, after(now, 89 * DAY_MS));
    assert_eq!(addresses(&database), [officer().address, stranger.address]);
    assert!(backend.holds("192.0.2.7") && backend.holds("2001:db8::4711"));

    expire_at(&database, after(now, 90 * DAY_MS));
    assert!(!backend.holds("192.0.2.7") && !backend.holds("2001:db8::4711"));
    for entry in &mut entries {
        entry.actor.address = None;
    }
    assert_eq!(database.access_log(None, 100).unwrap(), entries);
}

fn the_period_of_an_address_can_be_set_and_outlasts_no_wrong_clock(backend: &mut Backend) {
    let database = backend.open();
    database.log_access(&officer(), AccessAction::List, &[]).unwrap();
    backend.sql(&format!("UPDATE access_log SET address_ms = address_ms + {}", 5 * YEAR_MS));
    database.set_address_retention(Retention::Forever, &operator()).unwrap();
    let now = palisade_clock::wall();
    expire_at(&database, now);
    expire_at(&database, after(now, YEAR_MS));
    assert_eq!(addresses(&database), [officer().address, None]);

    database.set_address_retention(Retention::Days(7), &operator()).unwrap();
    // By the chain, this one is written by a clock that is a year behind.
    database.log_access(&officer(), AccessAction::List, &[]).unwrap();
    expire_at(&database, after(now, YEAR_MS + 6 * DAY_MS));
    assert_eq!(addresses(&database), [None, None, None, officer().address]);
}

on_both!(
    a_clock_that_is_a_year_ahead_expires_none_of_500_records,
    neither_another_chain_nor_its_own_expires_a_record_alone,
    what_a_silent_chain_keeps_is_shown_and_expires_when_confirmed,
    a_command_learns_the_time_of_its_chain_without_a_job,
    a_step_of_25_hours_drops_no_idempotency_key,
    a_key_lasts_a_day_whatever_clock_has_dated_it,
    addresses_expire_and_their_entries_stay,
    the_period_of_an_address_can_be_set_and_outlasts_no_wrong_clock,
);
