//! The dispatcher's event loop: it feeds the workflow and performs its intents. It never waits for the
//! broker, so seats are declined in time while that is down or frozen.

use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_nats::{Message, Subject, Subscriber};
use futures::{FutureExt as _, StreamExt as _};
use palisade_executor::NodeLink;
use palisade_protocol::units::TimeMs;
use tokio::sync::{mpsc, watch};
use tokio::task::unconstrained;
use tokio::time::{MissedTickBehavior, interval};

use super::files::FileServer;
use super::metrics::Metrics;
use super::queue::TicketQueue;
use super::workflow::{Dispatch, Input, Intent, TICK_MS, WorkerId};
use super::{Dispatcher, PublishedStatus};
use crate::access::BrokerConnection;
use crate::messages::{
    self, InlineInput, MessageError, NodeReply, PrivateBytes, WorkerRefusal, WorkerRequest,
};
use crate::subjects;

/// The most that the time between two steps counts. During a longer gap this process did not run, and
/// could not hear its workers.
const STEP_MAX: Duration = Duration::from_millis(2 * TICK_MS);

pub(super) struct DispatcherShell {
    workflow: Dispatch,
    connection: BrokerConnection,
    node: Arc<dyn NodeLink>,
    files: FileServer,
    metrics: Metrics,
    published: watch::Sender<PublishedStatus>,
    queue: TicketQueue,
    /// The workflow's time, and when it was last advanced.
    uptime: Duration,
    stepped_at: Instant,
}

impl DispatcherShell {
    pub(super) fn new(
        dispatcher: &Dispatcher,
        connection: BrokerConnection,
        queue: TicketQueue,
        node: Arc<dyn NodeLink>,
    ) -> Self {
        Self {
            workflow: Dispatch::new(dispatcher.settings.hosts_max),
            connection,
            node,
            files: FileServer::default(),
            metrics: dispatcher.metrics.clone(),
            published: dispatcher.published.clone(),
            queue,
            uptime: Duration::ZERO,
            stepped_at: palisade_clock::now(),
        }
    }

    /// Runs until `inputs` is closed.
    pub(super) async fn run(mut self, mut inputs: mpsc::Receiver<Input>, mut requests: Subscriber) {
        let mut ticks = interval(Duration::from_millis(TICK_MS));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                input = inputs.recv() => match input {
                    Some(input) => self.step(input, None),
                    None => return self.step(Input::ShutDown, None),
                },
                Some(request) = requests.next() => self.requested(&request),
                _ = ticks.tick() => {
                    self.step(Input::Tick, None);
                    self.publish_status();
                }
            }
        }
    }

    fn requested(&mut self, message: &Message) {
        let reply_to = message.reply.as_ref();
        let Some(name) = subjects::requester_name(&message.subject) else { return };
        let reply_to = reply_to.filter(|reply| subjects::is_in_inbox(name, reply));
        let name = name.to_owned();
        let input = match reply_to.map(|_| messages::decode(&message.payload)) {
            Some(Ok(WorkerRequest { instance, ask })) => {
                Input::Asked(WorkerId { name, instance }, Box::new(ask))
            }
            Some(Err(MessageError::OtherRelease(_))) => {
                Input::Invalid(name, WorkerRefusal::OtherRelease)
            }
            Some(Err(_)) => Input::Invalid(name, WorkerRefusal::Malformed),
            // The broker itself sends messages without a reply address to any subject that a worker names,
            // so their subject does not show who is to blame.
            None if message.reply.is_none() => return,
            None => Input::Invalid(name, WorkerRefusal::ForeignReply),
        };
        self.step(input, reply_to);
    }

    fn step(&mut self, input: Input, reply_to: Option<&Subject>) {
        let now = palisade_clock::now();
        self.uptime += (now - mem::replace(&mut self.stepped_at, now)).min(STEP_MAX);
        let now_ms = u64::try_from(self.uptime.as_millis()).unwrap_or(u64::MAX);
        for intent in self.workflow.step(now_ms, input) {
            self.perform(intent, reply_to);
        }
    }

    fn perform(&mut self, intent: Intent, reply_to: Option<&Subject>) {
        match intent {
            Intent::Publish(ticket) => drop(self.queue.tickets.try_send(ticket)),
            Intent::Reply(reply) => self.reply(reply, reply_to),
            Intent::Read(read) => {
                let node = self.node.clone();
                let client = self.connection.client().clone();
                if reply_to.is_some_and(|to| !self.files.try_send(node, read, client, to.clone())) {
                    self.reply(NodeReply::Busy, reply_to);
                }
            }
            Intent::Started(job) => {
                self.metrics.claims.inc();
                self.node.run_started(job);
            }
            Intent::Ended { job, end } => {
                match &end {
                    Ok(_) => self.metrics.results.inc(),
                    Err(reason) if reason.blame().is_some() => {}
                    Err(reason) => tracing::warn!(%job, reason = reason.name(), "seat_abandoned"),
                }
                self.node.run_ended(job, end);
            }
            Intent::Audit { worker, action, subject } => {
                // The actor of a record has at most 64 bytes.
                let actor = format!("worker:{worker:.57}");
                self.node.audit(&actor, action, subject);
            }
            Intent::LogRefusal { worker, refusal } => {
                tracing::warn!(worker, reason = refusal.label(), %refusal, "worker_refused");
            }
            Intent::LogMiss(job, worker) => tracing::warn!(%job, worker, "seat_missed"),
            Intent::LogPause(worker, seats) => {
                let process = format!("{:016x}", worker.instance);
                tracing::warn!(worker = worker.name, process, %seats, "worker_paused");
            }
        }
    }

    /// Drops the reply if it cannot be queued at once. The worker will ask again.
    fn reply(&self, mut reply: NodeReply, to: Option<&Subject>) {
        match &mut reply {
            NodeReply::Refused(refusal) => {
                self.metrics.refusals.with_label_values(&[refusal.label()]).inc()
            }
            NodeReply::Granted { order, input } => {
                *input = self.node.small_input(&order.job).map(|(manifest, bundle)| InlineInput {
                    manifest: PrivateBytes(manifest),
                    bundle: PrivateBytes(bundle),
                });
            }
            _ => {}
        }
        if let Some(to) = to.filter(|_| self.connection.is_connected()) {
            let send =
                self.connection.client().publish(to.clone(), messages::encode(&reply).into());
            // Tokio would otherwise make a long burst yield although the queue has capacity.
            unconstrained(send).now_or_never();
        }
    }

    fn publish_status(&self) {
        let mut status = self.workflow.status();
        let problem = self.connection.problem().map(|problem| problem.to_string());
        status.broker_problem = problem.or_else(|| self.queue.problem.borrow().clone());
        let expiry = self.connection.certificate_expiry();
        status.certificate_expiry = expiry.map(|seconds| TimeMs(seconds.saturating_mul(1_000)));
        let host = self.workflow.host_status();
        let offer = self.workflow.offer();
        let old = self.published.send_replace(PublishedStatus { host, offer, status });
        let new = self.published.borrow();
        self.metrics.update(&old.status, &new.status);
        let size = |it: &PublishedStatus| (it.status.workers.len(), it.status.hosts);
        if size(&old) != size(&new) {
            let (workers, hosts) = size(&new);
            tracing::info!(workers, hosts, "pool_changed");
        }
        if (old.host, &old.offer) != (new.host, &new.offer) {
            self.node.host_changed();
        }
    }
}
