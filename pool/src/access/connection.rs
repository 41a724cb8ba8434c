//! A connection to the broker that reconnects by itself, and reports the cause while it is down.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_nats::connection::State;
use async_nats::{Client, ConnectOptions};
use futures::FutureExt as _;
use tokio::sync::watch;

use super::credentials::Credentials;
use super::probe::{LoginProbe, TIMEOUT, probe};
use super::resolve::address_to_dial;
use super::{AccessError, BrokerAddress, PoolMember, WorkerName};

/// The client gives up a connection after three of these without a message.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// Messages that wait in one subscription, which drops further ones, and commands that wait to be
/// sent, which makes further callers wait.
const QUEUED_MESSAGES_MAX: usize = 512;
/// Time between two probes while there is a problem.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Without a problem, only one of this many checks probes. A lasting problem is logged as often.
const CHECKS_PER_REFRESH: u32 = 30;
/// Pauses before an attempt to reconnect: the first, those up to [`FAST_RECONNECTS_MAX`], and the rest.
const FIRST_RECONNECT_DELAY: Duration = Duration::from_millis(10);
const FAST_RECONNECT_DELAY: Duration = Duration::from_millis(200);
const SLOW_RECONNECT_DELAY: Duration = Duration::from_secs(1);
const FAST_RECONNECTS_MAX: usize = 10;

/// The connection of the node or of a worker.
///
/// It reconnects forever. Each attempt resolves the broker's name and reads the credentials again, so
/// neither a moved broker nor a renewed certificate needs a restart.
#[derive(Clone, Debug)]
pub struct BrokerConnection(Arc<ConnectionState>);

#[derive(Debug)]
struct ConnectionState {
    client: Client,
    broker: BrokerAddress,
    file: PathBuf,
    member: PoolMember,
    last_probe: watch::Sender<LoginProbe>,
}

impl BrokerConnection {
    /// Starts to connect as the node. Unusable credentials and an absent broker are not errors here,
    /// because the node must vote without them: [`Self::problem`] reports them.
    pub async fn node(broker: &BrokerAddress, credentials: &Path) -> Result<Self, AccessError> {
        Self::start(broker, credentials, PoolMember::Node).await
    }

    /// Starts to connect as the worker that the certificate names. `broker` overrides the file's address.
    ///
    /// # Errors
    /// If the file `credentials` cannot be read, or is not that of a worker.
    pub async fn worker(
        broker: Option<&BrokerAddress>,
        credentials: &Path,
    ) -> Result<(Self, WorkerName), AccessError> {
        let Credentials { member, broker: default, .. } = Credentials::load(credentials)?;
        let PoolMember::Worker(name) = member.clone() else {
            return Err(AccessError::WrongMember { file: credentials.to_owned(), found: member });
        };
        Ok((Self::start(broker.unwrap_or(&default), credentials, member).await?, name))
    }

    async fn start(
        broker: &BrokerAddress,
        file: &Path,
        member: PoolMember,
    ) -> Result<Self, AccessError> {
        // The client takes the process's default provider, and would panic without one, because the
        // binary contains two. An error means that one is installed already.
        drop(rustls::crypto::aws_lc_rs::default_provider().install_default());
        let address = address_to_dial(broker).await.map_err(cannot_start)?;
        let options = options(file, &member).tls_server_name(broker.host());
        let connect = Box::pin(options.connect(format!("tls://{address}")));
        let shared = Arc::new(ConnectionState {
            client: connect.await.map_err(cannot_start)?,
            broker: broker.clone(),
            file: file.to_owned(),
            member,
            last_probe: watch::Sender::new(LoginProbe::default()),
        });
        let weak = Arc::downgrade(&shared);
        let thread = std::thread::Builder::new().name("broker-probe".to_owned());
        thread.spawn(move || monitor(&weak)).map_err(cannot_start)?;
        Ok(Self(shared))
    }

    /// The client, whose subscriptions survive reconnects. While it is disconnected its calls queue
    /// up and then wait, so they need a timeout.
    pub fn client(&self) -> &Client {
        &self.0.client
    }

    pub fn is_connected(&self) -> bool {
        self.0.client.connection_state() == State::Connected && !self.is_wrong_member()
    }

    /// Why there is no connection; `None` while there is one.
    pub fn problem(&self) -> Option<AccessError> {
        if self.is_connected() {
            return None;
        }
        let known = self.0.last_probe.borrow().problem.clone();
        known.or_else(|| Some(AccessError::Connecting { broker: self.0.broker.clone() }))
    }

    /// See [`LoginProbe::expiry`]. It follows a renewal within about a minute.
    pub fn certificate_expiry(&self) -> Option<u64> {
        self.0.last_probe.borrow().expiry
    }

    /// The broker accepts the certificate of another member, but with that member's permissions.
    fn is_wrong_member(&self) -> bool {
        matches!(self.0.last_probe.borrow().problem, Some(AccessError::WrongMember { .. }))
    }

    /// Probes the broker, and returns the problem that it has found.
    fn refresh(&self) -> Option<AccessError> {
        let ConnectionState { client, broker, file, member, last_probe } = &*self.0;
        let was_wrong_member = self.is_wrong_member();
        let outcome = probe(broker, file, member);
        last_probe.send_replace(outcome.clone());
        if was_wrong_member && !self.is_wrong_member() {
            drop(client.force_reconnect().now_or_never());
        }
        outcome.problem
    }
}

fn options(file: &Path, member: &PoolMember) -> ConnectOptions {
    // Given a TLS configuration instead of paths, the client would also load the system's root
    // certificates, and fail if one of them is unreadable. The member's own certificate becomes a root
    // too, which helps only somebody who already has the member's key.
    ConnectOptions::new()
        .add_root_certificates(file.to_owned())
        .add_client_certificate(file.to_owned(), file.to_owned())
        .require_tls(true)
        .ignore_discovered_servers()
        .custom_inbox_prefix(member.inbox())
        .retry_on_initial_connect()
        .reconnect_delay_callback(reconnect_delay)
        .connection_timeout(TIMEOUT)
        .ping_interval(PING_INTERVAL)
        .subscription_capacity(QUEUED_MESSAGES_MAX)
        .client_capacity(QUEUED_MESSAGES_MAX)
}

fn reconnect_delay(attempt: usize) -> Duration {
    match attempt {
        0..=1 => FIRST_RECONNECT_DELAY,
        2..=FAST_RECONNECTS_MAX => FAST_RECONNECT_DELAY,
        _ => SLOW_RECONNECT_DELAY,
    }
}

/// Keeps the diagnosis current and logs it, until the connection is dropped.
fn monitor(shared: &Weak<ConnectionState>) {
    let mut last_problem = None;
    let mut was_connected = false;
    for check in (0..CHECKS_PER_REFRESH).cycle() {
        let Some(connection) = shared.upgrade().map(BrokerConnection) else { return };
        let is_connected = connection.is_connected();
        let broker = &connection.0.broker;
        match (was_connected, is_connected) {
            (false, true) => tracing::info!(event = "broker_connected", %broker),
            (true, false) => tracing::warn!(event = "broker_disconnected", %broker),
            _ => {}
        }
        was_connected = is_connected;
        // An open connection outlives its certificates, so it does not show that the next will work.
        if check == 0 || !is_connected || last_problem.is_some() {
            let problem = connection.refresh();
            let kind = problem.as_ref().map(std::mem::discriminant);
            if let Some(problem) = problem.filter(|_| check == 0 || kind != last_problem) {
                tracing::warn!(event = "broker_login_failed", %problem);
            }
            last_problem = kind;
        }
        drop(connection);
        std::thread::sleep(CHECK_INTERVAL);
    }
}

fn cannot_start(cause: impl Display) -> AccessError {
    AccessError::Start { cause: cause.to_string() }
}
