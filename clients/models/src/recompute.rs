//! [`StoredModels`]: lets a client compute the answers of a job that nobody has collected.

use palisade_api::{ErrorCode, printable, refuse};
use palisade_protocol::digest::Digest;
use palisade_protocol::statement::JobLimits;
use palisade_runner::{RunRequest, RunnerResult, RunnerTask};
use palisade_sdk::{LocalModels, ModelHandle, Result};

use crate::{ImportEngine, ModelStore};

/// Imported models and the engine that runs them, for
/// [`Client::with_local_models`](palisade_sdk::Client::with_local_models).
#[derive(Debug)]
pub struct StoredModels<E> {
    pub store: ModelStore,
    pub engine: E,
}

impl<E: ImportEngine + Send + Sync> LocalModels for StoredModels<E> {
    fn find(&self, root: &Digest) -> Option<ModelHandle> {
        self.store.load(root).ok()
    }

    fn run(&self, model: &ModelHandle, input: &[u8], limits: JobLimits) -> Result<Vec<u8>> {
        let task = RunnerTask::Run(Box::new(RunRequest::local(&model.manifest, input, limits)));
        let report = self.engine.load(model)?.perform(&task, input)?;
        let RunnerResult::Completed { blob, .. } = report.result else {
            refuse!(
                ErrorCode::ModelRefused,
                "the run has no output: {}",
                printable(&report.remark)
            );
        };
        Ok(blob)
    }
}
