//! Computes the output of a job again on this machine, after validators have deleted it.

use std::sync::Arc;

use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::statement::Statement;

use crate::client::Client;
use crate::error::Result;
use crate::known::recomputer::{LocalModels, Recomputer};
use crate::models::ModelHandle;

impl Client {
    /// Lets [`Self::recover_job`] compute the answers of a job whose output validators have deleted.
    #[must_use]
    pub fn with_local_models(self, local: impl LocalModels + 'static) -> Self {
        let recomputer = Recomputer::new(Box::new(local));
        Self { recomputer: Some(Arc::new(recomputer)), ..self }
    }

    /// Adds a model to those of [`Self::with_local_models`], for all clones. This does nothing without them,
    /// or if the model has no file.
    pub fn add_local_model(&self, model: &ModelHandle) {
        if let Some(recomputer) = self.recomputer.as_ref().filter(|_| !model.file.is_empty()) {
            recomputer.offered.lock().insert(model.root(), model.clone());
        }
    }

    /// Whether [`Self::recompute`] would run the model. This waits for a run that is under way.
    #[must_use]
    pub fn can_recompute(&self, job: &JobId, model: &Digest) -> bool {
        let recomputer = self.recomputer.as_ref();
        recomputer.is_some_and(|it| it.model(model).is_some() && !it.failed.lock().contains(job))
    }

    /// Runs a job again, and returns the output that its statement commits to. `None` if the model is not
    /// at hand, or if this has failed for the job before. No node is asked.
    ///
    /// # Errors
    /// `proof.false` if the answers differ from the attested ones, and those of [`LocalModels::run`].
    pub fn recompute(&self, statement: &Statement, input: &[u8]) -> Result<Option<Vec<u8>>> {
        let Some(recomputer) = &self.recomputer else { return Ok(None) };
        let Some(model) = recomputer.model(&statement.model_root) else { return Ok(None) };
        let mut failed = recomputer.failed.lock();
        if failed.contains(&statement.job) {
            return Ok(None);
        }
        recomputer.run(&model, statement, input).map(Some).inspect_err(|_| {
            failed.insert(statement.job);
        })
    }

    /// The model with this root, if it is at hand.
    pub(super) fn local_model(&self, root: &Digest) -> Option<ModelHandle> {
        self.recomputer.as_ref()?.model(root)
    }
}
