//! Opens the connections of a ureq agent.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Weak};
use std::time::Duration;

use palisade_resolver::ResolveError;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::time::Instant;
use ureq::unversioned::transport::{
    ConnectProxyConnector, ConnectionDetails, Connector, DefaultConnector, NextTimeout,
    RustlsConnector, ShutdownHandle, Transport,
};
use ureq::{Agent, Error, Proxy, ProxyProtocol, Timeout};

use super::Tls;
use super::proxies::{Proxies, Route, unusable};

type Connection = Box<dyn Transport>;
type RegisterShutdown = dyn Fn(Weak<dyn ShutdownHandle>) -> Result<(), Error> + Send + Sync;

/// Creates an agent with the settings of `config`, which must have neither a proxy nor a connect timeout.
/// `connect_timeout` applies to each route, and begins when the name is resolved.
#[must_use]
pub fn agent(config: Config, proxies: Proxies, connect_timeout: Duration) -> Agent {
    let router = Router {
        proxies,
        connect_timeout,
        direct: DefaultConnector::default(),
        tls: RustlsConnector::default(),
        begins_with_last: AtomicBool::new(false),
    };
    Agent::with_parts(config, Interruptible(Arc::new(router)), Deferred)
}

/// A failure that lies before the server.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error(transparent)]
    Name(#[from] ResolveError),
    #[error("through the proxy {proxy}: {}", describe(.cause))]
    Proxy { proxy: String, cause: Box<Error> },
    #[error("{}; {}", describe(.first), describe(.second))]
    BothRoutes { first: Box<Error>, second: Box<Error> },
    #[error("{}", unusable(.0))]
    Unusable(&'static str),
}

impl From<ConnectError> for Error {
    fn from(error: ConnectError) -> Self {
        Self::Io(std::io::Error::other(error))
    }
}

/// The [`ConnectError`] within an error of ureq.
pub(crate) fn connect_error(error: &Error) -> Option<&ConnectError> {
    let Error::Io(error) = error else { return None };
    error.get_ref()?.downcast_ref()
}

/// Whether TLS has failed in a way that `is_cause` accepts, on any of the routes that were tried.
pub(crate) fn has_tls_error(error: &Error, is_cause: fn(&rustls::Error) -> bool) -> bool {
    match (connect_error(error), error) {
        (Some(ConnectError::Proxy { cause, .. }), _) => has_tls_error(cause, is_cause),
        (Some(ConnectError::BothRoutes { first, second }), _) => {
            has_tls_error(first, is_cause) || has_tls_error(second, is_cause)
        }
        (_, Error::Rustls(error)) => is_cause(error),
        (_, Error::Io(error)) => {
            error.get_ref().and_then(|it| it.downcast_ref()).is_some_and(is_cause)
        }
        _ => false,
    }
}

/// The text of an error of such an agent.
#[must_use]
pub fn describe(error: &Error) -> String {
    connect_error(error).map_or_else(|| error.to_string(), ToString::to_string)
}

/// Leaves names to the [`Router`]. ureq asks its resolver for each request, even if a connection is open, and even
/// if only a proxy can resolve the name.
#[derive(Debug)]
struct Deferred;

impl Resolver for Deferred {
    fn resolve(&self, _: &Uri, _: &Config, _: NextTimeout) -> Result<ResolvedSocketAddrs, Error> {
        Ok(self.empty())
    }
}

/// Connects on another thread, so that the request's timeout and [`Agent::shutdown`] end the wait at any step.
#[derive(Debug)]
struct Interruptible(Arc<Router>);

struct Interrupt(Sender<Result<Connection, Error>>);

impl ShutdownHandle for Interrupt {
    fn shutdown(&self) {
        drop(self.0.send(Err(Error::ConnectionFailed)));
    }
}

impl Connector for Interruptible {
    type Out = Connection;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        _: Option<()>,
    ) -> Result<Option<Connection>, Error> {
        let (sender, receiver) = mpsc::channel();
        let interrupt: Arc<dyn ShutdownHandle> = Arc::new(Interrupt(sender.clone()));
        (details.register_shutdown)(Arc::downgrade(&interrupt))?;
        let router = Arc::clone(&self.0);
        let target = Target {
            uri: details.uri.clone(),
            config: details.config.clone(),
            register_shutdown: Arc::clone(&details.register_shutdown),
        };
        let thread = std::thread::Builder::new().name("palisade-connect".to_owned());
        thread.spawn(move || drop(sender.send(router.connect(&target))))?;
        let connected = receiver.recv_timeout(*details.timeout.after);
        connected.unwrap_or(Err(Error::Timeout(details.timeout.reason))).map(Some)
    }
}

/// A server or a proxy.
struct Target {
    uri: Uri,
    config: Config,
    register_shutdown: Arc<RegisterShutdown>,
}

#[derive(Debug)]
struct Router {
    proxies: Proxies,
    connect_timeout: Duration,
    direct: DefaultConnector,
    tls: RustlsConnector,
    /// Of two routes, the one that has worked is tried first, so that the other does not delay each connection.
    begins_with_last: AtomicBool,
}

impl Router {
    fn connect(&self, target: &Target) -> Result<Connection, Error> {
        let routes = self.proxies.routes(&target.uri);
        let mut order = Vec::from_iter(routes.iter().enumerate());
        if self.begins_with_last.load(Ordering::Relaxed) {
            order.reverse();
        }
        let mut failure = None;
        for (position, route) in order {
            let connected = match route {
                Route::Direct => self.connect_directly(&self.direct, target),
                Route::Through(proxy) => self.connect_through(proxy, target).map_err(|error| {
                    let proxy = format!("{}:{}", proxy.host(), proxy.port());
                    ConnectError::Proxy { proxy, cause: Box::new(error) }.into()
                }),
                Route::Unusable(variable) => Err(ConnectError::Unusable(variable).into()),
            };
            failure = Some(match (connected, failure) {
                (Ok(connection), _) => {
                    self.begins_with_last.store(position > 0, Ordering::Relaxed);
                    return Ok(connection);
                }
                (Err(error), None) => error,
                (Err(second), Some(first)) => {
                    ConnectError::BothRoutes { first: Box::new(first), second: Box::new(second) }
                        .into()
                }
            });
        }
        Err(failure.unwrap_or(Error::ConnectionFailed))
    }

    fn connect_directly(
        &self,
        connector: &DefaultConnector,
        target: &Target,
    ) -> Result<Connection, Error> {
        let uri = &target.uri;
        let port =
            uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
        let found = palisade_resolver::resolve_blocking(uri.host().unwrap_or_default());
        let mut details = self.details(target);
        for address in found.map_err(ConnectError::Name)? {
            details.addrs.push(SocketAddr::new(address, port));
        }
        connector.connect(&details, None)?.ok_or(Error::ConnectionFailed)
    }

    /// Opens a tunnel with `CONNECT`. TLS runs through it to the server.
    fn connect_through(&self, proxy: &Proxy, target: &Target) -> Result<Connection, Error> {
        // The proxy is not shown the client's certificate, and the authority of a chain does not vouch for it.
        let mut config = Agent::config_builder().proxy(None);
        if proxy.protocol() == ProxyProtocol::Https {
            let tls = Tls::default().for_ureq();
            config = config.tls_config(tls.map_err(|problem| Error::Other(problem.detail.into()))?);
        }
        let first_hop = Target {
            uri: proxy.uri().clone(),
            config: config.build(),
            register_shutdown: Arc::clone(&target.register_shutdown),
        };
        let to_proxy = self.connect_directly(&DefaultConnector::default(), &first_hop)?;
        let to_proxy = parking_lot::Mutex::new(Some(to_proxy));
        let with_proxy = Agent::config_builder().proxy(Some(proxy.clone())).build();
        let tunnel = ConnectionDetails {
            config: &with_proxy,
            run_connector: Arc::new(move |_| to_proxy.lock().take().ok_or(Error::ConnectionFailed)),
            ..self.details(target)
        };
        let tunnel = ConnectProxyConnector::default().connect(&tunnel, None::<()>)?;
        let tunnel = tunnel.ok_or(Error::ConnectionFailed)?;
        let secured = self.tls.connect(&self.details(target), Some(tunnel))?;
        Ok(Box::new(secured.ok_or(Error::ConnectionFailed)?))
    }

    /// What ureq's connectors need for a step that begins now.
    fn details<'a>(&self, target: &'a Target) -> ConnectionDetails<'a> {
        ConnectionDetails {
            uri: &target.uri,
            addrs: Deferred.empty(),
            config: &target.config,
            request_level: false,
            resolver: &Deferred,
            now: Instant::now(),
            timeout: NextTimeout {
                after: self.connect_timeout.into(),
                reason: Timeout::Connect,
                ..NextTimeout::default()
            },
            current_time: Arc::new(Instant::now),
            run_connector: Arc::new(|_| Err(Error::ConnectionFailed)),
            register_shutdown: Arc::clone(&target.register_shutdown),
        }
    }
}
