//! Decides which models are loaded, and which run gets the next sandbox slot. Pure.
//!
//! ```text
//!  waits for its model ──▶ waits for a slot ──▶ runs ──▶ reported
//!                             ▲        │                    ▲
//!                 out of time └─ trial ┴────────────────────┘
//! ```
//! **Slots.** Short jobs go first, but a lane with waiting jobs gets at least one slot, and long jobs
//! always leave one to short ones, unless there is only one. A killed run keeps its slot until it has ended.
//! Large jobs take none of these slots. They run one at a time in an extra one.
//!
//! **Order.** Within a lane the earliest deadline goes first. A job with a higher priority fee passes
//! waiting ones, but only as far as their deadlines have time to spare.
//!
//! **Trials.** A job with small files that finds no slot is tried for a few milliseconds in an extra
//! one. Most such jobs end in that time, whatever their fuel limit, and so never wait for a long run.
//!
//! **Loading** takes no slot. Each lane has its own loader and its own memory for models, so a job
//! whose model is loaded never waits for another model, nor a short job for the model of a long one.
//!
//! The jobs actor orders at most one run for each job.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use palisade_protocol::digest::{Address, JobId};
use palisade_protocol::engine::{DEADLINE_FACTOR, RUN_NS_PER_FUEL};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::params::Lane;
use palisade_protocol::units::Height;

use crate::model_memory::{ModelMemory, ModelSize, loaded_bytes_of_lane};
use crate::seat::{ModelKey, ModelUse, RunAttempt, RunOrder, SeatResult};

/// Sandboxes that can be busy besides the slots: a trial, a large job and three loaders.
pub const EXTRA_SANDBOXES: u16 = 5;
/// The most bytes that count as small files.
pub const SMALL_BYTES_MAX: u64 = 4 << 20;
/// A job lets others pass with this part of the work that was ahead of it. Its deadline allows 6 ns for
/// each unit of that work, and a run takes at most 5 ns.
const SPARE_WORK_DIVISOR: u64 = 5;
const _: () = assert!(
    2 * RUN_NS_PER_FUEL * (SPARE_WORK_DIVISOR + 1) <= 3 * DEADLINE_FACTOR * SPARE_WORK_DIVISOR
);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// From the jobs actor: queue a run. Its model and input are stored.
    Run(Box<RunOrder>),
    /// From a worker: like `Run`, but the job gets only a trial, whose lack of time is reported. Its
    /// files must be small.
    Try(Box<RunOrder>),
    /// From a worker: load a stored model without a job, unless a loader is busy or the lane's memory is full.
    Preload(ModelUse),
    /// From the jobs actor: the result of a run is not needed any more.
    Stop(JobId),
    LoadEnded {
        model: ModelKey,
        /// The bytes of memory that the model takes, or the reason why it is not loaded.
        end: Result<u64, DeclineReason>,
    },
    RunEnded {
        job: JobId,
        /// The result, or the reason why there is none.
        end: Result<Box<SeatResult>, DeclineReason>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    Load(ModelKey),
    /// Free the memory of a loaded model.
    Unload(ModelKey),
    /// Start a run, whose model is loaded. Tell the jobs actor if it is a full attempt.
    Start(Box<RunOrder>, RunAttempt),
    /// Kill a run. Its end must still be passed in.
    Kill(JobId),
    /// Send the end of a run to the jobs actor.
    Report {
        job: JobId,
        end: Result<Box<SeatResult>, DeclineReason>,
    },
}

/// The position of a job in the queue.
type QueueKey = (Lane, Height, JobId);

#[derive(Clone, Debug)]
struct ScheduledJob {
    order: Box<RunOrder>,
    model: ModelKey,
    size: ModelSize,
    /// The work of other jobs that may still pass this one.
    spare_work: u64,
    has_failed_trial: bool,
    last_attempt: RunAttempt,
}

impl ScheduledJob {
    fn queue_key(&self) -> QueueKey {
        (self.order.lane, self.order.deadline, self.order.job)
    }
}

#[derive(Clone, Debug)]
struct RunningJob {
    job: ScheduledJob,
    attempt: RunAttempt,
    is_killed: bool,
}

/// The loader and the memory of one lane. A model that both lanes use is loaded once.
#[derive(Clone, Debug, Default)]
struct LaneModels {
    /// [`RunOrder::model_memory`] of the newest order.
    memory: u64,
    loading: Option<ModelKey>,
    /// The models in this lane's memory.
    used: BTreeMap<ModelKey, LastUse>,
}

#[derive(Clone, Copy, Debug)]
struct LastUse {
    /// The value of [`Scheduler::steps`] when a load or a run last started.
    step: u64,
    file_bytes: u64,
}

/// The runs and models of this host. After a restart, the jobs actor orders the runs again.
#[derive(Clone, Debug, Default)]
pub struct Scheduler {
    slots: usize,
    queued: BTreeMap<QueueKey, ScheduledJob>,
    running: BTreeMap<JobId, RunningJob>,
    lanes: BTreeMap<Lane, LaneModels>,
    /// The bytes of each loaded model.
    loaded: BTreeMap<ModelKey, u64>,
    steps: u64,
    /// The intents of the current step.
    intents: Vec<Intent>,
}

impl Scheduler {
    /// `slots` is the number of full attempts of short and long jobs at once.
    #[must_use]
    pub fn new(slots: usize) -> Self {
        Self { slots, ..Self::default() }
    }

    /// Processes an input and returns the intents to perform, in order.
    pub fn step(&mut self, input: Input) -> Vec<Intent> {
        self.steps = self.steps.saturating_add(1);
        match input {
            Input::Run(order) => self.enqueue(order, RunAttempt::Full),
            Input::Try(order) => self.enqueue(order, RunAttempt::Trial),
            Input::Preload(usage) => self.preload(usage),
            Input::Stop(job) => self.stop(job),
            Input::LoadEnded { model, end } => self.load_ended(model, end),
            Input::RunEnded { job, end } => self.run_ended(job, end),
        }
        while let Some(queue_key) = self.next_full_attempt() {
            self.pass_waiting_jobs(queue_key);
            self.start(queue_key, RunAttempt::Full);
        }
        // After the full attempts, so that a job that finds a free slot is not tried first.
        if let Some(queue_key) = self.next_trial() {
            self.start(queue_key, RunAttempt::Trial);
        }
        // Last, because the runs that have just started decide which models must stay.
        self.load_and_unload();
        mem::take(&mut self.intents)
    }

    /// Whether a job of this lane and model would push another model out of memory.
    #[must_use]
    pub fn would_evict(&self, lane: Lane, model: ModelKey, file_bytes: u64) -> bool {
        let Some(models) = self.lanes.get(&lane).filter(|_| !self.has(&model)) else {
            return false;
        };
        let mut memory = ModelMemory::new(models.memory);
        for (kept, used) in &models.used {
            memory.keep(*kept, self.size(kept, used.file_bytes));
        }
        memory.try_keep(model, self.size(&model, file_bytes));
        !memory.kept.contains(&model)
    }

    /// Whether any lane is loading a model.
    #[must_use]
    pub fn is_loading(&self) -> bool {
        self.lanes.values().any(|lane| lane.loading.is_some())
    }

    fn preload(&mut self, ModelUse { model, file_bytes, lane, model_memory }: ModelUse) {
        let unused = LaneModels { memory: model_memory, ..LaneModels::default() };
        // A lane that has seen an order keeps that order's limit.
        self.lanes.entry(lane).or_insert(unused);
        if self.is_loading() || self.has(&model) || self.would_evict(lane, model, file_bytes) {
            return;
        }
        let models = self.lanes.entry(lane).or_default();
        models.loading = Some(model);
        models.used.insert(model, LastUse { step: self.steps, file_bytes });
        self.intents.push(Intent::Load(model));
    }

    fn enqueue(&mut self, order: Box<RunOrder>, last_attempt: RunAttempt) {
        // Nothing would ever start the job, so it is declined at once.
        if self.slots == 0 {
            let end = Err(DeclineReason::Unavailable);
            return self.intents.push(Intent::Report { job: order.job, end });
        }
        let model = ModelKey::of(&order.spec);
        self.lanes.entry(order.lane).or_default().memory = order.model_memory;
        let size = self.size(&model, order.spec.model.file_bytes);
        let all = self.queued.values().chain(self.running.values().map(|run| &run.job));
        let ahead =
            all.filter(|job| job.order.lane == order.lane && job.order.deadline <= order.deadline);
        let ahead = ahead.map(|job| job.order.work.0).fold(0, u64::saturating_add);
        let spare_work = ahead.div_ceil(SPARE_WORK_DIVISOR);
        let job =
            ScheduledJob { order, model, size, spare_work, has_failed_trial: false, last_attempt };
        self.queued.insert(job.queue_key(), job);
    }

    fn size(&self, model: &ModelKey, file_bytes: u64) -> ModelSize {
        ModelSize { file_bytes, loaded_bytes: self.loaded.get(model).copied().unwrap_or(0) }
    }

    fn stop(&mut self, job: JobId) {
        // A queued job has no process, so it can simply be forgotten.
        self.queued.retain(|(_, _, queued), _| *queued != job);
        if let Some(run) = self.running.get_mut(&job).filter(|run| !run.is_killed) {
            // It stays in `running`, because its process occupies the slot until it has ended.
            run.is_killed = true;
            self.intents.push(Intent::Kill(job));
        }
    }

    fn load_ended(&mut self, model: ModelKey, end: Result<u64, DeclineReason>) {
        for lane in self.lanes.values_mut() {
            lane.loading.take_if(|loading| *loading == model);
        }
        match end {
            Ok(bytes) => {
                self.loaded.insert(model, bytes);
                for job in self.queued.values_mut().filter(|job| job.model == model) {
                    job.size.loaded_bytes = bytes;
                }
            }
            Err(reason) => {
                // Jobs that stayed in the queue would have the same load repeated without end.
                for ((_, _, job), _) in self.queued.extract_if(.., |_, job| job.model == model) {
                    self.intents.push(Intent::Report { job, end: Err(reason) });
                }
            }
        }
    }

    fn run_ended(&mut self, job: JobId, end: Result<Box<SeatResult>, DeclineReason>) {
        // Nobody waits for the end of a run that was stopped.
        let Some(run) = self.running.remove(&job).filter(|run| !run.is_killed) else { return };
        // A trial's few milliseconds say nothing about the job's own limit. Reporting `CpuLimit`
        // would make its client pay without a result.
        if run.attempt != run.job.last_attempt && end == Err(DeclineReason::CpuLimit) {
            self.queued
                .insert(run.job.queue_key(), ScheduledJob { has_failed_trial: true, ..run.job });
        } else {
            self.intents.push(Intent::Report { job, end });
        }
    }

    /// The queued jobs whose models are loaded, in their order.
    fn ready(&self) -> impl Iterator<Item = &ScheduledJob> {
        self.queued.values().filter(|job| self.loaded.contains_key(&job.model))
    }

    fn runs(&self, attempt: RunAttempt) -> impl Iterator<Item = &ScheduledJob> {
        self.running.values().filter(move |run| run.attempt == attempt).map(|run| &run.job)
    }

    fn next_full_attempt(&self) -> Option<QueueKey> {
        let running =
            |lane| self.runs(RunAttempt::Full).filter(|job| job.order.lane == lane).count();
        let short = running(Lane::Short);
        let long = running(Lane::Long);
        // Otherwise later jobs of the loaded model would keep the first job's model out of memory.
        let is_first_served = self.queued_in(Lane::Large).take(1).all(|job| self.has(&job.model));
        let next_large =
            self.next_of(Lane::Large).filter(|_| running(Lane::Large) == 0 && is_first_served);
        if next_large.is_some() || short.saturating_add(long) >= self.slots {
            return next_large;
        }
        // One slot stays free for short jobs, unless it is the only one.
        let may_start_long = long < self.slots.saturating_sub(1).max(1);
        let next_long = self.next_of(Lane::Long).filter(|_| may_start_long);
        let next_short = self.next_of(Lane::Short);
        // Short jobs go first, unless they have a slot and the long ones have none.
        if long == 0 && short > 0 { next_long.or(next_short) } else { next_short.or(next_long) }
    }

    /// The job of the highest priority among those that all jobs before it can wait for.
    fn next_of(&self, lane: Lane) -> Option<QueueKey> {
        let mut spare_work = u64::MAX;
        let may_pass = |job: &&ScheduledJob| {
            let fits = job.order.work.0 <= spare_work;
            spare_work = spare_work.min(job.spare_work);
            fits
        };
        let wants_slot =
            |job: &&ScheduledJob| job.order.lane == lane && job.last_attempt == RunAttempt::Full;
        let candidates = self.ready().filter(wants_slot).filter(may_pass);
        candidates.min_by_key(|job| Reverse(job.order.priority)).map(ScheduledJob::queue_key)
    }

    /// Charges the work of a job to those that could have run in its place.
    fn pass_waiting_jobs(&mut self, queue_key @ (lane, ..): QueueKey) {
        let work = self.queued.get(&queue_key).map_or(0, |job| job.order.work.0);
        for (_, job) in self.queued.range_mut(..queue_key) {
            if job.order.lane == lane && self.loaded.contains_key(&job.model) {
                job.spare_work = job.spare_work.saturating_sub(work);
            }
        }
    }

    /// Clients whose trials have failed come last, so that a batch of long jobs delays others by one trial.
    fn next_trial(&self) -> Option<QueueKey> {
        if self.runs(RunAttempt::Trial).next().is_some() {
            return None;
        }
        let failed = self.queued.values().filter(|job| job.has_failed_trial);
        let failed: BTreeSet<Address> = failed.map(|job| job.order.client).collect();
        self.ready()
            .filter(|job| !job.has_failed_trial && job.order.spec.file_bytes() <= SMALL_BYTES_MAX)
            .min_by_key(|job| (failed.contains(&job.order.client), Reverse(job.order.priority)))
            .map(ScheduledJob::queue_key)
    }

    fn start(&mut self, queue_key: QueueKey, attempt: RunAttempt) {
        let Some(job) = self.queued.remove(&queue_key) else { return };
        let used = LastUse { step: self.steps, file_bytes: job.size.file_bytes };
        self.lanes.entry(job.order.lane).or_default().used.insert(job.model, used);
        self.intents.push(Intent::Start(job.order.clone(), attempt));
        self.running.insert(job.order.job, RunningJob { job, attempt, is_killed: false });
    }

    fn load_and_unload(&mut self) {
        let mut needed = BTreeSet::new();
        let mut loads = Vec::new();
        for &lane in Lane::ALL {
            let kept = self.models_to_keep(lane);
            let is_missing =
                |job: &&ScheduledJob| kept.contains(&job.model) && !self.has(&job.model);
            let missing = self.queued_in(lane).find(is_missing).map(|job| (job.model, job.size));
            let models = self.lanes.entry(lane).or_default();
            models.used.retain(|model, _| kept.contains(model));
            if let Some((model, ModelSize { file_bytes, .. })) = missing
                && models.loading.is_none()
            {
                models.loading = Some(model);
                models.used.insert(model, LastUse { step: self.steps, file_bytes });
                loads.push(Intent::Load(model));
            }
            needed.extend(kept);
        }
        // Unloads come before loads, so that the loader can count on their memory.
        let unused = self.loaded.extract_if(.., |model, _| !needed.contains(model));
        self.intents.extend(unused.map(|(model, _)| Intent::Unload(model)).chain(loads));
    }

    /// Whether a model is loaded, or is being loaded.
    fn has(&self, model: &ModelKey) -> bool {
        self.loaded.contains_key(model)
            || self.lanes.values().any(|lane| lane.loading == Some(*model))
    }

    fn queued_in(&self, lane: Lane) -> impl Iterator<Item = &ScheduledJob> {
        self.queued.values().filter(move |job| job.order.lane == lane)
    }

    /// Gives the memory of a lane to running jobs, then to queued jobs in their order, and then to the
    /// models that were used last. The first queued job gets its model even if it does not fit, but a
    /// large one only after the running job has ended.
    fn models_to_keep(&self, lane: Lane) -> BTreeSet<ModelKey> {
        let Some(models) = self.lanes.get(&lane) else { return BTreeSet::new() };
        let mut memory = ModelMemory::new(models.memory);
        let running =
            self.running.values().map(|run| &run.job).filter(|job| job.order.lane == lane);
        let next = self.queued_in(lane).next().filter(|_| lane != Lane::Large);
        for job in running.chain(next) {
            memory.keep(job.model, job.size);
        }
        for job in self.queued_in(lane) {
            memory.try_keep(job.model, job.size);
        }
        let mut idle = Vec::from_iter(models.used.iter().filter(|(model, _)| self.has(model)));
        idle.sort_by_key(|(_, used)| Reverse(used.step));
        let is_load_due = self.queued.values().any(|job| !self.has(&job.model));
        for (model, used) in idle {
            let size = self.size(model, used.file_bytes);
            // A model that exceeds its whole lane has borrowed from the others.
            if !is_load_due || size.loaded_bytes <= loaded_bytes_of_lane(models.memory) {
                memory.try_keep(*model, size);
            }
        }
        memory.kept
    }
}
