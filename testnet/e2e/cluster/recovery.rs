//! Goal: a node that lost files, but not its key, recovers by itself and never signs twice. Method:
//! remove or overwrite files of a killed node, and read its later signatures from the blocks of the
//! other nodes.

use palisade_fixtures::cli::{arg, list, number, text};
use palisade_fixtures::cluster::{Cluster, WAIT_TIMEOUT, poll};

const VICTIM: &str = "dave";

/// Kills the victim and returns the height of the remaining nodes.
fn kill(net: &Cluster) -> u64 {
    net.testnet("fault", &["kill", VICTIM]);
    net.height("alice")
}

/// The home of the killed node.
fn home(net: &Cluster) -> std::path::PathBuf {
    net.file(&format!("nodes/{VICTIM}"))
}

/// Waits for a block at or above `from` that the victim signed, and returns its height.
fn next_signed_height(net: &Cluster, from: u64) -> u64 {
    let validator = net.validator_id(VICTIM);
    let mut height = from;
    let found = poll(WAIT_TIMEOUT, || {
        if net.height("alice") <= height {
            return None;
        }
        let block = net.block("alice", height);
        let signed = block.signers.iter().any(|id| id.to_text() == validator);
        height += u64::from(!signed);
        signed.then_some(height)
    });
    found.unwrap_or_else(|| panic!("{VICTIM} has stopped signing\n{}", net.logs()))
}

fn assert_no_evidence_or_slash(net: &Cluster) {
    let evidence = net.ask("alice", &["chain", "slashes"]);
    assert!(list(&evidence["evidence"]).is_empty(), "{evidence}");
    net.assert_holds(&["none(slashed, validators)", "all(up, validators)", "agree"]);
}

/// A node that has lost its data does not vote until the chain has passed its last-signed
/// watermark, which the operator sets with `node sign-state --init-at`.
#[test]
fn node_waits_until_its_last_signed_height() {
    let net = Cluster::up("floor");
    net.wait("height >= 4 && agree");
    let watermark = kill(&net) + 8;
    let home = home(&net);
    std::fs::remove_dir_all(home.join("data")).unwrap();
    let sign_state = net.cli.json(&[
        "--home",
        arg(&home),
        "node",
        "sign-state",
        "--init-at",
        &watermark.to_string(),
    ]);
    assert_eq!(number(&sign_state["height"]), watermark);
    net.testnet("fault", &["resume", VICTIM]);
    let first = next_signed_height(&net, watermark.saturating_sub(5));
    assert!(first > watermark, "signed {first}, but the watermark is {watermark}");
    net.wait(&format!("height({VICTIM}) > {first}"));
    assert_eq!(text(&net.process(VICTIM)["state"]), "running");
    assert_no_evidence_or_slash(&net);
}

/// A node with corrupted blocks renames their segment file to `*.bad`, keeps its state, and fetches
/// the blocks from its peers again.
#[test]
fn damaged_block_segment_is_fetched_again() {
    let net = Cluster::up("segment");
    net.wait("height >= 12 && agree");
    let tip = kill(&net);
    let blocks = home(&net).join("data/blocks");
    let segment = blocks.join("0000000001.plsr");
    let mut bytes = std::fs::read(&segment).unwrap();
    for offset in [512, 2_000] {
        assert_ne!(bytes[offset..offset + 64], [0; 64], "no record at {offset}");
        bytes[offset] ^= 0x40;
    }
    std::fs::write(&segment, bytes).unwrap();
    net.testnet("fault", &["resume", VICTIM]);
    net.wait(&format!("height({VICTIM}) > {}", tip + 2));
    assert!(blocks.join("0000000001.plsr.bad").exists());
    let log = std::fs::read_to_string(home(&net).join("log.jsonl")).unwrap();
    assert!(log.contains("blocks_missing"), "{}", net.logs());
    assert!(!log.contains("state_rebuilt"), "{}", net.logs());
    assert_serves_every_block(&net, tip);
    // The restored blocks are on disk, so a further restart finds them.
    kill(&net);
    net.testnet("fault", &["resume", VICTIM]);
    net.wait(&format!("height({VICTIM}) > {}", tip + 4));
    assert_serves_every_block(&net, tip);
    next_signed_height(&net, tip + 4);
    assert_no_evidence_or_slash(&net);
}

/// Asserts that the victim serves the same block as alice at each height up to `tip`.
fn assert_serves_every_block(net: &Cluster, tip: u64) {
    for height in 1..=tip {
        let height_arg = height.to_string();
        net.wait_until(&format!("block {height} of {tip}"), || {
            net.try_ask(VICTIM, &["chain", "show", &height_arg]).code == 0
        });
        let [own, other] = [VICTIM, "alice"].map(|node| net.block(node, height));
        assert_eq!(own.id, other.id, "at {height}");
    }
}
