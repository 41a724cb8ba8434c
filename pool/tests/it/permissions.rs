//! What a hostile worker can do on a broker with the generated configuration.

use nix::sys::signal::Signal;
use palisade_pool::access::{AccessError, PoolMember};
use palisade_pool::subjects;

use crate::fixture::{RawClient, TestPool, name, wait_until};

const PULL: &str = "$JS.API.CONSUMER.MSG.NEXT.SEATS.long";
const ACK: &str = "$JS.ACK.SEATS.long.1.1.1.1.1";

fn publish(subject: &str, reply: &str, body: &str) -> String {
    format!("PUB {subject} {reply} {}\r\n{body}", body.len())
}

fn node_of(pool: &TestPool) -> RawClient {
    let mut node = pool.raw_client("node");
    assert!(node.may("SUB inbox.node.x 1"));
    node
}

/// Sends a request to JetStream, and returns its response.
fn request(node: &mut RawClient, subject: &str, body: &str) -> String {
    node.send(&publish(subject, "inbox.node.x", body));
    node.next(&["{"]).unwrap()
}

fn create_queue_with_a_ticket(node: &mut RawClient) {
    let stream = r#"{"name":"SEATS","storage":"memory","subjects":["seat.>"]}"#;
    let consumer =
        r#"{"stream_name":"SEATS","config":{"durable_name":"long","ack_policy":"explicit"}}"#;
    for (subject, body) in [
        ("$JS.API.STREAM.CREATE.SEATS", stream),
        ("$JS.API.CONSUMER.DURABLE.CREATE.SEATS.long", consumer),
        ("seat.long.1", "ticket"),
    ] {
        let response = request(node, subject, body);
        assert!(!response.contains("error"), "{response}");
    }
}

#[test]
#[ignore = "long: starts nats-server"]
fn long_a_worker_may_use_only_its_own_subjects() {
    let pool = TestPool::new();
    let _broker = pool.start_broker();
    let mut worker = pool.raw_client("workers/a");
    assert!(worker.may("SUB inbox.a.> 1"));
    for subject in [">", "*.*.*", "ask.a.node", "inbox.*.x", "inbox.b.>", "inbox.node.>", "$JS.>"] {
        assert!(!worker.may(&format!("SUB {subject} 2")), "{subject}");
        assert!(!worker.may(&format!("SUB {subject} queue 3")), "{subject}");
    }
    for subject in ["ask.a.node", PULL, ACK] {
        assert!(worker.may(&publish(subject, "", "")), "{subject}");
    }
    for subject in [
        "ask.b.node",
        "ask.*.node",
        "inbox.a.x",
        "inbox.node.x",
        "seat.long.1",
        "$JS.API.STREAM.CREATE.COPY",
        "$JS.API.STREAM.UPDATE.SEATS",
        "$SYS.REQ.ACCOUNT.PING.CONNZ",
    ] {
        assert!(!worker.may(&publish(subject, "", "")), "{subject}");
    }

    std::fs::copy(TestPool::new().file("node"), pool.file("foreign")).unwrap();
    assert!(!pool.raw_client("foreign").is_connected());
    assert!(!pool.raw_client("broker").is_connected());
}

/// The broker answers pulls and acknowledgements to any reply subject, with its own permissions.
/// Goal: a worker cannot use that to speak for another worker, or to create a stream that records others.
#[test]
#[ignore = "long: starts nats-server"]
fn long_a_foreign_reply_subject_forges_no_request() {
    let pool = TestPool::new();
    let _broker = pool.start_broker();
    let mut node = node_of(&pool);
    let mut worker = pool.raw_client("workers/a");
    create_queue_with_a_ticket(&mut node);
    assert!(node.may("SUB ask.*.* 2"));
    let recorder = r#"{"name":"COPY","storage":"memory","subjects":["inbox.>"]}"#;
    worker.send(&publish(ACK, "$JS.API.STREAM.CREATE.COPY", recorder));
    for (subject, body, reflected) in [(PULL, "1", "ticket"), (PULL, "{x", ""), (ACK, "+WPI", "")] {
        worker.send(&publish(subject, "ask.b.node", body));
        let header = node.next(&["MSG"]).unwrap();
        let fields: Vec<&str> = header.split(' ').collect();
        assert!(!subjects::is_in_inbox("b", fields[3]), "{header}");
        assert_eq!(node.next(&[""]).unwrap(), reflected);
    }
    assert!(request(&mut node, "$JS.API.STREAM.INFO.COPY", "").contains("not found"));
}

#[test]
#[ignore = "long: starts nats-server"]
fn long_the_broker_refuses_a_stream_on_disk_even_after_a_reload() {
    let mut pool = TestPool::new();
    let broker = pool.start_broker();
    create_queue_with_a_ticket(&mut node_of(&pool));
    let check = |mut node: RawClient| {
        let stream = r#"{"name":"DISK","storage":"file"}"#;
        let response = request(&mut node, "$JS.API.STREAM.CREATE.DISK", stream);
        assert!(response.contains("insufficient"), "{response}");
        assert!(request(&mut node, "$JS.API.STREAM.INFO.SEATS", "").contains(r#""messages":1,"#));
    };
    check(node_of(&pool));
    let mut revoked = pool.raw_client("workers/a");
    assert!(revoked.is_connected());
    pool.authority.revoke(&name("a")).unwrap();
    broker.signal(Signal::SIGHUP);
    wait_until(|| !revoked.is_connected());
    check(node_of(&pool));
}

#[test]
#[ignore = "long: starts nats-server"]
fn long_a_revoked_worker_is_cut_off_even_if_its_name_is_added_again() {
    let mut pool = TestPool::new();
    let broker = pool.start_broker();
    let member = PoolMember::Worker(name("a"));
    std::fs::copy(pool.file("workers/a"), pool.file("stolen")).unwrap();
    let mut thief = pool.raw_client("stolen");
    let mut other = pool.raw_client("workers/b");
    assert!(thief.is_connected() && other.is_connected());

    pool.renew();
    pool.authority.revoke(&name("a")).unwrap();
    pool.authority.add(&name("a")).unwrap();
    broker.signal(Signal::SIGHUP);
    wait_until(|| !thief.is_connected());
    wait_until(|| pool.problem_of("workers/a", &member).is_none());
    let problem = pool.problem_of("stolen", &member);
    assert!(matches!(problem, Some(AccessError::NotListed { .. })), "{problem:?}");
    assert!(other.is_connected(), "a renewal leaves the previous certificate valid");
}
