//! Goal: nothing is paid for a model whose card the chain's validators would refuse, whatever a node
//! says. Method: fake nodes on the real ledger, founded with protocol 1.

use palisade_api::ErrorCode;
use palisade_protocol::units::Fuel;
use palisade_sdk::requests::Row;
use palisade_sdk::{Client, JobOrder, ModelHandle, Problem, PushOrder};
use palisade_sdk_fixtures::fake_node::example_model;
use serde_json::json;

use crate::payments::{TwoNodes, wallet};

/// A model whose card has these further members in its table.
fn table_model(members: &str) -> ModelHandle {
    let columns = r#""columns":[{"name":"age","type":"number","missing":false}],"labels":[]"#;
    let fuel = r#"{"setup":0,"terms":[]}"#;
    let card = format!(r#"{{"task":"table","table":{{{columns}{members}}},"fuel":{fuel}}}"#);
    example_model("demo/echo").with_card(card.into_bytes()).unwrap()
}

fn ranged_model() -> ModelHandle {
    table_model(r#","ranges":{"age":{"min":0}}"#)
}

fn run(client: &Client, model: &ModelHandle) -> Result<(), Problem> {
    let requests = [serde_json::from_str::<Row>(r#"{"age":41}"#).unwrap().into()];
    let order = JobOrder::new(model, &requests).with_fuel_limit(Fuel(10_000_000));
    client.run(&wallet(), &order).map(drop)
}

fn push(client: &Client, model: &ModelHandle) -> Result<(), Problem> {
    client.push_model(&wallet(), model, PushOrder::default()).map(drop)
}

fn questions(net: &TwoNodes) -> usize {
    let node = net.nodes[0].state();
    node.requests.iter().filter(|request| request.contains("/v1/governance")).count()
}

#[test]
fn a_new_card_is_refused_until_the_upgrade_and_then_needs_one_question() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    let model = ranged_model();
    let assert_refused = |remedy: &str| {
        for refused in [run(&client, &model), push(&client, &model)].map(Result::unwrap_err) {
            assert_eq!(refused.code, ErrorCode::ModelNeedsUpgrade);
            assert_eq!(
                refused.detail,
                "the model's card needs protocol 2, and the chain has protocol 1"
            );
            assert!(refused.hint.contains(remedy), "{}", refused.hint);
        }
        assert!(net.included().is_empty());
    };
    assert_refused("palisade testnet up --fresh");
    let height = net.chain.lock().schedule_upgrade();
    assert_refused(&format!("upgrades at height {height}"));

    net.chain.lock().idle_until(height);
    let before = questions(&net);
    for _ in 0..3 {
        run(&client, &model).unwrap();
    }
    assert_eq!(questions(&net), before + 1);
}

#[test]
fn a_card_of_protocol_1_needs_no_question() {
    let net = TwoNodes::start();
    run(&net.client(&[&net.nodes[0]]), &table_model("")).unwrap();
    assert_eq!(questions(&net), 0);
}

#[test]
fn a_node_that_invents_an_upgrade_costs_nothing() {
    for is_record_forged in [false, true] {
        let net = TwoNodes::start();
        let mut upgraded = net.chain.lock().clone();
        let height = upgraded.schedule_upgrade();
        upgraded.idle_until(height);
        let record = json!(upgraded.governance())["proof"]["record"].clone();
        net.nodes[0].edit("palisade.governance/1", move |governance| {
            governance["protocol"] = json!(2);
            if is_record_forged {
                governance["proof"]["record"] = record.clone();
            }
        });
        let refused = run(&net.impatient_client(&[&net.nodes[0]]), &ranged_model()).unwrap_err();
        assert_eq!(refused.code, ErrorCode::ApiBadRequest, "{refused:?}");
        assert!(refused.detail.contains("protocol"), "{refused:?}");
        assert!(net.included().is_empty());
    }
}

#[test]
fn a_node_that_denies_an_upgrade_is_passed_over() {
    let net = TwoNodes::start();
    let height = net.chain.lock().schedule_upgrade();
    net.chain.lock().idle_until(height);
    net.nodes[0].edit("palisade.governance/1", |governance| governance["protocol"] = json!(1));
    run(&net.client(&[&net.nodes[0], &net.nodes[1]]), &ranged_model()).unwrap();
}
