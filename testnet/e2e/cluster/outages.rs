//! Goal: what is needed during an outage works then. Method: pause nodes of a testnet with SIGSTOP.

use palisade_fixtures::cli::{arg, list, parse, text};
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_fixtures::paths::example;
use palisade_testnet::files::Endpoints;
use palisade_testnet::supervisor::GatewayReport;

use crate::development::classify_digit;

#[test]
fn a_gateway_pays_once_for_each_call_when_its_node_freezes() {
    let net = Cluster::planned("frozen");
    let endpoints: Endpoints = parse(&net.testnet("up", &["--detach"]));
    let bob = &endpoints.nodes[1].api;
    let model = example("digits/digits.onnx");
    net.cli.json(&["model", "import", arg(&model)]);
    let gateway: GatewayReport = parse(&net.testnet("status", &[])["gateway"]);
    classify_digit(&gateway, "digits");
    let jobs = || list(&net.try_ask_at(bob, &["job", "list"]).document["jobs"]).len();
    net.testnet("fault", &["pause", "alice"]);
    classify_digit(&gateway, "digits");
    classify_digit(&gateway, "digits");
    net.wait_until("bob has all jobs", || jobs() >= 3);
    assert_eq!(jobs(), 3);
}

#[test]
fn a_member_invites_while_the_chain_has_stopped() {
    let net = Cluster::members_only("stopped", "");
    net.wait_until("a block", || net.height("alice") > 1);
    for name in &NAMES[1..] {
        net.testnet("fault", &["kill", name]);
    }
    net.wait_until("alice is not ready", || {
        net.try_ask("alice", &["status", "--probe", "ready"]).code != 0
    });
    let home = net.file("nodes/alice");
    let invited = net.cli.json(&["--home", arg(&home), "member", "invite"]);
    assert!(text(&invited["invitation"]).contains(&net.endpoints().chain_id));
}
