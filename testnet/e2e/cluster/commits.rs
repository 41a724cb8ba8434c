//! Goal: `up --detach` returns when the testnet commits blocks and its nodes agree, and a stopped
//! testnet can be resumed. Method: read blocks from every node at the printed endpoints.

use std::collections::BTreeSet;
use std::time::Duration;

use palisade_api::blocks::Block;
use palisade_fixtures::benchmark::assert_meets_target;
use palisade_fixtures::cli::{list, number, parse, text};
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_testnet::files::Endpoints;

/// Maximum time until the first block, on two cores. Debug builds are several times slower.
const FIRST_COMMIT_MAX: Duration = Duration::from_secs(5);

#[test]
fn four_validators_commit_the_same_blocks() {
    let net = Cluster::up("commits");
    let file = std::fs::read(net.file("endpoints.json")).unwrap();
    let endpoints: serde_json::Value = serde_json::from_slice(&file).unwrap();
    assert_eq!(endpoints["schema"], "palisade.endpoints/1");
    assert_eq!(endpoints["name"], "commits");
    let nodes = list(&endpoints["nodes"]);
    let distinct = |key: &str| nodes.iter().map(|node| text(&node[key])).collect::<BTreeSet<_>>();
    for key in ["api", "metrics", "p2p", "validator", "peer_id"] {
        assert_eq!(distinct(key).len(), 4, "{key}: {endpoints}");
    }
    assert_eq!(distinct("name"), BTreeSet::from(NAMES));
    assert_eq!(parse::<Endpoints>(&endpoints), *net.endpoints());

    net.wait("height >= 3 && agree && all(signing, validators)");
    for height in 1..=3_u64 {
        let blocks = NAMES.map(|node| net.block(node, height));
        for block in &blocks {
            assert_eq!(block.height.0, height);
            assert_eq!(block.id, blocks[0].id, "height {height}");
            assert_eq!(block.state_root, blocks[0].state_root, "height {height}");
        }
        if height > 1 {
            let parent = net.block("bob", height - 1);
            assert_eq!(
                blocks[0].parent.to_string(),
                parent.id.to_string(),
                "height {height} has another parent"
            );
        }
    }
    net.assert_holds(&["supply_conserved", "none(slashed, validators)", "all(synced, validators)"]);
}

#[test]
fn transfer_is_exact_on_every_node() {
    let net = Cluster::up("transfer");
    let sender_before = net.balance("alice", "client-0");
    let receiver_before = net.balance("alice", "client-1");
    let burned = net.compartments("alice").burned.0;
    let receiver = net.account("client-1");
    let address = &receiver.address;
    let sent = net.ask("bob", &["account", "transfer", address, "1.5PAL"]);
    let fee = number(&sent["fee"]);
    let height = number(&sent["height"]);
    assert_eq!(sent["result"]["applied"], true, "{sent}");
    net.wait(&format!("height >= {height}"));
    for node in NAMES {
        assert_eq!(net.balance(node, "client-0"), sender_before - 1_500_000 - fee, "{node}");
        assert_eq!(net.balance(node, "client-1"), receiver_before + 1_500_000, "{node}");
        let shown = net.ask(node, &["chain", "show", text(&sent["tx"])]);
        assert_eq!(shown["status"], "included", "{node}");
        assert_eq!(number(&shown["height"]), height, "{node}");
        // Half of each transaction fee is burned.
        assert_eq!(net.compartments(node).burned.0, burned + fee / 2, "{node}");
    }
    net.assert_holds(&["supply_conserved", "agree"]);
}

#[test]
fn stopped_testnet_resumes() {
    let mut net = Cluster::start("resume", &["--monitoring"]);
    net.wait("height >= 3");
    let block = net.block("carol", 2);
    let last_height = net.height("carol");
    assert_eq!(net.testnet("down", &[])["was_up"], true);
    assert_eq!(net.testnet("down", &[])["was_up"], false, "down is idempotent");

    let chain = net.endpoints().chain_id.clone();
    net.start_again(&[]);
    assert_eq!(net.endpoints().chain_id, chain);
    // Most ports change on a restart, so the file from which Prometheus reads them must be updated.
    let targets = std::fs::read_to_string(net.file("monitoring/targets.json")).unwrap();
    for node in &net.endpoints().nodes {
        let address = node.metrics.split('/').nth(2).unwrap();
        assert!(targets.contains(&format!("\"{address}\"")), "{targets}");
    }
    net.wait(&format!("height > {last_height} && agree"));
    for node in NAMES {
        let resumed_block = net.block(node, 2);
        // Nodes can store different commit certificates for a block, so compare only these fields.
        let fields = |of: &Block| (of.id, of.parent, of.state_root, of.txs.clone(), of.time_ms);
        assert_eq!(fields(&resumed_block), fields(&block), "{node}");
    }
    net.assert_holds(&["none(slashed, validators)", "supply_conserved"]);
}

#[test]
#[ignore = "speed: the first block within 5 s"]
fn speed_a_new_testnet_commits_soon() {
    let net = Cluster::start("first-commit", &["--monitoring"]);
    assert_meets_target("time to the first block", net.started_in, FIRST_COMMIT_MAX);
}
