//! Jobs: their status, seats, payments and events, and the estimate of their price.

mod status;

use palisade_protocol::attestation;
use palisade_protocol::digest::{Address, Digest, JobId, ValidatorId};
use palisade_protocol::job::{DeclineReason, Outcome};
use palisade_protocol::names::ListingName;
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
    /// How far a validator is with its run of a job. `missed`: it did not answer in time, or could
    /// not show that it ran the model. `dropped`: it was removed from the validators by a vote.
    /// `overdue`: it was late when the job became final, and has not reported since. `released`:
    /// its answer is no longer needed.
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

names! {
    /// The share of a job's `total_stake` that an answer must exceed. Where only members validate,
    /// it is `two_thirds`. On an open chain it is a `third`, or `half` for a contested job as long as
    /// further validators can be called.
    pub enum Threshold {
        Third = "third",
        Half = "half",
        TwoThirds = "two_thirds",
    }
}

impl From<attestation::Threshold> for Threshold {
    fn from(threshold: attestation::Threshold) -> Self {
        match threshold {
            attestation::Threshold::Third => Self::Third,
            attestation::Threshold::Half => Self::Half,
            attestation::Threshold::TwoThirds => Self::TwoThirds,
        }
    }
}

impl From<Threshold> for attestation::Threshold {
    fn from(threshold: Threshold) -> Self {
        match threshold {
            Threshold::Third => Self::Third,
            Threshold::Half => Self::Half,
            Threshold::TwoThirds => Self::TwoThirds,
        }
    }
}

impl Threshold {
    /// The share in words, as in "more than two thirds".
    #[must_use]
    pub fn in_words(self) -> &'static str {
        attestation::Threshold::from(self).in_words()
    }
}

/// The result of a run. Two answers agree only if all their fields are equal.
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
    /// Hash of the run's trace, with which a validator shows that it ran the model itself.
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
    /// Whether attestations have differed. Further validators are then called.
    pub contested: bool,
    pub threshold: Threshold,
    /// Stake that has attested the final answer or, until there is one, the leading answer.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub attested_stake: Amount,
    /// Total stake of the validator set when the job started, or 0 if it has not started.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub total_stake: Amount,
    /// The id of the engine that runs the model. 2 is ONNX.
    pub engine: u16,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub model_root: Digest,
    /// The listing by which the job has named its model; null if it has given only the root.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::ListingName>)]
    pub listing: Option<ListingName>,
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
    /// The model-loading fee that each validator is paid, in fuel. It is 0 if a recent job has
    /// already paid for loading the model.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub load_fuel: Fuel,
    /// The part of `locked` that pays for an earlier place in the queue. It is refunded only if
    /// another job pushes this one out of a full queue.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub priority_fee: Amount,
    /// What the job costs its client, without the fee of the transaction: `locked` minus `refunded`.
    /// Null while it is queued or running.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Amount>)]
    pub cost: Option<Amount>,
    /// The job's maximum price, which was locked in escrow when it was submitted.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub locked: Amount,
    /// The part of `locked` that was paid to validators.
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
    /// The time of the block that included the job, in milliseconds since 1970.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub inclusion_time_ms: TimeMs,
    /// The job expires if it is still queued after this height, unless validators are already being
    /// kept free for it.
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
    /// The validators that were assigned to the job, in the order of assignment.
    pub seats: Vec<Seat>,
}

impl Job {
    /// The sides of a disagreement: the seats that have attested, in one group for each answer. It is
    /// empty unless the job was contested and has ended for lack of attestations.
    #[must_use]
    pub fn disagreement(&self) -> Vec<Vec<&Seat>> {
        let mut sides: Vec<Vec<&Seat>> = Vec::new();
        if !self.contested || self.reason != Some(FailureReason::NotAttested) {
            return sides;
        }
        for seat in self.seats.iter().filter(|seat| seat.answer.is_some()) {
            match sides.iter_mut().find(|side| side.iter().any(|it| it.answer == seat.answer)) {
                Some(side) => side.push(seat),
                None => sides.push(vec![seat]),
            }
        }
        sides
    }
}

/// One validator's assignment to run a job.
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
    /// Whether the validator was assigned when the job started. The client pays only for that many
    /// validators. Replacements share what the original ones did not earn.
    pub first_call: bool,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub called_height: Height,
    /// The last height at which the validator can attest its answer.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub deadline: Height,
    pub state: SeatState,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub attested_height: Option<Height>,
    /// The answer that the validator has attested, if any.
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
    /// Pass this as `after` to get the next page. Null on the last page.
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
    /// The job's fuel limit, at most the parameter `job_fuel_max`. It is rounded up to a multiple
    /// of 100000.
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
    /// The most that such a job can pay to one validator.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub seat_price: Amount,
    /// The lowest maximum price with which the chain accepts such a job now, without a priority
    /// fee. What the job does not use is refunded.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub max_price: Amount,
    /// How many blocks a validator gets to run the job, if it has no other work.
    pub deadline_blocks: u64,
    /// About how many blocks such a job may have to wait behind others. Add it to the expiry.
    pub queue_blocks: u64,
    #[serde(with = "wire")]
    #[schema(value_type = named::Lane)]
    pub lane: Lane,
    /// Number of jobs that wait in the job's lane, at most the parameter `queue_jobs_max`.
    pub queued_jobs: u64,
    /// The priority fee needed to outbid all waiting jobs, or 0 if none is waiting.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub priority_fee: Amount,
}
