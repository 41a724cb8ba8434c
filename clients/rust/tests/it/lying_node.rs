//! Goal: no lie of a node becomes a result. Method: a fake node serves example jobs, first
//! correctly and then with one lie; the client must fail for that reason.

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{JobId, TxId};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::statement::Statement;
use palisade_protocol::units::Amount;
use palisade_sdk::{Client, JobResult, ModelHandle, Transport, Wallet};
use palisade_sdk_fixtures::chain::output;
use palisade_sdk_fixtures::example::{self, GENESIS, agreed, contested};
use palisade_sdk_fixtures::fake_node::{FakeNode, example_model, json_response, problem};
use serde_json::json;

use crate::jobs::with_order;
use crate::payments::{TwoNodes, wallet};

/// Waits for the example job `agreed` and fetches its outputs.
fn result(client: &Client) -> Result<JobResult, Problem> {
    let job = client.wait(&agreed().job(), |_| {})?;
    client.result(job.proven(), &Wallet::dev("client-0")?)
}

/// Asserts that `action` succeeds with an honest node, and fails after `lie` with this code and a
/// detail that contains `reason`.
#[track_caller]
fn assert_refused<T>(
    action: impl Fn(&Client) -> Result<T, Problem>,
    lie: impl FnOnce(&FakeNode),
    code: ErrorCode,
    reason: &str,
) {
    let net = TwoNodes::start();
    let node = &net.nodes[0];
    assert_eq!(action(&net.client(&[node])).err(), None, "with an honest node");
    lie(node);
    let problem = action(&net.impatient_client(&[node])).err().expect("the lie was believed");
    assert_eq!(problem.code, code, "{problem}");
    assert!(problem.detail.contains(reason), "{problem}");
}

#[test]
fn an_honest_node_yields_the_proven_result() {
    let net = TwoNodes::start();
    let result = result(&net.client(&[&net.nodes[0]])).unwrap();
    assert_eq!(result.blob(), output(&agreed().job()));
    assert_eq!(result.statement(), agreed().statement());
    let answer = result.answers().next().unwrap();
    assert_eq!(answer.proof().unwrap_err().code, ErrorCode::BlobMissing);
    let proof = answer.proof_without_request().unwrap();
    assert_eq!(proof.model().unwrap().name, "digits");
    assert!(proof.response().is_some() && proof.request().is_none());
}

#[test]
fn a_true_statement_of_another_job_is_refused() {
    let net = TwoNodes::start();
    net.nodes[0].pass_off_another_job();
    let client = net.client(&[&net.nodes[0]]);
    let problem = with_order(|order| client.run(&wallet(), &order)).unwrap_err();
    assert_eq!(problem.code, ErrorCode::ProofFalse, "{problem}");
    let reason = format!("the node's statement is for job {}", agreed().job());
    assert!(problem.detail.starts_with(&reason), "{problem}");
    assert!(problem.hint.starts_with("Do not submit it again"), "{}", problem.hint);

    let fetch = |client: &Client| client.proven_job(&contested().job());
    assert_refused(fetch, FakeNode::pass_off_another_job, ErrorCode::ProofFalse, &reason);
}

#[test]
fn outputs_other_than_the_proven_ones_are_refused() {
    let mut forged = output(&agreed().job());
    forged[100] ^= 1;
    let lie = |node: &FakeNode| node.replace("/output", 200, &forged);
    assert_refused(result, lie, ErrorCode::ProofFalse, "the output is not that");
}

#[test]
fn an_altered_statement_is_refused_even_if_its_header_is_known() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    let job = agreed().job();
    client.proven_job(&job).unwrap();
    let altered = hex::encode(encode(&Statement { run: None, ..agreed().statement().clone() }));
    net.nodes[0].edit("palisade.statement/1", move |it| it["statement"] = json!(altered));
    assert_eq!(client.proven_job(&job).unwrap_err().code, ErrorCode::ProofFalse);
}

#[test]
fn a_statement_with_a_forged_certificate_is_refused() {
    let statement = Statement { run: None, ..agreed().statement().clone() };
    let path = agreed().proof().path().history_path(&statement).unwrap();
    let mut block = example::chain().light_block(statement.height.next()).unwrap();
    block.header.history = path.checkpoint().unwrap();
    block.certificate.block = block.header.id();
    let lie = |node: &FakeNode| {
        node.edit("palisade.statement/1", move |it| {
            it["statement"] = json!(hex::encode(encode(&statement)));
            it["light_block"] = json!(hex::encode(encode(&block)));
        })
    };
    assert_refused(result, lie, ErrorCode::ProofFalse, "not in the chain's history");
}

#[test]
fn the_jobs_of_one_block_share_one_verified_light_block() {
    let net = TwoNodes::start();
    let jobs = [(); 2].map(|()| example::submit(&mut net.chain.lock()));
    net.chain.lock().run_jobs(false);
    let client = net.client(&[&net.nodes[0]]);
    client.proven_job(&jobs[0]).unwrap();
    net.nodes[0].edit("palisade.statement/1", |it| it["light_block"] = json!(""));
    client.proven_job(&jobs[1]).unwrap();
    assert_eq!(client.proven_job(&agreed().job()).unwrap_err().code, ErrorCode::ApiBadRequest);
}

#[test]
fn a_statement_of_another_chain_is_refused() {
    let net = TwoNodes::start();
    let text = String::from_utf8_lossy(GENESIS).replace("palisade-local-demo", "palisade-local-2");
    let transport = Transport::new(&[&net.nodes[0].url], Default::default()).unwrap();
    let client = Client::new(transport, Genesis::parse(text.as_bytes()).unwrap());
    let problem = result(&client).unwrap_err();
    assert_eq!(problem.code, ErrorCode::ProofFalse);
    assert!(problem.detail.contains("on chain"), "{problem}");
}

#[test]
fn an_end_without_a_statement_is_not_believed() {
    for code in [ErrorCode::JobNotDecided, ErrorCode::BlockPruned] {
        let lie = |node: &FakeNode| node.lie("/statement", move |_, _| problem(code));
        assert_refused(result, lie, code, "");
    }
}

#[test]
fn a_description_that_contradicts_the_statement_is_refused() {
    for (member, value) in [
        ("cost", json!("999000000")),
        ("status", json!("failed")),
        ("reason", json!("expired")),
        ("answer", json!(null)),
        ("attested_stake", json!("4000000000")),
        ("seats", json!([])),
        ("input", json!("ab".repeat(32))),
    ] {
        let lie =
            |node: &FakeNode| node.edit("palisade.job/1", move |job| job[member] = value.clone());
        assert_refused(result, lie, ErrorCode::ProofFalse, &format!("{member}: the node's"));
    }
}

#[test]
fn an_id_is_the_requested_one() {
    let by_prefix = |client: &Client| client.transport().job(&agreed().job().to_string()[..8]);
    for (id, reason) in
        [("/../wallet".to_owned(), "malformed"), (JobId::ZERO.to_string(), "different job")]
    {
        let lie = |node: &FakeNode| {
            let id = id.clone();
            node.edit("palisade.job/1", move |job| job["id"] = json!(id));
        };
        assert_refused(result, lie, ErrorCode::ApiBadRequest, reason);
        assert_refused(by_prefix, lie, ErrorCode::ApiBadRequest, reason);
    }
}

#[test]
fn a_response_that_lacks_a_field_is_an_error() {
    let without = |schema, member: &'static str| {
        move |node: &FakeNode| {
            node.edit(schema, move |all| drop(all.as_object_mut().unwrap().remove(member)))
        }
    };
    let account = |client: &Client| client.transport().account(&wallet().address());
    let code = ErrorCode::ApiBadRequest;
    assert_refused(
        account,
        without("palisade.account/1", "balance"),
        code,
        "missing field `balance`",
    );
    // A member that may be null must be present too.
    assert_refused(result, without("palisade.job/1", "answer"), code, "missing field `answer`");
}

#[test]
fn an_answer_about_another_transaction_leaves_the_payment_in_doubt() {
    let pay = |client: &Client| client.transfer(&wallet(), wallet().address(), Amount(5));
    let lie =
        |node: &FakeNode| node.edit("palisade.tx/1", |tx| tx["id"] = json!(TxId::ZERO.to_string()));
    assert_refused(pay, lie, ErrorCode::TxInDoubt, "different transaction");
}

#[test]
fn a_transaction_cannot_be_said_to_have_submitted_another_job() {
    let submit_and_resume = |client: &Client| {
        let job =
            with_order(|order| client.submit(&wallet(), &order).map(|open| open.job().clone()))?;
        let found = client.resume(&job.tx.id.to_string())?;
        assert_eq!(found.job, Some(job.id));
        Ok(())
    };
    let other = agreed().job().to_string();
    let lie = |node: &FakeNode| node.edit("palisade.tx/1", move |tx| tx["job"] = json!(other));
    assert_refused(submit_and_resume, lie, ErrorCode::TxInDoubt, "did not submit");
}

#[test]
fn another_model_is_refused_for_a_root() {
    let echo = example_model("demo/echo");
    let digits = example_model("digits/digits");
    let root = echo.root();
    let by_root = |client: &Client| ModelHandle::download(client.transport(), &root);
    let (_, other) =
        json_response(200, &palisade_api::models::ModelDetails::from(&digits.manifest));
    let lie = |node: &FakeNode| node.replace("/v1/models/", 200, &other);
    assert_refused(by_root, lie, ErrorCode::ApiBadRequest, "wrong manifest");

    let lie = |node: &FakeNode| node.replace("/v1/blobs/", 200, b"other");
    assert_refused(by_root, lie, ErrorCode::BlobDigest, "wrong file");
}

#[test]
fn parameters_other_than_those_of_the_genesis_need_a_proof() {
    let net = TwoNodes::start();
    let node = &net.nodes[0];
    node.edit("palisade.params/1", |it| it["params"]["seat_base"] = json!(900_000));
    let ran = with_order(|order| net.impatient_client(&[node]).run(&wallet(), &order));
    let problem = ran.unwrap_err();
    assert!(
        problem.detail.contains("cannot prove its value of the parameter seat_base"),
        "{problem}"
    );
    assert!(net.included().is_empty());
}
