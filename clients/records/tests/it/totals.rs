//! Goal: the register's totals and its pages agree with the oldest-first search, for every filter.

use palisade_protocol::units::TimeMs;
use palisade_records::{
    Counts, Database, DecisionRecord, Filter, Overview, RecordId, RecordState, Totals,
};

use crate::harness::{Backend, case, found, officer, records, with_decision};
use crate::lender::{DAY_MS, Lender, RISKY, TRAP, application};

/// Two models and every outcome of a policy. The third job is exactly a week after the first, where one
/// query of the totals ends and the next begins. Returns the time of the first job.
fn fill(backend: &Backend) -> TimeMs {
    let lender = Lender::start();
    let database = backend.open();
    let requests = [
        application("1", RISKY),
        application("2", "fine"),
        application("3", TRAP),
        application("gone", RISKY),
    ];
    lender.decide(&database, &requests);
    lender.run(&database, &lender.models[1], &requests[..2]).unwrap();
    lender.decide(&database, &requests[..3]);
    lender.decide(&database, &requests[1..2]);
    assert_eq!(database.erase(&case("gone"), &officer()).unwrap(), 1);
    let first = 20_000 * DAY_MS;
    for (job, time) in
        (1..).zip([first, first + DAY_MS - 1, first + 7 * DAY_MS, first + 400 * DAY_MS])
    {
        backend.sql(&format!("UPDATE records SET time_ms = {time} WHERE job = {job}"));
    }
    TimeMs(first)
}

fn filters(database: &Database, first: TimeMs) -> Vec<Filter> {
    let model = Some(records(database, &case("3"))[0].model.to_string());
    let after = |days: u64| Some(TimeMs(first.0 + days * DAY_MS));
    vec![
        Filter::default(),
        case("1"),
        case("nobody"),
        with_decision("declined"),
        Filter { model: model.clone(), ..Filter::default() },
        Filter { model, ..with_decision("approved") },
        Filter { model: Some("unknown".to_owned()), ..Filter::default() },
        Filter { until: after(1), ..Filter::default() },
        Filter { until: after(7), ..Filter::default() },
        Filter { from: after(1), until: after(8), ..Filter::default() },
        Filter { from: after(7), ..case("2") },
    ]
}

fn count<'a>(records: impl Iterator<Item = &'a DecisionRecord>) -> Counts {
    let mut counts = Counts::default();
    for record in records {
        match &record.decision {
            Some(name) => *counts.decisions.entry(name.clone()).or_default() += 1,
            None if record.state != RecordState::Kept => counts.erased += 1,
            None if record.is_error => counts.errors += 1,
            None => counts.answers += 1,
        }
    }
    counts
}

fn totals_count_what_a_search_finds(backend: &mut Backend) {
    let first = fill(backend);
    let database = backend.open();
    let totals = database.totals(&Filter::default()).unwrap();
    let decisions = [("approved".to_owned(), 4), ("declined".to_owned(), 3)].into();
    assert_eq!(totals.all, Counts { decisions, answers: 0, errors: 2, unanswered: 0, erased: 1 });
    assert_eq!(Vec::from_iter(totals.days.values().map(Counts::total)), [6, 3, 1]);
    assert_eq!(totals.models.len(), 2);

    for (number, filter) in filters(&database, first).iter().enumerate() {
        let listed = records(&database, filter);
        let Totals { all, days, models } = database.totals(filter).unwrap();
        assert_eq!(all, count(listed.iter()), "filter {number}");
        for (day, counts) in days {
            let of_day = listed.iter().filter(|it| it.time.0 / DAY_MS * DAY_MS == day.0);
            assert_eq!(counts, count(of_day), "filter {number}");
        }
        for (model, counts) in models {
            let of_model = listed.iter().filter(|it| it.model == model.root);
            assert_eq!(counts, count(of_model), "filter {number}");
        }
    }
}

fn pages_from_the_newest_have_each_record_once(backend: &mut Backend) {
    let first = fill(backend);
    let database = backend.open();
    for (number, filter) in filters(&database, first).iter().enumerate() {
        let mut listed: Vec<RecordId> = Vec::new();
        loop {
            let page = database.find_newest(filter, listed.last().copied(), 2).unwrap();
            if page.is_empty() {
                break;
            }
            listed.extend(page.iter().map(|record| record.id));
        }
        listed.reverse();
        assert_eq!(listed, found(&database, filter), "filter {number}");
    }
    // A cursor from outside the period does not widen it.
    let newest = found(&database, &Filter::default()).pop();
    let first_day = Filter { until: Some(TimeMs(first.0 + DAY_MS)), ..Filter::default() };
    assert_eq!(database.find_newest(&first_day, newest, 100).unwrap().len(), 6);
}

fn the_overview_has_the_decisions_that_are_still_kept(backend: &mut Backend) {
    let database = backend.open();
    assert_eq!(database.overview().unwrap(), Overview::default());
    let first = fill(backend);
    let decisions = || {
        let all = database.overview().unwrap().decisions.into_iter();
        Vec::from_iter(all.map(|it| format!("{} {}/{}", it.name, it.rank, it.ranks)))
    };
    let overview = database.overview().unwrap();
    assert_eq!(overview.first, Some(first));
    assert_eq!(overview.last, Some(TimeMs(first.0 + 400 * DAY_MS)));
    assert_eq!(overview.models.len(), 2);
    assert_eq!(decisions(), ["approved 0/2", "declined 1/2"]);

    database.erase(&with_decision("approved"), &officer()).unwrap();
    assert_eq!(decisions(), ["declined 1/2"]);
}

on_both!(
    totals_count_what_a_search_finds,
    pages_from_the_newest_have_each_record_once,
    the_overview_has_the_decisions_that_are_still_kept,
);
