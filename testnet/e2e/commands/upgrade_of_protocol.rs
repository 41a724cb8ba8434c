//! Goal: on a chain of protocol 1, this release runs the models of 0.3, pays nothing for a card with
//! ranges, and runs that once the validators have upgraded. Method: a members' chain with one validator.

use std::fs;
use std::time::Duration;

use palisade_clock::poll;
use palisade_fixtures::cli::number;
use palisade_fixtures::command::assert_contains;
use palisade_fixtures::node::{SingleNode, client, make_home_from_manifest};
use palisade_protocol::digest::Digest;
use palisade_protocol::engine::{CONFORMANCE_DIGEST, CONFORMANCE_DIGEST_1};
use palisade_protocol::manifest::ModelManifest;
use palisade_runner::conformance::{deciding_model, ranged_model};
use palisade_sdk::proof::Proof;
use palisade_sdk::requests::Task;

use crate::model_deposits::{as_client, as_operator, succeeds};

const MANIFEST: &str = r#"
chain_name = "palisade-local-1"
access = "members"

[genesis]
protocol = 1
block_time = "100ms"
timelock_blocks = 20
timelock_ms = 2000

[node.alice]
"#;
const ROW: &str = r#"{"age":18,"home":"own","known":true}"#;
/// Several times what the proposal, the vote and the timelock take.
const BLOCKS_TO_UPGRADE: u64 = 200;
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(300);

/// A field of Protocol Buffers with fewer than 16,384 bytes.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let length = [(bytes.len() % 128) | 128, bytes.len() / 128].map(|it| u8::try_from(it).unwrap());
    [&[(number << 3) | 2], &length[..], bytes].concat()
}

/// The ONNX file with the manifest's card as the first entry of its metadata, which is the one that counts.
fn with_card((manifest, file): (ModelManifest, Vec<u8>)) -> Vec<u8> {
    let entry = [field(1, b"palisade.card"), field(2, &manifest.card)].concat();
    [field(14, &entry), file].concat()
}

/// Has a row decided, and returns the conformance digest in its proof.
#[track_caller]
fn decide(node: &SingleNode, model: &str, case: &str) -> Digest {
    let file = node.dir.path().join("proof.json");
    succeeds(as_client(node, &format!("run {model} {ROW} --reference {case} --proof proof.json")));
    let proof = Proof::parse(&fs::read(&file).unwrap()).unwrap();
    fs::remove_file(file).unwrap();
    proof.statement().conformance
}

#[test]
fn a_card_with_ranges_is_paid_for_only_after_the_upgrade() {
    let dir = tempfile::tempdir().unwrap();
    make_home_from_manifest(dir.path(), MANIFEST);
    client(dir.path(), "");
    fs::write(dir.path().join("old.onnx"), with_card(deciding_model(Task::Table).unwrap()))
        .unwrap();
    fs::write(dir.path().join("new.onnx"), with_card(ranged_model().unwrap())).unwrap();
    let node = SingleNode::start_in(dir, &[]);
    assert_eq!(decide(&node, "old.onnx", "before"), CONFORMANCE_DIGEST_1);

    let audit = |line: &str| as_client(&node, &format!("--key client-1 {line}"));
    let publish = "model publish new.onnx new --yes";
    for line in [&format!("run new.onnx {ROW} --reference 8"), "model push new.onnx", publish] {
        let message = audit(line).assert_error(5, "model.needs_upgrade");
        assert_contains(&message, "palisade testnet up --fresh");
    }
    assert_eq!(number(&succeeds(audit("account show"))["nonce"]), 0);

    let height = || number(&node.json("/v1/status")["height"]);
    let first = height() + BLOCKS_TO_UPGRADE;
    let release =
        format!("--protocol 2 --conformance {CONFORMANCE_DIGEST} --sha256 {}", Digest::ZERO);
    succeeds(as_operator(&node, &format!("gov propose --upgrade {release} --height {first}")));
    succeeds(as_operator(&node, "gov vote 1 yes"));
    poll(UPGRADE_TIMEOUT, || (height() >= first).then_some(())).expect("the upgrade");

    succeeds(audit(publish));
    for model in ["audit.example/new", "old.onnx"] {
        assert_eq!(decide(&node, model, "after"), CONFORMANCE_DIGEST, "{model}");
    }
}
