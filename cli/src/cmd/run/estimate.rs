//! Estimates a job by running its requests [on this machine](crate::local).
//!
//! `palisade run` calls it before it pays for tensors, and with `--local`. The main result is the job's
//! [`Fuel`]: a deterministic measure of computational cost, comparable to gas.

use std::sync::Once;

use palisade_api::{ErrorCode, printable, refuse};
use palisade_protocol::job::{JobSecret, Outcome};
use palisade_protocol::job_files::input_len;
use palisade_protocol::params::Params;
use palisade_protocol::statement::JobLimits;
use palisade_protocol::units::Fuel;
use palisade_runner::RunnerResult;
use palisade_sdk::requests::RequestError;
use palisade_sdk::{JobInput, ModelHandle, Request, Response, Result};
use palisade_terminal::while_busy;

use crate::answers::answer;
use crate::context::Context;
use crate::local::{LocalModel, MeasuredUsage};

/// Result and resource usage of a trial run.
#[derive(Debug, Default)]
pub(crate) struct Estimate {
    /// Fuel used. It is deterministic, so every host gets the same value.
    pub(crate) fuel: Fuel,
    /// The fuel limit that a job needs. It is above `fuel` if the run was slow for its fuel.
    pub(crate) fuel_limit: Fuel,
    /// `error` if a response is one, or else the name of the outcome that validators would sign.
    pub(crate) outcome: &'static str,
    /// Explanation of a failure.
    pub(crate) remark: String,
    /// One for each request, or none if the whole job has failed.
    pub(crate) responses: Vec<Response>,
    /// The length of the job's input and output together.
    pub(crate) file_bytes: u64,
    /// `None` without a sandbox.
    pub(crate) usage: Option<MeasuredUsage>,
}

impl Estimate {
    /// The error that `remark` explains.
    pub(crate) fn first_error(&self) -> Option<&RequestError> {
        answer::first_error(&self.responses)
    }

    /// Applies a lower fuel limit. Fuel is deterministic, so a run that used more would end as
    /// `fuel_exhausted`.
    pub(crate) fn apply_fuel_limit(&mut self, fuel_limit: Fuel) {
        if self.fuel > fuel_limit {
            self.outcome = Outcome::FuelExhausted.name();
            self.remark = format!("it takes {} fuel, its limit is {fuel_limit}", self.fuel);
        }
    }
}

/// Runs the requests as one job. Each gets the most fuel that a job may have, so the estimate also tells
/// how much fuel a job needs that exceeds its own limit.
pub(crate) fn run(
    context: &Context,
    loaded: &LocalModel,
    model: &ModelHandle,
    requests: &[Request],
    params: &Params,
) -> Result<Estimate> {
    let limits = JobLimits {
        fuel: Fuel(params.job_fuel_max.0.saturating_mul(requests.len() as u64)),
        output_bytes: params.output_bytes_max,
        memory_bytes: params.job_mem_bytes_max,
    };
    let JobInput { bundle, .. } = JobInput::new(&JobSecret([0; JobSecret::LEN]), requests, limits)?;
    let (report, usage) = while_busy("running the model", || loaded.run(model, &bundle, limits))?;
    let (outcome, fuel, output_bytes, responses) = match (&report.result, report.responses()) {
        (RunnerResult::Completed { fuel, blob }, Some(all)) if all.len() == requests.len() => {
            (Outcome::Ok, *fuel, blob.len(), all)
        }
        (RunnerResult::Failed { outcome, fuel, .. }, _) => (*outcome, *fuel, 0, Vec::new()),
        _ => refuse!(ErrorCode::Internal, "the runner sent an unexpected report"),
    };
    let for_time = usage.map_or(Fuel(0), |usage| usage.fuel_for_time);
    if outcome == Outcome::Ok && for_time > fuel {
        static WARNED: Once = Once::new();
        WARNED.call_once(|| context.output.notice(&format!(
            "this run is slow for its {fuel} fuel: with a fuel limit below {for_time}, validators may \
             stop it, and the client pays all the same"
        )));
    }
    // A job's input is longer than this one if it hides the values of its rows.
    let padded = |card| requests.iter().map(|one| one.padded_bytes(&card)).sum();
    let count = requests.len().try_into().unwrap_or(u32::MAX);
    let padded_bytes = input_len(count, model.card().map_or(0, padded));
    let mut estimate = Estimate {
        fuel,
        fuel_limit: for_time.min(params.job_fuel_max).max(fuel),
        outcome: outcome.name(),
        // The remark can quote the model, which is untrusted.
        remark: printable(&report.remark),
        responses,
        file_bytes: padded_bytes.max(bundle.len() as u64) + output_bytes as u64,
        usage,
    };
    if estimate.first_error().is_some() {
        estimate.outcome = "error";
    }
    Ok(estimate)
}

#[cfg(test)]
mod tests {
    use super::*;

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
