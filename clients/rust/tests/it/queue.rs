//! Goal: a full queue costs nothing, and lets no node choose the fee.
//! Method: a fake node that refuses jobs, at once or after it has accepted them.

use palisade_api::ErrorCode;
use palisade_protocol::units::Amount;
use palisade_sdk::{JobOrder, PriorityFee};
use palisade_sdk_fixtures::fake_node::FakeNode;
use serde_json::json;

use crate::jobs::with_order;
use crate::payments::{TwoNodes, wallet};

fn suggest(node: &FakeNode, fee: &'static str) {
    node.edit("palisade.job-price/1", move |price| price["priority_fee"] = json!(fee));
}

/// A node whose queue is full. It first accepts and drops this many jobs.
fn full_queue(dropped: usize) -> TwoNodes {
    let net = TwoNodes::start();
    net.nodes[0].state().refusal_of_jobs = Some(ErrorCode::JobQueueFull);
    net.nodes[0].state().jobs_to_drop = dropped;
    net
}

#[test]
fn a_single_job_is_told_the_fee_and_can_be_repeated_with_it() {
    for dropped in [0, 1] {
        let net = full_queue(dropped);
        let node = &net.nodes[0];
        let client = net.client(&[&net.nodes[0]]);
        suggest(node, "700");
        with_order(|order| {
            let problem = client.run(&wallet(), &order).unwrap_err();
            assert_eq!(problem.code, ErrorCode::JobQueueFull);
            assert!(problem.detail.ends_with("priority fee of 0.0007 PAL"), "{problem}");
            node.state().refusal_of_jobs = None;
            let wallet = wallet();
            let order = JobOrder { priority_fee: PriorityFee::Auto, ..order };
            let mut open = client.submit(&wallet, &order).unwrap();
            open.wait_for_block().unwrap();
            let job = open.job().clone();
            assert_eq!(net.chain.lock().jobs[&job.id].spec.priority_fee, Amount(700));
            assert_eq!(net.included(), [job.tx.bytes]);
        });
    }
}

#[test]
fn a_suggested_fee_is_capped_by_the_limit_or_else_by_the_price() {
    let net = TwoNodes::start();
    suggest(&net.nodes[0], "900000000");
    let client = net.client(&[&net.nodes[0]]);
    with_order(|order| {
        let price = |priority_fee, max_price| {
            client.quote(&JobOrder { max_price, priority_fee, ..order }).unwrap().price.0
        };
        assert_eq!(price(PriorityFee::Auto, None), 2 * price(PriorityFee::default(), None));
        assert_eq!(price(PriorityFee::Auto, Some(Amount::pal(1))), Amount::pal(1).0);
    });
}
