//! Goal: a client pays for a run that the sandbox has ended, and for none that its hosts have lost.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use palisade_api::jobs::{FailureReason, Job};
use palisade_api::validators::AvailabilityState;
use palisade_executor::RUNNER_MODE;
use palisade_fixtures::client::{Client, JobFiles, REQUEST_MEMORY_BYTES};
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_fixtures::paths::example;
use palisade_protocol::engine::ENGINE_PROBE;
use palisade_protocol::job::{Blame, DeclineReason};
use palisade_sdk::read_array;

/// Asserts why a job has failed, and that it has taken no validator out of service.
fn assert_failed(net: &Cluster, job: &Job, code: &str, reason: DeclineReason) {
    assert_eq!(job.reason.map(FailureReason::name), Some(code), "{job:?}");
    assert!(job.seats.iter().all(|seat| seat.declined == Some(reason)), "{job:?}");
    for row in net.validators("alice").values() {
        assert_eq!(row.availability.state, AvailabilityState::Available, "{row:?}");
    }
    net.assert_no_penalties(&["alice"]);
}

#[test]
fn a_model_that_computes_and_then_fragments_the_heap_is_charged() {
    let net = Cluster::with_jobs("fragment");
    let array = read_array(&example("demo/spin-x.npy")).unwrap();
    let fuel = net.genesis().params.job_fuel_max;
    let files = JobFiles::read_with_fuel("demo/fragment.onnx", array, fuel);
    net.register(&files.model, &files.file);
    let client = Client::new(&net, "client-0");
    let mut spec = client.spec_of(&files, fuel);
    spec.params.mem_bytes = REQUEST_MEMORY_BYTES;
    let job = net.wait_for_job(&client.post_job(&spec, &files).unwrap());
    assert_failed(&net, &job, "run_aborted", DeclineReason::MemoryLimit);
    let price = client.genesis.params.blame_price(&spec, Blame::Run, 2);
    assert_eq!((job.cost, job.refunded.0), (Some(price), job.locked.0 - price.0), "{job:?}");
}

/// Kills the runners of the probe engine among the descendants of a process.
fn kill_probes(pid: u32) {
    let title = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    if title.contains(&format!("{RUNNER_MODE}\0{ENGINE_PROBE}\0")) {
        // An earlier call may have ended it meanwhile.
        kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL).ok();
    }
    for thread in std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
        let children = std::fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        children.split_whitespace().for_each(|child| kill_probes(child.parse().unwrap()));
    }
}

/// Method: the runs sleep, so nothing but the signal ends them.
#[test]
fn a_runner_that_is_killed_from_outside_costs_nothing() {
    let net = Cluster::with_jobs("killed");
    let id = net.submit(&["--probe-attack", "sleep", "--fuel-limit", "500000000"]).id;
    net.wait_for_start(&id);
    net.wait_until("the end of the job", || {
        NAMES.iter().for_each(|node| kill_probes(net.endpoint(node).pid.unwrap()));
        net.job("alice", &id).end_height.is_some()
    });
    let job = net.wait_for_job(&id);
    assert_failed(&net, &job, "not_attested", DeclineReason::Unavailable);
    assert_eq!(job.refunded, job.locked, "{job:?}");
}
