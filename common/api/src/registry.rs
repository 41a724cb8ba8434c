//! The registry of models: their deposits, and the validators that hold their files.

use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::names::MemberName;
use palisade_protocol::units::{Amount, Height, TimeMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::{self, names, schema_tag};

/// Maximum length of [`RegistryEntry::deposits`]. Any number of accounts can have a deposit on a model.
pub const DEPOSITS_SHOWN_MAX: usize = 32;

schema_tag!(RegistryEntrySchema = "palisade.registry_entry/1");
schema_tag!(RegistrySchema = "palisade.registry/1");

names! {
    /// Whether jobs can use a model. A registered model is `pending` until enough validators store
    /// it, and is then `ready`. After its last deposit was removed, it is `removing` until its open
    /// jobs have ended.
    pub enum ModelState {
        Unregistered = "unregistered",
        Pending = "pending",
        Ready = "ready",
        Removing = "removing",
    }
}

/// What the chain knows about a model, as the node reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RegistryEntry {
    #[schema(inline)]
    pub schema: RegistryEntrySchema,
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
    pub state: ModelState,
    /// Length of the file in bytes; null if it is not registered.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub size: Option<u64>,
    /// The block time of its last job or deposit; null if it is not registered.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub used_ms: Option<TimeMs>,
    /// The block time at which it is dropped and its deposits return, unless it gets a job before.
    /// Null if it is listed, or not registered.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub dropped_at_ms: Option<TimeMs>,
    /// Whether a listing rests on one of its deposits, so that it is stored without a time limit.
    pub is_listed: bool,
    /// At most 32 of its deposits: those of members by name, and then those of accounts by address.
    pub deposits: Vec<Deposit>,
    /// The deposit that the request's `account` would remove: its own, or else that of its member.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub own_deposit: Option<Deposit>,
    /// The block time at which it is dropped and its deposits return, unless it has become ready.
    /// Absent once it has been ready. A listed model is not dropped.
    #[serde(with = "wire", default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    pub ready_by_ms: Option<TimeMs>,
    /// The members of the validator set that have reported that they store the file.
    pub holders: Vec<Holder>,
    /// Voting power of those holders that have the memory for the model.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub held_power: Amount,
    /// The least `held_power` with which a model is ready: more than half of `total_power` on an
    /// open chain, and more than two thirds where only members validate.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub needed_power: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub total_power: Amount,
    /// Size of the validator set. The fee of a push pays for a transfer to each validator.
    pub validators: usize,
    /// Total size of all registered models, including this one. Fee and deposit rise with it.
    pub registry_bytes: u64,
    /// Size of the largest model that can become ready, because validators with `needed_power`
    /// have enough memory for it.
    pub loadable_bytes_max: u64,
    /// An estimate of how many bytes of the file each other validator has fetched, from what this node has
    /// sent. Only present while the model is pending, and not in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fetched_bytes: Option<u64>,
    /// Only present while too few validators can run its jobs, and not in lists: a sentence that names
    /// the missing ones. The node then refuses such jobs with `job.no_validators`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_validators: Option<String>,
}

/// Money that keeps a model stored. It is returned whole when it is removed, or the model is dropped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Deposit {
    /// The member that owns it. Null if its payer has no name, and so owns it itself.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::MemberName>)]
    pub member: Option<MemberName>,
    /// The account that has paid it.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub payer: Address,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub amount: Amount,
    pub state: DepositState,
    /// Whether a listing of its member rests on it. Removing it withdraws that listing.
    pub is_listed: bool,
}

names! {
    /// On a members' chain, a deposit is `unconfirmed` until the validators have checked that its
    /// payer has the file. Only an `active` one lets its owner run and list the model there. A
    /// `removed` one is returned when no open job depends on it.
    pub enum DepositState {
        Unconfirmed = "unconfirmed",
        Active = "active",
        Removed = "removed",
    }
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
pub struct Registry {
    #[schema(inline)]
    pub schema: RegistrySchema,
    /// Total size of all registered models. Each counts as at least 16 MiB.
    pub registry_bytes: u64,
    pub registry_bytes_max: u64,
    /// In the order of their roots.
    pub models: Vec<RegistryEntry>,
    /// Pass this as `after` to get the next page.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Hash>)]
    pub after: Option<Digest>,
}
