//! The engine that runs models in the sandbox. Each run starts a *runner*: a sandboxed process of
//! the node's own binary, with a hidden subcommand that executes one model.
//!
//! This crate does not depend on the `runner` crate, so the binary passes in a [`RunnerCodec`] that
//! encodes requests to the runner and decodes its reports.

use std::fmt;
use std::sync::Arc;

use protocol::job::DeclineReason;
use sandbox::{CancelToken, Input, Profile, Program, RunOutcome, RunSpec, Sandbox, Slot};

use crate::engine::run_limits::sandbox_limits;
use crate::engine::{Engine, RunEnd, RunSlot, SeatWork};
use crate::seat::SeatResult;

/// Signals of a runner that aborts, for example after a stack overflow. As process 1 of its namespace it survives
/// SIGABRT, and `abort()` then ends it with SIGSEGV.
const SIGABRT: i32 = 6;
const SIGSEGV: i32 = 11;

/// Encodes and decodes the messages of the runner.
pub trait RunnerCodec: Send + Sync + fmt::Debug + 'static {
    /// Encodes the request, which is the runner's first input.
    fn request(&self, work: &SeatWork) -> Vec<u8>;

    /// Decodes the report that the runner wrote to `stdout`. The report must name the engine
    /// version of the job, `engine`.
    ///
    /// # Errors
    /// The reason to decline the seat, also if the bytes do not decode as a report.
    fn report(&self, engine: u16, stdout: &[u8]) -> Result<SeatResult, DeclineReason>;
}

/// Runs models in the sandbox.
#[derive(Debug)]
pub struct SandboxEngine {
    sandbox: Arc<Sandbox>,
    program: Program,
    mode: String,
    codec: Arc<dyn RunnerCodec>,
    slots: usize,
}

impl SandboxEngine {
    /// `mode` is the hidden subcommand of `program` that runs models; `slots` is the number of runs at
    /// once.
    #[must_use]
    pub fn new(
        sandbox: Arc<Sandbox>,
        program: Program,
        mode: impl Into<String>,
        codec: Arc<dyn RunnerCodec>,
        slots: usize,
    ) -> Self {
        Self { sandbox, program, mode: mode.into(), codec, slots }
    }
}

impl Engine for SandboxEngine {
    fn slots(&self) -> usize {
        if self.sandbox.allows(Profile::Runner) { self.slots } else { 0 }
    }

    fn slot(&self, index: u32) -> Result<Box<dyn RunSlot>, String> {
        let config = self.sandbox.slot(index).map_err(|error| error.to_string())?;
        let slot = Slot::spawn(config).map_err(|error| error.to_string())?;
        Ok(Box::new(SandboxSlot {
            slot,
            program: self.program.clone(),
            mode: self.mode.clone(),
            codec: self.codec.clone(),
        }))
    }

    fn tier(&self) -> String {
        self.sandbox.tier().to_string()
    }
}

struct SandboxSlot {
    slot: Slot,
    program: Program,
    mode: String,
    codec: Arc<dyn RunnerCodec>,
}

impl SandboxSlot {
    /// Describes the runner process for this work: arguments, limits and inputs.
    fn spec(&self, work: &SeatWork) -> std::io::Result<RunSpec> {
        let engine = work.order.spec.engine.to_string();
        let process_name = self.mode.as_str();
        let args = [process_name, self.mode.as_str(), engine.as_str()];
        let mut spec = RunSpec::new(self.program.clone(), Profile::Runner, &args);
        spec.limits = sandbox_limits(&work.order.spec);
        // The runner identifies its inputs by their order.
        spec.inputs = vec![
            Input::new(&self.codec.request(work))?,
            Input::new(&work.model_file)?,
            Input::new(&work.bundle)?,
        ];
        Ok(spec)
    }
}

impl RunSlot for SandboxSlot {
    fn run(&mut self, work: &SeatWork, cancel: &CancelToken) -> RunEnd {
        let run = match self.spec(work).map(|spec| self.slot.run(spec, cancel)) {
            Ok(Ok(run)) => run,
            Ok(Err(error)) => {
                tracing::warn!(%error, "run_refused");
                return RunEnd::declined(DeclineReason::Unavailable, "setup_failed");
            }
            Err(error) => {
                tracing::warn!(%error, "run_inputs_failed");
                return RunEnd::declined(DeclineReason::Unavailable, "setup_failed");
            }
        };
        let result = match decline_reason(&run.outcome) {
            None => self.codec.report(work.order.spec.engine, &run.stdout),
            Some(reason) => Err(reason),
        };
        RunEnd {
            result,
            outcome: run.outcome.label(),
            tier: run.tier.to_string(),
            wall_seconds: run.usage.wall.as_secs_f64(),
            setup_seconds: run.setup.as_secs_f64(),
            peak_memory_bytes: run.usage.peak_memory_bytes,
        }
    }
}

/// Returns the reason to decline the seat; `None` if the runner's report decides.
const fn decline_reason(outcome: &RunOutcome) -> Option<DeclineReason> {
    match outcome {
        RunOutcome::Exited(0) => None,
        // The reason for `Cancelled` is not used: the result of a stopped run is discarded.
        RunOutcome::WallTimeout | RunOutcome::CpuTimeout | RunOutcome::Cancelled => {
            Some(DeclineReason::HostTimeout)
        }
        RunOutcome::MemoryLimit => Some(DeclineReason::OutOfMemory),
        // There is no report: after writing one, the runner exits with 0, even if it declines.
        RunOutcome::Exited(_) | RunOutcome::Signaled(SIGABRT | SIGSEGV) => {
            Some(DeclineReason::EnginePanic)
        }
        RunOutcome::SetupFailed { .. } | RunOutcome::LauncherLost => {
            Some(DeclineReason::Unavailable)
        }
        RunOutcome::Signaled(_)
        | RunOutcome::OutputLimit { .. }
        | RunOutcome::PidsLimit
        | RunOutcome::FileSizeLimit
        | RunOutcome::SeccompViolation => Some(DeclineReason::SandboxKilled),
    }
}

#[cfg(test)]
mod tests {
    use sandbox::{SetupStage, Stream};

    use super::*;

    #[test]
    fn every_outcome_has_its_reason() {
        let rows = [
            (RunOutcome::Exited(0), None),
            (RunOutcome::Exited(1), Some(DeclineReason::EnginePanic)),
            (RunOutcome::Signaled(SIGSEGV), Some(DeclineReason::EnginePanic)),
            (RunOutcome::Signaled(SIGABRT), Some(DeclineReason::EnginePanic)),
            (RunOutcome::Signaled(9), Some(DeclineReason::SandboxKilled)),
            (RunOutcome::WallTimeout, Some(DeclineReason::HostTimeout)),
            (RunOutcome::CpuTimeout, Some(DeclineReason::HostTimeout)),
            (RunOutcome::Cancelled, Some(DeclineReason::HostTimeout)),
            (RunOutcome::MemoryLimit, Some(DeclineReason::OutOfMemory)),
            (
                RunOutcome::OutputLimit { stream: Stream::Stdout },
                Some(DeclineReason::SandboxKilled),
            ),
            (RunOutcome::PidsLimit, Some(DeclineReason::SandboxKilled)),
            (RunOutcome::FileSizeLimit, Some(DeclineReason::SandboxKilled)),
            (RunOutcome::SeccompViolation, Some(DeclineReason::SandboxKilled)),
            (
                RunOutcome::SetupFailed { stage: SetupStage::Exec, errno: 8 },
                Some(DeclineReason::Unavailable),
            ),
            (RunOutcome::LauncherLost, Some(DeclineReason::Unavailable)),
        ];
        for (outcome, reason) in rows {
            assert_eq!(decline_reason(&outcome), reason, "{outcome:?}");
        }
    }
}
