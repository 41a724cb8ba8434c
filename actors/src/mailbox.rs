//! Bounded mailboxes for actix actors; the only module that calls actix's send methods, such as `do_send`.
//!
//! ```text
//!   Outbox<M> --permit--> Envelope<M> --actix queue--> Shell<A>::handle --> A::receive
//!      |                       `- dropped unopened: fatal if Vital
//!      `- no permit left
//!           Shed: dropped and counted
//!           Flow, Ask: returned to the sender, or the sender waits
//!           Vital: fatal
//! ```
//! Vital, Flow, Shed and Ask are the variants of [`MessageClass`].
//!
//! actix counts capacity per sender handle, and `do_send` ignores it. So each mailbox has its own permits,
//! which an envelope holds until it is opened. Vital messages have separate permits, so that a flood of
//! other messages cannot use them up. A closed actix mailbox drops messages silently; the `Drop` of an
//! unopened envelope reports them.

mod inbound;
mod metrics;
#[cfg(test)]
mod queue;

use std::fmt;
use std::sync::Arc;

use actix::dev::channel::{AddressReceiver, channel};
use actix::{Actor, Addr, ArbiterHandle, AsyncContext as _, Context, Handler, Message};
use palisade_metrics::{Histogram, IntCounterVec, IntGauge};
use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

pub(crate) use inbound::{InboundQueue, inbound_queue};
pub(crate) use metrics::MailboxMetrics;

use crate::supervisor::{Fatal, HaltReason, Supervisor};

/// What happens to a message if the mailbox is full.
///
/// The sender must use the matching method of `Outbox`: `tell` for Vital and Shed, `try_tell` or
/// `tell_or_wait` for Flow, and `ask` for Ask. This is not checked: a Flow message sent with
/// `tell`, for example, is dropped if the mailbox is full. If only the newest value matters, use a
/// watch channel instead of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum MessageClass {
    /// The node stops, because the message must not be lost.
    Vital,
    /// The sender waits, or gets the message back and sends it again later.
    Flow,
    /// The message is dropped and counted.
    Shed,
    /// As `Flow`; the sender then waits for the reply.
    Ask,
}

/// The enum of all messages that an actor receives.
pub(crate) trait ActorMessage: Send + fmt::Display + 'static {
    /// Name and class of each variant.
    const VARIANTS: &'static [(&'static str, MessageClass)];

    /// Name of the variant, in metrics and in `docs/messages.md`.
    fn name(&self) -> &'static str;
    fn class(&self) -> MessageClass;
}

/// The state of an actor. Handlers are synchronous: the result of slow work arrives as a later message.
pub(crate) trait Receive: Sized + Unpin + 'static {
    type Message: ActorMessage;

    /// Runs once, before the first message.
    fn started(&mut self) {}

    fn receive(&mut self, message: Self::Message);
}

/// Why a message got no reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum AskError {
    /// The actor is gone; the node is stopping.
    #[error("the actor is gone")]
    Gone,
}

/// How many messages may wait in a mailbox. [`MessageClass`] says what happens to further ones.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MailboxCapacity {
    /// Reserved for Vital messages.
    pub(crate) vital_messages: usize,
    /// Shared by the messages of all other classes.
    pub(crate) other_messages: usize,
}

/// State that the outboxes of a mailbox share with its actor.
#[derive(Debug)]
pub(crate) struct MailboxState {
    actor: &'static str,
    vital_permits: Arc<Semaphore>,
    other_permits: Arc<Semaphore>,
    depth: IntGauge,
    handle_seconds: Histogram,
    shed: IntCounterVec,
    supervisor: Supervisor,
}

impl MailboxState {
    fn permits(&self, class: MessageClass) -> &Arc<Semaphore> {
        match class {
            MessageClass::Vital => &self.vital_permits,
            MessageClass::Flow | MessageClass::Shed | MessageClass::Ask => &self.other_permits,
        }
    }

    fn fatal(&self, problem: &str, message: &str) {
        let detail = format!("{}: {problem} {message}", self.actor);
        self.supervisor.raise(Fatal::new(HaltReason::Stuck, detail));
    }
}

enum MailContent<M> {
    Message(M),
    /// A barrier that [`ActorShell`] answers without calling the actor, after all earlier messages.
    Flush(oneshot::Sender<()>),
}

/// A message in a mailbox. Stops the node if a vital message is dropped without being opened.
struct MailEnvelope<M: ActorMessage> {
    content: Option<MailContent<M>>,
    state: Arc<MailboxState>,
    /// Held until the envelope is opened.
    _permit: Option<OwnedSemaphorePermit>,
}

impl<M: ActorMessage> Message for MailEnvelope<M> {
    type Result = ();
}

impl<M: ActorMessage> MailEnvelope<M> {
    fn new(
        content: MailContent<M>,
        state: &Arc<MailboxState>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Self {
        state.depth.inc();
        Self { content: Some(content), state: state.clone(), _permit: permit }
    }
}

impl<M: ActorMessage> Drop for MailEnvelope<M> {
    fn drop(&mut self) {
        self.state.depth.dec();
        if let Some(MailContent::Message(message)) = &self.content
            && message.class() == MessageClass::Vital
        {
            self.state.fatal("lost", message.name());
        }
    }
}

/// The actix actor around a [`Receive`] implementation.
struct ActorShell<A> {
    actor: A,
    state: Arc<MailboxState>,
    inbound: Vec<Box<dyn InboundQueue<A>>>,
}

impl<A: Receive> Actor for ActorShell<A> {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        self.actor.started();
        if !self.inbound.is_empty() {
            context.spawn(inbound::ReadInbound);
        }
    }
}

impl<A: Receive> Handler<MailEnvelope<A::Message>> for ActorShell<A> {
    type Result = ();

    fn handle(&mut self, mut envelope: MailEnvelope<A::Message>, _: &mut Self::Context) {
        let Some(content) = envelope.content.take() else {
            return;
        };
        drop(envelope);
        if self.state.supervisor.is_closed() {
            return;
        }
        match content {
            MailContent::Message(message) => {
                let timer = self.state.handle_seconds.start_timer();
                self.actor.receive(message);
                timer.observe_duration();
                self.read_inbound(None);
            }
            MailContent::Flush(reply) => {
                // Sending fails only if the requester has timed out.
                let _gone = reply.send(());
            }
        }
    }
}

impl<A> Drop for ActorShell<A> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.state.fatal("panicked", "while handling a message");
        }
    }
}

trait EnvelopeSender<M: ActorMessage>: Send + Sync {
    /// Sends the envelope, or drops it if the receiver is closed.
    fn push(&self, envelope: MailEnvelope<M>);
}

impl<A: Receive> EnvelopeSender<A::Message> for Addr<ActorShell<A>> {
    #[expect(
        clippy::disallowed_methods,
        reason = "the permit bounds the queue; a closed mailbox drops the envelope, which reports it"
    )]
    fn push(&self, envelope: MailEnvelope<A::Message>) {
        self.do_send(envelope);
    }
}

/// The sending end of an actor's mailbox.
pub(crate) struct Outbox<M: ActorMessage> {
    state: Arc<MailboxState>,
    sender: Arc<dyn EnvelopeSender<M>>,
}

impl<M: ActorMessage> Clone for Outbox<M> {
    fn clone(&self) -> Self {
        Self { state: self.state.clone(), sender: self.sender.clone() }
    }
}

impl<M: ActorMessage> fmt::Debug for Outbox<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Outbox({})", self.state.actor)
    }
}

impl<M: ActorMessage> Outbox<M> {
    /// Sends without waiting. If the mailbox is full, a Vital message stops the node; any other is
    /// dropped and counted.
    pub(crate) fn tell(&self, message: M) {
        if let Err(message) = self.try_tell(message) {
            match message.class() {
                MessageClass::Vital => self.state.fatal("no capacity for", message.name()),
                _ => {
                    let labels = [self.state.actor, message.name()];
                    self.state.shed.with_label_values(&labels).inc();
                }
            }
        }
    }

    /// Sends without waiting, for senders that can try again later.
    ///
    /// # Errors
    /// The message itself, if the mailbox is full.
    pub(crate) fn try_tell(&self, message: M) -> Result<(), M> {
        let permits = self.state.permits(message.class()).clone();
        match permits.try_acquire_owned() {
            Ok(permit) => {
                self.push(MailContent::Message(message), Some(permit));
                Ok(())
            }
            Err(_) => Err(message),
        }
    }

    /// Waits for a permit, then sends. For async tasks only; handlers must not wait.
    ///
    /// # Errors
    /// [`AskError::Gone`] if the node is stopping.
    pub(crate) async fn tell_or_wait(&self, message: M) -> Result<(), AskError> {
        let permits = self.state.permits(message.class()).clone();
        let permit = permits.acquire_owned().await.map_err(|_| AskError::Gone)?;
        if self.state.supervisor.is_closed() {
            return Err(AskError::Gone);
        }
        self.push(MailContent::Message(message), Some(permit));
        Ok(())
    }

    /// Sends a message that contains a reply channel, and waits for the reply. The actor handles the
    /// message even if the future is dropped.
    ///
    /// # Errors
    /// [`AskError::Gone`] if the actor ends before it replies.
    pub(crate) async fn ask<R: Send + 'static>(
        &self,
        message: impl FnOnce(oneshot::Sender<R>) -> M,
    ) -> Result<R, AskError> {
        let (reply, answer) = oneshot::channel();
        self.tell_or_wait(message(reply)).await?;
        answer.await.map_err(|_| AskError::Gone)
    }

    /// Resolves when the actor has handled all messages that were sent before.
    ///
    /// # Errors
    /// [`AskError::Gone`] if the actor is gone.
    pub(crate) async fn flush(&self) -> Result<(), AskError> {
        let (reply, answer) = oneshot::channel();
        self.push(MailContent::Flush(reply), None);
        answer.await.map_err(|_| AskError::Gone)
    }

    fn push(&self, content: MailContent<M>, permit: Option<OwnedSemaphorePermit>) {
        self.sender.push(MailEnvelope::new(content, &self.state, permit));
    }
}

/// A mailbox whose actor has not started. All mailboxes are created before the first actor, so that
/// actors can have each other's outboxes.
pub(crate) struct Mailbox<A: Receive> {
    receiver: AddressReceiver<ActorShell<A>>,
    state: Arc<MailboxState>,
}

impl<A: Receive> Mailbox<A> {
    /// Starts the actor on an arbiter. It also reads the `inbound` queues. Returns false if the
    /// arbiter has ended.
    pub(crate) fn start(
        self,
        arbiter: &ArbiterHandle,
        actor: A,
        inbound: Vec<Box<dyn InboundQueue<A>>>,
    ) -> bool
    where
        A: Send,
    {
        let Self { receiver, state } = self;
        arbiter.spawn_fn(move || {
            let shell = ActorShell { actor, state, inbound };
            Context::with_receiver(receiver).run(shell);
        })
    }
}

/// Creates the mailboxes of one node.
#[derive(Clone, Debug)]
pub(crate) struct MailboxFactory {
    metrics: MailboxMetrics,
    supervisor: Supervisor,
}

impl MailboxFactory {
    pub(crate) const fn new(metrics: MailboxMetrics, supervisor: Supervisor) -> Self {
        Self { metrics, supervisor }
    }

    fn state(&self, actor: &'static str, capacity: MailboxCapacity) -> Arc<MailboxState> {
        let label = &[actor];
        let metrics = &self.metrics;
        let MailboxCapacity { vital_messages, other_messages } = capacity;
        let total = i64::try_from(vital_messages.saturating_add(other_messages));
        let capacity_gauge = metrics.capacity.with_label_values(label);
        capacity_gauge.set(total.unwrap_or(i64::MAX));
        Arc::new(MailboxState {
            actor,
            vital_permits: Arc::new(Semaphore::new(vital_messages)),
            other_permits: Arc::new(Semaphore::new(other_messages)),
            depth: metrics.depth.with_label_values(label),
            handle_seconds: metrics.handle.with_label_values(label),
            shed: metrics.shed.clone(),
            supervisor: self.supervisor.clone(),
        })
    }

    /// Creates a mailbox and its outbox. `actor` is the label in metrics.
    pub(crate) fn mailbox<A: Receive>(
        &self,
        actor: &'static str,
        capacity: MailboxCapacity,
    ) -> (Outbox<A::Message>, Mailbox<A>) {
        let state = self.state(actor, capacity);
        // Create the counters at zero; otherwise Prometheus' `rate()` would miss the first drop.
        for &(message, class) in A::Message::VARIANTS {
            if class == MessageClass::Shed {
                state.shed.with_label_values(&[actor, message]);
            }
        }
        // Zero means unbounded: the permits are the bound.
        let (sender, receiver) = channel(0);
        let address: Addr<ActorShell<A>> = Addr::new(sender);
        (Outbox { state: state.clone(), sender: Arc::new(address) }, Mailbox { receiver, state })
    }
}

#[cfg(test)]
mod tests;
