//! Goal: whoever changes the audit log of a validator leaves a gap on the chain, even with the node's
//! own key, while a crash and a documented change of the peer key leave none. Method: dave is
//! killed, her files are changed, and she is started again. Her reports on jobs carry her anchors.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use palisade_api::validators::AvailabilityState;
use palisade_fixtures::cli::{CommandOutput, arg, list, number};
use palisade_fixtures::client::get;
use palisade_fixtures::cluster::Cluster;
use palisade_fixtures::metrics::metric;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::units::TimeMs;
use palisade_storage::audit::log::AuditLog;
use palisade_storage::audit::read::records;
use palisade_storage::file_system::OsFileSystem;
use palisade_storage::paths::SegmentSizes;
use palisade_storage::record::format::{SEGMENT_HEADER_BYTES, decode_record};
use palisade_testnet::home::{KeySource, NodeKeys};
use serde_json::Value;

use super::honest_jobs::settle_during;
use crate::evidence::SEED;

const NODE: &str = "dave";

fn home(net: &Cluster) -> PathBuf {
    net.file(&format!("nodes/{NODE}"))
}

fn log_dir(net: &Cluster) -> PathBuf {
    home(net).join("data/audit")
}

fn in_home(net: &Cluster, args: &[&str]) -> CommandOutput {
    net.cli.run(&[&["--home", arg(&home(net))], args].concat())
}

/// Verifies the log against the chain of another node.
fn verify(net: &Cluster, flags: &[&str]) -> CommandOutput {
    in_home(net, &[&["--api", &net.api("alice"), "node", "audit"], flags].concat())
}

#[track_caller]
fn assert_finding(output: &CommandOutput, cause: &str) {
    output.assert_error(8, "audit.broken");
    assert_eq!(output.document["cause"], cause, "{}", output.document);
}

/// Waits until the chain has anchored all records of the node, and returns the anchor.
fn wait_for_anchor(net: &Cluster) -> Value {
    let id = net.validator_id(NODE);
    let mut found = None;
    net.wait_until("the whole log is anchored", || {
        let root = get(&net.api(NODE), "/v1/audit/checkpoint").body["root"].clone();
        let anchors = get(&net.api("alice"), "/v1/audit/anchors").body;
        let mut rows = list(&anchors["anchors"]).iter();
        found = rows.find(|row| row["validator"] == id && row["root"] == root).cloned();
        found.is_some()
    });
    found.unwrap()
}

/// Kills the node once it has no seats, runs `change`, and starts the node again. Returns its next
/// anchor.
fn while_down(net: &Cluster, change: impl FnOnce()) -> Value {
    assert_eq!(in_home(net, &["node", "drain"]).code, 0);
    net.wait_for_availability(NODE, AvailabilityState::Drained);
    net.wait_until("no open seats", || net.validators("alice")[NODE].open_seats == 0);
    net.testnet("fault", &["kill", NODE]);
    change();
    net.testnet("fault", &["resume", NODE]);
    net.wait_for_availability(NODE, AvailabilityState::Available);
    wait_for_anchor(net)
}

/// Asserts that the chain, the command and the node itself know of this many gaps.
fn assert_gaps(net: &Cluster, anchor: &Value, gaps: u32) {
    assert_eq!(anchor["gaps"], gaps, "{anchor}");
    assert_finding(&verify(net, &["--known-gaps", &(gaps - 1).to_string()]), "gap");
    let metrics = &net.endpoint(NODE).metrics;
    assert_eq!(metric(metrics, "audit_gaps", &[]), f64::from(gaps));
    let log = fs::read_to_string(home(net).join("log.jsonl")).unwrap();
    let is_alarm = |line: &&str| line.contains("\"audit_gap\"") && line.contains("ERROR");
    assert_eq!(log.lines().filter(is_alarm).count(), gaps as usize);
}

fn cut_to_two_records(net: &Cluster) {
    let path = log_dir(net).join("0000000001.plsr");
    let mut bytes = fs::read(&path).unwrap();
    let mut end = SEGMENT_HEADER_BYTES;
    for _ in 0..2 {
        end += decode_record(&bytes, end, 4 << 10).unwrap().bytes();
    }
    bytes[end..].fill(0);
    fs::write(path, bytes).unwrap();
}

/// Writes a longer log without the record of the last gap, and signs it with the node's key.
fn rewrite(net: &Cluster) {
    let dir = log_dir(net);
    let chain = net.genesis().chain_id;
    let mut kept = records(&dir, chain, 0, usize::MAX).unwrap();
    let gap = kept.iter().position(|record| record.entry.action == "audit_gap");
    kept.remove(gap.expect("the node has recorded the gap"));
    fs::remove_dir_all(&dir).unwrap();
    let operator = SecretKey::from_bytes(&[9; 32]).unwrap();
    let key = Box::new(NodeKeys::make(KeySource::Dev(SEED), NODE, operator).unwrap().peer);
    let files = Arc::new(OsFileSystem);
    let bytes = SegmentSizes::local().audit;
    let (mut log, _) = AuditLog::open(files, &dir, chain, bytes, Some(key), TimeMs::ZERO).unwrap();
    for record in kept.iter().chain(&kept) {
        log.append(record.entry.clone()).unwrap();
    }
    log.checkpoint().unwrap();
    log.sync().unwrap();
}

/// Follows "Replacing the peer key" in `docs/security/keys.md`.
fn replace_peer_key(net: &Cluster, gaps: u32) {
    let password = home(net).join("password");
    let config = home(net).join("node.toml");
    let settings = fs::read_to_string(&config).unwrap();
    let known = ["--known-gaps", &gaps.to_string()];
    let mut new_id = Value::Null;
    let anchor = while_down(net, || {
        fs::remove_file(home(net).join(format!("keys/peer-{NODE}.json"))).unwrap();
        palisade_keystore::file::write_private(&password, b"a new password").unwrap();
        let new =
            in_home(net, &["--password-file", arg(&password), "keys", "new", "--role", "peer"]);
        assert_eq!(new.code, 0, "{}", new.stderr);
        new_id = new.document["peer_id"].clone();
        let mut with_password: toml::Table = settings.parse().unwrap();
        let keys = toml::toml! { password_file = "password" };
        with_password.insert("keys".to_owned(), keys.into());
        fs::write(&config, with_password.to_string()).unwrap();
        assert_finding(&verify(net, &known), "signer");
    });
    // The operator key of a testnet has no password.
    fs::write(&config, settings).unwrap();
    assert_eq!(anchor["gaps"], gaps);
    assert_finding(&verify(net, &known), "peer_id");

    let rotate = || in_home(net, &["validator", "rotate", "--role", "peer"]);
    let sent = rotate();
    assert_eq!(sent.code, 0, "{}", sent.stderr);
    net.wait(&format!("height >= {}", number(&sent.document["height"])));
    assert_eq!(net.validators("alice")[NODE].peer_id, new_id);
    let verified = verify(net, &known);
    assert_eq!(verified.code, 0, "{}", verified.stderr);
    let change = &verified.document["key_changes"][0];
    assert_eq!((&change["from"], &change["to"]), (&anchor["peer_id"], &new_id));
    assert!(rotate().assert_error(5, "tx.inapplicable").contains("keys new --role peer"));
}

#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn a_changed_audit_log_leaves_a_gap_on_the_chain() {
    let net = &Cluster::with_jobs("audit");
    settle_during(net, || {
        wait_for_anchor(net);
        let after_crash = while_down(net, || ());
        assert_eq!(after_crash["gaps"], 0);
        assert!(number(&after_crash["records"]) > 2);
        let intact = verify(net, &[]);
        assert_eq!(intact.code, 0, "{}", intact.stderr);
        assert_eq!(intact.document["chain"]["validator"], net.validator_id(NODE));

        let anchor = while_down(net, || {
            cut_to_two_records(net);
            assert_finding(&verify(net, &[]), "truncated");
        });
        assert_gaps(net, &anchor, 1);
        assert!(number(&anchor["last_gap"]["records"]) >= number(&after_crash["records"]));

        let anchor = while_down(net, || fs::remove_dir_all(log_dir(net)).unwrap());
        assert_gaps(net, &anchor, 2);

        let anchor = while_down(net, || {
            rewrite(net);
            assert_finding(&verify(net, &[]), "rewritten");
        });
        assert_gaps(net, &anchor, 3);

        replace_peer_key(net, 3);
    });
}
