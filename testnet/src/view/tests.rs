//! Tests of `LiveView`, which supplies the values for expressions such as `finality_p95 < 2s`. Stub
//! HTTP servers stand in for the nodes.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use super::*;
use crate::expect::{KnownNames, Truth, evaluate, parse};
use crate::plan::{Isolation, PlannedNode};

#[test]
fn kind_names_are_normalized_to_snake_case() {
    for name in ["DoubleVote", "double-vote", "double_vote"] {
        assert_eq!(to_snake_case(name), "double_vote");
    }
}

/// Serves a finality histogram in which all `commits` took at most `bound` seconds. Returns its
/// URL.
fn serve_metrics(bound: &str, commits: u32) -> String {
    let row = |le: &str, count| format!("{FINALITY_METRIC}_bucket{{le=\"{le}\"}} {count}\n");
    let page = format!("{}{}", row(bound, commits), row("+Inf", commits));
    serve(move |_| page.clone())
}

/// Starts an HTTP server that responds with `page(request_head)`. Returns its `/metrics` URL.
fn serve(page: impl Fn(&str) -> String + Send + 'static) -> String {
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/metrics", socket.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in socket.incoming().flatten() {
            let mut head = [0; 4096];
            let length = stream.read(&mut head).unwrap_or(0);
            let page = page(&String::from_utf8_lossy(&head[..length]));
            let answer = format!(
                "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{page}",
                page.len()
            );
            drop(stream.write_all(answer.as_bytes()));
        }
    });
    url
}

#[test]
fn checks_of_all_nodes_are_unknown_while_none_runs() {
    let nodes = [("alice", UNREACHABLE, NodeState::Halted)];
    for check in ["supply_conserved", "audit_ok"] {
        assert_eq!(evaluate_on(&nodes, check), Truth::Unknown, "{check}");
    }
}

/// URL of a node that does not answer.
const UNREACHABLE: &str = "http://127.0.0.1:1/metrics";

/// Evaluates the expression `text` on nodes given as (name, metrics URL, state). The server of the
/// metrics also serves the API. A node named `mallory` is byzantine.
fn evaluate_on(nodes: &[(&str, &str, NodeState)], text: &str) -> Truth {
    let planned = |(name, ..): &(&str, &str, NodeState)| PlannedNode {
        name: (*name).to_owned(),
        validator: String::new(),
        peer_id: String::new(),
        p2p: String::new(),
        start_at: None,
        byzantine: (*name == "mallory").then(|| ("flood".to_owned(), 0)),
    };
    let plan = Plan {
        name: "default".into(),
        chain_name: "palisade-local-1".into(),
        chain_id: String::new(),
        slot: 77,
        api_port: None,
        metrics_port: None,
        mode: Isolation::Process,
        delays: Vec::new(),
        nodes: nodes.iter().map(planned).collect(),
    };
    let report = |(name, metrics, state): &(&str, &str, NodeState)| NodeReport {
        name: (*name).to_owned(),
        pid: None,
        state: *state,
        restarts: 0,
        exit_code: None,
        api: metrics.trim_end_matches("/metrics").to_owned(),
        metrics: (*metrics).to_owned(),
    };
    let dir = NetDir::at("nowhere");
    let view = LiveView::new(&dir, &plan, nodes.iter().map(report).collect(), &[]);
    let names = KnownNames { nodes: plan.names() };
    evaluate(&parse(text, &names).unwrap(), &view)
}

#[test]
fn jobs_are_counted_on_all_pages() {
    let url = serve(|head| {
        let after = (!head.contains("after=first")).then_some("first");
        let jobs = [serde_json::json!({ "state": "settled" }), Value::Null];
        serde_json::json!({ "jobs": jobs, "after": after }).to_string()
    });
    let nodes = [("alice", url.as_str(), NodeState::Running)];
    let text = "jobs(paid) == 2 && jobs(failed) == 0";
    assert_eq!(evaluate_on(&nodes, text), Truth::True);
}

#[test]
fn finality_is_that_of_the_slowest_honest_node() {
    use NodeState::{Killed, Running};
    let (quick, slow, no_commits) =
        (serve_metrics("0.5", 40), serve_metrics("2", 40), serve_metrics("2", 0));
    let quick_alice_and = |other| [("alice", quick.as_str(), Running), other];
    let slow_bob = quick_alice_and(("bob", slow.as_str(), Running));
    assert_eq!(evaluate_on(&slow_bob, "finality_p95 < 2s"), Truth::True);
    assert_eq!(evaluate_on(&slow_bob, "finality_p95 < 1s"), Truth::False);
    // Byzantine nodes do not count, and neither do nodes that an injected fault has taken down.
    for other in [("mallory", slow.as_str(), Running), ("bob", UNREACHABLE, Killed)] {
        assert_eq!(evaluate_on(&quick_alice_and(other), "finality_p95 < 1s"), Truth::True);
    }
    // If a running node does not answer or has no data yet, the result is unknown.
    for page in [UNREACHABLE, no_commits.as_str()] {
        let nodes = quick_alice_and(("bob", page, Running));
        for text in ["finality_p95 < 2s", "finality_p95 > 2s", "!(finality_p95 < 2s)"] {
            assert_eq!(evaluate_on(&nodes, text), Truth::Unknown, "{page} {text}");
        }
    }
    let all_down = [("alice", UNREACHABLE, Killed)];
    assert_eq!(evaluate_on(&all_down, "finality_p95 < 2s"), Truth::Unknown);
}
