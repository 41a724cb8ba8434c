//! Goal: forged evidence and invalid blocks have no effect, and a validator that votes for a wrong
//! result in an escalated job is slashed exactly by the rules. Method: switch nodes to byzantine
//! profiles, as in [`crate::byzantine`].
//!
//! A job is escalated if the results of its committee differ. The *whole set* of validators then
//! runs it and votes on the result.

use protocol::units::{Amount, Fuel};
use testnet::byzantine::FORGED_EVIDENCE_FEE;

use crate::cli::{list, number, text};
use crate::client::{Client, Digits};
use crate::cluster::{Cluster, NAMES, STAKE};

const FAULTY: &str = "mallory";
const SEVEN_NODES: [&str; 7] = ["alice", "bob", "carol", "mallory", "dave", "erin", "frank"];
/// The whole-set member that votes for the wrong result.
const WRONG_VOTER: &str = "frank";
/// Maximum number of jobs. The faulty validator is in half of the committees, so the probability
/// that it is never drawn is below 10^-7.
const JOBS_MAX: usize = 24;

/// Ids of the transactions in the blocks that the faulty validator built at these heights.
fn txs_in_faulty_blocks(net: &Cluster, heights: std::ops::Range<u64>) -> Vec<String> {
    let faulty = net.validator_id(FAULTY);
    let blocks = heights
        .map(|height| net.block("alice", height))
        .filter(|block| block["builder"] == *faulty);
    blocks.flat_map(|block| list(&block["txs"]).to_vec()).map(|id| text(&id).to_owned()).collect()
}

/// Forged evidence in the faulty validator's own blocks is rejected, its fee is paid, and no
/// validator is slashed.
#[test]
fn forged_evidence_only_costs_its_fee() {
    let net = Cluster::up("forged-evidence");
    net.wait("height >= 3 && agree");
    let operator = text(&net.validators("alice")[FAULTY]["operator"]).to_owned();
    let (before, from) = (net.balance("alice", &operator), net.height("alice"));
    net.testnet("byzantine", &[FAULTY, "forged-evidence"]);
    net.wait_until("two false reports in blocks", || {
        txs_in_faulty_blocks(&net, from + 1..net.height("alice") + 1).len() >= 2
    });
    net.testnet("byzantine", &[FAULTY, "off"]);
    // A block that was already being built can still contain forged evidence.
    let last = net.height("alice") + 6;
    net.wait(&format!("height(alice) >= {last}"));
    let forged = txs_in_faulty_blocks(&net, from + 1..last + 1);
    for id in &forged {
        for node in ["alice", "bob", FAULTY] {
            let result = net.ask(node, &["tx", "show", id])["result"].clone();
            assert_eq!(result["applied"], false, "{node}: {result}");
            let code = text(&result["code"]).to_owned();
            assert!(code.starts_with("evidence."), "{node}: {result}");
        }
    }
    // The builder of a block earns half of its fees, so the faulty validator gets half back.
    let fee = FORGED_EVIDENCE_FEE.0;
    let lost = before - net.balance("alice", &operator);
    assert_eq!(lost, (fee - fee / 2) * forged.len() as u64, "{} false reports", forged.len());
    net.assert_no_penalties(&NAMES);
    net.assert_holds(&["agree"]);
}

/// All validators vote nil for a malformed block, and the next proposer's block is committed. No
/// validator is slashed.
#[test]
fn invalid_proposals_are_not_committed() {
    let net = Cluster::up("invalid-proposal");
    net.wait("height >= 3 && agree");
    net.testnet("byzantine", &[FAULTY, "invalid-proposal"]);
    // Blocks proposed before the switch are committed within two heights.
    let from = net.height("alice") + 3;
    let mut to = from;
    net.wait_until("a second round", || {
        to = net.height("alice");
        let mut rounds = (from..=to).map(|height| number(&net.block("alice", height)["round"]));
        rounds.any(|round| round > 0)
    });
    net.testnet("byzantine", &[FAULTY, "off"]);
    let faulty = net.validator_id(FAULTY);
    for height in from..=to {
        let block = net.block("alice", height);
        assert_ne!(block["builder"], *faulty, "{block}");
    }
    net.wait_until("a block of the node that is honest again", || {
        let mut heights = to + 1..=net.height("alice");
        heights.any(|height| net.block("alice", height)["builder"] == *faulty)
    });
    net.assert_no_penalties(&NAMES);
    net.assert_holds(&["agree"]);
}

/// A whole-set member that votes for the wrong result loses half a percent and stays active. The
/// faulty committee member loses five percent and is jailed. The five honest validators lose
/// nothing.
#[test]
fn wrong_vote_in_an_escalated_job_is_slashed() {
    let net = Cluster::with_jobs_busy("wrong-juror", &SEVEN_NODES);
    net.wait("height >= 6 && agree");
    net.testnet("byzantine", &[FAULTY, "wrong-result"]);
    net.testnet("byzantine", &[WRONG_VOTER, "wrong-juror"]);
    // Validators are not drawn for their own jobs, so this keeps the voter out of the committee.
    let client = Client::new(&net, &format!("operator-{WRONG_VOTER}"));
    let digits = Digits::put(&net);
    let job = (0..JOBS_MAX).find_map(|_| {
        let job = net.wait_for_job(&client.submit_digits(&digits).to_string());
        let drawn = list(&job["seats"])
            .iter()
            .any(|seat| seat["moniker"] == FAULTY && seat["level"] == "committee");
        assert!(drawn || job["state"] == "settled", "{job}");
        drawn.then_some(job)
    });
    let job = job.expect("a committee with the faulty validator");
    for faulty in [FAULTY, WRONG_VOTER] {
        net.testnet("byzantine", &[faulty, "off"]);
    }
    assert_eq!(job["state"], "resolved", "{job}");
    let params = net.genesis().params;
    let bond = params.seat_bond(Fuel(number(&job["fuel_limit"])));
    let faulty_slash = bond.max(Amount(STAKE).share(5, 100)).0;
    let voter_slash = Amount(STAKE).share(5, 1_000).0;
    for node in SEVEN_NODES {
        let mut found: Vec<(String, String, u64)> = net
            .wait_for_slashes(node)
            .iter()
            .map(|slash| {
                let (id, offence) = (text(&slash["validator"]), text(&slash["offence"]));
                (id.to_owned(), offence.to_owned(), number(&slash["amount"]))
            })
            .collect();
        let mut expected = vec![
            (net.validator_id(FAULTY), "wrong_result".to_owned(), faulty_slash),
            (net.validator_id(WRONG_VOTER), "wrong_juror".to_owned(), voter_slash),
        ];
        found.sort();
        expected.sort();
        assert_eq!(found, expected, "{node}");
        for (name, row) in net.validators(node) {
            let (lost, state) = match name.as_str() {
                FAULTY => (faulty_slash, "jailed"),
                WRONG_VOTER => (voter_slash, "active"),
                _ => (0, "active"),
            };
            assert_eq!(number(&row["stake"]), STAKE - lost, "{name} as {node} sees it");
            assert_eq!(row["state"], state, "{name} as {node} sees it");
        }
    }
    net.assert_holds(&["supply_conserved"]);
}
