//! Goal: the first jobs of a model need no extra command, and a lease can be paid for others.
//! Method: commands on a testnet whose registry is empty.

use palisade_api::registry::{Lease, LeaseState};
use palisade_fixtures::cli::{arg, list, number, parse, text};
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_fixtures::paths::example;

#[test]
fn parallel_first_jobs_succeed_and_pay_one_rent() {
    let net = Cluster::with_jobs("first-use");
    let (model, input) = (example("digits/digits.onnx"), example("digits/samples/digit-00.npy"));
    let submit = ["job", "submit", "--model", arg(&model), "--input", arg(&input)];
    let jobs = std::thread::scope(|scope| {
        let commands = [(); 3].map(|()| scope.spawn(|| net.ask("alice", &submit)));
        commands.map(|command| command.join().unwrap())
    });
    assert_eq!(jobs.iter().filter(|job| number(&job["rent"]) > 0).count(), 1, "{jobs:?}");
    let ended = net.wait_until_settled(&jobs.map(|job| text(&job["job"]).to_owned()));
    assert!(
        ended.iter().all(|job| job.fuel_limit.0 <= 2 * job.answer.unwrap().fuel.0),
        "{ended:?}"
    );
    assert_eq!(number(&net.ask("alice", &["account", "show", "client-0"])["nonce"]), 1 + 3);
}

#[test]
fn a_pushed_model_costs_other_clients_no_rent() {
    let net = Cluster::with_jobs("push");
    let model = example("digits/digits.onnx");
    let push = |flags: &[&str]| {
        net.try_ask(
            "alice",
            &[&["--key", "client-1", "model", "push", arg(&model)], flags].concat(),
        )
    };
    push(&["--max-rent", "1upal"]).assert_error(5, "model.rent_too_high");
    push(&["--days", "31"]).assert_error(5, "model.lease_too_long");
    let lease: Lease = parse(&push(&["--days", "30"]).document["lease"]);
    assert_eq!(lease.state, LeaseState::Ready);
    assert_eq!((lease.until_ms.unwrap().0 - lease.time_ms.0).div_ceil(86_400_000), 30);
    assert_eq!(number(&push(&[]).document["rent"]), 0);

    net.wait_for_holders(&lease.root);
    let root = lease.root.to_string();
    let shown = net.ask("alice", &["model", "show", &root]);
    assert_eq!(list(&shown["lease"]["holders"]).len(), NAMES.len());
    assert_eq!(net.ask("alice", &["model", "list"])["leases"][0]["root"], root);

    let before = net.balance("alice", "client-0");
    let submitted = net.submit_digits("digit-00.npy", &["--priority-fee", "700upal"]);
    let job = net.wait_for_job(&submitted.id);
    assert_eq!(job.priority_fee.0, 700);
    assert_eq!(before - net.balance("alice", "client-0"), submitted.fee + job.cost.unwrap().0);
}
