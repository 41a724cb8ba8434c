//! Goal: a job registers its model by itself, once and within its limit, whatever a node says about
//! the lease. Method: fake nodes on the real ledger, and a model that it does not know.

use std::time::Duration;

use palisade_api::ErrorCode;
use palisade_protocol::units::{Amount, Fuel};
use palisade_sdk::{Charge, JobOrder, LeaseOrder, Model, PriorityFee, Timeouts};
use palisade_sdk_fixtures::example::genesis;
use palisade_sdk_fixtures::fake_node::FakeNode;
use serde_json::{Value, json};

use crate::jobs::{SECRET, run, with_order};
use crate::payments::{Net, wallet};

fn with_new_model<T>(action: impl FnOnce(JobOrder<'_>) -> T) -> T {
    with_order(|order| {
        let model = Model::from_file(order.model.file.clone(), "new", "MIT").unwrap();
        action(JobOrder { model: &model, ..order })
    })
}

fn edit_leases(node: &FakeNode, edit: impl Fn(&mut Value) + Send + 'static) {
    node.edit("palisade.lease/1", edit);
}

fn claim(lease: &mut Value, state: &str, ms_left: u64) {
    lease["until_ms"] = json!(lease["time_ms"].as_u64().unwrap() + ms_left);
    lease["state"] = json!(state);
}

fn claim_crowded(lease: &mut Value) {
    lease["registry_bytes"] = json!(genesis().params.registry_bytes_max / 40 * 39);
}

#[test]
fn parallel_first_jobs_pay_one_rent_and_report_all_that_they_paid() {
    let net = Net::start();
    let balance = || net.chain.lock().state.balance(&wallet().address()).0;
    let before = balance();
    let reported: u64 = std::thread::scope(|scope| {
        let run = || with_new_model(|order| net.client(&[&net.nodes[0]]).run(&wallet(), &order));
        let commands = [(); 3].map(|()| scope.spawn(run));
        commands.map(|command| command.join().unwrap().unwrap().total_cost().0).iter().sum()
    });
    assert_eq!(net.included().len(), 1 + 3);
    let txs: Vec<_> = net.chain.lock().payments().collect();
    let fees: u64 = txs.iter().rev().take(4).map(|(_, tx)| tx.message.fee.0).sum();
    assert_eq!(before - balance(), reported + fees);
}

#[test]
fn no_rent_is_paid_for_a_job_that_cannot_follow() {
    let net = Net::start();
    let client = net.client(&[&net.nodes[0]]);
    with_new_model(|order| {
        let quote = client.quote(&order).unwrap();
        let within = |upal| JobOrder { max_price: Some(Amount(upal)), ..order };
        let priority_fee = PriorityFee::Fixed(Amount::pal(1_000_000));
        for (order, code) in [
            (within(quote.price.0 - 1), ErrorCode::JobPriceLimit),
            (within(quote.price.0 + quote.rent.0 - 1), ErrorCode::ModelRentTooHigh),
            (JobOrder { priority_fee, ..order }, ErrorCode::TxInsufficientBalance),
            (JobOrder { expiry_blocks: Some(1), ..order }, ErrorCode::Usage),
            (JobOrder { expiry_blocks: Some(10_001), ..order }, ErrorCode::Usage),
            (order.with_fuel_limit(Fuel(0)), ErrorCode::Usage),
            (order.with_fuel_limit(Fuel(genesis().params.job_fuel_max.0 + 1)), ErrorCode::Usage),
        ] {
            assert_eq!(client.run(&wallet(), &order).unwrap_err().code, code);
        }
        assert!(net.included().is_empty());
        client.run(&wallet(), &within(quote.price.0 + quote.rent.0)).unwrap();
    });
}

#[test]
fn a_model_that_validators_cannot_load_is_refused_unless_another_node_disagrees() {
    let net = Net::start();
    edit_leases(&net.nodes[0], |lease| lease["loadable_bytes_max"] = json!(1));
    with_new_model(|order| {
        let refused = net.client(&[&net.nodes[0]]).run(&wallet(), &order).unwrap_err();
        assert_eq!(refused.code, ErrorCode::ModelTooLargeForHosts);
        assert!(net.included().is_empty());
        net.client(&[&net.nodes[0], &net.nodes[1]]).run(&wallet(), &order).unwrap();
    });
}

#[test]
fn a_rent_of_a_few_pal_needs_no_consent() {
    let net = Net::start();
    let leased = genesis().params.registry_bytes_max / 10 * 9;
    edit_leases(&net.nodes[0], move |lease| lease["registry_bytes"] = json!(leased));
    with_new_model(|order| net.client(&[&net.nodes[0]]).run(&wallet(), &order)).unwrap();
}

#[test]
fn no_days_are_added_to_a_lease_that_stays_pending() {
    let net = Net::start();
    edit_leases(&net.nodes[0], |lease| claim(lease, "pending", 80_000_000));
    let timeouts = Timeouts { retry: Duration::from_secs(2), ..Timeouts::default() };
    let client = net.client_with(&[&net.nodes[0]], timeouts);
    let week = LeaseOrder { duration: Some(Duration::from_secs(7 * 86_400)), max_rent: None };
    let refused =
        with_new_model(|order| client.push_model(&wallet(), order.model, week)).unwrap_err();
    assert_eq!((refused.code, net.included().len()), (ErrorCode::ModelNotReady, 0));
}

#[test]
fn the_rent_of_a_crowded_registry_needs_consent() {
    let net = Net::start();
    edit_leases(&net.nodes[0], claim_crowded);
    let client = net.client(&[&net.nodes[0]]);
    with_new_model(|order| {
        let refused = client.run(&wallet(), &order).unwrap_err();
        assert!(refused.hint.contains("--max-rent") && net.included().is_empty(), "{refused}");
        let terms = LeaseOrder { max_rent: Some(Amount::pal(50)), ..LeaseOrder::default() };
        client.push_model(&wallet(), order.model, terms).unwrap();
        client.run(&wallet(), &order).unwrap();
    });
}

#[test]
fn a_lease_is_renewed_in_its_second_half_and_used_up_if_that_costs_too_much() {
    let half = genesis().params.lease_ms_min.0 / 2;
    for (left, is_crowded, renewals) in
        [(half, false, 0), (half - 1, false, 1), (half - 1, true, 0)]
    {
        let net = Net::start();
        edit_leases(&net.nodes[0], move |lease| claim(lease, "ready", left));
        if is_crowded {
            edit_leases(&net.nodes[0], claim_crowded);
        }
        let client = net.client(&[&net.nodes[0]]);
        run(&client);
        run(&client);
        assert_eq!(net.included().len(), 2 + renewals, "{left} {is_crowded}");
    }
}

#[test]
fn one_node_of_three_that_lies_about_a_lease_neither_stops_a_job_nor_raises_its_rent() {
    const YEAR_MS: u64 = 365 * 86_400_000;
    let lies: [fn(&mut Value); 5] = [
        |lease| claim(lease, "ready", YEAR_MS),
        |lease| claim(lease, "pending", YEAR_MS),
        |lease| claim(lease, "unregistered", 0),
        |lease| lease["time_ms"] = json!(lease["time_ms"].as_u64().unwrap() + YEAR_MS / 20),
        claim_crowded,
    ];
    let check = |lie: fn(&mut Value)| {
        let net = Net::start();
        let liar = FakeNode::start(&net.chain);
        edit_leases(&liar, lie);
        let timeouts = Timeouts { retry: Duration::from_secs(60), ..Timeouts::default() };
        let client = net.client_with(&[&liar, &net.nodes[0], &net.nodes[1]], timeouts);
        let result = with_new_model(|order| client.run(&wallet(), &order)).unwrap();
        assert_eq!(net.included().len(), 2);
        let state = &net.chain.lock().state;
        let until = state.leases.get(&result.last_job().statement().model_root).unwrap().until;
        assert!(until <= state.head().time_ms.saturating_add(state.params().lease_ms_min));
    };
    std::thread::scope(|scope| drop(lies.map(|lie| scope.spawn(move || check(lie)))));
}

/// The node refuses the job for its model, and commits it as soon as the client turns to the lease.
#[test]
fn a_job_that_was_falsely_refused_for_its_model_is_not_signed_again() {
    let net = Net::start();
    let node = &net.nodes[0];
    node.state().refusal_of_jobs = Some(ErrorCode::ModelNotRegistered);
    let mut signed = Vec::new();
    let record = |charge: Charge<'_>| {
        if let Charge::Job(job) = charge {
            signed.push(job.id);
            edit_leases(node, |lease| claim(lease, "ready", 1));
        } else if let Charge::Rent { .. } = charge {
            let mut state = node.state();
            (state.refusal_of_jobs, state.conflicting_tx) = (None, state.rejected.pop());
            state.rejected.clear();
        }
        Ok(())
    };
    let job = with_order(|order| {
        net.client(&[node]).run_recorded(&wallet(), &order, &SECRET, None, record)
    });
    assert_eq!(signed, [job.unwrap().last_job().job()]);
    assert_eq!(net.included().len(), 2, "the job and a renewal");
}
