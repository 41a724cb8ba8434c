//! What a node supplies so that a client need not trust it: statements, light blocks, paths in the
//! chain's [history](palisade_protocol::history), and proofs of the state.
//!
//! Reading these types only decodes them. The client verifies them against its
//! [trusted header](palisade_protocol::light_client::TrustedHeader) or a checkpoint.

use palisade_protocol::digest::Digest;
use palisade_protocol::history::{HistoryPath, StatementPath};
use palisade_protocol::light_client::{CheckpointBlock, LightBlock};
use palisade_protocol::statement::Statement;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::phases::Phases;
use crate::wire::{self, schema_tag};

schema_tag!(CertifiedStatementSchema = "palisade.statement/1");

/// How a job ended, with the signed header that proves it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CertifiedStatement {
    #[schema(inline)]
    pub schema: CertifiedStatementSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub statement: Statement,
    /// The Merkle path from the statement to the checkpoint that ends with its block.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub path: StatementPath,
    /// The block that decided the job, or the next one if that header cannot prove its own results.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub light_block: LightBlock,
    /// Where the job's time went. This is not covered by the proof, and is null once the job has
    /// been removed from the chain's state.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub phases: Option<Phases>,
}

schema_tag!(LightBlockSchema = "palisade.light-block/1");

/// A header with its commit certificate and the validator set of the next height.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LightBlockResponse {
    #[schema(inline)]
    pub schema: LightBlockSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub light_block: LightBlock,
}

schema_tag!(HistoryPathSchema = "palisade.history-path/1");

/// The inclusion path of a block in the history (RFC 9162, section 2.1.3).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HistoryPathResponse {
    #[schema(inline)]
    pub schema: HistoryPathSchema,
    /// Index of the block's leaf, from 0.
    pub index: u64,
    /// Size of the checkpoint to which the path leads.
    pub size: u64,
    /// Hash of the leaf.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub leaf: Digest,
    /// The sibling hashes on the path, from the leaf upwards.
    #[serde(with = "wire")]
    #[schema(value_type = Vec<wire::Hash>)]
    pub siblings: Vec<Digest>,
}

impl From<HistoryPath> for HistoryPathResponse {
    fn from(HistoryPath { index, size, leaf, siblings }: HistoryPath) -> Self {
        Self { schema: HistoryPathSchema, index, size, leaf, siblings }
    }
}

impl From<HistoryPathResponse> for HistoryPath {
    fn from(HistoryPathResponse { index, size, leaf, siblings, .. }: HistoryPathResponse) -> Self {
        Self { index, size, leaf, siblings }
    }
}

schema_tag!(CheckpointBlockSchema = "palisade.checkpoint-block/1");

/// The last block of a checkpoint, with the validator set of the next height.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CheckpointBlockResponse {
    #[schema(inline)]
    pub schema: CheckpointBlockSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub block: CheckpointBlock,
}

schema_tag!(StateProofSchema = "palisade.state-proof/1");

/// A record of the state before the node's newest block, whose header has the root of that state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StateProof {
    #[schema(inline)]
    pub schema: StateProofSchema,
    /// The encoded record. Null if it does not exist, in which case the path proves its absence.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Hex>)]
    pub record: Option<Vec<u8>>,
    /// The Merkle path from the record to the `state_root` in the light block's header.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub path: Vec<u8>,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub light_block: LightBlock,
}
