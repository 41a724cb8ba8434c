//! Runs a model on this machine as a validator does.

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_executor::{EXIT_HOST_FAILED, LOADER_MODE, RUNNER_MODE, fuel_limit_for, load_limits};
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::JobId;
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::statement::JobLimits;
use palisade_runner::{LoadRequest, RunRequest, RunnerReport, RunnerTask};
use palisade_sandbox::{
    CancelToken, Input, Profile, Program, RunOutcome, RunSpec, Sandbox, SandboxConfig, SharedFile,
    Slot,
};
use palisade_sdk::{Input as JobInput, Model};

use super::Usage;
use crate::cmd::Context;
use crate::cmd::sandbox::TempDir;

/// Starts this binary in the sandbox as the runner, the process that executes models, and decodes
/// its report from stdout.
pub(super) fn run(
    context: &Context,
    model: &Model,
    input: &JobInput,
    outputs: &[String],
    limits: JobLimits,
) -> Result<(RunnerReport, Option<Usage>)> {
    context.output.progress("running the model once in a sandbox on this machine");
    let dir = TempDir::new()?;
    let mut config = SandboxConfig::new(dir.path());
    // Estimates also work on hosts that lack isolation layers which a validator needs. The model
    // then runs without those layers, so it is less isolated than on a validator.
    config.allow_degraded = palisade_sandbox::Degradation::ALL.to_vec();
    let (sandbox, _) = Sandbox::open(config)
        .map_err(|error| palisade_node::problem::from_sandbox_error(&error))?;
    if let Some(warning) = sandbox.tier().warning() {
        context.output.progress(&warning);
    }
    // Without a user namespace, the sandbox cannot start threads.
    let can_spawn = !sandbox.tier().has(palisade_sandbox::Degradation::Namespaces);
    let threads = if can_spawn { palisade_runner::local_threads() } else { 1 };
    let request = RunnerTask::Run(Box::new(RunRequest {
        job: JobId::ZERO,
        model: model.manifest.clone(),
        input: input.manifest.clone(),
        outputs: outputs.to_vec(),
        fuel_limit: limits.fuel,
        out_bytes: limits.output_bytes,
        mem_bytes: limits.memory_bytes,
        threads,
    }));
    let mut slot = Slot::spawn(sandbox.slot(0)?)?;
    let loaded = context.output.while_busy("loading the model", || load(&mut slot, model))?;
    let inputs = vec![Input::new(&encode(&request))?, loaded.input()?, Input::new(&input.bundle)?];
    let (runner, cancel) = (spec(RUNNER_MODE, inputs)?, CancelToken::new()?);
    let run = context.output.while_busy("running the model", || slot.run(runner, &cancel))?;
    match (run.outcome, decode_canonical::<RunnerReport>(&run.stdout)) {
        (RunOutcome::Exited(0), Ok(report)) => {
            let (cpu, memory_bytes) = (run.usage.cpu, run.usage.peak_memory_bytes);
            let fuel_for_time = fuel_limit_for(cpu, input.bundle.len() as u64);
            Ok((report, Some(Usage { cpu, memory_bytes, fuel_for_time })))
        }
        (outcome, _) => {
            refuse!(ErrorCode::ModelRefused, "the run ended without a report: {outcome:?}")
        }
    }
}

/// Loads a model within the limits that validators set.
fn load(slot: &mut Slot, model: &Model) -> Result<SharedFile> {
    let request = LoadRequest::of(&model.manifest);
    let (limits, bytes_max) = load_limits(request.file_bytes);
    let loader = spec(LOADER_MODE, vec![Input::new(&encode(&request))?])?;
    let (loader, mut file) = (RunSpec { limits, ..loader }, model.file.reader());
    match slot.convert(loader, &mut file, bytes_max, &CancelToken::new()?)? {
        (_, Some(loaded)) => Ok(loaded),
        (run, None) if run.outcome == RunOutcome::Exited(EXIT_HOST_FAILED.into()) => {
            let text = "the model's file cannot be read, or does not match its root";
            Err(Problem::new(ErrorCode::ModelRefused, text)
                .hint("Import it again: palisade model import SOURCE.")
                .into())
        }
        (run, None) => {
            refuse!(ErrorCode::ModelRefused, "loading the model failed: {}", run.outcome)
        }
    }
}

fn spec(mode: &str, inputs: Vec<Input>) -> Result<RunSpec> {
    let args = ["palisade", mode, &ENGINE_ONNX.to_string()];
    Ok(RunSpec { inputs, ..RunSpec::new(Program::current()?, Profile::Runner, &args) })
}
