//! Goal: no unproven word of a node leads to a second payment, and one lying node of three does not
//! stop a client. Method: the node lies, and later commits what it has kept.

use palisade_api::ErrorCode;
use palisade_protocol::units::Amount;
use palisade_sdk::{Client, JobOrder, PriorityFee};
use palisade_sdk_fixtures::example;
use palisade_sdk_fixtures::fake_node::{FakeNode, json_response, problem};
use serde_json::json;

use crate::jobs::{run, with_order};
use crate::payments::{PAYEE, TwoNodes, wallet};

pub(crate) fn reject_next(node: &FakeNode) {
    node.state().rejection_code = Some(ErrorCode::TxInsufficientBalance);
}

pub(crate) fn commit_rejected(net: &TwoNodes) {
    let kept = net.nodes[0].state().rejected.clone();
    let mut chain = net.chain.lock();
    chain.append(kept);
    chain.run_jobs(false);
    chain.idle(1);
}

fn name_next_nonce(node: &FakeNode, nonce: u64) {
    node.edit("palisade.account/1", move |account| {
        account["nonce"] = json!(nonce);
        account["next_nonce"] = json!(nonce);
    });
}

#[test]
fn a_payee_that_names_a_higher_nonce_and_keeps_the_rejected_transfer_is_paid_once() {
    // It waits for the retry, commits at once, or the retry comes after the transaction's expiry.
    for blocks_since_commit in [None, Some(0), Some(1_010)] {
        let net = TwoNodes::start();
        let [payee, honest] = &net.nodes;
        name_next_nonce(payee, 1);
        reject_next(payee);
        let problem = net.pay(&net.impatient_client(&[payee])).unwrap_err();
        assert_eq!(problem.code, ErrorCode::TxInsufficientBalance);
        if let Some(blocks) = blocks_since_commit {
            commit_rejected(&net);
            net.chain.lock().idle(blocks);
        }
        let retry = net.pay(&net.client(&[honest])).unwrap();
        assert_eq!((retry.nonce, &retry.bytes), (0, &payee.state().rejected[0]));
        assert_eq!(net.chain.lock().state.balance(&PAYEE), Amount(5));
        assert_eq!(net.pay(&net.client(&[honest])).unwrap().nonce, 1, "this one is not a retry");
    }
}

#[test]
fn a_rejected_job_that_has_run_is_not_paid_again() {
    for commits_during_retry in [false, true] {
        let net = TwoNodes::start();
        let node = &net.nodes[0];
        reject_next(node);
        with_order(|order| net.client(&[node]).run(&wallet(), &order)).unwrap_err();
        let kept = node.state().rejected.clone();
        if commits_during_retry {
            node.state().conflicting_tx = Some(kept[0].clone());
        } else {
            commit_rejected(&net);
        }
        run(&net.client(&[node]));
        assert_eq!(net.included(), kept);
    }
}

#[test]
fn an_honest_rejection_does_not_block_another_payment() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    net.nodes.iter().for_each(reject_next);
    let client = net.client(&[first, second]);
    assert_eq!(net.pay(&client).unwrap_err().code, ErrorCode::TxInsufficientBalance);
    assert_eq!(client.transfer(&wallet(), PAYEE, Amount(2)).unwrap().0.nonce, 0);
    // That has proven the outcome of the first, so its block is not needed again.
    first.state().requests.clear();
    assert_eq!(net.pay(&client).unwrap().nonce, 1);
    let blocks = first.state().requests.iter().filter(|line| line.contains("/v1/blocks/")).count();
    assert_eq!((blocks, net.chain.lock().state.balance(&PAYEE)), (1, Amount(7)));
}

#[test]
fn a_failure_that_only_one_node_reports_is_in_doubt() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    first.state().failure_code = Some(ErrorCode::TxInsufficientBalance);
    assert_eq!(net.pay(&net.client(&[first])).unwrap_err().code, ErrorCode::TxInDoubt);
    net.pay(&net.client(&[first, second])).unwrap();
}

#[test]
fn a_claim_of_expiry_does_not_renew_a_recorded_job() {
    let net = TwoNodes::start();
    let node = &net.nodes[0];
    node.lie("/statement", |_, _| problem(ErrorCode::TxExpired));
    let client = net.client(&[node]);
    let ran = with_order(|order| client.run(&wallet(), &order));
    assert_eq!(ran.unwrap_err().code, ErrorCode::JobInDoubt);
    let job = net.journal.state().jobs[0].open.clone();
    assert_eq!(client.recover_job(&wallet(), &job).unwrap_err().code, ErrorCode::JobInDoubt);
    assert_eq!(net.journal.endings(), [None]);
}

/// Each lie meets a transfer and a job, of a new client that asks the liar first.
fn assert_is_passed_over(lie: impl Fn(&TwoNodes, &FakeNode)) {
    let payments: [fn(&TwoNodes, &Client); 2] =
        [|net, client| drop(net.pay(client).unwrap()), |_, client| drop(run(client))];
    for pay in payments {
        let net = TwoNodes::start();
        let liar = FakeNode::start(&net.chain);
        lie(&net, &liar);
        pay(&net, &net.client(&[&liar, &net.nodes[0], &net.nodes[1]]));
        assert_eq!(net.included().len(), 1);
    }
}

#[test]
fn one_node_of_three_that_lies_about_the_nonce_does_not_stop_a_client() {
    assert_is_passed_over(|_, liar| {
        name_next_nonce(liar, 1);
        reject_next(liar);
    });
    assert_is_passed_over(|_, liar| liar.state().claimed_height = 20_000);
    assert_is_passed_over(|_, liar| {
        let of_other = example::chain().account_proof(&example::agreed().statement().client);
        liar.lie("/proof", move |_, _| json_response(200, &of_other));
    });
    // A true proof, so old that a transaction for its height has expired.
    assert_is_passed_over(|net, liar| {
        let old = example::chain().account_proof(&wallet().address());
        liar.lie("/proof", move |_, _| json_response(200, &old));
        net.chain.lock().idle(1_010);
    });
}

#[test]
fn one_node_of_three_that_refuses_or_misquotes_does_not_stop_a_client() {
    for part in ["/params", "/estimate", "/registry/", "/accounts/", "/v1/tx", "/statement"] {
        assert_is_passed_over(|_, liar| liar.lie(part, |_, _| problem(ErrorCode::AuthRole)));
    }
    assert_is_passed_over(|_, liar| liar.state().rejection_code = Some(ErrorCode::TxExpired));
    assert_is_passed_over(|_, liar| {
        liar.edit("palisade.job-price/1", |it| it["max_price"] = json!("1"))
    });
}

#[test]
fn one_node_of_three_that_invents_an_inclusion_does_not_stop_a_client() {
    for height in [2, 1_u64 << 40] {
        assert_is_passed_over(|_, liar| {
            liar.state().withholds = true;
            liar.pass_off_another_job();
            liar.edit("palisade.tx/1", move |tx| {
                tx["status"] = json!("included");
                tx["height"] = json!(height);
            });
        });
    }
}

#[test]
fn a_recorded_job_that_was_rejected_gets_another_fee_only_with_the_same_nonce() {
    let keep: fn(&TwoNodes) = |_| {};
    let commit_during_retry: fn(&TwoNodes) = |net| {
        let mut node = net.nodes[0].state();
        node.conflicting_tx = node.rejected.first().cloned();
    };
    for (with_rejected, fee) in [(keep, 700), (commit_rejected, 0), (commit_during_retry, 0)] {
        let net = TwoNodes::start();
        let node = &net.nodes[0];
        let client = net.client(&[node]);
        let job = with_order(|order| {
            reject_next(node);
            client.run(&wallet(), &order).unwrap_err();
            with_rejected(&net);
            let order = JobOrder { priority_fee: PriorityFee::Fixed(Amount(700)), ..order };
            client.run(&wallet(), &order).unwrap().last_job().job()
        });
        assert_eq!(net.chain.lock().jobs[&job].spec.priority_fee, Amount(fee));
        assert_eq!(net.included().len(), 1);
    }
}
