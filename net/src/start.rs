//! Entry point of the crate: [`start`] builds the libp2p swarm, binds its listeners and spawns the
//! event loop on a tokio runtime of its own.

use std::error::Error as _;
use std::future::poll_fn;
use std::io;
use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

use libp2p::{Multiaddr, TransportError};
use thiserror::Error;
use tokio::sync::{mpsc, watch};

use crate::config::NetConfig;
use crate::environment::Environment;
use crate::event_loop::{Channels, EventLoop};
use crate::interface::event::EventQueues;
use crate::interface::event_queues::EventSenders;
use crate::interface::handle::{BULK_COMMANDS_MAX, NetHandle, NetworkView, URGENT_COMMANDS_MAX};
use crate::interface::node_interface::NodeInterface;
use crate::metrics::Metrics;
use crate::swarm::abortable_upgrade::LatestUpgrade;
use crate::swarm::behaviour::Behaviour;
use crate::swarm::transport;
use crate::wire::topic::Topics;

/// Maximal number of worker threads of the runtime.
const WORKERS_MAX: usize = 2;
/// How long a shutdown waits for unfinished disk reads.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Why the network did not start.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum NetStartError {
    #[error("cannot start a thread: {0}")]
    Thread(#[source] io::Error),
    #[error("cannot set up the transport: {0}")]
    Transport(String),
    #[error("cannot listen on {address}: {source}")]
    Listen { address: Multiaddr, source: io::Error },
    /// The message of the I/O error contains the path of the file.
    #[error("cannot read the stored bans or peers")]
    PeerStore(#[source] io::Error),
}

/// Starts the network, and returns the handle for commands and the queues of incoming events.
/// When this function returns, all listeners are bound.
///
/// # Errors
/// Returns a [`NetStartError`] if a step fails. No thread or listener is left running then.
pub fn start(
    config: NetConfig,
    node: NodeInterface,
    metrics: Metrics,
) -> Result<(NetHandle, EventQueues), NetStartError> {
    let store = &node.peer_store;
    let bans = store.load_bans().map_err(NetStartError::PeerStore)?;
    let known = store.load_peers().map_err(NetStartError::PeerStore)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(worker_threads())
        .thread_name("net-worker")
        .enable_all()
        .build()
        .map_err(NetStartError::Thread)?;
    let runtime_guard = runtime.enter();
    let topics = Topics::new(&config.chain);
    let latest_upgrade = LatestUpgrade::default();
    let behaviour = Behaviour::new(&config, latest_upgrade.clone(), &topics, &metrics)
        .map_err(|error| NetStartError::Transport(error.to_string()))?;
    let mut swarm = transport::swarm(&config, latest_upgrade, behaviour)
        .map_err(|error| NetStartError::Transport(error.to_string()))?;
    for address in &config.listen {
        swarm.listen_on(address.clone()).map_err(|error| NetStartError::Listen {
            address: address.clone(),
            source: os_error(error),
        })?;
    }
    let (urgent, urgent_rx) = mpsc::channel(URGENT_COMMANDS_MAX);
    let (bulk, bulk_rx) = mpsc::channel(BULK_COMMANDS_MAX);
    let (view, view_rx) = watch::channel(Arc::new(NetworkView::default()));
    let (ended, ended_rx) = watch::channel(false);
    let peer_id = *swarm.local_peer_id();
    let channels = Channels { urgent: urgent_rx, bulk: bulk_rx, view };
    let (events, queues) = EventSenders::new(&metrics);
    let env = Environment { config, local: peer_id, topics, node, events, metrics };
    let mut event_loop =
        EventLoop::new(env, swarm, channels, bans, known).map_err(NetStartError::Thread)?;
    drop(runtime_guard);
    let runtime_handle = runtime.handle().clone();
    // The loop shares the workers with the connection tasks, which saves a wake-up for each event.
    let event_loop_task = runtime.spawn(async move {
        poll_fn(|cx| event_loop.turn(cx)).await;
        event_loop.store_bans_and_peers();
    });
    std::thread::Builder::new()
        .name("net".to_owned())
        .spawn(move || {
            // This guard signals the end of the network when the thread exits, even by a panic.
            let _end_guard = EndGuard(ended);
            if let Err(error) = runtime.block_on(event_loop_task) {
                tracing::error!(event = "network_loop_panicked", %error);
            }
            runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        })
        .map_err(NetStartError::Thread)?;
    let handle = NetHandle {
        runtime: runtime_handle,
        peer_id,
        urgent,
        bulk,
        view: view_rx,
        ended: ended_rx,
    };
    Ok((handle, queues))
}

/// Recovers the OS error that libp2p has wrapped, so that callers can match on its kind.
fn os_error(error: TransportError<io::Error>) -> io::Error {
    let error = match error {
        TransportError::Other(error) => error,
        other => return io::Error::new(io::ErrorKind::Unsupported, other.to_string()),
    };
    let number = successors(error.source(), |&cause| cause.source())
        .find_map(|cause| cause.downcast_ref::<io::Error>()?.raw_os_error());
    number.map_or(error, io::Error::from_raw_os_error)
}

/// Half of the cores, up to [`WORKERS_MAX`]. A host with two cores gets a single worker, because a
/// second one would cause more thread wake-ups.
fn worker_threads() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    (cores / 2).clamp(1, WORKERS_MAX)
}

/// Signals the end of the network when it is dropped.
struct EndGuard(watch::Sender<bool>);

impl Drop for EndGuard {
    fn drop(&mut self) {
        self.0.send_replace(true);
    }
}
