//! Goal: validators stay connected when they are tricked into dialling each other. Method: peers
//! announce the address of one validator to another as their own, and leave. Whoever dials them there
//! opens a second connection to that validator, and drops it on seeing the wrong identity.

use std::time::Duration;

use palisade_fixtures::cluster::NAMES;
use palisade_net::{NetConfig, Role};
use palisade_net_fixtures::support::{TestPeer, TestTransport, unstaked};

use super::founded_chain::{FoundedChain, ticks};

/// In a phase, each validator is given the address of each other one twice.
const VISIT_INTERVAL: Duration = Duration::from_secs(4);

/// Gives one false record to each validator.
fn visit(chain: &FoundedChain, round: u8) {
    let peers = [0, 1, 2, 3].map(|host: u8| {
        let victim = (host + 1 + round % 3) % 4;
        start_peer(chain, 100 + 4 * round + host, [host, victim].map(|it| NAMES[usize::from(it)]))
    });
    for peer in peers {
        // A request for records carries that of its sender, which may not have one at its first request.
        let answered = [("protocol", "peers"), ("outcome", "ok")];
        peer.wait_metric("p2p_requests_total", &answered, |count| count >= 2.0);
        peer.stop();
    }
}

/// Connects a new identity, from a new network, to `host`. It announces the address of `victim`.
fn start_peer(chain: &FoundedChain, seed: u8, [host, victim]: [&str; 2]) -> TestPeer {
    let address = |node| chain.cluster.endpoint(node).p2p.parse().unwrap();
    let config = NetConfig {
        role: Role::Full,
        listen: vec![format!("/ip4/127.{seed}.0.1/udp/0/quic-v1").parse().unwrap()],
        static_peers: vec![address(host)],
        announce: Some(vec![address(victim)]),
        ..unstaked(seed, TestTransport::Quic)
    };
    chain.beside(host, || TestPeer::start(config))
}

#[test]
#[ignore = "long: compares block rates; needs root"]
fn long_false_addresses_disconnect_no_validator() {
    let chain = FoundedChain::start(&[]);
    let false_dials =
        || chain.metric(&NAMES, "p2p_handshake_failures_total", &[("reason", "wrong_peer")]);
    let usual = chain.measure("before", || ());
    let attacked = chain.measure("false addresses", || {
        ticks(VISIT_INTERVAL).for_each(|round| visit(&chain, round));
    });
    let during = false_dials();
    let afterwards = chain.measure("after the attacker has left", || ());
    println!("{during} dials of false addresses, and {} afterwards", false_dials() - during);
    attacked.assert_unharmed(&usual);
    afterwards.assert_unharmed(&usual);
    assert!(during >= 12.0, "the validators have not followed the records");
}
