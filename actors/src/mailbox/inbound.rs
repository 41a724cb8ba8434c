//! Queues of the network that an actor reads in addition to its mailbox.
//!
//! Messages of peers wait in bounded queues of the network ([`palisade_net::EventQueues`]). The actor reads them
//! directly, without a forwarding task. actix empties the mailbox first, which could starve the queues, so
//! one item of each queue is handled after every message.

use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};

use actix::Context;
use actix::fut::ActorFuture;
use tokio::sync::mpsc;

use super::{ActorShell, MailboxState, Receive};

/// Maximum number of items of each queue that are handled before the mailbox is read again.
const BATCH: usize = 16;

/// A queue with the method of the actor that handles its items.
pub(crate) trait InboundQueue<A>: Send {
    /// Handles one item. Returns false if the queue is empty or the node has stopped. If the queue is
    /// empty, `task` is woken by the next item; with `None`, no waker is registered.
    fn handle_next(
        &mut self,
        actor: &mut A,
        state: &MailboxState,
        task: Option<&mut TaskContext<'_>>,
    ) -> bool;
}

struct InboundReader<A, T> {
    queue: mpsc::Receiver<T>,
    receive: fn(&mut A, T),
}

/// Creates a queue for [`Mailbox::start`](super::Mailbox::start) whose items `receive` handles.
pub(crate) fn inbound_queue<A: 'static, T: Send + 'static>(
    queue: mpsc::Receiver<T>,
    receive: fn(&mut A, T),
) -> Box<dyn InboundQueue<A>> {
    Box::new(InboundReader { queue, receive })
}

impl<A, T: Send> InboundQueue<A> for InboundReader<A, T> {
    fn handle_next(
        &mut self,
        actor: &mut A,
        state: &MailboxState,
        task: Option<&mut TaskContext<'_>>,
    ) -> bool {
        let next = match task.map(|task| self.queue.poll_recv(task)) {
            Some(Poll::Ready(next)) => next,
            Some(Poll::Pending) => None,
            None => self.queue.try_recv().ok(),
        };
        let Some(item) = next else {
            return false;
        };
        // Checked after the item is taken, so that no item that arrives after a fatal error is handled.
        if state.supervisor.is_closed() {
            return false;
        }
        let timer = state.handle_seconds.start_timer();
        (self.receive)(actor, item);
        timer.observe_duration();
        true
    }
}

impl<A> ActorShell<A> {
    /// Handles one item of each queue. Returns false if all are empty, or the node has stopped.
    pub(super) fn read_inbound(&mut self, mut task: Option<&mut TaskContext<'_>>) -> bool {
        let mut any_handled = false;
        // Every queue gets its turn, so there is no early exit.
        for queue in &mut self.inbound {
            any_handled |= queue.handle_next(&mut self.actor, &self.state, task.as_deref_mut());
        }
        any_handled
    }
}

/// Future that reads the queues whenever they have items. Never completes.
pub(super) struct ReadInbound;

impl<A: Receive> ActorFuture<ActorShell<A>> for ReadInbound {
    type Output = ();

    fn poll(
        self: Pin<&mut Self>,
        shell: &mut ActorShell<A>,
        _: &mut Context<ActorShell<A>>,
        task: &mut TaskContext<'_>,
    ) -> Poll<()> {
        for _ in 0..BATCH {
            if !shell.read_inbound(Some(task)) {
                return Poll::Pending;
            }
        }
        // The queues may have more items. Yield to the mailbox, and ask to be polled again.
        task.waker().wake_by_ref();
        Poll::Pending
    }
}
