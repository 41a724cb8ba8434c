//! The HTTP server: its limits, its start and its stop. [`dispatch`] takes a request to its handler.

mod body;
mod dispatch;
mod router;

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use palisade_api::{ErrorCode, Problem};
use palisade_http::{Admission, Connections, Limits, Listener, Socket};
use palisade_protocol::digest::Address;
use palisade_protocol::units::Amount;
use rustls::ServerConfig;
use tokio::signal::unix::{SignalKind, signal};

use self::dispatch::Shared;
use crate::Gateway;
use crate::memory::Memory;
use crate::options::Options;

const CONNECTIONS_MAX: usize = 2_048;
/// How long a client may take for a head, or for the next MiB of a body.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// How long it may take for that MiB while another request waits for memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What a gateway reports once it listens.
#[derive(Debug)]
pub struct Started {
    /// The address of the gateway, such as `http://127.0.0.1:8650`.
    pub url: String,
    /// Where the metrics are served without a token.
    pub metrics_address: Option<SocketAddr>,
    /// The file with the bearer token.
    pub token_file: PathBuf,
    /// The account that pays.
    pub account: Address,
    /// The most that it spends in a day.
    pub daily_limit: Amount,
    /// The names of the models that it serves.
    pub models: Vec<String>,
}

/// Serves until SIGINT, or until SIGTERM and the end of the open requests. Jobs that are still running
/// then are on disk, where a retry finds them.
pub(crate) fn run(
    gateway: Gateway,
    options: &Options,
    token: &str,
    tls: Option<ServerConfig>,
    announce: &dyn Fn(&Started),
) -> Result<(), Problem> {
    let internal = |error: io::Error| Problem::new(ErrorCode::Internal, error);
    let socket = match &options.socket {
        Some(socket) => socket.try_clone().map_err(internal)?,
        None => bind(options.listen, "--listen")?,
    };
    let metrics_socket = options.metrics.map(|address| bind(address, "--metrics")).transpose()?;
    let gateway = Arc::new(gateway);
    let (for_sweeper, for_follower) = (gateway.clone(), gateway.clone());
    std::thread::spawn(move || for_sweeper.payer.sweep_for_ever());
    std::thread::spawn(move || for_follower.payer.catch_up_for_ever());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .max_blocking_threads(CONNECTIONS_MAX)
        .enable_all()
        .build()
        .map_err(internal)?;
    let served = runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", socket.local_addr()?);
        let connections = Connections::new(limits()?);
        let shared = Arc::new(Shared::new(gateway.clone(), token));
        tokio::spawn(close_stalled_transfers(connections.clone(), shared.memory.clone()));
        let metrics_address = metrics_socket.as_ref().map(TcpListener::local_addr).transpose()?;
        if let Some(socket) = metrics_socket {
            let shared = shared.clone();
            palisade_http::metrics::serve(socket, move || shared.scrape())?;
        }
        let server = Listener::new(Socket::Tcp(socket, tls.map(Arc::new)), connections)
            .start(Arc::new(move |http, body| Box::pin(shared.clone().handle(http, body))))?;
        announce(&Started {
            url,
            metrics_address,
            token_file: options.token_path(),
            account: gateway.payer.account(),
            daily_limit: gateway.payer.limits().daily,
            models: gateway.catalog.list().into_iter().map(|model| model.name).collect(),
        });
        let terminated = async {
            terminate.recv().await;
            server.stop();
            tokio::task::spawn_blocking(|| server.join()).await.map_err(io::Error::other)
        };
        tokio::select! {
            stopped = terminated => stopped,
            _ = interrupt.recv() => Ok(()),
        }
    });
    // A SIGINT that follows a SIGTERM must not wait for the server either.
    runtime.shutdown_background();
    served.map_err(internal)
}

fn bind(address: SocketAddr, option: &str) -> Result<TcpListener, Problem> {
    TcpListener::bind(address).map_err(|error| {
        Problem::new(ErrorCode::PortTaken, format!("{address}: {error}"))
            .hint(format!("Choose another address with {option}."))
    })
}

/// Raises the limit on open files, and leaves half of them to jobs and the state directory.
fn limits() -> io::Result<Limits> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    // macOS reports no hard limit, but refuses more than its `OPEN_MAX`.
    let files = if cfg!(target_os = "macos") { hard.min(10_240) } else { hard };
    setrlimit(Resource::RLIMIT_NOFILE, files, hard)?;
    Ok(Limits {
        connections_max: usize::try_from(files / 2).unwrap_or(usize::MAX).min(CONNECTIONS_MAX),
        admission: Admission::Always,
        head_bytes_max: 16 << 10,
        headers_max: 96,
        // Stock clients send their whole body before they read an error.
        discarded_bytes_max: u64::MAX,
        progress_bytes: 1 << 20,
        // An answer must not count as delivered to a client that has hung up.
        allows_half_close: false,
        opening_timeout: IDLE_TIMEOUT,
        idle_timeout: IDLE_TIMEOUT,
        stall_timeout: IDLE_TIMEOUT,
        handler_timeout: Duration::MAX,
        response_timeout: Duration::MAX,
        stop_timeout: Duration::from_secs(30),
    })
}

/// While requests wait for memory, takes it from clients that send or read slowly.
async fn close_stalled_transfers(connections: Connections, memory: Memory) {
    loop {
        tokio::time::sleep(STALL_CHECK_INTERVAL).await;
        if memory.was_short_within(STALL_CHECK_INTERVAL) {
            connections.close_stalled(STALL_TIMEOUT);
        }
    }
}
