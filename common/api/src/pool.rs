//! The workers of a validator, as its operator sees them in the node's status.

use std::fmt;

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
    /// The capacity that the node declares to the chain, in hosts of two worker slots each.
    pub hosts: u16,
    /// The memory of the smallest worker that takes seats. It is absent while there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub memory_bytes: Option<u64>,
    /// The last seats of the whole pool, including those that no worker has claimed.
    pub recent_seats: RecentSeats,
    /// Seats that no worker has claimed yet.
    pub seats_waiting: u64,
    /// How long the oldest unclaimed seat has waited, in milliseconds.
    pub longest_wait_ms: u64,
    pub seats_running: u64,
    /// How often a seat had to be given to a worker again, since the node started.
    pub redeliveries: u64,
}

/// A worker process. Replicas that share a certificate have the same name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Worker {
    pub name: String,
    /// The random id of the process.
    pub instance: String,
    /// How many jobs the worker can run at once. It is 0 while the worker shuts down.
    pub slots: u16,
    pub seats_running: u64,
    /// Number of models on its disk.
    pub models: u64,
    pub recent_seats: RecentSeats,
    /// Whether it has fetched and loaded its models since it started.
    pub warm: bool,
    /// Whether it gets no seats for now, because other workers keep finishing them first.
    pub paused: bool,
}

/// What became of the last 20 seats of a worker or a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecentSeats {
    /// Seats whose result the chain has accepted.
    pub attested: u64,
    /// Seats for which it had no result in time.
    pub missed: u64,
    /// Whether at least five were missed, including one of the newest five within the last half hour.
    pub failing: bool,
}

impl fmt::Display for RecentSeats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.attested.saturating_add(self.missed) {
            0 => f.write_str("has had no seat yet"),
            seats => write!(f, "attested {} of its last {seats} seats", self.attested),
        }
    }
}

/// A worker that gets no seats.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RefusedWorker {
    pub name: String,
    /// The cause and its remedy.
    pub message: String,
}
