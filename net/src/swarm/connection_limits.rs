//! Limits on established connections, and the eviction policy when they are reached.
//!
//! Validators' nodes, their sentries and static peers are protected: these limits neither refuse
//! nor count their connections. When the limits are reached, a new inbound connection of an
//! unprotected peer replaces the least useful inbound connection. Otherwise one attacker with many
//! identities could occupy all connections.
//!
//! The limit on pending inbound connections is enforced by [`crate::swarm::ip_guard`].

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet, VecDeque};
use std::net::IpAddr;
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::swarm::{
    CloseConnection, ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler,
    THandlerInEvent, THandlerOutEvent, ToSwarm, dummy,
};
use libp2p::{Multiaddr, PeerId};
use thiserror::Error;

use crate::clock::Clock;
use crate::config::ConnectionLimits;
use crate::identity::node_address::{host_prefix, ip_address};
use crate::peers::Direction;

/// A connection was denied because of a limit. The string names the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("too many connections {0}")]
pub(crate) struct TooManyConnections(&'static str);

#[derive(Clone, Copy, Debug)]
struct ConnectionEntry {
    peer: PeerId,
    direction: Direction,
    ip: Option<IpAddr>,
    /// When the peer last delivered a useful message ([`ConnectionLimiter::mark_useful`]).
    useful_at: Option<Duration>,
    /// Sequence number of the connection: lower ones are older.
    number: u64,
}

/// Swarm behaviour that enforces [`ConnectionLimits`], except `pending_in`.
#[derive(Debug)]
pub(crate) struct ConnectionLimiter {
    limits: ConnectionLimits,
    clock: Clock,
    protected: HashSet<PeerId>,
    dialling: HashSet<ConnectionId>,
    /// All established connections. Those of protected peers are tracked too, because a peer can
    /// lose its protection.
    connections: HashMap<ConnectionId, ConnectionEntry>,
    last_number: u64,
    /// Evicted connections that the swarm has not closed yet.
    closing: VecDeque<(PeerId, ConnectionId)>,
    /// Number of evictions since the last [`Self::take_evicted`].
    evicted: u64,
}

impl ConnectionLimiter {
    pub(crate) fn new(limits: ConnectionLimits, clock: Clock) -> Self {
        Self {
            limits,
            clock,
            protected: HashSet::new(),
            dialling: HashSet::new(),
            connections: HashMap::new(),
            last_number: 0,
            closing: VecDeque::new(),
            evicted: 0,
        }
    }

    /// Replaces the set of protected peers. Peers that lose their protection stay connected, even above
    /// the limits, until new connections replace theirs.
    pub(crate) fn set_protected(&mut self, protected: HashSet<PeerId>) {
        self.protected = protected;
    }

    /// Records that a peer delivered a useful message: a new valid one other than a wallet
    /// transaction, which anybody can create.
    pub(crate) fn mark_useful(&mut self, peer: &PeerId) {
        let now = self.clock.now();
        let connections = self.connections.values_mut();
        for entry in connections.filter(|entry| entry.peer == *peer) {
            entry.useful_at = Some(now);
        }
    }

    /// Number of evicted connections since the last call.
    pub(crate) fn take_evicted(&mut self) -> u64 {
        std::mem::take(&mut self.evicted)
    }

    /// Connections of unprotected peers, which count towards the limits.
    fn counted(&self) -> impl Iterator<Item = (&ConnectionId, &ConnectionEntry)> + Clone {
        self.connections.iter().filter(move |(_, entry)| !self.protected.contains(&entry.peer))
    }

    fn count(&self, condition: impl Fn(&ConnectionEntry) -> bool) -> u32 {
        let matching = self.counted().filter(|(_, entry)| condition(entry));
        u32::try_from(matching.count()).unwrap_or(u32::MAX)
    }

    /// Accepts an established connection, if necessary by evicting another one.
    fn accept(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        direction: Direction,
        address: &Multiaddr,
    ) -> Result<(), TooManyConnections> {
        self.dialling.remove(&connection);
        if !self.protected.contains(&peer) {
            self.make_room_for(peer, direction)?;
        }
        self.last_number += 1;
        let entry = ConnectionEntry {
            peer,
            direction,
            ip: ip_address(address).map(host_prefix),
            useful_at: None,
            number: self.last_number,
        };
        self.connections.insert(connection, entry);
        Ok(())
    }

    /// Checks the limits for a new connection of an unprotected peer. If they are reached, evicts
    /// another connection.
    fn make_room_for(
        &mut self,
        peer: PeerId,
        direction: Direction,
    ) -> Result<(), TooManyConnections> {
        if self.count(|entry| entry.peer == peer) >= self.limits.per_peer {
            return Err(TooManyConnections("of this peer"));
        }
        let direction_max = match direction {
            Direction::Inbound => self.limits.established_in,
            Direction::Outbound => self.limits.established_out,
        };
        let is_full = self.count(|entry| entry.direction == direction) >= direction_max
            || self.count(|_| true) >= self.limits.total;
        if is_full {
            // Outbound connections neither evict nor are evicted, because this node has chosen
            // their peers.
            let least_useful = match direction {
                Direction::Inbound => self.least_useful(),
                Direction::Outbound => None,
            };
            let (evicted, entry) =
                least_useful.ok_or(TooManyConnections("of unprotected peers"))?;
            self.connections.remove(&evicted);
            self.closing.push_back((entry.peer, evicted));
            self.evicted += 1;
        }
        Ok(())
    }

    /// The inbound connection to evict. The criteria, in order of precedence:
    /// 1. The peer has never delivered a useful message.
    /// 2. Its IP address has the most inbound connections.
    /// 3. Its last useful message is the oldest.
    /// 4. The connection is the oldest.
    fn least_useful(&self) -> Option<(ConnectionId, ConnectionEntry)> {
        let inbound = self.counted().filter(|(_, entry)| entry.direction == Direction::Inbound);
        let mut per_ip: HashMap<Option<IpAddr>, usize> = HashMap::new();
        for (_, entry) in inbound.clone() {
            *per_ip.entry(entry.ip).or_default() += 1;
        }
        let eviction_order = |entry: &ConnectionEntry| {
            let same_ip = per_ip.get(&entry.ip).copied().unwrap_or(0);
            (entry.useful_at.is_some(), Reverse(same_ip), entry.useful_at, entry.number)
        };
        inbound
            .min_by_key(|(_, entry)| eviction_order(entry))
            .map(|(connection, entry)| (*connection, *entry))
    }
}

impl NetworkBehaviour for ConnectionLimiter {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = std::convert::Infallible;

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        _local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.accept(connection, peer, Direction::Inbound, remote).map_err(ConnectionDenied::new)?;
        Ok(dummy::ConnectionHandler)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: Option<PeerId>,
        _addresses: &[Multiaddr],
        _role: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        let dialling = u32::try_from(self.dialling.len()).unwrap_or(u32::MAX);
        if !peer.is_some_and(|peer| self.protected.contains(&peer)) {
            if dialling >= self.limits.pending_out {
                return Err(ConnectionDenied::new(TooManyConnections("being dialled")));
            }
            self.dialling.insert(connection);
        }
        Ok(Vec::new())
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        _role: Endpoint,
        _port: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.accept(connection, peer, Direction::Outbound, address)
            .map_err(ConnectionDenied::new)?;
        Ok(dummy::ConnectionHandler)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        // Connections that another behaviour refuses end with a dial or listen failure.
        let ended = match event {
            FromSwarm::ConnectionClosed(closed) => closed.connection_id,
            FromSwarm::DialFailure(failed) => failed.connection_id,
            FromSwarm::ListenFailure(failed) => failed.connection_id,
            _ => return,
        };
        self.dialling.remove(&ended);
        self.connections.remove(&ended);
    }

    fn on_connection_handler_event(
        &mut self,
        _peer: PeerId,
        _connection: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        match event {}
    }

    fn poll(
        &mut self,
        _cx: &mut Context<'_>,
    ) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        let Some((peer_id, connection)) = self.closing.pop_front() else {
            // No waker is needed: connections are evicted only while the swarm is being polled, and
            // the swarm calls this method again before it returns `Pending`.
            return Poll::Pending;
        };
        let connection = CloseConnection::One(connection);
        Poll::Ready(ToSwarm::CloseConnection { peer_id, connection })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limiter(established_in: u32) -> ConnectionLimiter {
        let limits = ConnectionLimits { established_in, ..ConnectionLimits::default() };
        ConnectionLimiter::new(limits, Clock::manual())
    }

    /// Opens an inbound connection. Returns the peer whose connection was evicted, if any.
    fn open(
        limiter: &mut ConnectionLimiter,
        id: usize,
        peer: PeerId,
        subnet: u8,
    ) -> Option<PeerId> {
        let address = format!("/ip4/10.0.{subnet}.1/tcp/5").parse().unwrap();
        let connection = ConnectionId::new_unchecked(id);
        let accepted = limiter.accept(connection, peer, Direction::Inbound, &address);
        assert_eq!(accepted, Ok(()));
        limiter.closing.pop_front().map(|(peer, _)| peer)
    }

    #[test]
    fn throwaway_identities_push_out_each_other() {
        let mut limiter = limiter(8);
        let (honest, protected) = (PeerId::random(), PeerId::random());
        limiter.set_protected(HashSet::from([protected]));
        assert_eq!(open(&mut limiter, 0, honest, 0), None);
        limiter.mark_useful(&honest);
        let mut connected: VecDeque<PeerId> = VecDeque::new();
        for id in 1..100 {
            let peer = PeerId::random();
            let evicted = open(&mut limiter, id, peer, u8::try_from(id).unwrap());
            connected.push_back(peer);
            let oldest = (id > 7).then(|| connected.pop_front().unwrap());
            assert_eq!(evicted, oldest);
        }
        assert_eq!(open(&mut limiter, 100, protected, 1), None, "a protected peer evicts nobody");
        assert_eq!((limiter.count(|_| true), limiter.take_evicted()), (8, 92));
    }

    #[test]
    fn connections_count_after_their_peer_has_lost_its_protection() {
        let mut limiter = limiter(2);
        let former = PeerId::random();
        limiter.set_protected(HashSet::from([former]));
        for (id, peer) in (0_u8..).zip([former, PeerId::random(), PeerId::random()]) {
            assert_eq!(open(&mut limiter, id.into(), peer, id), None);
        }
        limiter.set_protected(HashSet::new());
        let evicted = open(&mut limiter, 3, PeerId::random(), 3);
        assert_eq!(evicted, Some(former));
    }

    #[test]
    fn connections_from_the_same_ip_address_are_evicted_first() {
        let mut limiter = limiter(4);
        let alone = PeerId::random();
        open(&mut limiter, 0, alone, 1);
        let crowd: Vec<PeerId> = (0..3).map(|_| PeerId::random()).collect();
        for (id, peer) in (1..).zip(&crowd) {
            open(&mut limiter, id, *peer, 2);
        }
        let newcomers = [PeerId::random(), PeerId::random()];
        assert_eq!(open(&mut limiter, 5, newcomers[0], 3), Some(crowd[0]));
        assert_eq!(open(&mut limiter, 6, newcomers[1], 4), Some(crowd[1]));
        assert_eq!(open(&mut limiter, 7, PeerId::random(), 5), Some(alone));
    }

    #[test]
    fn one_peer_has_two_connections_at_most() {
        let mut limiter = limiter(4);
        let (peer, address) = (PeerId::random(), "/ip4/10.0.0.1/tcp/5".parse().unwrap());
        let mut open = |id| {
            let connection = ConnectionId::new_unchecked(id);
            limiter.accept(connection, peer, Direction::Inbound, &address)
        };
        assert_eq!([open(1), open(2)], [Ok(()), Ok(())]);
        assert_eq!(open(3), Err(TooManyConnections("of this peer")));
    }
}
