//! Where the seats of a validator run: in sandboxes on its own host, or in a pool of workers.
//!
//! The jobs actor sees both as a [`Backend`]. The pool is implemented in `palisade-pool`, and reaches
//! the node only through a [`NodeLink`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::{fmt, io};

use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::tx::HostStatus;

use crate::seat::{RunOrder, SeatResult};

/// The sandbox tier that a node with a pool shows, since it has no sandbox itself.
pub const POOL_TIER: &str = "workers";

/// Runs seats for the jobs actor. No method blocks.
pub trait Backend: Send + Sync + fmt::Debug {
    /// Queues a run whose files the node stores. Unless it is stopped, the jobs actor is told its end
    /// exactly once.
    fn run(&self, order: Box<RunOrder>);

    /// Cancels a run whose result is no longer needed.
    fn stop(&self, job: JobId);

    /// Reports what the chain has recorded for a seat, unless that says nothing about this validator.
    fn recorded(&self, _job: JobId, _outcome: SeatOutcome) {}

    /// Called at the start and after each block.
    fn require(&self, requirements: Requirements);

    /// Whether it can run seats. `None` until that is known, so that a restart does not change the
    /// validator's availability for a moment.
    fn status(&self) -> Option<HostStatus>;

    /// What to declare to the chain. `None` leaves the last declaration as it is.
    fn offer(&self) -> Option<Offer>;
}

/// What the chain expects of a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requirements {
    /// The digest that the conformance vectors must have.
    pub conformance: Digest,
    /// The root and the file length of each registered model that the node stores.
    pub models: BTreeMap<Digest, u64>,
    /// The open seats that have used half of the time after which the chain calls another validator.
    pub urgent: Vec<JobId>,
}

/// Whether a seat has earned its pay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeatOutcome {
    Attested,
    /// The result was late, or there was none although the job is not to blame.
    Missed,
}

/// What a backend can do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offer {
    /// Its capacity, in multiples of a node without workers.
    pub hosts: u16,
    /// The memory of its smallest host, which limits the length of models.
    pub memory_bytes: u64,
    /// The roots of the models that it can run without a download.
    pub models: BTreeSet<Digest>,
}

/// A backend outside the actors, which the node starts and stops.
pub trait PoolBackend: Backend {
    /// Called once, before the first run.
    ///
    /// # Errors
    /// If its thread cannot be started.
    fn start(&self, node: Arc<dyn NodeLink>) -> io::Result<()>;

    /// Blocks until it no longer uses its [`NodeLink`].
    fn shut_down(&self);
}

/// A file on the node's disk, named by the root of its manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredFile {
    Model(Digest),
    Input(Digest),
}

/// The part of a node that its pool may use: the files of seats, the jobs actor and the audit log.
/// It gives no access to keys or to the network.
pub trait NodeLink: Send + Sync + fmt::Debug {
    /// Reports that a worker has taken a seat.
    fn run_started(&self, job: JobId);

    /// Reports the result of a seat, or the reason to decline it.
    fn run_ended(&self, job: JobId, end: Result<Box<SeatResult>, DeclineReason>);

    /// Has the jobs actor read the pool's status and offer again.
    fn host_changed(&self);

    /// The encoded manifest and the bundle of an input, if it is in memory and not a [`StoredFile`].
    fn small_input(&self, job: &JobId) -> Option<(Vec<u8>, Vec<u8>)>;

    /// Reads the encoded manifest of a file; `None` if it is missing or damaged. Blocks.
    fn read_manifest(&self, file: StoredFile) -> Option<Vec<u8>>;

    /// Returns the length of the whole file and the chunk that starts at `offset`, both in bytes;
    /// `None` if there is no such chunk, or it is damaged. Blocks.
    fn read_chunk(&self, file: StoredFile, offset: u64) -> Option<(u64, Vec<u8>)>;

    /// Appends a record to the audit log. `actor` has at most 64 bytes.
    fn audit(&self, actor: &str, action: &'static str, subject: String);
}
