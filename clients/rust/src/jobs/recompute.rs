//! Computes the output of a job again on this machine, after validators have deleted it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use palisade_api::{ErrorCode, refuse};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::JobSecret;
use palisade_protocol::job_files::{decode_input, decode_output, encode_output, root_of_output};
use palisade_protocol::statement::{JobLimits, Statement};
use parking_lot::Mutex;

use crate::{Client, ModelHandle, Result};

/// The engine and the models of this machine. This crate has no engine; `palisade-models` implements this.
pub trait LocalModels: Send + Sync {
    /// The model with this root and its file, if this machine has it.
    fn find(&self, root: &Digest) -> Option<ModelHandle>;

    /// Runs the input file of a job, and returns the output file. The id of the job does not matter.
    ///
    /// # Errors
    /// If the run has no output.
    fn run(&self, model: &ModelHandle, input: &[u8], limits: JobLimits) -> Result<Vec<u8>>;
}

/// What a client and its clones share.
pub(crate) struct Recomputer {
    local: Box<dyn LocalModels>,
    offered: Mutex<BTreeMap<Digest, ModelHandle>>,
    /// The jobs whose run has failed, so that a program which tries every few seconds runs each only once.
    /// It is locked during a run, which uses all cores.
    failed: Mutex<BTreeSet<JobId>>,
}

impl fmt::Debug for Recomputer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recomputer").finish_non_exhaustive()
    }
}

impl Recomputer {
    fn model(&self, root: &Digest) -> Option<ModelHandle> {
        let offered = self.offered.lock().get(root).cloned();
        offered.or_else(|| self.local.find(root))
    }

    fn run(&self, model: &ModelHandle, statement: &Statement, input: &[u8]) -> Result<Vec<u8>> {
        let output = self.local.run(model, input, statement.limits)?;
        let is_proven = |output: &Vec<u8>| {
            root_of_output(output).is_ok_and(|root| statement.output_root() == Some(root))
        };
        let Some(output) = salted(&statement.job, input, &output).filter(is_proven) else {
            refuse!(
                ErrorCode::ProofFalse,
                "this machine computes other answers than validators have attested for job {}",
                statement.job
            );
        };
        Ok(output)
    }
}

impl Client {
    /// Lets [`Self::recover_job`] compute the answers of a job whose output validators have deleted.
    #[must_use]
    pub fn with_local_models(self, local: impl LocalModels + 'static) -> Self {
        let recomputer = Recomputer {
            local: Box::new(local),
            offered: Mutex::default(),
            failed: Mutex::default(),
        };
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

/// Gives the responses of a local run the salts of the job, which depend on its id. No response does.
fn salted(job: &JobId, input: &[u8], output: &[u8]) -> Option<Vec<u8>> {
    let secret = JobSecret::of_bundle(input)?;
    let requests = decode_input(input).ok()?;
    let responses = decode_output(output).ok()?;
    let records = (0..).zip(requests.iter().zip(responses));
    let records = records
        .map(|(index, (request, response))| request.respond(&secret, job, index, response.bytes));
    encode_output(&records.collect::<Vec<_>>()).ok()
}
