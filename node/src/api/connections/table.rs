//! Table of open connections, and the eviction policy for connections, budgets and event streams.
//! It uses neither clocks nor sockets.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use protocol::digest::Address;

use crate::api::rate_limits::network_of;
use crate::problem::Problem;

/// Connections of one address. A further one replaces an idle one, if there is one.
pub(crate) const CONNECTIONS_PER_ADDRESS: usize = 16;
/// Maximum number of connections of a listener. It is below that of actix, so that it is enforced
/// here.
pub(super) const CONNECTIONS_MAX: usize = 896;
/// Maximum number of event streams of one address, of one account, and in all.
pub(super) const STREAMS_PER_ADDRESS: usize = 4;
pub(super) const STREAMS_PER_ACCOUNT: usize = 8;
pub(super) const STREAMS_MAX: usize = 64;
/// An idle connection is not evicted before this age, as its first request may be on the way.
const IDLE_AGE_MIN: Duration = Duration::from_millis(250);
/// A transfer without progress for this time may be evicted.
const STALL_AGE: Duration = Duration::from_secs(1);
/// Timeout for sending a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout between requests. actix's own timeouts are shorter.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for reading and handling a request, including the wait for its turn.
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

/// Whether closing another connection will free budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Eviction {
    /// Yes: close the connection with this id, or wait for one that is being closed.
    Soon(Option<u64>),
    /// No: no connection may be closed for this request.
    Never,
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
    pub(crate) fn address(client: IpAddr) -> Self {
        Self::Network(network_of(client))
    }

    const fn streams_max(self) -> usize {
        match self {
            Self::Network(_) => STREAMS_PER_ADDRESS,
            Self::Account(_) => STREAMS_PER_ACCOUNT,
        }
    }
}

#[derive(Clone, Debug)]
struct Row {
    network: IpAddr,
    activity: Activity,
    /// Last progress: a change of activity, or the last piece received or sent.
    last_progress: Instant,
    /// Start of the current response.
    response_start: Instant,
    stream: Option<StreamOwner>,
    /// The connection is being closed and no longer counts.
    closing: bool,
}

#[derive(Debug, Default)]
pub(super) struct ConnectionTable {
    rows: BTreeMap<u64, Row>,
    next: u64,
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
    fn live(&self) -> impl Iterator<Item = (&u64, &Row)> {
        self.rows.iter().filter(|(_, row)| !row.closing)
    }

    fn count(&self, network: IpAddr) -> usize {
        let own = self.live().filter(|(_, row)| row.network == network);
        own.count()
    }

    /// Adds a connection; returns its id and that of the connection to close for it, or `None` if it is refused.
    /// From `CONNECTIONS_PER_ADDRESS` on, it replaces an idle or stalled one of its address; if there is none, the
    /// address may have up to `limit` connections. `limit` is `None` for a trusted proxy, which has no such limit.
    pub(super) fn register(
        &mut self,
        peer: IpAddr,
        limit: Option<usize>,
        now: Instant,
    ) -> Option<(u64, Option<u64>)> {
        let network = network_of(peer);
        let mut evicted = None;
        if let Some(limit) = limit
            && self.count(network) >= CONNECTIONS_PER_ADDRESS
        {
            evicted = self.find_evictable(now, |row| row.network == network);
            if evicted.is_none() && self.count(network) >= limit {
                return None;
            }
        }
        if evicted.is_none() && self.live().count() >= CONNECTIONS_MAX {
            let own = self.count(network);
            // Networks with fewer connections than this one keep theirs: on a busy machine, those of
            // honest clients look idle until their request is read.
            let sizes = self.network_sizes(|_| true);
            let has_more = |row: &Row| sizes.get(&row.network).is_some_and(|size| *size > own);
            let found = self.find_evictable(now, |row| row.network == network || has_more(row));
            evicted = Some(found.or_else(|| self.find_in_larger_network(own, now, |_| true))?);
        }
        if let Some(other) = evicted {
            self.mark_closing(other);
        }
        self.next += 1;
        let row = Row {
            network,
            activity: Activity::Idle,
            last_progress: now,
            response_start: now,
            stream: None,
            closing: false,
        };
        self.rows.insert(self.next, row);
        Some((self.next, evicted))
    }

    /// Chooses an evictable connection: the one without progress for the longest time, of the
    /// network with the most of them.
    fn find_evictable(&self, now: Instant, is_candidate: impl Fn(&Row) -> bool) -> Option<u64> {
        let found =
            self.find_in_largest_network(now, |row| is_candidate(row) && row.is_evictable(now));
        found.map(|(_, id)| id)
    }

    /// As [`Self::find_in_largest_network`], but `None` unless that network has more candidates
    /// than the requesting one will have, which is `own + 1`. Active connections can be chosen,
    /// too.
    fn find_in_larger_network(
        &self,
        own: usize,
        now: Instant,
        is_candidate: impl Fn(&Row) -> bool,
    ) -> Option<u64> {
        let found = self.find_in_largest_network(now, is_candidate);
        found.filter(|(size, _)| *size > own + 1).map(|(_, id)| id)
    }

    /// Number of candidates of each network.
    fn network_sizes(&self, is_candidate: impl Fn(&Row) -> bool) -> BTreeMap<IpAddr, usize> {
        let mut sizes = BTreeMap::new();
        for (_, row) in self.live().filter(|(_, row)| is_candidate(row)) {
            *sizes.entry(row.network).or_default() += 1;
        }
        sizes
    }

    /// Finds the network with the most candidates. Returns their number, and the id of the one
    /// without progress for the longest time.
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

    /// Sets the activity of a connection.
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

    /// Chooses a connection to close when the budget for bodies or responses is used up: a stalled
    /// one, or one of a network that has more of them. Only one is closed at a time.
    pub(super) fn evict(&mut self, id: u64, activity: Activity, now: Instant) -> Eviction {
        let is_alike = |row: &Row| row.activity == activity && row.stream.is_none();
        let network = self.rows.get(&id).map(|row| row.network);
        let own = self.live().filter(|(_, row)| is_alike(row));
        let own = own.filter(|(_, row)| Some(row.network) == network).count();
        if self.rows.values().any(|row| row.closing && is_alike(row)) {
            // An address that holds budget already does not wait for more.
            return if own == 0 {
                Eviction::Soon(None)
            } else {
                Eviction::Never
            };
        }
        let found = self.find_evictable(now, is_alike);
        match found.or_else(|| self.find_in_larger_network(own, now, is_alike)) {
            Some(other) => {
                self.mark_closing(other);
                Eviction::Soon(Some(other))
            }
            None => Eviction::Never,
        }
    }

    /// Marks all connections that exceeded a timeout as closing, and returns their ids.
    pub(super) fn overdue(&mut self, now: Instant) -> Vec<u64> {
        let overdue = self.live().filter(|(_, row)| row.is_overdue(now));
        let overdue: Vec<u64> = overdue.map(|(id, _)| *id).collect();
        for id in &overdue {
            self.mark_closing(*id);
        }
        overdue
    }

    fn streams_of(&self, owner: StreamOwner) -> usize {
        let own = self.live().filter(|(_, row)| row.stream == Some(owner));
        own.count()
    }

    pub(super) fn streams(&self) -> usize {
        self.live().filter(|(_, row)| row.stream.is_some()).count()
    }

    /// Turns a connection into an event stream. If all streams are in use, the oldest stream of the
    /// owner with the most streams is closed, provided that it has more than the new owner will
    /// have. Returns the id of the connection to close.
    pub(super) fn open_stream(
        &mut self,
        id: u64,
        owner: StreamOwner,
        now: Instant,
    ) -> Result<Option<u64>, Problem> {
        let (own, max) = (self.streams_of(owner), owner.streams_max());
        if own >= max {
            let text = format!("{own} event streams are open already, at most {max} allowed");
            return Err(Problem::new("api.rate", text));
        }
        let mut evicted = None;
        if self.streams() >= STREAMS_MAX {
            let streams = self.live().filter_map(|(id, row)| Some((*id, row.stream?)));
            let of_largest_owner = streams
                .map(|(id, other)| (self.streams_of(other), std::cmp::Reverse(id)))
                .max()
                .filter(|(size, _)| *size > own + 1);
            let Some((_, std::cmp::Reverse(other))) = of_largest_owner else {
                let text = format!("all {STREAMS_MAX} event streams are taken");
                return Err(Problem::new("api.overloaded", text));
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
