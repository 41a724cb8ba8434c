//! Whether this node can accept new jobs.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use palisade_executor::Backend;
use palisade_protocol::tx::{HostStatus, UnavailableReason};

/// The reasons for which this host wants no seats, shared by the node's handle and the jobs actor.
#[derive(Clone, Debug)]
pub(crate) struct Host {
    pub(crate) backend: Arc<dyn Backend>,
    /// Those that the backend does not know.
    problems: Arc<Mutex<BTreeSet<UnavailableReason>>>,
}

impl Host {
    pub(crate) fn new(backend: Arc<dyn Backend>) -> Self {
        Self { backend, problems: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<UnavailableReason>> {
        self.problems.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether this is a change.
    pub(crate) fn set_problem(&self, problem: UnavailableReason, is_present: bool) -> bool {
        if is_present { self.lock().insert(problem) } else { self.lock().remove(&problem) }
    }

    pub(crate) fn problems(&self) -> BTreeSet<UnavailableReason> {
        let mut problems = self.lock().clone();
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
}
