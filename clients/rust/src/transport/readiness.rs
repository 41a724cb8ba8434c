//! Finds a node that is ready to answer: one that is in sync with the chain.
//!
//! A node that has just started lacks the newest blocks, so it may report used nonces as free and
//! existing jobs as unknown. The client does not treat the answers of such a node as final, and
//! asks another known node instead.

use std::sync::atomic::Ordering;
use std::time::Duration;

use palisade_api::status::{Readiness, Status, SyncStatus};
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_clock::Deadline;
use palisade_protocol::units::Height;
use palisade_terminal::Task;

use super::Transport;
use super::response::not_a_node;
use crate::error::{Result, is_retryable};

/// Interval between repeated requests.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(150);

impl Transport {
    /// Returns the status of the current node. Fails if it does not answer, is not in sync with the
    /// chain, or is below the height at which a transaction of this client was included.
    pub fn check_ready(&self) -> Result<Status> {
        let (status, body) = self.get_any_status("/readyz")?;
        let url = self.url();
        if status != 200 {
            match serde_json::from_slice(&body) {
                Ok(Readiness { failing, .. }) => {
                    self.check_not_stalled()?;
                    refuse!(ErrorCode::ApiNotReady, "{url} fails checks {failing:?}")
                }
                // Waiting does not help against a wrong address.
                Err(_) if matches!(status, 401 | 404) => {
                    return Err(not_a_node(ErrorCode::ApiUnreachable, url, status));
                }
                Err(_) if status == 421 => {
                    let detail = format!("the node does not accept {url} as its address");
                    let hint = ErrorCode::ApiHost.info().hint;
                    return Err(Problem::new(ErrorCode::ApiUnreachable, detail).hint(hint));
                }
                Err(_) => refuse!(ErrorCode::ApiNotReady, "{url} responded with status {status}"),
            }
        }
        let status = self.status()?;
        let height = status.height;
        let known = Height(self.max_known_height.load(Ordering::Relaxed));
        if height < known {
            refuse!(ErrorCode::ApiNotReady, "{url} is at height {height} of {known}");
        }
        Ok(status)
    }

    /// Fails with `api.not_ready` if the current node reports that the chain has stopped. A node that does
    /// not answer reports nothing.
    pub fn check_not_stalled(&self) -> Result<()> {
        let Ok(Status { sync: SyncStatus::Stalled { reason, .. }, .. }) =
            self.clone().with_short_timeout().status()
        else {
            return Ok(());
        };
        let detail = format!("{} reports that the chain has stopped: {reason}", self.url());
        Err(Problem::new(ErrorCode::ApiNotReady, detail)
            .hint(ErrorCode::CheckCommitAge.info().hint))
    }

    /// Whether the current node sends any response within `limit`, even an error. A frozen node still
    /// accepts connections, so only a request can tell.
    #[must_use]
    pub fn answers_within(&self, limit: Duration) -> bool {
        let mut node = self.pinned();
        node.options.timeouts.health = limit;
        node.get_any_status("/v1/status").is_ok()
    }

    /// Waits until a known node is ready, and makes it the current node. Fails at once if no node
    /// answers at all, so it is meant for callers that have not sent a transaction yet.
    pub fn wait_until_ready(&self) -> Result<()> {
        let deadline = Deadline::after(self.timeouts().retry);
        let mut task = None;
        loop {
            let mut errors = Vec::new();
            for node in self.each_node() {
                match node.check_ready() {
                    Ok(_) => {
                        node.select();
                        return Ok(());
                    }
                    Err(error) => errors.push(error),
                }
            }
            // Only a node that answers but is not ready is worth waiting for. If the wait fails,
            // its error is reported in preference to the errors of unreachable nodes.
            let is_not_ready = |problem: &Problem| problem.code == ErrorCode::ApiNotReady;
            let not_ready_index = errors.iter().position(is_not_ready);
            if not_ready_index.is_none() || deadline.passed() {
                return Err(errors.swap_remove(not_ready_index.unwrap_or(0)));
            }
            task.get_or_insert_with(|| Task::new("waiting for a node that has the newest block"))
                .detail(errors.swap_remove(not_ready_index.unwrap_or(0)).detail);
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the status of the current node once it has the newest block that it knows of. Unlike
    /// [`Self::wait_until_ready`], this needs neither peers nor a chain that runs.
    ///
    /// # Errors
    /// `api.not_ready` if the node is still catching up after [`Timeouts::retry`](super::Timeouts::retry).
    pub fn wait_until_caught_up(&self) -> Result<Status> {
        let deadline = Deadline::after(self.timeouts().retry);
        let mut task = None;
        loop {
            let status = self.status()?;
            let SyncStatus::Syncing { from, to, lag: 1.. } = status.sync else {
                return Ok(status);
            };
            let detail = format!("{} is at height {from} of {to}", self.url());
            if deadline.passed() {
                return Err(Problem::new(ErrorCode::ApiNotReady, detail));
            }
            task.get_or_insert_with(|| Task::new("waiting for the node to catch up"))
                .detail(detail);
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Asks the known nodes, beginning with the current one, because an error may be a lie. The first
    /// that gives an answer becomes the current one.
    pub(crate) fn on_any_node<T>(&self, mut ask: impl FnMut(&Self) -> Result<T>) -> Result<T> {
        let mut errors = Vec::new();
        for node in self.each_node() {
            match ask(&node) {
                Ok(answer) => {
                    if !errors.is_empty() {
                        node.select();
                    }
                    return Ok(answer);
                }
                Err(problem) => errors.push(problem),
            }
        }
        Err(most_informative(errors))
    }

    /// As [`Self::on_any_node`]. If the nodes are still starting, this waits and asks once more.
    pub(crate) fn on_any_ready_node<T>(&self, ask: impl Fn(&Self) -> Result<T>) -> Result<T> {
        self.on_any_node(&ask).or_else(|problem| {
            if !is_retryable(&problem, false) {
                return Err(problem);
            }
            self.wait_until_ready().and_then(|()| self.on_any_node(&ask))
        })
    }

    /// Repeats a read-only request until it succeeds, fails with a final error, or the timeout has
    /// passed. Switches to the next known node while the current node is not ready.
    pub fn repeat<T>(&self, request: impl Fn() -> Result<T>) -> Result<T> {
        let deadline = Deadline::after(self.timeouts().retry);
        let mut task = None;
        loop {
            let node = self.pinned();
            let error = match request() {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let readiness = node.check_ready();
            if !is_retryable(&error, readiness.is_ok()) || deadline.passed() {
                return Err(error);
            }
            task.get_or_insert_with(|| Task::new("waiting for a node")).detail(error.to_string());
            if readiness.is_err() {
                node.fail_over();
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Records the proven height of the block that has included a transaction. From now on, nodes below
    /// this height count as not ready.
    pub(crate) fn record_height(&self, height: Height) {
        self.max_known_height.fetch_max(height.0, Ordering::Relaxed);
    }
}

/// Chooses among the errors of several nodes: a false answer, else any answer, else the first error.
pub(crate) fn most_informative(errors: impl IntoIterator<Item = Problem>) -> Problem {
    let first = errors.into_iter().min_by_key(|problem| match problem.code {
        ErrorCode::ProofFalse => 0,
        _ if problem.exit_code == Exit::CheckFailed.code() => 1,
        ErrorCode::ApiNotReady => 3,
        ErrorCode::ApiUnreachable => 4,
        _ => 2,
    });
    first.unwrap_or_else(|| Problem::new(ErrorCode::Internal, "no node is known"))
}
