//! Publishes tickets to the broker's stream. It also recreates the stream, which the broker loses
//! when it restarts.

use std::time::Duration;

use async_nats::Client;
use async_nats::jetstream::consumer::pull;
use async_nats::jetstream::{self, Context, stream};
use palisade_protocol::params::Lane;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use crate::access::BrokerConnection;
use crate::messages::{self, LEASE_MS, Ticket};
use crate::subjects;

/// Time between two checks of the stream, and the limit of one.
const INTERVAL: Duration = Duration::from_secs(2);
const CONNECTION_POLL: Duration = Duration::from_millis(100);
const STREAM_BYTES_MAX: i64 = 32 << 20;
/// Limit of a consumer's leased tickets and of its waiting pulls. The defaults are too low for 256 hosts.
const PENDING_MAX: i64 = 16_384;
/// One block can open thousands of seats, which is more than the connection takes at once.
const UNPUBLISHED_MAX: usize = 8_192;

pub(super) struct TicketQueue {
    pub(super) tickets: mpsc::Sender<Ticket>,
    /// Why the stream cannot be used, with the remedy.
    pub(super) problem: watch::Receiver<Option<String>>,
}

impl TicketQueue {
    pub(super) fn start(runtime: &Runtime, connection: &BrokerConnection) -> Self {
        let (tickets, unpublished) = mpsc::channel(UNPUBLISHED_MAX);
        let (report, problem) = watch::channel(Some("the node is connecting to the broker".into()));
        runtime.spawn(publish(connection.client().clone(), unpublished));
        runtime.spawn(maintain(connection.clone(), report));
        Self { tickets, problem }
    }
}

/// Asks for no confirmation, because a ticket is published again while its seat waits.
async fn publish(client: Client, mut tickets: mpsc::Receiver<Ticket>) {
    while let Some(ticket) = tickets.recv().await {
        client.publish(subjects::ticket(&ticket), messages::encode(&ticket).into()).await.ok();
    }
}

async fn maintain(connection: BrokerConnection, report: watch::Sender<Option<String>>) {
    let context = jetstream::new(connection.client().clone());
    loop {
        while !connection.is_connected() {
            sleep(CONNECTION_POLL).await;
        }
        let problem = match timeout(INTERVAL, Box::pin(create_if_missing(&context))).await {
            Ok(created) => created.err().map(|error| {
                format!("the broker cannot create the queue of seats ({error}); start it with the nats.conf that palisade node pool --add wrote")
            }),
            Err(_) => Some("the broker does not answer; check its host, and restart it".to_owned()),
        };
        if report.send_replace(problem.clone()) != problem && problem.is_some() {
            tracing::warn!(problem, "pool_queue_failed");
        }
        sleep(INTERVAL).await;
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
