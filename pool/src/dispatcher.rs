//! The node's side of the pool: it offers seats to the workers and checks what they return.
//!
//! `workflow` makes all decisions. `shell` performs them on a thread of its own, so that neither the
//! broker nor a worker can delay consensus. `queue` puts tickets into the broker's stream, and `files`
//! reads from the disk.

mod files;
mod metrics;
mod queue;
mod shell;
mod workflow;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

use palisade_api::pool::WorkerPool;
use palisade_executor::{
    Backend, NodeLink, Offer, PoolBackend, Requirements, RunOrder, SeatOutcome,
};
use palisade_metrics::Registry;
use palisade_protocol::digest::JobId;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::tx::HostStatus;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use self::metrics::Metrics;
use self::queue::TicketQueue;
use self::shell::DispatcherShell;
use self::workflow::Input;
use crate::access::{BrokerAddress, BrokerConnection};

/// Capacity of the queue from the jobs actor: a few messages for each open seat.
const INPUTS_MAX: usize = 65_536;

/// The node's configuration of its pool.
#[derive(Clone, Debug)]
pub struct DispatcherSettings {
    pub broker: BrokerAddress,
    /// The file with the node's certificate and key.
    pub credentials: PathBuf,
    /// The most hosts to declare, whatever the workers announce.
    pub hosts_max: u16,
}

/// What the dispatcher's thread shows to the others.
#[derive(Debug, Default)]
struct PublishedStatus {
    host: Option<HostStatus>,
    offer: Option<Offer>,
    status: WorkerPool,
}

#[derive(Debug)]
struct RunningDispatcher {
    /// The thread exits when this sender is dropped.
    inputs: mpsc::Sender<Input>,
    node: Arc<dyn NodeLink>,
    thread: JoinHandle<()>,
}

/// The backend of a node with workers. Clones share it.
#[derive(Clone, Debug)]
pub struct Dispatcher {
    settings: DispatcherSettings,
    metrics: Metrics,
    published: watch::Sender<PublishedStatus>,
    running: Arc<Mutex<Option<RunningDispatcher>>>,
}

/// Registers the pool's metrics without a pool, so that they can be listed.
///
/// # Errors
/// If a metric of the same name is registered already.
pub fn register_metrics(registry: &Registry) -> Result<(), palisade_metrics::Error> {
    Metrics::new(registry).map(drop)
}

impl Dispatcher {
    /// Creates a dispatcher, which connects when the node starts it.
    ///
    /// # Errors
    /// As [`register_metrics`].
    pub fn new(
        settings: DispatcherSettings,
        registry: &Registry,
    ) -> Result<Self, palisade_metrics::Error> {
        let metrics = Metrics::new(registry)?;
        let published = watch::Sender::default();
        Ok(Self { settings, metrics, published, running: Arc::default() })
    }

    /// The state of broker, workers and seats, which is refreshed twice a second.
    #[must_use]
    pub fn status(&self) -> WorkerPool {
        self.published.borrow().status.clone()
    }

    /// A full queue declines a run. A lost stop only wastes a run, and requirements are repeated.
    fn send(&self, input: Input) {
        if let Some(running) = &*self.running.lock()
            && let Err(error) = running.inputs.try_send(input)
            && let Input::Run(order) = error.into_inner()
        {
            running.node.run_ended(order.job, Err(DeclineReason::Unavailable));
        }
    }
}

impl Backend for Dispatcher {
    fn run(&self, order: Box<RunOrder>) {
        self.send(Input::Run(order));
    }

    fn stop(&self, job: JobId) {
        self.send(Input::Stop(job));
    }

    fn recorded(&self, job: JobId, outcome: SeatOutcome) {
        self.send(Input::Recorded(job, outcome));
    }

    fn require(&self, requirements: Requirements) {
        self.send(Input::Require(requirements));
    }

    fn status(&self) -> Option<HostStatus> {
        self.published.borrow().host
    }

    fn offer(&self) -> Option<Offer> {
        self.published.borrow().offer.clone()
    }
}

impl PoolBackend for Dispatcher {
    fn start(&self, node: Arc<dyn NodeLink>) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .thread_name("pool-files")
            .enable_all()
            .build()?;
        // Neither call waits for the broker.
        let connect =
            Box::pin(BrokerConnection::node(&self.settings.broker, &self.settings.credentials));
        let connection = runtime.block_on(connect).map_err(io::Error::other)?;
        let subscribe = connection.client().subscribe(crate::subjects::REQUESTS);
        let requests = runtime.block_on(subscribe).map_err(io::Error::other)?;
        let (inputs, receiver) = mpsc::channel(INPUTS_MAX);
        let queue = TicketQueue::start(&runtime, &connection);
        let shell = DispatcherShell::new(self, connection, queue, node.clone());
        let thread = Builder::new()
            .name("pool".to_owned())
            .spawn(move || runtime.block_on(shell.run(receiver, requests)))?;
        *self.running.lock() = Some(RunningDispatcher { inputs, node, thread });
        Ok(())
    }

    fn shut_down(&self) {
        let running = self.running.lock().take();
        if let Some(RunningDispatcher { inputs, thread, .. }) = running {
            drop(inputs);
            thread.join().ok();
        }
    }
}
