//! [`Receipt`]: how a job has ended and what it has cost, for clients that do not decode proofs.

use palisade_api::jobs::{FailureReason, JobStatus};
use serde::Serialize;
use utoipa::ToSchema;

/// The proven end of a job. Amounts are in upal.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct Receipt {
    pub(crate) job: String,
    /// The height of the block in which the job ended.
    pub(crate) height: u64,
    pub(crate) status: JobStatus,
    /// Why the job has failed.
    pub(crate) reason: Option<FailureReason>,
    /// Whether each request has a response, which may be an error.
    pub(crate) has_responses: bool,
    /// Whether this is the recorded answer of an earlier call. All amounts are 0 then.
    pub(crate) earlier: bool,
    pub(crate) fuel: u64,
    /// An upper bound on the job's cost. It includes the transaction fee if this gateway signed the
    /// job.
    pub(crate) cost: u64,
    /// What earlier attempts have cost, whose limits were too low.
    pub(crate) earlier_cost: u64,
    /// What this request has paid to push the model, as a node reports it.
    pub(crate) model_fee: u64,
    /// What this request has locked for the model. It is returned when the model is removed or dropped.
    pub(crate) model_deposit: u64,
    /// The member that submitted the job, if the account belongs to one.
    pub(crate) client_name: Option<String>,
    /// The listing by which the job has named its model.
    pub(crate) listing: Option<String>,
    pub(crate) validators: Vec<Attester>,
    /// Whether a validator has attested another result.
    pub(crate) is_contested: bool,
    /// `SIZE:ROOT`, with which the proof verifies offline.
    pub(crate) checkpoint: String,
    /// Whether the proof has a response without its request, which this gateway does not have.
    pub(crate) is_request_missing: bool,
    /// The proof file.
    pub(crate) proof: String,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct Attester {
    pub(crate) id: String,
    /// The member that runs it; empty if none does.
    pub(crate) name: String,
}
