//! Estimates a job by running it once on this machine, in the same sandbox that validators use.
//!
//! `palisade job submit` and `palisade model run` call it. The main result is the job's [`Fuel`]:
//! a deterministic measure of computational cost, comparable to gas.

use std::time::Duration;

use anyhow::Result;
use api::{ErrorCode, Problem, printable, refuse};
use protocol::codec::{decode_canonical, encode};
use protocol::engine::ENGINE_ONNX;
use protocol::job::{DeclineReason, JobParams};
use protocol::manifest::{InputManifest, ModelManifest};
use protocol::units::Fuel;
use runner::{RunRequest, RunnerReport, RunnerResult, RunnerTask};
use sandbox::{
    CancelToken, Input, Profile, Program, RunOutcome, RunSpec, Sandbox, SandboxConfig, Slot, Usage,
};

use crate::cmd::Context;
use crate::cmd::sandbox::TempDir;

/// Model, input and limits of a trial run.
#[derive(Debug)]
pub(crate) struct TrialRun {
    pub(crate) model: ModelManifest,
    /// The bytes of the ONNX file.
    pub(crate) file: Vec<u8>,
    pub(crate) input: InputManifest,
    /// The encoded input tensors.
    pub(crate) bundle: Vec<u8>,
    pub(crate) params: JobParams,
    /// The run is stopped when it has used this much fuel.
    pub(crate) fuel_limit: Fuel,
}

/// Result and resource usage of a trial run.
#[derive(Debug, Default)]
pub(crate) struct Estimate {
    /// Fuel used. It is deterministic, so every host gets the same value.
    pub(crate) fuel: Fuel,
    /// `ok`, or the name of the outcome that validators would sign.
    pub(crate) outcome: &'static str,
    /// Explanation of a failure.
    pub(crate) remark: String,
    /// The output blob, encoded as validators reveal it.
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
            self.outcome = protocol::job::Outcome::FuelExhausted.name();
            self.remark = format!("it takes {} fuel, its limit is {fuel_limit}", self.fuel);
        }
    }
}

/// Runs the trial and converts the report of the runner.
pub(crate) fn run(context: &Context, trial: &TrialRun) -> Result<Estimate> {
    context.output.progress("running the model once in a sandbox on this machine");
    let dir = TempDir::new()?;
    let mut config = SandboxConfig::new(dir.path());
    // Estimates also work on hosts that lack isolation layers which a validator needs. The model
    // then runs without those layers, so it is less isolated than on a validator.
    config.allow_degraded = sandbox::Degradation::ALL.to_vec();
    let (report, usage) = run_model(trial, config)?;
    // The remark can quote the model, which is untrusted.
    let remark = printable(&report.remark);
    let (outcome, fuel, blob) = match report.result {
        RunnerResult::Completed { fuel, blob } => ("ok", fuel, Some(blob)),
        RunnerResult::Failed { outcome, fuel, .. } => (outcome.name(), fuel, None),
        RunnerResult::Declined { reason } => return Err(declined(reason, &remark).into()),
        RunnerResult::Conformed { .. } => {
            refuse!(ErrorCode::Internal, "the runner sent an unexpected report")
        }
    };
    Ok(Estimate {
        fuel,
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
            "Use a processor with AVX2 and FMA (palisade doctor). To submit a job without a run on this \
             machine: palisade job submit --no-estimate --fuel-limit N.",
        ),
        _ => Problem::new(ErrorCode::ModelRefused, text),
    }
}

/// Starts this binary in the sandbox as the runner, the process that executes models, and decodes
/// its report from stdout.
fn run_model(trial: &TrialRun, config: SandboxConfig) -> Result<(RunnerReport, Usage)> {
    let request = RunnerTask::Run(Box::new(RunRequest {
        model: trial.model.clone(),
        input: trial.input.clone(),
        outputs: trial.params.outputs.clone(),
        fuel_limit: trial.fuel_limit,
        out_bytes: trial.params.out_bytes,
        mem_bytes: trial.params.mem_bytes,
    }));
    let engine = ENGINE_ONNX.to_string();
    let args = ["palisade", node::modes::RUNNER_MODE, &engine];
    let mut spec = RunSpec::new(Program::current()?, Profile::Runner, &args);
    spec.inputs =
        vec![Input::new(&encode(&request))?, Input::new(&trial.file)?, Input::new(&trial.bundle)?];
    let run = run_in_sandbox(config, spec)?;
    match (run.outcome, decode_canonical::<RunnerReport>(&run.stdout)) {
        (RunOutcome::Exited(0), Ok(report)) => Ok((report, run.usage)),
        (outcome, _) => {
            refuse!(ErrorCode::ModelRefused, "the run ended without a report: {outcome:?}")
        }
    }
}

fn run_in_sandbox(config: SandboxConfig, spec: RunSpec) -> Result<sandbox::RunReport> {
    let (sandbox, _) =
        Sandbox::open(config).map_err(|error| node::problem::from_sandbox_error(&error))?;
    let mut slot = Slot::spawn(sandbox.slot(0)?)?;
    Ok(slot.run(spec, &CancelToken::new()?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unsupported_processor_is_not_blamed_on_the_model() {
        let code = |reason| declined(reason, "the processor lacks avx2").code;
        assert_eq!(code(DeclineReason::UnsupportedCpu), ErrorCode::CheckModels);
        assert_eq!(code(DeclineReason::EnginePanic), ErrorCode::ModelRefused);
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
