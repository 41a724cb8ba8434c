//! Goal: the first jobs of a model need no extra command, and on an open chain one deposit serves
//! all clients.
//! Method: commands on a testnet whose registry is empty.

use palisade_api::registry::{ModelState, RegistryEntry};
use palisade_fixtures::cli::{arg, list, number, parse, text};
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_fixtures::paths::example;

#[test]
fn parallel_first_jobs_succeed_and_pay_one_deposit() {
    let net = Cluster::with_jobs("first-use");
    let model = example("digits/digits.onnx");
    let input = example("digits/samples/digit-00.npy");
    let submit = ["run", "--no-wait", arg(&model), "--input", arg(&input)];
    let jobs = std::thread::scope(|scope| {
        let commands = [(); 3].map(|()| scope.spawn(|| net.ask("alice", &submit)));
        commands.map(|command| command.join().unwrap())
    });
    let depositors = jobs.iter().filter(|job| number(&job["model_deposit"]) > 0);
    assert_eq!(depositors.count(), 1, "{jobs:?}");
    let ended = net.wait_until_settled(&jobs.map(|job| text(&job["job"]).to_owned()));
    assert!(
        ended.iter().all(|job| job.fuel_limit.0 <= 2 * job.answer.unwrap().fuel.0),
        "{ended:?}"
    );
    assert_eq!(number(&net.ask("alice", &["account", "show", "client-0"])["nonce"]), 1 + 3);
}

#[test]
fn a_pushed_model_costs_other_clients_no_deposit() {
    let net = Cluster::with_jobs("push");
    let model = example("digits/digits.onnx");
    let push = |flags: &[&str]| {
        net.try_ask(
            "alice",
            &[&["--key", "client-1", "model", "push", arg(&model)], flags].concat(),
        )
    };
    push(&["--max-price", "1upal"]).assert_error(5, "model.price_too_high");
    let pushed = push(&[]).document;
    let entry: RegistryEntry = parse(&pushed["registry"]);
    assert_eq!(entry.state, ModelState::Ready);
    assert_eq!(number(&pushed["model_deposit"]), entry.deposits[0].amount.0);
    let again = push(&[]).document;
    assert_eq!(number(&again["model_fee"]) + number(&again["model_deposit"]), 0);

    net.wait_for_holders(&entry.root);
    let root = entry.root.to_string();
    let shown = net.ask("alice", &["model", "show", &root]);
    assert_eq!(list(&shown["registry"]["holders"]).len(), NAMES.len());
    assert_eq!(net.ask("alice", &["model", "list"])["registry"][0]["root"], root);

    let before = net.balance("alice", "client-0");
    let submitted = net.submit_digits("digit-00.npy", &["--priority-fee", "700upal"]);
    let job = net.wait_for_job(&submitted.id);
    assert_eq!(job.priority_fee.0, 700);
    assert_eq!(before - net.balance("alice", "client-0"), submitted.fee + job.cost.unwrap().0);
}
