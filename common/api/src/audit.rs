//! A node's audit log: its records, its checkpoints, and proofs of inclusion.

use palisade_protocol::digest::{Digest, ValidatorId};
use palisade_protocol::units::{Height, TimeMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::{self, schema_tag};

schema_tag!(AuditCheckpointSchema = "palisade.audit-checkpoint/1");
schema_tag!(AuditAnchorsSchema = "palisade.audit-anchors/1");
schema_tag!(AuditRecordsSchema = "palisade.audit-records/1");
schema_tag!(AuditProofSchema = "palisade.audit-proof/1");

/// The size and Merkle root of a node's audit log on disk. Its validator publishes these on the
/// chain as the next anchor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditCheckpoint {
    #[schema(inline)]
    pub schema: AuditCheckpointSchema,
    pub records: u64,
    /// Root of their Merkle tree.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub root: Digest,
    /// How often the log has lost records that were anchored on the chain, including a loss that
    /// the node has not reported yet.
    pub gaps: u32,
}

/// The newest anchors of all validators that have published one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditAnchors {
    #[schema(inline)]
    pub schema: AuditAnchorsSchema,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    pub anchors: Vec<AuditAnchor>,
}

/// What the chain knows about the audit log of a validator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditAnchor {
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub validator: ValidatorId,
    /// Peer id of the key that signs the checkpoints.
    pub peer_id: String,
    /// Number of records that the anchor covers.
    pub records: u64,
    /// Root of their Merkle tree.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub root: Digest,
    /// How often the log lacked records that had been anchored. It never decreases.
    pub gaps: u32,
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub last_gap: Option<AuditGap>,
}

/// An anchor whose records the log no longer had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditGap {
    /// The block that replaced the anchor.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    /// Number of records that the anchor covered.
    pub records: u64,
    /// Root of their Merkle tree.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub root: Digest,
}

/// A record of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditRecord {
    /// Number of the record in the log, from 0.
    pub index: u64,
    /// Unix time in milliseconds.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub time_ms: TimeMs,
    /// The part of the node that acted, or the account of an operator.
    pub actor: String,
    pub action: String,
    pub subject: String,
    /// SHA-256 of the details, which are not in the log; zeroes if there are none.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub body_hash: Digest,
    /// The `hash` of the previous record. For the first record it is the chain id.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub prev_hash: Digest,
    /// Hash of the record as a leaf of the log's Merkle tree (RFC 6962).
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub hash: Digest,
}

/// One page of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditRecords {
    #[schema(inline)]
    pub schema: AuditRecordsSchema,
    /// Oldest first.
    pub records: Vec<AuditRecord>,
    /// Pass this as `after` to get the next page.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub after: Option<u64>,
}

/// Proof that the audit log has a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditProof {
    #[schema(inline)]
    pub schema: AuditProofSchema,
    pub record: AuditRecord,
    /// The record as it is in the log. SHA-256 of a zero byte and these bytes is its `hash`.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub leaf: Vec<u8>,
    /// Siblings on the way to the root, the lowest first (RFC 9162, section 2.1.3.2).
    #[serde(with = "wire")]
    #[schema(value_type = Vec<wire::Hash>)]
    pub path: Vec<Digest>,
    /// The first checkpoint that covers the record, in the format C2SP tlog-checkpoint: its second
    /// line is the size of the tree, its third the root in base64, and it is signed with the node's
    /// peer key.
    pub checkpoint: String,
}
