//! Jobs: their state, seats, payments and events, and the estimate of their price.

use protocol::digest::{Address, Digest, JobId, ValidatorId};
use protocol::job::{DeclineReason, Outcome};
use protocol::units::{Amount, Fuel, Height};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::events::Event;
use crate::named;
use crate::wire::{self, names, schema_tag};

schema_tag!(JobSchema = "palisade.job/1");
schema_tag!(JobListSchema = "palisade.jobs/1");
schema_tag!(JobEventsSchema = "palisade.job-events/1");
schema_tag!(JobPriceSchema = "palisade.job-price/1");

names! {
    /// The last six are final. Only `settled` and `resolved` jobs have a result.
    pub enum JobState {
        Queued = "queued",
        Commit = "commit",
        Reveal = "reveal",
        Disputed = "disputed",
        WholeSetCommit = "whole_set_commit",
        WholeSetReveal = "whole_set_reveal",
        Settled = "settled",
        Resolved = "resolved",
        Ambiguous = "ambiguous",
        Cancelled = "cancelled",
        Expired = "expired",
        Failed = "failed",
    }
}

impl JobState {
    /// Whether the job has ended.
    #[must_use]
    pub const fn is_end(self) -> bool {
        self.has_result()
            || matches!(self, Self::Ambiguous | Self::Cancelled | Self::Expired | Self::Failed)
    }

    /// Whether the job has ended with an agreed result.
    #[must_use]
    pub const fn has_result(self) -> bool {
        matches!(self, Self::Settled | Self::Resolved)
    }
}

names! {
    /// Who decides on the result: the committee, or all validators after an escalation.
    pub enum Level {
        Committee = "committee",
        WholeSet = "whole_set",
    }
}

impl From<protocol::events::Level> for Level {
    fn from(level: protocol::events::Level) -> Self {
        match level {
            protocol::events::Level::Committee => Self::Committee,
            protocol::events::Level::WholeSet => Self::WholeSet,
        }
    }
}

names! {
    /// Why a seat has no result: `no_show`, `input_unavailable`, or the reason that its host gave.
    pub enum SeatFailure {
        NoShow = "no_show",
        InputUnavailable = "input_unavailable",
        HostTimeout = "host_timeout",
        OutOfMemory = "out_of_memory",
        SandboxKilled = "sandbox_killed",
        EnginePanic = "engine_panic",
        NotConforming = "not_conforming",
        UnsupportedCpu = "cpu_floor",
        Unavailable = "unavailable",
    }
}

impl From<DeclineReason> for SeatFailure {
    fn from(reason: DeclineReason) -> Self {
        match reason {
            DeclineReason::HostTimeout => Self::HostTimeout,
            DeclineReason::OutOfMemory => Self::OutOfMemory,
            DeclineReason::SandboxKilled => Self::SandboxKilled,
            DeclineReason::EnginePanic => Self::EnginePanic,
            DeclineReason::NotConforming => Self::NotConforming,
            DeclineReason::UnsupportedCpu => Self::UnsupportedCpu,
            DeclineReason::Unavailable => Self::Unavailable,
        }
    }
}

/// A job with its seats and payments, as the node reports it. Only a receipt proves a result.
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
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub payer: Address,
    pub state: JobState,
    /// What the job waits for, or why it ended without a result. For `failed` jobs a code:
    /// `no_quorum`, `declined`, `input_unavailable` or `cohort_frozen`.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub reason: Option<String>,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<named::Outcome>)]
    pub outcome: Option<Outcome>,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Hash>)]
    pub result_root: Option<Digest>,
    /// Fuel that the run used.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub fuel: Option<Fuel>,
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
    /// Number of seats of the committee.
    pub k: u16,
    /// The job's `max price`, locked at its submission.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub locked: Amount,
    /// Paid to seats out of what was locked.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub paid: Amount,
    /// Paid to seats of an escalation out of slashed stake, in addition to what was locked.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub paid_from_slashes: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub refunded: Amount,
    /// Paid to the fee pool.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub fee: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub burned: Amount,
    /// Paid to the payer out of slashed stake, in addition to what was locked.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub compensated: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub inclusion_height: Height,
    /// Height at which the current phase ends, or a waiting job is looked at again; of an ended
    /// job, the height of its end.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub deadline: Height,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub end_height: Option<Height>,
    pub seats: Vec<Seat>,
}

/// The task of one validator to run a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Seat {
    /// Number of the seat in the job, from 0.
    pub seat: u16,
    pub level: Level,
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub validator: ValidatorId,
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub moniker: Option<String>,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub commit_height: Option<Height>,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub reveal_height: Option<Height>,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Hash>)]
    pub result_root: Option<Digest>,
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub declined: Option<SeatFailure>,
    /// What it was paid in all.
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
    /// At most the parameter `job_fuel_max`.
    #[serde(with = "wire")]
    #[schema(value_type = u64, minimum = 1)]
    pub fuel_limit: Fuel,
    /// Number of seats. The parameter `k` is the default and the minimum; the maximum is 64, or
    /// `validators_max` divided by `eligible_per_seat` if that is less.
    #[schema(minimum = 1, maximum = 64)]
    pub k: Option<u16>,
    /// Length of model and input together, at most `model_bytes_max` and `input_bytes_max`. It
    /// extends the commit window by the time to fetch them.
    #[serde(default)]
    #[schema(default = 0)]
    pub file_bytes: u64,
}

/// The price and the duration of a job with a given fuel limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobPrice {
    #[schema(inline)]
    pub schema: JobPriceSchema,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub fuel_limit: Fuel,
    pub k: u16,
    /// What each seat is paid if the run uses all of the fuel.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub seat_reward: Amount,
    /// The least `max price` that such a job needs.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub max_price: Amount,
    /// Length of the commit window in blocks.
    pub commit_blocks: u64,
    /// About how many blocks the jobs that have not ended keep the validators busy. Add it to the
    /// expiry.
    pub queue_blocks: u64,
}
