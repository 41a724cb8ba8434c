//! What an account has earned and lost as an operator or a delegator.

use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::earnings;
use palisade_protocol::units::{Amount, Height, TimeMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::txs::Heights;
use crate::wire::{self, names, schema_tag};

schema_tag!(EarningListSchema = "palisade.earnings/1");

/// A page of the earnings and slashes of an account. A block is never divided between two pages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EarningList {
    #[schema(inline)]
    pub schema: EarningListSchema,
    /// Oldest first.
    pub earnings: Vec<Earning>,
    /// The value of `from` for the next page.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub next: Option<Height>,
    pub covers: Heights,
}

/// The sum of one kind of payment or loss within a block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Earning {
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    /// Time of the block, in milliseconds since 1970.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub time_ms: TimeMs,
    pub kind: EarningKind,
    /// For a compensation, the validator that was slashed.
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub validator: ValidatorId,
    /// The operator or delegator. For a compensation, the account that received it.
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
    /// `rewards` of bonded stake count when they are claimed. A `compensation` is a part of another
    /// validator's slash.
    pub enum EarningKind {
        Seats = "seats",
        Commission = "commission",
        Rewards = "rewards",
        Compensation = "compensation",
        Slash = "slash",
    }
}

impl From<earnings::EarningKind> for EarningKind {
    fn from(kind: earnings::EarningKind) -> Self {
        match kind {
            earnings::EarningKind::Seats => Self::Seats,
            earnings::EarningKind::Commission => Self::Commission,
            earnings::EarningKind::Rewards => Self::Rewards,
            earnings::EarningKind::Compensation => Self::Compensation,
            earnings::EarningKind::Slash => Self::Slash,
        }
    }
}
