//! The dispatcher's event loop: it feeds the workflow and performs its intents. It never waits for the
//! broker, so seats are declined in time while that is down or frozen.
//!
//! Most of a small seat's cost in the pool is waking threads. So two kinds of messages that nobody waits
//! for are deferred, at most until the next tick.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_nats::{Message, Subject, Subscriber};
use futures::{FutureExt as _, StreamExt as _};
use palisade_executor::NodeLink;
use palisade_protocol::digest::JobId;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::unconstrained;
use tokio::time::{MissedTickBehavior, interval};

use super::files::FileServer;
use super::metrics::Metrics;
use super::stream::{self, StreamEvent};
use super::workflow::{Dispatch, Input, Intent, TICK_MS, WorkerId};
use super::{Dispatcher, Published};
use crate::access::Connection;
use crate::messages::{
    self, Data, EXTRA_CLAIMS, InlineInput, MessageError, Refusal, Reply, Request,
};
use crate::subjects;

/// The most that the time between two steps counts. During a longer gap this process did not run, and
/// could not hear its workers.
const STEP_MAX: Duration = Duration::from_millis(2 * TICK_MS);

pub(super) struct Shell {
    workflow: Dispatch,
    connection: Connection,
    node: Arc<dyn NodeLink>,
    files: FileServer,
    metrics: Metrics,
    published: watch::Sender<Published>,
    replace_stream: Arc<Notify>,
    stream_problem: Option<String>,
    /// Runs whose start the jobs actor does not know yet. It needs that only for a gauge.
    started: BTreeSet<JobId>,
    /// The reply addresses of results that are confirmed together with the next message.
    unconfirmed: Vec<Subject>,
    /// The workflow's time, and when it was last advanced.
    uptime: Duration,
    stepped_at: Instant,
}

impl Shell {
    pub(super) fn new(
        dispatcher: &Dispatcher,
        connection: Connection,
        node: Arc<dyn NodeLink>,
    ) -> Self {
        Self {
            workflow: Dispatch::new(dispatcher.settings.hosts_max),
            connection,
            node,
            files: FileServer::default(),
            metrics: dispatcher.metrics.clone(),
            published: dispatcher.published.clone(),
            replace_stream: Arc::default(),
            stream_problem: Some("the node is connecting to the broker".to_owned()),
            started: BTreeSet::new(),
            unconfirmed: Vec::new(),
            uptime: Duration::ZERO,
            stepped_at: palisade_clock::now(),
        }
    }

    /// Runs until `inputs` is closed.
    pub(super) async fn run(mut self, mut inputs: mpsc::Receiver<Input>, mut requests: Subscriber) {
        let (sender, mut events) = mpsc::channel(1);
        tokio::spawn(stream::maintain(
            self.connection.clone(),
            self.replace_stream.clone(),
            sender,
        ));
        let mut ticks = interval(Duration::from_millis(TICK_MS));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                input = inputs.recv() => match input {
                    Some(input) => self.step(input, None),
                    None => return self.step(Input::ShutDown, None),
                },
                Some(request) = requests.next() => self.requested(&request),
                Some(event) = events.recv() => self.stream_changed(event),
                _ = ticks.tick() => {
                    self.step(Input::Tick, None);
                    self.confirm_results();
                    mem::take(&mut self.started).into_iter().for_each(|job| self.node.run_started(job));
                    self.publish_status();
                }
            }
        }
    }

    fn requested(&mut self, message: &Message) {
        let reply_to = message.reply.as_ref();
        let Some(name) = subjects::asker(&message.subject) else { return };
        let reply_to = reply_to.filter(|reply| subjects::is_in_inbox(name, reply));
        let name = name.to_owned();
        let input = match reply_to.map(|_| messages::decode(&message.payload)) {
            Some(Ok(Request { instance, ask })) => {
                Input::Asked(WorkerId { name, instance }, Box::new(ask))
            }
            Some(Err(MessageError::OtherRelease(_))) => Input::Invalid(name, Refusal::OtherRelease),
            Some(Err(_)) => Input::Invalid(name, Refusal::Malformed),
            // The broker itself sends messages without a reply address to any subject that a worker names,
            // so their subject does not show who is to blame.
            None if message.reply.is_none() => return,
            None => Input::Invalid(name, Refusal::ForeignReply),
        };
        self.step(input, reply_to);
    }

    fn stream_changed(&mut self, event: StreamEvent) {
        match event {
            StreamEvent::Connected => self.step(Input::Connected, None),
            StreamEvent::Checked(Ok(())) => {
                self.stream_problem = None;
                self.step(Input::StreamReady, None);
            }
            StreamEvent::Checked(Err(problem)) => {
                if self.stream_problem.as_ref() != Some(&problem) {
                    tracing::warn!(problem, "pool_queue_failed");
                }
                self.stream_problem = Some(problem);
            }
        }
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
            Intent::Publish(lane, ticket) => {
                let subject = subjects::ticket(lane, &ticket.order.job);
                self.send(subject.into(), messages::encode(&*ticket));
            }
            Intent::Reply(reply) => self.reply(reply, reply_to),
            // The worker counts the seat among its claims until the confirmation arrives.
            Intent::Confirm if self.unconfirmed.len() < EXTRA_CLAIMS.into() => {
                self.unconfirmed.extend(reply_to.cloned());
            }
            Intent::Confirm => self.reply(Reply::Closed, reply_to),
            Intent::Read(read) => {
                let (node, client) = (self.node.clone(), self.connection.client().clone());
                if reply_to.is_some_and(|to| !self.files.try_send(node, read, client, to.clone())) {
                    self.reply(Reply::Busy, reply_to);
                }
            }
            Intent::Started(job) => {
                self.metrics.claims.inc();
                self.started.insert(job);
            }
            Intent::Ended { job, end } => {
                match &end {
                    Ok(_) => self.metrics.results.inc(),
                    Err(reason) if reason.blame().is_some() => {}
                    Err(reason) => {
                        tracing::warn!(%job, reason = reason.name(), "seat_abandoned");
                        self.metrics.abandoned.inc();
                    }
                }
                self.started.remove(&job);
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
            Intent::ReplaceStream => {
                tracing::warn!("pool_queue_stalled");
                self.replace_stream.notify_one();
            }
        }
    }

    fn reply(&mut self, mut reply: Reply, to: Option<&Subject>) {
        match &mut reply {
            Reply::Refused(refusal) => {
                self.metrics.refusals.with_label_values(&[refusal.label()]).inc()
            }
            Reply::Granted { order, input } => {
                *input = self.node.small_input(&order.job).map(|(manifest, bundle)| InlineInput {
                    manifest: Data(manifest),
                    bundle: Data(bundle),
                });
            }
            _ => {}
        }
        if let Some(to) = to {
            self.send(to.clone(), messages::encode(&reply));
        }
    }

    fn send(&mut self, subject: Subject, payload: Vec<u8>) {
        self.confirm_results();
        self.enqueue(subject, payload);
    }

    fn confirm_results(&mut self) {
        for subject in mem::take(&mut self.unconfirmed) {
            self.enqueue(subject, messages::encode(&Reply::Closed));
        }
    }

    /// Drops the message if it cannot be queued at once. Workers retry, and tickets are published again.
    fn enqueue(&self, subject: Subject, payload: Vec<u8>) {
        if self.connection.is_connected() {
            // Tokio would otherwise make a long burst yield although the queue has capacity.
            unconstrained(self.connection.client().publish(subject, payload.into())).now_or_never();
        }
    }

    fn publish_status(&self) {
        let mut status = self.workflow.status();
        let problem = self.connection.problem().map(|problem| problem.to_string());
        status.broker_problem = problem.or_else(|| self.stream_problem.clone());
        status.certificate_expiry = self.connection.certificate_expiry();
        self.metrics.update(&status);
        let (host, offer) = (self.workflow.host_status(), self.workflow.offer());
        let old = self.published.send_replace(Published { host, offer, status });
        let new = self.published.borrow();
        let size = |it: &Published| (it.status.workers.len(), it.status.hosts);
        if size(&old) != size(&new) {
            let (workers, hosts) = size(&new);
            tracing::info!(workers, hosts, "pool_changed");
        }
        if (old.host, &old.offer) != (new.host, &new.offer) {
            self.node.host_changed();
        }
    }
}
