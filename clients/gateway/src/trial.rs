//! [`LocalModel`]: runs a model on this machine, when the SDK has no other way to find a fuel limit.

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_protocol::params::Params;
use palisade_protocol::result::decode_blob;
use palisade_protocol::units::Fuel;
use palisade_runner::{RunnerResult, Trial};
use palisade_sdk::{Input, JobOrder, Model, Result, TrialRun};

pub(crate) struct LocalModel(Trial);

impl LocalModel {
    pub(crate) fn load(model: &Model) -> Result<Self> {
        let trial = Trial::load(model.manifest.clone(), model.file.clone());
        trial.map(Self).map_err(|error| Problem::new(ErrorCode::CheckModels, error))
    }

    /// The length of the last axis of the first output.
    pub(crate) fn output_width(&self, input: &Input, params: &Params) -> Result<u64> {
        let outputs = decode_blob(&self.run(input, &[], params)?.1).unwrap_or_default();
        Ok(outputs.first().and_then(|first| first.dims.last().copied()).unwrap_or(0))
    }

    fn run(&self, input: &Input, outputs: &[String], params: &Params) -> Result<(Fuel, Vec<u8>)> {
        let report = self.0.run(&input.manifest, &input.bundle, outputs, params);
        match report.result {
            RunnerResult::Completed { fuel, blob } => Ok((fuel, blob)),
            RunnerResult::Failed { outcome, .. } => {
                refuse!(ErrorCode::InputRefused, "{}: {}", outcome.name(), report.remark)
            }
            _ => refuse!(ErrorCode::Internal, "a trial run has failed: {}", report.remark),
        }
    }
}

impl TrialRun for LocalModel {
    fn fuel(&self, order: &JobOrder<'_>, params: &Params) -> Result<Fuel> {
        self.run(order.input, order.outputs, params).map(|(fuel, _)| fuel)
    }
}
