//! Goal: a validator's workers run its jobs through a real broker, and a lost worker loses no job.
//! Method: the chain has one validator, so that no other can take over a seat. More faults are in
//! `testnet/suite/workers`.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use palisade_api::jobs::SeatState;
use palisade_fixtures::cli::arg;
use palisade_fixtures::client::get;
use palisade_fixtures::cluster::{Cluster, JOB_GENESIS, WAIT_TIMEOUT};
use palisade_fixtures::metrics::metric;
use palisade_fixtures::paths::example;
use palisade_testnet::net::connect;
use palisade_testnet::supervisor::PoolRole;

use crate::leftovers::{process_tree, running};

#[test]
#[ignore = "needs nats-server"]
fn workers_run_paid_jobs_and_a_killed_one_loses_none() {
    let manifest = format!(
        "chain_name = \"palisade-local-1\"\nworkers = 2\n[genesis]\n{JOB_GENESIS}[node.alice]"
    );
    let net = Cluster::of_manifest("workers", &manifest);
    let alice = net.endpoint("alice");
    let pool_metric = |name: &str| metric(&alice.metrics, &format!("pool_{name}"), &[]);
    assert_eq!(pool_metric("workers"), 2.0, "`up` waits for the workers");

    let model = example("demo/spin.onnx");
    let input = example("demo/spin-x.npy");
    let job = [arg(&model), "--input", arg(&input), "--no-trial", "--fuel-limit", "2000000000"];
    let proof = net.cli.path("proof.json");
    net.ask("alice", &[&["run", "--proof", arg(&proof)], &job[..]].concat());
    net.ask("alice", &["verify", arg(&proof), "--model", arg(&model), "--checkpoint", &alice.api]);
    assert_eq!(pool_metric("results_total"), 1.0);
    let of_node = running(&process_tree(alice.pid.unwrap().into()));
    assert_eq!(of_node.len(), 1, "the node has started a process: {of_node:?}");

    // A run can end just before its worker is killed. The next job then gives another opportunity.
    net.wait_until("a seat that a second worker has claimed", || {
        let before = pool_metric("redeliveries_total");
        let id = net.submit(&job).id;
        let killed = kill_the_busy_worker(&net, &id);
        let settled = net.wait_until_settled(&[id]).remove(0);
        let seats: Vec<SeatState> = settled.seats.iter().map(|seat| seat.state).collect();
        assert_eq!(seats, [SeatState::Attested]);
        assert!(settled.paid.0 > 0);
        let Some(killed) = killed else { return false };
        net.testnet("fault", &["resume", killed]);
        pool_metric("redeliveries_total") > before
    });
    net.assert_no_penalties(&["alice"]);

    let supervisor = net.endpoints().supervisor_pid;
    let processes = process_tree(supervisor.into());
    assert!(running(&processes).iter().any(|process| process.contains("nats-server")));
    kill(Pid::from_raw(supervisor.try_into().unwrap()), Signal::SIGKILL).unwrap();
    net.wait_until("the pool to end with its supervisor", || running(&processes).is_empty());
}

/// Kills the worker that runs a job, and returns its name; `None` if the job has ended first.
fn kill_the_busy_worker<'a>(net: &'a Cluster, job: &str) -> Option<&'a str> {
    let members = net.endpoints().pool_processes.iter();
    let workers = members.filter(|member| member.role == PoolRole::Worker);
    let busy = palisade_clock::poll(WAIT_TIMEOUT, || {
        let busy = workers.clone().find(|worker| {
            let page = connect(&format!("http://{}", worker.address)).unwrap().get_text("/metrics");
            page.is_ok_and(|page| page.contains("palisade_sandbox_running 1"))
        });
        let has_ended =
            || get(&net.api("alice"), &format!("/v1/jobs/{job}")).body["end_height"].is_u64();
        (busy.is_some() || has_ended()).then_some(busy)
    })??;
    net.testnet("fault", &["kill", &busy.name]);
    Some(&busy.name)
}
