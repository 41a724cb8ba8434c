//! Passes tickets, replies and the ends of runs to the workflow, and performs its intents.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use futures::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _};
use palisade_clock::Stopwatch;
use palisade_executor::workflow::EXTRA_SANDBOXES;
use palisade_executor::{
    Attempt, Engine, Executor, ExecutorMetrics, MemoryPolicy, ModelKey, Progress, RunOrder, TaskEnd,
};
use palisade_metrics::Registry;
use palisade_protocol::digest::JobId;
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use super::cache::{ModelCache, Models};
use super::cache_plan::CacheLimits;
use super::downloads::Downloads;
use super::files::{JobInput, WorkerFiles};
use super::link::{Link, LinkError};
use super::metrics::{WorkerMetrics, set};
use super::session::{NotReady, Session};
use super::tickets::Tickets;
use super::workflow::{Fit, Input, Intake, Intent, Return};
use crate::access::{Connection, WorkerName};
use crate::messages::{HEARTBEAT_MS, Welcome};

const TICK: Duration = Duration::from_millis(HEARTBEAT_MS);

/// What a worker is made of.
#[derive(Debug)]
pub struct WorkerParts {
    pub connection: Connection,
    pub name: WorkerName,
    /// It must have at least two slots, and check its conformance.
    pub engine: Arc<dyn Engine>,
    pub memory: MemoryPolicy,
    pub cache: ModelCache,
    /// The most bytes of model files in the cache.
    pub cache_bytes: u64,
    pub registry: Registry,
    /// Updated at least once a second.
    pub health: watch::Sender<Health>,
}

/// What the probes of a worker report.
#[derive(Debug)]
pub struct Health {
    /// Why the worker takes no seats, with the remedy.
    pub problem: Option<String>,
    /// The time since the event loop wrote this; `None` before it has started.
    pub age: Option<Stopwatch>,
}

impl Default for Health {
    fn default() -> Self {
        Self { problem: Some(NotReady::Starting.to_string()), age: None }
    }
}

/// The successful end of the requests for a seat.
enum Answer {
    Granted(Box<RunOrder>, JobInput),
    Closed,
}

type SeatRequest = Abortable<BoxFuture<'static, (JobId, Result<Answer, LinkError>)>>;

/// A worker. Dropping it kills its sandboxes.
pub struct Worker {
    intake: Intake,
    session: Session,
    executor: Executor,
    task_ends: mpsc::Receiver<TaskEnd>,
    files: Arc<WorkerFiles>,
    models: watch::Receiver<Models>,
    tickets: Tickets,
    link: Link,
    /// At most one, so that replies are handled in order.
    heartbeat: FuturesUnordered<BoxFuture<'static, Result<Welcome, LinkError>>>,
    /// At most one for each seat.
    requests: FuturesUnordered<SeatRequest>,
    aborts: BTreeMap<JobId, AbortHandle>,
    /// What the workflow gets before the next event.
    inputs: VecDeque<Input>,
    uptime: Stopwatch,
    metrics: WorkerMetrics,
    health: watch::Sender<Health>,
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Worker")
    }
}

impl Worker {
    /// Starts the slots and the downloads. It does not wait for the broker.
    ///
    /// # Errors
    /// If a thread cannot be started, or the registry has the metrics already.
    pub async fn start(parts: WorkerParts) -> io::Result<Self> {
        let WorkerParts { connection, engine, registry, .. } = parts;
        let instance = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
        let link = Link::new(connection.clone(), &parts.name, instance);
        let (cache, capacity) = (Arc::new(parts.cache), engine.capacity());
        let files = Arc::new(WorkerFiles::new(cache.clone()));
        // The executor never has more tasks than this, so sending fails only at the exit.
        let (report, task_ends) = mpsc::channel(engine.slots() + usize::from(EXTRA_SANDBOXES));
        let report = move |end| drop(report.try_send(end));
        let metrics = ExecutorMetrics::new(&registry).map_err(io::Error::other)?;
        let limits = CacheLimits {
            total_bytes: parts.cache_bytes,
            model_bytes: capacity.loaded_bytes_max(),
        };
        let (catalog, catalogs) = watch::channel(Vec::new());
        tokio::spawn(Downloads::new(link.clone(), cache.clone(), limits).run(catalogs));
        Ok(Self {
            intake: Intake::new(engine.slots(), capacity.memory_bytes),
            executor: Executor::start(&engine, files.clone(), parts.memory, metrics, report)?,
            session: Session::new(engine, catalog),
            task_ends,
            files,
            models: cache.held(),
            tickets: Tickets::subscribe(connection).await.map_err(io::Error::other)?,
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
        let (mut drain, mut ticks) = (pin!(drain), interval(TICK));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !self.session.is_draining || self.intake.claims().next().is_some() {
            let wait_ms = self.intake.wake_ms().map(|due_ms| due_ms.saturating_sub(self.now_ms()));
            tokio::select! {
                // A claim must be sent before the first heartbeat that names its seat.
                biased;
                Some(request) = self.requests.next() => {
                    if let Ok((job, answer)) = request {
                        self.answered(job, answer);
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
                    self.progressed(progress);
                }
                Some(reply) = self.heartbeat.next() => {
                    self.inputs.extend(self.session.answered(reply).into_iter().map(Input::Closed));
                    self.publish_health();
                }
                Ok(()) = self.models.changed() => {
                    self.session.must_list_models = true;
                    self.tick();
                }
                Some(ticket) = self.tickets.next() => {
                    let input = ticket.map_or_else(Input::Unreadable, |ticket| {
                        let fit = self.fit(&ticket.order);
                        Input::Ticket(ticket, fit)
                    });
                    self.inputs.push_back(input);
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

    /// Renews the leases at the broker, and the claims at the node.
    fn tick(&mut self) {
        for seat in self.intake.seats().values() {
            self.tickets.renew(seat.lease.clone());
        }
        if self.heartbeat.is_empty() {
            let seats = self.intake.claims().collect();
            let heartbeat = self.session.heartbeat(seats, &self.models.borrow());
            self.heartbeat.extend(heartbeat.map(|it| self.link.clone().heartbeat(it).boxed()));
        }
        self.publish_health();
    }

    fn publish_health(&mut self) {
        self.session.log();
        let (connection, metrics) = (&self.link.connection, &self.metrics);
        let problem = connection.problem().filter(|_| !connection.is_connected());
        let problem = problem.map(|it| it.to_string());
        let problem = problem.or_else(|| self.session.problem().map(|it| it.to_string()));
        set(&metrics.connected, connection.is_connected().into());
        set(&metrics.ready, problem.is_none().into());
        set(&metrics.models, self.models.borrow().len() as u64);
        set(&metrics.model_bytes, self.models.borrow().values().sum());
        if let Some(expiry) = connection.certificate_expiry() {
            set(&metrics.certificate_expiry, expiry);
        }
        self.health.send_replace(Health { problem, age: Some(Stopwatch::start()) });
    }

    fn fit(&self, order: &RunOrder) -> Fit {
        let (model, file_bytes) = (ModelKey::of(&order.spec), order.spec.model.file_bytes);
        if !self.models.borrow().contains_key(&model.root) {
            Fit::ModelMissing
        } else if self.executor.is_running(&order.job) {
            Fit::StillRunning
        } else if self.executor.workflow().would_evict(order.lane, model, file_bytes) {
            Fit::EvictsModel
        } else {
            Fit::Fits
        }
    }

    fn obstacle(&self) -> Option<Return> {
        if self.session.problem().is_some() || !self.link.connection.is_connected() {
            Some(Return::NotReady)
        } else if self.models.borrow().is_empty() {
            Some(Return::ModelMissing)
        } else {
            self.executor.is_short_of_memory().then_some(Return::Busy)
        }
    }

    fn answered(&mut self, job: JobId, answer: Result<Answer, LinkError>) {
        self.inputs.push_back(match answer {
            Ok(Answer::Granted(order, input)) => {
                self.files.inputs().insert(job, Arc::new(input));
                Input::Granted(order)
            }
            Ok(Answer::Closed) | Err(LinkError::Closed) => Input::Closed(job),
            Err(LinkError::HandBack) => Input::Lost(job),
            Err(reason) => {
                tracing::warn!(%job, %reason, "seat_given_up");
                Input::Lost(job)
            }
        });
    }

    fn progressed(&mut self, progress: Vec<Progress>) {
        self.inputs.extend(progress.into_iter().filter_map(|progress| match progress {
            Progress::Started(_) => None,
            Progress::Ended { job, end } => Some(Input::RunEnded { job, end }),
        }));
    }

    fn step(&mut self) {
        self.inputs.push_back(Input::Wake);
        while let Some(input) = self.inputs.pop_front() {
            for intent in self.intake.step(self.now_ms(), self.obstacle(), input) {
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
                self.request(job, claim.map_ok(|(order, input)| Answer::Granted(order, input)));
            }
            Intent::Run(order, attempt) => {
                let progress = match attempt {
                    Attempt::Trial => self.executor.try_briefly(order),
                    Attempt::Full => self.executor.run(order),
                };
                self.progressed(progress);
            }
            Intent::Deliver { job, end } => {
                self.metrics.seats.inc();
                self.request(job, self.link.clone().deliver(job, end).map_ok(|()| Answer::Closed));
            }
            Intent::GiveBack(job) => {
                self.request(job, self.link.clone().give_back(job).map_ok(|()| Answer::Closed));
            }
            Intent::Forget(job) => {
                if let Some(request) = self.aborts.remove(&job) {
                    request.abort();
                }
                let progress = self.executor.stop(job);
                self.progressed(progress);
            }
            Intent::Acknowledge(lease) => self.tickets.acknowledge(lease),
            Intent::HandBack(lease, reason) => {
                self.metrics.returned.with_label_values(&[reason.label()]).inc();
                self.tickets.hand_back(lease, reason.delay_ms());
            }
        }
    }

    fn request(
        &mut self,
        job: JobId,
        request: impl Future<Output = Result<Answer, LinkError>> + Send + 'static,
    ) {
        let (request, abort) = abortable(request.map(move |answer| (job, answer)).boxed());
        self.requests.push(request);
        self.aborts.insert(job, abort);
    }
}
