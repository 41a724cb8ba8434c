//! Listeners, and the limits that hold before a request is read.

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
use rustls::ServerConfig;

use super::api_state::ApiState;
use super::authorization::PeerUid;
use super::connections::{CONNECTIONS_PER_ADDRESS, Connection, Connections};
use super::dispatch::{ListenerData, LocalAddress, dispatch};
use super::rate_limits::LOCAL_FACTOR;
use super::routes::ListenerKind;
use super::tls_server;
use crate::panic;
use crate::problem::Problem;
use crate::tls::Certificate;

/// Maximum number of connections that actix accepts for each worker thread.
pub(super) const CONNECTIONS_PER_WORKER: usize = 512;
pub(super) const WORKERS: usize = 2;
/// Number of connections that the kernel queues until they are accepted.
pub(super) const BACKLOG: u32 = 256;
/// Time that a client has to send the request line and the headers.
pub(super) const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which an idle connection stays open.
pub(super) const KEEP_ALIVE: Duration = Duration::from_secs(15);
pub(super) const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(1);
pub(super) const SHUTDOWN_SECONDS: u64 = 2;

#[derive(Debug)]
pub(crate) struct Listeners {
    pub(crate) api: TcpListener,
    pub(crate) metrics: TcpListener,
    /// The unix socket in the home, for the node's own user.
    pub(crate) admin: UnixListener,
    /// The listener for administration over TLS, if there is one.
    pub(crate) admin_tls: Option<(TcpListener, ServerConfig)>,
    /// The API speaks TLS with this certificate, and so do the metrics off loopback; plain HTTP without one.
    pub(crate) certificate: Option<Arc<Certificate>>,
}

/// The HTTP servers of all listeners, which run on threads of their own.
#[derive(Debug)]
pub(crate) struct RunningServers {
    handles: Vec<ServerHandle>,
    thread: JoinHandle<()>,
}

/// Creates the admin socket in the directory `run`, replacing a stale one. The caller must hold the home's lock.
pub(crate) fn admin_socket(run: &Path) -> Result<UnixListener> {
    // Through the open directory, because the path of a socket is limited to 108 bytes.
    let dir = std::fs::File::open(run).with_context(|| run.display().to_string())?;
    let path = format!("/proc/self/fd/{}/admin.sock", dir.as_raw_fd());
    if let Err(error) = std::fs::remove_file(&path)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        return Err(error).with_context(|| format!("{}/admin.sock", run.display()));
    }
    let listener =
        UnixListener::bind(&path).with_context(|| format!("{}/admin.sock", run.display()))?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// Starts serving on threads of its own.
pub(crate) fn serve(shared: Arc<ApiState>, listeners: Listeners) -> Result<RunningServers> {
    let (send, receive) = sync_channel(1);
    let work = move || {
        System::new().block_on(async move {
            let started = start_servers(shared, listeners);
            let running = match started {
                Ok((handles, running)) => {
                    drop(send.send(Ok(handles)));
                    running
                }
                Err(error) => {
                    drop(send.send(Err(error)));
                    return;
                }
            };
            futures::future::join_all(running).await;
        });
    };
    let thread = std::thread::Builder::new().name("api".into()).spawn(work)?;
    let handles = receive.recv().context("the API thread has ended")??;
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
    let metrics_use_tls = shared
        .config
        .metrics_use_tls(listeners.metrics.local_addr()?);
    let metrics_tls = tls.clone().filter(|_| metrics_use_tls);
    let public = start_tcp(
        shared.clone(),
        ListenerKind::Public,
        listeners.api,
        connections,
        tls,
    )?;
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
    Ok((
        servers.iter().map(actix_web::dev::Server::handle).collect(),
        servers,
    ))
}

// A macro, because the type of the server contains closures, which a function could not name.
macro_rules! server {
    ($shared:expr, $listener:expr, $on_connect:expr) => {{
        let shared = web::Data::from($shared);
        let listener = web::Data::new(ListenerData {
            listener: $listener,
        });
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

/// Admits new connections to a listener within the limits of their address.
#[derive(Clone)]
pub(super) struct ConnectionGuard {
    connections: Connections,
    trusted: Vec<IpAddr>,
    /// Connections allowed from one address. Trusted proxies have no such limit.
    per_address_max: usize,
    /// The response to a client whose connection is refused. Empty with TLS, as there was no handshake yet.
    refusal: Vec<u8>,
}

/// The HTTP response for a client whose address has too many connections.
fn refusal() -> Vec<u8> {
    let problem = Problem::new("api.overloaded", "too many connections of this address");
    let body = problem.to_json_line();
    let head = format!(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/problem+json\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    (head + &body).into_bytes()
}

impl ConnectionGuard {
    /// Registers a connection, or shuts it down if there is no room for it.
    pub(super) fn register(&self, stream: &TcpStream) -> Option<Connection> {
        let peer = stream.peer_addr().ok()?.ip();
        // A proxy forwards requests of many clients, which are limited by their own addresses.
        let mut trusted = self.trusted.iter();
        let is_proxy = trusted.any(|proxy| proxy.to_canonical() == peer.to_canonical());
        let limit = (!is_proxy).then_some(self.per_address_max);
        self.connections
            .register(stream, peer, limit, &self.refusal)
    }
}

fn start_tcp(
    shared: Arc<ApiState>,
    listener: ListenerKind,
    socket: TcpListener,
    connections: Connections,
    tls: Option<ServerConfig>,
) -> Result<actix_web::dev::Server> {
    // The task ends with the runtime of this thread.
    let _reaper = actix_web::rt::spawn(connections.clone().reap());
    let per_address_max = match shared.chain.genesis.is_local() {
        true => CONNECTIONS_PER_ADDRESS.saturating_mul(usize::try_from(LOCAL_FACTOR)?),
        false => CONNECTIONS_PER_ADDRESS,
    };
    let trusted = shared.config.api.trusted_proxies.clone();
    let guard = ConnectionGuard {
        connections,
        trusted,
        per_address_max,
        refusal: tls.as_ref().map_or_else(refusal, |_| Vec::new()),
    };
    if let Some(config) = tls {
        let listener = ListenerData { listener };
        return tls_server::start(shared, listener, socket, guard, config);
    }
    let on_connect = move |connection: &dyn Any, data: &mut Extensions| {
        let Some(stream) = connection.downcast_ref::<TcpStream>() else {
            return;
        };
        if let (Some(connection), Ok(own)) = (guard.register(stream), stream.local_addr()) {
            data.insert(connection);
            data.insert(LocalAddress(own));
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
    Ok(server!(shared, ListenerKind::Admin, on_connect)
        .listen_uds(socket)?
        .run())
}

impl RunningServers {
    /// Stops all servers and waits for their threads.
    pub(crate) fn stop(self) {
        for handle in &self.handles {
            // The server stops whether or not the future is awaited.
            drop(handle.stop(true));
        }
        drop(self.thread.join());
    }
}
