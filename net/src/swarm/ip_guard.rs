//! Limits on inbound connections for each IP address and subnet, enforced as a handshake starts.
//! The limits on established connections are checked again when it completes. In this module
//! "handshake" means that of the transport (Noise, TLS or QUIC).
//!
//! TCP and QUIC are counted separately, so that an attacker who forges UDP source addresses cannot
//! block TCP connections from those addresses.
//!
//! When too many handshakes are pending, the guard picks the address with the most pending
//! handshakes and aborts its oldest one, because honest peers finish quickly. A quarter of the
//! limit is reserved for *protected* addresses: those of validators and static peers. *Exempt*
//! addresses ([`crate::NetConfig::ip_exempt`]) have no limits of their own.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::task::{Context, Poll};

use futures::future::AbortHandle;
use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent,
    THandlerOutEvent, ToSwarm, dummy,
};
use libp2p::{Multiaddr, PeerId};
use thiserror::Error;

use crate::clock::Clock;
use crate::config::IpGuardLimits;
use crate::identity::node_address::{host_prefix, ip_address, prefix};
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};
use crate::swarm::abortable_upgrade::LatestUpgrade;

/// One in this many pending handshakes is reserved for protected addresses.
const PROTECTED_DIVISOR: usize = 4;

/// Why a connection was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum IpRefused {
    #[error("too many connections from this address")]
    Established,
    #[error("too many handshakes from this address")]
    Rate,
    #[error("too many connections from this subnet")]
    SubnetEstablished,
    #[error("too many handshakes from this subnet")]
    SubnetRate,
    #[error("address is banned")]
    Banned,
    #[error("aborted in favour of another connection")]
    Evicted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum IpProtocol {
    Tcp,
    Udp,
}

/// An address or subnet for which connections are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct IpSource {
    ip: IpAddr,
    protocol: IpProtocol,
}

#[derive(Debug)]
struct InboundConnection {
    address: IpSource,
    subnet: IpSource,
    stage: ConnectionStage,
    is_exempt: bool,
    /// Whether the address belongs to a validator or a static peer.
    is_protected: bool,
    /// Older connections have lower values.
    sequence: u64,
}

#[derive(Debug)]
enum ConnectionStage {
    /// The handshake is running. Holds the handle that aborts it; `None` in tests without a
    /// transport.
    Pending(Option<AbortHandle>),
    Established,
}

/// A swarm behaviour that enforces the limits. It runs first, so that the other behaviours never
/// see a refused connection.
#[derive(Debug)]
pub(crate) struct IpGuard {
    limits: IpGuardLimits,
    /// Maximal number of pending handshakes.
    pending_max: usize,
    exempt: HashSet<IpAddr>,
    banned: HashSet<IpAddr>,
    protected: HashSet<IpAddr>,
    /// Rate limit on the handshakes of each address.
    per_address: TokenBuckets<IpSource>,
    /// Rate limit on the handshakes of each subnet.
    per_subnet: TokenBuckets<IpSource>,
    connections: HashMap<ConnectionId, InboundConnection>,
    /// The transport leaves the abort handle of each new connection here.
    latest_upgrade: LatestUpgrade,
    last_sequence: u64,
    /// Number of handshakes aborted since the last [`Self::take_evicted`].
    evicted: u64,
}

impl IpGuard {
    pub(crate) fn new(
        limits: IpGuardLimits,
        pending_max: u32,
        exempt: HashSet<IpAddr>,
        latest_upgrade: LatestUpgrade,
        clock: &Clock,
    ) -> Self {
        Self {
            per_address: TokenBuckets::new(limits.handshakes_per_address, clock),
            per_subnet: TokenBuckets::new(limits.handshakes_per_subnet, clock),
            limits,
            pending_max: usize::try_from(pending_max).unwrap_or(usize::MAX),
            exempt,
            banned: HashSet::new(),
            protected: HashSet::new(),
            connections: HashMap::new(),
            latest_upgrade,
            last_sequence: 0,
            evicted: 0,
        }
    }

    /// Replaces the set of banned addresses, as [`host_prefix`] returns them.
    pub(crate) fn set_banned(&mut self, banned: HashSet<IpAddr>) {
        self.banned = banned;
    }

    /// Replaces the set of protected addresses. Bans, subnet limits and limits on established
    /// connections do not apply to them, but limits on handshakes do.
    pub(crate) fn set_protected(&mut self, protected: HashSet<IpAddr>) {
        self.protected = protected;
    }

    /// Number of aborted handshakes since the last call.
    pub(crate) fn take_evicted(&mut self) -> u64 {
        std::mem::take(&mut self.evicted)
    }

    pub(crate) fn prune(&self) {
        self.per_address.prune();
        self.per_subnet.prune();
    }

    /// Checks the limits for a new connection, and counts it against the rate of handshakes.
    fn check_limits(&self, address: IpSource) -> Result<(), IpRefused> {
        let subnet = subnet_of(address);
        if self.protected.contains(&address.ip) {
            // Others can make a validator connect here in vain, so it gets the rate of a whole subnet.
            return match self.per_subnet.take(&address, 1) {
                Taken::Yes => Ok(()),
                _ => Err(IpRefused::Rate),
            };
        }
        if self.banned.contains(&address.ip) {
            return Err(IpRefused::Banned);
        }
        self.check_established(address)?;
        // The address is checked first, so that its refused attempts do not use up the rate of its
        // subnet.
        if self.per_address.take(&address, 1) != Taken::Yes {
            return Err(IpRefused::Rate);
        }
        if self.per_subnet.take(&subnet, 1) != Taken::Yes {
            return Err(IpRefused::SubnetRate);
        }
        Ok(())
    }

    /// Checks that an address and its subnet have capacity for one more established connection.
    fn check_established(&self, address: IpSource) -> Result<(), IpRefused> {
        let subnet = subnet_of(address);
        let established = |select: fn(&InboundConnection) -> IpSource, source: IpSource| {
            let is_counted = |connection: &&InboundConnection| {
                matches!(connection.stage, ConnectionStage::Established)
                    && !connection.is_exempt
                    && select(connection) == source
            };
            let count = self.connections.values().filter(is_counted).count();
            u32::try_from(count).unwrap_or(u32::MAX)
        };
        let limits = &self.limits;
        if established(|inbound| inbound.address, address) >= limits.established_per_address {
            return Err(IpRefused::Established);
        }
        if established(|inbound| inbound.subnet, subnet) >= limits.established_per_subnet {
            return Err(IpRefused::SubnetEstablished);
        }
        Ok(())
    }

    /// Aborts handshakes until one more from this address is within the limits.
    fn ensure_capacity_for(&mut self, address: IpSource, is_exempt: bool) {
        let address_max = usize::try_from(self.limits.pending_per_address).unwrap_or(usize::MAX);
        if !is_exempt && self.pending(|inbound| inbound.address == address).count() >= address_max {
            self.evict_pending(|inbound| inbound.address == address);
        }
        let unprotected_max = self.pending_max - self.pending_max / PROTECTED_DIVISOR;
        if self.pending(|_| true).count() >= self.pending_max {
            // Handshakes of protected addresses are aborted only if there are no others.
            let is_evicted =
                self.evict_pending(|inbound| !inbound.is_protected) || self.evict_pending(|_| true);
            debug_assert!(is_evicted);
        } else if !self.protected.contains(&address.ip)
            && self.pending(|inbound| !inbound.is_protected).count() >= unprotected_max
        {
            self.evict_pending(|inbound| !inbound.is_protected);
        }
    }

    fn pending<'a>(
        &'a self,
        condition: impl Fn(&InboundConnection) -> bool + 'a,
    ) -> impl Iterator<Item = (&'a ConnectionId, &'a InboundConnection)> {
        self.connections.iter().filter(move |(_, connection)| {
            matches!(connection.stage, ConnectionStage::Pending(_)) && condition(connection)
        })
    }

    /// Among the pending handshakes that satisfy `condition`, finds the address with the most and
    /// aborts its oldest handshake. Returns `false` if no handshake satisfies `condition`.
    fn evict_pending(&mut self, condition: impl Fn(&InboundConnection) -> bool) -> bool {
        let mut counts: HashMap<IpSource, usize> = HashMap::new();
        for (_, connection) in self.pending(&condition) {
            *counts.entry(connection.address).or_default() += 1;
        }
        let eviction_order = |connection: &InboundConnection| {
            let same_address = counts.get(&connection.address).copied().unwrap_or(0);
            (Reverse(same_address), connection.sequence)
        };
        let victim =
            self.pending(&condition).min_by_key(|(_, connection)| eviction_order(connection));
        let Some(id) = victim.map(|(id, _)| *id) else {
            return false;
        };
        if let Some(InboundConnection {
            stage: ConnectionStage::Pending(Some(abort_handle)), ..
        }) = self.connections.remove(&id)
        {
            abort_handle.abort();
        }
        self.evicted += 1;
        true
    }
}

/// The address and protocol for which a connection is counted; `None` without an IP address.
fn source_of(address: &Multiaddr) -> Option<IpSource> {
    let ip = host_prefix(ip_address(address)?);
    let is_udp = address.iter().any(|part| matches!(part, Protocol::Udp(_)));
    let protocol = if is_udp { IpProtocol::Udp } else { IpProtocol::Tcp };
    Some(IpSource { ip, protocol })
}

/// The /24 or IPv6 /48 of an address.
fn subnet_of(address: IpSource) -> IpSource {
    IpSource { ip: prefix(address.ip, 24, 48), ..address }
}

impl NetworkBehaviour for IpGuard {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = std::convert::Infallible;

    fn handle_pending_inbound_connection(
        &mut self,
        connection: ConnectionId,
        _local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        // Taken before any return, so that the handle is never left for another connection.
        let abort_handle = self.latest_upgrade.take();
        let Some(address) = source_of(remote) else {
            return Ok(());
        };
        // Exemptions are for single addresses, not for their /64.
        let is_exempt = ip_address(remote).is_some_and(|ip| self.exempt.contains(&ip));
        if !is_exempt {
            self.check_limits(address).map_err(ConnectionDenied::new)?;
        }
        self.ensure_capacity_for(address, is_exempt);
        self.last_sequence += 1;
        let inbound = InboundConnection {
            address,
            subnet: subnet_of(address),
            stage: ConnectionStage::Pending(abort_handle),
            is_exempt,
            is_protected: self.protected.contains(&address.ip),
            sequence: self.last_sequence,
        };
        self.connections.insert(connection, inbound);
        Ok(())
    }

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        _peer: PeerId,
        _local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        // Other handshakes may have completed since this one started.
        if let Some(inbound) = self.connections.get(&connection)
            && !inbound.is_exempt
            && !self.protected.contains(&inbound.address.ip)
        {
            self.check_established(inbound.address).map_err(ConnectionDenied::new)?;
        }
        match self.connections.get_mut(&connection) {
            Some(inbound) => inbound.stage = ConnectionStage::Established,
            // The connection was evicted just as its handshake completed. Refuse it, because it is
            // no longer in `connections` and would escape the limits.
            None if source_of(remote).is_some() => {
                return Err(ConnectionDenied::new(IpRefused::Evicted));
            }
            None => {}
        }
        Ok(dummy::ConnectionHandler)
    }

    fn handle_established_outbound_connection(
        &mut self,
        _connection: ConnectionId,
        _peer: PeerId,
        _address: &Multiaddr,
        _role: Endpoint,
        _port: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(dummy::ConnectionHandler)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionClosed(closed) => self.connections.remove(&closed.connection_id),
            FromSwarm::ListenFailure(failed) => self.connections.remove(&failed.connection_id),
            _ => None,
        };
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
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    //! Tests of `IpGuard`, which limits inbound connections for each IP address and subnet. They call
    //! the swarm's hooks directly, without sockets, and use the default `IpGuardLimits`.

    use std::time::Duration;

    use super::*;

    /// Limit on the pending handshakes of all addresses together.
    const PENDING_MAX: usize = 32;

    /// Starts the handshake of inbound connection `id` from the address `from`.
    fn start_handshake(guard: &mut IpGuard, id: usize, from: &str) -> Result<(), IpRefused> {
        let local = "/ip4/127.0.0.1/tcp/1".parse().unwrap();
        let connection = ConnectionId::new_unchecked(id);
        guard
            .handle_pending_inbound_connection(connection, &local, &from.parse().unwrap())
            .map_err(|denied| denied.downcast::<IpRefused>().unwrap())
    }

    /// Completes the handshake of inbound connection `id`.
    fn complete_handshake(guard: &mut IpGuard, id: usize, from: &str) -> Result<(), IpRefused> {
        let local = "/ip4/127.0.0.1/tcp/1".parse().unwrap();
        let remote = from.parse().unwrap();
        let connection = ConnectionId::new_unchecked(id);
        guard
            .handle_established_inbound_connection(connection, PeerId::random(), &local, &remote)
            .map(|_| ())
            .map_err(|denied| denied.downcast::<IpRefused>().unwrap())
    }

    /// Starts and completes the handshake of inbound connection `id`.
    fn connect(guard: &mut IpGuard, id: usize, from: &str) -> Result<(), IpRefused> {
        start_handshake(guard, id, from)?;
        assert_eq!(complete_handshake(guard, id, from), Ok(()));
        Ok(())
    }

    fn guard(clock: &Clock) -> IpGuard {
        guard_with_exempt(HashSet::new(), clock)
    }

    fn guard_with_exempt(exempt: HashSet<IpAddr>, clock: &Clock) -> IpGuard {
        IpGuard::new(
            IpGuardLimits::default(),
            u32::try_from(PENDING_MAX).unwrap(),
            exempt,
            LatestUpgrade::default(),
            clock,
        )
    }

    fn is_pending(guard: &IpGuard, id: usize) -> bool {
        let connection = ConnectionId::new_unchecked(id);
        guard.pending(|_| true).any(|(found, _)| *found == connection)
    }

    #[test]
    fn third_pending_handshake_of_an_address_evicts_the_first_of_the_same_protocol() {
        let mut guard = guard(&Clock::manual());
        let tcp = "/ip4/10.0.0.1/tcp/5";
        assert_eq!(start_handshake(&mut guard, 1, "/ip4/10.0.0.1/udp/5/quic-v1"), Ok(()));
        for id in 2..5 {
            assert_eq!(start_handshake(&mut guard, id, tcp), Ok(()));
        }
        let pending = [1, 2, 3, 4].map(|id| is_pending(&guard, id));
        assert_eq!(pending, [true, false, true, true]);
        assert_eq!(guard.take_evicted(), 1);
    }

    /// Goal: a connection that was aborted after its handshake, but before the swarm reported it, is
    /// refused.
    #[test]
    fn an_aborted_connection_is_refused() {
        let mut guard = guard(&Clock::manual());
        let local = "/ip4/127.0.0.1/tcp/1".parse().unwrap();
        let remote = "/ip4/10.0.0.1/tcp/5";
        for id in 1..4 {
            assert_eq!(start_handshake(&mut guard, id, remote), Ok(()));
        }
        let remote = remote.parse().unwrap();
        let connected = [1, 2, 3].map(|id| {
            let connection = ConnectionId::new_unchecked(id);
            let peer = PeerId::random();
            guard.handle_established_inbound_connection(connection, peer, &local, &remote).is_ok()
        });
        assert_eq!(connected, [false, true, true]);
    }

    /// Goal: while handshakes from a thousand addresses stall, those of the eight protected addresses
    /// (validators and static peers) are accepted and never evicted. The other addresses share the
    /// remaining 24 places, so each of their handshakes is evicted only after 24 newer ones.
    #[test]
    fn stalled_handshakes_do_not_block_new_connections() {
        let mut guard = guard(&Clock::manual());
        let protected = |id: u8| format!("/ip4/10.9.0.{id}/tcp/5");
        guard.set_protected((0..8).map(|id| IpAddr::from([10, 9, 0, id])).collect());
        for id in 0..8u8 {
            assert_eq!(start_handshake(&mut guard, id.into(), &protected(id)), Ok(()));
        }
        let stalled = |id: usize| format!("/ip4/10.{}.{}.1/tcp/5", 10 + id / 250, id % 250);
        for id in 100..1_100 {
            assert_eq!(start_handshake(&mut guard, id, &stalled(id)), Ok(()));
            assert!(guard.pending(|_| true).count() <= PENDING_MAX);
            assert!(id < 124 || is_pending(&guard, id - 23) && !is_pending(&guard, id - 24));
        }
        assert!((0..8).all(|id| is_pending(&guard, id)));
        assert_eq!(start_handshake(&mut guard, 9, &protected(0)), Ok(()));
    }

    /// The only handshake of one address survives 60 newer ones from 16 other addresses.
    #[test]
    fn addresses_with_the_most_pending_handshakes_are_evicted_first() {
        let mut guard = guard(&Clock::manual());
        assert_eq!(start_handshake(&mut guard, 0, "/ip4/10.0.0.1/tcp/5"), Ok(()));
        for id in 1..=60 {
            let from = format!("/ip4/10.1.{}.1/tcp/5", id % 16);
            assert_eq!(start_handshake(&mut guard, id, &from), Ok(()));
        }
        assert!(is_pending(&guard, 0));
    }

    #[test]
    fn an_address_may_have_four_connections_and_a_subnet_eight() {
        let mut guard = guard(&Clock::manual());
        for id in 0..4 {
            assert_eq!(connect(&mut guard, id, "/ip4/10.0.0.1/tcp/5"), Ok(()));
        }
        let fifth = connect(&mut guard, 4, "/ip4/10.0.0.1/tcp/5");
        assert_eq!(fifth, Err(IpRefused::Established));
        for id in 5..9 {
            assert_eq!(connect(&mut guard, id, "/ip4/10.0.0.2/tcp/5"), Ok(()));
        }
        let ninth = connect(&mut guard, 9, "/ip4/10.0.0.3/tcp/5");
        assert_eq!(ninth, Err(IpRefused::SubnetEstablished));
        assert_eq!(connect(&mut guard, 10, "/ip4/10.0.1.1/tcp/5"), Ok(()));
    }

    /// Goal: of two handshakes that compete for the last connection of an address, only the first to
    /// complete gets it, unless the address is exempt or protected.
    #[test]
    fn concurrent_handshakes_do_not_exceed_the_limit_of_an_address() {
        let exempt = HashSet::from([IpAddr::from([127, 0, 0, 1])]);
        for (from, expected) in [
            ("/ip4/10.0.0.1/tcp/5", Err(IpRefused::Established)),
            ("/ip4/127.0.0.1/tcp/5", Ok(())),
            ("/ip4/10.9.0.1/tcp/5", Ok(())),
        ] {
            let mut guard = guard_with_exempt(exempt.clone(), &Clock::manual());
            guard.set_protected(HashSet::from([IpAddr::from([10, 9, 0, 1])]));
            for id in 0..3 {
                assert_eq!(connect(&mut guard, id, from), Ok(()));
            }
            for id in 3..5 {
                assert_eq!(start_handshake(&mut guard, id, from), Ok(()));
            }
            assert_eq!(complete_handshake(&mut guard, 3, from), Ok(()));
            assert_eq!(complete_handshake(&mut guard, 4, from), expected, "{from}");
        }
    }

    /// Goal: of eleven concurrent handshakes from one subnet, the ninth to complete is refused. Those
    /// of an exempt and a protected address are accepted although the subnet is full.
    #[test]
    fn concurrent_handshakes_do_not_exceed_the_limit_of_a_subnet() {
        let exempt = HashSet::from([IpAddr::from([10, 0, 0, 10])]);
        let mut guard = guard_with_exempt(exempt, &Clock::manual());
        guard.set_protected(HashSet::from([IpAddr::from([10, 0, 0, 11])]));
        let from = |id: usize| format!("/ip4/10.0.0.{id}/tcp/5");
        for id in 1..=11 {
            assert_eq!(start_handshake(&mut guard, id, &from(id)), Ok(()));
        }
        for id in 1..=8 {
            assert_eq!(complete_handshake(&mut guard, id, &from(id)), Ok(()));
        }
        let completed = [9, 10, 11].map(|id| complete_handshake(&mut guard, id, &from(id)));
        assert_eq!(completed, [Err(IpRefused::SubnetEstablished), Ok(()), Ok(())]);
    }

    #[test]
    fn an_address_may_start_ten_handshakes_and_then_one_every_two_seconds() {
        let clock = Clock::manual();
        let mut guard = guard(&clock);
        let mut accepted = 0;
        for id in 0..30 {
            if connect(&mut guard, id, "/ip4/10.0.0.1/tcp/5").is_ok() {
                accepted += 1;
                // Forget the connection, so that only the rate limit applies.
                guard.connections.clear();
            }
        }
        assert_eq!(accepted, 10);
        clock.advance(Duration::from_secs(2));
        assert_eq!(start_handshake(&mut guard, 40, "/ip4/10.0.0.1/tcp/5"), Ok(()));
        assert_eq!(start_handshake(&mut guard, 41, "/ip4/10.0.0.1/tcp/5"), Err(IpRefused::Rate));
    }

    #[test]
    fn ipv6_addresses_are_counted_by_their_64_bit_prefix() {
        let mut guard = guard(&Clock::manual());
        for id in 0..4 {
            let from = format!("/ip6/2001:db8::{id}/tcp/5");
            assert_eq!(connect(&mut guard, id, &from), Ok(()));
        }
        let fifth = connect(&mut guard, 5, "/ip6/2001:db8::ffff/tcp/5");
        assert_eq!(fifth, Err(IpRefused::Established));
    }

    #[test]
    fn exempt_addresses_are_unlimited_and_banned_ones_are_refused() {
        let exempt = HashSet::from([IpAddr::from([127, 0, 0, 1])]);
        let mut guard = guard_with_exempt(exempt, &Clock::manual());
        for id in 0..50 {
            assert_eq!(connect(&mut guard, id, "/ip4/127.0.0.1/tcp/5"), Ok(()));
        }
        guard.set_banned(HashSet::from([IpAddr::from([10, 0, 0, 9])]));
        assert_eq!(start_handshake(&mut guard, 60, "/ip4/10.0.0.9/tcp/5"), Err(IpRefused::Banned));
    }

    #[test]
    fn ipv6_addresses_can_be_exempt_and_are_banned_by_prefix() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let exempt = HashSet::from([ip("::1")]);
        let mut guard = guard_with_exempt(exempt, &Clock::manual());
        for id in 0..50 {
            assert_eq!(connect(&mut guard, id, "/ip6/::1/tcp/5"), Ok(()));
        }
        guard.set_banned(HashSet::from([host_prefix(ip("2001:db8::bad:cafe"))]));
        for from in ["2001:db8::bad:cafe", "2001:db8::5"] {
            let started = start_handshake(&mut guard, 60, &format!("/ip6/{from}/tcp/5"));
            assert_eq!(started, Err(IpRefused::Banned), "{from}");
        }
        assert_eq!(start_handshake(&mut guard, 61, "/ip6/2001:db8:0:1::5/tcp/5"), Ok(()));
    }
}
