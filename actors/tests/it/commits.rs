//! Goal: nodes commit the same blocks, with and without transactions, and export metrics about
//! them.

use palisade_protocol::digest::Address;
use palisade_protocol::units::Amount;

use crate::cluster::{InProcessCluster, transfer, wallet};

#[test]
fn four_nodes_commit_and_a_transfer_reaches_all() {
    let cluster = InProcessCluster::start(4);
    cluster.wait_height(3);
    cluster.assert_agreement();
    let to = Address([7; 20]);
    cluster.submit(1, &wallet(1), transfer(to, Amount::pal(5)));
    cluster.wait_balance(0..4, to, Amount::pal(5));
    cluster.assert_agreement();
}

/// Goal: metrics that dashboards and alerts rely on keep their names.
#[test]
fn a_running_node_exports_its_metrics() {
    let cluster = InProcessCluster::start(1);
    cluster.wait_height(2);
    let names: Vec<String> = cluster.nodes[0]
        .as_ref()
        .map(|node| node.registry.gather())
        .unwrap_or_default()
        .iter()
        .map(|family| family.name().to_owned())
        .collect();
    for name in [
        "palisade_consensus_height",
        "palisade_actor_mailbox_depth",
        "palisade_slashing_slashes_total",
        "palisade_jobs_finished_total",
        "palisade_escrow_flow_upal_total",
        "palisade_sandbox_slots",
        "palisade_storage_flush_seconds",
        "palisade_validator_state",
        "palisade_audit_records_total",
    ] {
        assert!(names.iter().any(|found| found == name), "{name} is missing from {names:?}");
    }
}
