//! Tests of the jobs workflow from the draw of a seat (this validator's place in a job's committee)
//! to the start of its run: fetching and prefetching files, assigning run slots, and giving up.

use protocol::digest::Digest;
use protocol::events::{Event, FailCode};
use protocol::job::SeatRef;
use protocol::units::Height;

use super::{Host, input, model, order, sent, started};
use crate::execution::workflow::RunOrder;
use crate::jobs::prefetch::UpcomingJob;
use crate::jobs::workflow::{Capacity, Input, Intent};

/// A host that accepts no new seats, as when it is drained or its disk is nearly full.
fn closed_host() -> Host {
    let mut host = Host::new(1);
    host.jobs.step(Input::Capacity(Capacity::Closed));
    host
}

#[test]
fn a_seat_runs_when_both_artifacts_are_stored() {
    let (mut host, order) = (Host::new(1), order(0, 20));
    let intents = host.start_seat(&order);
    assert!(intents.contains(&Intent::Fetch(model(&order))));
    assert!(intents.contains(&Intent::Fetch(input(&order))));
    assert_eq!(host.start_seat(&order), [], "a known seat is not started again");
    assert_eq!(started(&host.fetched(model(&order), true)), []);
    assert_eq!(started(&host.fetched(input(&order), true)), [order.seat]);
}

#[test]
fn the_most_urgent_seat_gets_the_free_slot() {
    let (mut host, late, urgent) = (Host::new(1), order(0, 30), order(1, 20));
    for order in [&late, &urgent] {
        host.start_seat(order);
        host.fetched(input(order), true);
    }
    assert_eq!(started(&host.fetched(model(&late), true)), [urgent.seat]);
    assert_eq!(host.jobs.waiting().count(), 1);
    host.close_seat(&urgent.seat);
    assert_eq!(started(&host.new_block(10, vec![])), [late.seat]);
}

#[test]
fn a_seat_reports_an_unavailable_input() {
    let (mut host, order) = (Host::new(1), order(0, 20));
    host.start_seat(&order);
    assert_eq!(sent(&host.fetched(input(&order), false)), ["input_unavailable"]);
    assert_eq!(
        sent(&host.new_block(10, vec![])),
        ["input_unavailable"],
        "sent again until a block includes it"
    );
    assert_eq!(
        sent(&host.new_block(20, vec![])),
        Vec::<&str>::new(),
        "not sent after the commit window"
    );
    assert_eq!(host.jobs.waiting().count(), 0);
}

#[test]
fn a_closed_host_declines_at_once() {
    let without_sandbox = Host::new(0);
    for mut host in [closed_host(), without_sandbox] {
        assert_eq!(sent(&host.start_seat(&order(0, 20))), ["decline"]);
    }
}

#[test]
fn a_closed_host_runs_the_seats_that_it_has_accepted() {
    let (mut host, order) = (Host::new(1), order(0, 20));
    host.start_seat(&order);
    host.jobs.step(Input::Capacity(Capacity::Closed));
    assert_eq!(started(&host.fetch_files(&order)), [order.seat]);
}

/// Goal: a validator that restarts with a nearly full disk is not punished for a missing reveal.
#[test]
fn a_closed_host_runs_a_seat_that_must_reveal() {
    let (mut host, mut order) = (closed_host(), order(0, 20));
    order.committed = Some(Digest::ZERO);
    host.start_seat(&order);
    assert_eq!(started(&host.fetch_files(&order)), [order.seat]);
}

#[test]
fn a_seat_that_waits_too_long_is_given_up_in_time() {
    let (mut host, busy, ready, fetching) =
        (Host::new(1), order(0, 40), order(1, 20), order(2, 20));
    host.start_seat(&busy);
    host.fetch_files(&busy);
    host.start_seat(&ready);
    host.fetch_files(&ready);
    host.start_seat(&fetching);
    assert_eq!(sent(&host.new_block(17, vec![])), Vec::<&str>::new());
    let mut kinds = sent(&host.new_block(18, vec![]));
    kinds.sort_unstable();
    assert_eq!(kinds, ["decline", "input_unavailable"]);
}

#[test]
fn fetches_are_cancelled_when_a_job_ends() {
    let (mut host, order) = (Host::new(1), order(0, 20));
    host.start_seat(&order);
    host.close_seat(&order.seat);
    let event = Event::Failed { job: order.seat.job, code: FailCode::NoQuorum };
    let intents = host.new_block(10, vec![event]);
    let cancellations = [model(&order), input(&order)].map(Intent::CancelFetch);
    assert!(cancellations.iter().all(|cancel| intents.contains(cancel)), "{intents:?}");
    assert_eq!(started(&host.fetch_files(&order)), []);
}

/// Goal: cancelling a job does not end fetches that another seat needs.
#[test]
fn a_file_that_another_seat_needs_is_still_fetched() {
    let (mut host, cancelled, other) = (Host::new(1), order(0, 20), order(1, 20));
    host.start_seat(&cancelled);
    host.start_seat(&other);
    host.close_seat(&cancelled.seat);
    let job = cancelled.seat.job;
    let intents = host.new_block(10, vec![Event::Cancelled { job }]);
    assert!(intents.contains(&Intent::CancelFetch(input(&cancelled))));
    assert!(
        !intents.contains(&Intent::CancelFetch(model(&cancelled))),
        "both seats need the model"
    );
}

#[test]
fn a_replayed_height_changes_nothing() {
    let (mut host, order) = (Host::new(1), order(0, 20));
    host.start_seat(&order);
    host.new_block(12, vec![]);
    host.close_seat(&order.seat);
    let job = order.seat.job;
    assert_eq!(host.new_block(12, vec![Event::Cancelled { job }]), []);
    assert_eq!(host.jobs.waiting().count(), 1);
}

/// Goal: if a commit from before a restart is included and the reveal window opens while a seat
/// waits for its files, the run's order has that commit and that window.
#[test]
fn a_waiting_seat_is_updated_from_the_chain() {
    let (mut host, order) = (Host::new(1), order(0, 20));
    host.start_seat(&order);
    let committed_order = RunOrder {
        committed: Some(Digest([7; 32])),
        reveal_closes: Some(Height(30)),
        ..order.clone()
    };
    host.open_seat(&committed_order);
    let kinds = sent(&host.new_block(18, vec![]));
    assert_eq!(kinds, Vec::<&str>::new(), "a committed seat does not give up");
    host.new_block(21, vec![]);
    assert_eq!(host.jobs.waiting().next(), Some(order.seat));
    let intents = host.fetch_files(&order);
    assert!(intents.contains(&Intent::Run(Box::new(committed_order))), "{intents:?}");
    assert_eq!(host.jobs.waiting().next(), None);
}

#[test]
fn a_seat_starts_again_if_an_old_commit_is_included() {
    let (mut host, order) = (Host::new(1), order(0, 20));
    host.start_seat(&order);
    let kinds = sent(&host.fetched(input(&order), false));
    assert_eq!(kinds, ["input_unavailable"]);
    host.open_seat(&RunOrder { committed: Some(Digest([7; 32])), ..order.clone() });
    let intents = host.new_block(10, vec![]);
    assert!(intents.contains(&Intent::Fetch(input(&order))));
    assert_eq!(sent(&intents), Vec::<&str>::new());
    assert_eq!(sent(&host.fetched(input(&order), false)), Vec::<&str>::new());
    let again = host.new_block(11, vec![]);
    assert!(again.contains(&Intent::Fetch(input(&order))), "{again:?}");
}

#[test]
fn a_seat_that_is_not_open_any_more_is_removed() {
    let (mut host, order) = (Host::new(1), order(0, 20));
    host.start_seat(&order);
    host.close_seat(&order.seat);
    assert_eq!(host.new_block(10, vec![]), [Intent::SaveHeight(Height(10))]);
    assert_eq!(host.jobs.waiting().count(), 0);
}

fn add_upcoming_job(host: &mut Host, order: &RunOrder) -> Vec<Intent> {
    host.jobs.step(Input::UpcomingJob(UpcomingJob {
        id: order.seat.job,
        model: order.spec.model_root(),
        input: order.spec.input_root(),
    }))
}

fn assigned(order: &RunOrder) -> Event {
    let SeatRef { job, attempt, .. } = order.seat;
    Event::Assigned { job, attempt, seats: Vec::new() }
}

/// Goal: the files of a job are prefetched before its committee is drawn. After the draw, the
/// download continues only if this validator has a seat.
#[test]
fn prefetches_are_cancelled_after_a_draw_without_a_seat() {
    let (mut host, drawn, other) = (Host::new(1), order(0, 20), order(1, 20));
    for order in [&drawn, &other] {
        let intents = add_upcoming_job(&mut host, order);
        assert!(intents.contains(&Intent::Prefetch(model(order))));
        assert!(intents.contains(&Intent::Prefetch(input(order))));
        assert_eq!(add_upcoming_job(&mut host, order), [], "a known job is ignored");
    }
    assert_eq!(host.jobs.waiting().count(), 0, "there is no seat yet");
    host.fetched(model(&drawn), true);
    host.open_seat(&drawn);
    let intents = host.new_block(10, vec![assigned(&drawn), assigned(&other)]);
    assert!(
        intents.contains(&Intent::Fetch(input(&drawn))),
        "the prefetch becomes a regular fetch"
    );
    let cancellations: Vec<_> =
        intents.iter().filter(|intent| matches!(intent, Intent::CancelFetch(_))).collect();
    assert_eq!(cancellations, [&Intent::CancelFetch(input(&other))], "the model is stored already");
    assert_eq!(started(&host.fetch_files(&drawn)), [drawn.seat]);
}

#[test]
fn the_number_of_prefetched_jobs_is_bounded() {
    let mut closed = closed_host();
    assert_eq!(add_upcoming_job(&mut closed, &order(0, 20)), []);
    let mut host = Host::new(1);
    for seat in 0..4 {
        assert_ne!(add_upcoming_job(&mut host, &order(seat, 20)), []);
    }
    assert_eq!(add_upcoming_job(&mut host, &order(4, 20)), [], "at most four jobs are prefetched");
    // The prefetch of job 0 ends when the fetches of the shared model and of its input have ended.
    host.fetched(model(&order(0, 20)), true);
    host.fetched(input(&order(0, 20)), false);
    assert_ne!(add_upcoming_job(&mut host, &order(4, 20)), []);
    let event = Event::Cancelled { job: order(1, 20).seat.job };
    let intents = host.new_block(10, vec![event]);
    assert!(intents.contains(&Intent::CancelFetch(input(&order(1, 20)))));
}

/// Goal: a seat reports an unavailable input only after a fetch of its own, because peers may have got the file
/// since the prefetch.
#[test]
fn a_failed_prefetch_does_not_make_a_seat_give_up() {
    let (mut host, order) = (Host::new(1), order(0, 20));
    add_upcoming_job(&mut host, &order);
    host.open_seat(&order);
    host.new_block(10, vec![assigned(&order)]);
    let intents = host.fetched(input(&order), false);
    assert_eq!(intents, [Intent::Fetch(input(&order))]);
    let intents = host.fetched(input(&order), false);
    assert_eq!(sent(&intents), ["input_unavailable"]);
}
