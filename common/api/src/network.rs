//! The peers of a node, their validators, and bans.

use palisade_protocol::digest::{ChainId, ValidatorId};
use palisade_protocol::units::{Amount, Height, TimeMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::{self, names, schema_tag};

schema_tag!(NetworkSchema = "palisade.network/1");
schema_tag!(PeerListSchema = "palisade.peers/1");

names! {
    /// The role of a node in the network.
    pub enum Role {
        Validator = "validator",
        Sentry = "sentry",
        Full = "full",
        Client = "client",
        Seed = "seed",
    }
}

names! {
    /// `inbound` if the peer has opened the connection.
    pub enum Direction {
        Inbound = "inbound",
        Outbound = "outbound",
    }
}

names! {
    /// Whether the node accepts gossip from a peer, or has muted it.
    pub enum PeerState {
        Open = "open",
        Muted = "muted",
    }
}

/// The peers and validators that a node is connected to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Network {
    #[schema(inline)]
    pub schema: NetworkSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub chain_id: ChainId,
    pub chain_name: String,
    pub peer_id: String,
    pub role: Role,
    /// Height of the node.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    /// The height of the chain, estimated from what credible peers report.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub highest: Height,
    pub peers: PeerCounts,
    pub validators: ValidatorReach,
    /// Number of banned peers.
    pub bans: usize,
    /// The 16 most frequent agent names of the peers.
    pub agents: Vec<AgentCount>,
}

/// Numbers of connected peers, by direction and by state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerCounts {
    pub total: usize,
    pub inbound: usize,
    pub outbound: usize,
    pub muted: usize,
}

/// The members of the validator set to which a node has a direct connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ValidatorReach {
    pub total: usize,
    /// Validators that are this node or direct peers.
    pub reached: usize,
    #[serde(with = "wire")]
    #[schema(value_type = Vec<wire::ValidatorId>)]
    pub not_reached: Vec<ValidatorId>,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub reached_power: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub total_power: Amount,
}

/// The number of peers that report the same software and version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AgentCount {
    pub agent: String,
    pub peers: usize,
}

/// A connected peer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Peer {
    pub peer_id: String,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::ValidatorId>)]
    pub validator: Option<ValidatorId>,
    /// The member to which that validator belongs, or on an open chain its moniker.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub name: Option<String>,
    pub role: Role,
    pub direction: Direction,
    /// The peer's reputation. It starts at 0, and falls when the peer misbehaves.
    pub score: f64,
    pub state: PeerState,
    /// Height that the peer reported last, which can be old.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    /// Number of its messages above a rate limit.
    pub rate_limited: u64,
    pub agent: String,
    /// The peer's network address. Null unless the caller is an auditor.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub address: Option<String>,
}

/// A banned peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Ban {
    pub peer_id: String,
    pub reason: String,
    /// Unix time in milliseconds.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub until: TimeMs,
    /// How many recent bans count against the peer. Each makes the next one longer.
    pub level: u32,
}

/// Connected and banned peers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PeerList {
    #[schema(inline)]
    pub schema: PeerListSchema,
    pub peers: Vec<Peer>,
    pub bans: Vec<Ban>,
    /// Addresses of this node; empty for callers without the role of an auditor.
    pub listening: Vec<String>,
}
