//! Goal: a job names the listing that its order asks for, and a node's lie about a listing or a member costs
//! nothing. Method: fake nodes on the real ledger, on a chain that only members may use.

use palisade_api::ErrorCode;
use palisade_protocol::digest::Address;
use palisade_protocol::genesis::{Genesis, GenesisListing, GenesisMember};
use palisade_protocol::names::ListingName;
use palisade_protocol::params::Access;
use palisade_sdk::{Charge, Client, JobOrder, LeaseOrder, Model, OrderResult, Wallet};
use palisade_sdk_fixtures::chain::Chain;
use palisade_sdk_fixtures::example::{self, register_models};
use palisade_sdk_fixtures::fake_node::{FakeNode, SharedChain, example_file, example_model};
use serde_json::json;

use crate::jobs::{SECRET, with_order};
use crate::payments::{Net, wallet};

const ECHO: &str = "audit.example/echo";
/// Another member's listing of the same model.
const ALIAS: &str = "bank.example/echo";
const OF_EXPELLED_MEMBER: &str = "gone.example/echo";

/// [`wallet`] is the account of bank.example, and audit.example has registered the models.
fn genesis() -> Genesis {
    let mut genesis = example::genesis();
    genesis.params.access = Access::Members;
    let member = |label: &str, account: Address| GenesisMember {
        name: format!("{label}.example").parse().unwrap(),
        account,
        may_validate: true,
        wallets: Vec::new(),
    };
    let auditor = Wallet::dev("client-0").unwrap().address();
    let validators = genesis.validators.iter().map(|row| member(&row.moniker, row.operator));
    let clients = [member("bank", wallet().address()), member("audit", auditor)];
    genesis.members = validators.chain(clients).collect();
    let (model, time_ms) = (example_model("demo/echo").root(), genesis.time_ms);
    let listing = |text| GenesisListing { name: name(text), model, time_ms };
    genesis.listings = [ECHO, ALIAS, OF_EXPELLED_MEMBER].map(listing).into();
    genesis
}

fn start() -> Net {
    let mut chain = Chain::new(genesis());
    register_models(&mut chain, &genesis());
    Net::on(SharedChain::new(chain))
}

fn client(net: &Net, nodes: &[&FakeNode]) -> Client {
    Client::new(net.client(nodes).transport().clone(), genesis()).with_state_dir(net.state_dir())
}

fn name(text: &str) -> ListingName {
    text.parse().unwrap()
}

fn run(client: &Client, model: &Model) -> palisade_sdk::Result<OrderResult> {
    with_order(|order| client.run(&wallet(), &JobOrder { model, ..order }))
}

fn listing_of(result: &OrderResult) -> Option<String> {
    result.last_job().statement().listing.as_ref().map(|listed| listed.name.to_string())
}

#[test]
fn each_job_has_the_listing_of_its_own_order() {
    let net = start();
    let client = client(&net, &[&net.nodes[0]]);
    let listed = |text| Model::listed(client.transport(), &name(text)).unwrap();
    let models = [listed(ECHO), listed(ALIAS), example_model("demo/echo")];
    let expected = [Some(ECHO), Some(ALIAS), None];
    assert!(models[0].file.is_empty());
    with_order(|order| {
        let orders = models.iter().map(|model| JobOrder { model, ..order });
        client.run_many(&wallet(), orders, 3, |index, result| {
            let result = result.unwrap();
            assert_eq!(listing_of(&result).as_deref(), expected[index]);
            let client_name = result.last_job().statement().client_name.clone();
            assert_eq!(client_name.unwrap().as_str(), "bank.example");
        })
    })
    .unwrap();
    assert_eq!(net.included().len(), 3);
    for (text, code) in [
        ("audit.example/other", ErrorCode::ListingUnknown),
        (OF_EXPELLED_MEMBER, ErrorCode::ListingSuspended),
    ] {
        assert_eq!(Model::listed(client.transport(), &name(text)).unwrap_err().code, code);
    }
}

#[test]
fn a_recorded_job_continues_only_an_order_with_its_listing() {
    let net = start();
    let client = client(&net, &[&net.nodes[0]]);
    let mut stored = Vec::new();
    let mut run = |listing: Option<&str>| {
        let model = &Model { listing: listing.map(name), ..example_model("demo/echo") };
        let earlier = Some(stored.clone()).filter(|bytes: &Vec<u8>| !bytes.is_empty());
        with_order(|order| {
            let order = JobOrder { model, ..order };
            client.run_recorded(&wallet(), &order, &SECRET, earlier.as_deref(), |charge| {
                if let Charge::Job(job) = charge {
                    stored = job.record.to_vec();
                }
                Ok(())
            })
        })
    };
    run(Some(ECHO)).unwrap();
    for other in [None, Some(ALIAS)] {
        assert_eq!(run(other).unwrap_err().code, ErrorCode::Usage);
    }
    assert_eq!(listing_of(&run(Some(ECHO)).unwrap()).as_deref(), Some(ECHO));
    assert_eq!(net.included().len(), 1);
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
fn a_false_root_gives_no_answer_and_costs_no_rent() {
    for (state, code) in
        [("ready", ErrorCode::ListingTaken), ("unregistered", ErrorCode::ModelNotRegistered)]
    {
        let net = start();
        let root = example_model("digits/digits").root().to_string();
        net.nodes[0]
            .edit("palisade.listings/1", move |list| list["listings"][0]["model"] = json!(root));
        net.nodes[0].edit("palisade.lease/1", move |lease| {
            (lease["until_ms"], lease["state"]) = (lease["time_ms"].clone(), json!(state));
        });
        let client = client(&net, &[&net.nodes[0]]);
        let model = Model::listed(client.transport(), &name(ECHO)).unwrap();
        let image = model.read_request(example_file("digits/samples/digit-07.npy")).unwrap();
        assert_eq!(client.run(&wallet(), &JobOrder::new(&model, &[image])).unwrap_err().code, code);
        let pushed = client.push_model(&wallet(), &model, LeaseOrder::default());
        assert_eq!(pushed.unwrap_err().code, ErrorCode::Usage);
        assert!(net.included().is_empty());
    }
}

#[test]
fn the_lease_of_a_listed_model_is_renewed_once_a_job_has_proven_its_root() {
    let net = start();
    net.nodes[0].edit("palisade.lease/1", |lease| {
        lease["until_ms"] = json!(lease["time_ms"].as_u64().unwrap() + 60_000);
    });
    let client = client(&net, &[&net.nodes[0]]);
    let model = Model::listed(client.transport(), &name(ECHO)).unwrap();
    for transactions in [1, 3] {
        run(&client, &model).unwrap();
        assert_eq!(net.included().len(), transactions);
    }
}

#[test]
fn a_non_member_sends_nothing_and_one_node_cannot_lock_a_member_out() {
    let net = start();
    let (rich, honest) = (Wallet::dev("faucet").unwrap(), client(&net, &[&net.nodes[0]]));
    let model = &Model::from_file(example_model("demo/echo").file, "new", "MIT").unwrap();
    let ran = with_order(|order| honest.run(&rich, &JobOrder { model, ..order })).unwrap_err();
    let pushed = honest.push_model(&rich, model, LeaseOrder::default()).unwrap_err();
    for refused in [ran, pushed] {
        assert_eq!(refused.code, ErrorCode::MemberRequired);
        assert!(refused.hint.contains("palisade member wallet add"), "{}", refused.hint);
    }
    assert!(net.nodes[0].state().requests.iter().all(|request| request.starts_with("get ")));

    net.nodes[0].edit("palisade.members/1", |list| list["members"] = json!([]));
    run(&client(&net, &[&net.nodes[0], &net.nodes[1]]), &example_model("demo/echo")).unwrap();
}
