//! The HTTP server: its limits, its start and its stop. [`dispatch`] takes a request to its handler.

pub(crate) mod access;
mod body;
mod certificate;
mod dispatch;
pub(crate) mod health;
pub(crate) mod openapi;
pub(crate) mod options;
mod route;
mod router;
pub(crate) mod routes;

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use palisade_api::{ErrorCode, Problem};
use palisade_http::{Admission, Connections, Limits, Listener, Server, Socket};
use palisade_protocol::digest::Address;
use palisade_protocol::units::Amount;
use tokio::runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};

use self::certificate::Certificate;
use self::dispatch::RequestDispatcher;
use crate::apis::gateway::Gateway;
use crate::calls::Payer;
use crate::server::access::AccessControl;
use crate::server::options::GatewayOptions;
use crate::shared::blocking::{self, on_database};
use crate::shared::memory::Memory;
use crate::shared::mode::Mode;

/// Two thirds of them may have a token, which is one for each request that is admitted.
const CONNECTIONS_MAX: usize = 2_304;
/// They run the handlers of large requests.
const BULK_THREADS: usize = 2;
/// How long a gateway that stops tries to write what is only in its memory.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a client may take for a head, or for the next MiB of a body.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// How long it may take for that MiB while another request waits for memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// `OPEN_MAX` of macOS, which reports no hard limit on open files, but refuses more than this.
const MACOS_FILES_MAX: u64 = 10_240;
/// The most that the head of a request may have.
const HEAD_BYTES_MAX: usize = 16 << 10;
const HEADERS_MAX: usize = 96;
/// What a transfer must move within [`IDLE_TIMEOUT`] or [`STALL_TIMEOUT`].
const PROGRESS_BYTES: usize = 1 << 20;
/// How long open requests may take after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// What a gateway reports once it listens.
#[derive(Debug)]
pub struct Started {
    /// The address of the gateway, such as `http://127.0.0.1:8650`.
    pub url: String,
    /// Where the metrics are served without a token.
    pub metrics_address: Option<SocketAddr>,
    /// The file with the owner's bearer token.
    pub token_file: PathBuf,
    /// The account that pays.
    pub account: Address,
    /// The most that it spends in a day.
    pub daily_limit: Amount,
    /// The names of the models that it serves.
    pub models: Vec<String>,
}

/// Serves until SIGINT, or until SIGTERM and the end of the open requests. Jobs that are still running
/// then are in the database, where a retry or another replica finds them.
pub(crate) fn run(
    gateway: Gateway,
    options: &GatewayOptions,
    token: &str,
    certificate: Option<Arc<Certificate>>,
    announce: &dyn Fn(&Started),
) -> Result<(), Problem> {
    let socket = match &options.socket {
        Some(socket) => socket.try_clone().map_err(internal)?,
        None => bind(options.listen, "--listen")?,
    };
    let metrics_socket = options.metrics.map(|address| bind(address, "--metrics")).transpose()?;
    let gateway = Arc::new(gateway);
    let access = Arc::new(AccessControl::new(token, gateway.metrics.refused_access.clone()));
    // A private gateway lets its caller read the user's files, so it accepts no token but its own.
    if gateway.mode == Mode::Shared {
        access.follow_tokens(gateway.database.clone())?;
    }
    access.log_refusals(gateway.database.clone())?;
    let main = runtime::Builder::new_current_thread().enable_all().build().map_err(internal)?;
    let bulk = runtime::Builder::new_multi_thread()
        .worker_threads(BULK_THREADS)
        .thread_name("bulk")
        .enable_all()
        .build()
        .map_err(internal)?;
    let shared =
        Arc::new(RequestDispatcher::new(gateway.clone(), access.clone(), bulk.handle().clone())?);
    let served = main.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt()).map_err(internal)?;
        let mut terminate = signal(SignalKind::terminate()).map_err(internal)?;
        let hangup = signal(SignalKind::hangup()).map_err(internal)?;
        // A SIGHUP during the start was ignored, and may have announced a new certificate.
        drop(certificate.as_deref().map(Certificate::reload));
        tokio::spawn(reload_on_hangup(hangup, certificate.clone()));
        Payer::start(&gateway.payer)?;
        let scheme = if certificate.is_some() { "https" } else { "http" };
        let started = Started {
            url: format!("{scheme}://{}", socket.local_addr().map_err(internal)?),
            metrics_address: serve_metrics(metrics_socket, shared.clone()).map_err(internal)?,
            token_file: options.token_path(),
            account: gateway.payer.account(),
            daily_limit: gateway.payer.limits().daily,
            models: gateway.catalog.names(),
        };
        let tls = certificate.map(Certificate::server_config).transpose()?;
        let server = listen(Socket::Tcp(socket, tls), shared).map_err(internal)?;
        announce(&started);
        let terminated = async {
            terminate.recv().await;
            stop(server).await
        };
        tokio::select! {
            stopped = terminated => stopped?,
            _ = interrupt.recv() => {}
        }
        let database = gateway.database.clone();
        let flushed = on_database(move || access.flush(&database));
        let flushed = futures::future::join(gateway.payer.stop(), flushed);
        // A database that hangs must not keep the process alive. If the end of a call is lost, the next equal
        // request is taken for its retry: it gets the same answer, but pays again after a failure or an
        // exceeded limit.
        drop(tokio::time::timeout(FLUSH_TIMEOUT, flushed).await);
        Ok(())
    });
    // A SIGINT that follows a SIGTERM must not wait for the handlers either.
    main.shutdown_background();
    bulk.shutdown_background();
    served
}

fn internal(error: io::Error) -> Problem {
    Problem::new(ErrorCode::Internal, error)
}

fn listen(socket: Socket, shared: Arc<RequestDispatcher>) -> io::Result<Server> {
    let connections = Connections::new(limits()?);
    tokio::spawn(reclaim_memory(connections.clone(), shared.memory.clone()));
    // Its one thread serves thousands of small requests a second. A second would mostly pass tasks back and forth.
    let listener = Listener::new(socket, connections);
    listener.start(Arc::new(move |http, body| Box::pin(shared.clone().handle(http, body))))
}

fn serve_metrics(
    socket: Option<TcpListener>,
    shared: Arc<RequestDispatcher>,
) -> io::Result<Option<SocketAddr>> {
    let Some(socket) = socket else { return Ok(None) };
    let address = socket.local_addr()?;
    palisade_http::metrics::serve(socket, move || shared.scrape())?;
    Ok(Some(address))
}

/// Waits for the open requests.
async fn stop(server: Server) -> Result<(), Problem> {
    server.stop();
    let (running, stopped) = tokio::sync::oneshot::channel::<()>();
    blocking::spawn("stop", move || {
        server.join();
        drop(running);
    })?;
    stopped.await.unwrap_or_default();
    Ok(())
}

async fn reload_on_hangup(mut hangup: Signal, certificate: Option<Arc<Certificate>>) {
    while hangup.recv().await.is_some() {
        match certificate.as_deref().map(Certificate::reload) {
            None => tracing::info!("nothing was reloaded, because there is no --tls-cert"),
            Some(Ok(())) => tracing::info!("reloaded the certificate"),
            Some(Err(problem)) => tracing::warn!("keeping the previous certificate: {problem}"),
        }
    }
}

fn bind(address: SocketAddr, option: &str) -> Result<TcpListener, Problem> {
    TcpListener::bind(address).map_err(|error| {
        Problem::new(ErrorCode::PortTaken, format!("{address}: {error}"))
            .hint(format!("Choose another address with {option}."))
    })
}

/// Raises the limit on open files, and leaves half of them to nodes and the database.
fn limits() -> io::Result<Limits> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let files = if cfg!(target_os = "macos") { hard.min(MACOS_FILES_MAX) } else { hard };
    setrlimit(Resource::RLIMIT_NOFILE, files, hard)?;
    Ok(Limits {
        connections_max: usize::try_from(files / 2).unwrap_or(usize::MAX).min(CONNECTIONS_MAX),
        admission: Admission::Always,
        head_bytes_max: HEAD_BYTES_MAX,
        headers_max: HEADERS_MAX,
        // Stock clients send their whole body before they read an error.
        discarded_bytes_max: u64::MAX,
        progress_bytes: PROGRESS_BYTES,
        // An answer must not count as delivered to a client that has hung up.
        allows_half_close: false,
        opening_timeout: IDLE_TIMEOUT,
        idle_timeout: IDLE_TIMEOUT,
        stall_timeout: IDLE_TIMEOUT,
        // A job can take any time, and an export can have any length.
        handler_timeout: Duration::MAX,
        response_timeout: Duration::MAX,
        stop_timeout: STOP_TIMEOUT,
    })
}

/// Returns idle memory to the system. While requests wait for some, takes it from clients that send or read slowly.
async fn reclaim_memory(connections: Connections, memory: Memory) {
    loop {
        tokio::time::sleep(STALL_CHECK_INTERVAL).await;
        memory.trim_if_idle();
        if memory.was_short_within(STALL_CHECK_INTERVAL) {
            connections.close_stalled(STALL_TIMEOUT);
        }
    }
}
