//! Goal: a node reconnects to a validator if gossip has stopped on a connection that is still open.
//! Method: two validators connect to a host node. One publishes votes and the other publishes
//! nothing, which looks like a dead gossip stream to the host.

use std::time::Duration;

use palisade_net_fixtures::support::{TestPeer, TestTransport, config, poll, vote};

#[test]
fn silent_validator_is_redialled_while_others_publish() {
    let mut host = config(1, TestTransport::Quic);
    host.silence_window = Duration::from_millis(300);
    let host = TestPeer::start(host);
    let validators: Vec<TestPeer> =
        [2, 3].map(|seed| TestPeer::join(config(seed, TestTransport::Quic), &host)).into();
    host.wait("two validators", |view| {
        view.peers.iter().filter(|row| row.validator.is_some()).count() == 2
    });
    let redials_before = host.metric("p2p_validator_disconnects_total", &[("reason", "silent")]);
    let mut height = 0;
    poll("a redial", || {
        height += 1;
        validators[0].broadcast_vote(&vote(2, height, 0, b"block"));
        host.metric("p2p_validator_disconnects_total", &[("reason", "silent")]) > redials_before
    });
    host.wait("both validators are connected again", |view| view.peers.len() == 2);
}
