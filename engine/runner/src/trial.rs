//! Runs a model in the calling process, so that a client learns the fuel of a job before it pays.
//!
//! There is no sandbox: clients use this only on a host that has none.

use std::io::{self, Read};

use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::statement::JobLimits;

use crate::load::{self, ModelParts};
use crate::prepared::perform;
use crate::run::{GraphForm, RunFailure};
use crate::{LoadRequest, RunRequest, RunnerReport, RunnerTask, check_cpu_features, check_memory};

/// A loaded model.
pub struct Trial {
    manifest: ModelManifest,
    model: Result<ModelParts, RunFailure>,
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
        let opening_fuel = model.as_ref().map_or(Ok(0), |parts| parts.graph.image_fuel())?;
        Ok(Self { manifest, model, opening_fuel })
    }

    /// Runs the requests of an input file within the limits of a job.
    #[must_use]
    pub fn run(&self, bundle: &[u8], limits: JobLimits) -> RunnerReport {
        let request = RunRequest::local(&self.manifest, bundle, limits);
        self.perform(&RunnerTask::Run(Box::new(request)), bundle)
    }

    /// Gives the report of a runner process, but has no limit of time.
    #[must_use]
    pub fn perform(&self, task: &RunnerTask, bundle: &[u8]) -> RunnerReport {
        let model = match &self.model {
            Ok(ModelParts { graph, text }) => {
                load::open(GraphForm::Model(graph, self.opening_fuel), text).map(Ok)
            }
            Err(failure) => Some(Err(failure.clone())),
        };
        perform(task, model, bundle, None)
    }
}
