//! [`LocalModel`]: runs a model on this machine, when the SDK has no other way to find a fuel limit.

use std::sync::{Arc, Mutex};

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_protocol::params::Params;
use palisade_protocol::units::Fuel;
use palisade_runner::{RunnerResult, Trial};
use palisade_sdk::{JobOrder, Model, Result, TrialRun};

use crate::lock;

/// Serves the orders of one model, which it loads for the first of them.
#[derive(Default)]
pub(crate) struct LocalModel(Mutex<Option<Arc<Trial>>>);

impl LocalModel {
    fn load(&self, model: &Model) -> Result<Arc<Trial>> {
        let mut place = lock(&self.0);
        if let Some(trial) = &*place {
            return Ok(trial.clone());
        }
        let trial = Trial::load(model.manifest.clone(), model.file.reader())
            .map_err(|error| Problem::new(ErrorCode::CheckModels, error))?;
        Ok(place.insert(Arc::new(trial)).clone())
    }
}

impl TrialRun for LocalModel {
    fn fuel(&self, order: &JobOrder<'_>, params: &Params) -> Result<Fuel> {
        let (trial, input) = (self.load(order.model)?, order.input);
        let report = trial.run(&input.manifest, &input.bundle, order.outputs, params);
        match report.result {
            RunnerResult::Completed { fuel, .. } => Ok(fuel),
            RunnerResult::Failed { outcome, .. } => {
                refuse!(ErrorCode::InputRefused, "{}: {}", outcome.name(), report.remark)
            }
            _ => refuse!(ErrorCode::Internal, "a trial run has failed: {}", report.remark),
        }
    }
}
