//! Transactions: their submission, simulation and status.

use palisade_protocol::digest::{JobId, TxId};
use palisade_protocol::units::Height;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::ErrorCode;
use crate::events::EventFields;
use crate::wire::{self, names, schema_tag};

schema_tag!(TransactionIdSchema = "palisade.tx-submit/1");

/// A transaction that a node has accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TransactionId {
    #[schema(inline)]
    pub schema: TransactionIdSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub id: TxId,
}

schema_tag!(TransactionSchema = "palisade.tx/1");

/// What a node knows about a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Transaction {
    #[schema(inline)]
    pub schema: TransactionSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub id: TxId,
    pub status: TransactionStatus,
    /// Height of its block.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub height: Option<Height>,
    /// Its place in the block, from 0.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub index: Option<u32>,
    /// Set once it is included.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub result: Option<TransactionResult>,
    /// The job that it opens, if it submits one and does not fail.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Hash>)]
    pub job: Option<JobId>,
    /// If the status is `unknown`, the range of blocks in which the node says that it did not find
    /// the transaction. It may still be in another block.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub covers: Option<Heights>,
}

/// The range of blocks that the node has searched. It may have pruned earlier ones. The range is
/// empty if `from` is above `through`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Heights {
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub from: Height,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub through: Height,
}

impl std::fmt::Display for Heights {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.from <= self.through {
            true => write!(f, "heights {} to {}", self.from, self.through),
            false => f.write_str("no heights"),
        }
    }
}

names! {
    /// `unknown`: neither in this node's mempool nor in the blocks that it covers. It may be in an older
    /// block, or wait at another node.
    pub enum TransactionStatus {
        Included = "included",
        Pending = "pending",
        Unknown = "unknown",
    }
}

/// The result of an included transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "ResultMembers", into = "ResultMembers")]
pub enum TransactionResult {
    Applied,
    /// It has paid its fee and had no other effect.
    Failed {
        code: ErrorCode,
        /// The rule that it broke.
        detail: String,
    },
}

/// The result of an included transaction.
#[derive(Serialize, Deserialize, ToSchema)]
struct ResultMembers {
    /// If false, it has paid its fee and had no other effect.
    applied: bool,
    /// Error code, if it was not applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, required = false)]
    code: Option<ErrorCode>,
    /// The rule that it broke, if it was not applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    detail: Option<String>,
}

impl From<TransactionResult> for ResultMembers {
    fn from(result: TransactionResult) -> Self {
        match result {
            TransactionResult::Applied => Self { applied: true, code: None, detail: None },
            TransactionResult::Failed { code, detail } => {
                Self { applied: false, code: Some(code), detail: Some(detail) }
            }
        }
    }
}

impl TryFrom<ResultMembers> for TransactionResult {
    type Error = &'static str;

    fn try_from(members: ResultMembers) -> Result<Self, Self::Error> {
        match (members.applied, members.code, members.detail) {
            (true, None, None) => Ok(Self::Applied),
            (false, Some(code), Some(detail)) => Ok(Self::Failed { code, detail }),
            _ => Err("a result has `code` and `detail` if and only if it is not applied"),
        }
    }
}

impl utoipa::PartialSchema for TransactionResult {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
        ResultMembers::schema()
    }
}

impl ToSchema for TransactionResult {}

schema_tag!(SimulationSchema = "palisade.tx-simulate/1");

/// The events that a transaction would cause now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Simulation {
    #[schema(inline)]
    pub schema: SimulationSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub id: TxId,
    pub events: Vec<EventFields>,
}
