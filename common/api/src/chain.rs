//! The chain as a whole: its money supply and parameters, and the meaning of an error code.

use std::collections::BTreeMap;

use palisade_protocol::digest::{BlockId, ChainId, Digest};
use palisade_protocol::units::{Amount, Height};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::ErrorCode;
use crate::history::StateProof;
use crate::wire::{self, schema_tag};

schema_tag!(ChainSchema = "palisade.chain/1");

/// The newest block, and the distribution of the money supply after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Chain {
    #[schema(inline)]
    pub schema: ChainSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub chain_id: ChainId,
    pub chain_name: String,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub block_id: BlockId,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub state_root: Digest,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub genesis_supply: Amount,
    pub compartments: Compartments,
    /// Sum of all compartments, which equals the supply at genesis.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub total: Amount,
}

/// The money supply, divided by where it is held. Burned money can never be spent again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Compartments {
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub balance: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub bonded: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub unbonding: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub escrow: Amount,
    /// Locked for the models in the registry.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub deposits: Amount,
    /// What proposals can grant to members. An open chain has none.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub treasury: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub reward_pool: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub burned: Amount,
}

impl Compartments {
    /// The amounts with their names in JSON.
    #[must_use]
    pub const fn entries(&self) -> [(&'static str, Amount); 8] {
        let Self { balance, bonded, unbonding, escrow, deposits, treasury, reward_pool, burned } =
            *self;
        [
            ("balance", balance),
            ("bonded", bonded),
            ("unbonding", unbonding),
            ("escrow", escrow),
            ("deposits", deposits),
            ("treasury", treasury),
            ("reward_pool", reward_pool),
            ("burned", burned),
        ]
    }
}

schema_tag!(ChainParamsSchema = "palisade.params/1");

/// The consensus parameters of a chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChainParams {
    #[schema(inline)]
    pub schema: ChainParamsSchema,
    /// Values by name, in blocks, milliseconds, bytes, fuel or upal.
    pub params: BTreeMap<String, u64>,
    /// Proves the parameters that proposals have set; all others are those of the genesis. Null
    /// until the node has committed a block since its start.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub proof: Option<StateProof>,
}

schema_tag!(ExplanationSchema = "palisade.explain/1");

/// What an error code means.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Explanation {
    #[schema(inline)]
    pub schema: ExplanationSchema,
    #[schema(value_type = String)]
    pub code: ErrorCode,
    pub title: String,
    /// What to do next, often a command.
    pub hint: String,
    /// HTTP status of responses with this error.
    pub status: u16,
    /// Exit code of a `palisade` command that fails with this error.
    pub exit_code: u8,
}
