//! What an account has earned and lost as the operator of a validator.

use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::earnings;
use palisade_protocol::units::{Amount, Height, TimeMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::{self, names, schema_tag};

schema_tag!(EarningListSchema = "palisade.earnings/1");

/// A page of the earnings and slashes of an account, summed by day in UTC. Times are in milliseconds
/// since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EarningList {
    #[schema(inline)]
    pub schema: EarningListSchema,
    /// Oldest first.
    pub earnings: Vec<Earning>,
    /// To get the next page, pass this as `after`, and the last row's `day_ms` as `from_ms`. Null
    /// on the last page.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Hash>)]
    pub after: Option<Digest>,
    /// The start of the first day of which the node has all earnings; 0 if it has all since the genesis.
    /// Earlier days are not listed.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub complete_from_ms: TimeMs,
    /// The time of the newest block that is counted. The sums of its day may still grow.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub complete_through_ms: TimeMs,
}

/// The sum of one kind of payment or loss within a day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Earning {
    /// The start of the day in UTC, in milliseconds since 1970.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub day_ms: TimeMs,
    /// The first block that has added to the sum.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub first_height: Height,
    /// The last block that has added to the sum.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub last_height: Height,
    pub kind: EarningKind,
    /// For a compensation, the validator that was slashed.
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub validator: ValidatorId,
    /// The validator's operator. For a compensation, the account that received it.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub owner: Address,
    /// Differs from `owner` if the validator has a payout address.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub paid_to: Address,
    /// For a slash, the amount that was lost.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub amount: Amount,
}

names! {
    /// `seats` are the fees for running jobs, and `blocks` the rewards for building blocks. A
    /// `compensation` is a part of another validator's slash.
    pub enum EarningKind {
        Seats = "seats",
        Blocks = "blocks",
        Compensation = "compensation",
        Slash = "slash",
    }
}

impl From<earnings::EarningKind> for EarningKind {
    fn from(kind: earnings::EarningKind) -> Self {
        match kind {
            earnings::EarningKind::Seats => Self::Seats,
            earnings::EarningKind::Blocks => Self::Blocks,
            earnings::EarningKind::Compensation => Self::Compensation,
            earnings::EarningKind::Slash => Self::Slash,
        }
    }
}
