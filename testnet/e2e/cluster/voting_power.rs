//! Goal: nobody stops the chain, or bonds stake that earns nothing, without being told first. Method:
//! try both with the command line, which asks a node for a preview.

use palisade_api::validators::ValidatorState;
use palisade_fixtures::cli::text;
use palisade_fixtures::cluster::Cluster;
use palisade_fixtures::command::assert_contains;
use palisade_fixtures::metrics::metric;
use palisade_protocol::units::Amount;

use crate::extra_node::ExtraNode;
use crate::joining::MAKE_HOMES;
use crate::member_commands::{at, succeeds};

/// A full set, in which bob has 40 % of the power.
fn two_validators(name: &'static str) -> Cluster {
    let manifest = r#"
        chain_name = "palisade-local-1"
        genesis.block_time = "300ms"
        genesis.validators_max = 2
        genesis.fund.operator-alice = "600 PAL"
        node.alice.stake = "300 PAL"
        node.bob.stake = "200 PAL"
    "#;
    let net = Cluster::of_manifest(name, manifest);
    net.wait("height >= 2 && agree");
    net
}

fn wait_for_power(net: &Cluster, name: &str, pal: u64) {
    net.wait_until("the new power", || net.validators("alice")[name].power == Amount::pal(pal));
    net.wait(&format!("height >= {}", net.height("alice") + 2));
}

#[test]
fn an_operator_cannot_stop_the_chain_unwarned() {
    let net = two_validators("unbonding");
    let bonded = succeeds(at(&net, "alice", &["validator", "bond", "500PAL"]));
    assert_contains(&bonded.stderr, "warning: alice would hold 80 % of the power");
    wait_for_power(&net, "alice", 800);
    let share = || metric(&net.endpoint("bob").metrics, "staking_largest_power_ratio", &[]);
    net.wait_until("the metric of the alert", || (share() - 0.8).abs() < 1e-9);

    net.testnet("fault", &["kill", "bob"]);
    // Exactly two thirds are too little.
    let refused = at(&net, "alice", &["validator", "unbond", "400PAL"]);
    assert_contains(&refused.assert_error(5, "quorum.at_risk"), "not voting: bob");
    succeeds(at(&net, "alice", &["validator", "unbond", "399PAL"]));
    succeeds(at(&net, "alice", &["validator", "unbond", "101PAL", "--force"]));
    assert_eq!(net.validators("alice")["alice"].power, Amount::pal(300));
}

#[test]
fn a_validator_outside_a_full_set_is_waiting_and_its_operator_is_told() {
    let net = two_validators("waiting");
    let _node = ExtraNode::start(&net, MAKE_HOMES);
    let operator = |args: &[&str]| {
        net.cli.run(&[&["--home", "desk", "--password-file", "password"], args].concat())
    };
    let key = operator(&["keys", "list"]).document["keys"][0].take();
    let address = text(&key["address"]);
    net.ask("alice", &["account", "transfer", address, "300PAL"]);
    let is_paid = || operator(&["account", "show", address]).document["balance"] == "300000000";
    net.wait_until("the new node knows of the transfer", is_paid);
    let joined = operator(&["join", "--self-bond", "100PAL", "--yes"]);
    assert_contains(&joined.stderr, "warning: eve would be waiting");
    let eve = || net.validators("alice").remove("eve");
    net.wait_until("eve waits", || eve().is_some_and(|row| row.state == ValidatorState::Waiting));
    let row = eve().unwrap();
    assert_eq!((row.active_stake, row.power), (Amount::pal(100), Amount::ZERO));
    let is_told = || operator(&["status", "--check"]).stderr.contains("the set is full");
    net.wait_until("its node says why it earns nothing", is_told);

    operator(&["validator", "bond", "99PAL"]).assert_error(5, "staking.earns_nothing");
    assert_eq!(eve().unwrap().stake, Amount::pal(100));

    // This much takes bob's place.
    succeeds(operator(&["validator", "bond", "101PAL"]));
    wait_for_power(&net, "eve", 201);
    let state = || metric(&net.endpoint("bob").metrics, "validator_state", &[("state", "waiting")]);
    net.wait_until("bob waits", || state() > 0.0);
}
