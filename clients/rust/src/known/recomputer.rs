//! [`Recomputer`]: the models of this machine, with which the output of a job can be computed again.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use palisade_api::{ErrorCode, refuse};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::JobSecret;
use palisade_protocol::job_files::{decode_input, decode_output, encode_output, root_of_output};
use palisade_protocol::statement::{JobLimits, Statement};
use parking_lot::Mutex;

use crate::error::Result;
use crate::models::ModelHandle;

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
    pub(crate) offered: Mutex<BTreeMap<Digest, ModelHandle>>,
    /// The jobs whose run has failed, so that a program which tries every few seconds runs each only once.
    /// It is locked during a run, which uses all cores.
    pub(crate) failed: Mutex<BTreeSet<JobId>>,
}

impl fmt::Debug for Recomputer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recomputer").finish_non_exhaustive()
    }
}

impl Recomputer {
    pub(crate) fn new(local: Box<dyn LocalModels>) -> Self {
        Self { local, offered: Mutex::default(), failed: Mutex::default() }
    }

    pub(crate) fn model(&self, root: &Digest) -> Option<ModelHandle> {
        let offered = self.offered.lock().get(root).cloned();
        offered.or_else(|| self.local.find(root))
    }

    pub(crate) fn run(
        &self,
        model: &ModelHandle,
        statement: &Statement,
        input: &[u8],
    ) -> Result<Vec<u8>> {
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
