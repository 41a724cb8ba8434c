//! Table of the open connections of a listener, and the policy that chooses which one to close.
//!
//! Connections are grouped by *network*: the client's IPv4 address or IPv6 /64 prefix. When
//! connections, event streams or a memory [`MemoryBudget`] run out, the table evicts an idle or stalled
//! connection, or else a connection of the network that uses the most.
//!
//! The table does no I/O: the parent module passes the time and closes the sockets.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use palisade_api::{ErrorCode, Problem};

use crate::Limits;

/// Once a network has this many connections, a new one replaces an idle or stalled one if possible.
pub const CONNECTIONS_PER_NETWORK: usize = 16;
/// Maximum number of event streams of one network, and in total. Accounts have no share of their
/// own, because one host can have any number of them.
pub(super) const STREAMS_PER_NETWORK: usize = 4;
pub(super) const STREAMS_MAX: usize = 64;
/// A body of up to this size needs no budget, because the number of connections is limited.
const UNBUDGETED_BYTES_MAX: usize = 8 << 10;
/// An idle connection is not evicted before this age, as its first request may be on the way.
const IDLE_AGE_MIN: Duration = Duration::from_millis(250);
/// How long a connection may be idle or stalled before it is evicted in place of an active one of a
/// network that has more than twice as many. A slow link or a busy host needs more than [`IDLE_AGE_MIN`].
const SMALL_NETWORK_GRACE: Duration = Duration::from_secs(5);
/// A transfer without progress for this time may be evicted.
const STALL_AGE: Duration = Duration::from_secs(1);
/// Interval at which overdue connections are closed.
pub(super) const REAP_INTERVAL: Duration = Duration::from_secs(1);
/// A network is spared in favour of one that has more than this many times its connections.
const SMALL_NETWORK_FACTOR: usize = 2;
/// The thirds of the table that authenticated connections may fill.
const AUTHENTICATED_THIRDS: usize = 2;

/// What a connection is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Activity {
    /// The TLS handshake or the head of the first request is being received.
    Opening,
    /// No request is open.
    Idle,
    /// A request body is being received.
    Reading,
    /// The handler waits before it reads more of the body.
    Queued,
    /// A handler is running.
    Serving,
    /// A response or an event stream is being sent.
    Sending,
}

/// Memory for one kind of long bodies, which the connections of a listener share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryBudget {
    /// What it holds, in the plural, such as `unread responses`.
    pub name: &'static str,
    pub bytes: usize,
}

impl MemoryBudget {
    /// The error of a request that has got no memory from this budget.
    pub fn exhausted(self) -> Problem {
        Problem::new(ErrorCode::ApiOverloaded, format!("too many {}", self.name))
    }
}

/// The key under which an IP address is limited: an IPv4 address itself, or the /64 prefix of an
/// IPv6 address, which usually belongs to one customer.
pub fn network_of(peer: IpAddr) -> IpAddr {
    match peer.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

/// The state of one connection.
#[derive(Clone, Debug)]
struct TrackedConnection {
    network: IpAddr,
    activity: Activity,
    /// Last progress: a change of activity, or a further part received or sent.
    last_progress: Instant,
    /// Start of the current response. Meaningful only while the activity is `Sending`.
    response_start: Instant,
    /// Whether the connection carries an event stream.
    is_stream: bool,
    is_authenticated: bool,
    /// The bytes that the current request has of a budget.
    reserved: Option<(MemoryBudget, usize)>,
    /// The connection is being closed and no longer counts.
    closing: bool,
}

#[derive(Debug)]
pub(super) struct ConnectionTable {
    /// Maximum number of connections.
    capacity: usize,
    rows: BTreeMap<u64, TrackedConnection>,
    /// The id of the most recently registered connection.
    last_id: u64,
}

impl TrackedConnection {
    /// Whether the connection may be closed for another one.
    fn is_evictable(&self, now: Instant) -> bool {
        let idle = now.saturating_duration_since(self.last_progress);
        !self.closing
            && match self.activity {
                Activity::Opening | Activity::Idle => idle >= IDLE_AGE_MIN,
                // The delay is the server's, and not the client's.
                Activity::Queued | Activity::Serving => false,
                // An event stream is silent between events, so that is no sign of a stall.
                Activity::Reading | Activity::Sending => !self.is_stream && idle >= STALL_AGE,
            }
    }

    /// Whether [`SMALL_NETWORK_GRACE`] protects it against a network with `rival_size` connections.
    fn is_spared(&self, sizes: &BTreeMap<IpAddr, usize>, rival_size: usize, now: Instant) -> bool {
        sizes.get(&self.network).is_some_and(|size| SMALL_NETWORK_FACTOR * size < rival_size)
            && now.saturating_duration_since(self.last_progress) < SMALL_NETWORK_GRACE
    }

    fn is_stalled(&self, age: Duration, now: Instant) -> bool {
        matches!(self.activity, Activity::Reading | Activity::Sending)
            && now.saturating_duration_since(self.last_progress) > age
    }

    fn is_overdue(&self, limits: &Limits, now: Instant) -> bool {
        let timeout = match self.activity {
            Activity::Opening => limits.opening_timeout,
            // hyper closes an idle connection, unless the end of its last response is still unread.
            Activity::Idle => 2 * limits.idle_timeout,
            Activity::Queued | Activity::Serving => limits.handler_timeout,
            Activity::Reading | Activity::Sending => limits.stall_timeout,
        };
        // A client that reads just enough to count as progress could otherwise hold its response for hours.
        let is_response_late = self.activity == Activity::Sending
            && !self.is_stream
            && now.saturating_duration_since(self.response_start) > limits.response_timeout;
        is_response_late || now.saturating_duration_since(self.last_progress) > timeout
    }
}

impl ConnectionTable {
    pub(super) const fn new(capacity: usize) -> Self {
        Self { capacity, rows: BTreeMap::new(), last_id: 0 }
    }

    /// The connections that are not being closed.
    fn live(&self) -> impl Iterator<Item = (&u64, &TrackedConnection)> {
        self.rows.iter().filter(|(_, row)| !row.closing)
    }

    fn count(&self, network: IpAddr) -> usize {
        let rows = self.live().filter(|(_, row)| row.network == network);
        rows.count()
    }

    /// Adds a connection. Returns its id and the id of a connection to close in its place,
    /// or `None` if the new connection is refused.
    ///
    /// A network that has [`CONNECTIONS_PER_NETWORK`] connections first loses an idle or stalled
    /// one. If there is none, the network may grow to `limit` connections, which is higher only on
    /// local chains, where all clients share one address. `limit` is `None` for a trusted proxy, to
    /// which neither rule applies.
    pub(super) fn register(
        &mut self,
        peer: IpAddr,
        limit: Option<usize>,
        now: Instant,
    ) -> Option<(u64, Option<u64>)> {
        let network = network_of(peer);
        let mut evicted = None;
        if let Some(limit) = limit
            && self.count(network) >= CONNECTIONS_PER_NETWORK
        {
            evicted = self.find_evictable(now, |row| row.network == network);
            if evicted.is_none() && self.count(network) >= limit {
                return None;
            }
        }
        if evicted.is_none() && self.live().count() >= self.capacity {
            let own_count = self.count(network);
            // Evict only from the same or a larger network: on a busy machine, the connections of
            // honest clients look idle until their request is read.
            let sizes = self.network_sizes(|_| true);
            let has_more =
                |row: &TrackedConnection| sizes.get(&row.network).is_some_and(|n| *n > own_count);
            let largest = sizes.values().copied().max().unwrap_or(0);
            let found = self.find_evictable(now, |row| {
                (row.network == network || has_more(row)) && !row.is_spared(&sizes, largest, now)
            });
            evicted = Some(found.or_else(|| self.find_active(own_count, now))?);
        }
        Some((self.insert(network, evicted, now), evicted))
    }

    /// As [`Self::register`], but never refuses. If the table is full, the network with the most
    /// unauthenticated connections loses the oldest of them.
    pub(super) fn register_always(&mut self, peer: IpAddr, now: Instant) -> (u64, Option<u64>) {
        let mut evicted = None;
        if self.live().count() >= self.capacity {
            let sizes = self.network_sizes(|row| !row.is_authenticated);
            let candidates = self.live().filter(|(_, row)| !row.is_authenticated);
            let oldest =
                candidates.max_by_key(|(id, row)| (sizes.get(&row.network), Reverse(**id)));
            evicted = oldest.map(|(id, _)| *id);
        }
        (self.insert(network_of(peer), evicted, now), evicted)
    }

    /// Marks a connection as authenticated. A third of the table is kept for the others, so that a new
    /// connection has time to show its credentials. Returns the id of the authenticated connection to
    /// close for that, if any, or `None` if the handlers of all are running.
    pub(super) fn authenticate(&mut self, id: u64) -> Option<Option<u64>> {
        let is_new = !self.rows.get(&id).filter(|row| !row.closing)?.is_authenticated;
        let others = || self.live().filter(|(_, row)| row.is_authenticated);
        let mut evicted = None;
        if is_new && others().count() >= self.capacity * AUTHENTICATED_THIRDS / 3 {
            let waiting = others().filter(|(_, row)| row.activity != Activity::Serving);
            let slowest = *waiting.min_by_key(|(_, row)| row.last_progress)?.0;
            self.mark_closing(slowest);
            evicted = Some(slowest);
        }
        self.rows.get_mut(&id)?.is_authenticated = true;
        Some(evicted)
    }

    /// Adds a connection in place of `evicted`, and returns its id.
    fn insert(&mut self, network: IpAddr, evicted: Option<u64>, now: Instant) -> u64 {
        if let Some(other) = evicted {
            self.mark_closing(other);
        }
        self.last_id += 1;
        let row = TrackedConnection {
            network,
            activity: Activity::Opening,
            last_progress: now,
            response_start: now,
            is_stream: false,
            is_authenticated: false,
            reserved: None,
            closing: false,
        };
        self.rows.insert(self.last_id, row);
        self.last_id
    }

    /// As [`Self::find_in_largest_network`], but only idle or stalled connections are candidates.
    fn find_evictable(
        &self,
        now: Instant,
        is_candidate: impl Fn(&TrackedConnection) -> bool,
    ) -> Option<u64> {
        let found =
            self.find_in_largest_network(now, |row| is_candidate(row) && row.is_evictable(now));
        found.map(|(_, id)| id)
    }

    /// The connection that a network with `own_count` of them may replace although it is active: one
    /// of a network that will still have more. A network without any may replace the one that has
    /// made no progress for the longest time, so that many addresses cannot lock it out.
    fn find_active(&self, own_count: usize, now: Instant) -> Option<u64> {
        match self.find_in_largest_network(now, |_| true)? {
            // With a difference of one, the two networks would only swap roles, and evict each other in
            // turn.
            (size, id) if size > own_count + 1 => Some(id),
            _ if own_count > 0 => None,
            _ => self.find_in_largest_network(now, |row| !row.is_stream).map(|(_, id)| id),
        }
    }

    /// Number of candidates of each network.
    fn network_sizes(
        &self,
        is_candidate: impl Fn(&TrackedConnection) -> bool,
    ) -> BTreeMap<IpAddr, usize> {
        let mut sizes = BTreeMap::new();
        for (_, row) in self.live().filter(|(_, row)| is_candidate(row)) {
            *sizes.entry(row.network).or_default() += 1;
        }
        sizes
    }

    /// Finds the network with the most candidates. Returns their number, and the id of the
    /// candidate in it that has made no progress for the longest time.
    fn find_in_largest_network(
        &self,
        now: Instant,
        is_candidate: impl Fn(&TrackedConnection) -> bool,
    ) -> Option<(usize, u64)> {
        let sizes = self.network_sizes(&is_candidate);
        let candidates = self.live().filter(|(_, row)| is_candidate(row));
        let ranked = candidates.map(|(id, row)| {
            let count = sizes.get(&row.network).copied().unwrap_or(0);
            (count, now.saturating_duration_since(row.last_progress), *id)
        });
        ranked.max().map(|(count, _, id)| (count, id))
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.rows.remove(&id);
    }

    fn mark_closing(&mut self, id: u64) {
        if let Some(row) = self.rows.get_mut(&id) {
            row.closing = true;
        }
    }

    /// Sets the client of a connection. Through a proxy, each request can have another client.
    pub(super) fn set_client(&mut self, id: u64, client: IpAddr) {
        if let Some(row) = self.rows.get_mut(&id) {
            row.network = network_of(client);
        }
    }

    /// Sets the activity of a connection, and records that it has made progress at `now`.
    pub(super) fn set(&mut self, id: u64, activity: Activity, now: Instant) {
        let Some(row) = self.rows.get_mut(&id) else {
            return;
        };
        // Progress within a response does not restart its timeout.
        if row.activity != Activity::Sending {
            row.response_start = now;
        }
        row.activity = activity;
        row.last_progress = now;
        if activity != Activity::Sending {
            row.is_stream = false;
        }
        if activity == Activity::Idle {
            row.reserved = None;
        }
    }

    /// Reserves memory for connection `id` until it is idle. Returns the ids of the connections to
    /// close for that, or `None` if there is no capacity. Among the holders of the budget, those go
    /// that are stalled, and then those of networks with more holders than the requester's will
    /// have.
    pub(super) fn reserve(
        &mut self,
        id: u64,
        budget: MemoryBudget,
        bytes: usize,
        now: Instant,
    ) -> Option<Vec<u64>> {
        let row = self.rows.get_mut(&id).filter(|row| !row.closing)?;
        if bytes <= row.reserved.map_or(UNBUDGETED_BYTES_MAX, |(_, reserved)| reserved) {
            return Some(Vec::new());
        }
        // The new reservation replaces the old one, so the connection does not compete with itself.
        row.reserved = None;
        let network = row.network;
        let held = |row: &TrackedConnection| {
            row.reserved.filter(|(of, _)| *of == budget).map(|(_, bytes)| bytes)
        };
        let mut holders: Vec<_> =
            self.live().filter_map(|(id, row)| Some((*id, row, held(row)?))).collect();
        let mut needed = bytes + holders.iter().map(|(_, _, bytes)| bytes).sum::<usize>();
        let mut evicted = Vec::new();
        if needed > budget.bytes {
            let mut sizes = self.network_sizes(|row| held(row).is_some());
            let own_count = sizes.get(&network).copied().unwrap_or(0);
            // A flood delays every transfer, and must not get the memory of those that it delays.
            let connections = self.network_sizes(|_| true);
            let own_connections = self.count(network);
            let is_stalled = |row: &TrackedConnection| {
                row.is_evictable(now) && !row.is_spared(&connections, own_connections, now)
            };
            holders.sort_by_cached_key(|(_, row, _)| {
                let size = sizes.get(&row.network).copied();
                (Reverse((is_stalled(row), size)), row.last_progress)
            });
            for (other, row, bytes) in holders {
                let size = sizes.get_mut(&row.network)?;
                if needed > budget.bytes && (is_stalled(row) || *size > own_count + 1) {
                    *size -= 1;
                    needed -= bytes;
                    evicted.push(other);
                }
            }
        }
        if needed > budget.bytes {
            return None;
        }
        // Connections are closed only now that it is certain to make enough room.
        for other in &evicted {
            self.mark_closing(*other);
        }
        self.rows.get_mut(&id)?.reserved = Some((budget, bytes));
        Some(evicted)
    }

    /// Marks all connections that exceeded a timeout as closing, and returns their ids.
    pub(super) fn mark_overdue(&mut self, limits: &Limits, now: Instant) -> Vec<u64> {
        self.mark_all(|row| row.is_overdue(limits, now))
    }

    /// As [`Self::mark_overdue`], for transfers that have made no progress for longer than `age`.
    pub(super) fn mark_stalled(&mut self, age: Duration, now: Instant) -> Vec<u64> {
        self.mark_all(|row| row.is_stalled(age, now))
    }

    fn mark_all(&mut self, must_close: impl Fn(&TrackedConnection) -> bool) -> Vec<u64> {
        let ids: Vec<u64> =
            self.live().filter(|(_, row)| must_close(row)).map(|(id, _)| *id).collect();
        for id in &ids {
            self.mark_closing(*id);
        }
        ids
    }

    pub(super) fn streams(&self) -> usize {
        self.live().filter(|(_, row)| row.is_stream).count()
    }

    /// Turns a connection into an event stream. If all streams are in use, the network with the most
    /// loses one, provided that the requesting network has none, or will still have fewer. Returns
    /// the id of the connection to close.
    pub(super) fn open_stream(&mut self, id: u64, now: Instant) -> Result<Option<u64>, Problem> {
        let sizes = self.network_sizes(|row| row.is_stream);
        let size_of = |row: &TrackedConnection| sizes.get(&row.network).copied().unwrap_or(0);
        let own_count = self.rows.get(&id).map_or(0, size_of);
        if own_count >= STREAMS_PER_NETWORK {
            let text = format!("{own_count} event streams are open already, and no more allowed");
            return Err(Problem::new(ErrorCode::ApiRate, text));
        }
        let mut evicted = None;
        if self.streams() >= STREAMS_MAX {
            let streams = self.live().filter(|(_, row)| row.is_stream);
            let oldest_of_largest = streams
                .map(|(id, row)| (size_of(row), Reverse(*id)))
                .max()
                .filter(|(size, _)| own_count == 0 || *size > own_count + 1);
            let Some((_, Reverse(other))) = oldest_of_largest else {
                let text = format!("all {STREAMS_MAX} event streams are taken");
                return Err(Problem::new(ErrorCode::ApiOverloaded, text));
            };
            self.mark_closing(other);
            evicted = Some(other);
        }
        self.set(id, Activity::Sending, now);
        if let Some(row) = self.rows.get_mut(&id) {
            row.is_stream = true;
        }
        Ok(evicted)
    }
}

#[cfg(test)]
mod tests;
