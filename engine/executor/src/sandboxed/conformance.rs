//! The conformance check: a validator runs the conformance vectors in its sandbox, at its start and
//! from time to time, and compares their digest with the one that the chain requires. An engine that computes
//! other bits would be slashed for wrong results, so it runs no jobs.
//!
//! The check has a thread of its own, and delays neither the start of the node nor a job's slot.
//!
//! Jobs can exhaust the memory or the processors of a host, and must not be able to take its validator
//! out of service in that way. So a check that ends without a digest counts only if no job ran beside it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, TryRecvError, channel};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use palisade_protocol::digest::Digest;
use palisade_sandbox::CancelToken;
use parking_lot::{Condvar, Mutex};

use crate::engine::{DigestFault, EngineStatus, VectorResults, VectorsFailed};

/// Time between two checks.
const INTERVAL: Duration = Duration::from_secs(10 * 60);
/// Time until the next check if one has ended without a digest. A short overload can make the sandbox fail, or
/// the host seem too slow.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const LOG_TARGET: &str = "sandbox";

/// The newest run of the vectors, and the digest that it must have, which an upgrade can change.
#[derive(Debug)]
struct LastRun {
    results: Option<Result<VectorResults, VectorsFailed>>,
    expected: Digest,
}

impl LastRun {
    fn status(&self) -> EngineStatus {
        self.results
            .clone()
            .map_or(EngineStatus::Unchecked, |results| EngineStatus::of(results, &self.expected))
    }
}

#[derive(Debug)]
pub(super) struct SharedStatus {
    last: Mutex<LastRun>,
    ended: Condvar,
    tasks: TaskCounts,
}

/// The loads and runs of jobs so far.
#[derive(Debug, Default)]
struct TaskCounts {
    begun: AtomicU64,
    ended: AtomicU64,
}

/// A load or run, which ends when this is dropped.
pub(super) struct RunningTask(Arc<SharedStatus>);

impl Drop for RunningTask {
    fn drop(&mut self) {
        self.0.tasks.ended.fetch_add(1, Ordering::SeqCst);
    }
}

impl SharedStatus {
    /// Call this only after [`Self::wait_for_first_check`], so that the first check always counts.
    pub(super) fn begin_task(self: &Arc<Self>) -> RunningTask {
        self.tasks.begun.fetch_add(1, Ordering::SeqCst);
        RunningTask(self.clone())
    }

    pub(super) fn get(&self) -> EngineStatus {
        self.last.lock().status()
    }

    /// Blocks until the first check has ended.
    pub(super) fn wait_for_first_check(&self) -> EngineStatus {
        self.ended.wait_while(&mut self.last.lock(), |last| last.results.is_none());
        self.get()
    }

    pub(super) fn require(&self, expected: Digest) {
        self.last.lock().expected = expected;
    }
}

/// Asks for a check at once. The fault falsifies this and all later checks.
type CheckRequest = Option<DigestFault>;

/// Handle of the thread that checks. Dropping it ends the thread.
#[derive(Debug)]
pub(super) struct ConformanceCheck {
    pub(super) status: Arc<SharedStatus>,
    cancel: CancelToken,
    /// The thread ends when the sender is dropped.
    thread: Option<(Sender<CheckRequest>, JoinHandle<()>)>,
}

impl ConformanceCheck {
    /// Starts the thread, which calls `run_vectors` for each check.
    pub(super) fn start(
        expected: Digest,
        run_vectors: impl FnMut(&CancelToken) -> Result<VectorResults, VectorsFailed> + Send + 'static,
    ) -> io::Result<Self> {
        let last = Mutex::new(LastRun { results: None, expected });
        let status =
            Arc::new(SharedStatus { last, ended: Condvar::new(), tasks: TaskCounts::default() });
        let cancel = CancelToken::new()?;
        let (sender, requests) = channel();
        let checker = Checker { status: status.clone(), cancel: cancel.clone(), requests };
        let thread =
            Builder::new().name("conformance".to_owned()).spawn(|| checker.run(run_vectors))?;
        Ok(Self { status, cancel, thread: Some((sender, thread)) })
    }

    pub(super) fn repeat(&self, fault: CheckRequest) {
        if let Some((requests, _)) = &self.thread {
            // The thread receives for as long as this sender exists.
            requests.send(fault).ok();
        }
    }
}

impl Drop for ConformanceCheck {
    fn drop(&mut self) {
        if let Some((requests, thread)) = self.thread.take() {
            drop(requests);
            self.cancel.cancel();
            // The thread removes the control group of a check in progress.
            thread.join().ok();
        }
    }
}

struct Checker {
    status: Arc<SharedStatus>,
    cancel: CancelToken,
    requests: Receiver<CheckRequest>,
}

impl Checker {
    fn run(
        self,
        mut run_vectors: impl FnMut(&CancelToken) -> Result<VectorResults, VectorsFailed>,
    ) {
        let mut fault: CheckRequest = None;
        loop {
            let ended_before = self.status.tasks.ended.load(Ordering::SeqCst);
            let mut results = run_vectors(&self.cancel);
            let pause = if results.is_ok() { INTERVAL } else { RETRY_INTERVAL };
            // More tasks have begun by now than had ended before the check, so one ran beside it. A
            // wrong digest counts even then, because load cannot change a result.
            let is_disturbed =
                results.is_err() && self.status.tasks.begun.load(Ordering::SeqCst) > ended_before;
            if let (Ok(results), Some(fault)) = (&mut results, &fault) {
                results.digest = fault(results.digest);
            }
            let previous = self.status.get();
            if !is_disturbed {
                self.status.last.lock().results = Some(results);
            }
            self.status.ended.notify_all();
            let status = self.status.get();
            let waiting = self.requests.try_recv();
            if matches!(waiting, Err(TryRecvError::Disconnected)) {
                // The node stops and may have cancelled this check, so its failure is not logged.
                return;
            }
            match status {
                _ if is_disturbed => tracing::warn!(target: LOG_TARGET, "engine_check_disturbed"),
                _ if status == previous => {}
                EngineStatus::Conforming => tracing::info!(target: LOG_TARGET, "engine_conforms"),
                _ => tracing::error!(target: LOG_TARGET, reason = %status, "engine_check_failed"),
            }
            match waiting.or_else(|_| self.requests.recv_timeout(pause)) {
                Ok(next) => fault = next,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{SyncSender, sync_channel};

    use palisade_protocol::job::DeclineReason;

    use super::*;

    const EXPECTED: Digest = Digest([1; 32]);
    const OTHER: Digest = Digest([2; 32]);

    type Results = Result<VectorResults, VectorsFailed>;

    fn found(digest: Digest) -> Results {
        Ok(VectorResults { digest, remark: "functions/Exp-3 differs".to_owned() })
    }

    /// A check whose runs end when the test sends their results. The sender must be dropped first.
    fn start() -> (ConformanceCheck, SyncSender<Results>) {
        let (sender, results) = sync_channel(0);
        let run = move |_: &CancelToken| results.recv().unwrap_or_else(|_| found(EXPECTED));
        (ConformanceCheck::start(EXPECTED, run).unwrap(), sender)
    }

    fn next_status(check: &ConformanceCheck, previous: &EngineStatus) -> EngineStatus {
        let mut last = check.status.last.lock();
        check.status.ended.wait_while(&mut last, |last| last.status() == *previous);
        last.status()
    }

    #[test]
    fn another_digest_stops_runs_until_a_check_passes() {
        let (check, results) = start();
        assert_eq!(check.status.get(), EngineStatus::Unchecked);
        results.send(found(OTHER)).unwrap();
        let status = check.status.wait_for_first_check();
        assert_eq!(status.decline_reason(), Some(DeclineReason::NotConforming));
        for part in [&OTHER.to_string(), &EXPECTED.to_string(), "functions/Exp-3"] {
            assert!(status.to_string().contains(part), "{status}");
        }
        check.repeat(None);
        results.send(found(EXPECTED)).unwrap();
        assert_eq!(next_status(&check, &status), EngineStatus::Conforming);
    }

    #[test]
    fn a_failure_beside_a_job_counts_only_if_it_has_another_digest() {
        let (check, results) = start();
        let end_check = |end| {
            check.repeat(None);
            results.send(end).unwrap();
        };
        let killed = || Err(VectorsFailed::Sandbox("killed".to_owned()));
        results.send(found(EXPECTED)).unwrap();
        check.status.wait_for_first_check();
        let task = check.status.begin_task();
        // The thread has judged the first failure by the time that it takes the second.
        end_check(killed());
        end_check(killed());
        assert_eq!(check.status.get(), EngineStatus::Conforming);
        end_check(found(OTHER));
        let differs = next_status(&check, &EngineStatus::Conforming);
        assert!(matches!(differs, EngineStatus::NotConforming(_)));
        drop(task);
        end_check(killed());
        assert!(matches!(next_status(&check, &differs), EngineStatus::SandboxFailed(_)));
    }

    #[test]
    fn a_host_that_was_too_slow_is_soon_checked_again() {
        let slow = Err(VectorsFailed::Engine("too slow".to_owned()));
        let mut results = [slow, found(EXPECTED)].into_iter();
        let run = move |_: &CancelToken| results.next().unwrap();
        let check = ConformanceCheck::start(EXPECTED, run).unwrap();
        let is_out = |last: &mut LastRun| last.status() != EngineStatus::Conforming;
        check.status.ended.wait_while_for(&mut check.status.last.lock(), is_out, INTERVAL / 5);
        assert_eq!(check.status.get(), EngineStatus::Conforming);
    }

    #[test]
    fn a_check_without_a_digest_fails() {
        let reason = |failed| EngineStatus::of(Err(failed), &EXPECTED).decline_reason();
        assert_eq!(
            reason(VectorsFailed::Engine(String::new())),
            Some(DeclineReason::NotConforming)
        );
        assert_eq!(reason(VectorsFailed::Sandbox(String::new())), Some(DeclineReason::Unavailable));
    }

    #[test]
    fn an_injected_fault_can_falsify_the_digest() {
        let check = ConformanceCheck::start(EXPECTED, |_| found(EXPECTED)).unwrap();
        assert_eq!(check.status.wait_for_first_check(), EngineStatus::Conforming);
        check.repeat(Some(Box::new(|_| OTHER)));
        let falsified = next_status(&check, &EngineStatus::Conforming);
        assert!(matches!(falsified, EngineStatus::NotConforming(_)));
        check.repeat(None);
        assert_eq!(next_status(&check, &falsified), EngineStatus::Conforming);
    }

    /// An operator has installed the next release before the upgrade's height.
    #[test]
    fn an_engine_conforms_only_while_the_chain_requires_its_digest() {
        let (check, results) = start();
        results.send(found(OTHER)).unwrap();
        assert_eq!(
            check.status.wait_for_first_check().decline_reason(),
            Some(DeclineReason::NotConforming)
        );
        check.status.require(OTHER);
        assert_eq!(check.status.get(), EngineStatus::Conforming);
    }
}
