//! Whether this node can accept new jobs.

use std::collections::BTreeSet;
use std::sync::Arc;

use palisade_executor::{Backend, Capacity};
use palisade_protocol::params::Params;
use palisade_protocol::tx::{HostStatus, UnavailableReason};
use parking_lot::Mutex;

use crate::staking::workflow::HostReport;

/// The longest model file for which a host with this memory takes seats. A vote can change it.
pub(super) fn model_bytes_max(memory_bytes: u64, params: &Params) -> u64 {
    Capacity { memory_bytes, ..Capacity::UNMEASURED }.model_bytes_max(params)
}

/// The reasons for which this host wants no seats, shared by the node's handle and the jobs actor.
#[derive(Clone, Debug)]
pub(crate) struct HostAvailability {
    pub(crate) backend: Arc<dyn Backend>,
    /// Those that the backend does not know.
    problems: Arc<Mutex<BTreeSet<UnavailableReason>>>,
}

impl HostAvailability {
    pub(crate) fn new(backend: Arc<dyn Backend>) -> Self {
        Self { backend, problems: Arc::default() }
    }

    /// Returns whether this is a change.
    pub(crate) fn set_problem(&self, problem: UnavailableReason, is_present: bool) -> bool {
        if is_present {
            self.problems.lock().insert(problem)
        } else {
            self.problems.lock().remove(&problem)
        }
    }

    pub(crate) fn problems(&self) -> BTreeSet<UnavailableReason> {
        let mut problems = self.problems.lock().clone();
        if let Some(HostStatus::Unavailable(reason)) = self.backend.status() {
            problems.insert(reason);
        }
        problems
    }

    /// `None` while there is no problem and the backend does not know its status yet.
    pub(crate) fn status(&self) -> Option<HostStatus> {
        let problem = self.problems().first().copied().map(HostStatus::Unavailable);
        problem.or_else(|| self.backend.status())
    }

    /// What the jobs actor tells the chain. `None` until both status and memory are known.
    pub(crate) fn report(&self, params: &Params) -> Option<HostReport> {
        let status = self.status()?;
        let memory_bytes = self.backend.offer()?.memory_bytes;
        Some(HostReport { status, model_bytes_max: model_bytes_max(memory_bytes, params) })
    }
}
