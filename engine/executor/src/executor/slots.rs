//! The slot threads: each takes the next task, loads or runs a model, and reports the end.
//!
//! A slot performs one task at a time, and has a *launcher*: the helper process that starts its
//! sandboxed processes. The executor queues the tasks through `Slots`, never more than there are
//! threads, and receives their ends as messages.

use std::collections::HashMap;
use std::io::Read;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::Builder;
use std::time::Duration;

use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::manifest::{InputManifest, ModelManifest};
use palisade_sandbox::{CancelToken, SharedFile};
use parking_lot::Mutex;

use crate::capacity::Allowance;
use crate::engine::{Engine, RunEnd, RunSlot, SeatWork};
use crate::seat::{ModelKey, RunAttempt, RunOrder};
use crate::workflow::EXTRA_SANDBOXES;

/// Maximum time to wait for the slot threads at shutdown. A slot gives its launcher one second to end.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
const LOG_TARGET: &str = "sandbox";

/// Where slots find models and inputs: the storage of a node, or the cache and the memory of a worker.
/// The methods are called on slot threads, and may block.
pub trait SlotFiles: Send + Sync + 'static {
    /// The manifest of a model, which matches its root.
    fn manifest(&self, root: Digest) -> Option<ModelManifest>;

    /// Opens the file of a model. The loader checks its hash.
    fn open_model(&self, root: Digest) -> Option<Box<dyn Read>>;

    /// Deletes the file of a model if it does not match its manifest, and returns whether that was so.
    fn discard_if_damaged(&self, root: Digest) -> bool;

    /// The input of a job, which matches its root.
    fn input(&self, order: &RunOrder) -> Option<(InputManifest, Vec<u8>)>;

    /// Learns whether the client has proved that it had the input.
    fn note_proof(&self, _job: JobId, _is_proven: bool) {}
}

/// What a slot reports.
#[derive(Debug)]
pub enum TaskEnd {
    Load { model: ModelKey, end: Result<SharedFile, DeclineReason> },
    Run { job: JobId, end: Box<RunEnd> },
}

type ReportFn = Arc<dyn Fn(TaskEnd) + Send + Sync>;

enum SlotTask {
    Load { model: ModelKey, free_bytes: u64 },
    Run { order: Box<RunOrder>, attempt: RunAttempt, allowance: Allowance, model: SharedFile },
}

/// Starts and stops tasks on the slot threads.
pub(super) struct Slots {
    /// Set to `None` at shutdown: the threads end when this sender is dropped.
    tasks: Option<SyncSender<(SlotTask, CancelToken)>>,
    /// Closed when the last thread has ended. Never receives a value.
    ended: Receiver<()>,
    /// The token and the number of threads of each run.
    running: HashMap<JobId, (CancelToken, u16)>,
    /// Cancels all loads at shutdown. Until then a load goes on, because other jobs may follow.
    loads: CancelToken,
    report: ReportFn,
}

impl Slots {
    /// Starts the threads. Dropping `Self` ends them, and waits until their launchers and control groups
    /// are removed.
    pub(super) fn start(
        engine: &Arc<dyn Engine>,
        files: &Arc<dyn SlotFiles>,
        report: ReportFn,
    ) -> std::io::Result<Self> {
        let threads =
            if engine.slots() == 0 { 0 } else { engine.slots() + usize::from(EXTRA_SANDBOXES) };
        // The executor never has more tasks than threads, so the queue always has room.
        let (tasks, queue) = sync_channel(threads);
        let queue = Arc::new(Mutex::new(queue));
        let (alive, ended) = sync_channel(0);
        for index in (0..).take(threads) {
            let thread = SlotThread {
                engine: engine.clone(),
                files: files.clone(),
                report: report.clone(),
                queue: queue.clone(),
                index,
                _alive: alive.clone(),
            };
            Builder::new().name(format!("slot-{index}")).spawn(move || thread.run())?;
        }
        let running = HashMap::new();
        let loads = CancelToken::new()?;
        Ok(Self { tasks: Some(tasks), ended, running, loads, report })
    }

    pub(super) fn start_load(&self, model: ModelKey, free_bytes: u64) {
        if !self.queue(SlotTask::Load { model, free_bytes }, self.loads.clone()) {
            // The scheduler waits for the end of every load, even of one that has not begun.
            let end = Err(DeclineReason::Unavailable);
            (self.report)(TaskEnd::Load { model, end });
        }
    }

    pub(super) fn start_run(
        &mut self,
        order: Box<RunOrder>,
        attempt: RunAttempt,
        allowance: Allowance,
        model: Option<SharedFile>,
    ) {
        let job = order.job;
        if let (Some(model), Ok(cancel)) = (model, CancelToken::new())
            && self.queue(SlotTask::Run { order, attempt, allowance, model }, cancel.clone())
        {
            self.running.insert(job, (cancel, allowance.threads));
        } else {
            let end = Box::new(RunEnd::declined(DeclineReason::Unavailable, "setup_failed"));
            (self.report)(TaskEnd::Run { job, end });
        }
    }

    fn queue(&self, task: SlotTask, cancel: CancelToken) -> bool {
        self.tasks.as_ref().is_some_and(|tasks| tasks.try_send((task, cancel)).is_ok())
    }

    pub(super) fn stop(&mut self, job: &JobId) {
        if let Some((cancel, _)) = self.running.remove(job) {
            cancel.cancel();
        }
    }

    /// Forgets a run whose end was reported.
    pub(super) fn ended(&mut self, job: &JobId) {
        self.running.remove(job);
    }

    /// The number of threads of each run.
    pub(super) fn threads(&self) -> impl Iterator<Item = u16> {
        self.running.values().map(|(_, threads)| *threads)
    }

    /// Number of runs that are queued or in progress, without those that were stopped.
    pub(super) fn running(&self) -> usize {
        self.running.len()
    }
}

impl Drop for Slots {
    fn drop(&mut self) {
        // A thread notices the closed queue only between tasks, so those are cancelled first.
        for cancel in self.running.values().map(|(cancel, _)| cancel).chain([&self.loads]) {
            cancel.cancel();
        }
        self.tasks = None;
        if self.ended.recv_timeout(SHUTDOWN_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            tracing::warn!(target: LOG_TARGET, "slots_still_running");
        }
    }
}

struct SlotThread {
    engine: Arc<dyn Engine>,
    files: Arc<dyn SlotFiles>,
    report: ReportFn,
    queue: Arc<Mutex<Receiver<(SlotTask, CancelToken)>>>,
    index: u32,
    /// Dropped when the thread ends, after its slot.
    _alive: SyncSender<()>,
}

impl SlotThread {
    fn run(self) {
        let mut slot: Option<Box<dyn RunSlot>> = None;
        loop {
            // A statement of its own, so that the lock is released before the task is performed.
            let next = self.queue.lock().recv();
            let Ok((task, cancel)) = next else {
                return;
            };
            (self.report)(match task {
                SlotTask::Load { model, free_bytes } => {
                    let end = self
                        .with_slot(&mut slot, |slot| self.load(slot, model, free_bytes, &cancel));
                    let end = end.unwrap_or(Err(DeclineReason::Unavailable));
                    TaskEnd::Load { model, end }
                }
                SlotTask::Run { order, attempt, allowance, model } => {
                    let job = order.job;
                    let end = self
                        .with_slot(&mut slot, |slot| {
                            self.serve(slot, *order, attempt, allowance, model, &cancel)
                        })
                        .unwrap_or_else(|label| {
                            RunEnd::declined(DeclineReason::Unavailable, label)
                        });
                    TaskEnd::Run { job, end: Box::new(end) }
                }
            });
        }
    }

    /// Calls `work` with the thread's slot, which is created if there is none yet. The error is a label
    /// for metrics.
    fn with_slot<T>(
        &self,
        slot: &mut Option<Box<dyn RunSlot>>,
        work: impl FnOnce(&mut dyn RunSlot) -> T,
    ) -> Result<T, &'static str> {
        // A node's panic hook ends the process. Without such a hook, the thread must survive, or its
        // seats would get no result. The state of the old slot is unknown, so it is not put back.
        let attempt = AssertUnwindSafe(|| {
            let taken = slot.take().map_or_else(|| self.engine.slot(self.index), Ok);
            let mut taken = taken.map_err(|reason| {
                tracing::warn!(target: LOG_TARGET, reason, "slot_failed");
                "setup_failed"
            })?;
            let result = work(taken.as_mut());
            *slot = Some(taken);
            Ok(result)
        });
        catch_unwind(attempt).unwrap_or_else(|_| {
            tracing::error!(target: LOG_TARGET, slot = self.index, "slot_panicked");
            Err("launcher_lost")
        })
    }

    /// Streams the file of a model to a loader, which checks its hash.
    fn load(
        &self,
        slot: &mut dyn RunSlot,
        ModelKey { engine, root }: ModelKey,
        free_bytes: u64,
        cancel: &CancelToken,
    ) -> Result<SharedFile, DeclineReason> {
        let file = self.files.open_model(root);
        let Some((model, mut file)) = self.files.manifest(root).zip(file) else {
            tracing::warn!(target: LOG_TARGET, %root, "model_file_missing");
            return Err(DeclineReason::ModelMissing);
        };
        slot.load(engine, &model, &mut file, free_bytes, cancel).inspect_err(|reason| {
            // The loader is not trusted, so its failure alone deletes nothing: the file is checked
            // again outside the sandbox.
            let is_damaged =
                *reason == DeclineReason::ModelMissing && self.files.discard_if_damaged(root);
            let cause = if is_damaged { "file_damaged" } else { reason.name() };
            tracing::warn!(target: LOG_TARGET, %root, reason = cause, "load_failed");
        })
    }

    /// Reads the input of an order and runs it. The job fails without a run if the client has not
    /// proved that it had the input's bytes and not only their hash (`JobSpec::proves_input`).
    fn serve(
        &self,
        slot: &mut dyn RunSlot,
        order: RunOrder,
        attempt: RunAttempt,
        allowance: Allowance,
        loaded_model: SharedFile,
        cancel: &CancelToken,
    ) -> RunEnd {
        let job = order.job;
        let input = self.files.input(&order);
        let Some((model, (input, bundle))) =
            self.files.manifest(order.spec.model_root()).zip(input)
        else {
            tracing::warn!(target: LOG_TARGET, %job, "run_files_missing");
            return RunEnd::declined(DeclineReason::Unavailable, "setup_failed");
        };
        let is_proven = order.spec.proves_input(&order.client, &bundle);
        self.files.note_proof(job, is_proven);
        let work = SeatWork { order, attempt, allowance, model, input, loaded_model, bundle };
        if is_proven { slot.run(&work, cancel) } else { RunEnd::input_not_shown(&work) }
    }
}
