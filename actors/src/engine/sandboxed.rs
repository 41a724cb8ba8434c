//! The engine that runs models in the sandbox. Each run starts a *runner*: a sandboxed process of
//! the node's own binary, with a hidden subcommand that executes one model.
//!
//! This crate does not depend on the `runner` crate, so the binary passes in a [`RunnerCodec`] that
//! encodes requests to the runner and decodes its reports.

use std::sync::Arc;
use std::{fmt, io};

use protocol::digest::Digest;
use protocol::engine::ENGINE_ONNX;
use protocol::job::DeclineReason;
use sandbox::{CancelToken, Input, Profile, Program, RunOutcome, RunSpec, Sandbox, Slot};

use crate::byzantine::ByzantineProfile;
use crate::engine::conformance::{ConformanceCheck, SharedStatus};
use crate::engine::run_limits::sandbox_limits;
use crate::engine::{
    Engine, EngineStatus, RunEnd, RunSlot, SeatWork, VectorResults, VectorsFailed,
};
use crate::seat::SeatResult;

/// Minimum number of slots, because one is kept for short jobs.
pub const SLOTS_MIN: u16 = 2;
/// Wall-clock limit of the conformance vectors, which take a fraction of a second.
const VECTORS_WALL_MS: u64 = 60_000;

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

    /// Encodes the request to run the conformance vectors.
    fn vectors_request(&self) -> Vec<u8>;

    /// Decodes the report on the conformance vectors.
    ///
    /// # Errors
    /// If the report has no digest.
    fn vectors_report(&self, stdout: &[u8]) -> Result<VectorResults, VectorsFailed>;
}

/// How runners are started.
#[derive(Debug)]
pub struct Runner {
    pub sandbox: Sandbox,
    pub program: Program,
    /// The hidden subcommand of `program` that runs models.
    pub mode: &'static str,
    pub codec: Box<dyn RunnerCodec>,
}

impl Runner {
    fn spawn_slot(&self, index: u32) -> Result<Slot, String> {
        let config = self.sandbox.slot(index).map_err(|error| error.to_string())?;
        Slot::spawn(config).map_err(|error| error.to_string())
    }

    /// Describes a runner process. It identifies its inputs by their order.
    fn spec(&self, engine: u16, inputs: &[&[u8]]) -> io::Result<RunSpec> {
        let engine = engine.to_string();
        let process_name = self.mode;
        let args = [process_name, self.mode, engine.as_str()];
        let mut spec = RunSpec::new(self.program.clone(), Profile::Runner, &args);
        spec.inputs = inputs.iter().copied().map(Input::new).collect::<Result<_, _>>()?;
        Ok(spec)
    }

    /// Runs the conformance vectors in a new slot of this index.
    ///
    /// # Errors
    /// If the sandbox or the engine fails.
    pub fn run_vectors(
        &self,
        slot: u32,
        cancel: &CancelToken,
    ) -> Result<VectorResults, VectorsFailed> {
        let failed = |error: &dyn fmt::Display| VectorsFailed::Sandbox(error.to_string());
        let mut slot = self.spawn_slot(slot).map_err(VectorsFailed::Sandbox)?;
        let request = self.codec.vectors_request();
        let mut spec = self.spec(ENGINE_ONNX, &[&request]).map_err(|error| failed(&error))?;
        spec.limits.wall_ms = VECTORS_WALL_MS;
        let run = slot.run(spec, cancel).map_err(|error| failed(&error))?;
        let ended = || format!("the run of the conformance vectors ended as {:?}", run.outcome);
        match decline_reason(&run.outcome) {
            None => self.codec.vectors_report(&run.stdout),
            Some(DeclineReason::EnginePanic) => Err(VectorsFailed::Engine(ended())),
            Some(_) => Err(VectorsFailed::Sandbox(ended())),
        }
    }
}

/// Runs models in the sandbox.
#[derive(Debug)]
pub struct SandboxEngine {
    runner: Arc<Runner>,
    slots: u16,
    check: Option<ConformanceCheck>,
}

impl SandboxEngine {
    /// `slots` is the number of runs at once, and is raised to [`SLOTS_MIN`]. A validator passes the
    /// `conformance` digest against which the engine checks itself until [`Engine::require`] is called.
    ///
    /// # Errors
    /// If the thread of the check cannot be started.
    pub fn start(runner: Runner, slots: u16, conformance: Option<Digest>) -> io::Result<Self> {
        let (runner, slots) = (Arc::new(runner), slots.max(SLOTS_MIN));
        let check = conformance.map(|expected| {
            let runner = runner.clone();
            // The first index that no job uses, and so a user id of its own.
            ConformanceCheck::start(expected, move |cancel| {
                runner.run_vectors(slots.into(), cancel)
            })
        });
        Ok(Self { check: check.transpose()?, runner, slots })
    }
}

impl Engine for SandboxEngine {
    fn slots(&self) -> usize {
        if self.runner.sandbox.allows(Profile::Runner) { self.slots.into() } else { 0 }
    }

    fn slot(&self, index: u32) -> Result<Box<dyn RunSlot>, String> {
        let status = self.check.as_ref().ok_or("only validators run jobs")?.status.clone();
        let slot = self.runner.spawn_slot(index)?;
        Ok(Box::new(SandboxSlot { slot, runner: self.runner.clone(), status }))
    }

    fn tier(&self) -> String {
        self.runner.sandbox.tier().to_string()
    }

    fn status(&self) -> EngineStatus {
        self.check.as_ref().map_or(EngineStatus::Unchecked, |check| check.status.get())
    }

    fn require(&self, conformance: Digest) {
        if let Some(check) = &self.check {
            check.status.require(conformance);
        }
    }

    fn check_again(&self, profile: Option<Arc<dyn ByzantineProfile>>) {
        if let Some(check) = &self.check {
            check.repeat(profile);
        }
    }
}

struct SandboxSlot {
    slot: Slot,
    runner: Arc<Runner>,
    status: Arc<SharedStatus>,
}

impl SandboxSlot {
    /// Describes the runner process for this work: arguments, limits and inputs.
    fn spec(&self, work: &SeatWork) -> io::Result<RunSpec> {
        let (job, request) = (&work.order.spec, self.runner.codec.request(work));
        let mut spec = self.runner.spec(job.engine, &[&request, &work.model_file, &work.bundle])?;
        spec.limits = sandbox_limits(job);
        Ok(spec)
    }
}

impl RunSlot for SandboxSlot {
    fn run(&mut self, work: &SeatWork, cancel: &CancelToken) -> RunEnd {
        if let Some(reason) = self.status.checked().decline_reason() {
            return RunEnd::declined(reason, "setup_failed");
        }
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
            None => self.runner.codec.report(work.order.spec.engine, &run.stdout),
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
        // This reason blames the job. Only processor time shows that the run was too long, and not
        // the host too busy.
        RunOutcome::CpuTimeout => Some(DeclineReason::HostTimeout),
        RunOutcome::MemoryLimit => Some(DeclineReason::OutOfMemory),
        // There is no report: after writing one, the runner exits with 0, even if it declines.
        RunOutcome::Exited(_) | RunOutcome::Signaled(SIGABRT | SIGSEGV) => {
            Some(DeclineReason::EnginePanic)
        }
        RunOutcome::SetupFailed { .. }
        | RunOutcome::LauncherLost
        | RunOutcome::WallTimeout
        | RunOutcome::Cancelled => Some(DeclineReason::Unavailable),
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
            (RunOutcome::WallTimeout, Some(DeclineReason::Unavailable)),
            (RunOutcome::CpuTimeout, Some(DeclineReason::HostTimeout)),
            (RunOutcome::Cancelled, Some(DeclineReason::Unavailable)),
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
