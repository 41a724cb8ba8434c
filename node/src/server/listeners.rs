//! Starts and stops the HTTP servers: the public API, metrics and administration.
//!
//! Each listener has its own server, which passes all requests to `dispatch`.

use std::net::TcpListener;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use anyhow::{Context as _, Result};
use palisade_http::{Listener, Server, Socket};
use rustls::ServerConfig;
use tokio::sync::oneshot;

use super::api_state::ApiState;
use super::dispatch::dispatch;
use super::limits::connections;
use super::routes::ListenerKind;
use crate::panic;
use crate::tls::ApiCertificate;

/// Threads of the public listener. The others have one.
const PUBLIC_THREADS: usize = 2;

/// The bound sockets that [`serve`] takes over.
#[derive(Debug)]
pub(crate) struct Listeners {
    pub(crate) api: TcpListener,
    pub(crate) metrics: TcpListener,
    /// The unix socket in the home directory, for the node's own user.
    pub(crate) admin: UnixListener,
    /// The listener for administration over TLS, if there is one.
    pub(crate) admin_tls: Option<(TcpListener, ServerConfig)>,
    /// The TLS certificate of the API, and of the metrics if `Config::metrics_use_tls` says so.
    /// Without it, both use plain HTTP.
    pub(crate) certificate: Option<Arc<ApiCertificate>>,
}

/// The HTTP servers of all listeners, which run on threads of their own.
#[derive(Debug)]
pub(crate) struct RunningServers {
    servers: Vec<Server>,
    /// The thread that runs [`maintain`], until the sender is dropped.
    maintenance: JoinHandle<()>,
    keep_maintaining: oneshot::Sender<()>,
}

/// Creates the admin socket in `run_dir`, replacing a stale socket. The caller must hold the lock
/// of the home directory.
pub(crate) fn admin_socket(run_dir: &Path) -> Result<UnixListener> {
    // The path of a socket is limited to 108 bytes and `run_dir` may be longer, so the socket is
    // bound through the directory's file descriptor.
    let dir = std::fs::File::open(run_dir).with_context(|| run_dir.display().to_string())?;
    let path = format!("/proc/self/fd/{}/admin.sock", dir.as_raw_fd());
    if let Err(error) = std::fs::remove_file(&path)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        return Err(error).with_context(|| format!("{}/admin.sock", run_dir.display()));
    }
    let listener =
        UnixListener::bind(&path).with_context(|| format!("{}/admin.sock", run_dir.display()))?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// Starts all servers, and the periodic work that belongs to them.
pub(crate) fn serve(shared: Arc<ApiState>, listeners: Listeners) -> Result<RunningServers> {
    // A node that was off for months must not serve its expired certificate first.
    shared.refresh_certificates();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (keep_maintaining, stopped) = oneshot::channel();
    let state = shared.clone();
    let work = move || runtime.block_on(maintain(state, stopped));
    let maintenance = std::thread::Builder::new().name("api".into()).spawn(work)?;
    Ok(RunningServers {
        servers: start_servers(&shared, listeners)?,
        maintenance,
        keep_maintaining,
    })
}

async fn maintain(shared: Arc<ApiState>, stopped: oneshot::Receiver<()>) {
    let tasks = futures::future::join4(
        shared.clone().watch_disk(),
        shared.clone().log_summaries(),
        shared.clone().watch_certificates(),
        shared.rate_limits.forget_idle(),
    );
    tokio::select! {
        _ = tasks => {}
        _ = stopped => {}
    }
}

fn start_servers(shared: &Arc<ApiState>, listeners: Listeners) -> Result<Vec<Server>> {
    let tls = listeners.certificate.as_ref().map(|certificate| certificate.server_config());
    let tls = tls.transpose()?.map(Arc::new);
    let metrics_use_tls = shared.config.metrics_use_tls(listeners.metrics.local_addr()?);
    let metrics_tls = tls.clone().filter(|_| metrics_use_tls);
    let start = |kind, socket, connections| {
        let threads = if kind == ListenerKind::Public { PUBLIC_THREADS } else { 1 };
        let shared = shared.clone();
        Listener { socket, connections, threads, on_thread_start: panic::catch_on_this_thread }
            .start(Arc::new(move |request, body| {
                Box::pin(dispatch(request, body, shared.clone(), kind))
            }))
    };
    let public = shared.budgets.connections.clone();
    // Each listener counts its own connections, so a flood of the API locks out neither operators
    // nor Prometheus.
    let private =
        || connections::for_tcp(connections::PRIVATE_MAX, &shared.config, &shared.chain.genesis);
    let mut servers = vec![
        start(ListenerKind::Public, Socket::Tcp(listeners.api, tls), public)?,
        start(ListenerKind::Metrics, Socket::Tcp(listeners.metrics, metrics_tls), private())?,
        start(ListenerKind::Admin, Socket::Unix(listeners.admin), connections::for_admin_socket())?,
    ];
    if let Some((socket, tls)) = listeners.admin_tls {
        servers.push(start(ListenerKind::Admin, Socket::Tcp(socket, Some(tls.into())), private())?);
    }
    Ok(servers)
}

impl RunningServers {
    /// Stops all servers and waits for their threads.
    pub(crate) fn stop(self) {
        self.servers.iter().for_each(Server::stop);
        self.servers.into_iter().for_each(Server::join);
        drop(self.keep_maintaining);
        drop(self.maintenance.join());
    }
}
