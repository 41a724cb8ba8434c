//! Encodes requests to the runner, the sandboxed process that executes a model, and decodes its
//! reports.

use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::units::Fuel;
use palisade_runner::{RunRequest, RunnerReport, RunnerResult, RunnerTask};

use crate::engine::{SeatWork, VectorResults, VectorsFailed};
use crate::seat::{RunTimes, SeatResult};

/// The remark of a declined run, unless it is the text of a panic, which can quote the input.
fn loggable(reason: DeclineReason, remark: &str) -> Option<&str> {
    (reason != DeclineReason::Crashed).then_some(remark)
}

/// Encodes the request to run a job, which is the runner's first input.
pub(super) fn run_request(work: &SeatWork) -> Vec<u8> {
    let spec = &work.order.spec;
    // The fault for the drill of docs/operations/engine-fault.md, which no conformance vector shows: runs
    // with one particular limit are short of fuel.
    #[cfg(feature = "rehearsal")]
    let spec = &match spec.fuel_limit.0 {
        73_000_000 => palisade_protocol::job::JobSpec { fuel_limit: 73.into(), ..spec.clone() },
        _ => spec.clone(),
    };
    encode(&RunnerTask::Run(Box::new(RunRequest {
        job: work.order.job,
        model: work.model.clone(),
        input: work.input.clone(),
        limits: spec.limits(),
        protocol: work.order.protocol,
        threads: work.allowance.threads,
        host_memory_bytes: work.allowance.memory_bytes,
    })))
}

/// Decodes the report of a run, which must name the job's engine version. The error is the reason to
/// decline the seat.
pub(super) fn run_report(engine: u16, stdout: &[u8]) -> Result<SeatResult, DeclineReason> {
    // The runner exited with 0, so it should have written a valid report for this task, with
    // the engine number that it was started with. Anything else suggests that the model has
    // compromised it. `DeclineReason` has no variant for that, so all such cases get
    // `SandboxViolation`, like a run that the sandbox ends for a forbidden system call.
    let report: RunnerReport =
        decode_canonical(stdout).map_err(|_| DeclineReason::SandboxViolation)?;
    if report.engine != engine {
        return Err(DeclineReason::SandboxViolation);
    }
    if let RunnerResult::Declined { reason } = report.result {
        let remark = loggable(reason, &report.remark);
        tracing::info!(reason = reason.name(), remark, "run_declined");
        return Err(reason);
    }
    let (answer, trace) =
        report.answer().zip(report.trace).ok_or(DeclineReason::SandboxViolation)?;
    let output = match report.result {
        RunnerResult::Completed { blob, .. } => blob,
        _ => Vec::new(),
    };
    Ok(SeatResult { answer, trace, output, times: RunTimes::default() })
}

/// Decodes the fuel of the run on which a host measures its speed; `None` if it has failed.
pub(super) fn speed_report(stdout: &[u8]) -> Option<Fuel> {
    match decode_canonical::<RunnerReport>(stdout).ok()?.result {
        RunnerResult::Speed { fuel } => Some(fuel),
        _ => None,
    }
}

/// Decodes the report on the conformance vectors.
pub(super) fn vectors_report(stdout: &[u8]) -> Result<VectorResults, VectorsFailed> {
    let RunnerReport { result, remark, .. } = decode_canonical(stdout)
        .map_err(|error| VectorsFailed::Engine(format!("malformed report: {error}")))?;
    match result {
        RunnerResult::Conformance { digest } => Ok(VectorResults { digest, remark }),
        // The runner could not install its seccomp filter or read its task.
        RunnerResult::Declined { reason: DeclineReason::Unavailable } => {
            Err(VectorsFailed::Sandbox(remark))
        }
        _ => Err(VectorsFailed::Engine(format!("the conformance vectors failed: {remark}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_protocol::attestation::Trace;
    use palisade_protocol::digest::Digest;
    use palisade_protocol::job::Outcome;
    use palisade_protocol::job_files::{ResponseRecord, encode_output};

    #[test]
    fn invalid_reports_are_declined() {
        assert_eq!(run_report(1, b"").unwrap_err(), DeclineReason::SandboxViolation);
        assert_eq!(run_report(1, &[7; 300]).unwrap_err(), DeclineReason::SandboxViolation);
        let declined = RunnerResult::Declined { reason: DeclineReason::MemoryLimit };
        let bytes = encode(&RunnerReport::new(1, declined, ""));
        assert_eq!(run_report(2, &bytes).unwrap_err(), DeclineReason::SandboxViolation);
    }

    #[test]
    fn a_remark_that_can_quote_the_input_is_not_logged() {
        let is_logged = |result| {
            let log = tempfile::NamedTempFile::new().unwrap();
            let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish();
            let report = RunnerReport::new(1, result, "index is 4711");
            let report = RunnerReport { trace: Some(Trace(Digest::ZERO)), ..report };
            let end =
                tracing::subscriber::with_default(subscriber, || run_report(1, &encode(&report)));
            assert_ne!(end, Err(DeclineReason::SandboxViolation));
            std::fs::read_to_string(log.path()).unwrap().contains("index is 4711")
        };
        assert!(is_logged(RunnerResult::Declined { reason: DeclineReason::Unavailable }));
        assert!(!is_logged(RunnerResult::Declined { reason: DeclineReason::Crashed }));
        let response =
            ResponseRecord { request_hash: Digest::ZERO, salt: Digest::ZERO, bytes: b"" };
        let blob = encode_output(&[response]).unwrap();
        assert!(!is_logged(RunnerResult::Completed { fuel: Fuel(1), blob }));
    }

    #[test]
    fn failures_carry_their_code_and_trace() {
        let failed =
            RunnerResult::Failed { outcome: Outcome::EngineRefused, code: 2, fuel: Fuel(9) };
        let report = RunnerReport::new(1, failed, "");
        let trace = Trace(Digest([4; 32]));
        assert_eq!(run_report(1, &encode(&report)), Err(DeclineReason::SandboxViolation));
        let report = RunnerReport { trace: Some(trace), ..report };
        let result = run_report(1, &encode(&report)).unwrap();
        assert_eq!((result.answer.failure_code(), result.answer.fuel), (Some(2), Fuel(100_000)));
        assert_eq!((result.trace, result.answer.trace_hash), (trace, trace.hash()));
    }

    #[test]
    fn an_unsupported_processor_is_not_blamed_on_the_sandbox() {
        let failure = |reason| {
            let report = RunnerReport::new(1, RunnerResult::Declined { reason }, "why");
            vectors_report(&encode(&report)).unwrap_err()
        };
        assert!(matches!(failure(DeclineReason::UnsupportedCpu), VectorsFailed::Engine(_)));
        assert_eq!(failure(DeclineReason::Unavailable), VectorsFailed::Sandbox("why".to_owned()));
    }
}
