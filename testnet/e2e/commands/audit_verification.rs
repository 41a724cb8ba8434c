//! Goal: `node audit` reports the number of the first bad record of a tampered audit log, and the
//! API serves inclusion proofs for records. Method: flip one byte in a copy of a running node's
//! log, and verify a proof with only the node's public key.

use std::time::Duration;

use palisade_clock::poll;
use palisade_fixtures::command::{problem, run_line, stdout};
use palisade_fixtures::node::{SingleNode, home};
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::merkle::leaf_hash;
use palisade_storage::audit::checkpoint::LogIdentity;
use palisade_testnet::home::{KeySource, NodeKeys};

#[test]
fn changed_record_is_reported() {
    let node = SingleNode::start();
    let dir = node.dir.path();
    let copy = dir.join("copy");
    std::fs::create_dir(&copy).unwrap();
    for entry in std::fs::read_dir(home(dir).join("data/audit")).unwrap() {
        let path = entry.unwrap().path();
        std::fs::copy(&path, copy.join(path.file_name().unwrap())).unwrap();
    }
    let verify = "--home net/nodes/alice --output json node audit copy";
    // Files of at most 64 bytes are too short to hold a record.
    let mut segments: Vec<_> = std::fs::read_dir(&copy)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.metadata().unwrap().len() > 64)
        .collect();
    segments.sort();
    let first = segments.first().expect("the start of the node is in the audit log");
    let mut bytes = std::fs::read(first).unwrap();
    // Offset 40 lies in the segment header, in the sequence number of its first record.
    bytes[40] ^= 1;
    std::fs::write(first, bytes).unwrap();

    let output = run_line(dir, verify);
    let document: serde_json::Value = serde_json::from_str(&stdout(&output)).unwrap();
    assert_eq!((output.status.code(), &document["ok"]), (Some(8), &false.into()));
    let problem = problem(&output);
    assert_eq!((problem.code.as_str(), problem.exit_code), ("audit.broken", 8));
    let detail = &problem.detail;
    let record = format!("record {}", document["first_bad"]);
    assert!(detail.contains(&record), "{problem}");
}

#[test]
fn a_verification_without_a_chain_says_so() {
    let node = SingleNode::start();
    let verify = |flags: &str| {
        run_line(node.dir.path(), &format!("--home net/nodes/alice {flags}node audit"))
    };
    assert!(stdout(&verify("")).contains("\ncompared with the chain at height"));

    // Nothing listens on port 1.
    let nobody = "http://127.0.0.1:1";
    std::fs::write(home(node.dir.path()).join("run/api"), nobody).unwrap();
    let alone = verify("");
    assert_eq!(alone.status.code(), Some(0));
    assert!(stdout(&alone).contains("\nNOT compared with the chain"), "{}", stdout(&alone));
    let named = verify(&format!("--output json --api {nobody} "));
    assert_eq!(problem(&named).code.as_str(), "api.unreachable");
}

#[test]
fn records_are_proved_by_a_signed_checkpoint() {
    let node = SingleNode::start();
    let path = "/v1/audit/proof?record=0";
    // Derive the peer key, which signs the checkpoints, from the default seed of testnets.
    let unused_operator = SecretKey::from_bytes(&[1; 32]).unwrap();
    let keys = NodeKeys::make(KeySource::Dev(42), "alice", unused_operator).unwrap();
    let log = LogIdentity { chain: node.account("client-0").1, signer: keys.peer.public() };
    let covered = poll(Duration::from_secs(60), || (node.get(path).0 == 200).then_some(()));
    covered.expect("a checkpoint covers the first record");
    let proof = node.json(path);
    let checkpoint = proof["checkpoint"].as_str().unwrap();
    let checkpoint = log.verify(checkpoint.as_bytes()).unwrap();
    let leaf = hex::decode(proof["leaf"].as_str().unwrap()).unwrap();
    // All siblings on the path of the first leaf are on the right. Inner nodes are hashed with the
    // prefix byte 1, as in RFC 6962.
    let siblings = proof["path"].as_array().unwrap().iter();
    let root = siblings.fold(leaf_hash(&leaf), |node, sibling| {
        let sibling: Digest = sibling.as_str().unwrap().parse().unwrap();
        sha256(&[&[1][..], node.as_bytes(), sibling.as_bytes()].concat())
    });
    assert_eq!(root, checkpoint.root);

    let listed = node.json("/v1/audit/records?limit=1");
    assert_eq!(listed["records"][0], proof["record"]);
    assert_eq!(listed["records"][0]["hash"], leaf_hash(&leaf).to_string());
    let unknown = node.get("/v1/audit/proof?record=1000000");
    assert!(unknown.0 == 404 && unknown.1.contains("audit.unknown"));
}
