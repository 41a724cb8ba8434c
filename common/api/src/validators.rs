//! Validators: their stake, state and keys, and their upcoming work.

use palisade_protocol::digest::{Address, JobId, ValidatorId};
use palisade_protocol::events::{self, JailReason};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::names::MemberName;
use palisade_protocol::tx::UnavailableReason;
use palisade_protocol::units::{Amount, Fuel, Height, TimeMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::evidence::Offence;
use crate::governance::Deadline;
use crate::jobs::SeatState;
use crate::wire::{self, names, schema_tag};
use crate::{named, printable};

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
    /// All bonded stake, of its operator and its delegators.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub stake: Amount,
    /// The part of `stake` that the validator's node has activated.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub active_stake: Amount,
    /// The part of `stake` that can be activated: up to `delegation_ratio_max` times `self_bond`.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub eligible_stake: Amount,
    /// The part of `stake` that belongs to the operator.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub self_bond: Amount,
    /// Its voting power in the newest validator set, which is in force within two blocks:
    /// `active_stake` if it is in that set, and otherwise zero.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub power: Amount,
    /// The most that delegators can together bond to it, if its operator has set a limit.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Amount>)]
    pub delegation_limit: Option<Amount>,
    /// Number of accounts with stake in it, the operator included.
    pub delegations: u64,
    /// The operator's part of the rewards of blocks, in basis points.
    pub commission_bps: u16,
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub commission_increase: Option<CommissionIncrease>,
    pub earnings: Earnings,
    /// Turns to propose that it has missed among its last 20.
    pub missed_turns: u32,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<named::JailReason>)]
    pub jailed_for: Option<JailReason>,
    /// First height at which it can leave jail.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub jailed_until: Option<Height>,
    pub availability: Availability,
    /// Slashes that have not been executed yet. While there are any, the validator gets no jobs.
    pub held_slashes: Vec<HeldSlash>,
    /// Height from which its stake can be activated.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub active_from: Height,
    /// The capacity that its node has declared, from 1 to 256 hosts. A node without workers is one
    /// host.
    pub hosts: u16,
    /// The capacity that the chain uses when it assigns jobs: `hosts`, capped at the highest number
    /// that more than a third of the voting power declares.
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
    /// Its name for people, which is safe to print: that of its member, or else its moniker.
    ///
    /// A member's name has a dot, and many characters look like one. So a moniker that is more than a
    /// plain word is marked, at its start, which remains if the text is cut.
    #[must_use]
    pub fn label(&self) -> String {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        match &self.member {
            Some(member) => member.to_string(),
            None if self.moniker.bytes().all(is_plain) => self.moniker.clone(),
            None => format!("moniker \"{}\"", printable(&self.moniker)),
        }
    }
}

/// A higher commission that does not apply yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CommissionIncrease {
    pub rate_bps: u16,
    pub from: Deadline,
}

/// All that a validator has ever earned.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Earnings {
    /// Fees for running jobs, which go to the operator.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub seats: Amount,
    /// The operator's commission on block rewards.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub commission: Amount,
    /// Block rewards that are shared among all who have bonded stake.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub shared: Amount,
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
        BelowMinBond = "below_min_bond",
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
            Detail::Activating | Detail::BelowMinBond => Self::Candidate,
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

/// A slash that will be executed after a waiting period. For a wrong result it is taken from the
/// operator's own stake, and for double signing from the delegators' stake too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HeldSlash {
    pub offence: Offence,
    /// The job whose final answer the validator has contradicted.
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

/// A validator, with its operator's stake that is unbonding.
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
