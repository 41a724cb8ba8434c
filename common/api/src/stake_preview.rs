//! The effect that a staking transaction would have, which clients ask for before they sign it.

use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::{Amount, Height};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::validators::ValidatorState;
use crate::wire::{self, names, schema_tag};

/// A staking transaction without its signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StakePreviewRequest {
    /// The account that would sign it.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub sender: Address,
    /// Kind and fields of a `bond`, `unbond` or `register_validator`, encoded as in a transaction.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub body: TxBody,
    /// The `since` of the previous response, when asking again.
    #[serde(default, with = "wire")]
    #[schema(value_type = Option<u64>)]
    pub since: Option<Height>,
}

names! {
    /// Whether the validators that are online would still have more than two thirds of the voting power.
    /// While it is `undecided`, the node is waiting for their votes: ask again with `since`.
    pub enum Quorum {
        Kept = "kept",
        Lost = "lost",
        Undecided = "undecided",
    }
}

schema_tag!(StakePreviewSchema = "palisade.stake-preview/1");

/// The validator set after a transaction, once the validator's node has activated any new stake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StakePreview {
    #[schema(inline)]
    pub schema: StakePreviewSchema,
    /// The validator whose stake changes.
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub validator: ValidatorId,
    /// Its state afterwards. Its stake earns rewards only if that is `active`.
    pub state: ValidatorState,
    /// Its voting power afterwards.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub power: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub total_power: Amount,
    pub quorum: Quorum,
    /// A validator counts as online once the node has seen its vote at this height or a later one.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub since: Height,
    /// The validators that would rise to a third of the power or more, so that each alone can stop the chain.
    #[serde(with = "wire")]
    #[schema(value_type = Vec<wire::ValidatorId>)]
    pub above_a_third: Vec<ValidatorId>,
    /// What the sender should know before it signs, in sentences.
    pub warnings: Vec<String>,
}
