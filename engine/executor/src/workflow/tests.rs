//! Tests of the scheduler. Jobs, models and clients are named by numbers.

use palisade_protocol::digest::{Address, sha256};
use palisade_protocol::job::DeclineReason::{self, CpuLimit};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::Lane::{self, Long, Short};

use super::{Input, Intent, Scheduler};
use crate::seat::RunAttempt::{self, Full, Trial};
use crate::seat::fixtures::{job, order};
use crate::seat::{ModelKey, RunOrder};

const FAILURE: DeclineReason = DeclineReason::MemoryLimit;
const MIB: u64 = 1 << 20;
/// Models below this number have 1 MiB, and the others 100 MiB. Each lane has 256 MiB.
const LARGE: u8 = 100;

fn with_model(mut order: RunOrder, model: u8) -> Box<RunOrder> {
    let bytes = if model < LARGE { MIB } else { 100 * MIB };
    order.spec.model = ManifestRef::new(bytes, sha256(&[model]));
    order.spec.input.file_bytes = 100;
    Box::new(order)
}

fn key(model: u8) -> ModelKey {
    ModelKey::of(&with_model(order(0, Long, 0), model).spec)
}

fn run(number: u16, lane: Lane, deadline: u64) -> Input {
    Input::Run(with_model(order(number, lane, deadline), LARGE))
}

/// A long job whose deadline is its number.
fn run_model(number: u16, model: u8) -> Input {
    Input::Run(with_model(order(number, Long, number.into()), model))
}

fn loaded(model: u8, mib: u64) -> Input {
    Input::LoadEnded { model: key(model), end: Ok(mib * MIB) }
}

fn ended(number: u16) -> Input {
    Input::RunEnded { job: job(number), end: Err(FAILURE) }
}

fn timed_out(number: u16) -> Input {
    Input::RunEnded { job: job(number), end: Err(CpuLimit) }
}

fn start(number: u16, model: u8, attempt: RunAttempt) -> Intent {
    Intent::Start(with_model(order(number, Long, number.into()), model), attempt)
}

fn report(number: u16, reason: DeclineReason) -> Intent {
    Intent::Report { job: job(number), end: Err(reason) }
}

/// An idle host that has loaded the models 1 and [`LARGE`].
fn warm(slots: usize) -> Scheduler {
    let mut execution = Scheduler::new(slots);
    serve(&mut execution, Long, 1, 1);
    serve(&mut execution, Long, LARGE, 100);
    execution
}

/// Runs a job on an idle host, and returns whether its model had to be loaded.
fn serve(execution: &mut Scheduler, lane: Lane, model: u8, loaded_mib: u64) -> bool {
    let intents = execution.step(Input::Run(with_model(order(0, lane, 0), model)));
    let is_cold = intents.contains(&Intent::Load(key(model)));
    if is_cold {
        execution.step(loaded(model, loaded_mib));
    }
    execution.step(ended(0));
    is_cold
}

/// Asserts that each input starts exactly the given job.
fn assert_starts<const N: usize>(slots: usize, steps: [(Input, Option<u16>); N]) {
    let mut execution = warm(slots);
    for (index, (input, expected)) in steps.into_iter().enumerate() {
        let started = execution.step(input).into_iter().filter_map(|intent| match intent {
            Intent::Start(order, _) => Some(order.job),
            _ => None,
        });
        assert!(started.eq(expected.map(job)), "step {index}");
    }
}

fn assert_steps<const N: usize>(mut execution: Scheduler, steps: [(Input, Vec<Intent>); N]) {
    for (index, (input, expected)) in steps.into_iter().enumerate() {
        assert_eq!(execution.step(input), expected, "step {index}");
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
fn a_job_that_is_only_tried_takes_no_free_slot() {
    let steps = [
        (Input::Try(with_model(order(1, Long, 1), 1)), vec![start(1, 1, Trial)]),
        (timed_out(1), vec![report(1, CpuLimit)]),
    ];
    assert_steps(warm(2), steps);
}

#[test]
fn only_a_new_model_in_a_full_lane_would_evict() {
    let mut execution = warm(2);
    assert!(!execution.would_evict(Long, key(LARGE + 1), 100 * MIB));
    serve(&mut execution, Long, LARGE + 1, 100);
    let cases = [(Long, LARGE), (Long, LARGE + 2), (Short, LARGE + 2)];
    let evicts = cases.map(|(lane, model)| execution.would_evict(lane, key(model), 100 * MIB));
    assert_eq!(evicts, [false, true, false]);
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
fn large_jobs_run_one_at_a_time_and_take_no_slot_from_others() {
    let steps = [
        (run(1, Lane::Large, 10), Some(1)),
        (run(2, Lane::Large, 10), None),
        (run(3, Long, 10), Some(3)),
        (run(4, Short, 10), Some(4)),
        (ended(1), Some(2)),
    ];
    assert_starts(2, steps);
}

#[test]
fn a_large_model_that_does_not_fit_is_loaded_after_the_running_job() {
    let large = |number: u16, model| {
        with_model(
            RunOrder { model_memory: 100 * MIB, ..order(number, Lane::Large, number.into()) },
            model,
        )
    };
    let first = key(LARGE);
    let second = key(LARGE + 1);
    let steps = [
        (Input::Run(large(1, LARGE)), vec![Intent::Load(first)]),
        (loaded(LARGE, 100), vec![Intent::Start(large(1, LARGE), Full)]),
        (Input::Run(large(2, LARGE + 1)), vec![]),
        (Input::Run(large(3, LARGE)), vec![]),
        (ended(1), vec![report(1, FAILURE), Intent::Unload(first), Intent::Load(second)]),
    ];
    assert_steps(Scheduler::new(2), steps);
}

#[test]
fn a_stopped_run_keeps_its_slot_until_it_ends_and_is_not_reported() {
    let steps = [
        (run_model(1, LARGE), vec![start(1, LARGE, Full)]),
        (run_model(2, LARGE), vec![]),
        (run_model(3, LARGE), vec![]),
        (Input::Stop(job(1)), vec![Intent::Kill(job(1))]),
        (Input::Stop(job(1)), vec![]),
        (Input::Stop(job(2)), vec![]),
        (ended(1), vec![start(3, LARGE, Full)]),
        (ended(3), vec![report(3, FAILURE)]),
    ];
    assert_steps(warm(1), steps);
}

#[test]
fn a_host_without_slots_declines() {
    assert_steps(warm(0), [(run_model(1, 1), vec![report(1, DeclineReason::Unavailable)])]);
}

#[test]
fn a_small_job_is_tried_once_while_the_slots_are_busy() {
    let steps = [
        (run_model(1, LARGE), vec![start(1, LARGE, Full)]),
        (run_model(2, 1), vec![start(2, 1, Trial)]),
        (run_model(3, 1), vec![]),
        (timed_out(2), vec![start(3, 1, Trial)]),
        (ended(3), vec![report(3, FAILURE)]),
        (ended(1), vec![report(1, FAILURE), start(2, 1, Full)]),
        (timed_out(2), vec![report(2, CpuLimit)]),
    ];
    assert_steps(warm(1), steps);
}

#[test]
fn a_client_whose_trial_has_failed_is_tried_after_the_others() {
    let of_another_client = RunOrder { client: Address([9; 20]), ..order(5, Long, 5) };
    let steps = [
        (run_model(1, LARGE), Some(1)),
        (run_model(2, 1), Some(2)),
        (run_model(3, 1), None),
        (run_model(4, 1), None),
        (Input::Run(with_model(of_another_client, 1)), None),
        (timed_out(2), Some(5)),
        (ended(5), Some(3)),
    ];
    assert_starts(1, steps);
}

#[test]
fn a_model_is_loaded_once_and_holds_up_neither_loaded_models_nor_the_other_lane() {
    let short = with_model(order(4, Short, 4), 102);
    let steps = [
        (run_model(1, 101), vec![Intent::Load(key(101))]),
        (run_model(2, 101), vec![]),
        (run_model(3, LARGE), vec![start(3, LARGE, Full)]),
        (Input::Run(short.clone()), vec![Intent::Load(key(102))]),
        (loaded(102, 100), vec![Intent::Start(short, Full)]),
        (loaded(101, 100), vec![start(1, 101, Full), start(2, 101, Full)]),
    ];
    assert_steps(warm(9), steps);
}

#[test]
fn a_failed_load_ends_the_jobs_that_wait_for_it() {
    let failed = Input::LoadEnded { model: key(2), end: Err(CpuLimit) };
    let steps = [
        (run_model(1, 2), vec![Intent::Load(key(2))]),
        (run_model(2, 3), vec![]),
        (run_model(3, 2), vec![]),
        (failed, vec![report(1, CpuLimit), report(3, CpuLimit), Intent::Load(key(3))]),
    ];
    assert_steps(warm(2), steps);
}

#[test]
fn the_model_that_was_used_least_recently_is_unloaded() {
    let mut execution = warm(2);
    serve(&mut execution, Long, 101, 100);
    let steps = [
        (run_model(1, LARGE), vec![start(1, LARGE, Full)]),
        (ended(1), vec![report(1, FAILURE)]),
        (run_model(2, 102), vec![Intent::Unload(key(101)), Intent::Load(key(102))]),
    ];
    assert_steps(execution, steps);
}

/// The second model turns out larger than its file, and must not be loaded again and again.
#[test]
fn a_model_that_does_not_fit_waits_for_its_turn() {
    let steps = [
        (run_model(1, LARGE), vec![start(1, LARGE, Full)]),
        (run_model(2, LARGE), vec![]),
        (run_model(3, 101), vec![Intent::Load(key(101))]),
        (loaded(101, 300), vec![Intent::Unload(key(101))]),
        (ended(1), vec![report(1, FAILURE), start(2, LARGE, Full), Intent::Load(key(101))]),
        (loaded(101, 300), vec![]),
        (ended(2), vec![report(2, FAILURE), start(3, 101, Full)]),
        (ended(3), vec![report(3, FAILURE)]),
    ];
    assert_steps(warm(1), steps);
}

#[test]
fn cycling_through_large_models_leaves_those_of_the_other_lane_loaded() {
    let mut execution = Scheduler::new(2);
    assert!(serve(&mut execution, Short, LARGE, 100));
    for model in [101, 102, 103, 101] {
        assert!(serve(&mut execution, Long, model, 100), "{model}");
    }
    assert!(!serve(&mut execution, Short, LARGE, 100));
}

#[test]
fn models_that_expand_push_out_only_each_other() {
    let mut execution = warm(2);
    for model in [2, 3, 4, 2] {
        assert!(serve(&mut execution, Long, model, 80), "{model}");
    }
    assert!(!serve(&mut execution, Long, LARGE, 100) && !serve(&mut execution, Long, 1, 1));
}

#[test]
fn a_model_that_exceeds_its_lane_is_unloaded_before_another_lane_loads() {
    let mut execution = Scheduler::new(2);
    serve(&mut execution, Short, LARGE, 1_000);
    assert!(!serve(&mut execution, Short, LARGE, 1_000));
    assert_steps(
        execution,
        [(run_model(1, 1), vec![Intent::Unload(key(LARGE)), Intent::Load(key(1))])],
    );
}

#[test]
fn a_flood_of_short_jobs_leaves_a_slot_to_a_long_one() {
    let steps = [
        (run(1, Short, 10), Some(1)),
        (run(2, Short, 10), Some(2)),
        (run(3, Short, 10), None),
        (run(4, Long, 90), None),
        (ended(1), Some(4)),
        (ended(2), Some(3)),
    ];
    assert_starts(2, steps);
}

/// All jobs have the same work, so job 5 can wait for one other, and job 10 for two.
#[test]
fn a_priority_fee_passes_waiting_jobs_as_far_as_their_deadlines_allow() {
    let mut execution = warm(1);
    for number in 0..=101 {
        let order =
            RunOrder { priority: (number / 100).into(), ..order(number, Short, number.into()) };
        execution.step(Input::Run(with_model(order, LARGE)));
    }
    for pair in [0, 1, 2, 3, 4, 100, 5, 6, 7, 8, 9, 101, 10].windows(2) {
        let intents = execution.step(ended(pair[0]));
        assert!(
            matches!(&intents[1], Intent::Start(next, _) if next.job == job(pair[1])),
            "{pair:?}"
        );
    }
}

#[test]
fn a_preloaded_model_needs_no_load_and_pushes_no_other_out() {
    let mut scheduler = Scheduler::new(2);
    let mut first = Box::new(order(1, Short, 1));
    first.spec.model.file_bytes = 200 * MIB;
    let usage = crate::ModelUse::of(&first);
    assert_eq!(scheduler.step(Input::Preload(usage)), [Intent::Load(usage.model)]);
    assert_eq!(scheduler.step(Input::LoadEnded { model: usage.model, end: Ok(200 * MIB) }), []);
    let other = crate::ModelUse { model: ModelKey { engine: 9, ..usage.model }, ..usage };
    assert_eq!(scheduler.step(Input::Preload(other)), []);
    assert_eq!(scheduler.step(Input::Run(first.clone())), [Intent::Start(first, RunAttempt::Full)]);
}
