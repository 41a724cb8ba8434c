//! Assembles actix's server from its layers. Its `HttpServer` cannot wrap a connection's stream, reports a
//! connection only after the TLS handshake, and stops accepting when it is full.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;

use actix_http::{HttpService, KeepAlive};
use actix_service::{
    IntoServiceFactory as _, ServiceFactory, ServiceFactoryExt as _, fn_factory, fn_service,
    map_config,
};
use actix_tls::accept::rustls_0_23::{Acceptor, AcceptorService};
use actix_web::dev::{AppConfig, Server, Service};
use actix_web::middleware::NormalizePath;
use actix_web::rt::net::{ActixStream, TcpStream};
use actix_web::{App, web};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use rustls::ServerConfig;
use socket2::SockRef;

use super::connections::{Connection, Connections};
use super::dispatch::{self, Shared};
use super::stream::PacedStream;

const CONNECTIONS_MAX: usize = 768;
/// Sockets beyond the table's capacity, which are about to displace others.
const ARRIVING_MAX: usize = 16;
const BACKLOG: i32 = 4096;
/// How long open requests may take after SIGTERM.
const STOP_SECONDS: u64 = 30;
/// What actix and TLS each buffer for a client that does not read, and what the kernel does.
const WRITE_BUFFER_BYTES: usize = 8 << 10;
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// One thread moves the bytes of all connections. Handlers have their own.
pub(super) fn start(
    shared: Shared,
    socket: TcpListener,
    tls: Option<ServerConfig>,
) -> io::Result<Server> {
    let capacity = capacity()?;
    SockRef::from(&socket).listen(BACKLOG)?;
    let (builder, shared, tls) = (Server::build(), web::Data::new(shared), tls.map(Acceptor::new));
    let stopping = builder.graceful_shutdown_signal();
    let worker = move || {
        let (connections, stopping) = (Rc::new(Connections::new(capacity)), stopping.clone());
        let app = App::new()
            .app_data(shared.clone())
            .app_data(connections.clone())
            .wrap(NormalizePath::trim())
            .configure(dispatch::configure)
            .into_factory()
            .map_err(|error: actix_web::Error| error.error_response());
        let http = HttpService::build()
            .graceful_shutdown_signal(move || {
                let stopping = stopping.clone();
                async move { stopping.notified().await }
            })
            // `Connection::expired` has the timeouts.
            .keep_alive(KeepAlive::Os)
            .client_request_timeout(std::time::Duration::ZERO)
            // An answer must not count as delivered to a client that has hung up.
            .h1_allow_half_closed(false)
            .h1_write_buffer_size(WRITE_BUFFER_BYTES)
            .on_connect_ext(|stream: &PacedStream, data| {
                drop(data.insert(stream.connection.clone()))
            })
            .h1(map_config(app, |()| AppConfig::default()));
        let (memory, tls) = (shared.memory.clone(), tls.clone());
        fn_factory(move || {
            let (connections, memory, http) =
                (connections.clone(), memory.clone(), http.new_service(()));
            let tls = tls.as_ref().map(|tls| ServiceFactory::<TcpStream>::new_service(tls, ()));
            async move {
                let tls = tls.map(std::future::Ready::into_inner).transpose()?;
                let parts = Rc::new((connections, memory, tls, http.await?));
                Ok::<_, ()>(fn_service::<_, _, _, _, _, ()>(move |socket: TcpStream| {
                    let parts = parts.clone();
                    async move {
                        let (connections, memory, tls, http) = &*parts;
                        let connection = connections.admit(socket.peer_addr().map_err(drop)?.ip());
                        tokio::select! {
                            served = serve(socket, &connection, tls.as_ref(), http) => served.ok_or(()),
                            () = connection.expired(memory) => Err(()),
                        }
                    }
                }))
            }
        })
    };
    let builder = builder
        .workers(1)
        // One more checks readiness.
        .worker_max_blocking_threads(dispatch::REQUESTS_MAX + 1)
        .max_concurrent_connections(capacity + ARRIVING_MAX)
        .shutdown_timeout(STOP_SECONDS)
        .disable_signals();
    Ok(builder.listen("gateway", socket, worker)?.run())
}

/// Raises the limit on open files, and leaves half of them to jobs and the state directory.
fn capacity() -> io::Result<usize> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    // macOS reports no hard limit, but refuses more than its `OPEN_MAX`.
    let files = if cfg!(target_os = "macos") { hard.min(10_240) } else { hard };
    setrlimit(Resource::RLIMIT_NOFILE, files, hard)?;
    Ok(usize::try_from(files / 2).unwrap_or(usize::MAX).min(CONNECTIONS_MAX))
}

async fn serve(
    socket: TcpStream,
    connection: &Rc<Connection>,
    tls: Option<&AcceptorService>,
    http: &impl Service<(PacedStream, Option<SocketAddr>)>,
) -> Option<()> {
    socket.set_nodelay(true).ok()?;
    #[cfg(target_os = "linux")]
    SockRef::from(&socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX).ok()?;
    let stream: Box<dyn ActixStream> = match tls {
        None => Box::new(socket),
        Some(tls) => {
            let mut stream = Box::pin(tls.call(socket)).await.ok()?;
            stream.get_mut().1.set_buffer_limit(Some(WRITE_BUFFER_BYTES));
            Box::new(stream)
        }
    };
    Box::pin(http.call((PacedStream::new(stream, connection.clone()), None))).await.ok().map(drop)
}
