//! [`Listener`]: accepts connections and gives each a task, until its [`Server`] is stopped.

use std::io;
use std::net::{Ipv4Addr, Shutdown, SocketAddr};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{Abortable, BoxFuture};
use palisade_api::{ErrorCode, Problem};
use rustls::ServerConfig;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use crate::exchange::{self, ByteStream, ConnectionService, stopping};
use crate::tls::TlsStream;
use crate::{ConnectionHandle, Connections, Handler, Peer};

/// With the short queue of a new socket, a burst of connections costs other clients a second.
const BACKLOG: i32 = 4096;
/// Sockets beyond the limit, which have been evicted but are not closed yet.
const CLOSING_MAX: usize = 16;
/// The pause after `accept` has failed, as when the process has no descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// What the kernel takes beyond the bytes in flight. By default, it keeps megabytes for a client
/// that does not read.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// A bound socket.
#[derive(Debug)]
pub enum Socket {
    /// With a configuration it serves HTTPS, and otherwise plain HTTP.
    Tcp(std::net::TcpListener, Option<Arc<ServerConfig>>),
    Unix(std::os::unix::net::UnixListener),
}

/// The settings of a server. Each server has its own threads, so a flood does not delay the others.
#[derive(Debug)]
pub struct Listener {
    pub socket: Socket,
    pub connections: Connections,
    /// The number of threads that move bytes and poll handlers.
    pub threads: usize,
    /// Runs first on each of these threads, and on those of `spawn_blocking`.
    pub on_thread_start: fn(),
}

/// A running server. If this is dropped, the server runs until the process ends.
#[derive(Debug)]
pub struct Server {
    is_stopping: watch::Sender<bool>,
    thread: JoinHandle<()>,
}

impl Listener {
    /// A listener with one thread.
    pub fn new(socket: Socket, connections: Connections) -> Self {
        Self { socket, connections, threads: 1, on_thread_start: || {} }
    }

    /// Starts to serve in the background.
    ///
    /// # Errors
    /// If the socket cannot listen, or the process has no descriptors or threads left.
    pub fn start(self, handler: Handler) -> io::Result<Server> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(self.threads)
            .thread_name("http")
            .on_thread_start(self.on_thread_start)
            .enable_all()
            .build()?;
        let acceptor = {
            let _context = runtime.enter();
            Acceptor::new(self.socket)?
        };
        let is_stopping = watch::Sender::new(false);
        let shared = ServerContext {
            handler,
            connections: self.connections,
            is_stopping: is_stopping.clone(),
        };
        let thread = std::thread::Builder::new().name("http-accept".into()).spawn(move || {
            runtime.spawn(shared.connections.clone().reap());
            runtime.block_on(shared.run(acceptor));
            // Blocking work may outlast its request by minutes.
            runtime.shutdown_background();
        })?;
        Ok(Server { is_stopping, thread })
    }
}

impl Server {
    /// Stops accepting and closes idle connections. Open requests get
    /// [`stop_timeout`](crate::Limits::stop_timeout) to finish.
    pub fn stop(&self) {
        self.is_stopping.send_replace(true);
    }

    /// Blocks until the server has stopped.
    pub fn join(self) {
        drop(self.thread.join());
    }
}

enum Acceptor {
    Tcp(TcpListener, Option<TlsAcceptor>),
    Unix(UnixListener),
}

impl Acceptor {
    fn new(socket: Socket) -> io::Result<Self> {
        match socket {
            Socket::Tcp(socket, tls) => {
                socket.set_nonblocking(true)?;
                SockRef::from(&socket).listen(BACKLOG)?;
                Ok(Self::Tcp(TcpListener::from_std(socket)?, tls.map(TlsAcceptor::from)))
            }
            Socket::Unix(socket) => {
                socket.set_nonblocking(true)?;
                UnixListener::from_std(socket).map(Self::Unix)
            }
        }
    }

    /// Waits for a connection. Returns the task that serves it, or `None` if it is refused.
    async fn accept(&self, shared: ServerContext) -> io::Result<Option<ConnectionTask>> {
        Ok(match self {
            Self::Tcp(listener, tls) => {
                let (socket, address) = listener.accept().await?;
                shared.admit_tcp(socket, address, tls.clone())
            }
            Self::Unix(listener) => shared.admit_unix(listener.accept().await?.0),
        })
    }
}

type ConnectionTask = BoxFuture<'static, ()>;

/// What the connections of a server share.
#[derive(Clone)]
struct ServerContext {
    handler: Handler,
    connections: Connections,
    is_stopping: watch::Sender<bool>,
}

impl ServerContext {
    async fn run(self, acceptor: Acceptor) {
        let limits = self.connections.limits();
        let mut tasks = JoinSet::new();
        loop {
            // An evicted connection leaves the table at once, but keeps its socket until its task ends.
            // Counting tasks bounds the open files.
            let has_capacity = tasks.len() < limits.connections_max + CLOSING_MAX;
            tokio::select! {
                // Stopping and freeing ended tasks come before accepting, so that a flood cannot starve
                // them.
                biased;
                () = stopping(&self.is_stopping) => break,
                Some(_) = tasks.join_next() => {}
                accepted = acceptor.accept(self.clone()), if has_capacity => match accepted {
                    Ok(Some(task)) => drop(tasks.spawn(task)),
                    Ok(None) => {}
                    Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
                },
            }
        }
        // New clients are refused from here on, instead of waiting in the backlog.
        drop(acceptor);
        let all_ended = async { while tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(limits.stop_timeout, all_ended).await.is_err() {
            tasks.shutdown().await;
        }
    }

    fn admit_tcp(
        self,
        mut socket: TcpStream,
        address: SocketAddr,
        tls: Option<TlsAcceptor>,
    ) -> Option<ConnectionTask> {
        // Otherwise an event would wait for the client's delayed acknowledgement of the last one.
        socket.set_nodelay(true).ok()?;
        #[cfg(target_os = "linux")]
        SockRef::from(&socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX).ok()?;
        let local_address = Some(socket.local_addr().ok()?);
        let mut peer = Peer { address: Some(address), local_address, ..Peer::default() };
        let Some((connection, eviction)) = self.connections.register(address.ip()) else {
            // With TLS, nothing can be sent before the handshake.
            if tls.is_none() {
                drop(refuse(&socket));
            }
            return None;
        };
        let task = async move {
            let serving = async {
                let Some(tls) = tls else {
                    return self.serve(&mut socket, peer, connection.handle()).await;
                };
                if let Ok(mut stream) = Box::pin(TlsStream::accept(&tls, &mut socket)).await {
                    peer.certificate = stream.client_certificate();
                    self.serve(&mut stream, peer, connection.handle()).await;
                }
            };
            if Abortable::new(Box::pin(serving), eviction).await.is_err() {
                // Closing now resets the connection, so the kernel discards unsent data as well.
                drop(SockRef::from(&socket).set_linger(Some(Duration::ZERO)));
            }
        };
        Some(task.boxed())
    }

    fn admit_unix(self, mut socket: UnixStream) -> Option<ConnectionTask> {
        let peer = Peer { uid: Some(socket.peer_cred().ok()?.uid()), ..Peer::default() };
        // The clients of a unix socket have no address, and count as one network.
        let (connection, eviction) = self.connections.register(Ipv4Addr::LOCALHOST.into())?;
        let serving = async move { self.serve(&mut socket, peer, connection.handle()).await };
        Some(Abortable::new(serving, eviction).map(drop).boxed())
    }

    async fn serve(&self, stream: &mut dyn ByteStream, peer: Peer, connection: ConnectionHandle) {
        let service =
            ConnectionService { handler: self.handler.clone(), peer: Arc::new(peer), connection };
        exchange::serve(stream, service, &self.is_stopping).await;
    }
}

/// Answers a connection for which there is no capacity, without reading its request.
fn refuse(socket: &TcpStream) -> io::Result<()> {
    let body = Problem::new(ErrorCode::ApiOverloaded, "too many connections from this address")
        .to_json_line();
    let response = format!(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/problem+json\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    // The send buffer of a new socket is empty, so a short message fits.
    SockRef::from(socket).send(response.as_bytes())?;
    SockRef::from(socket).shutdown(Shutdown::Both)
}
