//! Runs a model in the calling process, so that a client learns the fuel of a job before it pays.
//!
//! There is no sandbox: this is for models that the client has chosen itself.

use std::io::{self, Read};

use palisade_onnx::{Model, ModelError};
use palisade_protocol::digest::JobId;
use palisade_protocol::job::JobParams;
use palisade_protocol::manifest::{InputManifest, ModelManifest};
use palisade_protocol::params::Params;
use palisade_protocol::statement::JobLimits;

use crate::{
    ENGINE_ONNX, LoadRequest, RunRequest, RunnerReport, check_cpu_features, check_memory, load,
    local_threads, run,
};

/// A loaded model.
pub struct Trial {
    manifest: ModelManifest,
    model: Result<Model, ModelError>,
    opening_fuel: u64,
}

impl std::fmt::Debug for Trial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Trial").field("model", &self.manifest.name).finish_non_exhaustive()
    }
}

impl Trial {
    /// Loads an ONNX file as a validator does. If the engine refuses it, every run reports that.
    ///
    /// # Errors
    /// If this processor cannot run the engine, or the file cannot be read or is not that of the manifest.
    /// [`io::ErrorKind::OutOfMemory`] if this host is too small for the model.
    pub fn load(manifest: ModelManifest, mut file: impl Read) -> io::Result<Self> {
        check_cpu_features().map_err(io::Error::other)?;
        check_memory(manifest.file.size)?;
        let model = load::load(&LoadRequest::of(&manifest), &mut file)?;
        let opening_fuel = model.as_ref().map_or(Ok(0), Model::image_fuel)?;
        Ok(Self { manifest, model, opening_fuel })
    }

    /// Runs the model within the limits of a chain, with the most fuel that a job may have.
    #[must_use]
    pub fn run(
        &self,
        input: &InputManifest,
        bundle: &[u8],
        outputs: &[String],
        params: &Params,
    ) -> RunnerReport {
        let JobParams { out_bytes, mem_bytes, .. } = JobParams::of(params);
        let limits = JobLimits {
            fuel: params.job_fuel_max,
            output_bytes: out_bytes,
            memory_bytes: mem_bytes,
        };
        self.run_within(input, bundle, outputs, limits)
    }

    /// Runs the model within the limits of a job.
    #[must_use]
    pub fn run_within(
        &self,
        input: &InputManifest,
        bundle: &[u8],
        outputs: &[String],
        limits: JobLimits,
    ) -> RunnerReport {
        let request = RunRequest {
            job: JobId::ZERO,
            model: self.manifest.clone(),
            input: input.clone(),
            outputs: outputs.to_vec(),
            fuel_limit: limits.fuel,
            out_bytes: limits.output_bytes,
            mem_bytes: limits.memory_bytes,
            threads: local_threads(),
        };
        let model = match &self.model {
            Ok(model) => Ok(run::Loaded::Model(model, self.opening_fuel)),
            Err(error) => Err(error.clone().into()),
        };
        run::run(ENGINE_ONNX, &request, model, bundle)
    }
}
