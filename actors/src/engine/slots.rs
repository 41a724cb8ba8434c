//! The slot threads: each takes the next order, loads its files, runs the model, and reports the end.
//!
//! A slot runs one model at a time, and has a *launcher*: the helper process that starts its
//! sandboxed processes. The execution actor queues one `RunOrder` per seat through
//! `Slots`, and receives the result by a callback.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::Builder;
use std::time::Duration;

use protocol::codec::decode_canonical;
use protocol::digest::JobId;
use protocol::job::DeclineReason;
use protocol::manifest::ModelManifest;
use sandbox::CancelToken;
use storage::blobs::BlobClass;
use storage::handle::StorageHandle;

use crate::blob_fetch::Inputs;
use crate::engine::{Engine, RunEnd, RunSlot, SeatWork};
use crate::execution::workflow::RunOrder;

/// Maximum number of runs that wait for a slot. The execution actor starts no more runs than there
/// are slots, so this is only a precaution.
const QUEUE_MAX: usize = 256;
/// Maximum time to wait for the slot threads at shutdown. A slot gives its launcher one second to end.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
const LOG_TARGET: &str = "sandbox";

struct QueuedRun {
    order: RunOrder,
    cancel: CancelToken,
}

/// Receives the end of each run. It is called on the slot's thread, or from [`Slots::start_run`] if
/// the run cannot be queued.
pub(crate) type RunCallback = Arc<dyn Fn(JobId, RunEnd) + Send + Sync>;

/// Starts and stops runs on the slot threads.
pub(crate) struct Slots {
    /// Set to `None` at shutdown: the threads end when this sender is dropped.
    orders: Option<SyncSender<QueuedRun>>,
    /// Closed when the last thread has ended. Never receives a value.
    ended: Receiver<()>,
    running: HashMap<JobId, CancelToken>,
    on_end: RunCallback,
}

impl Slots {
    /// Starts a thread for each slot of the engine. Dropping `Self` ends the threads, and waits until their
    /// launchers and control groups are removed.
    pub(crate) fn start(
        engine: &Arc<dyn Engine>,
        storage: &StorageHandle,
        inputs: &Inputs,
        on_end: RunCallback,
    ) -> std::io::Result<Self> {
        let (orders, queue) = sync_channel(QUEUE_MAX);
        let queue = Arc::new(Mutex::new(queue));
        let (alive, ended) = sync_channel(0);
        for index in 0..u32::try_from(engine.slots()).unwrap_or(u32::MAX) {
            let thread = SlotThread {
                engine: engine.clone(),
                storage: storage.clone(),
                inputs: inputs.clone(),
                on_end: on_end.clone(),
                queue: queue.clone(),
                index,
                _alive: alive.clone(),
            };
            Builder::new().name(format!("slot-{index}")).spawn(move || thread.run())?;
        }
        Ok(Self { orders: Some(orders), ended, running: HashMap::new(), on_end })
    }

    pub(crate) fn start_run(&mut self, order: RunOrder) {
        let job = order.job;
        let Ok(cancel) = CancelToken::new() else {
            (self.on_end)(job, RunEnd::declined(DeclineReason::Unavailable, "setup_failed"));
            return;
        };
        self.running.insert(job, cancel.clone());
        let run = QueuedRun { order, cancel };
        let queue = self.orders.as_ref();
        if queue.is_none_or(|queue| queue.try_send(run).is_err()) {
            self.running.remove(&job);
            (self.on_end)(job, RunEnd::declined(DeclineReason::Unavailable, "setup_failed"));
        }
    }

    pub(crate) fn stop(&mut self, job: &JobId) {
        if let Some(cancel) = self.running.remove(job) {
            cancel.cancel();
        }
    }

    /// Forgets a run whose end was reported.
    pub(crate) fn ended(&mut self, job: &JobId) {
        self.running.remove(job);
    }

    /// Number of runs that are queued or in progress, without those that were stopped.
    pub(crate) fn running(&self) -> usize {
        self.running.len()
    }
}

impl Drop for Slots {
    fn drop(&mut self) {
        for cancel in self.running.values() {
            cancel.cancel();
        }
        self.orders = None;
        if self.ended.recv_timeout(SHUTDOWN_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            tracing::warn!(target: LOG_TARGET, "slots_still_running");
        }
    }
}

struct SlotThread {
    engine: Arc<dyn Engine>,
    storage: StorageHandle,
    inputs: Inputs,
    on_end: RunCallback,
    queue: Arc<Mutex<Receiver<QueuedRun>>>,
    index: u32,
    /// Dropped when the thread ends, after its slot.
    _alive: SyncSender<()>,
}

impl SlotThread {
    fn run(self) {
        let mut slot: Option<Box<dyn RunSlot>> = None;
        loop {
            let next = self.queue.lock().unwrap_or_else(PoisonError::into_inner).recv();
            let Ok(QueuedRun { order, cancel }) = next else {
                return;
            };
            let job = order.job;
            // A node's panic hook ends the process. Without such a hook, the thread must survive, or its
            // seats would get no result. The state of the old slot is unknown, so a new one is created.
            let run = AssertUnwindSafe(|| self.serve(&mut slot, order, &cancel));
            let end = catch_unwind(run).unwrap_or_else(|_| {
                tracing::error!(target: LOG_TARGET, slot = self.index, %job, "slot_panicked");
                slot = None;
                RunEnd::declined(DeclineReason::Unavailable, "launcher_lost")
            });
            (self.on_end)(job, end);
        }
    }

    /// Loads the files of an order and runs it. The job fails without a run if the client has not
    /// proved that it had the input's bytes and not only their hash (`JobSpec::proves_input`).
    fn serve(
        &self,
        slot: &mut Option<Box<dyn RunSlot>>,
        order: RunOrder,
        cancel: &CancelToken,
    ) -> RunEnd {
        let job = order.job;
        let Some(slot) = self.slot(slot) else {
            return RunEnd::declined(DeclineReason::Unavailable, "setup_failed");
        };
        match self.load(order) {
            Ok(work) => {
                let is_proven = work.order.spec.proves_input(&work.order.client, &work.bundle);
                self.inputs.note_proof(job, is_proven);
                if is_proven { slot.run(&work, cancel) } else { RunEnd::input_not_shown(&work) }
            }
            Err(missing) => {
                tracing::warn!(target: LOG_TARGET, %job, missing, "run_files_missing");
                RunEnd::declined(DeclineReason::Unavailable, "setup_failed")
            }
        }
    }

    /// Returns the thread's slot, and creates it if there is none yet.
    fn slot<'a>(&self, slot: &'a mut Option<Box<dyn RunSlot>>) -> Option<&'a mut Box<dyn RunSlot>> {
        if slot.is_none() {
            match self.engine.slot(self.index) {
                Ok(created) => *slot = Some(created),
                Err(reason) => tracing::warn!(target: LOG_TARGET, reason, "slot_failed"),
            }
        }
        slot.as_mut()
    }

    /// Reads manifests and files. Storage verifies their hashes. The error names the missing item.
    fn load(&self, order: RunOrder) -> Result<SeatWork, &'static str> {
        let (blobs, root) = (self.storage.blobs(), order.spec.model_root());
        let model = blobs
            .manifest(BlobClass::Model, root)
            .ok()
            .and_then(|bytes| decode_canonical::<ModelManifest>(&bytes).ok())
            .ok_or("model manifest")?;
        let (input, bundle) =
            self.inputs.load(&self.storage, &order.job, &order.spec).ok_or("input")?;
        let model_file = blobs.file(BlobClass::Model, root).or(Err("model file"))?;
        Ok(SeatWork { order, model, input, model_file, bundle })
    }
}
