//! Table of the open connections of a listener, and the policy that chooses which one to close.
//!
//! Connections are grouped by *network*: the client's IPv4 address or IPv6 /64 prefix. When
//! connections or the memory budget for bodies and responses run out, the table evicts an idle or
//! stalled connection, or else a connection of the network that uses the most. Server-sent event
//! streams are limited in a similar way for each [`StreamOwner`].
//!
//! The table does no I/O: the parent module passes the time and closes the sockets.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use api::{ErrorCode, Problem};
use protocol::digest::Address;

use crate::server::limits::rate_limits::network_of;

/// Once a network has this many connections, a new one replaces an idle or stalled one if possible.
pub(crate) const CONNECTIONS_PER_NETWORK: usize = 16;
/// Maximum number of connections of a listener. It is below actix's own limit, so that a full
/// listener still accepts a connection and this table decides which one to close.
pub(super) const CONNECTIONS_MAX: usize = 896;
/// Maximum number of event streams of one network, of one account, and in total.
pub(super) const STREAMS_PER_NETWORK: usize = 4;
pub(super) const STREAMS_PER_ACCOUNT: usize = 8;
pub(super) const STREAMS_MAX: usize = 64;
/// An idle connection is not evicted before this age, as its first request may be on the way.
const IDLE_AGE_MIN: Duration = Duration::from_millis(250);
/// A transfer without progress for this time may be evicted.
const STALL_AGE: Duration = Duration::from_secs(1);
/// Timeout for sending a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout between requests. It is a fallback, as actix's own timeouts are shorter.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for reading and handling a request, including the wait for a concurrency permit.
const SERVING_TIMEOUT: Duration = Duration::from_secs(45);
/// Interval at which overdue connections are closed.
pub(super) const REAP_INTERVAL: Duration = Duration::from_secs(1);

/// What a connection is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Activity {
    /// No request is open.
    Idle,
    /// A request body is being received.
    Reading,
    /// A handler is running.
    Serving,
    /// A response or an event stream is being sent.
    Sending,
}

/// The decision of [`ConnectionTable::evict`] for a request that needs memory budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Eviction {
    /// The caller closes the connection with this id, which frees budget.
    Close(u64),
    /// Another connection is being closed already, and the request may wait for its budget.
    InProgress,
    /// No connection may be closed for this request.
    Denied,
}

/// The account or network that an event stream counts for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamOwner {
    /// The stream was opened without a signature.
    Network(IpAddr),
    Account(Address),
}

impl StreamOwner {
    /// The owner of a stream that was opened without a signature.
    pub(crate) fn network(client: IpAddr) -> Self {
        Self::Network(network_of(client))
    }

    const fn streams_max(self) -> usize {
        match self {
            Self::Network(_) => STREAMS_PER_NETWORK,
            Self::Account(_) => STREAMS_PER_ACCOUNT,
        }
    }
}

/// The state of one connection.
#[derive(Clone, Debug)]
struct Row {
    network: IpAddr,
    activity: Activity,
    /// Last progress: a change of activity, or the last piece received or sent.
    last_progress: Instant,
    /// Start of the current response. Meaningful only while the activity is `Sending`.
    response_start: Instant,
    /// Set while the connection carries an event stream.
    stream: Option<StreamOwner>,
    /// The connection is being closed and no longer counts.
    closing: bool,
}

#[derive(Debug, Default)]
pub(super) struct ConnectionTable {
    rows: BTreeMap<u64, Row>,
    /// The id of the most recently registered connection.
    last_id: u64,
}

impl Row {
    /// Whether the connection may be closed for another one.
    fn is_evictable(&self, now: Instant) -> bool {
        let idle = now.saturating_duration_since(self.last_progress);
        !self.closing
            && match self.activity {
                Activity::Idle => idle >= IDLE_AGE_MIN,
                Activity::Serving => false,
                Activity::Reading | Activity::Sending => self.stream.is_none() && idle >= STALL_AGE,
            }
    }

    fn is_overdue(&self, now: Instant) -> bool {
        let idle = now.saturating_duration_since(self.last_progress);
        !self.closing
            && match (self.activity, self.stream) {
                (Activity::Idle, _) => idle > IDLE_TIMEOUT,
                (Activity::Reading | Activity::Serving, _) => idle > SERVING_TIMEOUT,
                (Activity::Sending, None) => {
                    now.saturating_duration_since(self.response_start) > RESPONSE_TIMEOUT
                }
                // Event streams have no total timeout, but the client must keep reading.
                (Activity::Sending, Some(_)) => idle > RESPONSE_TIMEOUT,
            }
    }
}

impl ConnectionTable {
    /// The connections that are not being closed.
    fn live(&self) -> impl Iterator<Item = (&u64, &Row)> {
        self.rows.iter().filter(|(_, row)| !row.closing)
    }

    fn count(&self, network: IpAddr) -> usize {
        let rows = self.live().filter(|(_, row)| row.network == network);
        rows.count()
    }

    /// Adds a connection. Returns its id and the id of a connection to close to make room for it,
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
        if evicted.is_none() && self.live().count() >= CONNECTIONS_MAX {
            let own_count = self.count(network);
            // Evict only from the same or a larger network: on a busy machine, the connections of
            // honest clients look idle until their request is read.
            let sizes = self.network_sizes(|_| true);
            let has_more = |row: &Row| sizes.get(&row.network).is_some_and(|n| *n > own_count);
            let found = self.find_evictable(now, |row| row.network == network || has_more(row));
            let found = found.or_else(|| self.find_in_larger_network(own_count, now, |_| true));
            evicted = Some(found?);
        }
        if let Some(other) = evicted {
            self.mark_closing(other);
        }
        self.last_id += 1;
        let row = Row {
            network,
            activity: Activity::Idle,
            last_progress: now,
            response_start: now,
            stream: None,
            closing: false,
        };
        self.rows.insert(self.last_id, row);
        Some((self.last_id, evicted))
    }

    /// As [`Self::find_in_largest_network`], but only idle or stalled connections are candidates.
    fn find_evictable(&self, now: Instant, is_candidate: impl Fn(&Row) -> bool) -> Option<u64> {
        let found =
            self.find_in_largest_network(now, |row| is_candidate(row) && row.is_evictable(now));
        found.map(|(_, id)| id)
    }

    /// As [`Self::find_in_largest_network`], but returns `None` unless that network has more
    /// candidates than the requesting network will have, which is `own_count + 1`. The chosen
    /// connection may be an active one.
    fn find_in_larger_network(
        &self,
        own_count: usize,
        now: Instant,
        is_candidate: impl Fn(&Row) -> bool,
    ) -> Option<u64> {
        let (size, id) = self.find_in_largest_network(now, is_candidate)?;
        (size > own_count + 1).then_some(id)
    }

    /// Number of candidates of each network.
    fn network_sizes(&self, is_candidate: impl Fn(&Row) -> bool) -> BTreeMap<IpAddr, usize> {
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
        is_candidate: impl Fn(&Row) -> bool,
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
        if row.activity != Activity::Sending {
            row.response_start = now;
        }
        row.activity = activity;
        row.last_progress = now;
        if activity != Activity::Sending {
            row.stream = None;
        }
    }

    /// Chooses a connection to close when connection `id` finds the budget for bodies (`Reading`)
    /// or responses (`Sending`) used up. Among the connections with that `activity`, it picks a
    /// stalled one, or else one of a network that has more of them. It closes one at a time.
    pub(super) fn evict(&mut self, id: u64, activity: Activity, now: Instant) -> Eviction {
        let competes = |row: &Row| row.activity == activity && row.stream.is_none();
        let network = self.rows.get(&id).map(|row| row.network);
        let rows = self.live().filter(|(_, row)| competes(row));
        let own_count = rows.filter(|(_, row)| Some(row.network) == network).count();
        if self.rows.values().any(|row| row.closing && competes(row)) {
            // An eviction is in progress. The budget that it frees is left to networks that hold
            // none, so only they may wait for it.
            return if own_count == 0 { Eviction::InProgress } else { Eviction::Denied };
        }
        let found = self.find_evictable(now, competes);
        match found.or_else(|| self.find_in_larger_network(own_count, now, competes)) {
            Some(other) => {
                self.mark_closing(other);
                Eviction::Close(other)
            }
            None => Eviction::Denied,
        }
    }

    /// Marks all connections that exceeded a timeout as closing, and returns their ids.
    pub(super) fn mark_overdue(&mut self, now: Instant) -> Vec<u64> {
        let overdue = self.live().filter(|(_, row)| row.is_overdue(now));
        let overdue: Vec<u64> = overdue.map(|(id, _)| *id).collect();
        for id in &overdue {
            self.mark_closing(*id);
        }
        overdue
    }

    fn streams_of(&self, owner: StreamOwner) -> usize {
        let rows = self.live().filter(|(_, row)| row.stream == Some(owner));
        rows.count()
    }

    pub(super) fn streams(&self) -> usize {
        self.live().filter(|(_, row)| row.stream.is_some()).count()
    }

    /// Turns a connection into an event stream. If all streams are in use, the owner with the most
    /// streams loses its oldest one, provided that it has more streams than `owner` will have.
    /// Returns the id of the connection to close.
    pub(super) fn open_stream(
        &mut self,
        id: u64,
        owner: StreamOwner,
        now: Instant,
    ) -> Result<Option<u64>, Problem> {
        let (own_count, max) = (self.streams_of(owner), owner.streams_max());
        if own_count >= max {
            let text = format!("{own_count} event streams are open already, at most {max} allowed");
            return Err(Problem::new(ErrorCode::ApiRate, text));
        }
        let mut evicted = None;
        if self.streams() >= STREAMS_MAX {
            let streams = self.live().filter_map(|(id, row)| Some((*id, row.stream?)));
            let of_largest_owner = streams
                .map(|(id, other)| (self.streams_of(other), std::cmp::Reverse(id)))
                .max()
                .filter(|(size, _)| *size > own_count + 1);
            let Some((_, std::cmp::Reverse(other))) = of_largest_owner else {
                let text = format!("all {STREAMS_MAX} event streams are taken");
                return Err(Problem::new(ErrorCode::ApiOverloaded, text));
            };
            self.mark_closing(other);
            evicted = Some(other);
        }
        self.set(id, Activity::Sending, now);
        if let Some(row) = self.rows.get_mut(&id) {
            row.stream = Some(owner);
        }
        Ok(evicted)
    }
}

#[cfg(test)]
mod tests;
