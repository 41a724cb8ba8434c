//! Goal: forged evidence and invalid blocks have no effect. Method: switch a node to a byzantine
//! profile, as in [`crate::byzantine`].

use palisade_fixtures::cli::text;
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_testnet::byzantine::FORGED_EVIDENCE_FEE;

const FAULTY: &str = "dave";

/// Ids of the transactions in the blocks that the faulty validator built at these heights.
fn txs_in_faulty_blocks(net: &Cluster, heights: std::ops::Range<u64>) -> Vec<String> {
    let faulty = net.validator_id(FAULTY);
    let blocks = heights
        .map(|height| net.block("alice", height))
        .filter(|block| block.builder.to_text() == faulty);
    blocks.flat_map(|block| block.txs).map(|id| id.to_string()).collect()
}

/// Forged evidence in the faulty validator's own blocks is rejected, its fee is paid, and no
/// validator is slashed.
#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn forged_evidence_only_costs_its_fee() {
    let net = Cluster::without_reward_pool("forged-evidence");
    net.wait("height >= 3 && agree");
    let operator = net.validators("alice")[FAULTY].operator.to_string();
    let before = net.balance("alice", &operator);
    let from = net.height("alice");
    net.testnet("fault", &["byzantine", FAULTY, "--profile", "forged-evidence"]);
    net.wait_until("two false reports in blocks", || {
        txs_in_faulty_blocks(&net, from + 1..net.height("alice") + 1).len() >= 2
    });
    net.testnet("fault", &["byzantine", FAULTY, "--profile", "off"]);
    // A block that was already being built can still contain forged evidence.
    let last = net.height("alice") + 6;
    net.wait(&format!("height >= {last}"));
    let forged = txs_in_faulty_blocks(&net, from + 1..last + 1);
    for id in &forged {
        for node in ["alice", "bob", FAULTY] {
            let result = net.ask(node, &["chain", "show", id])["result"].clone();
            assert_eq!(result["applied"], false, "{node}: {result}");
            let code = text(&result["code"]).to_owned();
            assert!(code.starts_with("evidence."), "{node}: {result}");
        }
    }
    // The builder of a block earns half of its fees.
    let fee = FORGED_EVIDENCE_FEE.0;
    let lost = before - net.balance("alice", &operator);
    assert_eq!(lost, (fee - fee / 2) * forged.len() as u64, "{} false reports", forged.len());
    net.assert_no_penalties(&NAMES);
    net.assert_no_peer_incidents(&NAMES);
    net.assert_holds(&["agree"]);
}

/// All validators vote nil for a malformed block, and the next proposer's block is committed. No
/// validator is slashed.
#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn invalid_proposals_are_not_committed() {
    let net = Cluster::up("invalid-proposal");
    net.wait("height >= 3 && agree");
    net.testnet("fault", &["byzantine", FAULTY, "--profile", "invalid-proposal"]);
    // Blocks proposed before the switch are committed within two heights.
    let from = net.height("alice") + 3;
    let mut to = from;
    net.wait_until("a second round", || {
        to = net.height("alice");
        let mut rounds = (from..=to).map(|height| net.block("alice", height).round.0);
        rounds.any(|round| round > 0)
    });
    net.testnet("fault", &["byzantine", FAULTY, "--profile", "off"]);
    let faulty = net.validator_id(FAULTY);
    for height in from..=to {
        let block = net.block("alice", height);
        assert_ne!(block.builder.to_text(), faulty, "{block:?}");
    }
    net.wait_until("a block of the node that is honest again", || {
        let mut heights = to + 1..=net.height("alice");
        heights.any(|height| net.block("alice", height).builder.to_text() == faulty)
    });
    net.assert_no_penalties(&NAMES);
    net.assert_no_peer_incidents(&NAMES);
    net.assert_holds(&["agree"]);
}
