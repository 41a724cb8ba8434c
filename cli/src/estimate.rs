//! Estimates a job by running it once on this machine, in the same sandbox that validators use. A binary
//! without the node has no sandbox, and runs the engine in its own process.
//!
//! `palisade job submit` and `palisade model run` call it. The main result is the job's [`Fuel`]:
//! a deterministic measure of computational cost, comparable to gas.

#[cfg(node)]
mod sandboxed;

use std::time::Duration;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_protocol::job::{DeclineReason, JobParams, Outcome};
use palisade_protocol::params::Params;
use palisade_protocol::statement::JobLimits;
use palisade_protocol::units::Fuel;
use palisade_runner::{RunnerReport, RunnerResult};
use palisade_sdk::{Input as JobInput, Model};

use crate::cmd::Context;

/// What the sandbox has measured of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// CPU time on this machine, including the start of the engine.
    pub(crate) cpu: Duration,
    /// Peak memory.
    pub(crate) memory_bytes: u64,
    /// The fuel limit that gives a job enough time.
    fuel_for_time: Fuel,
}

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
    /// `None` without a sandbox.
    pub(crate) usage: Option<Usage>,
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
    let for_time = usage.map_or(Fuel(0), |usage| usage.fuel_for_time);
    let fuel_limit = for_time.min(params.job_fuel_max).max(fuel);
    if blob.is_some() && for_time > fuel {
        context.output.notice(&format!(
            "this run is slow for its {fuel} fuel: with a fuel limit below {for_time}, validators may \
             stop it, and the client pays all the same"
        ));
    }
    Ok(Estimate { fuel, fuel_limit, outcome, remark, blob, usage })
}

/// Runs a model within these limits, if this host can.
pub(crate) fn run_model(
    context: &Context,
    model: &Model,
    input: &JobInput,
    outputs: &[String],
    limits: JobLimits,
) -> Result<(RunnerReport, Option<Usage>)> {
    palisade_runner::check_memory(model.manifest.file.size).map_err(|error| {
        Problem::new(ErrorCode::CheckMemory, error).hint(
            "Use a host with more memory, or a smaller model. To submit a job without a run on this \
             machine: palisade job submit --no-estimate.",
        )
    })?;
    if let Err(error) = palisade_runner::check_cpu_features() {
        return Err(declined(DeclineReason::UnsupportedCpu, &error.to_string()).into());
    }
    #[cfg(node)]
    return sandboxed::run(context, model, input, outputs, limits);
    #[cfg(not(node))]
    {
        context.output.progress("running the model once on this machine, without a sandbox");
        context.output.while_busy("running the model", || {
            let trial = palisade_runner::Trial::load(model.manifest.clone(), model.file.reader())
                .map_err(|error| Problem::new(ErrorCode::ModelRefused, error))?;
            Ok((trial.run_within(&input.manifest, &input.bundle, outputs, limits), None))
        })
    }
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
