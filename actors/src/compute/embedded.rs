//! The backend of a node without workers: the execution actor and its sandbox slots.

use std::sync::Arc;

use palisade_protocol::digest::JobId;
use palisade_protocol::tx::{HostStatus, UnavailableReason};
use palisade_storage::handle::StorageHandle;

use super::{Backend, Offer, Requirements};
use crate::catalogue::ExecutionMessage;
use crate::engine::{Engine, EngineStatus};
use crate::execution::workflow::RunOrder;
use crate::mailbox::Outbox;

#[derive(Debug)]
pub(super) struct Embedded {
    pub(super) engine: Arc<dyn Engine>,
    pub(super) execution: Outbox<ExecutionMessage>,
    pub(super) storage: StorageHandle,
}

impl Backend for Embedded {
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
