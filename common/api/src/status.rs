//! The status of a node, its health checks, and the responses of its probes.

use palisade_protocol::digest::{BlockId, ChainId, Digest, ValidatorId};
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::{Amount, Height};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::ErrorCode;
use crate::governance::{Deadline, Upgrade};
use crate::pool::WorkerPool;
use crate::validators::{Availability, ValidatorState};
use crate::wire::{self, names, schema_tag};

schema_tag!(StatusSchema = "palisade.status/1");

/// The newest block of a node, its validator, and whether it can earn money.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    #[schema(inline)]
    pub schema: StatusSchema,
    /// Height of the newest block.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub block_id: BlockId,
    /// Root of the state after that block. The next header has it.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub state_root: Digest,
    /// The checkpoint that ends with that block.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Checkpoint)]
    pub checkpoint: Checkpoint,
    /// Number of tiles of the history that the node still has to fetch from its peers. Until it has
    /// them, it cannot link some old proofs to a checkpoint.
    pub missing_tiles: u64,
    /// Number of blocks whose statements the node still has to fetch from its peers. Until it has them, it
    /// cannot serve an audit of their period. Missing in release 0.3.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub missing_statement_blocks: Option<u64>,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub chain_id: ChainId,
    pub chain_name: String,
    /// Name of the node in its configuration.
    pub moniker: String,
    /// `validator`, `sentry`, `full`, `client` or `seed`. It determines which checks apply.
    pub role: String,
    /// The validator that has this node's session key, or takes it over at a later height.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::ValidatorId>)]
    pub validator: Option<ValidatorId>,
    /// State of that validator.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub standing: Option<Standing>,
    /// libp2p peer id.
    pub peer_id: String,
    /// Whether the node signs, and has voted at one of the last 20 heights.
    pub signing: bool,
    pub sync: SyncStatus,
    /// Whether the node is a validator, and all checks for voting and for jobs pass.
    pub can_earn: bool,
    /// Whether all checks for voting pass.
    pub votes: bool,
    /// Whether all checks for running jobs pass.
    pub seats: bool,
    /// Error code of the first check that fails, except those of the scope `network`; null if the node is healthy.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required, value_type = Option<String>)]
    pub reason: Option<ErrorCode>,
    pub checks: Vec<Check>,
    pub sandbox: SandboxStatus,
    /// The node's workers. Missing if it has no pool, or if the caller is neither its operator nor an
    /// auditor.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub pool: Option<WorkerPool>,
    /// Byzantine profile that is switched on, on local chains.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub byzantine: Option<String>,
    /// Whether the operator drains the node, so that it takes no new jobs.
    pub quiet: bool,
    /// Whether a draining node can be stopped without missing a seat: the chain shows its validator
    /// unavailable, and none of its seats is pending.
    pub drained: bool,
    /// Seconds for which the node keeps the outputs that it has attested.
    pub output_retention_seconds: u64,
    /// Whether other hosts can connect without TLS.
    pub plain_off_loopback: bool,
    /// Release of the node.
    pub version: String,
    pub governance: GovernanceStatus,
}

/// Upgrades, pauses and proposals that the operator should know about. They do not affect the
/// node's health.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GovernanceStatus {
    /// The chain's version of the protocol.
    pub protocol: u32,
    /// The newest version that the node's release implements.
    pub release_protocol: u32,
    /// An upgrade that has passed and has not begun.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub upgrade: Option<Upgrade>,
    /// Whether an upgrade is scheduled whose release the node neither runs nor has prepared.
    pub upgrade_unprepared: bool,
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub paused_until: Option<Deadline>,
    /// The open proposals on which the node's validator has yet to vote.
    pub proposals_to_vote: Vec<u64>,
}

/// State, stake and availability of a node's validator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Standing {
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub id: ValidatorId,
    pub state: ValidatorState,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub stake: Amount,
    pub availability: Availability,
}

/// Whether a node has the newest block. `lag` is the number of blocks that it is behind its peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum SyncStatus {
    /// The node is at the tip of the chain.
    #[schema(title = "Synced")]
    Synced {
        /// Height of the node.
        #[serde(with = "wire")]
        #[schema(value_type = u64)]
        height: Height,
        lag: u64,
    },
    /// The node is behind its peers, or does not know the height of the chain.
    #[schema(title = "Syncing")]
    Syncing {
        /// Height of the node.
        #[serde(with = "wire")]
        #[schema(value_type = u64)]
        from: Height,
        /// Height of the peers.
        #[serde(with = "wire")]
        #[schema(value_type = u64)]
        to: Height,
        lag: u64,
    },
    /// The chain produces no blocks.
    #[schema(title = "Stalled")]
    Stalled {
        /// For how long and why.
        reason: String,
        lag: u64,
    },
}

impl SyncStatus {
    /// The member `state` in JSON.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Synced { .. } => "synced",
            Self::Syncing { .. } => "syncing",
            Self::Stalled { .. } => "stalled",
        }
    }

    /// Number of blocks that the node is behind its peers.
    #[must_use]
    pub const fn lag(&self) -> u64 {
        match self {
            Self::Synced { lag, .. } | Self::Syncing { lag, .. } | Self::Stalled { lag, .. } => {
                *lag
            }
        }
    }
}

/// The isolation that a host gives to jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SandboxStatus {
    /// `full`, or the layers that this host lacks; `workers` if jobs run on workers.
    pub tier: String,
    /// Whether the sandbox can run jobs.
    pub open: bool,
}

/// The result of one health check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Check {
    /// Name of the check.
    pub check: String,
    pub scope: CheckScope,
    pub ok: bool,
    /// Error code, if the check fails.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required, value_type = Option<String>)]
    pub code: Option<ErrorCode>,
    pub detail: String,
    /// What to do, if the check fails.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub fix: Option<String>,
}

names! {
    /// What the node cannot do while a check fails. A check of the `network` is about other nodes, and
    /// keeps this one from nothing.
    pub enum CheckScope {
        Votes = "votes",
        Seats = "seats",
        Network = "network",
    }
}

schema_tag!(LivenessSchema = "palisade.live/1");

/// Whether a node is running and its actors respond.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Liveness {
    #[schema(inline)]
    pub schema: LivenessSchema,
    pub ok: bool,
    /// Names of the checks that fail.
    pub failing: Vec<String>,
}

schema_tag!(ReadinessSchema = "palisade.ready/1");

/// Whether a node is in sync, and has a recent block and peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Readiness {
    #[schema(inline)]
    pub schema: ReadinessSchema,
    pub ok: bool,
    /// Names of the checks that fail.
    pub failing: Vec<String>,
}
