//! Jobs: their status, seats, payments and events, and the estimate of their price.

mod status;

use palisade_protocol::attestation;
use palisade_protocol::digest::{Address, Digest, JobId, ValidatorId};
use palisade_protocol::job::{DeclineReason, Outcome};
use palisade_protocol::params::Lane;
use palisade_protocol::units::{Amount, Fuel, Height, TimeMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::status::{FailureReason, JobStatus, PaymentState};
use crate::events::Event;
use crate::named;
use crate::phases::Phases;
use crate::txs::Heights;
use crate::wire::{self, names, schema_tag};

schema_tag!(JobSchema = "palisade.job/1");
schema_tag!(JobListSchema = "palisade.jobs/1");
schema_tag!(JobEventsSchema = "palisade.job-events/1");
schema_tag!(JobPriceSchema = "palisade.job-price/1");

names! {
    /// `missed`: silent for too long, or its seal was false. `dropped`: its holder attested a wrong result of another job. `overdue`: late when the job became final, and silent since. `released`: no longer needed.
    pub enum SeatState {
        Open = "open",
        Attested = "attested",
        Declined = "declined",
        Missed = "missed",
        Dropped = "dropped",
        Overdue = "overdue",
        Released = "released",
    }
}

/// The result of a run. Two answers agree only if all members are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Answer {
    #[serde(with = "wire")]
    #[schema(value_type = named::Outcome)]
    pub outcome: Outcome,
    /// Root of the salted hashes of all requests and responses, or the hash of the failure.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub result_root: Digest,
    /// Length of the output, padded to a multiple of 256; 0 if there is none.
    pub output_bytes: u32,
    /// Fuel that the run used, rounded up to a multiple of 100000.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub fuel: Fuel,
    /// Hash of the trace, with which a seat shows that it has run the model.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub trace_hash: Digest,
}

impl From<attestation::Answer> for Answer {
    fn from(answer: attestation::Answer) -> Self {
        let attestation::Answer { outcome, result_root, output_bytes, fuel, trace_hash } = answer;
        Self { outcome, result_root, output_bytes, fuel, trace_hash }
    }
}

/// A job with its seats and payments, as the node reports it. Only its statement proves a result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Job {
    #[schema(inline)]
    pub schema: JobSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub id: JobId,
    /// Height of the state that this document describes.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub client: Address,
    pub status: JobStatus,
    /// Null unless the job has failed.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub reason: Option<FailureReason>,
    /// Why a queued or running job has not finished yet, in words.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub waiting_for: Option<String>,
    pub payment: PaymentState,
    /// The final answer.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub answer: Option<Answer>,
    /// Whether attestations have differed. An answer then needs more than half of `total_stake`
    /// instead of a third, for as long as further validators can be called.
    pub contested: bool,
    /// Stake that has attested the final answer or, until there is one, the leading answer.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub attested_stake: Amount,
    /// Stake of the validator set at the start of the job; 0 before.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub total_stake: Amount,
    /// 2 is ONNX.
    pub engine: u16,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub model_root: Digest,
    /// Root of the input's manifest.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub input: Digest,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub fuel_limit: Fuel,
    #[serde(with = "wire")]
    #[schema(value_type = named::Lane)]
    pub lane: Lane,
    /// The fuel that each seat is paid for loading the model; 0 if another job has paid for that recently.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub load_fuel: Fuel,
    /// The part of `locked` that buys its place in the queue. It is refunded only if the job is displaced.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub priority_fee: Amount,
    /// What the job costs its client, without the fee of the transaction: `locked` minus `refunded`.
    /// Null while it is queued or running.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Amount>)]
    pub cost: Option<Amount>,
    /// The job's `max price`, locked at its submission.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub locked: Amount,
    /// Paid to seats out of what was locked.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub paid: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub refunded: Amount,
    /// Paid to the reward pool: the protocol fee, the priority fee, and a tenth of the price of unused fuel.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub fee: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub burned: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub inclusion_height: Height,
    /// The time of that block, in milliseconds since 1970.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub inclusion_time_ms: TimeMs,
    /// The last height at which the job may start, or become the next to start in its lane.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub expiry: Height,
    /// Height at which the job succeeded or failed.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub end_height: Option<Height>,
    /// Null while the job is queued or running.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub phases: Option<Phases>,
    /// In the order of their calls.
    pub seats: Vec<Seat>,
}

/// The task of one validator to run a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Seat {
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub validator: ValidatorId,
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub moniker: Option<String>,
    /// The stake with which its attestation counts.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub stake: Amount,
    /// Whether it was called at the start of the job. The client pays only for these seats; later
    /// ones share what these do not earn.
    pub first_call: bool,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub called_height: Height,
    /// The last height for its attestation.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub deadline: Height,
    pub state: SeatState,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub attested_height: Option<Height>,
    /// What it has attested.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub answer: Option<Answer>,
    /// Whether its answer differs from the final one.
    pub wrong: bool,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<named::DeclineReason>)]
    pub declined: Option<DeclineReason>,
    /// What it was paid out of the job's price.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub paid: Amount,
}

/// One page of the list of jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobList {
    #[schema(inline)]
    pub schema: JobListSchema,
    /// Newest first.
    pub jobs: Vec<Job>,
    /// The value of `after` for the next page.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Hash>)]
    pub after: Option<JobId>,
    pub covers: Heights,
}

/// All events of a job so far.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobEvents {
    #[schema(inline)]
    pub schema: JobEventsSchema,
    /// Oldest first.
    pub events: Vec<Event>,
}

/// The job whose price is estimated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PriceRequest {
    /// At most the parameter `job_fuel_max`. It is rounded up to a multiple of 100000.
    #[serde(with = "wire")]
    #[schema(value_type = u64, minimum = 1)]
    pub fuel_limit: Fuel,
    /// Length of the model's file, at most the parameter `model_bytes_max`.
    #[serde(default)]
    #[schema(default = 0)]
    pub model_bytes: u64,
    /// Root of the model. Without it, `priority_fee` assumes that the model has to be loaded.
    #[serde(default, with = "wire")]
    #[schema(value_type = Option<wire::Hash>)]
    pub model_root: Option<Digest>,
    /// Length of the input bundle, at most the parameter `input_bytes_max`.
    #[serde(default)]
    #[schema(default = 0)]
    pub input_bytes: u64,
    /// The job's limit for the length of its output. The parameter `output_bytes_max` is the default
    /// and the maximum.
    pub output_bytes: Option<u64>,
}

/// The price and the duration of a job with given limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobPrice {
    #[schema(inline)]
    pub schema: JobPriceSchema,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub fuel_limit: Fuel,
    /// The most that one seat of such a job can cost.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub seat_price: Amount,
    /// The least `max price` that such a job needs with the current validators, without a priority fee. What
    /// the job does not use is refunded.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub max_price: Amount,
    /// Blocks from the call of a seat to its deadline, if its validator has no other work.
    pub deadline_blocks: u64,
    /// About how many blocks such a job may have to wait behind others. Add it to the expiry.
    pub queue_blocks: u64,
    #[serde(with = "wire")]
    #[schema(value_type = named::Lane)]
    pub lane: Lane,
    /// Number of jobs that wait in that lane, at most the parameter `queue_jobs_max`.
    pub queued_jobs: u64,
    /// The priority fee with which such a job outbids all that wait; 0 if no job waits.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub priority_fee: Amount,
}
