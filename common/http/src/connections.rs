//! Tracks the open connections of a listener and closes some of them under load.
//!
//! hyper sees one connection at a time, and has no timeouts for clients that send a body slowly or
//! never read a response. Each connection is therefore registered here, and reports what it is doing.
//! [`table`] decides which ones to close; this file reads the clock and ends their tasks.

mod table;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{AbortHandle, AbortRegistration};
use palisade_api::Problem;
use parking_lot::Mutex;

pub(crate) use self::table::Activity;
use self::table::ConnectionTable;
pub use self::table::{CONNECTIONS_PER_NETWORK, MemoryBudget, network_of};
use crate::{Admission, Limits};

/// How long [`ConnectionHandle::reserve`] tries.
const RESERVE_WAIT_MAX: Duration = Duration::from_secs(5);
/// Its pause for each open connection, so that all together try at most a thousand times a second.
const RETRY_PAUSE: Duration = Duration::from_millis(1);

/// The open connections of a listener, with their tasks by id.
#[derive(Debug)]
struct OpenConnections {
    table: ConnectionTable,
    tasks: BTreeMap<u64, AbortHandle>,
}

/// Shared registry of the open connections of one listener.
#[derive(Clone, Debug)]
pub struct Connections {
    open: Arc<Mutex<OpenConnections>>,
    limits: Arc<Limits>,
}

/// Registration of one connection; dropping it removes the entry.
#[derive(Debug)]
pub(crate) struct Connection {
    connections: Connections,
    id: u64,
}

impl OpenConnections {
    /// Ends the tasks of connections, which closes their sockets and frees their memory.
    fn close(&self, ids: impl IntoIterator<Item = u64>) {
        ids.into_iter().filter_map(|id| self.tasks.get(&id)).for_each(AbortHandle::abort);
    }
}

impl Connections {
    pub fn new(limits: Limits) -> Self {
        let table = ConnectionTable::new(limits.connections_max);
        let open = Arc::new(Mutex::new(OpenConnections { table, tasks: BTreeMap::new() }));
        Self { open, limits: Arc::new(limits) }
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Registers a new connection, if necessary by closing another one. Returns it with the signal that
    /// ends its task, or `None` if it is refused.
    pub(crate) fn register(&self, peer: IpAddr) -> Option<(Connection, AbortRegistration)> {
        let mut open = self.open.lock();
        let now = palisade_clock::now();
        let (id, evicted) = match &self.limits.admission {
            Admission::Always => open.table.register_always(peer, now),
            Admission::ByNetwork { per_network_max, trusted_proxies } => {
                // A listener on IPv6 sees an IPv4 client under a mapped address, so both sides are made
                // canonical.
                let is_proxy =
                    trusted_proxies.iter().any(|proxy| proxy.to_canonical() == peer.to_canonical());
                open.table.register(peer, (!is_proxy).then_some(*per_network_max), now)?
            }
        };
        open.close(evicted);
        let (task, eviction) = AbortHandle::new_pair();
        open.tasks.insert(id, task);
        Some((Connection { connections: self.clone(), id }, eviction))
    }

    /// Closes the connections whose request or response body has made no progress for longer than `age`.
    pub fn close_stalled(&self, age: Duration) {
        let mut open = self.open.lock();
        let stalled = open.table.mark_stalled(age, palisade_clock::now());
        open.close(stalled);
    }

    /// Runs forever and closes the connections that have timed out, once a second.
    pub(crate) async fn reap(self) {
        loop {
            tokio::time::sleep(table::REAP_INTERVAL).await;
            let mut open = self.open.lock();
            let overdue = open.table.mark_overdue(&self.limits, palisade_clock::now());
            open.close(overdue);
        }
    }
}

impl Connection {
    /// Returns a cloneable handle, which a streaming response can keep after its handler returns.
    pub(crate) fn handle(&self) -> ConnectionHandle {
        ConnectionHandle { connections: self.connections.clone(), id: self.id }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut open = self.connections.open.lock();
        open.table.remove(self.id);
        open.tasks.remove(&self.id);
    }
}

/// Handle with which a request reports the activity of its connection.
#[derive(Clone, Debug)]
pub struct ConnectionHandle {
    connections: Connections,
    id: u64,
}

impl ConnectionHandle {
    pub(crate) fn limits(&self) -> &Limits {
        self.connections.limits()
    }

    /// Reports that the client has shown its credentials. Under [`Admission::Always`], the connection can
    /// then be evicted only for another authenticated one, and never while its handler runs. Returns
    /// `false` if there are too many such connections, and all are being handled.
    pub fn authenticate(&self) -> bool {
        let mut open = self.connections.open.lock();
        let evicted = open.table.authenticate(self.id);
        evicted.map(|other| open.close(other)).is_some()
    }

    /// Attributes the connection to the client of the current request, which may be behind a proxy.
    pub fn set_client(&self, client: IpAddr) {
        let mut open = self.connections.open.lock();
        open.table.set_client(self.id, client);
    }

    /// Closes the connection without a response. The handler's future is dropped while it awaits this.
    pub async fn close(&self) {
        self.connections.open.lock().close([self.id]);
        // The abort takes effect when the task next yields. The handler must not go on to answer before
        // that.
        std::future::pending::<()>().await;
    }

    /// Reports that another part of the response was handed to the socket.
    pub fn sending(&self) {
        self.set(Activity::Sending);
    }

    /// Reserves memory from a budget until the response is complete, in place of an earlier
    /// reservation, and if necessary by closing connections that are stalled or have more than their share.
    pub fn try_reserve(&self, budget: MemoryBudget, bytes: usize) -> bool {
        let mut open = self.connections.open.lock();
        let evicted = open.table.reserve(self.id, budget, bytes, palisade_clock::now());
        evicted.map(|others| open.close(others)).is_some()
    }

    /// As [`Self::try_reserve`], but waits for some seconds. The caller must not have the bytes yet.
    ///
    /// # Errors
    /// [`MemoryBudget::exhausted`].
    pub async fn reserve(&self, budget: MemoryBudget, bytes: usize) -> Result<(), Problem> {
        let start = palisade_clock::now();
        while !self.try_reserve(budget, bytes) {
            if start.elapsed() > RESERVE_WAIT_MAX {
                return Err(budget.exhausted());
            }
            let open = u32::try_from(self.connections.open.lock().tasks.len()).unwrap_or(u32::MAX);
            tokio::time::sleep(RETRY_PAUSE * open).await;
        }
        Ok(())
    }

    pub(crate) fn set(&self, activity: Activity) {
        let mut open = self.connections.open.lock();
        open.table.set(self.id, activity, palisade_clock::now());
    }

    /// Turns this connection into an event stream. If all streams are in use, the network with the
    /// most may lose one.
    ///
    /// # Errors
    /// If the client's network has its share of streams already.
    pub fn open_stream(&self) -> Result<(), Problem> {
        let mut open = self.connections.open.lock();
        let evicted = open.table.open_stream(self.id, palisade_clock::now())?;
        open.close(evicted);
        Ok(())
    }
}
