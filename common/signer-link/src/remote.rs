//! The thread that talks to the signer, so that no actor waits for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::time::Duration;
use std::{io, thread};

use palisade_api::{ErrorCode, Problem};
use palisade_clock::{Deadline, Stopwatch};
use palisade_metrics::{DEFAULT_BUCKETS, Histogram, IntGauge, Registry};
use palisade_protocol::digest::ChainId;
use palisade_protocol::keys::Signature;
use palisade_protocol::signing::Signable;
use parking_lot::Mutex;

use crate::client::{SignerClient, SignerEndpoint, TIMEOUT};

const QUEUED_MAX: usize = 64;
/// An idle node asks for the signer's status this often, so that it notices a failure before it has to vote.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// The node's metrics of its signer.
#[derive(Debug)]
pub struct LinkMetrics {
    up: IntGauge,
    duration: Histogram,
}

impl LinkMetrics {
    /// # Errors
    /// If the registry has these metrics already.
    pub fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        Ok(Self {
            up: registry.gauge(
                "palisade_remote_signer_up",
                "1 if the last request to the remote signer succeeded; absent on a node without one",
            )?,
            duration: registry.histogram(
                "palisade_remote_signer_duration_seconds",
                "Time that the remote signer took for a signature, including the network",
                DEFAULT_BUCKETS,
            )?,
        })
    }
}

struct SignOrder {
    message: Signable,
    expiry: Deadline,
    reply: Box<dyn FnOnce(Result<Signature, Problem>) + Send>,
}

#[derive(Debug, Default)]
struct SignerLinkState {
    newest_height: AtomicU64,
    problem: Mutex<Option<Problem>>,
}

/// A node's signer for one chain. Its thread exits with the last clone.
#[derive(Clone, Debug)]
pub struct RemoteSigner {
    orders: SyncSender<SignOrder>,
    endpoint: SignerEndpoint,
    shared: Arc<SignerLinkState>,
}

impl RemoteSigner {
    /// Starts the thread. It does not wait for the signer.
    pub fn start(client: SignerClient, chain: ChainId, metrics: LinkMetrics) -> io::Result<Self> {
        let (orders, queue) = sync_channel(QUEUED_MAX);
        let shared = Arc::<SignerLinkState>::default();
        let endpoint = client.endpoint;
        let link = Link { client, chain, metrics, shared: shared.clone() };
        thread::Builder::new().name("signer".to_owned()).spawn(move || link.run(&queue))?;
        Ok(Self { orders, endpoint, shared })
    }

    pub const fn endpoint(&self) -> SignerEndpoint {
        self.endpoint
    }

    /// Why the last request has failed. It may name the signer's address, so it is not for the public.
    pub fn problem(&self) -> Option<Problem> {
        self.shared.problem.lock().clone()
    }

    pub(crate) fn request(
        &self,
        message: Signable,
        reply: impl FnOnce(Result<Signature, Problem>) + Send + 'static,
    ) {
        if let Some(point) = message.point() {
            self.shared.newest_height.fetch_max(point.height.0, Ordering::Relaxed);
        }
        let order = SignOrder { message, expiry: Deadline::after(TIMEOUT), reply: Box::new(reply) };
        // The caller is an actor, which must not wait for a slow signer.
        if let Err(TrySendError::Full(order) | TrySendError::Disconnected(order)) =
            self.orders.try_send(order)
        {
            (order.reply)(Err(backlog()));
        }
    }
}

struct Link {
    client: SignerClient,
    chain: ChainId,
    metrics: LinkMetrics,
    shared: Arc<SignerLinkState>,
}

impl Link {
    fn run(mut self, queue: &Receiver<SignOrder>) {
        self.probe();
        loop {
            match queue.recv_timeout(PROBE_INTERVAL) {
                Ok(order) if self.is_stale(&order) => (order.reply)(Err(backlog())),
                Ok(order) => (order.reply)(self.sign(order.message)),
                Err(RecvTimeoutError::Timeout) => self.probe(),
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// A signer that worked off the votes of past heights would be late for the current one too.
    fn is_stale(&self, order: &SignOrder) -> bool {
        let newest = self.shared.newest_height.load(Ordering::Relaxed);
        order.expiry.passed() || order.message.point().is_some_and(|point| point.height.0 < newest)
    }

    fn sign(&mut self, message: Signable) -> Result<Signature, Problem> {
        let time = Stopwatch::start();
        let signed = self.client.sign(self.chain, message);
        self.record(signed.as_ref().err().cloned());
        signed.inspect(|_| self.metrics.duration.observe(time.seconds()))
    }

    fn probe(&mut self) {
        let status = self.client.status(Some(self.chain));
        self.record(status.map_or_else(Some, |status| status.refusal.map(Problem::from)));
    }

    /// Logs only changes. They are told by the remedy, because the reason may name each new height.
    fn record(&self, problem: Option<Problem>) {
        self.metrics.up.set(problem.is_none().into());
        let before = std::mem::replace(&mut *self.shared.problem.lock(), problem.clone());
        match (before.map(|it| it.hint), problem) {
            (Some(_), None) => tracing::info!("signer_recovered"),
            (hint, Some(now)) if hint.as_ref() != Some(&now.hint) => {
                tracing::warn!(reason = now.detail, remedy = now.hint, "signer_failed");
            }
            _ => {}
        }
    }
}

fn backlog() -> Problem {
    Problem::new(ErrorCode::SignerUnreachable, "earlier requests still wait for it")
}
