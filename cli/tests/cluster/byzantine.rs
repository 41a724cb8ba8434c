//! Goal: each byzantine behaviour is penalized exactly by the rules, on every node, and no other
//! validator loses anything. Method: switch one node to a byzantine profile (`testnet::byzantine`),
//! and compare all amounts exactly with those that follow from the rules.
//!
//! A *seat* is a validator's place in a job's committee. If the results of the seats differ, the
//! job is escalated: the *whole set* of validators runs it and votes on the result.

use std::collections::BTreeMap;

use protocol::units::{Amount, Fuel};
use serde_json::Value;

use crate::cli::{list, number, text};
use crate::cluster::{Cluster, NAMES, STAKE};

const FAULTY: &str = "mallory";
const HONEST: [&str; 3] = ["alice", "bob", "carol"];
/// Maximum number of jobs to submit until the faulty validator has had enough seats. It is drawn
/// into three of four committees on average.
const JOBS_MAX: usize = 12;

/// The operators' balances by node name and the burned amount, before the byzantine behaviour.
struct Balances {
    operators: BTreeMap<&'static str, u64>,
    burned: u64,
}

fn read_balances(net: &Cluster) -> Balances {
    let operators = NAMES.iter().map(|node| (*node, operator_balance(net, node))).collect();
    Balances { operators, burned: net.compartment("alice", "burned") }
}

fn operator_balance(net: &Cluster, node: &str) -> u64 {
    let operator = text(&net.validators("alice")[node]["operator"]).to_owned();
    net.balance("alice", &operator)
}

fn enable_profile(net: &Cluster, profile: &str) {
    let response = net.testnet("byzantine", &[FAULTY, profile]);
    assert_eq!(
        (response["node"].as_str(), response["profile"].as_str()),
        (Some(FAULTY), Some(profile))
    );
}

fn disable_profile(net: &Cluster) {
    net.testnet("byzantine", &[FAULTY, "off"]);
}

/// Waits until a node sees the faulty validator in a state.
fn wait_for_state(net: &Cluster, node: &str, state: &str) {
    net.wait_until(&format!("{node} sees that {FAULTY} is {state}"), || {
        net.validators(node)[FAULTY]["state"] == state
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
            assert_eq!(number(&rows[name]["stake"]), STAKE, "{name} as {node} sees it");
            assert_eq!(rows[name]["state"], "active", "{name} as {node} sees it");
        }
        let faulty = net.validator_id(FAULTY);
        for slash in net.slashes(node) {
            assert_eq!(slash["validator"], faulty, "{node}: {slash}");
        }
    }
    net.assert_holds(&["supply_conserved"]);
}

/// Asserts that the honest nodes have the same block and state root at their highest common height.
fn assert_honest_nodes_agree(net: &Cluster) {
    let height = HONEST.iter().map(|node| net.height(node)).min().unwrap();
    let block_of = |node: &str| {
        let block = net.block(node, height);
        (block["id"].clone(), block["state_root"].clone())
    };
    assert_eq!(block_of("alice"), block_of("bob"), "height {height}");
    assert_eq!(block_of("alice"), block_of("carol"), "height {height}");
}

/// Enables an equivocating profile and checks the penalty: the validator loses 5 % of its stake and
/// is tombstoned. The reporter gets 5 % of the slashed amount, and the rest is burned.
fn check_equivocation(net: &Cluster, profile: &str, offence: &str) {
    net.wait("height >= 3 && agree");
    let before = read_balances(net);
    enable_profile(net, profile);
    for node in HONEST {
        wait_for_state(net, node, "tombstoned");
    }
    let amount = Amount(STAKE).share(5, 100).0;
    let reward = Amount(amount).share(5, 100).0;
    for node in HONEST {
        let slashes = net.wait_for_slashes(node);
        assert_eq!(slashes.len(), 1, "{node}: {slashes:?}");
        let slash = &slashes[0];
        assert_eq!(slash["offence"], offence, "{node}");
        assert_eq!(number(&slash["amount"]), amount, "{node}");
        assert_eq!(number(&slash["burned"]), amount - reward, "{node}");
        let evidence = net.ask(node, &["evidence", "list"]);
        let evidence = list(&evidence["evidence"]);
        assert_eq!(evidence.len(), 1, "{node}: {evidence:?}");
        assert_eq!(evidence[0]["validator"], net.validator_id(FAULTY), "{node}");
        // The remaining stake is unbonding and has no voting power.
        assert_eq!(number(&net.validators(node)[FAULTY]["stake"]), 0, "{node}");
        assert_eq!(net.compartment(node, "unbonding"), STAKE - amount, "{node}");
        assert_eq!(net.compartment(node, "burned"), before.burned + amount - reward, "{node}");
    }
    let gains: Vec<u64> =
        NAMES.iter().map(|name| operator_balance(net, name) - before.operators[name]).collect();
    let rewarded: Vec<&u64> = gains.iter().filter(|gain| **gain > 0).collect();
    assert_eq!(rewarded, [&reward], "one reporter gets the reward, gains {gains:?}");
    assert_honest_keep_stake(net);
    // Three equal validators remain. Blocks need the signatures of all of them.
    let last = wait_for_blocks(net, 3);
    assert_honest_nodes_agree(net);
    let block = net.block("bob", last);
    let faulty = net.validator_id(FAULTY);
    assert!(!list(&block["signers"]).iter().any(|signer| *signer == *faulty), "{block}");
}

#[test]
fn double_vote_is_slashed_and_tombstoned() {
    let net = Cluster::up("double-vote");
    check_equivocation(&net, "double-vote", "double_vote");
}

#[test]
fn double_proposal_is_slashed_and_tombstoned() {
    let net = Cluster::up("double-proposal");
    check_equivocation(&net, "double-proposal", "double_proposal");
}

/// A wrong result escalates the job to the whole set. The faulty validator loses its seat bond (the
/// stake locked for the seat) or 5 % of its stake, whichever is more. The client gets the correct
/// result and its payment back.
#[test]
fn wrong_result_is_slashed_and_jailed() {
    let net = Cluster::with_jobs("wrong-result");
    net.wait("height >= 6 && agree");
    let root = honest_result_root(&net);
    enable_profile(&net, "wrong-result");
    let (job, before, client) = job_with_faulty_seat(&net);
    disable_profile(&net);
    assert_eq!(job["state"], "resolved", "{job}");
    assert_eq!(job["result_root"], root, "the client holds the honest result");
    let params = net.genesis().params;
    let seat_bond = params.seat_bond(Fuel(number(&job["fuel_limit"])));
    let amount = seat_bond.max(Amount(STAKE).share(5, 100)).0;
    let fuel = Fuel(number(&job["fuel"]));
    let reward = params.seat_reward(fuel).0;
    let honest_seats = list(&job["seats"]).iter().filter(|seat| seat["moniker"] != FAULTY);
    let (voters, seats): (Vec<&Value>, Vec<&Value>) =
        honest_seats.partition(|seat| seat["level"] == "whole_set");
    assert_eq!((seats.len(), voters.len()), (2, 1), "{job}");
    for seat in seats.iter().chain(&voters) {
        assert_eq!(number(&seat["paid"]), reward, "{seat}");
    }
    // The slash pays the correct whole-set member, then the client. The rest is burned.
    assert_eq!(number(&job["paid_from_slashes"]), reward, "{job}");
    let paid = reward * 2;
    let fee = Amount(paid).share(2, 100).0;
    let (locked, refunded) = (number(&job["locked"]), number(&job["refunded"]));
    assert_eq!((number(&job["paid"]), number(&job["fee"])), (paid, fee), "{job}");
    assert_eq!(refunded, locked - paid - fee, "{job}");
    // Compensation is capped at 25 % of the slash. The job cost less, so it is fully repaid.
    let cost = paid + fee;
    assert!(cost < Amount(amount).share(25, 100).0);
    assert_eq!(number(&job["compensated"]), cost, "{job}");
    for node in NAMES {
        wait_for_state(&net, node, "jailed");
        let slashes = net.wait_for_slashes(node);
        assert_eq!(slashes.len(), 1, "{node}: {slashes:?}");
        assert_eq!(slashes[0]["offence"], "wrong_result", "{node}");
        assert_eq!(slashes[0]["job"], job["id"], "{node}");
        assert_eq!(number(&slashes[0]["amount"]), amount, "{node}");
        assert_eq!(number(&slashes[0]["burned"]), amount - reward - cost, "{node}");
        let faulty = &net.validators(node)[FAULTY];
        assert_eq!(number(&faulty["stake"]), STAKE - amount, "{node}");
        assert_eq!(faulty["jail_cause"], "wrong_result", "{node}: {faulty}");
        let until = number(&slashes[0]["height"]) + params.jail_wrong_blocks;
        assert_eq!(number(&faulty["jailed_until"]), until, "{node}");
    }
    for name in HONEST {
        let seat_count =
            list(&job["seats"]).iter().filter(|seat| seat["moniker"] == name).count() as u64;
        let gained = operator_balance(&net, name) - before.operators[name];
        // The validator whose block includes the client's transaction also earns half of its fee.
        let fees = client.tx_fee / 2;
        assert!(
            gained == seat_count * reward || gained == seat_count * reward + fees,
            "{name} gained {gained}: {seat_count} seats, {reward} each, fee {fees}"
        );
    }
    let balance = net.balance("alice", "client-0");
    assert_eq!(balance, client.balance - client.tx_fee, "the client paid only for its transaction");
    assert_honest_keep_stake(&net);
}

/// The client's balance before it submitted a job, and the fee of that transaction.
struct ClientFunds {
    balance: u64,
    tx_fee: u64,
}

/// Runs a job while all validators are honest, and returns the hash of its result.
fn honest_result_root(net: &Cluster) -> Value {
    let submitted = net.submit_digits("digit-01.npy", &[]);
    let job = net.wait_for_job(&submitted.id);
    assert_eq!(job["state"], "settled", "{job}");
    job["result_root"].clone()
}

/// Submits jobs until the faulty validator is in a committee. Returns that job and the balances
/// before it.
fn job_with_faulty_seat(net: &Cluster) -> (Value, Balances, ClientFunds) {
    for _ in 0..JOBS_MAX {
        let (before, balance) = (read_balances(net), net.balance("alice", "client-0"));
        let submitted = net.submit_digits("digit-01.npy", &[]);
        let job = net.wait_for_job(&submitted.id);
        let drawn = list(&job["seats"])
            .iter()
            .any(|seat| seat["moniker"] == FAULTY && seat["level"] == "committee");
        if drawn {
            return (job, before, ClientFunds { balance, tx_fee: submitted.fee });
        }
        assert_eq!(job["state"], "settled", "without the faulty validator: {job}");
    }
    panic!("{FAULTY} was not drawn in {JOBS_MAX} jobs");
}

/// A validator that never commits to a result is jailed, but not slashed, once it has missed three
/// of its last twenty seats. The other seats are paid.
#[test]
fn missing_commits_lead_to_jail() {
    let net = Cluster::with_jobs("no-show");
    check_absence(&net, "no-show");
}

/// A validator that commits to a result but never reveals it also counts as absent.
#[test]
fn withheld_reveals_lead_to_jail() {
    let net = Cluster::with_jobs("withhold-reveal");
    check_absence(&net, "withhold-reveal");
}

/// A reveal that does not match the commit counts as no reveal.
#[test]
fn invalid_reveals_lead_to_jail() {
    let net = Cluster::with_jobs("bad-reveal");
    check_absence(&net, "bad-reveal");
}

/// Enables a profile that misses its seats, and submits jobs until the validator is jailed. Checks
/// the payments of all jobs, and that no stake was slashed.
fn check_absence(net: &Cluster, profile: &str) {
    net.wait("height >= 6 && agree");
    enable_profile(net, profile);
    let mut jobs = Vec::new();
    while net.validators("alice")[FAULTY]["state"] != "jailed" {
        assert!(
            jobs.len() < JOBS_MAX,
            "not jailed after {JOBS_MAX} jobs: {}",
            net.validators("alice")[FAULTY]
        );
        // Submit three at a time, so that their windows overlap.
        let submitted: Vec<_> =
            (0..3).map(|i| net.submit_digits(&format!("digit-{i:02}.npy"), &[])).collect();
        jobs.extend(submitted.iter().map(|job| net.wait_for_job(&job.id)));
    }
    let params = net.genesis().params;
    let mut missed = 0;
    for job in &jobs {
        let reward = params.seat_reward(Fuel(number(&job["fuel"]))).0;
        assert_eq!(job["state"], "settled", "two of three seats are a quorum: {job}");
        let seats = list(&job["seats"]);
        // This is zero for committees that were drawn after the validator was jailed.
        let absent = seats.iter().filter(|seat| seat["moniker"] == FAULTY).count() as u64;
        missed += absent;
        for seat in seats {
            let expected = if seat["moniker"] == FAULTY { 0 } else { reward };
            assert_eq!(number(&seat["paid"]), expected, "{profile}: {seat}");
        }
        let paid = reward * (seats.len() as u64 - absent);
        assert_eq!(number(&job["paid"]), paid, "{job}");
        assert_eq!(
            number(&job["locked"]),
            paid + number(&job["fee"]) + number(&job["refunded"]),
            "{job}"
        );
    }
    assert!(missed >= 3, "jailed after {missed} misses");
    for node in NAMES {
        wait_for_state(net, node, "jailed");
        let faulty = &net.validators(node)[FAULTY];
        assert_eq!(faulty["jail_cause"], "absence", "{node}: {faulty}");
        assert_eq!(number(&faulty["stake"]), STAKE, "{node}: absence costs no stake");
        assert!(net.slashes(node).is_empty(), "{node}");
        let evidence = net.ask(node, &["evidence", "list"]);
        assert!(list(&evidence["evidence"]).is_empty(), "{node}: {evidence}");
    }
    assert_honest_keep_stake(net);
}

/// Peers quarantine a validator that floods them, but it is neither banned nor slashed. The chain
/// continues.
#[test]
fn flooding_validator_is_quarantined() {
    let net = Cluster::up_busy("flood");
    net.wait("height >= 3 && agree");
    let faulty = net.validator_id(FAULTY);
    enable_profile(&net, "flood");
    for node in HONEST {
        net.wait_until(&format!("{node} quarantines {FAULTY}"), || {
            let peers = net.ask(node, &["net", "peers"]);
            let mut rows = list(&peers["peers"]).iter();
            let row = rows.find(|row| row["validator"] == *faulty);
            row.is_some_and(|row| row["state"] == "quarantined" && number(&row["rate_limited"]) > 0)
        });
    }
    wait_for_blocks(&net, 5);
    disable_profile(&net);
    assert_honest_nodes_agree(&net);
    for node in HONEST {
        let peers = net.ask(node, &["net", "peers"]);
        assert!(list(&peers["bans"]).is_empty(), "{node} banned a validator: {peers}");
    }
    net.assert_no_penalties(&HONEST);
    // All nodes, including the flooding one, agree again.
    net.wait("height >= 1 && agree");
}
