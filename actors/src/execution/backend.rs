//! Connects the jobs actor to the execution actor, or to a pool of workers in its place.

use std::sync::Arc;

use palisade_executor::{
    Backend, Engine, EngineStatus, Offer, POOL_TIER, PoolBackend, Requirements, RunOrder, RunSlot,
};
use palisade_protocol::digest::JobId;
use palisade_protocol::tx::{HostStatus, UnavailableReason};
use palisade_storage::handle::StorageHandle;

use crate::catalogue::ExecutionMessage;
use crate::mailbox::Outbox;

/// The backend that a node is configured with.
#[derive(Clone, Debug)]
pub enum BackendChoice {
    Embedded(Arc<dyn Engine>),
    Pool(Arc<dyn PoolBackend>),
}

impl BackendChoice {
    /// The engine on the node's own host.
    pub(crate) fn engine(&self) -> Arc<dyn Engine> {
        match self {
            Self::Embedded(engine) => engine.clone(),
            Self::Pool(_) => Arc::new(NoSandbox),
        }
    }

    pub(crate) fn connect(
        &self,
        execution: &Outbox<ExecutionMessage>,
        storage: &StorageHandle,
    ) -> Arc<dyn Backend> {
        match self {
            Self::Embedded(engine) => Arc::new(EmbeddedBackend {
                engine: engine.clone(),
                execution: execution.clone(),
                storage: storage.clone(),
            }),
            Self::Pool(pool) => pool.clone(),
        }
    }
}

/// The engine of a node with workers.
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

/// The backend of a node without workers: the execution actor and its sandbox slots.
#[derive(Debug)]
struct EmbeddedBackend {
    engine: Arc<dyn Engine>,
    execution: Outbox<ExecutionMessage>,
    storage: StorageHandle,
}

impl Backend for EmbeddedBackend {
    fn run(&self, order: Box<RunOrder>) {
        self.execution.tell(ExecutionMessage::Run(order));
    }

    fn stop(&self, job: JobId) {
        self.execution.tell(ExecutionMessage::Stop(job));
    }

    fn require(&self, requirements: Requirements) {
        self.engine.require(requirements.conformance);
    }

    fn status(&self) -> Option<HostStatus> {
        let unavailable = |reason| Some(HostStatus::Unavailable(reason));
        match self.engine.status() {
            EngineStatus::Unchecked => None,
            EngineStatus::Conforming => Some(HostStatus::Available),
            EngineStatus::NotConforming(_) => unavailable(UnavailableReason::NotConforming),
            EngineStatus::SandboxFailed(_) => unavailable(UnavailableReason::SandboxFailed),
        }
    }

    fn offer(&self) -> Option<Offer> {
        let memory_bytes = self.engine.capacity().memory_bytes;
        Some(Offer { hosts: 1, memory_bytes, models: self.storage.blobs().held_models() })
    }
}
