//! A worker's session with its node: the contents of its heartbeats, and whether it is ready for
//! jobs.

use std::sync::Arc;
use std::time::Duration;

use palisade_clock::Deadline;
use palisade_executor::{Engine, EngineStatus};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::engine::CONFORMANCE_DIGEST;
use thiserror::Error;
use tokio::sync::watch;

use super::cache::ModelLengths;
use super::cache_plan::UncachedReason;
use super::link::LinkError;
use crate::messages::{ModelCatalog, Welcome, WorkerHeartbeat, WorkerRefusal};

/// Time between two warnings about a problem that lasts.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Why a worker is not ready.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum NotReady {
    #[error("the worker is starting")]
    Starting,
    #[error("the worker finishes its runs, and then exits")]
    Draining,
    #[error(
        "{0}; check that this host has the node's release, and run palisade node check --sandbox"
    )]
    Engine(EngineStatus),
    #[error(transparent)]
    Link(LinkError),
    #[error(
        "the node has paused this worker, because others keep finishing its seats first; check its CPU limit, its host's load and its link"
    )]
    Paused,
    #[error("the worker is still downloading or loading its models")]
    Cold,
    #[error(
        "the disk of the cache is full or cannot be written; give it more space, or lower --cache-size to do without some models"
    )]
    DiskFull,
    #[error("none of the node's models fits this worker; raise --cache-size or its memory")]
    NoModelFits,
}

pub(super) struct WorkerSession {
    engine: Arc<dyn Engine>,
    /// The digest against which the engine checks itself.
    conformance: Digest,
    pub(super) catalog: watch::Sender<Option<ModelCatalog>>,
    /// It stays so, or each new model would make all workers unready at once.
    pub(super) is_warm: bool,
    pub(super) must_list_models: bool,
    pub(super) is_draining: bool,
    /// Why the node gives it no seats, by the reply to the last heartbeat.
    rejection: Option<NotReady>,
    logged: Option<NotReady>,
    next_warning: Deadline,
}

impl WorkerSession {
    pub(super) fn new(
        engine: Arc<dyn Engine>,
        catalog: watch::Sender<Option<ModelCatalog>>,
    ) -> Self {
        engine.require(CONFORMANCE_DIGEST);
        Self {
            engine,
            conformance: CONFORMANCE_DIGEST,
            catalog,
            is_warm: false,
            must_list_models: true,
            is_draining: false,
            rejection: Some(NotReady::Starting),
            logged: Some(NotReady::Starting),
            next_warning: Deadline::after(WARNING_INTERVAL),
        }
    }

    /// `None` until the engine has been checked, because the node would count a refusal.
    pub(super) fn heartbeat(
        &mut self,
        seats: Vec<JobId>,
        models: &ModelLengths,
    ) -> Option<WorkerHeartbeat> {
        let status = Some(self.engine.status()).filter(|it| *it != EngineStatus::Unchecked)?;
        let slots = if self.is_draining { 0 } else { self.engine.slots() };
        Some(WorkerHeartbeat {
            conformance: (status == EngineStatus::Conforming).then_some(self.conformance),
            slots: u16::try_from(slots).unwrap_or(u16::MAX),
            memory_bytes: self.engine.capacity().memory_bytes,
            is_warm: self.is_warm,
            seats,
            models: std::mem::take(&mut self.must_list_models)
                .then(|| models.keys().copied().collect()),
            catalog: self.catalog.borrow().as_ref().map_or(Digest::ZERO, |it| it.version),
        })
    }

    /// Takes the reply to a heartbeat, and returns the seats to drop.
    pub(super) fn on_heartbeat_reply(&mut self, reply: Result<Welcome, LinkError>) -> Vec<JobId> {
        match reply {
            Ok(welcome) => {
                self.rejection = welcome.is_paused.then_some(NotReady::Paused);
                self.must_list_models |= welcome.wants_models;
                if welcome.catalog.is_some() {
                    self.catalog.send_replace(welcome.catalog);
                }
                welcome.stop
            }
            Err(error) => {
                if let LinkError::Refused(WorkerRefusal::NotConforming { required }) = error {
                    self.conformance = required;
                    self.engine.require(required);
                }
                self.must_list_models = true;
                self.rejection = Some(NotReady::Link(error));
                Vec::new()
            }
        }
    }

    /// Why the worker takes no seats at all.
    pub(super) fn problem(&self) -> Option<NotReady> {
        match self.engine.status() {
            _ if self.is_draining => Some(NotReady::Draining),
            EngineStatus::Unchecked | EngineStatus::Conforming => self.rejection.clone(),
            failed => Some(NotReady::Engine(failed)),
        }
    }

    /// Why the worker could not replace another one. It still takes seats for the models that it has.
    pub(super) fn shortfall(
        &self,
        models: &ModelLengths,
        absences: &[UncachedReason],
    ) -> Option<NotReady> {
        if absences.contains(&UncachedReason::Disk) {
            Some(NotReady::DiskFull)
        } else if !self.is_warm {
            Some(NotReady::Cold)
        } else {
            let is_final = !absences.is_empty() && !absences.contains(&UncachedReason::Downloading);
            (models.is_empty() && is_final).then_some(NotReady::NoModelFits)
        }
    }

    /// Logs a change of readiness, and reminds of a problem that lasts.
    pub(super) fn log(&mut self, problem: Option<NotReady>) {
        if problem == self.logged && (problem.is_none() || !self.next_warning.passed()) {
            return;
        }
        match &problem {
            None => tracing::info!("worker_ready"),
            Some(NotReady::Cold) => tracing::info!("worker_warming_up"),
            Some(NotReady::Draining) => tracing::info!("worker_draining"),
            // The connection logs the exact cause.
            Some(NotReady::Link(LinkError::Disconnected)) => {}
            Some(reason) => tracing::warn!(%reason, "worker_not_ready"),
        }
        self.logged = problem;
        self.next_warning = Deadline::after(WARNING_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use palisade_executor::ClosedEngine;

    use super::*;

    fn session() -> WorkerSession {
        WorkerSession::new(
            Arc::new(ClosedEngine { reason: "no Landlock".into() }),
            watch::Sender::default(),
        )
    }

    #[test]
    fn a_failed_sandbox_announces_no_digest_and_names_the_remedy() {
        let mut session = session();
        assert_eq!(session.heartbeat(Vec::new(), &ModelLengths::new()).unwrap().conformance, None);
        let text = session.problem().unwrap().to_string();
        assert!(text.contains("no Landlock") && text.contains("palisade node check"), "{text}");
    }

    #[test]
    fn models_are_listed_until_the_node_has_them() {
        let mut session = session();
        let welcome = |wants_models| {
            Ok(Welcome { stop: Vec::new(), wants_models, is_paused: false, catalog: None })
        };
        let replies = [Err(LinkError::NoAnswer), welcome(false), welcome(true), welcome(false)];
        let listed = replies.map(|reply| {
            let heartbeat = session.heartbeat(Vec::new(), &ModelLengths::new()).unwrap();
            session.on_heartbeat_reply(reply);
            heartbeat.models.is_some()
        });
        assert_eq!(listed, [true, true, false, true]);
    }
}
