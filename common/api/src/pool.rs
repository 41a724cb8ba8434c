//! The workers of a validator, as its operator sees them in the node's status.

use palisade_protocol::units::TimeMs;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire;

/// The broker, the workers and the backlog of a node with `[workers]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WorkerPool {
    /// Why the node cannot use the broker, with the remedy.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub broker_problem: Option<String>,
    /// When the first of the certificates of node, broker and authority expires, in milliseconds since
    /// 1970.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u64>)]
    pub certificate_expiry: Option<TimeMs>,
    pub workers: Vec<Worker>,
    /// The workers that the node has refused in the last minute.
    pub refused: Vec<RefusedWorker>,
    /// The capacity that the node declares to the chain.
    pub hosts: u16,
    /// Seats that no worker has claimed yet.
    pub seats_waiting: u64,
    /// For how long the oldest of them has waited.
    pub longest_wait_ms: u64,
    pub seats_running: u64,
    /// Claims of a seat after its first, since the node started.
    pub redeliveries: u64,
}

/// A worker process. Replicas that share a certificate have the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Worker {
    pub name: String,
    /// The random id of the process.
    pub instance: String,
    /// Zero while it finishes its runs before it exits.
    pub slots: u16,
    pub seats_running: u64,
    /// Number of models on its disk.
    pub models: u64,
}

/// A worker that gets no seats.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RefusedWorker {
    pub name: String,
    /// The cause and its remedy.
    pub message: String,
}
