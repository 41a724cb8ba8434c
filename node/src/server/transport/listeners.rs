//! Starts and stops the HTTP servers: the public API, metrics and administration.
//!
//! Each listener has its own actix server, which passes all requests to `dispatch`. This module
//! also sets the timeouts that apply before a request is read.

use std::any::Any;
use std::net::TcpListener;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread::JoinHandle;
use std::time::Duration;

use actix_web::dev::{Extensions, ServerHandle};
use actix_web::rt::System;
use actix_web::rt::net::UnixStream;
use actix_web::{App, HttpServer, web};
use anyhow::{Context as _, Result};
use rustls::ServerConfig;

use super::connections::Connections;
use super::tcp_server;
use crate::panic;
use crate::server::access::authorization::PeerUid;
use crate::server::api_state::ApiState;
use crate::server::dispatch::{ListenerData, dispatch};
use crate::server::routes::ListenerKind;
use crate::tls::Certificate;

/// Time that a client has to send the request line and the headers.
pub(crate) const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which an idle connection stays open.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// Time after which a connection that is being closed is dropped.
pub(crate) const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Time that running requests get to finish when the servers stop.
pub(crate) const SHUTDOWN_SECONDS: u64 = 2;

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
    pub(crate) certificate: Option<Arc<Certificate>>,
}

/// The HTTP servers of all listeners, which run on threads of their own.
#[derive(Debug)]
pub(crate) struct RunningServers {
    handles: Vec<ServerHandle>,
    thread: JoinHandle<()>,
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

/// Starts all servers from a new thread with its own runtime, and returns once they are started.
pub(crate) fn serve(shared: Arc<ApiState>, listeners: Listeners) -> Result<RunningServers> {
    let (sender, receiver) = sync_channel(1);
    let work = move || {
        System::new().block_on(async move {
            let started = start_servers(shared, listeners);
            let running = match started {
                Ok((handles, running)) => {
                    drop(sender.send(Ok(handles)));
                    running
                }
                Err(error) => {
                    drop(sender.send(Err(error)));
                    return;
                }
            };
            futures::future::join_all(running).await;
        });
    };
    let thread = std::thread::Builder::new().name("api".into()).spawn(work)?;
    let handles = receiver.recv().context("the API thread has ended")??;
    Ok(RunningServers { handles, thread })
}

type StartedServers = (Vec<ServerHandle>, Vec<actix_web::dev::Server>);

fn start_servers(shared: Arc<ApiState>, listeners: Listeners) -> Result<StartedServers> {
    // The task ends with the runtime of this thread.
    let _disk_watch = actix_web::rt::spawn(shared.clone().watch_disk());
    let _summaries = actix_web::rt::spawn(shared.clone().log_summaries());
    // A node that was off for months must not serve its expired certificate first.
    shared.refresh_certificates();
    let _certificates = actix_web::rt::spawn(shared.clone().watch_certificates());
    let limited = shared.clone();
    let _rate_limits = actix_web::rt::spawn(async move { limited.rate_limits.forget_idle().await });
    let connections = shared.budgets.connections.clone();
    let certificate = listeners.certificate.as_ref();
    let tls = certificate.map(|certificate| certificate.server_config());
    let tls = tls.transpose()?;
    let metrics_use_tls = shared.config.metrics_use_tls(listeners.metrics.local_addr()?);
    let metrics_tls = tls.clone().filter(|_| metrics_use_tls);
    let start = |listener, socket, connections, tls| {
        tcp_server::start(shared.clone(), listener, socket, connections, tls)
    };
    let mut servers = vec![
        start(ListenerKind::Public, listeners.api, connections, tls)?,
        start(ListenerKind::Metrics, listeners.metrics, Connections::private(), metrics_tls)?,
    ];
    if let Some((socket, tls)) = listeners.admin_tls {
        servers.push(start(ListenerKind::Admin, socket, Connections::private(), Some(tls))?);
    }
    servers.push(start_unix(shared, listeners.admin)?);
    Ok((servers.iter().map(actix_web::dev::Server::handle).collect(), servers))
}

/// Serves the admin socket. Only the node's own user can connect, so its connections have no limits.
fn start_unix(shared: Arc<ApiState>, socket: UnixListener) -> Result<actix_web::dev::Server> {
    let shared = web::Data::from(shared);
    let listener = web::Data::new(ListenerData { listener: ListenerKind::Admin });
    let server = HttpServer::new(move || {
        panic::catch_on_this_thread();
        App::new()
            .app_data(shared.clone())
            .app_data(listener.clone())
            .default_service(web::to(dispatch))
    })
    .on_connect(|connection: &dyn Any, data: &mut Extensions| {
        let stream = connection.downcast_ref::<UnixStream>();
        if let Some(credentials) = stream.and_then(|stream| stream.peer_cred().ok()) {
            data.insert(PeerUid(credentials.uid()));
        }
    })
    .workers(1)
    .client_request_timeout(HEAD_TIMEOUT)
    .client_disconnect_timeout(DISCONNECT_TIMEOUT)
    .keep_alive(KEEP_ALIVE)
    .shutdown_timeout(SHUTDOWN_SECONDS)
    .disable_signals();
    Ok(server.listen_uds(socket)?.run())
}

impl RunningServers {
    /// Stops all servers and waits for their threads.
    pub(crate) fn stop(self) {
        for handle in &self.handles {
            // The server stops whether or not the future is awaited.
            // `true` asks for a graceful shutdown.
            drop(handle.stop(true));
        }
        drop(self.thread.join());
    }
}
