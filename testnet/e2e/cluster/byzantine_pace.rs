//! Goal: a validator that sends expensive proposals, responds slowly or claims false heights cannot
//! change the block interval or keep a restarted node from catching up, and no honest validator is
//! penalized. Method: switch a node to a byzantine profile while another one is down for some
//! heights.

use palisade_fixtures::cluster::Cluster;
use palisade_fixtures::metrics::metric;
use palisade_protocol::limits::BLOCK_BYTES_MAX;

const FAULTY: &str = "dave";
const RESTARTED: &str = "carol";
const HONEST: [&str; 3] = ["alice", "bob", RESTARTED];
/// Heights that the restarted node has missed: more than one sync response contains.
const MISSED_HEIGHTS: u64 = 70;

/// Enables a byzantine profile on one node and kills another node. Restarts it after
/// `MISSED_HEIGHTS` blocks and checks that it catches up. Returns the testnet, and the first and
/// last height of the downtime.
fn restart_node_during(profile: &'static str) -> (Cluster, u64, u64) {
    let net = Cluster::up(profile);
    net.wait("height >= 3 && agree");
    net.testnet("fault", &["byzantine", FAULTY, "--profile", profile]);
    let first = net.height("alice") + 1;
    net.testnet("fault", &["kill", RESTARTED]);
    net.wait(&format!("height(alice) >= {}", first + MISSED_HEIGHTS));
    net.testnet("fault", &["resume", RESTARTED]);
    let last = net.height("alice");
    // The node has fetched all missed blocks and caught up with the others.
    let target = last + 20;
    net.wait(&format!("height({RESTARTED}) >= {target} && synced({RESTARTED})"));
    net.assert_no_peer_incidents(&HONEST);
    net.assert_no_penalties(&HONEST);
    (net, first, last)
}

/// The faulty validator proposes full blocks for future rounds. A node must not fetch such a block
/// before its round begins.
#[test]
#[ignore = "long: 90 blocks, most of them with a validator down"]
fn long_blocks_for_future_rounds_are_not_fetched() {
    let (net, first, last) = restart_node_during("heavy-proposals");
    let alice_metric = |name, labels: &_| metric(&net.endpoint("alice").metrics, name, labels);
    let received = alice_metric("p2p_bytes_total", &[("direction", "in")]);
    let rounds = alice_metric("consensus_rounds_failed_total", &[]) + 1.0;
    let heights = (last - first) as f64;
    // Allow half a full block for each height, and a full block for each failed round.
    let bytes_max = (heights / 2.0 + rounds) * BLOCK_BYTES_MAX as f64;
    assert!(received < bytes_max, "{received} bytes in {heights} heights, {rounds} rounds");
}

/// The faulty validator answers each sync request late and with only one block.
#[test]
#[ignore = "long: 90 blocks, most of them with a validator down"]
fn long_node_catches_up_despite_a_slow_sync_peer() {
    restart_node_during("slow-sync");
}

/// The faulty validator publishes early and forged commit certificates, so that other nodes seem to
/// lag behind and skip the block interval. Blocks must not come faster than that interval.
#[test]
#[ignore = "long: 90 blocks, most of them with a validator down"]
fn long_early_certificates_do_not_shorten_the_block_interval() {
    let (net, first, last) = restart_node_during("hurried-pace");
    let interval = net.genesis().params.block_interval_ms.0;
    let time_ms = |height| net.block("alice", height).time_ms.0;
    let elapsed_ms = time_ms(last) - time_ms(first);
    // Allow 10 %, because a failed round shifts the time of the first or last header.
    let min_ms = (last - first) * interval * 9 / 10;
    assert!(elapsed_ms >= min_ms, "{elapsed_ms} ms for {} heights", last - first);
}
