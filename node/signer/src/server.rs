//! Accepts the connections of nodes on one thread, and passes their requests to the thread that signs.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_signer_link::tls::{Identity, TlsKey};
use palisade_signer_link::wire::{self, SignerRequest, SignerResponse};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::config::Config;
use crate::internal;
use crate::metrics::Metrics;
use crate::service::SigningService;

/// A further connection evicts the oldest handshake, so idle connections cannot keep a node out.
const HANDSHAKES_MAX: usize = 256;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of open connections of nodes. Each has one request at a time, so this also bounds the
/// queue.
const AUTHENTICATED_MAX: usize = 64;
/// Limit of waiting for a request and answering it. An idle node sends one every ten seconds.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(30);
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

type QueuedSignerRequest = (Identity, SignerRequest, oneshot::Sender<SignerResponse>);

#[derive(Clone)]
struct NodeAcceptor {
    acceptor: TlsAcceptor,
    permits: Arc<Semaphore>,
    requests: mpsc::Sender<QueuedSignerRequest>,
    metrics: Metrics,
}

/// Serves until an error. A signal may end the process at any instant.
pub(crate) fn run(home: &Path, config: &Config, key: &TlsKey) -> Result<(), Problem> {
    let metrics = Metrics::new().map_err(internal)?;
    // Nothing listens before the sign-state is locked and the keys have opened.
    let mut service = SigningService::open(home, config, metrics.clone())?;
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = runtime.map_err(internal)?;
    let (listener, address) = runtime.block_on(bind("listen", config.listen))?;
    let (scrapes, metrics_address) = runtime.block_on(bind("metrics", config.metrics))?;
    scrapes.into_std().and_then(|socket| metrics.serve(socket)).map_err(internal)?;
    let (requests, mut queue) = mpsc::channel(AUTHENTICATED_MAX);
    let acceptor = key.server_config(config.nodes.clone())?.into();
    let permits = Arc::new(Semaphore::new(AUTHENTICATED_MAX));
    runtime.spawn(NodeAcceptor { acceptor, permits, requests, metrics }.accept(listener));
    let chain = config.chain.map(tracing::field::display);
    tracing::info!(%address, %metrics_address, identity = %key.identity(), chain, "signer_started");
    // `Type=notify` of systemd; see sd_notify(3).
    if let Some(socket) = std::env::var_os("NOTIFY_SOCKET") {
        UnixDatagram::unbound().and_then(|it| it.send_to(b"READY=1", socket)).ok();
    }
    while let Some((node, request, reply)) = queue.blocking_recv() {
        // Sending fails if the connection has timed out. The node can ask again for a vote that was
        // signed.
        drop(reply.send(service.answer(node, request)?));
    }
    Err(internal("the listener has stopped"))
}

async fn bind(setting: &str, address: SocketAddr) -> Result<(TcpListener, SocketAddr), Problem> {
    let listener = TcpListener::bind(address).await.map_err(|error| {
        Problem::new(ErrorCode::SignerUnreachable, format!("cannot listen on {address}: {error}"))
            .hint(format!(
                "Set {setting} in signer.toml to a free port on an address of this host."
            ))
    })?;
    listener.local_addr().map(|bound| (listener, bound)).map_err(internal)
}

impl NodeAcceptor {
    async fn accept(self, listener: TcpListener) {
        let mut handshakes = VecDeque::<JoinHandle<()>>::new();
        loop {
            let Ok((socket, _)) = listener.accept().await else {
                // An error such as a lack of file descriptors would recur at once.
                sleep(ACCEPT_RETRY).await;
                continue;
            };
            handshakes.retain(|handshake| !handshake.is_finished());
            if handshakes.len() == HANDSHAKES_MAX
                && let Some(oldest) = handshakes.pop_front()
            {
                oldest.abort();
                self.metrics.failed_handshakes.inc();
            }
            handshakes.push_back(tokio::spawn(self.clone().authenticate(socket)));
        }
    }

    async fn authenticate(self, socket: TcpStream) {
        socket.set_nodelay(true).ok();
        match timeout(HANDSHAKE_TIMEOUT, self.acceptor.accept(socket).into_fallible()).await {
            Ok(Ok(stream)) => drop(tokio::spawn(self.serve(stream))),
            Ok(Err((error, mut socket))) => {
                self.metrics.failed_handshakes.inc();
                // Anybody can cause these, so they are logged ever less often.
                let count = self.metrics.failed_handshakes.get();
                if count.is_power_of_two()
                    && let Ok(from) = socket.peer_addr()
                {
                    tracing::warn!(%from, %error, count, "handshake_failed");
                }
                // Closing with unread data would reset the connection, and the node could miss the alert.
                timeout(HANDSHAKE_TIMEOUT, tokio::io::copy(&mut socket, &mut tokio::io::sink()))
                    .await
                    .ok();
            }
            Err(_) => self.metrics.failed_handshakes.inc(),
        }
    }

    async fn serve(self, mut stream: TlsStream<TcpStream>) {
        let (socket, tls) = stream.get_ref();
        let Some([key, ..]) = tls.peer_certificates() else { return };
        let Ok(from) = socket.peer_addr() else { return };
        // The permit is taken after the handshake, so only listed nodes can use the permits up.
        let Ok(_permit) = self.permits.try_acquire() else { return };
        let node = Identity::of(key);
        tracing::info!(%node, %from, "node_connected");
        while let Ok(Ok(())) = timeout(EXCHANGE_TIMEOUT, self.exchange(node, &mut stream)).await {}
    }

    async fn exchange(&self, node: Identity, stream: &mut TlsStream<TcpStream>) -> io::Result<()> {
        // The length has 16 bits, so a node can make the signer allocate at most 64 KiB.
        let mut bytes = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut bytes).await?;
        let request = wire::decode(&bytes).map_err(io::Error::other)?;
        let (reply, response) = oneshot::channel();
        self.requests.send((node, request, reply)).await.map_err(io::Error::other)?;
        stream.write_all(&wire::frame(&response.await.map_err(io::Error::other)?)).await?;
        stream.flush().await
    }
}
