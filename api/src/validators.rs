//! Validators: their stake, state and keys, and their upcoming work.

use protocol::digest::{Address, JobId, ValidatorId};
use protocol::events;
use protocol::keys::PublicKey;
use protocol::units::{Amount, Height};
use protocol::vrf::VrfPublicKey;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::jobs::{JobState, Level};
use crate::wire::{self, names, schema_tag};

/// A registered validator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Validator {
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub id: ValidatorId,
    /// Display name.
    pub moniker: String,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub operator: Address,
    pub state: ValidatorState,
    pub detail: ValidatorStateDetail,
    /// All bonded stake.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub stake: Amount,
    /// The part of it that counts for votes and draws.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub active_stake: Amount,
    /// First height at which it can leave jail.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub jailed_until: Option<Height>,
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub jail_cause: Option<JailCause>,
    /// Seats missed among its last 20.
    pub misses: u32,
    /// Height from which its stake can be activated.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub active_from: Height,
    /// Stake locked by seats in committees.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub seat_locked: Amount,
    pub peer_id: String,
    #[serde(with = "wire")]
    #[schema(value_type = wire::PublicKey)]
    pub consensus_pk: PublicKey,
    #[serde(with = "wire")]
    #[schema(value_type = wire::PublicKey)]
    pub session_pk: PublicKey,
    /// Key on edwards25519, 32 bytes.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub vrf_pk: VrfPublicKey,
    /// Height from which on new keys replace these, if a rotation was sent.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub next_keys_from: Option<Height>,
}

names! {
    /// `candidate`: too little active stake to vote. `unbonding`: the validator has left.
    /// `tombstoned`: excluded for ever.
    pub enum ValidatorState {
        Candidate = "candidate",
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
            Detail::Active => Self::Active,
            Detail::Jailed => Self::Jailed,
            Detail::Tombstoned => Self::Tombstoned,
            Detail::Gone => Self::Unbonding,
        }
    }
}

names! {
    /// The reason for which a validator is jailed.
    pub enum JailCause {
        WrongResult = "wrong_result",
        Absence = "absence",
    }
}

impl From<events::JailCause> for JailCause {
    fn from(cause: events::JailCause) -> Self {
        match cause {
            events::JailCause::WrongResult => Self::WrongResult,
            events::JailCause::Absence => Self::Absence,
        }
    }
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
    /// Next heights whose first proposer it is, as far as they are known.
    #[serde(with = "wire")]
    #[schema(value_type = Vec<u64>)]
    pub proposes: Vec<Height>,
    /// Its seats in jobs that have not ended.
    pub seats: Vec<OpenSeat>,
}

/// A seat in a job that has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OpenSeat {
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub job: JobId,
    /// Number of the job's committee, from 0.
    pub attempt: u32,
    pub seat: u16,
    pub level: Level,
    pub phase: JobState,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub bond: Amount,
    /// The message that the seat still has to send in this phase.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub due: Option<SeatMessage>,
    /// Last height for that message.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub by_height: Option<Height>,
}

names! {
    /// A message that a seat owes.
    pub enum SeatMessage {
        Commit = "commit",
        Reveal = "reveal",
    }
}
