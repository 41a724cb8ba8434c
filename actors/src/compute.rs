//! Where the seats of a validator run: in sandboxes on its own host, or in a pool of workers.
//!
//! The jobs actor sees both as a [`Backend`]. The pool is implemented in `palisade-pool`, and reaches
//! the node only through a [`NodeLink`].

mod embedded;
mod link;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::{fmt, io};

use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::tx::HostStatus;
use palisade_storage::handle::StorageHandle;

use crate::catalogue::ExecutionMessage;
use crate::engine::{Engine, EngineStatus, RunSlot};
use crate::execution::workflow::RunOrder;
use crate::mailbox::Outbox;

pub use link::NodeLink;

/// The sandbox tier that a node with a pool shows, since it has no sandbox itself.
pub const POOL_TIER: &str = "workers";

/// Runs seats for the jobs actor. No method blocks.
pub trait Backend: Send + Sync + fmt::Debug {
    /// Queues a run whose files the node stores. Unless it is stopped, the jobs actor is told its end
    /// exactly once.
    fn run(&self, order: Box<RunOrder>);

    /// Cancels a run whose result is no longer needed.
    fn stop(&self, job: JobId);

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
pub trait Pool: Backend {
    /// Called once, before the first run.
    ///
    /// # Errors
    /// If its thread cannot be started.
    fn start(&self, node: NodeLink) -> io::Result<()>;

    /// Blocks until it no longer uses its [`NodeLink`].
    fn shut_down(&self);
}

/// The backend that a node is configured with.
#[derive(Clone, Debug)]
pub enum Compute {
    Embedded(Arc<dyn Engine>),
    Pool(Arc<dyn Pool>),
}

impl Compute {
    /// The engine on the node's own host.
    pub(crate) fn engine(&self) -> Arc<dyn Engine> {
        match self {
            Self::Embedded(engine) => engine.clone(),
            Self::Pool(_) => Arc::new(NoSandbox),
        }
    }

    pub(crate) fn backend(
        &self,
        execution: &Outbox<ExecutionMessage>,
        storage: &StorageHandle,
    ) -> Arc<dyn Backend> {
        match self {
            Self::Embedded(engine) => Arc::new(embedded::Embedded {
                engine: engine.clone(),
                execution: execution.clone(),
                storage: storage.clone(),
            }),
            Self::Pool(pool) => pool.clone(),
        }
    }
}

#[derive(Debug)]
struct NoSandbox;

impl Engine for NoSandbox {
    fn slots(&self) -> usize {
        0
    }

    fn slot(&self, _: u32) -> Result<Box<dyn RunSlot>, String> {
        Err("this node runs models on its workers".to_owned())
    }

    fn tier(&self) -> String {
        POOL_TIER.to_owned()
    }

    fn status(&self) -> EngineStatus {
        EngineStatus::Unchecked
    }
}
