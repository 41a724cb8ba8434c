//! [`LocalModel`]: runs a model on this machine, when the SDK has no other way to find a fuel limit.

use std::sync::{Arc, Mutex};

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_protocol::job::Outcome;
use palisade_protocol::params::Params;
use palisade_protocol::units::Fuel;
use palisade_runner::report::MEMORY_EXCEEDED;
use palisade_runner::{RunnerResult, Trial};
use palisade_sdk::{JobOrder, Model, Result, TrialRun};

use crate::lock;

/// What the tensors of a run may take, besides a multiple of the model's size. A job may take gigabytes,
/// and a few bytes of input can ask for them.
const TENSOR_BYTES_BASE: u64 = 192 << 20;
const TENSOR_BYTES_PER_MODEL_BYTE: u64 = 2;

/// A run uses all cores, so a second one at the same time would only add its memory.
static RUNNING: Mutex<()> = Mutex::new(());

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
        let bytes_max =
            TENSOR_BYTES_BASE + TENSOR_BYTES_PER_MODEL_BYTE * order.model.manifest.file.size;
        let mut limits = params.to_owned();
        limits.job_mem_bytes_max = params.job_mem_bytes_max.min(bytes_max);
        let _running = lock(&RUNNING);
        let report = trial.run(&input.manifest, &input.bundle, order.outputs, &limits);
        match report.result {
            RunnerResult::Completed { fuel, .. } => Ok(fuel),
            RunnerResult::Failed { outcome: Outcome::ModelTrap, code: MEMORY_EXCEEDED, .. }
                if bytes_max < params.job_mem_bytes_max =>
            {
                refuse!(
                    ErrorCode::InputRefused,
                    "measuring its fuel needs more than {} MiB in the gateway; send \
                     parameters.fuel_limit, which palisade model run measures",
                    bytes_max >> 20
                )
            }
            RunnerResult::Failed { outcome, .. } => {
                refuse!(ErrorCode::InputRefused, "{}: {}", outcome.name(), report.remark)
            }
            _ => refuse!(ErrorCode::Internal, "a trial run has failed: {}", report.remark),
        }
    }
}
