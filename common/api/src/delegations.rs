//! The stake that accounts have in validators.

use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::units::{Amount, Shares};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::validators::Unbonding;
use crate::wire::{self, schema_tag};

/// The stake of one account in one validator. An operator's own bond is a delegation too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Delegation {
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub validator: ValidatorId,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub delegator: Address,
    /// Its bonded shares as a decimal number, which `unbond` takes.
    #[serde(with = "wire")]
    #[schema(value_type = String)]
    pub shares: Shares,
    /// The value of these shares, before any pending slash is deducted.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub stake: Amount,
    /// The rewards that the account can claim now.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub rewards: Amount,
    pub unbonding: Vec<Unbonding>,
}

schema_tag!(DelegationListSchema = "palisade.delegations/1");

/// The delegations of an account, or a page of those to a validator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DelegationList {
    #[schema(inline)]
    pub schema: DelegationListSchema,
    pub delegations: Vec<Delegation>,
    /// Pass this as `after` to get the next page.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Address>)]
    pub after: Option<Address>,
}
