//! Goal: a job pushes its model by itself, once and within its limit, whatever a node says about
//! the registry. Method: fake nodes on the real ledger, and a model that it does not know.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::time::Duration;

use palisade_api::ErrorCode;
use palisade_protocol::units::{Amount, Fuel, TimeMs};
use palisade_sdk::{JobOrder, ModelHandle, PriorityFee, PushOrder, Timeouts};
use palisade_sdk_fixtures::chain::FakeChain;
use palisade_sdk_fixtures::example::genesis;
use palisade_sdk_fixtures::fake_node::{FakeNode, SharedChain, example_model};
use serde_json::{Value, json};

use crate::jobs::{run, with_order};
use crate::payments::{TwoNodes, wallet};

fn with_new_model<T>(action: impl FnOnce(JobOrder<'_>) -> T) -> T {
    with_order(|order| {
        let model = ModelHandle::from_file(order.model.file.clone(), "new", "MIT").unwrap();
        action(JobOrder { model: &model, ..order })
    })
}

fn edit_entries(node: &FakeNode, edit: impl Fn(&mut Value) + Send + 'static) {
    node.edit("palisade.registry_entry/1", edit);
}

fn claim(entry: &mut Value, state: &str) {
    entry["state"] = json!(state);
}

fn balance(net: &TwoNodes) -> Amount {
    net.chain.lock().state.balance(&wallet().address())
}

fn claim_crowded(entry: &mut Value) {
    entry["registry_bytes"] = json!(genesis().params.registry_bytes_max / 40 * 39);
}

#[test]
fn parallel_first_jobs_push_once_and_report_all_that_they_paid() {
    let net = TwoNodes::start();
    let before = balance(&net);
    let reported: u64 = std::thread::scope(|scope| {
        let run = || with_new_model(|order| net.client(&[&net.nodes[0]]).run(&wallet(), &order));
        let commands = [(); 3].map(|()| scope.spawn(run));
        let results = commands.map(|command| command.join().unwrap().unwrap());
        results.iter().map(|result| result.total_cost().0 + result.model_deposit().0).sum()
    });
    assert_eq!(net.included().len(), 1 + 3);
    let txs: Vec<_> = net.chain.lock().payments().collect();
    let fees: u64 = txs.iter().rev().take(4).map(|(_, tx)| tx.message.fee.0).sum();
    assert_eq!(before.0 - balance(&net).0, reported + fees);
}

#[test]
fn no_fee_is_paid_for_a_job_that_cannot_follow() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    with_new_model(|order| {
        let quote = client.quote(&order).unwrap();
        let within = |upal| JobOrder { max_price: Some(Amount(upal)), ..order };
        let priority_fee = PriorityFee::Fixed(Amount::pal(1_000_000));
        for (order, code) in [
            (within(quote.price.0 - 1), ErrorCode::JobPriceLimit),
            (within(quote.price.0 + quote.model_fee.0 - 1), ErrorCode::ModelPriceTooHigh),
            (JobOrder { priority_fee, ..order }, ErrorCode::TxInsufficientBalance),
            (JobOrder { expiry_blocks: Some(1), ..order }, ErrorCode::Usage),
            (JobOrder { expiry_blocks: Some(50_001), ..order }, ErrorCode::Usage),
            (order.with_fuel_limit(Fuel(0)), ErrorCode::Usage),
            (order.with_fuel_limit(Fuel(genesis().params.job_fuel_max.0 + 1)), ErrorCode::Usage),
        ] {
            assert_eq!(client.run(&wallet(), &order).unwrap_err().code, code);
        }
        assert!(net.included().is_empty());
        let result = client.run(&wallet(), &within(quote.price.0 + quote.model_fee.0)).unwrap();
        assert_eq!(result.model_deposit(), quote.model_deposit);
        assert!(quote.model_deposit > quote.model_fee, "the deposit is beyond the limit");
    });
}

#[test]
fn a_model_that_validators_cannot_load_is_refused_unless_another_node_disagrees() {
    let net = TwoNodes::start();
    edit_entries(&net.nodes[0], |entry| entry["loadable_bytes_max"] = json!(1));
    with_new_model(|order| {
        let refused = net.client(&[&net.nodes[0]]).run(&wallet(), &order).unwrap_err();
        assert_eq!(refused.code, ErrorCode::ModelTooLargeForHosts);
        assert!(net.included().is_empty());
        net.client(&[&net.nodes[0], &net.nodes[1]]).run(&wallet(), &order).unwrap();
    });
}

#[test]
fn a_price_of_a_few_pal_needs_no_consent() {
    let net = TwoNodes::start();
    let taken = genesis().params.registry_bytes_max / 10 * 8;
    edit_entries(&net.nodes[0], move |entry| entry["registry_bytes"] = json!(taken));
    with_new_model(|order| net.client(&[&net.nodes[0]]).run(&wallet(), &order)).unwrap();
}

#[test]
fn the_price_in_a_crowded_registry_needs_consent() {
    let net = TwoNodes::start();
    edit_entries(&net.nodes[0], claim_crowded);
    let client = net.client(&[&net.nodes[0]]);
    with_new_model(|order| {
        let refused = client.run(&wallet(), &order).unwrap_err();
        assert!(refused.hint.contains("--max-price") && net.included().is_empty(), "{refused}");
        let terms = PushOrder { max_price: Some(Amount::pal(500)) };
        client.push_model(&wallet(), order.model, terms).unwrap();
        client.run(&wallet(), &order).unwrap();
    });
}

#[test]
fn a_full_registry_names_the_command_that_frees_space() {
    let net = TwoNodes::start();
    let all = genesis().params.registry_bytes_max;
    edit_entries(&net.nodes[0], move |entry| entry["registry_bytes"] = json!(all));
    let client = net.client(&[&net.nodes[0]]);
    let refused = with_new_model(|order| client.run(&wallet(), &order)).unwrap_err();
    assert_eq!(refused.code, ErrorCode::ModelRegistryFull);
    assert!(refused.hint.contains("palisade model remove"), "{}", refused.hint);
}

#[test]
fn a_job_uses_the_deposit_of_others_and_a_push_makes_one_that_a_removal_returns() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    assert_eq!(run(&client).proven().prior_costs().model_deposit(), Amount::ZERO);
    assert_eq!(net.included().len(), 1);

    let model = example_model("demo/echo");
    let before = balance(&net);
    let pushed = client.push_model(&wallet(), &model, PushOrder::default()).unwrap();
    assert_eq!(pushed.entry.own_deposit.unwrap().amount, pushed.deposit);
    let paid = pushed.fee.0 + pushed.tx.unwrap().fee.0;
    assert_eq!(before.0 - balance(&net).0, paid + pushed.deposit.0);
    assert!(client.push_model(&wallet(), &model, PushOrder::default()).unwrap().tx.is_none());

    client.remove_model(&wallet(), model.root()).unwrap();
    let removal_fee = net.chain.lock().payments().last().unwrap().1.message.fee;
    assert_eq!(before.0 - balance(&net).0, paid + removal_fee.0);
}

#[test]
fn a_dropped_model_is_pushed_again_by_a_client_that_has_its_file() {
    const IDLE_SECONDS: u64 = 20;
    let mut genesis = genesis();
    genesis.params.model_idle_ms = TimeMs(IDLE_SECONDS * 1_000);
    let net = TwoNodes::on(SharedChain::new(FakeChain::new(genesis)));
    let client = net.client(&[&net.nodes[0]]);
    let first = run(&client);
    let root = first.statement().model_root;
    let without_file = &ModelHandle::registered(client.transport(), &root).unwrap();
    let other = net.client(&[&net.nodes[0]]);
    let run_without_file =
        || with_order(|order| other.run(&wallet(), &JobOrder { model: without_file, ..order }));
    run_without_file().unwrap();

    net.chain.lock().idle(IDLE_SECONDS + 1);
    assert!(!net.chain.lock().state.models.contains(&root));
    let refused = run_without_file().unwrap_err();
    assert_eq!(refused.code, ErrorCode::ModelNotRegistered);
    assert!(refused.hint.contains("palisade model push FILE"), "{}", refused.hint);
    assert_eq!(
        run(&client).proven().prior_costs().model_deposit(),
        first.proven().prior_costs().model_deposit()
    );
    assert_eq!(net.included().len(), 2 + 3, "two registrations and three jobs");
}

#[test]
fn one_node_of_three_that_lies_about_a_model_neither_stops_a_job_nor_raises_its_price() {
    let lies: [fn(&mut Value); 6] = [
        |entry| claim(entry, "ready"),
        |entry| claim(entry, "pending"),
        |entry| claim(entry, "removing"),
        |entry| claim(entry, "unregistered"),
        |entry| entry["validators"] = json!(1),
        claim_crowded,
    ];
    let check = |lie: fn(&mut Value)| {
        let net = TwoNodes::start();
        let liar = FakeNode::start(&net.chain);
        edit_entries(&liar, lie);
        let timeouts = Timeouts { retry: Duration::from_secs(60), ..Timeouts::default() };
        let client = net.client_with(&[&liar, &net.nodes[0], &net.nodes[1]], timeouts);
        let result = with_new_model(|order| client.run(&wallet(), &order)).unwrap();
        assert_eq!(net.included().len(), 2);
        let state = &net.chain.lock().state;
        let root = result.last_job().statement().model_root;
        let deposit = state.deposit_of(wallet().address(), root).unwrap();
        assert_eq!(deposit.amount, result.model_deposit());
    };
    std::thread::scope(|scope| drop(lies.map(|lie| scope.spawn(move || check(lie)))));
}

#[test]
fn a_node_that_hides_a_deposit_costs_only_the_fee_of_a_transaction() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    let push =
        |order: JobOrder<'_>| client.push_model(&wallet(), order.model, PushOrder::default());
    with_new_model(push).unwrap();
    let before = balance(&net);
    edit_entries(&net.nodes[0], |entry| entry["own_deposit"] = Value::Null);
    let again = with_new_model(push).unwrap();
    assert_eq!(before.0 - balance(&net).0, again.tx.unwrap().fee.0);
}

/// The node reports the model as unregistered if the last payment that was committed is a job, and otherwise
/// as ready.
fn deny_the_model_of_each_job(net: &TwoNodes) {
    let is_denied = Arc::new(AtomicBool::new(false));
    let is_job = Arc::clone(&is_denied);
    net.journal.state().before_commit = Some(Box::new(move |change| {
        if let Some(payment) = change.payment {
            is_job.store(payment.job.is_some(), Ordering::Relaxed);
        }
        Ok(())
    }));
    edit_entries(&net.nodes[0], move |entry| {
        claim(entry, if is_denied.load(Ordering::Relaxed) { "unregistered" } else { "ready" });
        entry["own_deposit"] = Value::Null;
    });
}

/// The node says that the model is not registered whenever the client has a job to send.
#[test]
fn an_order_pushes_once_however_often_its_job_is_refused() {
    let net = TwoNodes::start();
    let node = &net.nodes[0];
    node.state().refusal_of_jobs = Some(ErrorCode::ModelNotRegistered);
    deny_the_model_of_each_job(&net);
    let timeouts = Timeouts { retry: Duration::from_secs(5), ..Timeouts::default() };
    let client = net.client_with(&[node], timeouts);
    let result = with_order(|order| client.run(&wallet(), &order));
    assert_eq!(result.unwrap_err().code, ErrorCode::ModelNotRegistered);
    assert_eq!(net.included().len(), 1);
}

/// The node refuses the job for its model, and commits it as soon as the client pushes that.
#[test]
fn a_job_that_was_falsely_refused_for_its_model_is_not_signed_again() {
    let net = TwoNodes::start();
    let node = &net.nodes[0];
    node.state().refusal_of_jobs = Some(ErrorCode::ModelNotRegistered);
    deny_the_model_of_each_job(&net);
    let deny = net.journal.state().before_commit.take();
    let job = std::thread::scope(|scope| {
        let (pushing, is_pushing) = channel();
        let (commit_job, has_committed_job) = channel();
        let mut deny = deny.unwrap();
        net.journal.state().before_commit = Some(Box::new(move |change| {
            if change.payment.is_some_and(|it| it.job.is_none()) && pushing.send(()).is_ok() {
                has_committed_job.recv().unwrap();
            }
            deny(change)
        }));
        scope.spawn(move || {
            is_pushing.recv().unwrap();
            drop(is_pushing);
            let mut state = node.state();
            state.refusal_of_jobs = None;
            state.conflicting_tx = state.rejected.pop();
            state.rejected.clear();
            commit_job.send(()).unwrap();
        });
        let job = with_order(|order| net.client(&[node]).run(&wallet(), &order));
        // This ends the thread if the client has never pushed.
        net.journal.state().before_commit = None;
        job
    });
    let signed: Vec<_> = net.journal.state().jobs.iter().map(|job| job.open.id).collect();
    assert_eq!(signed, [job.unwrap().last_job().job()]);
    assert_eq!(net.included().len(), 2, "the job and a registration");
}
