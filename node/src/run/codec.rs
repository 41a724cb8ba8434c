//! Encodes requests to the runner, the sandboxed process that executes a model, and decodes its
//! reports. It converts between the job types of `actors` and the message types of `runner`.

use actors::engine::SeatWork;
use actors::engine::sandboxed::RunnerCodec;
use actors::seat::SeatResult;
use protocol::codec::{decode_canonical, encode};
use protocol::job::{DeclineReason, Outcome};
use runner::{RunRequest, RunnerReport, RunnerResult, RunnerTask};

/// The [`RunnerCodec`] of a real node, which uses the canonical encoding of `protocol`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CanonicalCodec;

impl RunnerCodec for CanonicalCodec {
    fn request(&self, work: &SeatWork) -> Vec<u8> {
        let spec = &work.order.spec;
        encode(&RunnerTask::Run(Box::new(RunRequest {
            model: work.model.clone(),
            input: work.input.clone(),
            outputs: spec.params.outputs.clone(),
            fuel_limit: spec.fuel_limit,
            out_bytes: spec.params.out_bytes,
            mem_bytes: spec.params.mem_bytes,
        })))
    }

    fn report(&self, engine: u16, stdout: &[u8]) -> Result<SeatResult, DeclineReason> {
        // The runner exited with 0, so it should have written a valid report for this task, with
        // the engine number that it was started with. Anything else suggests that the model has
        // compromised it. `DeclineReason` has no variant for that, so all such cases get
        // `SandboxKilled`, like a run that the sandbox ends for a forbidden system call.
        let report: RunnerReport =
            decode_canonical(stdout).map_err(|_| DeclineReason::SandboxKilled)?;
        if report.engine != engine {
            return Err(DeclineReason::SandboxKilled);
        }
        if let RunnerResult::Declined { reason } = report.result {
            tracing::info!(reason = reason.name(), remark = %report.remark, "run_declined");
            return Err(reason);
        }
        let signable = report.signable().ok_or(DeclineReason::SandboxKilled)?;
        let (outcome, result_root, fuel) = signable;
        let (output, code) = match report.result {
            RunnerResult::Completed { blob, .. } => (blob, 0),
            RunnerResult::Failed { code, .. } => (Vec::new(), code),
            RunnerResult::Declined { .. } | RunnerResult::Conformed { .. } => {
                return Err(DeclineReason::SandboxKilled);
            }
        };
        debug_assert!(outcome == Outcome::Ok || output.is_empty());
        Ok(SeatResult { outcome, result_root, fuel, output, code })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::units::Fuel;

    #[test]
    fn invalid_reports_are_declined() {
        let codec = CanonicalCodec;
        assert_eq!(codec.report(1, b"").unwrap_err(), DeclineReason::SandboxKilled);
        assert_eq!(codec.report(1, &[7; 300]).unwrap_err(), DeclineReason::SandboxKilled);
        let declined = RunnerResult::Declined { reason: DeclineReason::OutOfMemory };
        let bytes = encode(&RunnerReport::new(1, declined, ""));
        assert_eq!(codec.report(1, &bytes).unwrap_err(), DeclineReason::OutOfMemory);
        assert_eq!(codec.report(2, &bytes).unwrap_err(), DeclineReason::SandboxKilled);
    }

    #[test]
    fn failures_carry_their_code() {
        let failed =
            RunnerResult::Failed { outcome: Outcome::EngineRefused, code: 2, fuel: Fuel(9) };
        let result = CanonicalCodec.report(1, &encode(&RunnerReport::new(1, failed, ""))).unwrap();
        assert_eq!(
            (result.outcome, result.code, result.fuel),
            (Outcome::EngineRefused, 2, Fuel(9))
        );
        assert_eq!(Some(result.result_root), Outcome::EngineRefused.root(2));
    }
}
