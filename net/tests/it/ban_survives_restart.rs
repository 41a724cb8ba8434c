//! Goal: a ban still holds after a restart of the node, until it is lifted.

use palisade_net_fixtures::support::{TestPeer, TestTransport, config, poll, unstaked};

#[test]
fn banned_peer_is_refused_after_a_restart() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let guest = TestPeer::join(unstaked(50, TestTransport::Quic), &host);
    host.wait_for_peers(1);
    host.handle.ban(guest.handle.peer_id()).unwrap();
    host.wait("the peer is banned and disconnected", |view| {
        view.peers.is_empty() && view.bans.len() == 1
    });
    poll("the ban is stored", || host.world.bans.lock().len() == 1);

    // Restart the host with the storage of its first run.
    let host = TestPeer::start_in(config(1, TestTransport::Quic), host.stop());
    host.wait("the ban is loaded", |view| view.bans.len() == 1);
    guest.handle.dial(host.address()).unwrap();
    host.wait_metric("p2p_connections_refused_total", &[("reason", "banned")], |n| n >= 1.0);
    assert!(host.handle.view().peers.is_empty());

    host.handle.unban(guest.handle.peer_id()).unwrap();
    host.wait("the ban is lifted", |view| view.bans.is_empty());
    guest.handle.dial(host.address()).unwrap();
    host.wait_for_peers(1);
}
