//! Performs the intents of the scheduler on the slot threads, and keeps the loaded models.
//! The execution actor of a node owns an [`Executor`], and so does a worker.

mod metrics;
mod reservations;
mod slots;
mod timing;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io};

use palisade_protocol::digest::JobId;
use palisade_protocol::job::DeclineReason;
use palisade_sandbox::SharedFile;

pub use self::metrics::ExecutorMetrics;
use self::reservations::Reservations;
use self::slots::Slots;
pub use self::slots::{SlotFiles, TaskEnd};
use self::timing::Timing;
use crate::capacity::{Allowance, Capacity};
use crate::engine::{Engine, RunEnd};
use crate::run_limits;
use crate::seat::{ModelKey, ModelUse, RunAttempt, RunOrder, SeatResult};
use crate::workflow::{Input, Intent, Scheduler};

/// How the sandboxes of a host divide the memory that its loaded models leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryPolicy {
    /// Each may use all of it. If they exhaust it together, the kernel kills one of them.
    Overcommit,
    /// Their limits add up to no more than there is. This is for a container, in which the kernel would
    /// kill every process.
    Reserve,
}

/// What has happened to a run.
#[derive(Debug)]
pub enum RunProgress {
    Started(JobId),
    Ended { job: JobId, end: Result<Box<SeatResult>, DeclineReason> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TaskId {
    Load(ModelKey),
    Run(JobId),
}

/// Loads models and runs jobs on this host. No method blocks.
pub struct Executor {
    workflow: Scheduler,
    slots: Slots,
    capacity: Capacity,
    models: BTreeMap<ModelKey, SharedFile>,
    /// The runs that the workflow has started.
    runs: BTreeMap<JobId, (Box<RunOrder>, RunAttempt)>,
    /// Only with [`MemoryPolicy::Reserve`].
    reservations: Option<Reservations<TaskId>>,
    timing: Timing,
    metrics: ExecutorMetrics,
}

impl fmt::Debug for Executor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Executor")
    }
}

impl Executor {
    /// Starts the slot threads. They call `report`, whose argument must be passed to [`Self::task_ended`].
    ///
    /// # Errors
    /// If a thread cannot be started.
    pub fn start(
        engine: &Arc<dyn Engine>,
        files: Arc<dyn SlotFiles>,
        policy: MemoryPolicy,
        metrics: ExecutorMetrics,
        report: impl Fn(TaskEnd) + Send + Sync + 'static,
    ) -> io::Result<Self> {
        metrics.set_host(engine.slots(), &engine.tier());
        // One share for each slot, and one for a large job.
        let shares = engine.slots() as u64 + 1;
        Ok(Self {
            workflow: Scheduler::new(engine.slots()),
            slots: Slots::start(engine, &files, Arc::new(report))?,
            capacity: engine.capacity(),
            models: BTreeMap::new(),
            runs: BTreeMap::new(),
            reservations: (policy == MemoryPolicy::Reserve).then(|| Reservations::new(shares)),
            timing: Timing::default(),
            metrics,
        })
    }

    /// Queues a run, whose model and input the [`SlotFiles`] have.
    pub fn run(&mut self, order: Box<RunOrder>) -> Vec<RunProgress> {
        self.timing.queued(&order);
        self.step(Input::Run(order))
    }

    /// Like [`Self::run`], but the job gets only a trial.
    pub fn run_trial(&mut self, order: Box<RunOrder>) -> Vec<RunProgress> {
        self.timing.queued(&order);
        self.step(Input::Try(order))
    }

    /// Loads a model that the [`SlotFiles`] have, unless a loader is busy or it would push out another one.
    pub fn preload(&mut self, usage: ModelUse) {
        self.step(Input::Preload(usage));
    }

    /// Stops a run. Its end is not reported.
    pub fn stop(&mut self, job: JobId) -> Vec<RunProgress> {
        self.timing.remove(&job);
        self.step(Input::Stop(job))
    }

    /// Handles the report of a slot.
    pub fn task_ended(&mut self, end: TaskEnd) -> Vec<RunProgress> {
        let (task, failure) = match &end {
            TaskEnd::Load { model, end } => (TaskId::Load(*model), end.as_ref().err()),
            TaskEnd::Run { job, end } => {
                self.slots.ended(job);
                (TaskId::Run(*job), end.result.as_ref().err())
            }
        };
        // The scheduler is not told of a task that is repeated, which for it is still running.
        if let Some(reservations) = &mut self.reservations
            && reservations.ended(task, failure.copied())
        {
            tracing::info!(?task, "repeated_with_more_memory");
            self.start_waiting_tasks();
            return Vec::new();
        }
        let input = match end {
            TaskEnd::Load { model, end } => {
                self.timing.load_ended(model);
                Input::LoadEnded { model, end: self.load_ended(model, end) }
            }
            TaskEnd::Run { job, end } => {
                self.runs.remove(&job);
                self.metrics.ended(&end);
                if let Some(end) = abnormal_end(&end) {
                    tracing::warn!(target: "palisade_sandbox", %job, end, "run_failed");
                }
                Input::RunEnded { job, end: end.result.map(Box::new) }
            }
        };
        self.step(input)
    }

    /// The state of the queue and of the loaded models.
    #[must_use]
    pub const fn workflow(&self) -> &Scheduler {
        &self.workflow
    }

    /// Whether a sandbox of this job has not ended yet, even if the run was stopped.
    #[must_use]
    pub fn is_running(&self, job: &JobId) -> bool {
        self.runs.contains_key(job)
    }

    /// Whether a further run would have to wait for memory.
    #[must_use]
    pub fn is_short_of_memory(&self) -> bool {
        self.reservations.as_ref().is_some_and(|memory| memory.is_exhausted(self.free_bytes()))
    }

    fn step(&mut self, input: Input) -> Vec<RunProgress> {
        let mut progress = Vec::new();
        let mut killed_while_waiting = None;
        for intent in self.workflow.step(input) {
            match intent {
                // A model's need for memory is known only after it has been loaded.
                Intent::Load(model) => self.request(TaskId::Load(model), u64::MAX),
                Intent::Unload(model) => {
                    self.models.remove(&model);
                    self.update_models();
                }
                Intent::Start(order, attempt) => {
                    let job = order.job;
                    let needed_bytes = self.needed_bytes(&order);
                    if attempt == RunAttempt::Full {
                        progress.push(RunProgress::Started(job));
                    }
                    self.runs.insert(job, (order, attempt));
                    self.request(TaskId::Run(job), needed_bytes);
                }
                Intent::Kill(job) => {
                    self.slots.stop(&job);
                    if let Some(reservations) = &mut self.reservations
                        && reservations.cancel(TaskId::Run(job))
                    {
                        killed_while_waiting = Some(job);
                    }
                }
                Intent::Report { job, end } => {
                    let times = self.timing.remove(&job);
                    let end = end.map(|result| Box::new(SeatResult { times, ..*result }));
                    progress.push(RunProgress::Ended { job, end });
                }
            }
        }
        // This run has never reached a slot, so no thread will report the end that the scheduler
        // waits for.
        if let Some(job) = killed_while_waiting {
            let end = Box::new(RunEnd::declined(DeclineReason::Unavailable, "cancelled"));
            progress.extend(self.task_ended(TaskEnd::Run { job, end }));
        }
        self.start_waiting_tasks();
        progress
    }

    /// The memory with which a run gets its full limit.
    fn needed_bytes(&self, order: &RunOrder) -> u64 {
        let model_bytes = self.models.get(&ModelKey::of(&order.spec)).map_or(0, SharedFile::bytes);
        let limits = run_limits::of_run(&order.spec, RunAttempt::Full, model_bytes);
        limits.memory_bytes.saturating_add(buffer_bytes(order))
    }

    fn request(&mut self, task: TaskId, needed_bytes: u64) {
        match &mut self.reservations {
            Some(memory) => memory.request(task, needed_bytes),
            None => self.start_task(task, u64::MAX),
        }
    }

    fn start_waiting_tasks(&mut self) {
        let free_bytes = self.free_bytes();
        while let Some((task, bytes)) =
            self.reservations.as_mut().and_then(|memory| memory.grant(free_bytes))
        {
            self.start_task(task, bytes);
        }
        self.metrics.running.set(i64::try_from(self.slots.running()).unwrap_or(i64::MAX));
    }

    fn start_task(&mut self, task: TaskId, reserved_bytes: u64) {
        self.timing.started(task);
        match task {
            TaskId::Load(model) => {
                let free_bytes =
                    self.capacity.loaded_bytes_max().saturating_sub(self.loaded_bytes());
                // The limit applies to the loader, and again to the model that it writes.
                self.slots.start_load(model, free_bytes.min(reserved_bytes / 2));
            }
            TaskId::Run(job) => {
                let Some((order, attempt)) = self.runs.get(&job).cloned() else { return };
                let model = self.models.get(&ModelKey::of(&order.spec)).cloned();
                // A trial runs beside the slots, whose runs may have all cores.
                let threads = match attempt {
                    RunAttempt::Trial => 1,
                    RunAttempt::Full => self.capacity.threads(order.lane, self.slots.threads()),
                };
                let memory_bytes =
                    self.free_bytes().min(reserved_bytes.saturating_sub(buffer_bytes(&order)));
                self.slots.start_run(order, attempt, Allowance { threads, memory_bytes }, model);
            }
        }
    }

    fn free_bytes(&self) -> u64 {
        self.capacity.free_bytes(self.loaded_bytes())
    }

    /// Keeps a model that was loaded, and returns its length.
    fn load_ended(
        &mut self,
        model: ModelKey,
        end: Result<SharedFile, DeclineReason>,
    ) -> Result<u64, DeclineReason> {
        // The loaders of several lanes can have counted on the same memory.
        let end = end.and_then(|loaded| match self.loaded_bytes() + loaded.bytes() {
            needed_bytes if needed_bytes > self.capacity.loaded_bytes_max() => {
                tracing::warn!(root = %model.root, needed_bytes, "model_memory_exhausted");
                Err(DeclineReason::Unavailable)
            }
            _ => Ok(loaded),
        });
        self.metrics
            .loads
            .with_label_values(&[if end.is_ok() { "loaded" } else { "failed" }])
            .inc();
        let bytes = end.as_ref().map(SharedFile::bytes).map_err(|reason| *reason);
        if let Ok(loaded) = end {
            self.models.insert(model, loaded);
        }
        self.update_models();
        bytes
    }

    fn loaded_bytes(&self) -> u64 {
        self.models.values().map(SharedFile::bytes).sum()
    }

    fn update_models(&self) {
        let bytes = self.loaded_bytes();
        self.metrics.models.set(i64::try_from(self.models.len()).unwrap_or(i64::MAX));
        self.metrics.model_bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }
}

/// The copies of a run's input and output that this process makes, outside of the sandbox's limit.
fn buffer_bytes(order: &RunOrder) -> u64 {
    order.spec.input.file_bytes.saturating_add(order.spec.params.out_bytes).saturating_mul(2)
}

/// Describes the end of a run that started and gave no answer, unless this node cancelled it. The
/// chain shows the answers, and runs are cancelled whenever others decide the job first.
#[must_use]
pub fn abnormal_end(run: &RunEnd) -> Option<String> {
    let reason = run.result.as_ref().err()?;
    let is_abnormal = !matches!(run.outcome, "cancelled" | "setup_failed");
    is_abnormal.then(|| format!("{} {}", run.outcome, reason.name()))
}

#[cfg(test)]
mod tests {
    use palisade_protocol::attestation::{Answer, TraceHasher};
    use palisade_protocol::digest::sha256;
    use palisade_protocol::job::{JobSecret, Outcome};
    use palisade_protocol::units::Fuel;

    use super::*;
    use crate::seat::RunTimes;

    #[test]
    fn only_abnormal_ends_are_audited() {
        let declined = |reason, outcome| abnormal_end(&RunEnd::declined(reason, outcome));
        assert_eq!(declined(DeclineReason::Unavailable, "cancelled"), None);
        assert_eq!(declined(DeclineReason::Unavailable, "setup_failed"), None);
        let killed = declined(DeclineReason::SandboxViolation, "seccomp_violation");
        assert_eq!(killed.as_deref(), Some("seccomp_violation sandbox_violation"));

        let mut run = RunEnd::declined(DeclineReason::Crashed, "exited");
        assert_eq!(abnormal_end(&run).as_deref(), Some("exited crashed"));
        let digest = sha256(b"any");
        let trace = TraceHasher::new(&JobId(digest), &JobSecret([0; JobSecret::LEN])).finish(&[]);
        let answer = Answer {
            outcome: Outcome::InputNotShown,
            result_root: digest,
            output_bytes: 0,
            fuel: Fuel(0),
            trace_hash: trace.hash(),
        };
        run.result =
            Ok(SeatResult { answer, trace, output: Vec::new(), times: RunTimes::default() });
        assert_eq!(abnormal_end(&run), None);
    }
}
