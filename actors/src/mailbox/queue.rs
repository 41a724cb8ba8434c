//! A mailbox without an actor, for tests of code that sends messages.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::{
    ActorMessage, EnvelopeSender, MailContent, MailEnvelope, MailboxCapacity, MailboxFactory,
    Outbox,
};

impl<M: ActorMessage> EnvelopeSender<M> for mpsc::UnboundedSender<MailEnvelope<M>> {
    fn push(&self, envelope: MailEnvelope<M>) {
        // If the queue is closed, the envelope is dropped. Dropping the envelope of a vital message stops
        // the node, as in a real mailbox.
        let _closed = self.send(envelope);
    }
}

/// The receiving end of [`MailboxFactory::queue`].
pub(crate) struct MailboxQueue<M: ActorMessage>(mpsc::UnboundedReceiver<MailEnvelope<M>>);

impl<M: ActorMessage> MailboxQueue<M> {
    /// Removes and returns the next message; `None` if the queue is empty.
    ///
    /// [`Outbox::flush`] is not supported: its barrier is dropped unanswered, so the flush fails,
    /// and this call returns `None` even if messages follow the barrier.
    pub(crate) fn take(&mut self) -> Option<M> {
        match self.0.try_recv().ok()?.content.take()? {
            MailContent::Message(message) => Some(message),
            MailContent::Flush(_) => None,
        }
    }
}

impl MailboxFactory {
    /// An outbox whose messages the test reads.
    pub(crate) fn queue<M: ActorMessage>(
        &self,
        actor: &'static str,
        capacity: MailboxCapacity,
    ) -> (Outbox<M>, MailboxQueue<M>) {
        let state = self.state(actor, capacity);
        let (sender, receiver) = mpsc::unbounded_channel();
        let sender = Arc::new(sender);
        (Outbox { state, sender }, MailboxQueue(receiver))
    }
}
