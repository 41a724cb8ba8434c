//! When reports are sent, and what they contain.

use palisade_protocol::limits::REPORT_ENTRIES_MAX;

use super::*;

fn numbers(intents: &[Intent]) -> Vec<u16> {
    reported_statements(intents).into_iter().map(|(number, _)| number).collect()
}

fn long(number: u16, deadline: u64) -> SeatView {
    SeatView { order: order(number, Lane::Long, deadline), ..seat(number, SeatTask::Attest) }
}

#[test]
fn a_report_waits_for_short_jobs_but_not_for_long_ones() {
    let mut jobs = queued([open(1..=4), vec![long(5, DEADLINE)]].concat());
    assert_eq!(finish(&mut jobs, 2), [Intent::SetReportTimer { after_ms: 100 }]);
    assert_eq!(finish(&mut jobs, 1), []);
    assert_eq!(numbers(&jobs.step(Input::ReportDue)), [1, 2]);
    assert_eq!(finish(&mut jobs, 3), [Intent::SetReportTimer { after_ms: 100 }]);
    assert_eq!(numbers(&finish(&mut jobs, 4)), [1, 2, 3, 4], "it replaces the first");
    assert_eq!(jobs.step(Input::ReportDue), []);
}

#[test]
fn a_fourth_report_waits_for_the_next_block() {
    let seats: Vec<_> = (1..=4).map(|number| long(number, DEADLINE)).collect();
    let mut jobs = queued(seats.clone());
    let sequences =
        [1, 2, 3, 4].map(|number| report_in(&finish(&mut jobs, number)).map(Report::sequence));
    let at_start = |number| Some((Height(START), number));
    assert_eq!(sequences, [at_start(0), at_start(1), at_start(2), None]);
    let intents = jobs.step(block(11, seats[2..].to_vec()));
    assert_eq!(numbers(&intents), [3, 4]);
    assert_eq!(report_in(&intents).unwrap().sequence(), (Height(11), 0));
}

#[test]
fn a_report_is_repeated_every_other_block_until_it_is_included() {
    let mut jobs = queued(open([1]));
    finish(&mut jobs, 1);
    let repeated = (11..=15).filter(|height| numbers(&jobs.step(block(*height, open([1])))) == [1]);
    assert!(repeated.eq([12, 14]));
    assert_eq!(jobs.step(block(16, vec![seat(1, SeatTask::Wait)])), []);
}

#[test]
fn the_earliest_deadlines_go_first_and_the_rest_follows_after_the_block() {
    let count = u16::try_from(REPORT_ENTRIES_MAX).unwrap() + 2;
    let overdue =
        |number| SeatView { task: SeatTask::SignOff, ..long(number, 1_000 - u64::from(number)) };
    let mut jobs = JobsWorkflow::new();
    let intents = jobs.step(block(START, (0..count).map(overdue).collect()));
    assert!(numbers(&intents).into_iter().eq(2..count));
    assert_eq!(jobs.step(Input::ReportDue), []);
    assert_eq!(numbers(&jobs.step(block(11, (0..2).map(overdue).collect()))), [0, 1]);
}

#[test]
fn models_are_reported_at_once_and_until_the_chain_shows_them() {
    let mut jobs = queued(vec![]);
    let mut reported = |height, models: &ModelChanges| {
        let view =
            ChainView { height: Height(height), models: models.clone(), ..ChainView::default() };
        let report = report_in(&jobs.step(Input::Committed(Box::new(view)))).cloned()?;
        Some(ModelChanges {
            held: report.models_held,
            lost: report.model_lost,
            bytes_max: report.model_bytes_max,
        })
    };
    let changes = ModelChanges {
        held: vec![sha256(b"new")],
        lost: Some(sha256(b"lost")),
        bytes_max: Some(7),
    };
    let reports = [START, 11, 12].map(|height| reported(height, &changes));
    assert_eq!(reports, [Some(changes.clone()), None, Some(changes)]);
    assert_eq!(reported(14, &ModelChanges::default()), None);
}

#[test]
fn an_awaited_report_is_sent_without_news() {
    let mut jobs = queued(vec![]);
    let reported = [(START, false), (11, true), (13, false)].map(|(height, is_report_awaited)| {
        let view = ChainView { height: Height(height), is_report_awaited, ..ChainView::default() };
        report_in(&jobs.step(Input::Committed(Box::new(view)))).is_some()
    });
    assert_eq!(reported, [false, true, false]);
}

#[test]
fn hosts_are_reported_when_they_change_and_until_the_chain_shows_them() {
    let mut jobs = queued(vec![]);
    let views = [(START, Some(4)), (11, Some(4)), (12, Some(4)), (13, Some(5)), (15, None)];
    let reported = views.map(|(height, hosts)| {
        let view = ChainView { height: Height(height), hosts, ..ChainView::default() };
        report_in(&jobs.step(Input::Committed(Box::new(view))))?.hosts
    });
    assert_eq!(reported, [Some(4), None, Some(4), Some(5), None]);
}
