//! [`Receipt`]: how a job has ended and what it has cost, for clients that do not decode proofs.

use serde::Serialize;
use utoipa::ToSchema;

/// The proven end of a job. Amounts are in upal.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct Receipt {
    pub(crate) job: String,
    /// The block that has decided the job.
    pub(crate) height: u64,
    /// `ok`, or why there are no outputs.
    pub(crate) outcome: String,
    pub(crate) fuel: u64,
    /// The most that the job costs. It includes the transaction's fee if this gateway has signed that.
    pub(crate) cost: u64,
    /// What earlier attempts have cost, which ran out of fuel.
    pub(crate) earlier_cost: u64,
    /// What this request has paid to register the model, by a node's figures.
    pub(crate) rent: u64,
    pub(crate) validators: Vec<Attester>,
    /// Whether a validator has attested another result.
    pub(crate) is_contested: bool,
    /// `SIZE:ROOT`, with which the proof verifies offline.
    pub(crate) checkpoint: String,
    /// The proof file, without input and note.
    pub(crate) proof: String,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct Attester {
    pub(crate) id: String,
    /// Empty unless the validator is in the genesis.
    pub(crate) name: String,
}
