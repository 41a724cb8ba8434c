//! Estimates a job by running it once on this machine, in the same sandbox that validators use.
//!
//! `palisade job submit` and `palisade model run` call it. The main result is the job's [`Fuel`]:
//! a deterministic measure of computational cost, comparable to gas.

use std::time::Duration;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_node::modes::EXIT_HOST_FAILED;
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::JobId;
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::job::{DeclineReason, JobParams, Outcome};
use palisade_protocol::params::Params;
use palisade_protocol::statement::JobLimits;
use palisade_protocol::units::Fuel;
use palisade_runner::{LoadRequest, RunRequest, RunnerReport, RunnerResult, RunnerTask};
use palisade_sandbox::{
    CancelToken, Input, Profile, Program, RunOutcome, RunSpec, Sandbox, SandboxConfig, SharedFile,
    Slot, Usage,
};
use palisade_sdk::{Input as JobInput, Model};

use crate::cmd::Context;
use crate::cmd::sandbox::TempDir;

/// Result and resource usage of a trial run.
#[derive(Debug, Default)]
pub(crate) struct Estimate {
    /// Fuel used. It is deterministic, so every host gets the same value.
    pub(crate) fuel: Fuel,
    /// The fuel limit that a job needs. It is above `fuel` if the run was slow for its fuel.
    pub(crate) fuel_limit: Fuel,
    /// `ok`, or the name of the outcome that validators would sign.
    pub(crate) outcome: &'static str,
    /// Explanation of a failure.
    pub(crate) remark: String,
    /// The output blob, with a salt that is not that of any job.
    pub(crate) blob: Option<Vec<u8>>,
    /// CPU time on this machine, including the start of the engine.
    pub(crate) cpu: Duration,
    /// Peak memory of the sandbox.
    pub(crate) memory_bytes: u64,
}

impl Estimate {
    /// Applies a lower fuel limit. Fuel is deterministic, so a run that used more would end as
    /// `fuel_exhausted`.
    pub(crate) fn apply_fuel_limit(&mut self, fuel_limit: Fuel) {
        if self.fuel > fuel_limit {
            self.outcome = Outcome::FuelExhausted.name();
            self.remark = format!("it takes {} fuel, its limit is {fuel_limit}", self.fuel);
        }
    }
}

/// Runs a model and converts the report of the runner. The run has the chain's maximum fuel, so the
/// estimate also tells how much fuel a job needs that exceeds its own limit.
pub(crate) fn run(
    context: &Context,
    model: &Model,
    input: &JobInput,
    outputs: &[String],
    params: &Params,
) -> Result<Estimate> {
    let JobParams { out_bytes, mem_bytes, .. } = JobParams::of(params);
    let limits =
        JobLimits { fuel: params.job_fuel_max, output_bytes: out_bytes, memory_bytes: mem_bytes };
    let (report, usage) = run_model(context, model, input, outputs, limits)?;
    // The remark can quote the model, which is untrusted.
    let mut remark = printable(&report.remark);
    if matches!(report.result, RunnerResult::Failed { outcome: Outcome::OutputTooLarge, .. }) {
        remark += "; choose among them with --output-name NAME";
    }
    let (outcome, fuel, blob) = match report.result {
        RunnerResult::Completed { fuel, blob } => ("ok", fuel, Some(blob)),
        RunnerResult::Failed { outcome, fuel, .. } => (outcome.name(), fuel, None),
        RunnerResult::Declined { reason } => return Err(declined(reason, &remark).into()),
        RunnerResult::Conformance { .. } | RunnerResult::Speed { .. } => {
            refuse!(ErrorCode::Internal, "the runner sent an unexpected report")
        }
    };
    let for_time = palisade_node::modes::fuel_limit_for(usage.cpu, input.bundle.len() as u64);
    let fuel_limit = for_time.min(params.job_fuel_max).max(fuel);
    if blob.is_some() && for_time > fuel {
        context.output.notice(&format!(
            "this run is slow for its {fuel} fuel: with a fuel limit below {for_time}, validators may \
             stop it, and the client pays all the same"
        ));
    }
    Ok(Estimate {
        fuel,
        fuel_limit,
        outcome,
        remark,
        blob,
        cpu: usage.cpu,
        memory_bytes: usage.peak_memory_bytes,
    })
}

/// Builds the error for a run that the runner declined, meaning that this host could not finish it.
fn declined(reason: DeclineReason, remark: &str) -> Problem {
    let name = reason.name();
    let text = format!("this host could not finish the run ({name}): {remark}");
    match reason {
        DeclineReason::UnsupportedCpu => Problem::new(ErrorCode::CheckModels, text).hint(
            "Use ARM64, or x86-64 with AVX2 and FMA (palisade doctor). To submit a job without a run on this \
             machine: palisade job submit --no-estimate.",
        ),
        _ => Problem::new(ErrorCode::ModelRefused, text),
    }
}

/// Starts this binary in the sandbox as the runner, the process that executes models, and decodes
/// its report from stdout.
pub(crate) fn run_model(
    context: &Context,
    model: &Model,
    input: &JobInput,
    outputs: &[String],
    limits: JobLimits,
) -> Result<(RunnerReport, Usage)> {
    context.output.progress("running the model once in a sandbox on this machine");
    let dir = TempDir::new()?;
    let mut config = SandboxConfig::new(dir.path());
    // Estimates also work on hosts that lack isolation layers which a validator needs. The model
    // then runs without those layers, so it is less isolated than on a validator.
    config.allow_degraded = palisade_sandbox::Degradation::ALL.to_vec();
    palisade_runner::check_memory(model.manifest.file.size).map_err(|error| {
        Problem::new(ErrorCode::CheckMemory, error).hint(
            "Use a host with more memory, or a smaller model. To submit a job without a run on this \
             machine: palisade job submit --no-estimate.",
        )
    })?;
    if let Err(error) = palisade_runner::check_cpu_features() {
        return Err(declined(DeclineReason::UnsupportedCpu, &error.to_string()).into());
    }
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
    let (runner, cancel) = (spec(palisade_node::modes::RUNNER_MODE, inputs)?, CancelToken::new()?);
    let run = context.output.while_busy("running the model", || slot.run(runner, &cancel))?;
    match (run.outcome, decode_canonical::<RunnerReport>(&run.stdout)) {
        (RunOutcome::Exited(0), Ok(report)) => Ok((report, run.usage)),
        (outcome, _) => {
            refuse!(ErrorCode::ModelRefused, "the run ended without a report: {outcome:?}")
        }
    }
}

/// Loads a model within the limits that validators set.
fn load(slot: &mut Slot, model: &Model) -> Result<SharedFile> {
    let request = LoadRequest::of(&model.manifest);
    let (limits, bytes_max) = palisade_node::modes::load_limits(request.file_bytes);
    let loader = spec(palisade_node::modes::LOADER_MODE, vec![Input::new(&encode(&request))?])?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unsupported_processor_is_not_blamed_on_the_model() {
        let code = |reason| declined(reason, "the processor lacks avx2").code;
        assert_eq!(code(DeclineReason::UnsupportedCpu), ErrorCode::CheckModels);
        assert_eq!(code(DeclineReason::Crashed), ErrorCode::ModelRefused);
    }

    #[test]
    fn fuel_above_the_limit_is_exhausted() {
        let finished_run = || Estimate { fuel: Fuel(10), outcome: "ok", ..Estimate::default() };
        for enough in [10, 11] {
            let mut estimate = finished_run();
            estimate.apply_fuel_limit(Fuel(enough));
            assert_eq!((estimate.outcome, estimate.remark.as_str()), ("ok", ""));
        }
        let mut estimate = finished_run();
        estimate.apply_fuel_limit(Fuel(9));
        assert_eq!(estimate.outcome, "fuel_exhausted");
        assert_eq!(estimate.remark, "it takes 10 fuel, its limit is 9");
    }
}
