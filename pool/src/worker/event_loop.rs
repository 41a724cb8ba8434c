//! Passes tickets, replies and the ends of runs to the workflow, and performs its intents.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use async_nats::jetstream::AckKind;
use futures::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _};
use palisade_clock::Stopwatch;
use palisade_executor::workflow::EXTRA_SANDBOXES;
use palisade_executor::{
    Engine, Executor, ExecutorMetrics, MemoryPolicy, ModelKey, RunAttempt, RunOrder, RunProgress,
    TaskEnd,
};
use palisade_metrics::Registry;
use palisade_protocol::digest::JobId;
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::cache::{ModelCache, ModelLengths};
use super::cache_plan::{CacheLimits, UncachedReason};
use super::downloads::ModelDownloads;
use super::files::{JobInput, WorkerFiles};
use super::link::{LinkError, LinkToNode};
use super::metrics::{WorkerMetrics, set};
use super::session::{NotReady, WorkerSession};
use super::tickets::Tickets;
use super::workflow::{Input, Intake, Intent, TicketFit};
use crate::access::{BrokerConnection, WorkerName};
use crate::messages::{HEARTBEAT_MS, Welcome};

const TICK: Duration = Duration::from_millis(HEARTBEAT_MS);

/// What a worker is made of.
#[derive(Debug)]
pub struct WorkerParts {
    pub connection: BrokerConnection,
    pub name: WorkerName,
    /// It must have at least two slots, and check its conformance.
    pub engine: Arc<dyn Engine>,
    pub memory: MemoryPolicy,
    pub cache: ModelCache,
    /// The most bytes of model files in the cache.
    pub cache_bytes: u64,
    pub registry: Registry,
    /// Updated at least once a second.
    pub health: watch::Sender<WorkerHealth>,
}

/// What the probes of a worker report.
#[derive(Debug)]
pub struct WorkerHealth {
    /// Why the worker is not ready, with the remedy.
    pub problem: Option<String>,
    /// The time since the event loop wrote this; `None` before it has started.
    pub age: Option<Stopwatch>,
}

impl Default for WorkerHealth {
    fn default() -> Self {
        Self { problem: Some(NotReady::Starting.to_string()), age: None }
    }
}

/// The successful end of the requests for a seat.
enum SeatReply {
    Granted(Box<RunOrder>, JobInput),
    Closed,
}

type SeatRequest = Abortable<BoxFuture<'static, (JobId, Result<SeatReply, LinkError>)>>;

/// A worker. Dropping it kills its sandboxes.
pub struct Worker {
    intake: Intake,
    session: WorkerSession,
    executor: Executor,
    task_ends: mpsc::Receiver<TaskEnd>,
    files: Arc<WorkerFiles>,
    models: watch::Receiver<ModelLengths>,
    /// Why each model that the cache lacks is absent; `None` before the first catalog.
    absences: watch::Receiver<Option<Vec<UncachedReason>>>,
    /// The models in use that the executor has been asked to load.
    preloaded: BTreeSet<ModelKey>,
    tickets: Tickets,
    link: LinkToNode,
    /// At most one, so that replies are handled in order.
    heartbeat: FuturesUnordered<BoxFuture<'static, Result<Welcome, LinkError>>>,
    /// At most one for each seat.
    requests: FuturesUnordered<SeatRequest>,
    aborts: BTreeMap<JobId, AbortHandle>,
    /// What the workflow gets before the next event.
    inputs: VecDeque<Input>,
    uptime: Stopwatch,
    metrics: WorkerMetrics,
    health: watch::Sender<WorkerHealth>,
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Worker")
    }
}

impl Worker {
    /// Starts the slots and the downloads. It needs a Tokio runtime, and does not wait for the broker.
    ///
    /// # Errors
    /// If a thread cannot be started, or the registry has the metrics already.
    pub fn start(parts: WorkerParts) -> io::Result<Self> {
        let WorkerParts { connection, engine, registry, .. } = parts;
        let instance = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
        tracing::info!(process = format!("{instance:016x}"), "worker_connecting");
        let link = LinkToNode::new(connection.clone(), &parts.name, instance);
        let cache = Arc::new(parts.cache);
        let capacity = engine.capacity();
        let files = Arc::new(WorkerFiles::new(cache.clone()));
        // The executor never has more tasks than this, so sending fails only at the exit.
        let (report, task_ends) = mpsc::channel(engine.slots() + usize::from(EXTRA_SANDBOXES));
        let report = move |end| drop(report.try_send(end));
        let metrics = ExecutorMetrics::new(&registry).map_err(io::Error::other)?;
        let limits = CacheLimits {
            total_bytes: parts.cache_bytes,
            model_bytes: capacity.loaded_bytes_max(),
        };
        let (catalog, catalogs) = watch::channel(None);
        let (report_absences, absences) = watch::channel(None);
        tokio::spawn(
            ModelDownloads::new(link.clone(), cache.clone(), limits).run(catalogs, report_absences),
        );
        Ok(Self {
            intake: Intake::new(engine.slots(), capacity.memory_bytes),
            executor: Executor::start(&engine, files.clone(), parts.memory, metrics, report)?,
            session: WorkerSession::new(engine, catalog),
            task_ends,
            files,
            models: cache.held(),
            absences,
            preloaded: BTreeSet::new(),
            tickets: Tickets::new(connection),
            link,
            heartbeat: FuturesUnordered::new(),
            requests: FuturesUnordered::new(),
            aborts: BTreeMap::new(),
            inputs: VecDeque::new(),
            uptime: Stopwatch::start(),
            metrics: WorkerMetrics::new(&registry).map_err(io::Error::other)?,
            health: parts.health,
        })
    }

    /// Runs seats until `drain` completes, and then finishes those that it has claimed.
    pub async fn run(mut self, drain: impl Future<Output = ()>) {
        let mut drain = pin!(drain);
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // A pull that has not expired can still get a ticket, which would then wait for its lease to end.
        while !self.session.is_draining
            || self.intake.claims().next().is_some()
            || self.intake.wake_ms().is_some()
        {
            let wait_ms = self.intake.wake_ms().map(|due_ms| due_ms.saturating_sub(self.now_ms()));
            tokio::select! {
                // A claim must be sent before the first heartbeat that names its seat.
                biased;
                Some(request) = self.requests.next() => {
                    if let Ok((job, answer)) = request {
                        self.on_seat_reply(job, answer);
                    }
                }
                () = &mut drain, if !self.session.is_draining => {
                    self.session.is_draining = true;
                    self.tick();
                }
                _ = ticks.tick() => self.tick(),
                () = sleep(wait_ms.map_or(TICK, Duration::from_millis)), if wait_ms.is_some() => {}
                Some(end) = self.task_ends.recv() => {
                    let progress = self.executor.task_ended(end);
                    self.on_progress(progress);
                }
                Some(reply) = self.heartbeat.next() => {
                    self.inputs.extend(self.session.on_heartbeat_reply(reply).into_iter().map(Input::Closed));
                    self.publish_health();
                }
                Ok(()) = self.models.changed() => {
                    self.session.must_list_models = true;
                    self.tick();
                }
                Some((ticket, deliveries)) = self.tickets.next() => {
                    let fit = self.fit(&ticket.order);
                    self.inputs.push_back(Input::Ticket { ticket, deliveries, fit });
                }
            }
            self.step();
        }
        // The last heartbeat tells the node that these slots are gone.
        drop(timeout(TICK, self.heartbeat.next()).await);
        self.tickets.close().await;
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.uptime.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Renews the leases at the broker, and sends the node a heartbeat.
    fn tick(&mut self) {
        self.tickets.renew_leases();
        if self.heartbeat.is_empty() {
            let seats = self.intake.claims().collect();
            let heartbeat = self.session.heartbeat(seats, &self.models.borrow());
            self.heartbeat.extend(heartbeat.map(|it| self.link.clone().heartbeat(it).boxed()));
        }
        self.publish_health();
    }

    fn publish_health(&mut self) {
        let absences = self.absences.borrow().clone().unwrap_or_default();
        let shortfall = self.session.shortfall(&self.models.borrow(), &absences);
        let not_ready = self.session.problem().or(shortfall);
        self.session.log(not_ready.clone());
        let connection = &self.link.connection;
        let metrics = &self.metrics;
        let problem = connection.problem().map(|it| it.to_string());
        let problem = problem.or_else(|| not_ready.map(|it| it.to_string()));
        set(&metrics.ready, problem.is_none().into());
        for reason in UncachedReason::ALL {
            let count = absences.iter().filter(|it| **it == reason).count();
            set(&metrics.missing_models.with_label_values(&[reason.label()]), count as u64);
        }
        set(&metrics.model_bytes, self.models.borrow().values().sum());
        if let Some(expiry) = connection.certificate_expiry() {
            set(&metrics.certificate_expiry, expiry);
        }
        self.health.send_replace(WorkerHealth { problem, age: Some(Stopwatch::start()) });
    }

    fn fit(&self, order: &RunOrder) -> TicketFit {
        let model = ModelKey::of(&order.spec);
        let file_bytes = order.spec.model.file_bytes;
        if !self.models.borrow().contains_key(&model.root) {
            TicketFit::ModelMissing
        } else if self.executor.is_running(&order.job) {
            TicketFit::StillRunning
        } else if self.executor.workflow().would_evict(order.lane, model, file_bytes) {
            TicketFit::EvictsModel
        } else {
            TicketFit::Fits
        }
    }

    /// Loads the models in use one by one. The chain allows a validator time for one load of a model, and
    /// not for one on each worker.
    fn warm_up(&mut self) {
        // Read before the models, so that a download that ends in between is not taken as loaded.
        let is_fetched = self
            .absences
            .borrow()
            .as_ref()
            .is_some_and(|it| !it.contains(&UncachedReason::Downloading));
        let catalog = self.session.catalog.borrow();
        let in_use = catalog.as_ref().map_or(&[][..], |it| &it.in_use);
        self.preloaded.retain(|model| in_use.iter().any(|usage| usage.model == *model));
        for &usage in in_use {
            if !self.executor.workflow().is_loading()
                && self.models.borrow().contains_key(&usage.model.root)
                && self.preloaded.insert(usage.model)
            {
                self.executor.preload(usage);
            }
        }
        self.session.is_warm |= is_fetched && !self.executor.workflow().is_loading();
    }

    fn takes_tickets(&self) -> bool {
        self.session.problem().is_none()
            && self.link.connection.is_connected()
            && !self.models.borrow().is_empty()
            && (self.session.is_warm || !self.executor.workflow().is_loading())
            && !self.executor.is_short_of_memory()
    }

    fn on_seat_reply(&mut self, job: JobId, answer: Result<SeatReply, LinkError>) {
        self.inputs.push_back(match answer {
            Ok(SeatReply::Granted(order, input)) => {
                self.files.inputs().insert(job, Arc::new(input));
                Input::Granted(order)
            }
            Ok(SeatReply::Closed) | Err(LinkError::Closed) => Input::Closed(job),
            Err(LinkError::HandBack) => Input::Lost(job),
            Err(reason) => {
                tracing::warn!(%job, %reason, "seat_given_up");
                Input::Lost(job)
            }
        });
    }

    fn on_progress(&mut self, progress: Vec<RunProgress>) {
        self.inputs.extend(progress.into_iter().filter_map(|progress| match progress {
            RunProgress::Started(_) => None,
            RunProgress::Ended { job, end } => Some(Input::RunEnded { job, end }),
        }));
    }

    fn step(&mut self) {
        self.warm_up();
        self.inputs.push_back(Input::Wake);
        while let Some(input) = self.inputs.pop_front() {
            self.intake.is_open = self.takes_tickets();
            for intent in self.intake.step(self.now_ms(), input) {
                self.perform(intent);
            }
        }
        // The slot of a stopped run may not have read its input yet.
        let seats = self.intake.seats();
        self.files
            .inputs()
            .retain(|job, _| seats.contains_key(job) || self.executor.is_running(job));
    }

    fn perform(&mut self, intent: Intent) {
        match intent {
            Intent::Pull(lane) => self.tickets.pull(lane),
            Intent::Claim(job) => {
                let claim = self.link.clone().claim(job);
                self.request(job, claim.map_ok(|(order, input)| SeatReply::Granted(order, input)));
            }
            Intent::Run(order, attempt) => {
                let progress = match attempt {
                    RunAttempt::Trial => self.executor.run_trial(order),
                    RunAttempt::Full => self.executor.run(order),
                };
                self.on_progress(progress);
            }
            Intent::Deliver { job, mut end } => {
                if let (Ok(result), Some(input)) = (&mut end, self.files.inputs().get(&job)) {
                    result.times.transfer_ms = input.download_ms;
                }
                self.metrics.seats.inc();
                self.request(
                    job,
                    self.link.clone().deliver(job, end).map_ok(|()| SeatReply::Closed),
                );
            }
            Intent::GiveBack(job) => {
                self.request(job, self.link.clone().give_back(job).map_ok(|()| SeatReply::Closed));
            }
            Intent::Forget(job) => {
                if let Some(request) = self.aborts.remove(&job) {
                    request.abort();
                }
                let progress = self.executor.stop(job);
                self.on_progress(progress);
            }
            Intent::Acknowledge(job) => self.tickets.release(&job, AckKind::Ack),
            Intent::HandBack { job, delay_ms } => {
                self.tickets.release(&job, AckKind::Nak(Some(Duration::from_millis(delay_ms))));
            }
        }
    }

    fn request(
        &mut self,
        job: JobId,
        request: impl Future<Output = Result<SeatReply, LinkError>> + Send + 'static,
    ) {
        let (request, abort) = abortable(request.map(move |answer| (job, answer)).boxed());
        self.requests.push(request);
        self.aborts.insert(job, abort);
    }
}
