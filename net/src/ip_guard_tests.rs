//! Tests of `IpGuard`, which limits inbound connections for each IP address and subnet. They call
//! the swarm's hooks directly, without sockets, and use the default `IpGuardLimits`.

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
    let (local, remote) = ("/ip4/127.0.0.1/tcp/1".parse().unwrap(), from.parse().unwrap());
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
    let (local, remote) = ("/ip4/127.0.0.1/tcp/1".parse().unwrap(), "/ip4/10.0.0.1/tcp/5");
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
