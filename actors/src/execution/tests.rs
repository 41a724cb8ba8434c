//! Tests of the execution workflow, which starts and kills the model runs of this validator's
//! committee seats and reports their results.

use protocol::digest::{Address, Digest, JobId, sha256};
use protocol::engine::ENGINE_ONNX;
use protocol::job::{DeclineReason, JobParams, JobSpec, SeatRef};
use protocol::manifest::ManifestRef;
use protocol::units::{Amount, Fuel, Height};

use super::workflow::{Execution, Input, Intent, RunOrder};

fn order() -> Box<RunOrder> {
    let spec = JobSpec {
        model: ManifestRef::new(1, sha256(b"model")),
        engine: ENGINE_ONNX,
        input: ManifestRef::new(1, sha256(b"input")),
        input_proof: Digest::ZERO,
        params: JobParams::default(),
        fuel_limit: Fuel(1),
        k: 3,
        max_price: Amount(1),
        expiry: Height(99),
    };
    let seat = SeatRef { job: JobId(sha256(b"job")), attempt: 0, seat: 1 };
    Box::new(RunOrder {
        seat,
        client: Address([1; 20]),
        spec,
        commit_closes: Height(20),
        committed: None,
        reveal_closes: None,
    })
}

/// The input that reports that the run of `order()` has failed for this reason.
fn ended(reason: DeclineReason) -> Input {
    let seat = order().seat;
    let end = Err(reason);
    Input::RunEnded { seat, end }
}

#[test]
fn a_run_is_started_once_and_its_result_is_reported() {
    let mut execution = Execution::default();
    let (order, seat) = (order(), order().seat);
    let started = execution.step(Input::Run(order.clone()));
    assert_eq!(started, Some(Intent::Start(order.clone())));
    assert_eq!(execution.step(Input::Run(order)), None);
    let end = Err(DeclineReason::OutOfMemory);
    assert_eq!(
        execution.step(ended(DeclineReason::OutOfMemory)),
        Some(Intent::Report { seat, end })
    );
    assert_eq!(execution.step(ended(DeclineReason::OutOfMemory)), None);
    assert_eq!(execution.step(Input::Stop(seat)), None);
}

/// Goal: the end of a killed run is never mistaken for the end of the next run. Method: start the
/// seat's run again before the killed process has ended.
#[test]
fn a_new_run_waits_for_the_end_of_the_killed_one() {
    let mut execution = Execution::default();
    let (order, seat) = (order(), order().seat);
    execution.step(Input::Run(order.clone()));
    let killed = execution.step(Input::Stop(seat));
    assert_eq!(killed, Some(Intent::Kill(seat)));
    assert_eq!(execution.step(Input::Stop(seat)), None, "a run is killed only once");
    assert_eq!(execution.step(Input::Run(order.clone())), None);
    assert_eq!(execution.step(ended(DeclineReason::SandboxKilled)), Some(Intent::Start(order)));
    let end = Err(DeclineReason::OutOfMemory);
    assert_eq!(
        execution.step(ended(DeclineReason::OutOfMemory)),
        Some(Intent::Report { seat, end })
    );
}

#[test]
fn the_end_of_a_stopped_run_is_not_reported() {
    let mut execution = Execution::default();
    let seat = order().seat;
    execution.step(Input::Run(order()));
    execution.step(Input::Stop(seat));
    execution.step(Input::Run(order()));
    execution.step(Input::Stop(seat));
    assert_eq!(execution.step(ended(DeclineReason::SandboxKilled)), None);
    let started = execution.step(Input::Run(order()));
    assert!(matches!(started, Some(Intent::Start(_))));
}
