//! Goal: valid evidence of double signing, reported by a client, slashes the validator
//! once and halts its node. Invalid evidence is rejected with a specific code. Method: the
//! development keys are public, so the test signs conflicting votes of a validator for a round that
//! was never reached.

use palisade_api::ErrorCode;
use palisade_fixtures::cli::{CommandOutput, arg, list, text};
use palisade_fixtures::client::Client;
use palisade_fixtures::cluster::Cluster;
use palisade_protocol::digest::{BlockId, ChainId, sha256};
use palisade_protocol::envelope::seal_vote;
use palisade_protocol::evidence::EvidenceKind;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{SubmitEvidence, TxBody};
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{Vote, VoteKind};
use palisade_testnet::home::{KeySource, NodeKeys};

/// The default seed from which a testnet derives its keys.
pub(crate) const SEED: u64 = 42;
/// A round that no height of an idle local chain reaches.
const ROUND: Round = Round(40);

/// A hex-encoded precommit for the block whose id is the hash of the name `block`.
pub(crate) fn vote(key: &SecretKey, chain: &ChainId, height: u64, block: &str) -> String {
    let vote = Vote {
        kind: VoteKind::Precommit,
        height: Height(height),
        round: ROUND,
        block: Some(BlockId(sha256(block.as_bytes()))),
        signer: key.public(),
    };
    hex::encode(seal_vote(&Signed::sign(vote, key, chain)))
}

/// Reports two hex-encoded votes, and waits until a block has the report.
pub(crate) fn submit(net: &Cluster, first: &str, second: &str) -> CommandOutput {
    let a = hex::decode(first).unwrap();
    let b = hex::decode(second).unwrap();
    let body = TxBody::SubmitEvidence(SubmitEvidence { kind: EvidenceKind::DoubleVote, a, b });
    let client = Client::new(net, "client-0");
    let file = net.cli.path("report");
    std::fs::write(&file, client.sign(client.tx(body))).unwrap();
    net.try_ask("alice", &["account", "broadcast", arg(&file), "--wait"])
}

/// Description, two messages, and the expected error code.
type EvidenceCase = (&'static str, String, String, &'static str);

/// Variants of a valid pair of votes, each with one fault. `unregistered` is no validator's key.
fn invalid_pairs(dave: &SecretKey, unregistered: &SecretKey, chain: &ChainId) -> Vec<EvidenceCase> {
    let vote_for = |key: &SecretKey, height: u64, block: &str| vote(key, chain, height, block);
    let one = vote_for(dave, 2, "one");
    let foreign = vote(dave, &ChainId::of_genesis(b"another chain"), 2, "other");
    let future = 1_000_000;
    vec![
        ("not a vote", "00".to_owned(), one.clone(), "evidence.not_contradicting"),
        ("one vote twice", one.clone(), one.clone(), "evidence.not_contradicting"),
        ("two heights", one.clone(), vote_for(dave, 3, "other"), "evidence.not_contradicting"),
        (
            "two signers",
            one.clone(),
            vote_for(unregistered, 2, "other"),
            "evidence.not_contradicting",
        ),
        ("another chain", one.clone(), foreign, "evidence.not_contradicting"),
        (
            "unregistered key",
            vote_for(unregistered, 2, "one"),
            vote_for(unregistered, 2, "other"),
            "evidence.not_member",
        ),
        (
            "future height",
            vote_for(dave, future, "one"),
            vote_for(dave, future, "other"),
            "evidence.future",
        ),
    ]
}

#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn valid_evidence_is_slashed_once() {
    let net = Cluster::without_reward_pool("accused");
    net.wait("height >= 4 && agree");
    let chain = Client::new(&net, "client-0").chain;
    let unregistered = || SecretKey::from_bytes(&[9; 32]).unwrap();
    let keys = NodeKeys::make(KeySource::Dev(SEED), "dave", unregistered()).unwrap();
    let dave = keys.consensus;
    let unregistered = unregistered();
    let vote_for = |block: &str| vote(&dave, &chain, 2, block);
    let one = vote_for("one");
    let other = vote_for("other");

    for (case, first, second, code) in invalid_pairs(&dave, &unregistered, &chain) {
        let output = submit(&net, &first, &second);
        assert_eq!(
            (output.code, output.error_code()),
            (5, Some(ErrorCode::parse(code))),
            "{case}: {}",
            output.stderr
        );
    }
    net.assert_holds(&["none(slashed, validators)", "evidence(double_vote) == 0"]);

    let sent = submit(&net, &one, &other);
    assert_eq!(sent.code, 0, "{}", sent.stderr);
    net.wait("tombstoned(dave) && evidence(double_vote) == 1");
    let duplicate = submit(&net, &other, &one);
    assert_eq!(duplicate.code, 5, "{}", duplicate.stderr);
    let code = duplicate.error_code().unwrap();
    assert!(
        [ErrorCode::EvidenceKnown, ErrorCode::EvidenceOffenderOut].contains(&code),
        "{}",
        duplicate.stderr
    );

    let listed = net.ask("alice", &["chain", "slashes"]);
    let id = text(&list(&listed["evidence"])[0]["id"]).to_owned();
    for digits in [8, 64] {
        let shown = net.ask("alice", &["chain", "slashes", &id[..digits]]);
        assert_eq!(shown["id"], id);
        assert_eq!(shown["validator"], net.validator_id("dave"));
    }
    let raw = Client::new(&net, "client-0").get(&format!("/v1/evidence/{id}/raw"));
    assert_eq!(
        (text(&raw.body["first"]), text(&raw.body["second"])),
        (one.as_str(), other.as_str())
    );
    // The node halts with exit code 71 (evidence against its own key) after serving metrics for 45
    // s.
    net.wait("!up(dave)");
    assert_eq!(net.process("dave")["exit_code"], 71);
    net.assert_holds(&["none(slashed, alice, bob, carol)", "supply_conserved"]);
}
