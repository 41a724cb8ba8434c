//! [`TrialRunner`]: runs a model on this machine, when the SDK has no other way to find a fuel limit.

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_protocol::job::JobSecret;
use palisade_protocol::job_files::decode_output;
use palisade_protocol::params::Params;
use palisade_protocol::statement::JobLimits;
use palisade_protocol::units::Fuel;
use palisade_requests::{Request, RequestError, Response};
use palisade_sdk::{JobInput, ModelHandle, Result, TrialRun};
use parking_lot::Mutex;

/// What the tensors of a run may take, besides a multiple of the model's size. A job may take gigabytes,
/// and a few bytes of input can ask for them.
const TENSOR_BYTES_BASE: u64 = 192 << 20;
const TENSOR_BYTES_PER_MODEL_BYTE: u64 = 2;

/// Runs models for the gateway, in the sandbox if the host has one.
pub trait TrialEngine: Send + Sync {
    /// Checks that validators could load a model.
    ///
    /// # Errors
    /// `model.refused` if they could not.
    fn check(&self, model: &ModelHandle) -> Result<()>;

    /// Runs the input file of a job. Returns the fuel that it has used, and the output file.
    ///
    /// # Errors
    /// If the job would have no output.
    fn run(&self, model: &ModelHandle, input: &[u8], limits: JobLimits) -> Result<(Fuel, Vec<u8>)>;
}

/// A run uses all cores, so a second one at the same time would only add its memory.
pub(crate) struct TrialRunner(Mutex<Box<dyn TrialEngine>>);

impl TrialRunner {
    pub(crate) fn new(engine: Box<dyn TrialEngine>) -> Self {
        Self(Mutex::new(engine))
    }

    pub(crate) fn check(&self, model: &ModelHandle) -> Result<()> {
        self.0.lock().check(model)
    }
}

impl TrialRun for TrialRunner {
    fn fuel(&self, model: &ModelHandle, requests: &[Request], params: &Params) -> Result<Fuel> {
        let bytes_max = TENSOR_BYTES_BASE + TENSOR_BYTES_PER_MODEL_BYTE * model.manifest.file.size;
        let limits = JobLimits {
            fuel: params.job_fuel_max,
            output_bytes: params.output_bytes_max,
            memory_bytes: params.job_mem_bytes_max.min(bytes_max),
        };
        let engine = self.0.lock();
        let input = JobInput::new(&JobSecret([0; JobSecret::LEN]), requests, limits)?;
        let (fuel, output) = engine.run(model, &input.bundle, limits)?;
        for record in
            decode_output(&output).map_err(|error| Problem::new(ErrorCode::Internal, error))?
        {
            let Ok(Response::Error(error)) = Response::from_bytes(record.bytes) else { continue };
            if error == RequestError::MemoryExceeded && bytes_max < params.job_mem_bytes_max {
                refuse!(
                    ErrorCode::InputRefused,
                    "measuring its fuel needs more than {} MiB in the gateway; send \
                     parameters.fuel_limit, which palisade run --local measures",
                    bytes_max >> 20
                );
            }
            refuse!(ErrorCode::InputRefused, "{error}; palisade run --local shows the details");
        }
        Ok(fuel)
    }
}
