//! Keeps the stream of tickets and its consumers in existence. The broker forgets them when it restarts.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::jetstream::consumer::pull;
use async_nats::jetstream::{self, Context, stream};
use palisade_protocol::params::Lane;
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};

use crate::access::Connection;
use crate::messages::LEASE_MS;
use crate::subjects;

/// Time between two checks of the stream, and the limit of one.
const INTERVAL: Duration = Duration::from_secs(2);
const CONNECTION_POLL: Duration = Duration::from_millis(100);
/// Removes the tickets of closed seats that no worker claims. Those of open seats are published again.
const TICKET_LIFETIME: Duration = Duration::from_secs(60);
const STREAM_BYTES_MAX: i64 = 32 << 20;
/// Limit of a consumer's leased tickets and of its waiting pulls. The defaults are too low for 256 hosts.
const PENDING_MAX: i64 = 16_384;

#[derive(Debug)]
pub(super) enum StreamEvent {
    /// The node has a new connection to the broker.
    Connected,
    /// The error names the remedy.
    Checked(Result<(), String>),
}

/// Checks the stream until `events` is closed. After `replace` is notified, it deletes the stream first.
pub(super) async fn maintain(
    connection: Connection,
    replace: Arc<Notify>,
    events: mpsc::Sender<StreamEvent>,
) {
    let context = jetstream::new(connection.client().clone());
    let mut known_connects = 0;
    while !events.is_closed() {
        if !connection.is_connected() {
            sleep(CONNECTION_POLL).await;
            continue;
        }
        let connects = connection.client().statistics().connects.load(Ordering::Relaxed);
        if std::mem::replace(&mut known_connects, connects) != connects {
            events.send(StreamEvent::Connected).await.ok();
        }
        let checked = match timeout(INTERVAL, Box::pin(create_if_missing(&context))).await {
            Ok(created) => created.map_err(|error| {
                format!("the broker cannot create the queue of seats ({error}); start it with the nats.conf that palisade pool init wrote")
            }),
            Err(_) => Err("the broker does not answer; check its host, and restart it".to_owned()),
        };
        events.send(StreamEvent::Checked(checked)).await.ok();
        if timeout(INTERVAL, replace.notified()).await.is_ok() {
            // If this fails, the tickets keep waiting and the workflow asks again.
            timeout(INTERVAL, context.delete_stream(subjects::STREAM)).await.ok();
        }
    }
}

async fn create_if_missing(context: &Context) -> Result<(), async_nats::Error> {
    let config = stream::Config {
        name: subjects::STREAM.to_owned(),
        subjects: vec![subjects::TICKETS.to_owned()],
        retention: stream::RetentionPolicy::WorkQueue,
        storage: stream::StorageType::Memory,
        // With these three, the broker drops a ticket that it has already.
        max_messages_per_subject: 1,
        discard: stream::DiscardPolicy::New,
        discard_new_per_subject: true,
        max_age: TICKET_LIFETIME,
        max_bytes: STREAM_BYTES_MAX,
        ..stream::Config::default()
    };
    let stream = context.get_or_create_stream(config).await?;
    if stream.cached_info().state.consumer_count == Lane::ALL.len() {
        return Ok(());
    }
    for &lane in Lane::ALL {
        let config = pull::Config {
            durable_name: Some(lane.name().to_owned()),
            filter_subject: subjects::tickets_of(lane),
            ack_wait: Duration::from_millis(LEASE_MS),
            max_ack_pending: PENDING_MAX,
            max_waiting: PENDING_MAX,
            ..pull::Config::default()
        };
        stream.get_or_create_consumer(lane.name(), config).await?;
    }
    Ok(())
}
