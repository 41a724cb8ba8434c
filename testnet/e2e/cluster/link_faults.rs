//! Goal: validators survive partitions and slow links without a fork. Method: run each node in its
//! own network namespace, cut or delay the links, and compare heights.

use std::time::Duration;

use palisade_clock::Stopwatch;
use palisade_fixtures::benchmark::assert_meets_target;
use palisade_fixtures::cli::number;
use palisade_fixtures::cluster::{Cluster, NAMES};

/// Time within which a healed testnet must commit blocks again.
const RECOVERY_TIME: Duration = Duration::from_secs(10);

/// Starts a testnet that supports link faults.
fn start_in_namespaces(name: &'static str, block_time: &str) -> Cluster {
    let mut net = Cluster::planned(name);
    net.start_again(&["--netns", "--block-time", block_time]);
    net.wait("height >= 3 && agree");
    net
}

fn height(net: &Cluster) -> u64 {
    number(&net.testnet("status", &[])["height"])
}

/// Two of four equal validators are no quorum.
#[test]
#[ignore = "needs root"]
fn a_split_network_halts_and_recovers() {
    split_and_heal();
}

#[test]
#[ignore = "speed: new blocks within 10 s; needs root"]
fn speed_a_healed_network_recovers_soon() {
    let took = split_and_heal();
    assert_meets_target("recovery after a partition", took, RECOVERY_TIME);
}

/// Returns the time from the end of the partition to new blocks.
fn split_and_heal() -> Duration {
    let net = start_in_namespaces("split", "500ms");
    net.testnet("fault", &["partition", "alice", "bob"]);
    // A node can be one block ahead, and have received the votes for the next one.
    let last = height(&net) + 2;
    let advances = format!("height(alice) > {last} || height(carol) > {last}");
    net.try_testnet("wait", &[&advances, "--timeout", "5s"]).assert_error(4, "testnet.timeout");
    net.testnet("fault", &["heal"]);
    let healed = Stopwatch::start();
    net.wait(&format!("height > {last}"));
    let took = healed.elapsed();
    net.wait("agree && none(slashed, validators)");
    took
}

#[test]
#[ignore = "needs root"]
fn a_disconnected_validator_catches_up() {
    let net = start_in_namespaces("cut-off", "500ms");
    net.testnet("fault", &["disconnect", "dave"]);
    let last = height(&net) + 2;
    net.wait(&format!("height(alice) > {}", last + 5));
    net.assert_holds(&[&format!("height(dave) <= {last}")]);
    net.testnet("fault", &["heal", "dave"]);
    net.wait(&format!("height(dave) > {} && agree && none(slashed, validators)", last + 5));
}

#[test]
#[ignore = "needs root"]
fn slow_links_slow_the_chain_but_do_not_stop_it() {
    let net = start_in_namespaces("slow", "100ms");
    let delay = Duration::from_millis(200);
    net.testnet("fault", &[&["delay", "--by", "200ms"], &NAMES[..]].concat());
    let clock = Stopwatch::start();
    let first = height(&net);
    net.wait(&format!("height >= {} && agree", first + 10));
    // Each block needs three message delays: proposal, prevotes and precommits. Only six of the ten
    // blocks are counted, as the first ones may have been in progress before the delay was set.
    let took = clock.elapsed();
    assert!(took >= delay * 3 * 6, "{took:?} for ten blocks");
}
