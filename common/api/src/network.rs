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
    /// What a peer may send on gossip: everything or nothing.
    pub enum PeerState {
        Open = "open",
        Muted = "muted",
    }
}

/// Peers and validators in reach of a node.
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
    /// Height of the chain, as far as the peers are credible.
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
    pub role: Role,
    pub direction: Direction,
    /// 0, or less after offences.
    pub score: f64,
    pub state: PeerState,
    /// Height that the peer reported last, which can be old.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    /// Number of its messages above a rate limit.
    pub rate_limited: u64,
    pub agent: String,
    /// Null for callers without the role of an auditor.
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
    /// Number of bans that still count.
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
