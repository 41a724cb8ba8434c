//! Goal: each byzantine behaviour is penalized exactly by the rules, on every node, and no other
//! validator loses anything. Method: switch one node to a byzantine profile (`palisade_testnet::byzantine`),
//! and compare all amounts exactly with those that follow from the rules. Faults in jobs are tested
//! in [`crate::byzantine_seats`].

use std::collections::BTreeMap;

use palisade_api::evidence::Offence;
use palisade_api::validators::ValidatorState;
use palisade_fixtures::cli::{list, number};
use palisade_fixtures::cluster::{Cluster, NAMES, STAKE};
use palisade_protocol::units::Amount;

const FAULTY: &str = "dave";
const HONEST: [&str; 3] = ["alice", "bob", "carol"];

/// The operators' balances by node name and the burned amount, before the byzantine behaviour.
struct Balances {
    operators: BTreeMap<&'static str, u64>,
    burned: u64,
}

fn read_balances(net: &Cluster) -> Balances {
    let operators = NAMES.iter().map(|node| (*node, net.operator_balance(node))).collect();
    Balances { operators, burned: net.compartments("alice").burned.0 }
}

fn enable_profile(net: &Cluster, profile: &str) {
    let response = net.testnet("fault", &["byzantine", FAULTY, "--profile", profile]);
    assert_eq!(
        (response["node"].as_str(), response["profile"].as_str()),
        (Some(FAULTY), Some(profile))
    );
}

fn disable_profile(net: &Cluster) {
    net.testnet("fault", &["byzantine", FAULTY, "--profile", "off"]);
}

/// Waits until a node sees the faulty validator in a state.
fn wait_for_state(net: &Cluster, node: &str, state: ValidatorState) {
    net.wait_until(&format!("{node} sees that {FAULTY} is {state}"), || {
        net.validators(node)[FAULTY].state == state
    });
}

/// Waits until all honest nodes have `count` more blocks, and returns the height of the last block.
fn wait_for_blocks(net: &Cluster, count: u64) -> u64 {
    let target = net.height("alice") + count;
    net.wait(&format!(
        "height(alice) >= {target} && height(bob) >= {target} && height(carol) >= {target}"
    ));
    target
}

/// Asserts that every honest node sees the honest validators as active, with their full stake.
fn assert_honest_keep_stake(net: &Cluster) {
    for node in HONEST {
        let rows = net.validators(node);
        for name in HONEST {
            assert_eq!(rows[name].stake.0, STAKE, "{name} as {node} sees it");
            assert_eq!(rows[name].state, ValidatorState::Active, "{name} as {node} sees it");
        }
        let faulty = net.validator_id(FAULTY);
        for slash in net.slashes(node) {
            assert_eq!(slash.validator.to_text(), faulty, "{node}: {slash:?}");
        }
    }
    net.assert_holds(&["supply_conserved"]);
}

/// Asserts that the honest nodes have the same block and state root at their highest common height.
fn assert_honest_nodes_agree(net: &Cluster) {
    let height = HONEST.iter().map(|node| net.height(node)).min().unwrap();
    let block_of = |node: &str| {
        let block = net.block(node, height);
        (block.id, block.state_root)
    };
    assert_eq!(block_of("alice"), block_of("bob"), "height {height}");
    assert_eq!(block_of("alice"), block_of("carol"), "height {height}");
}

/// Enables an equivocating profile and checks the penalty: the validator loses 5 % of its stake and
/// is tombstoned. The reporter gets 5 % of the slashed amount, and the rest is burned.
fn check_equivocation(net: &Cluster, profile: &str, offence: Offence) {
    net.wait("height >= 3 && agree");
    let before = read_balances(net);
    enable_profile(net, profile);
    for node in HONEST {
        wait_for_state(net, node, ValidatorState::Tombstoned);
    }
    // (3x)² for a quarter of the stake.
    let amount = Amount(STAKE).share(9, 16).0;
    let reward = Amount(amount).share(5, 100).0;
    for node in HONEST {
        let slashes = net.wait_for_slashes(node);
        assert_eq!(slashes.len(), 1, "{node}: {slashes:?}");
        let slash = &slashes[0];
        assert_eq!(slash.offence, offence, "{node}");
        assert_eq!(slash.amount.0, amount, "{node}");
        assert_eq!(slash.burned.0, amount - reward, "{node}");
        let evidence = net.ask(node, &["chain", "slashes"]);
        let evidence = list(&evidence["evidence"]);
        assert_eq!(evidence.len(), 1, "{node}: {evidence:?}");
        assert_eq!(evidence[0]["validator"], net.validator_id(FAULTY), "{node}");
        // The remaining stake is unbonding and has no voting power.
        assert_eq!(net.validators(node)[FAULTY].stake.0, 0, "{node}");
        assert_eq!(net.compartments(node).unbonding.0, STAKE - amount, "{node}");
        assert_eq!(net.compartments(node).burned.0, before.burned + amount - reward, "{node}");
    }
    let gains: Vec<u64> =
        NAMES.iter().map(|name| net.operator_balance(name) - before.operators[name]).collect();
    let rewarded: Vec<&u64> = gains.iter().filter(|gain| **gain > 0).collect();
    assert_eq!(rewarded, [&reward], "one reporter gets the reward, gains {gains:?}");
    assert_honest_keep_stake(net);
    // Three equal validators remain. Blocks need the signatures of all of them.
    let last = wait_for_blocks(net, 3);
    assert_honest_nodes_agree(net);
    let block = net.block("bob", last);
    let faulty = net.validator_id(FAULTY);
    assert!(!block.signers.iter().any(|signer| signer.to_text() == faulty), "{block:?}");
    net.assert_no_peer_incidents(&HONEST);
}

#[test]
fn double_vote_is_slashed_and_tombstoned() {
    let net = Cluster::without_reward_pool("double-vote");
    check_equivocation(&net, "double-vote", Offence::DoubleVote);
}

#[test]
fn double_proposal_is_slashed_and_tombstoned() {
    let net = Cluster::without_reward_pool("double-proposal");
    check_equivocation(&net, "double-proposal", Offence::DoubleProposal);
}

/// The profile comes from the manifest, and an honest node restarts meanwhile without being punished.
#[test]
fn double_vote_is_tombstoned_while_an_honest_node_restarts() {
    let manifest = r#"
        chain_name = "palisade-local-1"
        [genesis]
        block_time = "250ms"
        [node.alice]
        [node.bob]
        [node.carol]
        [node.mallory]
        byzantine = [{ profile = "double-vote", from_height = 6 }]
    "#;
    let net = Cluster::of_manifest("double-vote-restart", manifest);
    net.testnet("fault", &["restart", "bob"]);
    net.wait("tombstoned(mallory) && restarts(bob) == 1 && all(up, honest)");
    wait_for_blocks(&net, 3);
    net.assert_holds(&["supply_conserved", "none(slashed, honest)"]);
    net.assert_no_peer_incidents(&HONEST);
}

/// Peers drop what a validator sends above their rate limits, but it is neither disconnected nor
/// slashed. The chain continues.
#[test]
fn flooding_validator_is_rate_limited() {
    let net = Cluster::up("flood");
    net.wait("height >= 3 && agree");
    let faulty = net.validator_id(FAULTY);
    enable_profile(&net, "flood");
    for node in HONEST {
        net.wait_until(&format!("{node} limits {FAULTY}"), || {
            let peers = net.ask(node, &["status", "--peers"]);
            let mut rows = list(&peers["peers"]).iter();
            let row = rows.find(|row| row["validator"] == *faulty);
            row.is_some_and(|row| row["state"] == "open" && number(&row["rate_limited"]) > 0)
        });
    }
    wait_for_blocks(&net, 5);
    disable_profile(&net);
    assert_honest_nodes_agree(&net);
    for node in HONEST {
        let peers = net.ask(node, &["status", "--peers"]);
        assert!(list(&peers["bans"]).is_empty(), "{node} banned a validator: {peers}");
    }
    net.assert_no_penalties(&HONEST);
    net.assert_no_peer_incidents(&HONEST);
    // All nodes, including the flooding one, agree again.
    net.wait("height >= 1 && agree");
}
