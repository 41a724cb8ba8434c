//! Goal: a node that stops answering is left at any point of a job, which is paid once. Method: a fake node that
//! hangs while it holds its state, and timeouts of an hour, so that waiting for one would never pass.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use palisade_api::ErrorCode;
use palisade_clock::poll;
use palisade_sdk::{Client, Timeouts, Transport};
use palisade_sdk_fixtures::example::genesis;
use palisade_sdk_fixtures::fake_node::FakeNode;
use serde_json::json;

use crate::jobs::{run, with_order};
use crate::payments::{TwoNodes, wallet};

const HOUR: Duration = Duration::from_secs(3_600);

fn patient_client(net: &TwoNodes) -> Client {
    net.client_with(&[&net.nodes[0], &net.nodes[1]], Timeouts::within(HOUR))
}

/// The node acts on one more request than it answers, and hangs until the result is dropped.
fn freeze_after(node: &FakeNode, answers: usize) -> Sender<()> {
    let (frozen, thawed) = channel();
    let count = AtomicUsize::new(0);
    node.lie("/", move |_, response| {
        if count.fetch_add(1, Ordering::Relaxed) >= answers {
            thawed.recv().unwrap_or_default();
        }
        response
    });
    frozen
}

#[test]
fn a_job_is_paid_once_wherever_its_node_freezes() {
    let healthy = TwoNodes::start();
    run(&patient_client(&healthy));
    let requests = healthy.nodes[0].state().requests.len();
    let freeze_and_run = |answers| {
        let net = TwoNodes::start();
        let _frozen = freeze_after(&net.nodes[0], answers);
        let client = patient_client(&net);
        let jobs = [run(&client).job(), run(&client).job()];
        assert_ne!(jobs[0], jobs[1]);
        assert_eq!(net.included().len(), 2, "after {answers} answers");
    };
    std::thread::scope(|scope| {
        for answers in 0..requests {
            scope.spawn(move || freeze_and_run(answers));
        }
    });
}

#[test]
fn a_node_that_freezes_with_an_accepted_job_is_left_before_the_job_is_checked() {
    let net = TwoNodes::start();
    let block_ms = 3_600_000;
    let mut genesis = genesis();
    genesis.params.block_interval_ms.0 = block_ms;
    for node in &net.nodes {
        node.edit("palisade.params/1", move |it| {
            it["params"]["block_interval_ms"] = json!(block_ms)
        });
    }
    let transport = patient_client(&net).transport().clone();
    let client = Client::new(transport, genesis).with_state_dir(net.state_dir());
    let wallet = wallet();
    net.nodes[0].state().withholds = true;
    with_order(|order| {
        let open = client.submit(&wallet, &order).unwrap();
        net.nodes[0].wait_until(|node| node.requests.iter().any(|it| it.contains("/v1/events")));
        let _frozen = net.nodes[0].state();
        open.wait().unwrap().answer().unwrap();
    });
    assert_eq!(net.included().len(), 1);
}

#[test]
fn a_frozen_node_gets_no_requests_until_it_answers_again() {
    let net = TwoNodes::start();
    let frozen = freeze_after(&net.nodes[0], 0);
    let transport = patient_client(&net).transport().clone();
    let first: Transport = transport.each_node().next().unwrap();
    transport.params().unwrap();
    assert_eq!(transport.url(), net.nodes[1].url);
    transport.fail_over();
    assert_eq!(transport.url(), net.nodes[1].url);
    let problem = first.params().unwrap_err();
    assert_eq!(problem.code, ErrorCode::ApiUnreachable);
    assert!(problem.detail.ends_with("may be frozen or cut off"), "{problem}");

    drop(frozen);
    assert!(poll(Duration::from_secs(60), || first.status().ok()).is_some());
    let asked = net.nodes[0].state().requests.iter().filter(|it| it.contains("params")).count();
    assert_eq!(asked, 1);
}

#[test]
fn a_slow_node_is_waited_for_while_no_other_answers() {
    let net = TwoNodes::start();
    let frozen = freeze_after(&net.nodes[0], 0);
    net.nodes[1].replace("/v1/status", 502, b"");
    let client = patient_client(&net);
    std::thread::scope(|scope| {
        let asking = scope.spawn(|| client.transport().params());
        net.nodes[1].wait_until(|node| node.requests.len() >= 2);
        drop(frozen);
        asking.join().unwrap().unwrap();
    });
    assert_eq!(client.transport().url(), net.nodes[0].url);
}
