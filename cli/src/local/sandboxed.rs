//! Loads and runs a model as a validator does: this binary starts itself in the sandbox.

use std::sync::OnceLock;

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_executor::{EXIT_HOST_FAILED, LOADER_MODE, RUNNER_MODE, fuel_limit_for, load_limits};
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_runner::{LoadRequest, RunnerReport, RunnerTask};
use palisade_sandbox::{
    CancelToken, Degradation, Limits, Profile, Program, RunOutcome, RunSpec, Sandbox,
    SandboxConfig, SandboxError, SealedInput, SharedFile, Slot,
};
use palisade_sdk::{ModelHandle, Result};
use parking_lot::Mutex;
use tempfile::TempDir;

use super::MeasuredUsage;
use crate::output::Output;

/// The limits for trying a tokenizer and its chat template at an import. They allow for an emulator.
const INSPECTION_CPU_MS: u64 = 60_000;
const INSPECTION_MEMORY_BYTES: u64 = 1 << 30;

/// Set once the self-test has passed.
static SANDBOX: OnceLock<Sandbox> = OnceLock::new();
/// Held while the only slot is in use. A run takes all cores, so a second one would only add its memory.
static BUSY: Mutex<()> = Mutex::new(());

/// What the loader has made of a model's file.
pub(crate) struct LoadedImage {
    file: SharedFile,
    /// The loader's limit, which also covers a runner's copy of the graph.
    memory_bytes: u64,
}

/// Opens the sandbox at the first call. Returns what the kernel lacks for one, if anything.
pub(super) fn missing() -> Result<Option<String>> {
    let _busy = BUSY.lock();
    if SANDBOX.get().is_some() {
        return Ok(None);
    }
    let dir = temporary_dir()?;
    let mut config = SandboxConfig::new(dir.path());
    // A validator needs all layers of isolation. For a client, some are better than none.
    config.allow_degraded = Degradation::ALL.to_vec();
    match Sandbox::open(config) {
        Ok((sandbox, _)) => {
            SANDBOX.get_or_init(|| sandbox);
            Ok(None)
        }
        Err(SandboxError::Requirement(missing)) => Ok(Some(missing)),
        Err(error) => Err(palisade_node::problem::from_sandbox_error(&error)),
    }
}

/// Tells the user that a model runs, and which layers of isolation it lacks.
pub(super) fn announce(output: Output) {
    output.progress("running the model in a sandbox on this machine");
    if let Some(warning) = SANDBOX.get().and_then(|sandbox| sandbox.tier().warning()) {
        output.progress(&warning);
    }
}

impl LoadedImage {
    /// Loads a model within the limits that validators set.
    pub(super) fn load(model: &ModelHandle) -> Result<Self> {
        let request = LoadRequest::of(&model.manifest);
        let (limits, bytes_max) = load_limits(request.file_bytes);
        let memory_bytes = limits.memory_bytes;
        let loaded = with_slot(|slot| {
            let loader = spec(LOADER_MODE, vec![SealedInput::new(&encode(&request))?], limits)?;
            Ok(slot.convert(loader, &mut model.file.reader(), bytes_max, &CancelToken::new()?)?)
        });
        match loaded? {
            (_, Some(file)) => Ok(Self { file, memory_bytes }),
            (run, None) if run.outcome == RunOutcome::Exited(EXIT_HOST_FAILED.into()) => {
                let text = "the model's file cannot be read, or does not match its root";
                Err(Problem::new(ErrorCode::ModelRefused, text)
                    .hint("Import it again: palisade model import SOURCE."))
            }
            (run, None) => {
                refuse!(ErrorCode::ModelRefused, "loading the model failed: {}", run.outcome)
            }
        }
    }

    pub(super) fn perform(
        &self,
        task: &RunnerTask,
        bundle: &[u8],
    ) -> Result<(RunnerReport, MeasuredUsage)> {
        let run = with_slot(|slot| {
            let mut task = task.clone();
            // Without a user namespace, the sandbox cannot start threads.
            if let RunnerTask::Run(request) = &mut task
                && slot.tier().has(Degradation::Namespaces)
            {
                request.threads = 1;
            }
            let inputs = vec![
                SealedInput::new(&encode(&task))?,
                self.file.input()?,
                SealedInput::new(bundle)?,
            ];
            Ok(slot.run(spec(RUNNER_MODE, inputs, self.limits(&task))?, &CancelToken::new()?)?)
        })?;
        match (run.outcome, decode_canonical::<RunnerReport>(&run.stdout)) {
            (RunOutcome::Exited(0), Ok(report)) => {
                let cpu = run.usage.cpu;
                let memory_bytes = run.usage.peak_memory_bytes;
                let fuel_for_time = fuel_limit_for(cpu, bundle.len() as u64);
                Ok((report, MeasuredUsage { cpu, memory_bytes, fuel_for_time }))
            }
            (outcome, _) => {
                refuse!(ErrorCode::ModelRefused, "the sandbox has stopped the model: {outcome}")
            }
        }
    }

    /// The time of a run does not follow its fuel, because this host may be much slower than a validator.
    fn limits(&self, task: &RunnerTask) -> Limits {
        let ceiling = Limits::ceiling(Profile::Runner);
        let (cpu_ms, memory_bytes) = match task {
            RunnerTask::Run(request) => (ceiling.cpu_ms, request.limits.memory_bytes),
            _ => (INSPECTION_CPU_MS, INSPECTION_MEMORY_BYTES),
        };
        let memory_bytes = memory_bytes.saturating_add(self.memory_bytes).min(ceiling.memory_bytes);
        Limits { cpu_ms, memory_bytes, ..ceiling }
    }
}

/// Each use gets a new slot. A launcher ends with the thread that started it, and an idle gateway that is
/// killed should leave no folder behind.
fn with_slot<T>(work: impl FnOnce(&mut Slot) -> anyhow::Result<T>) -> Result<T> {
    let _busy = BUSY.lock();
    let dir = temporary_dir()?;
    let attempt = || {
        let config = SANDBOX.get().ok_or(SandboxError::Untested)?.slot(0)?;
        work(&mut Slot::spawn(config.with_work_dir(dir.path()))?)
    };
    attempt().map_err(|error| Problem::new(ErrorCode::CheckSandbox, error))
}

fn temporary_dir() -> Result<TempDir> {
    TempDir::with_prefix("palisade-").map_err(|error| {
        let text = format!("the sandbox needs a temporary folder: {error}");
        Problem::new(ErrorCode::StorageFailed, text).hint("Set TMPDIR to a writable folder.")
    })
}

fn spec(mode: &str, inputs: Vec<SealedInput>, limits: Limits) -> std::io::Result<RunSpec> {
    let args = ["palisade", mode, &ENGINE_ONNX.to_string()];
    Ok(RunSpec { inputs, limits, ..RunSpec::new(Program::current()?, Profile::Runner, &args) })
}
