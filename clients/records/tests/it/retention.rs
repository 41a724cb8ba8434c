//! Goal: a record is kept for the period that was set when it was written, whatever happens later.

use palisade_protocol::units::TimeMs;
use palisade_records::{Database, RecordId, RecordState, Retention};

use crate::expiry::expire_at;
use crate::harness::{Backend, case, found, officer};
use crate::lender::{DAY_MS, Lender, application};

fn state(database: &Database, id: RecordId) -> RecordState {
    database.record(id).unwrap().unwrap().state
}

fn days_from_now(days: u64) -> TimeMs {
    TimeMs(palisade_clock::wall().0 + days * DAY_MS)
}

fn a_restart_without_options_deletes_nothing(backend: &mut Backend) {
    let lender = Lender::start();
    let first = backend.open();
    first.set_retention_if_unset(Retention::Days(3_650), &officer()).unwrap();
    let early = lender.decide(&first, &[application("early", "a loan")]);
    drop(first);

    let restarted = backend.open();
    let late = lender.decide(&restarted, &[application("late", "a loan")]);
    // This is what `--keep 30d` does.
    let kept = restarted.set_retention_if_unset(Retention::Days(30), &officer()).unwrap();
    assert_eq!(kept, Retention::Days(3_650));
    assert_eq!(expire_at(&restarted, days_from_now(400)), 0);
    assert_eq!(found(&restarted, &case("early")), early);
    assert_eq!(found(&restarted, &case("late")), late);
    assert_eq!(expire_at(&restarted, days_from_now(3_651)), 2);
}

fn a_new_period_applies_only_to_new_records(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let periods = [Retention::Days(3_650), Retention::Days(30), Retention::Forever];
    let ids = periods.map(|period| {
        database.set_retention(period, &officer()).unwrap();
        lender.decide(&database, &[application("case", "a loan")])[0]
    });
    database.set_retention(Retention::Days(1), &officer()).unwrap();
    let states = || ids.map(|id| state(&database, id));

    let short = database.record(ids[1]).unwrap().unwrap();
    let end = short.expires.unwrap();
    assert!(end.0 >= short.time.0 + 30 * DAY_MS && end <= days_from_now(30), "{end:?}");
    assert_eq!(expire_at(&database, TimeMs(end.0 - 1)), 0);
    assert_eq!(expire_at(&database, TimeMs(end.0 + 1)), 1);
    assert_eq!(states(), [RecordState::Kept, RecordState::Expired, RecordState::Kept]);
    assert_eq!(expire_at(&database, days_from_now(100_000)), 1);
    assert_eq!(states(), [RecordState::Expired, RecordState::Expired, RecordState::Kept]);
    assert_eq!(found(&database, &case("case")), [ids[2]]);
}

on_both!(a_restart_without_options_deletes_nothing, a_new_period_applies_only_to_new_records);
