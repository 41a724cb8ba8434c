//! Goal: a validator that has skipped blocks says which statements it lacks, fetches them, and then serves an
//! audit by itself. Method: on a members' chain, dave is down while jobs run, and comes back by a snapshot.

use palisade_fixtures::cli::{arg, list, number, text};
use palisade_fixtures::client::get;
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_fixtures::metrics::metric;
use palisade_fixtures::paths::example;
use serde_json::{Value, json};

const NODE: &str = "dave";
const OTHERS: [&str; 3] = ["alice", "bob", "carol"];
const SNAPSHOT_INTERVAL: u32 = 10;

fn start_with_frequent_snapshots() -> Cluster {
    let mut net = Cluster::members_only("statements", "");
    net.testnet("down", &[]);
    for name in NAMES {
        let file = net.file(&format!("nodes/{name}/node.toml"));
        let mut config: toml::Table = std::fs::read_to_string(&file).unwrap().parse().unwrap();
        let storage = config["storage"].as_table_mut().unwrap();
        storage.insert("snapshot_interval".to_owned(), SNAPSHOT_INTERVAL.into());
        std::fs::write(file, config.to_string()).unwrap();
    }
    net.start_again(&[]);
    net
}

fn decide(net: &Cluster, reference: &str) {
    let request = json!({"task": "classification", "text": "good", "reference": reference});
    net.ask("alice", &["run", "credit", &request.to_string()]);
}

fn fault(net: &Cluster, verb: &str, nodes: &[&str]) {
    for node in nodes {
        net.testnet("fault", &[verb, node]);
    }
}

fn status(net: &Cluster) -> Value {
    net.try_ask(NODE, &["status"]).document
}

fn wait_for_all_statements(net: &Cluster) {
    net.wait_until("all statements", || status(net)["missing_statement_blocks"] == 0);
}

#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn a_node_that_has_skipped_blocks_serves_an_audit_of_them() {
    let net = &start_with_frequent_snapshots();
    let home = net.file(&format!("nodes/{NODE}"));
    let model = example("demo/tiny-classifier");
    let policy = "--policy=flag:approved=0,declined=0.9999";
    net.ask("alice", &["model", "import", "--name=credit", policy, arg(&model)]);
    decide(net, "before");
    fault(net, "kill", &[NODE]);
    decide(net, "meanwhile");
    net.ask("alice", &["decisions", "export", "--file=all.jsonl"]);
    let decided = net.height("alice");
    net.wait(&format!("height(alice) > {}", decided + 2 * u64::from(SNAPSHOT_INTERVAL)));
    let checkpoint = get(&net.api("alice"), "/v1/status").body["checkpoint"].clone();
    let checkpoint = text(&checkpoint);
    let reset = ["node", "restore", "--from-peers", "--checkpoint", checkpoint];
    net.cli.json(&[&["--home", arg(&home)], &reset[..]].concat());

    let account = net.account("client-0").address;
    let audit = || {
        let scope = ["--model", "credit", "--account", &account, "--from", "2020-01-01"];
        let args = [&["audit", "all.jsonl", "--sample=0", "--checkpoint", checkpoint], &scope[..]];
        net.try_ask(NODE, &args.concat())
    };
    let assert_audit_is_clean = || {
        let audited = audit();
        assert_eq!(audited.code, 0, "{}", audited.stderr);
        assert!(text(&audited.document["headline"]).contains("2 requests with 2 decisions"));
    };

    // Its own statements end before the gap, as those of an old backup do.
    fault(net, "resume", &[NODE]);
    net.wait(&format!("height({NODE}) > {}", net.height("alice")));
    assert_eq!(get(&net.api(NODE), &format!("/v1/blocks/{decided}")).body["code"], "block.pruned");
    wait_for_all_statements(net);
    net.assert_no_peer_incidents(&NAMES);
    fault(net, "kill", &OTHERS);
    assert_audit_is_clean();

    // It has none from before its snapshot, as on a new host, and no peer is there.
    fault(net, "kill", &[NODE]);
    std::fs::remove_dir_all(home.join("data/statements")).unwrap();
    fault(net, "resume", &[NODE]);
    let gauge = || metric(&net.endpoint(NODE).metrics, "history_statement_gap_blocks", &[]);
    net.wait_until("the node is up", || status(net)["missing_statement_blocks"].is_u64());
    assert!(number(&status(net)["missing_statement_blocks"]) >= decided);
    net.wait_until("the metric shows the gap", || gauge() >= decided as f64);
    let checked = net.cli.run(&["--home", arg(&home), "node", "check"]).document;
    let row = list(&checked["checks"]).iter().find(|row| row["check"] == "statements");
    assert_eq!(row.map(|row| text(&row["verdict"])), Some("degraded"), "{checked}");
    assert!(audit().stderr.contains("history.statements_missing"));

    fault(net, "resume", &["alice"]);
    wait_for_all_statements(net);
    net.wait_until("the metric shows no gap", || gauge() < 1.0);
    fault(net, "kill", &["alice"]);
    assert_audit_is_clean();
}
