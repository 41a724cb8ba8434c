//! Goal: a running testnet gives correct answers to queries for its status, logs and events, and to
//! look-ups by id prefix. Method: query one testnet through the API and the command line. Each
//! function that the test calls checks one kind of query.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use palisade_fixtures::cli::{CommandOutput, list, text};
use palisade_fixtures::cluster::{Cluster, NAMES, WAIT_TIMEOUT, poll};
use serde_json::Value;

#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn running_testnet_answers_queries() {
    let net = Cluster::up("questions");
    net.wait("height >= 4 && agree && finality_p95 < 60s");
    net.assert_holds(&["finality_p95 > 0ms", "!(finality_p95 < 1ms)"]);
    let txs: Vec<Value> = (0..3).map(|_| transfer(&net)).collect();
    transactions_are_found_by_id_prefix(&net, text(&txs[0]["tx"]));
    logs_are_filtered_by_time_and_event(&net);
    api_reports_network_state(&net);
    event_streams_resume_after_an_id(&net);
    port_conflict_names_the_testnet(&net);
    status_names_a_validator_that_does_not_vote(&net);
    status_reports_missing_voting_power(&net);
}

/// With one of four validators down, the check fails, but the node stays ready and keeps earning.
fn status_names_a_validator_that_does_not_vote(net: &Cluster) {
    let peers = net.ask("alice", &["status", "--peers"]);
    assert!(
        peers["peers"].as_array().unwrap().iter().any(|it| it["name"] == "bob.example"),
        "{peers}"
    );
    net.testnet("fault", &["kill", "bob"]);
    let failed_check = poll(WAIT_TIMEOUT, || {
        let output = net.try_ask("alice", &["status", "--check"]);
        output.stderr.contains("check.validators").then_some(output)
    });
    let message = failed_check.expect("alice never misses bob").assert_error(8, "check.validators");
    assert!(
        message.contains("bob.example does not vote; one more loss stops the chain"),
        "{message}"
    );
    let by_name = net.ask("alice", &["status", "--validator", "bob.example"]);
    assert_eq!(by_name["id"], net.validator_id("bob"));
    net.wait_until("alice is ready", || {
        net.try_ask("alice", &["status", "--probe", "ready"]).code == 0
    });
    assert_eq!(net.ask("alice", &["status", "--until", "earning"])["can_earn"], true);
}

/// With two of four validators down, the status names the missing voting power as the cause.
fn status_reports_missing_voting_power(net: &Cluster) {
    net.testnet("fault", &["kill", "carol"]);
    let failed_check = poll(WAIT_TIMEOUT, || {
        let output = net.try_ask("alice", &["status", "--check"]);
        // The votes cease before the connections time out.
        output.stderr.contains("reachable").then_some(output)
    });
    let message = failed_check
        .expect("alice never reports check.commit_age")
        .assert_error(8, "check.commit_age");
    assert!(message.contains("50 % of the voting power is reachable"), "{message}");
}

fn transfer(net: &Cluster) -> Value {
    net.ask("alice", &["account", "transfer", "client-1", "1PAL"])
}

fn transactions_are_found_by_id_prefix(net: &Cluster, id: &str) {
    for digits in [8, 12, 64] {
        let found = net.ask("alice", &["chain", "show", &id[..digits]]);
        assert_eq!((found["id"].as_str(), found["status"].as_str()), (Some(id), Some("included")));
    }
    let upper_case = net.ask("alice", &["chain", "show", &id[..10].to_uppercase()]);
    assert_eq!(upper_case["id"], id);
    for (invalid, word) in
        [("abcdef0", "first 8"), ("not-an-id", "first 8"), ("00000000", "begins")]
    {
        let message =
            net.try_ask("alice", &["chain", "show", invalid]).assert_error(3, "tx.unknown");
        assert!(message.contains(word), "{invalid}: {message}");
    }
    for invalid in ["0000000", "../../v1/status", "00000000"] {
        net.try_ask("alice", &["chain", "slashes", invalid]).assert_error(3, "evidence.unknown");
    }
}

/// The lines that `testnet logs` prints.
fn logs(net: &Cluster, args: &[&str]) -> Vec<Value> {
    let all = [&["testnet", "logs", "--name", "questions"], args].concat();
    let output = net.cli.command(&all).output().unwrap();
    assert!(output.status.success(), "{args:?}: {}", CommandOutput::from(output).stderr);
    let text = String::from_utf8(output.stdout).unwrap();
    let lines = text.lines().map(serde_json::from_str);
    lines.collect::<Result<_, _>>().unwrap()
}

fn logs_are_filtered_by_time_and_event(net: &Cluster) {
    let all = logs(net, &[]);
    let since = |time: &str| logs(net, &["--since", time]).len();
    assert!(since("60m") >= all.len(), "nothing is older than an hour");
    let started = logs(net, &["--event", "node_started"]);
    let recent = logs(net, &["--event", "node_started", "--since", "500ms"]);
    assert_eq!(recent, Vec::<Value>::new(), "the nodes started more than 500 ms ago");
    assert_eq!(started.len(), NAMES.len(), "{started:?}");
    let alice = logs(net, &["alice", "--event", "node_started", "--since", "60m"]);
    assert!(alice.len() == 1 && alice[0]["node"] == "alice", "{alice:?}");
    assert_eq!(logs(net, &["--event", "timestamp"]).len(), 0, "field names must not match");
    net.assert_holds(&["log(alice, \"node_started\") == 1", "log(alice, \"timestamp\") == 0"]);
    for bad in ["soon", "30", "1500us", "99999999999999999999s"] {
        let message = net.try_testnet("logs", &["--since", bad]).assert_error(78, "testnet.config");
        assert!(message.contains("--since") && message.contains("10s"), "{message}");
    }
}

fn get(net: &Cluster, path: &str) -> Value {
    palisade_fixtures::client::Client::new(net, "client-0").get(path).body
}

fn api_reports_network_state(net: &Cluster) {
    let network = get(net, "/v1/network");
    assert_eq!(network["schema"], "palisade.network/1");
    assert_eq!((&network["peers"]["total"], &network["bans"]), (&3.into(), &0.into()));
    let validators = &network["validators"];
    assert_eq!((&validators["total"], &validators["reached"]), (&4.into(), &4.into()));
    assert_eq!(validators["reached_power"], validators["total_power"]);

    let sandbox = get(net, "/v1/sandbox");
    let status = get(net, "/v1/status");
    assert_eq!(sandbox["tier"], status["sandbox"]["tier"]);
    assert_eq!(sandbox["open"], status["sandbox"]["open"]);
    assert!(sandbox["kills"]["memory_limit"].is_u64(), "{sandbox}");
    assert!(sandbox["ended"]["exited"].is_u64(), "{sandbox}");

    let client = palisade_fixtures::client::Client::new(net, "client-0");
    let price = client.post("/v1/jobs/estimate", br#"{"fuel_limit": 1000000}"#);
    assert_eq!(price.body["schema"], "palisade.job-price/1", "{price:?}");

    for name in NAMES {
        let id = net.validator_id(name);
        // The chain moves on between two requests, so each validator is asked until its turn is near.
        let duties = poll(WAIT_TIMEOUT, || {
            let duties = get(net, &format!("/v1/validators/{id}/duties"));
            (!list(&duties["proposes"]).is_empty()).then_some(duties)
        });
        let duties = duties.unwrap_or_else(|| panic!("{name} never proposes"));
        assert_eq!((&duties["validator"], &duties["votes"]), (&id.into(), &true.into()));
        assert_eq!(list(&duties["seats"]).len(), 0, "nobody submitted a job");
    }
    let unknown = get(net, "/v1/validators/palval1x/duties");
    assert_eq!(unknown["code"], "validator.unknown");
}

/// Reads `count` events from alice's server-sent event stream and returns their ids, which begin
/// with the height. `after` is sent as `Last-Event-ID`.
fn event_ids(net: &Cluster, after: Option<&str>, count: usize) -> Vec<String> {
    let api = net.api("alice");
    let address = api.trim_start_matches("http://");
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let resume = after.map(|id| format!("Last-Event-ID: {id}\r\n")).unwrap_or_default();
    write!(socket, "GET /v1/events HTTP/1.1\r\nHost: {address}\r\n{resume}\r\n").unwrap();
    let lines = BufReader::new(socket).lines().map(Result::unwrap);
    let ids = lines.filter_map(|line| line.strip_prefix("id: ").map(str::to_owned));
    ids.take(count).collect()
}

fn event_streams_resume_after_an_id(net: &Cluster) {
    let all = event_ids(net, Some("0-0"), 3);
    for (index, id) in all.iter().enumerate().take(2) {
        let rest = event_ids(net, Some(id), 2 - index);
        assert_eq!(rest, all[index + 1..], "after {id}");
    }
    // A reader without `Last-Event-ID` gets only new events.
    let last = all.last().unwrap();
    let newest = std::thread::scope(|scope| {
        let reader = scope.spawn(|| event_ids(net, None, 1));
        while !reader.is_finished() {
            transfer(net);
        }
        reader.join().unwrap()
    });
    let height = |id: &str| id.split('-').next().unwrap().parse::<u64>().unwrap();
    assert!(height(&newest[0]) > height(last), "{newest:?} after {last}");
    let invalid = get(net, "/v1/events?topics=weather");
    assert_eq!(invalid["code"], "api.bad_request");
}

fn port_conflict_names_the_testnet(net: &Cluster) {
    let api = net.api("alice");
    let port = api.rsplit(':').next().unwrap();
    let output =
        net.cli.run(&["testnet", "up", "--detach", "--name", "second", "--api-port", port]);
    let message = output.assert_error(4, "testnet.unavailable");
    assert!(message.contains("palisade") && !message.contains("(exe)"), "{message}");
    assert!(message.contains("questions"), "the testnet is not named: {message}");
    assert!(message.contains("--api-port"), "{message}");
    // Tools such as `ps` show the same process name as the error.
    for pid in net.endpoints().nodes.iter().map(|node| node.pid.unwrap()) {
        let comm = std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap();
        assert_eq!(comm.trim(), "palisade");
    }
}
