//! The life of a seat, from its call to the trace.

use palisade_protocol::job::DeclineReason::{
    self, InputMissing, ModelMissing, OutOfTime, Superseded, Unavailable,
};
use palisade_protocol::tx::SeatStatement::{Decline, RevealTrace};

use super::*;

const fn fetched(artifact: Artifact, held: bool) -> Input {
    Input::Fetched { artifact, held }
}

fn reveal_from(height: u64) -> Vec<SeatView> {
    vec![seat(1, SeatTask::Reveal { from: Height(height) })]
}

#[test]
fn a_seat_is_fetched_run_stored_attested_and_revealed() {
    let mut jobs = JobsWorkflow::new();
    let order = order(1, Lane::Short, DEADLINE);
    let result = Box::new(result(b"a"));
    assert_eq!(jobs.step(block(START, open([1]))), [model(), input(1)].map(Intent::Fetch));
    assert_eq!(jobs.step(fetched(input(1), true)), []);
    assert_eq!(jobs.step(fetched(model(), true)), [Intent::Run(Box::new(order.clone()))]);
    assert_eq!(jobs.waiting(), 1);
    assert_eq!(jobs.step(Input::RunStarted(job(1))), []);
    assert_eq!(jobs.waiting(), 0);
    let client = order.client;
    let started = Height(START);
    assert_eq!(
        jobs.step(Input::RunEnded { job: job(1), end: Ok(result.clone()) }),
        [Intent::Store { job: job(1), client, started, result: result.clone() }],
        "nothing is sent before it is durable"
    );
    assert_eq!(reported_statements(&jobs.step(stored(1, b"a"))), [(1, attest(b"a"))]);
    assert_eq!(jobs.step(block(14, vec![seat(1, SeatTask::Wait)])), []);
    assert_eq!(jobs.step(block(15, reveal_from(16))), [], "another attester comes first");
    assert_eq!(
        reported_statements(&jobs.step(block(16, reveal_from(16)))),
        [(1, RevealTrace(result.trace))]
    );
    assert_eq!(jobs.step(block(20, vec![])), []);
}

#[test]
fn the_stored_attestation_is_sent_and_not_that_of_a_later_run() {
    let mut jobs = queued(open([1]));
    jobs.step(Input::RunEnded { job: job(1), end: Ok(Box::new(result(b"second"))) });
    assert_eq!(reported_statements(&jobs.step(stored(1, b"first"))), [(1, attest(b"first"))]);
}

#[test]
fn the_trace_is_loaded_after_a_restart() {
    let mut jobs = JobsWorkflow::new();
    assert_eq!(jobs.step(block(12, reveal_from(13))), []);
    let load = Intent::Load { job: job(1), started: Height(START) };
    assert_eq!(jobs.step(block(13, reveal_from(13))), [load]);
    assert_eq!(
        reported_statements(&jobs.step(stored(1, b"a"))),
        [(1, RevealTrace(result(b"a").trace))]
    );
}

#[test]
fn work_stops_when_a_seat_is_no_longer_open() {
    let mut jobs = queued(open([1, 2]));
    let intents = jobs.step(block(11, vec![seat(2, SeatTask::SignOff)]));
    assert!([1, 2].iter().all(|number| intents.contains(&Intent::Stop(job(*number)))));
    assert_eq!(reported_statements(&intents), [(2, Decline(Superseded))]);
    assert_eq!([finish(&mut jobs, 1), finish(&mut jobs, 2)], [[], []]);
}

#[test]
fn a_shared_model_is_fetched_once_and_until_no_seat_needs_it() {
    let mut jobs = JobsWorkflow::new();
    let fetches = [model(), input(1), input(2)].map(Intent::Fetch);
    assert_eq!(jobs.step(block(START, open([1, 2]))), fetches);
    assert_eq!(jobs.step(block(11, open([2]))), [Intent::CancelFetch(input(1))]);
    assert_eq!(jobs.step(block(12, vec![])), [model(), input(2)].map(Intent::CancelFetch));
}

#[test]
fn a_missing_input_blames_its_job_and_a_missing_model_does_not() {
    let mut jobs = JobsWorkflow::new();
    jobs.step(block(START, open([1, 2])));
    jobs.step(fetched(input(1), false));
    let intents = jobs.step(fetched(model(), false));
    assert_eq!(
        reported_statements(&intents),
        [(1, Decline(InputMissing)), (2, Decline(ModelMissing))]
    );
    assert!(intents.contains(&Intent::CancelFetch(input(2))));
}

/// Method: the seat is stuck after each of its steps in turn.
#[test]
fn a_seat_declines_before_its_deadline_and_never_blames_the_job_for_that() {
    let steps = [fetched(model(), true), fetched(input(1), true), Input::RunStarted(job(1))];
    for (done, reason) in [ModelMissing, OutOfTime, OutOfTime, OutOfTime].into_iter().enumerate() {
        let mut jobs = JobsWorkflow::new();
        jobs.step(block(START, open([1])));
        for step in &steps[..done] {
            jobs.step(step.clone());
        }
        assert_eq!(jobs.step(block(DEADLINE - 4, open([1]))), []);
        let intents = jobs.step(block(DEADLINE - 3, open([1])));
        assert_eq!(reported_statements(&intents), [(1, Decline(reason))], "{done}");
        assert_eq!(intents.contains(&Intent::Stop(job(1))), done >= 2);
    }
}

#[test]
fn failures_of_the_host_are_declined() {
    let mut jobs = queued(open([1]));
    let reason = DeclineReason::MemoryLimit;
    let intents = jobs.step(Input::RunEnded { job: job(1), end: Err(reason) });
    assert_eq!(reported_statements(&intents), [(1, Decline(reason))]);
    let mut jobs = queued(open([1]));
    jobs.step(Input::RunEnded { job: job(1), end: Ok(Box::new(result(b"a"))) });
    let intents = jobs.step(Input::Stored { job: job(1), attested: None });
    assert_eq!(reported_statements(&intents), [(1, Decline(Unavailable))]);
}

#[test]
fn an_input_that_trickles_frees_its_seat_before_the_deadline_without_blame() {
    let seats = || vec![SeatView { input_due: Height(20), ..seat(1, SeatTask::Attest) }];
    for (arrived, statements) in [(model(), vec![(1, Decline(OutOfTime))]), (input(1), vec![])] {
        let mut jobs = JobsWorkflow::new();
        jobs.step(block(START, seats()));
        jobs.step(fetched(arrived, true));
        assert_eq!(jobs.step(block(19, seats())), []);
        assert_eq!(reported_statements(&jobs.step(block(20, seats()))), statements);
    }
}

#[test]
fn an_answer_is_not_sealed_with_another_trace() {
    let mut jobs = queued(open([1]));
    jobs.step(Input::RunEnded { job: job(1), end: Ok(Box::new(result(b"a"))) });
    let attested = Some((result(b"a").answer, result(b"b").trace));
    let intents = jobs.step(Input::Stored { job: job(1), attested });
    assert_eq!(reported_statements(&intents), [(1, Decline(Unavailable))]);
}
