//! Goal: jobs need few requests, are paid for once, and get their results although a node or its
//! event stream fails. Method: fake nodes that run jobs on the real ledger, and count requests.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use palisade_api::ErrorCode;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Tx, TxBody};
use palisade_protocol::units::Fuel;
use palisade_sdk::requests::{RequestBody, Response};
use palisade_sdk::{Client, JobOrder, JobResult, OrderResult, Timeouts, Transport, Wallet};
use palisade_sdk_fixtures::chain::{label, output};
use palisade_sdk_fixtures::example::{agreed, genesis};
use palisade_sdk_fixtures::fake_node::{
    FakeNode, StreamFault, example_file, example_model, problem,
};
use serde_json::json;

use crate::journal::StoredEnding;
use crate::payments::{TwoNodes, wallet};

pub(crate) fn with_order<T>(action: impl FnOnce(JobOrder<'_>) -> T) -> T {
    let model = example_model("demo/echo");
    let request = model.read_request(example_file("demo/echo-x.npy")).unwrap();
    action(JobOrder::new(&model, &[request]).with_fuel_limit(Fuel(1_000)))
}

pub(crate) fn run(client: &Client) -> JobResult {
    let result = with_order(|order| client.run(&wallet(), &order)).unwrap();
    let answer = result.answer().unwrap();
    assert_eq!(answer.response().tensors()[0].name, "label");
    let proof = answer.proof().unwrap();
    assert!(proof.model().is_some() && proof.request().is_some());
    answer.result().clone()
}

/// Runs each of `count` jobs on a thread of its own.
fn run_in_parallel(client: &Client, count: usize) -> Vec<Result<OrderResult, ErrorCode>> {
    with_order(|order| {
        let run = || client.run(&wallet(), &order).map_err(|problem| problem.code);
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..count).map(|_| scope.spawn(run)).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        })
    })
}

#[test]
fn outputs_are_chosen_and_an_unknown_one_costs_nothing() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    let submit = |name: &str| {
        with_order(|order| {
            let tensors = order.requests[0].tensors().to_vec();
            let outputs = vec![name.to_owned()];
            let requests = &[RequestBody::Tensors { tensors, outputs }.into()];
            client.submit(&wallet(), &JobOrder { requests, ..order }).map(|open| open.job().clone())
        })
    };
    assert_eq!(submit("x").unwrap_err().code, ErrorCode::OutputRefused);
    assert!(net.included().is_empty());
    let input = submit("y").unwrap().input;
    assert!(String::from_utf8_lossy(&input.bundle).contains(r#""outputs":["y"]"#));
}

/// A client that believes that a block takes a minute. So within a test it never checks a job for
/// which it expects a notice, and never asks again for a nonce that it knows.
fn patient_client(net: &TwoNodes) -> Client {
    let mut genesis: Genesis = genesis();
    genesis.params.block_interval_ms.0 = 60_000;
    net.nodes[0].edit("palisade.params/1", |it| it["params"]["block_interval_ms"] = json!(60_000));
    let transport = Transport::new(&[&net.nodes[0].url], Default::default()).unwrap();
    Client::new(transport, genesis).with_state_dir(net.state_dir())
}

#[test]
fn a_job_takes_three_requests_on_an_open_connection_and_a_fresh_secret() {
    let net = TwoNodes::start();
    let client = patient_client(&net);
    let node = &net.nodes[0];
    let first = run(&client);
    node.state().requests.clear();
    let second = run(&client);
    let job = second.job();
    let state = node.state();
    // Price and parameters are asked for again after some seconds.
    let requests: Vec<_> = state
        .requests
        .iter()
        .filter(|line| !line.ends_with("/estimate") && !line.ends_with("/params"))
        .collect();
    let of_job = |part| format!("get /v1/jobs/{job}/{part}");
    // The output comes first, because the statement has to wait for the next block.
    assert_eq!(requests, ["post /v1/jobs", &of_job("output"), &of_job("statement")]);
    assert!(state.connections <= 3, "{} connections", state.connections);
    assert_ne!(first.statement().input_root, second.statement().input_root);
}

#[test]
fn many_jobs_share_the_nonce_the_registry_entry_and_the_stream() {
    const JOBS: usize = 40;
    let net = TwoNodes::start();
    let client = patient_client(&net);
    run(&client);
    net.nodes[0].state().requests.clear();
    let ends = run_in_parallel(&client, JOBS);
    let jobs: BTreeSet<_> = ends.into_iter().map(|end| end.unwrap().last_job().job()).collect();
    assert_eq!((jobs.len(), net.included().len()), (JOBS, JOBS + 1));
    let state = net.nodes[0].state();
    let count = |part| state.requests.iter().filter(|line| line.contains(part)).count();
    assert_eq!(["/proof", "/registry/", "/v1/events", "/statement"].map(count), [0, 0, 0, JOBS]);
}

#[test]
fn many_jobs_are_paid_once_each_although_their_node_stops() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    first.state().stops_after_send = true;
    assert!(run_in_parallel(&net.client(&[first, second]), 8).iter().all(Result::is_ok));
    assert_eq!(net.included().len(), 8);
}

#[test]
fn a_rejected_job_leaves_its_nonce_to_the_next_order() {
    let net = TwoNodes::start();
    net.nodes[0].state().rejection_code = Some(ErrorCode::TxInsufficientBalance);
    let ends = run_in_parallel(&net.client(&[&net.nodes[0]]), 6);
    let errors: Vec<_> = ends.into_iter().filter_map(Result::err).collect();
    assert_eq!((errors, net.included().len()), (vec![ErrorCode::TxInsufficientBalance], 5));
}

type Pay = fn(&Client) -> Result<(), ErrorCode>;

/// Each way to wait for a job that is paid for.
const WAYS_TO_PAY: [Pay; 2] = [
    |client| with_order(|order| client.run(&wallet(), &order)).map(drop).map_err(|it| it.code),
    |client| {
        let included = with_order(|order| client.submit(&wallet(), &order)?.wait_for_block());
        included.map(drop).map_err(|it| it.code)
    },
];

#[test]
fn a_job_is_priced_anew_if_its_cached_price_is_too_low() {
    for pay in WAYS_TO_PAY {
        let net = TwoNodes::start();
        let node = &net.nodes[0];
        let client = net.client(&[node]);
        let cached = with_order(|order| client.quote(&order)).unwrap().price;
        node.edit("palisade.job-price/1", |price| price["max_price"] = json!("999000000"));
        node.state().rejection_code = Some(ErrorCode::JobPriceTooLow);
        assert_eq!(pay(&client), Ok(()));
        let included = net.included();
        assert_eq!(included.len(), 1);
        let tx = Signed::<Tx>::from_bytes(&included[0]).unwrap().message;
        assert!(matches!(&tx.body, TxBody::SubmitJob(job) if job.spec.max_price > cached));
        // With the nonce of the rejected job, no node can have both included.
        let rejected = Signed::<Tx>::from_bytes(&node.state().rejected[0]).unwrap().message;
        assert_eq!(tx.nonce, rejected.nonce);
    }
}

#[test]
fn a_job_is_priced_anew_only_once() {
    for pay in WAYS_TO_PAY {
        let net = TwoNodes::start();
        let node = &net.nodes[0];
        node.state().refusal_of_jobs = Some(ErrorCode::JobPriceTooLow);
        assert_eq!(pay(&net.client(&[node])), Err(ErrorCode::JobPriceTooLow));
        assert_eq!(node.state().rejected.len(), 2);
    }
}

#[test]
fn a_job_is_signed_again_after_proof_that_its_nonce_is_used() {
    for pay in WAYS_TO_PAY {
        let net = TwoNodes::start();
        net.nodes[0].state().conflicting_tx = Some(crate::payments::conflicting_tx());
        assert_eq!(pay(&net.client(&[&net.nodes[0]])), Ok(()));
        assert_eq!(net.included().len(), 2);
        let jobs = &net.journal.state().jobs;
        assert!(matches!(jobs[0].ending, Some(StoredEnding::Void(Some(_)))));
        assert_eq!(jobs[1].first_job, jobs[0].open.id);
    }
}

#[test]
fn a_silent_or_refused_stream_only_delays_a_result() {
    for fault in [StreamFault::Silent, StreamFault::Refused] {
        let net = TwoNodes::start();
        net.nodes[0].state().stream_fault = Some(fault);
        run(&net.client(&[&net.nodes[0]]));
    }
}

#[test]
fn the_stream_of_another_node_replaces_a_silent_one() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    first.state().stream_fault = Some(StreamFault::Silent);
    let client = net.client(&[first, second]);
    assert!(run_in_parallel(&client, 3).iter().all(Result::is_ok));
    second.wait_until(|state| state.requests.iter().any(|line| line.contains("/v1/events")));
}

/// The first node never passes the job on, and announces that it has ended.
#[test]
fn a_false_notice_is_no_result() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    first.state().withholds = true;
    first.state().stream_fault = Some(StreamFault::AnnouncesPending);
    let timeouts = Timeouts { retry: Duration::from_secs(60), ..Timeouts::default() };
    run(&net.client_with(&[first, second], timeouts));
    assert!(first.state().requests.iter().any(|line| line.ends_with("/statement")));
    assert_eq!(net.included().len(), 1);
}

/// A node after whose notice alone a client asks for a statement, and whose first output is changed.
fn announcing_node(net: &TwoNodes, change: fn(Vec<u8>) -> Vec<u8>) -> &FakeNode {
    let node = &net.nodes[0];
    node.edit("palisade.job/1", |job| job["status"] = json!("running"));
    let asked = AtomicUsize::new(0);
    node.lie("/output", move |_, (status, body)| match asked.fetch_add(1, Ordering::Relaxed) {
        0 => (status, change(body)),
        _ => (status, body),
    });
    node
}

/// The requests for outputs and statements, in their order.
fn downloads(node: &FakeNode) -> Vec<&'static str> {
    let kind = |line: &String| ["/output", "/statement"].into_iter().find(|it| line.ends_with(it));
    node.state().requests.iter().filter_map(kind).collect()
}

/// The caller of an order may want to reserve memory for it, by the length in the statement.
#[test]
fn a_large_output_is_downloaded_only_after_its_statement() {
    let net = TwoNodes::start();
    net.chain.lock().respond = |request, limits| {
        let mut response = label(request, limits);
        if let Response::Tensors { tensors, .. } = &mut response {
            tensors[0].dims = vec![40_000];
            tensors[0].elements = vec![0; 40_000 * size_of::<i64>()];
        }
        response
    };
    let node = announcing_node(&net, |output| output);
    run(&net.client(&[node]));
    assert_eq!(downloads(node), ["/statement", "/output"]);
}

#[test]
fn a_false_early_output_is_downloaded_again() {
    let net = TwoNodes::start();
    let node = announcing_node(&net, |output| vec![0; output.len()]);
    run(&net.client(&[node]));
    assert_eq!(downloads(node), ["/output", "/statement", "/output"]);
}

#[test]
fn a_node_cannot_report_for_ever_that_a_job_runs() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    first.edit("palisade.job/1", |job| job["status"] = json!("running"));
    let job = agreed().job();
    let ended = net.impatient_client(&[first, second]).wait(&job, |_| {}).unwrap();
    assert_eq!(ended.proven().proof(), agreed().proof());
}

#[test]
fn outputs_come_from_the_first_node_that_has_the_right_ones() {
    for lie in
        [problem(ErrorCode::BlobMissing), (200, output(&palisade_protocol::digest::JobId::ZERO))]
    {
        let net = TwoNodes::start();
        let [first, second] = &net.nodes;
        first.replace("/output", lie.0, &lie.1);
        let client = net.client(&[first, second]);
        assert_eq!(
            client.result(&agreed(), &Wallet::dev("client-0").unwrap()).unwrap().blob(),
            output(&agreed().job())
        );
        let other_client = client.result(&agreed(), &Wallet::dev("client-1").unwrap());
        assert_eq!(other_client.unwrap_err().code, ErrorCode::AuthRole);
    }
}

#[test]
fn the_price_of_a_node_is_kept_within_what_the_genesis_allows() {
    let params = genesis().params;
    for (claimed, seats) in [("1", 2), ("999000000", params.validators_max)] {
        let net = TwoNodes::start();
        net.nodes[0].edit("palisade.job-price/1", move |price| price["max_price"] = json!(claimed));
        let price = with_order(|order| net.client(&[&net.nodes[0]]).quote(&order)).unwrap().price;
        let honest = run(&net.client(&[&net.nodes[1]]));
        assert_eq!(
            price,
            params.price_min(&net.chain.lock().jobs[&honest.job()].spec, seats.try_into().unwrap())
        );
    }
}

#[test]
fn the_input_of_a_running_job_is_sent_again_after_a_node_has_failed() {
    let net = TwoNodes::start();
    let node = &net.nodes[0];
    let asked = AtomicUsize::new(0);
    node.state().stream_fault = Some(StreamFault::Refused);
    node.lie("/v1/jobs/", move |path, (status, body)| {
        if path.ends_with("/estimate") {
            return (status, body);
        }
        match asked.fetch_add(1, Ordering::Relaxed) {
            0 => problem(ErrorCode::NodeStopping),
            1 | 2 => {
                let mut job: serde_json::Value = serde_json::from_slice(&body).unwrap();
                job["status"] = json!("running");
                (status, job.to_string().into_bytes())
            }
            _ => (status, body),
        }
    });
    run(&net.client(&[node]));
    assert!(node.state().requests.iter().filter(|line| *line == "post /v1/jobs").count() > 1);
    assert_eq!(net.included().len(), 1);
}
