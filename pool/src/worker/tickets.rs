//! Pulls and acknowledges tickets with JetStream's plain messages. The client library's consumers would
//! prefetch tickets, and need permissions that a worker does not have.
//!
//! Any of these messages may be lost: a pull is made again, and so is a delivery.

use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::{Message, SubscribeError};
use futures::stream::{BoxStream, SelectAll};
use futures::{FutureExt as _, StreamExt as _};
use palisade_protocol::params::Lane;

use super::workflow::{Delivery, Lease, PULL_EXPIRY_MS};
use crate::access::Connection;
use crate::messages::{self, Ticket};
use crate::subjects;

const NANOSECONDS_PER_MS: u64 = 1_000_000;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Tickets {
    connection: Connection,
    inbox: String,
    pulled: SelectAll<BoxStream<'static, (Lane, Message)>>,
}

impl Tickets {
    pub(super) async fn subscribe(connection: Connection) -> Result<Self, SubscribeError> {
        let (inbox, mut pulled) = (connection.client().new_inbox(), SelectAll::new());
        for &lane in Lane::ALL {
            let messages =
                connection.client().subscribe(format!("{inbox}.{}", lane.name())).await?;
            pulled.push(messages.map(move |message| (lane, message)).boxed());
        }
        Ok(Self { connection, inbox, pulled })
    }

    /// Waits for a ticket. The error is the lane of one that cannot be read. Cancelling loses nothing.
    pub(super) async fn next(&mut self) -> Option<Result<Delivery, Lane>> {
        loop {
            let (lane, message) = self.pulled.next().await?;
            // Messages without a reply address only say that a pull has expired or failed.
            let subject = message.reply.as_deref().unwrap_or_default().to_owned();
            let Some(count) = delivery_count(&subject) else { continue };
            let lease = Lease { subject, connection: self.connection_number() };
            let Ok(Ticket { order, .. }) = messages::decode(&message.payload) else {
                // The node publishes a ticket again if its seat is still open.
                self.acknowledge(lease);
                return Some(Err(lane));
            };
            return Some(Ok(Delivery { lane, order: Box::new(order), lease, count }));
        }
    }

    fn connection_number(&self) -> u64 {
        self.connection.client().statistics().connects.load(Ordering::Relaxed)
    }

    pub(super) fn pull(&self, lane: Lane) {
        let request = format!(r#"{{"batch":1,"expires":{}}}"#, PULL_EXPIRY_MS * NANOSECONDS_PER_MS);
        let inbox = format!("{}.{}", self.inbox, lane.name());
        let client = self.connection.client();
        self.send(client.publish_with_reply(subjects::pull(lane), inbox, request.into()));
    }

    pub(super) fn renew(&self, lease: Lease) {
        self.answer(lease, "+WPI".to_owned());
    }

    pub(super) fn acknowledge(&self, lease: Lease) {
        self.answer(lease, "+ACK".to_owned());
    }

    pub(super) fn hand_back(&self, lease: Lease, delay_ms: u64) {
        self.answer(lease, format!(r#"-NAK {{"delay":{}}}"#, delay_ms * NANOSECONDS_PER_MS));
    }

    /// A broker that has restarted numbers its tickets anew, so an older lease would name another one.
    fn answer(&self, lease: Lease, message: String) {
        if lease.connection == self.connection_number() {
            self.send(self.connection.client().publish(lease.subject, message.into()));
        }
    }

    /// Drops the message if the client's queue is full, so that the event loop never waits for the broker.
    fn send(&self, publish: impl Future) {
        if self.connection.is_connected() {
            // Tokio would otherwise make a busy task yield although the queue has space.
            drop(tokio::task::unconstrained(publish).now_or_never());
        }
    }

    /// Ends the pulls, and waits a moment until the last acknowledgements are written.
    pub(super) async fn close(self) {
        drop(self.pulled);
        drop(tokio::time::timeout(FLUSH_TIMEOUT, self.connection.client().flush()).await);
    }
}

/// Reads the subject `$JS.ACK.<stream>.<consumer>.<count>.…`.
fn delivery_count(lease: &str) -> Option<u64> {
    lease.strip_prefix("$JS.ACK.")?.split('.').nth(2)?.parse().ok()
}
