//! Committed blocks and their commit certificates.

use palisade_protocol::digest::{BlockId, Digest, TxId, ValidatorId};
use palisade_protocol::history::Checkpoint;
use palisade_protocol::keys::{PublicKey, Signature};
use palisade_protocol::units::{Height, Round, TimeMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::{self, schema_tag};

schema_tag!(BlockSchema = "palisade.block/1");

/// A committed block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Block {
    #[schema(inline)]
    pub schema: BlockSchema,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub id: BlockId,
    /// Id of the previous block; the chain id at height 1.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub parent: Digest,
    /// Root of the state after the previous block.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub state_root: Digest,
    /// The checkpoint that ends with the previous block.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Checkpoint)]
    pub history: Checkpoint,
    /// Unix time in milliseconds.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub time_ms: TimeMs,
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub builder: ValidatorId,
    /// Round of consensus that committed it.
    #[serde(with = "wire")]
    #[schema(value_type = u32)]
    pub round: Round,
    /// Ids of its transactions.
    #[serde(with = "wire")]
    #[schema(value_type = Vec<wire::Hash>)]
    pub txs: Vec<TxId>,
    /// Validators whose signatures this node has; others may have signed, too.
    #[serde(with = "wire")]
    #[schema(value_type = Vec<wire::ValidatorId>)]
    pub signers: Vec<ValidatorId>,
}

schema_tag!(BlockListSchema = "palisade.blocks/1");

/// A page of blocks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlockList {
    #[schema(inline)]
    pub schema: BlockListSchema,
    /// Newest first.
    pub blocks: Vec<Block>,
}

schema_tag!(CertificateSchema = "palisade.certificate/1");

/// The precommit signatures that committed a block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Certificate {
    #[schema(inline)]
    pub schema: CertificateSchema,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    #[serde(with = "wire")]
    #[schema(value_type = u32)]
    pub round: Round,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub block: BlockId,
    pub signatures: Vec<CertificateSignature>,
}

/// One precommit of a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CertificateSignature {
    /// Consensus key of a validator.
    #[serde(with = "wire")]
    #[schema(value_type = wire::PublicKey)]
    pub signer: PublicKey,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Signature)]
    pub signature: Signature,
}
