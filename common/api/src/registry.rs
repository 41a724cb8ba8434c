//! The registry of models: leases, and the validators that hold their files.

use palisade_protocol::digest::{Digest, ValidatorId};
use palisade_protocol::units::{Amount, Height, TimeMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::{self, names, schema_tag};

schema_tag!(LeaseSchema = "palisade.lease/1");
schema_tag!(LeaseListSchema = "palisade.leases/1");

names! {
    /// Whether jobs can use a model. A registered model is `pending` until validators with more
    /// than half of the voting power store it, and is then `ready`.
    pub enum LeaseState {
        Unregistered = "unregistered",
        Pending = "pending",
        Ready = "ready",
    }
}

/// What the chain knows about a model, as the node reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Lease {
    #[schema(inline)]
    pub schema: LeaseSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub root: Digest,
    /// Height of the state that this document describes.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    /// Block time of that height.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub time_ms: TimeMs,
    pub state: LeaseState,
    /// Length of the file in bytes; null without a lease.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub size: Option<u64>,
    /// Block time at which the lease ends. An ended one is listed until the model's last job is decided.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub until_ms: Option<TimeMs>,
    /// The block time at which the lease is dropped without a refund, unless the model has become ready.
    /// Absent once it has been ready.
    #[serde(with = "wire", default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    pub ready_by_ms: Option<TimeMs>,
    /// The members of the validator set that have reported that they store the file.
    pub holders: Vec<Holder>,
    /// Voting power of those holders that have the memory for the model.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub held_power: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub total_power: Amount,
    /// Total size of all registered models, including this one. The rent rises with it.
    pub registry_bytes: u64,
    /// Size of the largest model that can become ready, because validators with more than half of
    /// the voting power have enough memory for it.
    pub loadable_bytes_max: u64,
    /// An estimate of how many bytes of the file each other validator has fetched, from what this node has
    /// sent. Only present while the lease is pending, and not in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fetched_bytes: Option<u64>,
}

/// A validator that stores a model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Holder {
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub validator: ValidatorId,
    pub moniker: String,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub power: Amount,
}

/// One page of the registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeaseList {
    #[schema(inline)]
    pub schema: LeaseListSchema,
    /// Total size of all registered models. Each counts as at least 16 MiB.
    pub registry_bytes: u64,
    pub registry_bytes_max: u64,
    /// In the order of their roots.
    pub leases: Vec<Lease>,
    /// Pass this as `after` to get the next page.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Hash>)]
    pub after: Option<Digest>,
}
