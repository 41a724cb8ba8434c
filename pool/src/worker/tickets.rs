//! Pulls tickets from JetStream's consumers, and holds their leases.
//!
//! Each pull is a batch of one, because a continuous consumer would fetch tickets that this worker cannot
//! start yet. Any message may be lost: a pull is made again, and so is a delivery.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::jetstream::consumer::PullConsumer;
use async_nats::jetstream::{self, AckKind, Context, Message};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use palisade_protocol::digest::JobId;
use palisade_protocol::params::Lane;
use tokio::sync::OnceCell;

use super::workflow::PULL_EXPIRY_MS;
use crate::access::BrokerConnection;
use crate::messages::{self, Ticket, TicketPurpose};
use crate::subjects;

const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Tickets {
    connection: BrokerConnection,
    context: Context,
    /// Looked up by the first pull of each lane, because the node may not have created them yet.
    consumers: BTreeMap<Lane, Arc<OnceCell<PullConsumer>>>,
    pulls: FuturesUnordered<BoxFuture<'static, Result<Option<Message>, async_nats::Error>>>,
    /// The unacknowledged tickets, each with the number of the connection on which it has arrived.
    leases: BTreeMap<JobId, (Message, u64)>,
}

impl Tickets {
    pub(super) fn new(connection: BrokerConnection) -> Self {
        Self {
            context: jetstream::new(connection.client().clone()),
            connection,
            consumers: BTreeMap::new(),
            pulls: FuturesUnordered::new(),
            leases: BTreeMap::new(),
        }
    }

    pub(super) fn pull(&mut self, lane: Lane) {
        let context = self.context.clone();
        let consumer = self.consumers.entry(lane).or_default().clone();
        self.pulls.push(Box::pin(async move {
            let look_up = || context.get_consumer_from_stream(lane.name(), subjects::STREAM);
            let batch = consumer.get_or_try_init(look_up).await?.batch().max_messages(1);
            let mut batch = batch.expires(Duration::from_millis(PULL_EXPIRY_MS)).messages().await?;
            batch.next().await.transpose()
        }));
    }

    /// Waits for a ticket, and returns it with the number of its deliveries. `None` when all pulls have
    /// ended. Cancelling loses nothing.
    pub(super) async fn next(&mut self) -> Option<(Ticket, i64)> {
        loop {
            let pulled = self.pulls.next().await?;
            let pulled = pulled.inspect_err(|error| tracing::debug!(%error, "pull_failed"));
            let Ok(Some(message)) = pulled else { continue };
            let deliveries = message.info().map_or(i64::MAX, |info| info.delivered);
            let ticket = messages::decode::<Ticket>(&message.payload);
            match &ticket {
                Ok(Ticket { order, purpose: TicketPurpose::Seat }) => {
                    self.leases.insert(order.job, (message, self.connection_number()));
                }
                _ => self.answer(&(message, self.connection_number()), AckKind::Ack),
            }
            if let Ok(ticket) = ticket {
                return Some((ticket, deliveries));
            }
        }
    }

    pub(super) fn renew_leases(&self) {
        self.leases.values().for_each(|lease| self.answer(lease, AckKind::Progress));
    }

    /// Ends the lease on a job's ticket, if this worker has it.
    pub(super) fn release(&mut self, job: &JobId, answer: AckKind) {
        if let Some(lease) = self.leases.remove(job) {
            self.answer(&lease, answer);
        }
    }

    fn connection_number(&self) -> u64 {
        self.connection.client().statistics().connects.load(Ordering::Relaxed)
    }

    /// Drops the answer if the client's queue is full, so that the event loop never waits for the broker.
    fn answer(&self, (message, connection): &(Message, u64), answer: AckKind) {
        // A broker that has restarted numbers its tickets anew, so an older lease would name another one.
        if self.connection.is_connected() && *connection == self.connection_number() {
            // Tokio would otherwise make a busy task yield although the queue has space.
            drop(tokio::task::unconstrained(message.ack_with(answer)).now_or_never());
        }
    }

    /// Ends the pulls, and waits a moment until the last acknowledgements are written.
    pub(super) async fn close(self) {
        drop(self.pulls);
        drop(tokio::time::timeout(FLUSH_TIMEOUT, self.connection.client().flush()).await);
    }
}
