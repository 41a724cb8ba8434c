//! Small jobs and outputs through the API.

use std::sync::Arc;

use palisade_ledger::jobs::JobPhase;
use palisade_protocol::digest::{ChainId, Digest, JobId};
use palisade_protocol::output_grant::OutputGrant;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Tx, TxBody};
use palisade_storage::input_files::InputSubmission;
use thiserror::Error;

use super::handle::{NodeHandle, SubmitError};
use crate::blob_fetch::SmallInputError;
use crate::blob_fetch::exchange::InputMessagesByPeer;
use crate::blob_fetch::held_inputs::InputSource;
use crate::blob_fetch::inputs::SmallInput;
use crate::blob_fetch::job_files::NamedInput;
use crate::catalogue::BlobFetchMessage;
use crate::mempool::AdmissionResult;
use crate::network::outputs::{FoundOutput, OutputError};

/// Why a job with its input did not reach the mempool.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SubmitJobError {
    #[error("the transaction does not submit a job")]
    NotAJob,
    #[error(transparent)]
    Input(#[from] SmallInputError),
    #[error("the node holds too many inputs of unfinished jobs")]
    NoCapacity,
    #[error(transparent)]
    Submit(#[from] SubmitError),
}

/// The message for the blob fetch actor, if `tx` submits a job.
pub(super) fn job_submitted(chain: &ChainId, tx: &Tx) -> Option<BlobFetchMessage> {
    let TxBody::SubmitJob(submit) = &tx.body else { return None };
    Some(BlobFetchMessage::JobSubmitted {
        job: submit.spec.job_id(chain, &tx.signer.address(), tx.nonce),
        named: NamedInput::of(&submit.spec, tx.signer.address()),
        valid_until: tx.valid_until,
    })
}

impl NodeHandle {
    /// Submits a job, keeps its small input in memory, and pushes that to the likely seats. A job
    /// that is pending or included already counts as known, and gets its input all the same.
    ///
    /// # Errors
    /// [`SubmitJobError`] if the input is not the job's, there is no memory for it, or as
    /// [`Self::submit`].
    pub async fn submit_job(
        &self,
        signed: Signed<Tx>,
        manifest: Vec<u8>,
        bundle: Vec<u8>,
    ) -> Result<AdmissionResult, SubmitJobError> {
        let node = &self.node;
        let tx = &signed.message;
        let TxBody::SubmitJob(submit) = &tx.body else { return Err(SubmitJobError::NotAJob) };
        let client = tx.signer.address();
        let input = Arc::new(SmallInput { manifest, bundle });
        input.check(&client, &submit.spec)?;
        let job = submit.spec.job_id(&node.chain, &client, tx.nonce);
        let source = InputSource::Client(client);
        if !node.inputs.held().has_capacity(&job, &source, input.bytes()) {
            return Err(SubmitJobError::NoCapacity);
        }
        let id = signed.tx_id(&node.chain);
        let valid_until = tx.valid_until;
        let bytes = signed.to_bytes();
        let submission =
            InputSubmission { client, nonce: tx.nonce, spec: submit.spec.clone(), valid_until };
        let mut result = self.submit(signed).await?;
        if self.snapshot().state.requests.get(&job).is_some_and(|request| request.tx == id)
            && matches!(result, AdmissionResult::Refused { .. })
        {
            result = AdmissionResult::Known(id);
        }
        if matches!(result, AdmissionResult::Refused { .. }) {
            return Ok(result);
        }
        let is_new = node.inputs.held().insert_promised(job, input.clone(), source, valid_until);
        let model = submission.spec.model_root();
        node.inputs.note_accepted(job, submission);
        if is_new {
            self.push(job, &model, &bytes, &input);
        }
        Ok(result)
    }

    fn push(&self, job: JobId, model: &Digest, tx: &[u8], input: &SmallInput) {
        let node = &self.node;
        let snapshot = self.snapshot();
        let state = &snapshot.state;
        let seats = match state.jobs.get(&job).filter(|head| head.phase != JobPhase::Queued) {
            Some(head) => {
                head.seats.iter().filter(|seat| seat.is_open()).map(|seat| seat.validator).collect()
            }
            None => state.likely_seats(&job, model),
        };
        let own = node.keys.serving_validator(state);
        let mut outgoing = InputMessagesByPeer::default();
        for validator in seats.into_iter().filter(|validator| Some(*validator) != own) {
            let direct = node.routes.reach(state, &validator, &job);
            if let Some(peer) = direct.or_else(|| node.routes.relay(state, &validator, &job)) {
                outgoing.push(peer, (job, validator), tx, input);
            }
        }
        outgoing.send(&node.network);
    }

    /// Whether the input of a job is in this node's memory.
    #[must_use]
    pub fn holds_input(&self, job: &JobId) -> bool {
        self.node.inputs.holds(job)
    }

    /// Gets the output of the grant's job, from this node's store or from the attesters.
    ///
    /// # Errors
    /// [`OutputError`] if the grant is not valid or not the client's, or no attester sends the output.
    pub async fn output(&self, grant: OutputGrant) -> Result<Vec<u8>, OutputError> {
        self.find_output(grant).await?.download().await
    }

    /// The first half of [`Self::output`], for a caller that reserves memory before the download.
    ///
    /// # Errors
    /// [`OutputError`] if the grant is not valid or not the client's, or the job has no output.
    pub async fn find_output(&self, grant: OutputGrant) -> Result<FoundOutput<'_>, OutputError> {
        self.node.outputs.find(grant).await
    }
}
