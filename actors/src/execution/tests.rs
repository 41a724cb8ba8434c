//! Tests of the execution workflow. Jobs are named by a number.

use protocol::job::DeclineReason;
use protocol::params::Lane::{self, Long, Short};

use super::workflow::{Execution, Input, Intent};
use crate::jobs::tests::{job, order};

const FAILURE: DeclineReason = DeclineReason::OutOfMemory;

fn run(number: u16, lane: Lane, deadline: u64) -> Input {
    Input::Run(Box::new(order(number, lane, deadline)))
}

fn ended(number: u16) -> Input {
    Input::RunEnded { job: job(number), end: Err(FAILURE) }
}

/// Asserts that each input starts exactly the given job.
fn assert_starts<const N: usize>(slots: usize, steps: [(Input, Option<u16>); N]) {
    let mut execution = Execution::new(slots);
    for (index, (input, expected)) in steps.into_iter().enumerate() {
        let started = execution.step(input).into_iter().filter_map(|intent| match intent {
            Intent::Start(order) => Some(order.job),
            _ => None,
        });
        assert!(started.eq(expected.map(job)), "step {index}");
    }
}

#[test]
fn short_jobs_go_first_and_then_the_earliest_deadline() {
    let steps = [
        (run(1, Long, 50), Some(1)),
        (run(2, Long, 20), None),
        (run(3, Long, 10), None),
        (run(4, Short, 40), None),
        (run(5, Short, 30), None),
        (ended(1), Some(5)),
        (ended(5), Some(4)),
        (ended(4), Some(3)),
        (ended(3), Some(2)),
    ];
    assert_starts(1, steps);
}

#[test]
fn long_jobs_leave_one_slot_to_short_ones() {
    let steps = [
        (run(1, Long, 10), Some(1)),
        (run(2, Long, 10), Some(2)),
        (run(3, Long, 10), None),
        (run(4, Short, 10), Some(4)),
        (run(5, Short, 10), None),
        (ended(1), Some(5)),
        (ended(4), Some(3)),
        (ended(5), None),
    ];
    assert_starts(3, steps);
}

#[test]
fn a_stopped_run_keeps_its_slot_until_it_ends_and_is_not_reported() {
    let mut execution = Execution::new(1);
    for number in 1..=3 {
        execution.step(run(number, Short, 10));
    }
    assert_eq!(execution.step(Input::Stop(job(1))), [Intent::Kill(job(1))]);
    assert_eq!(execution.step(Input::Stop(job(1))), []);
    assert_eq!(execution.step(Input::Stop(job(2))), [], "it has not started");
    assert_eq!(execution.step(ended(1)), [Intent::Start(Box::new(order(3, Short, 10)))]);
    assert_eq!(execution.step(ended(3)), [Intent::Report { job: job(3), end: Err(FAILURE) }]);
}

#[test]
fn a_host_without_slots_declines() {
    let declined = Intent::Report { job: job(1), end: Err(DeclineReason::Unavailable) };
    assert_eq!(Execution::new(0).step(run(1, Short, 10)), [declined]);
}
