//! Starts and stops the HTTP servers: the public API, metrics and administration.
//!
//! Each listener has its own actix server, which passes all requests to `dispatch`. This module
//! also sets the connection limits and timeouts that apply before a request is read.

use std::any::Any;
use std::net::{IpAddr, TcpListener};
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
use actix_web::rt::net::{TcpStream, UnixStream};
use actix_web::{App, HttpServer, web};
use anyhow::{Context as _, Result};
use api::{ErrorCode, Problem};
use rustls::ServerConfig;

use super::connections::{CONNECTIONS_PER_NETWORK, Connection, Connections};
use super::tls_server;
use crate::panic;
use crate::server::access::authorization::PeerUid;
use crate::server::api_state::ApiState;
use crate::server::dispatch::{ListenerData, LocalAddress, dispatch};
use crate::server::limits::rate_limits::LOCAL_FACTOR;
use crate::server::routes::ListenerKind;
use crate::tls::Certificate;

/// Maximum number of connections that actix accepts for each worker thread.
pub(crate) const CONNECTIONS_PER_WORKER: usize = 512;
pub(crate) const WORKERS: usize = 2;
/// Intended length of the kernel's accept queue. It has no effect: actix applies it only to sockets
/// that it binds itself, so the [`Listeners`] keep the length that they were created with.
pub(crate) const BACKLOG: u32 = 256;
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
    let connections = shared.budgets.connections.clone();
    let certificate = listeners.certificate.as_ref();
    let tls = certificate.map(|certificate| certificate.server_config());
    let tls = tls.transpose()?;
    let metrics_use_tls = shared.config.metrics_use_tls(listeners.metrics.local_addr()?);
    let metrics_tls = tls.clone().filter(|_| metrics_use_tls);
    let public = start_tcp(shared.clone(), ListenerKind::Public, listeners.api, connections, tls)?;
    let metrics = start_tcp(
        shared.clone(),
        ListenerKind::Metrics,
        listeners.metrics,
        Connections::default(),
        metrics_tls,
    )?;
    let mut servers = vec![public, metrics];
    if let Some((socket, tls)) = listeners.admin_tls {
        servers.push(start_tcp(
            shared.clone(),
            ListenerKind::Admin,
            socket,
            Connections::default(),
            Some(tls),
        )?);
    }
    servers.push(start_unix(shared, listeners.admin)?);
    Ok((servers.iter().map(actix_web::dev::Server::handle).collect(), servers))
}

// Configures a plain HTTP server. It is a macro because the type of the server contains closures,
// which a function signature cannot name.
macro_rules! server {
    ($shared:expr, $listener:expr, $on_connect:expr) => {{
        let shared = web::Data::from($shared);
        let listener = web::Data::new(ListenerData { listener: $listener });
        HttpServer::new(move || {
            // This closure runs on each worker's own thread, where panics become error responses.
            panic::catch_on_this_thread();
            App::new()
                .app_data(shared.clone())
                .app_data(listener.clone())
                .default_service(web::to(dispatch))
        })
        .on_connect($on_connect)
        .workers(WORKERS)
        .max_connections(CONNECTIONS_PER_WORKER)
        .backlog(BACKLOG)
        .client_request_timeout(HEAD_TIMEOUT)
        .client_disconnect_timeout(DISCONNECT_TIMEOUT)
        .keep_alive(KEEP_ALIVE)
        .shutdown_timeout(SHUTDOWN_SECONDS)
        .disable_signals()
    }};
}

/// Admits new connections to a listener, within the limit for the client's network: its IPv4
/// address or IPv6 /64 prefix.
#[derive(Clone)]
pub(crate) struct ConnectionGuard {
    connections: Connections,
    trusted_proxies: Vec<IpAddr>,
    /// Connections allowed from one network. Trusted proxies have no such limit.
    per_network_max: usize,
    /// The bytes sent to a client whose connection is rejected. Empty with TLS, because nothing can
    /// be sent before the handshake.
    overloaded_response: Vec<u8>,
}

/// The HTTP response for a rejected connection. The text is the same if the whole listener is full.
fn overloaded_response() -> Vec<u8> {
    let problem = Problem::new(ErrorCode::ApiOverloaded, "too many connections from this address");
    let body = problem.to_json_line();
    let head = format!(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/problem+json\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    (head + &body).into_bytes()
}

impl ConnectionGuard {
    /// Registers a connection. If a limit is reached, shuts it down and returns `None`.
    pub(crate) fn register(&self, stream: &TcpStream) -> Option<Connection> {
        let peer = stream.peer_addr().ok()?.ip();
        // Otherwise an event would wait for the client's delayed acknowledgement of the last one.
        stream.set_nodelay(true).ok()?;
        // A proxy forwards requests of many clients, which are limited by their own addresses.
        let mut proxies = self.trusted_proxies.iter();
        let is_proxy = proxies.any(|proxy| proxy.to_canonical() == peer.to_canonical());
        let limit = (!is_proxy).then_some(self.per_network_max);
        self.connections.register(stream, peer, limit, &self.overloaded_response)
    }
}

fn start_tcp(
    shared: Arc<ApiState>,
    listener: ListenerKind,
    socket: TcpListener,
    connections: Connections,
    tls: Option<ServerConfig>,
) -> Result<actix_web::dev::Server> {
    // This task closes connections that have timed out. It ends with the runtime of this thread.
    let _reaper = actix_web::rt::spawn(connections.clone().reap());
    let per_network_max = match shared.chain.genesis.is_local() {
        true => CONNECTIONS_PER_NETWORK.saturating_mul(usize::try_from(LOCAL_FACTOR)?),
        false => CONNECTIONS_PER_NETWORK,
    };
    let trusted_proxies = shared.config.api.trusted_proxies.clone();
    let guard = ConnectionGuard {
        connections,
        trusted_proxies,
        per_network_max,
        overloaded_response: tls.as_ref().map_or_else(overloaded_response, |_| Vec::new()),
    };
    if let Some(config) = tls {
        let listener = ListenerData { listener };
        return tls_server::start(shared, listener, socket, guard, config);
    }
    let on_connect = move |connection: &dyn Any, data: &mut Extensions| {
        let Some(stream) = connection.downcast_ref::<TcpStream>() else {
            return;
        };
        if let (Some(connection), Ok(local)) = (guard.register(stream), stream.local_addr()) {
            data.insert(connection);
            data.insert(LocalAddress(local));
        }
    };
    Ok(server!(shared, listener, on_connect).listen(socket)?.run())
}

fn start_unix(shared: Arc<ApiState>, socket: UnixListener) -> Result<actix_web::dev::Server> {
    let on_connect = |connection: &dyn Any, data: &mut Extensions| {
        let stream = connection.downcast_ref::<UnixStream>();
        if let Some(credentials) = stream.and_then(|stream| stream.peer_cred().ok()) {
            data.insert(PeerUid(credentials.uid()));
        }
    };
    Ok(server!(shared, ListenerKind::Admin, on_connect).listen_uds(socket)?.run())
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
