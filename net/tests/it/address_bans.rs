//! Goal: a node bans an IP address when three peers at that address are banned. The ban survives a
//! restart, and ends when the bans of the peers are lifted.

use std::collections::HashSet;
use std::sync::Arc;

use palisade_net_fixtures::support::{TestPeer, TestTransport, config, poll, unstaked};
use palisade_net_fixtures::world::FakeBackend;

/// Starts a node that exempts no address from bans.
fn start_host(world: Arc<FakeBackend>) -> TestPeer {
    let mut host = config(1, TestTransport::Quic);
    host.ip_exempt = HashSet::new();
    TestPeer::start_in(host, world)
}

/// Dials `host` from `newcomer`, which is not banned itself, and waits until `host` refuses its IP
/// address.
fn assert_refused(host: &TestPeer, newcomer: &TestPeer) {
    newcomer.handle.dial(host.address()).unwrap();
    host.wait_metric("p2p_connections_refused_total", &[("reason", "ip_guard")], |n| n >= 1.0);
}

#[test]
fn an_address_is_open_again_once_its_bans_are_lifted() {
    let host = start_host(Arc::new(FakeBackend::default()));
    let peers_to_ban: Vec<TestPeer> =
        (50..53).map(|seed| TestPeer::join(unstaked(seed, TestTransport::Quic), &host)).collect();
    host.wait_for_peers(3);
    for peer in &peers_to_ban {
        host.handle.ban(peer.handle.peer_id()).unwrap();
    }
    host.wait("the peers are banned and disconnected", |view| {
        view.peers.is_empty() && view.bans.len() == 3
    });
    let newcomer = TestPeer::start(unstaked(60, TestTransport::Quic));
    assert_refused(&host, &newcomer);

    poll("the bans are stored", || host.world.bans.lock().len() == 3);
    let host = start_host(host.stop());
    assert_refused(&host, &newcomer);

    for peer in &peers_to_ban {
        host.handle.unban(peer.handle.peer_id()).unwrap();
    }
    host.wait("the bans are lifted", |view| view.bans.is_empty());
    newcomer.handle.dial(host.address()).unwrap();
    let newcomer = newcomer.handle.peer_id();
    host.wait("the newcomer is connected", |view| {
        view.peers.iter().any(|row| row.peer == newcomer)
    });
}
