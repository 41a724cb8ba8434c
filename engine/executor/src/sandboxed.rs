//! The engine that runs models in the sandbox. Each run starts a *runner*: a sandboxed process of
//! the node's own binary, with a hidden subcommand that executes one model. A *loader* is such a
//! process too, and prepares a model for all runners.

mod blame;
mod codec;
mod conformance;

use std::io::Read;
use std::sync::Arc;
use std::{fmt, io};

use palisade_protocol::codec::encode;
use palisade_protocol::digest::Digest;
use palisade_protocol::engine::{ENGINE_ONNX, loaded_bytes_max};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::manifest::ModelManifest;
use palisade_runner::{LoadRequest, RunnerTask};
use palisade_sandbox::{
    CancelToken, Profile, Program, RunOutcome, RunReport, RunSpec, Sandbox, SealedInput,
    SharedFile, Slot,
};

pub use self::blame::EXIT_HOST_FAILED;
use self::blame::{decline_reason, excuse_lack_of_memory};
use self::conformance::{ConformanceCheck, SharedStatus};
use crate::capacity::{Allowance, Capacity};
use crate::engine::{
    DigestFault, Engine, EngineStatus, RunEnd, RunSlot, SeatWork, VectorResults, VectorsFailed,
};
use crate::run_limits::{self, Speed};
use crate::seat::RunAttempt;
use crate::workflow::EXTRA_SANDBOXES;

/// Mode `__loader ENGINE`: loads one model inside the sandbox.
pub const LOADER_MODE: &str = "__loader";
/// Mode `__runner ENGINE`: runs one job inside the sandbox.
pub const RUNNER_MODE: &str = "__runner";
/// Minimum number of slots, because one is kept for short jobs.
pub const SLOTS_MIN: u16 = 2;
/// Wall-clock limit of the conformance vectors, which take a fraction of a second.
const VECTORS_WALL_MS: u64 = 60_000;
/// How often a host is measured before it counts as too slow.
const SPEED_ATTEMPTS: u32 = 3;
/// It has no figure, because each change of the reason is logged.
const TOO_SLOW: &str = "this host is too slow for jobs; palisade node check shows its speed";

/// How runners are started.
#[derive(Debug)]
pub struct Runner {
    sandbox: Sandbox,
    program: Program,
}

impl Runner {
    /// Uses this process's own binary, which must handle [`LOADER_MODE`] and [`RUNNER_MODE`].
    ///
    /// # Errors
    /// If the binary cannot be opened.
    pub fn new(sandbox: Sandbox) -> io::Result<Self> {
        Ok(Self { sandbox, program: Program::current()? })
    }

    fn spawn_slot(&self, index: u32) -> Result<Slot, String> {
        let config = self.sandbox.slot(index).map_err(|error| error.to_string())?;
        Slot::spawn(config).map_err(|error| error.to_string())
    }

    /// Describes a loader or runner process. It identifies its inputs by their order.
    fn spec(&self, mode: &str, engine: u16, request: &[u8]) -> io::Result<RunSpec> {
        let process_name = mode;
        let args = [process_name, mode, &engine.to_string()];
        let spec = RunSpec::new(self.program.clone(), Profile::Runner, &args);
        Ok(RunSpec { inputs: vec![SealedInput::new(request)?], ..spec })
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
        codec::vectors_report(&self.self_test(slot, &RunnerTask::CheckConformance, cancel)?.stdout)
    }

    /// Measures this host's speed in a new slot of this index. Other load only ever adds time, so a slow
    /// result is measured again.
    ///
    /// # Errors
    /// If the sandbox or the engine fails.
    pub fn measure_speed(&self, slot: u32, cancel: &CancelToken) -> Result<Speed, VectorsFailed> {
        let measure = || {
            let run = self.self_test(slot, &RunnerTask::MeasureSpeed, cancel)?;
            let fuel = codec::speed_report(&run.stdout).ok_or_else(|| {
                VectorsFailed::Sandbox("the measurement of speed has no result".to_owned())
            })?;
            Ok(Speed { cpu: run.usage.cpu, fuel })
        };
        let mut speed = measure()?;
        for _ in 1..SPEED_ATTEMPTS {
            if speed.is_enough() {
                break;
            }
            speed = measure()?;
        }
        Ok(speed)
    }

    fn self_test(
        &self,
        slot: u32,
        task: &RunnerTask,
        cancel: &CancelToken,
    ) -> Result<RunReport, VectorsFailed> {
        let failed = |error: &dyn fmt::Display| VectorsFailed::Sandbox(error.to_string());
        let mut slot = self.spawn_slot(slot).map_err(VectorsFailed::Sandbox)?;
        let mut spec =
            self.spec(RUNNER_MODE, ENGINE_ONNX, &encode(task)).map_err(|error| failed(&error))?;
        spec.limits.wall_ms = VECTORS_WALL_MS;
        let cpu_ms = spec.limits.cpu_ms;
        let run = slot.run(spec, cancel).map_err(|error| failed(&error))?;
        let ended = || format!("the engine's self-test ended as {:?}", run.outcome);
        match decline_reason(&run, cpu_ms) {
            None => Ok(run),
            // The vectors are this release's own, so a crash on them is a fault of the engine.
            Some(DeclineReason::Crashed) => Err(VectorsFailed::Engine(ended())),
            Some(_) => Err(VectorsFailed::Sandbox(ended())),
        }
    }
}

/// What the jobs of a host may use.
#[derive(Clone, Copy, Debug)]
pub struct Resources {
    /// Runs at once, at least [`SLOTS_MIN`].
    pub slots: u16,
    pub capacity: Capacity,
}

/// What a host has to show before it runs jobs.
#[derive(Clone, Copy, Debug)]
pub struct HostRequirements {
    /// The digest of the conformance vectors, until [`Engine::require`] is called.
    pub conformance: Digest,
    /// Whether the host has to be so fast that every honest job ends within its time limit.
    pub needs_speed: bool,
}

/// The number of sandboxes of a host with this many slots. Each has a user id of its own, and the last
/// one runs the conformance vectors.
#[must_use]
pub fn sandboxes(slots: u16) -> u32 {
    u32::from(slots) + u32::from(EXTRA_SANDBOXES) + 1
}

/// Runs models in the sandbox.
#[derive(Debug)]
pub struct SandboxEngine {
    runner: Arc<Runner>,
    resources: Resources,
    check: Option<ConformanceCheck>,
}

impl SandboxEngine {
    /// Only a validator or worker has `requirements`, against which the engine then checks itself.
    ///
    /// # Errors
    /// If the thread of the check cannot be started.
    pub fn start(
        runner: Runner,
        resources: Resources,
        requirements: Option<HostRequirements>,
    ) -> io::Result<Self> {
        let runner = Arc::new(runner);
        let check = requirements.map(|HostRequirements { conformance, needs_speed }| {
            let runner = runner.clone();
            let slot = sandboxes(resources.slots) - 1;
            // A host is measured only until it has passed, so that jobs cannot make it look slow.
            let mut is_fast_enough = !needs_speed;
            ConformanceCheck::start(conformance, move |cancel| {
                let results = runner.run_vectors(slot, cancel)?;
                is_fast_enough = is_fast_enough || runner.measure_speed(slot, cancel)?.is_enough();
                if !is_fast_enough {
                    return Err(VectorsFailed::Engine(TOO_SLOW.to_owned()));
                }
                Ok(results)
            })
        });
        Ok(Self { check: check.transpose()?, runner, resources })
    }
}

impl Engine for SandboxEngine {
    fn slots(&self) -> usize {
        if self.runner.sandbox.allows(Profile::Runner) { self.resources.slots.into() } else { 0 }
    }

    fn capacity(&self) -> Capacity {
        self.resources.capacity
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

    fn check_again(&self, fault: Option<DigestFault>) {
        if let Some(check) = &self.check {
            check.repeat(fault);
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
        let job = &work.order.spec;
        let model = &work.loaded_model;
        let request = codec::run_request(work);
        let mut spec = self.runner.spec(RUNNER_MODE, job.engine, &request)?;
        spec.inputs.extend([model.input()?, SealedInput::new(&work.bundle)?]);
        let limits = run_limits::of_run(job, work.attempt, model.bytes());
        spec.limits = run_limits::within(limits, work.allowance);
        Ok(spec)
    }

    /// A crash may be a wrong guess at the memory layout, which the runners of one launcher share.
    fn renew_after_crash(&mut self, outcome: &RunOutcome) {
        if matches!(outcome, RunOutcome::Signaled(_) | RunOutcome::SeccompViolation) {
            self.slot.renew();
        }
    }
}

impl RunSlot for SandboxSlot {
    fn load(
        &mut self,
        engine: u16,
        model: &ModelManifest,
        file: &mut dyn Read,
        free_bytes: u64,
        cancel: &CancelToken,
    ) -> Result<SharedFile, DeclineReason> {
        if let Some(reason) = self.status.wait_for_first_check().decline_reason() {
            return Err(reason);
        }
        let _task = self.status.begin_task();
        let refused = |error: &dyn fmt::Display| {
            tracing::warn!(%error, "load_refused");
            DeclineReason::Unavailable
        };
        let (limits, bytes_max) = run_limits::load_limits(model.file.size);
        let limits = run_limits::within(limits, Allowance { threads: 1, memory_bytes: free_bytes });
        // The output stays in memory as the loaded model, so it must fit too.
        let bytes_max = bytes_max.min(free_bytes);
        let spec = self.runner.spec(LOADER_MODE, engine, &encode(&LoadRequest::of(model)));
        let cpu_ms = limits.cpu_ms;
        let spec = RunSpec { limits, ..spec.map_err(|error| refused(&error))? };
        let (load, loaded) =
            self.slot.convert(spec, file, bytes_max, cancel).map_err(|error| refused(&error))?;
        self.renew_after_crash(&load.outcome);
        // A loader ends like this if the file does not match its hash, but also if its setup, reading or
        // writing fails. The caller checks whether this copy is damaged.
        if load.outcome == RunOutcome::Exited(EXIT_HOST_FAILED.into()) {
            return Err(DeclineReason::ModelMissing);
        }
        loaded.ok_or_else(|| {
            let reason = match load.outcome {
                // The output of a loader is the loaded model.
                RunOutcome::OutputLimit { .. } => DeclineReason::MemoryLimit,
                _ => decline_reason(&load, cpu_ms).unwrap_or(DeclineReason::Unavailable),
            };
            excuse_lack_of_memory(reason, free_bytes, loaded_bytes_max(model.file.size))
        })
    }

    fn run(&mut self, work: &SeatWork, cancel: &CancelToken) -> RunEnd {
        // An engine that computes other bits would get its validator slashed, so no job runs before
        // the first check has ended, or after a failed one.
        if let Some(reason) = self.status.wait_for_first_check().decline_reason() {
            return RunEnd::declined(reason, "setup_failed");
        }
        let _task = self.status.begin_task();
        let spec = match self.spec(work) {
            Ok(spec) => spec,
            Err(error) => {
                tracing::warn!(%error, "run_inputs_failed");
                return RunEnd::declined(DeclineReason::Unavailable, "setup_failed");
            }
        };
        let cpu_ms = spec.limits.cpu_ms;
        let run = match self.slot.run(spec, cancel) {
            Ok(run) => run,
            Err(error) => {
                tracing::warn!(%error, "run_refused");
                return RunEnd::declined(DeclineReason::Unavailable, "setup_failed");
            }
        };
        self.renew_after_crash(&run.outcome);
        let result = match decline_reason(&run, cpu_ms) {
            None => codec::run_report(work.order.spec.engine, &run.stdout),
            Some(reason) => Err(excuse_lack_of_memory(
                reason,
                work.allowance.memory_bytes,
                work.order.spec.params.mem_bytes,
            )),
        };
        // A trial that is out of time is repeated, and nothing is wrong with it.
        let outcome = match (work.attempt, run.outcome) {
            (RunAttempt::Trial, RunOutcome::CpuTimeout) => RunOutcome::Cancelled,
            (_, outcome) => outcome,
        };
        RunEnd {
            result,
            outcome: outcome.label(),
            tier: run.tier.to_string(),
            setup_seconds: run.setup.as_secs_f64(),
            peak_memory_bytes: run.usage.peak_memory_bytes,
        }
    }
}
