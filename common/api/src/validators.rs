//! Validators: their stake, state and keys, and their upcoming work.

use palisade_protocol::digest::{Address, Digest, JobId, ValidatorId};
use palisade_protocol::events;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::names::MemberName;
use palisade_protocol::tx::UnavailableReason;
use palisade_protocol::units::{Amount, Fuel, Height, TimeMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::evidence::Offence;
use crate::jobs::SeatState;
use crate::printable;
use crate::wire::{self, names, schema_tag};

/// A registered validator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Validator {
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub id: ValidatorId,
    /// A name that its operator has chosen. It is neither unique nor verified.
    pub moniker: String,
    /// The member that runs it, or did. A vote or the genesis has confirmed this name.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::MemberName>)]
    pub member: Option<MemberName>,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub operator: Address,
    /// The account that receives its earnings.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub payout: Address,
    pub state: ValidatorState,
    pub detail: ValidatorStateDetail,
    /// Its operator's bond, without what is unbonding.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub stake: Amount,
    /// The part of `eligible_stake` that the validator's node has activated.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub active_stake: Amount,
    /// The voting power that it can activate. On an open chain that is `stake`, or zero below half of
    /// the minimum bond. Where only members validate, it is the minimum bond, whatever `stake` is.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub eligible_stake: Amount,
    /// Its voting power in the newest validator set, which is in force within two blocks:
    /// `active_stake` if it is in that set, and otherwise zero.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub power: Amount,
    /// On a members' chain, its progress in fetching the models while it is not active yet.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub joining: Option<Joining>,
    pub earnings: Earnings,
    /// For how many more seconds it gets no turn to propose, because it has missed one; zero if it
    /// takes its turns. It can vote and run jobs meanwhile.
    pub passed_over_seconds: u64,
    /// If it is jailed for downtime, the first height at which its node can end that.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub jailed_until: Option<Height>,
    pub availability: Availability,
    /// Slashes that have not been executed yet. While there are any, the validator is called for
    /// jobs after the other available ones.
    pub held_slashes: Vec<HeldSlash>,
    /// Height from which its stake can be activated.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub active_from: Height,
    /// The capacity that its node has declared, from 1 to 256 hosts. A node without workers is one
    /// host.
    pub hosts: u16,
    /// The capacity that the chain uses when it assigns jobs: `hosts`, capped at the highest number
    /// that as much voting power declares as a result needs.
    pub counted_hosts: u16,
    /// Number of jobs that are assigned to the validator and still await its answer.
    pub open_seats: u32,
    /// The total work of its open seats, in fuel.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub open_work: Fuel,
    pub peer_id: String,
    #[serde(with = "wire")]
    #[schema(value_type = wire::PublicKey)]
    pub consensus_pk: PublicKey,
    #[serde(with = "wire")]
    #[schema(value_type = wire::PublicKey)]
    pub session_pk: PublicKey,
    /// The height at which new keys take effect, if a key rotation is pending.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub next_keys_from: Option<Height>,
    /// Number of its key rotations, including one that has not taken effect yet.
    pub rotations: u32,
    /// Height of its newest vote that this node has seen within the last 1,000 blocks.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub last_vote: Option<Height>,
}

impl Validator {
    /// Says whether it gets turns to propose, such as "proposes again in 12 min".
    #[must_use]
    pub fn describe_turns(&self) -> String {
        match self.passed_over_seconds {
            _ if self.power == Amount::ZERO => "does not propose".to_owned(),
            0 => "proposes in turn".to_owned(),
            seconds => format!("proposes again in {} min", seconds.div_ceil(60)),
        }
    }

    /// Its name for people, which is safe to print: that of its member, or else its moniker.
    ///
    /// A member's name has a dot, and many characters look like one. So a moniker that is more than a
    /// plain word is marked, at its start, which remains if the text is cut.
    #[must_use]
    pub fn label(&self) -> String {
        validator_label(self.member.as_ref(), &self.moniker)
    }
}

/// As [`Validator::label`], from a validator's member and moniker.
#[must_use]
pub fn validator_label(member: Option<&MemberName>, moniker: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    match member {
        Some(member) => member.to_string(),
        None if moniker.bytes().all(is_plain) => moniker.to_owned(),
        None => format!("moniker \"{}\"", printable(moniker)),
    }
}

/// The models that a new validator of a members' chain must hold before it becomes active: the ready
/// ones for which its host has the memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Joining {
    pub models_held: u64,
    pub models_needed: u64,
    /// Total size of the models that it has reported as held.
    pub bytes_held: u64,
    pub bytes_needed: u64,
    /// The roots of the models that would no longer be ready once it is active, because its host
    /// lacks the memory for them.
    #[serde(with = "wire")]
    #[schema(value_type = Vec<wire::Hash>)]
    pub models_stopped: Vec<Digest>,
}

/// All that a validator has ever earned.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Earnings {
    /// Fees for running jobs.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub seats: Amount,
    /// Rewards for building blocks.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub blocks: Amount,
}

names! {
    /// `candidate`: too little active stake to vote. `unbonding`: the validator has left.
    /// `tombstoned`: excluded for ever. `waiting`: the validator set is full of validators with more
    /// stake, so it has no voting power and earns nothing.
    pub enum ValidatorState {
        Candidate = "candidate",
        Waiting = "waiting",
        Active = "active",
        Jailed = "jailed",
        Tombstoned = "tombstoned",
        Unbonding = "unbonding",
    }
}

names! {
    /// The state in the ledger, which distinguishes two kinds of candidates.
    pub enum ValidatorStateDetail {
        Activating = "activating",
        BondTooLow = "bond_too_low",
        Waiting = "waiting",
        Active = "active",
        Jailed = "jailed",
        Tombstoned = "tombstoned",
        Gone = "gone",
    }
}

impl From<ValidatorStateDetail> for ValidatorState {
    /// A validator that is `gone` stays `unbonding` even after its stake is paid out.
    fn from(detail: ValidatorStateDetail) -> Self {
        use ValidatorStateDetail as Detail;
        match detail {
            Detail::Activating | Detail::BondTooLow => Self::Candidate,
            Detail::Waiting => Self::Waiting,
            Detail::Active => Self::Active,
            Detail::Jailed => Self::Jailed,
            Detail::Tombstoned => Self::Tombstoned,
            Detail::Gone => Self::Unbonding,
        }
    }
}

/// Whether the chain may start new jobs on a validator. This does not affect its voting power.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Availability {
    pub state: AvailabilityState,
}

names! {
    /// `available`, or the reason why not. The ledger sets `silent` from a missed seat until the validator's next report; the validator's node sets the others.
    pub enum AvailabilityState {
        Available = "available",
        Drained = "drained",
        SandboxFailed = "sandbox_failed",
        NotConforming = "not_conforming",
        DiskShort = "disk_short",
        NoWorkers = "no_workers",
        Silent = "silent",
    }
}

impl From<events::Availability> for Availability {
    fn from(availability: events::Availability) -> Self {
        use AvailabilityState as State;
        let state = match availability {
            events::Availability::Available => State::Available,
            events::Availability::Silent => State::Silent,
            events::Availability::Unavailable(reason) => match reason {
                UnavailableReason::Drained => State::Drained,
                UnavailableReason::SandboxFailed => State::SandboxFailed,
                UnavailableReason::NotConforming => State::NotConforming,
                UnavailableReason::DiskShort => State::DiskShort,
                UnavailableReason::NoWorkers => State::NoWorkers,
            },
        };
        Self { state }
    }
}

/// A slash that will be executed after a waiting period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HeldSlash {
    pub offence: Offence,
    /// The job whose final answer the validator has contradicted or copied.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Hash>)]
    pub job: Option<JobId>,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub amount: Amount,
    /// Height at which it is executed at the earliest.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub until: Height,
}

schema_tag!(ValidatorListSchema = "palisade.validators/1");

/// All registered validators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ValidatorList {
    #[schema(inline)]
    pub schema: ValidatorListSchema,
    pub validators: Vec<Validator>,
}

schema_tag!(ValidatorDetailsSchema = "palisade.validator/1");

/// A validator, with its stake that is unbonding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ValidatorDetails {
    #[schema(inline)]
    pub schema: ValidatorDetailsSchema,
    #[serde(flatten)]
    pub validator: Validator,
    pub unbonding: Vec<Unbonding>,
}

/// Stake that waits to be paid out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Unbonding {
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub amount: Amount,
    /// Height at which it is paid out at the earliest.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub matures: Height,
    /// Block time at which it is paid out at the earliest.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub matures_ms: TimeMs,
}

schema_tag!(DutiesSchema = "palisade.duties/1");

/// The voting power of a validator, its next proposals and its open seats.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Duties {
    #[schema(inline)]
    pub schema: DutiesSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub validator: ValidatorId,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    pub state: ValidatorState,
    /// Whether it is in the validator set of the next height.
    pub votes: bool,
    /// Its voting power at the next height, in upal.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub power: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub total_power: Amount,
    /// The upcoming heights at which it is the first to propose a block, as far as they are known.
    #[serde(with = "wire")]
    #[schema(value_type = Vec<u64>)]
    pub proposes: Vec<Height>,
    /// The unfinished jobs in which its node still has to act.
    pub seats: Vec<PendingSeat>,
}

/// A seat in which a validator's node still has to act.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PendingSeat {
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub job: JobId,
    pub state: SeatState,
    /// The last height for its attestation.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub deadline: Height,
}
