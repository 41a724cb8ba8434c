//! Goal: a job names the listing that its order asks for or rests on its member's deposit, and a node's lie
//! about a listing or a member costs nothing. Method: fake nodes on the real ledger, on a chain that only members may use.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use palisade_api::ErrorCode;
use palisade_api::registry::DepositState;
use palisade_protocol::digest::Address;
use palisade_protocol::genesis::{
    Genesis, GenesisDeposit, GenesisListing, GenesisMember, GenesisModel,
};
use palisade_protocol::names::ListingName;
use palisade_protocol::params::Access;
use palisade_protocol::tx::{ListModel, TxBody};
use palisade_protocol::units::Amount;
use palisade_sdk::{Client, JobOrder, ModelHandle, OrderResult, PushOrder, Wallet};
use palisade_sdk_fixtures::chain::FakeChain;
use palisade_sdk_fixtures::example::{self, register_models};
use palisade_sdk_fixtures::fake_node::{FakeNode, SharedChain, example_file, example_model};
use serde_json::json;

use crate::jobs::with_order;
use crate::payments::{TwoNodes, wallet};

const ECHO: &str = "audit.example/echo";
/// Another member's listing of the same model.
const ALIAS: &str = "bank.example/echo";
const OF_EXPELLED_MEMBER: &str = "gone.example/echo";

/// [`wallet`] is the account of bank.example, which has a deposit on `echo`. audit.example has deposits on
/// both models.
fn genesis() -> Genesis {
    let mut genesis = example::genesis();
    genesis.params.access = Access::Members;
    let member = |label: &str, account: Address| GenesisMember {
        name: format!("{label}.example").parse().unwrap(),
        account,
        may_validate: true,
        wallets: Vec::new(),
    };
    let auditor = auditor().address();
    let validators = genesis.validators.iter().map(|row| member(&row.moniker, row.operator));
    let clients = [member("bank", wallet().address()), member("audit", auditor)];
    genesis.members = validators.chain(clients).collect();
    let model = example_model("demo/echo").root();
    let time_ms = genesis.time_ms;
    let listing = |text| GenesisListing { name: name(text), model, time_ms };
    genesis.listings = [ECHO, ALIAS, OF_EXPELLED_MEMBER].map(listing).into();
    let deposit = |(member, payer): (&str, Address)| GenesisDeposit {
        member: Some(member.parse().unwrap()),
        payer,
        amount: Amount::ZERO,
        listed_ms: Some(time_ms),
    };
    genesis.models = vec![GenesisModel {
        model: example_model("demo/echo").manifest.reference(),
        used_ms: time_ms,
        deposits: [("audit.example", auditor), ("bank.example", wallet().address())]
            .map(deposit)
            .into(),
    }];
    genesis
}

fn auditor() -> Wallet {
    Wallet::dev("client-0").unwrap()
}

fn run_digits(client: &Client, model: &ModelHandle) -> palisade_sdk::Result<OrderResult> {
    let image = model.read_request(example_file("digits/samples/digit-07.npy")).unwrap();
    client.run(&wallet(), &JobOrder::new(model, &[image]))
}

/// Has audit.example push a model and list it.
fn publish(client: &Client, model: &ModelHandle, listing: &str) {
    client.push_model(&auditor(), model, PushOrder::default()).unwrap();
    client.wait_until_ready(&auditor(), model).unwrap();
    let body = TxBody::ListModel(ListModel { name: name(listing), model: model.root() });
    client.transact(&auditor(), |_| Ok(body.clone())).unwrap();
}

fn start() -> TwoNodes {
    let mut chain = FakeChain::new(genesis());
    register_models(&mut chain, &genesis());
    TwoNodes::on(SharedChain::new(chain))
}

fn client(net: &TwoNodes, nodes: &[&FakeNode]) -> Client {
    Client::new(net.client(nodes).transport().clone(), genesis())
        .with_state_dir(net.state_dir())
        .with_journal(net.journal.clone())
}

fn name(text: &str) -> ListingName {
    text.parse().unwrap()
}

fn run(client: &Client, model: &ModelHandle) -> palisade_sdk::Result<OrderResult> {
    with_order(|order| client.run(&wallet(), &JobOrder { model, ..order }))
}

fn listing_of(result: &OrderResult) -> Option<String> {
    result.last_job().statement().listing.as_ref().map(|listed| listed.name.to_string())
}

#[test]
fn each_job_has_the_listing_of_its_own_order() {
    let net = start();
    let client = client(&net, &[&net.nodes[0]]);
    let listed = |text| ModelHandle::listed(client.transport(), &name(text)).unwrap();
    let models = [listed(ECHO), listed(ALIAS), example_model("demo/echo")];
    let expected = [Some(ECHO), Some(ALIAS), None];
    assert!(models[0].file.is_empty());
    for (model, expected) in models.iter().zip(expected) {
        let result = run(&client, model).unwrap();
        assert_eq!(listing_of(&result).as_deref(), expected);
        let client_name = result.last_job().statement().client_name.clone();
        assert_eq!(client_name.unwrap().as_str(), "bank.example");
    }
    assert_eq!(net.included().len(), 3);
    for (text, code) in [
        ("audit.example/other", ErrorCode::ListingUnknown),
        (OF_EXPELLED_MEMBER, ErrorCode::ListingSuspended),
    ] {
        assert_eq!(ModelHandle::listed(client.transport(), &name(text)).unwrap_err().code, code);
    }
}

#[test]
fn a_rejected_job_is_not_repeated_for_an_order_with_another_listing() {
    let net = start();
    let client = client(&net, &[&net.nodes[0]]);
    net.nodes[0].state().rejection_code = Some(ErrorCode::TxInsufficientBalance);
    let model = example_model("demo/echo");
    run(&client, &model).unwrap_err();
    // The node has it included after all, so that the next job gets another nonce.
    let rejected = net.nodes[0].state().rejected.clone();
    net.chain.lock().append(rejected);
    net.chain.lock().run_jobs(false);
    net.chain.lock().idle(1);
    let result = run(&client, &model.with_listing(name(ECHO))).unwrap();
    assert_eq!(listing_of(&result).as_deref(), Some(ECHO));
}

#[test]
fn a_false_root_gives_no_answer_and_costs_nothing() {
    for (state, code) in
        [("ready", ErrorCode::ListingTaken), ("unregistered", ErrorCode::ModelNotRegistered)]
    {
        let net = start();
        let root = example_model("digits/digits").root().to_string();
        net.nodes[0]
            .edit("palisade.listings/1", move |list| list["listings"][0]["model"] = json!(root));
        net.nodes[0].edit("palisade.registry_entry/1", move |entry| entry["state"] = json!(state));
        let client = client(&net, &[&net.nodes[0]]);
        let model = ModelHandle::listed(client.transport(), &name(ECHO)).unwrap();
        assert_eq!(run_digits(&client, &model).unwrap_err().code, code);
        let pushed = client.push_model(&wallet(), &model, PushOrder::default());
        assert_eq!(pushed.unwrap_err().code, ErrorCode::Usage);
        assert!(net.included().is_empty());
    }
}

#[test]
fn a_suspended_listing_still_names_its_root() {
    let net = start();
    let client = client(&net, &[&net.nodes[0]]);
    let root_of = |listing| ModelHandle::root_bound_to(client.transport(), &name(listing));
    assert_eq!(root_of(OF_EXPELLED_MEMBER).unwrap(), example_model("demo/echo").root());
    assert_eq!(root_of("gone.example/other").unwrap_err().code, ErrorCode::ListingUnknown);
}

#[test]
fn a_job_by_root_needs_an_own_deposit_and_so_the_file() {
    let net = start();
    let client = client(&net, &[&net.nodes[0]]);
    let model = example_model("digits/digits");
    let without_file = ModelHandle::registered(client.transport(), &model.root()).unwrap();
    let changed = ModelHandle { file: vec![0; 9].into(), ..model.clone() };
    for (model, code) in
        [(&without_file, ErrorCode::ModelNoDeposit), (&changed, ErrorCode::FileUnreadable)]
    {
        assert_eq!(run_digits(&client, model).unwrap_err().code, code);
        let pushed = client.push_model(&wallet(), model, PushOrder::default());
        assert_eq!(pushed.unwrap_err().code, code);
    }
    assert!(net.included().is_empty());

    assert!(run_digits(&client, &model).unwrap().model_deposit() > Amount::ZERO);
    let requests = net.nodes[0].state().requests.clone();
    assert!(!requests.iter().any(|line| line.contains("/blobs/")), "validators have the file");
    run_digits(&client, &without_file).unwrap();
    assert_eq!(net.included().len(), 1 + 2);

    // Another program of the member removes the deposit, while this client believes in it.
    self::client(&net, &[&net.nodes[0]]).remove_model(&wallet(), model.root()).unwrap();
    assert!(run_digits(&client, &model).unwrap().model_deposit() > Amount::ZERO);
}

#[test]
fn a_job_waits_until_its_deposit_is_confirmed() {
    let net = start();
    let node = &net.nodes[0];
    let is_confirmed = Arc::new(AtomicBool::new(false));
    let is_shown = Arc::clone(&is_confirmed);
    node.edit("palisade.registry_entry/1", move |entry| {
        if !entry["own_deposit"].is_null() && !is_shown.load(Ordering::SeqCst) {
            entry["own_deposit"]["state"] = json!(DepositState::Unconfirmed);
        }
    });
    let client = client(&net, &[node]);
    std::thread::scope(|scope| {
        let job = scope.spawn(|| run_digits(&client, &example_model("digits/digits")));
        node.wait_until(|state| {
            let after_push = state.requests.iter().skip_while(|line| *line != "post /v1/tx");
            after_push.filter(|line| line.contains("/registry/")).count() >= 3
        });
        assert_eq!(net.included().len(), 1);
        is_confirmed.store(true, Ordering::SeqCst);
        job.join().unwrap().unwrap();
    });
    assert_eq!(net.included().len(), 2);
}

#[test]
fn a_job_by_listing_never_pushes_and_works_again_once_that_is_published_again() {
    const DIGITS: &str = "audit.example/digits";
    let net = start();
    let lister = client(&net, &[&net.nodes[1]]);
    let client = client(&net, &[&net.nodes[0]]);
    let file = example_model("digits/digits");
    let listed = file.clone().with_listing(name(DIGITS));
    publish(&lister, &file, DIGITS);
    run_digits(&client, &listed).unwrap();

    lister.remove_model(&auditor(), file.root()).unwrap();
    // The first client believes that the model is ready, and a new one does not.
    for client in [&client, &self::client(&net, &[&net.nodes[0]])] {
        assert_eq!(run_digits(client, &listed).unwrap_err().code, ErrorCode::ListingWithdrawn);
    }
    let opened = ModelHandle::listed(client.transport(), &name(DIGITS));
    assert_eq!(opened.unwrap_err().code, ErrorCode::ListingWithdrawn);

    publish(&lister, &file, DIGITS);
    assert_eq!(listing_of(&run_digits(&client, &listed).unwrap()).as_deref(), Some(DIGITS));
    assert_eq!(net.included().len(), 2, "only the jobs");
}

#[test]
fn the_price_covers_the_seat_that_a_fifth_validator_adds_unless_the_limit_forbids_it() {
    let net = start();
    let client = client(&net, &[&net.nodes[0]]);
    let job = run(&client, &example_model("demo/echo")).unwrap().last_job().job();
    let spec = net.chain.lock().jobs[&job].spec.clone();
    let [of_four, of_five] = [3, 4].map(|seats| genesis().params.price_min(&spec, seats));
    assert_eq!(spec.max_price, of_five);
    let limited = |order: JobOrder<'_>| {
        client.run(&wallet(), &JobOrder { max_price: Some(of_four), ..order })
    };
    with_order(limited).unwrap();
}

#[test]
fn the_error_of_a_refunded_job_says_that_validators_disagreed() {
    let net = start();
    net.chain.lock().liars = 2;
    let failed = run(&client(&net, &[&net.nodes[0]]), &example_model("demo/echo")).unwrap_err();
    assert_eq!(failed.code, ErrorCode::JobFailed);
    assert!(failed.hint.starts_with("The validators disagreed"), "{}", failed.hint);
}

#[test]
fn a_non_member_sends_nothing_and_one_node_cannot_lock_a_member_out() {
    let net = start();
    let rich = Wallet::dev("faucet").unwrap();
    let honest = client(&net, &[&net.nodes[0]]);
    let model = &ModelHandle::from_file(example_model("demo/echo").file, "new", "MIT").unwrap();
    let ran = with_order(|order| honest.run(&rich, &JobOrder { model, ..order })).unwrap_err();
    let pushed = honest.push_model(&rich, model, PushOrder::default()).unwrap_err();
    for refused in [ran, pushed] {
        assert_eq!(refused.code, ErrorCode::MemberRequired);
        assert!(refused.hint.contains("palisade member wallet --add"), "{}", refused.hint);
    }
    assert!(net.nodes[0].state().requests.iter().all(|request| request.starts_with("get ")));

    net.nodes[0].edit("palisade.members/1", |list| list["members"] = json!([]));
    run(&client(&net, &[&net.nodes[0], &net.nodes[1]]), &example_model("demo/echo")).unwrap();
}
