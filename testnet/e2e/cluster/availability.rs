//! Goal: validators that are drained, rebooted or down do not hold up jobs, keep their votes, and get
//! seats again without their operators. Method: take validators of one testnet with the rules of the
//! network preset away and bring them back, and count the blocks that jobs take.

use palisade_api::jobs::Job;
use palisade_api::validators::AvailabilityState;
use palisade_fixtures::cli::{arg, list, number};
use palisade_fixtures::client::{Client, JobFiles};
use palisade_fixtures::cluster::{Cluster, NAMES, first_call, seat_of};
use palisade_fixtures::metrics::metric;
use palisade_protocol::units::Fuel;

/// Blocks by which a validator that is down may delay a job.
const DELAY_BLOCKS_MAX: u64 = 10;
/// Number of jobs that run side by side.
const BATCH: usize = 4;
/// A validator is in half of the first calls, so it has no seat in this many jobs with a
/// probability below 10⁻⁹.
const JOBS_MAX: usize = 40;

/// Submits digits jobs with the highest fuel limit, whose seats have the latest deadlines.
struct JobSubmitter<'a> {
    net: &'a Cluster,
    client: Client,
    digits: JobFiles,
    fuel_limit: Fuel,
}

impl<'a> JobSubmitter<'a> {
    fn new(net: &'a Cluster) -> Self {
        let client = Client::new(net, "client-0");
        let digits = JobFiles::digits(net);
        let fuel_limit = client.genesis.params.job_fuel_max;
        let jobs = Self { net, client, digits, fuel_limit };
        // With the first jobs, the validators load the model.
        jobs.run(BATCH);
        jobs
    }

    fn submit(&self, count: usize) -> Vec<String> {
        (0..count).map(|_| self.client.submit_small(&self.digits, self.fuel_limit)).collect()
    }

    fn run(&self, count: usize) -> Vec<Job> {
        self.net.wait_until_settled(&self.submit(count))
    }

    fn settled_height(&self, job: &Job) -> u64 {
        number(&self.net.wait_for_event(job, "Settled")["height"])
    }

    /// The median of the blocks from the inclusion of a job to its settlement.
    fn usual_blocks(&self) -> u64 {
        let blocks = |job: &Job| self.settled_height(job) - job.inclusion_height.0;
        let mut all: Vec<u64> = self.run(BATCH).iter().map(blocks).collect();
        all.sort_unstable();
        all[BATCH / 2]
    }

    fn run_until_paid(&self, node: &str) {
        let is_paid = |job: &Job| seat_of(job, node).is_some_and(|seat| seat.paid.0 > 0);
        let earns = (0..JOBS_MAX / BATCH).any(|_| self.run(BATCH).iter().any(is_paid));
        assert!(earns, "{node} has earned nothing in {JOBS_MAX} jobs");
    }
}

#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn jobs_go_on_while_validators_are_away() {
    let net = start_net();
    let jobs = JobSubmitter::new(&net);
    two_drained_validators_are_passed_over(&jobs);
    a_drained_validator_reboots(&jobs);
    // The chain survives this only if the rebooted validator still votes.
    a_dead_validator_is_replaced_and_returns(&jobs);
    net.assert_no_penalties(&["alice"]);
}

fn start_net() -> Cluster {
    Cluster::with_network_rules("away", "", &[])
}

fn drain(net: &Cluster, node: &str, flags: &[&str]) {
    let home = net.file(&format!("nodes/{node}"));
    net.cli.json(&[&["--home", arg(&home), "node", "drain"], flags].concat());
}

fn two_drained_validators_are_passed_over(jobs: &JobSubmitter<'_>) {
    let net = jobs.net;
    for node in ["bob", "carol"] {
        drain(net, node, &[]);
        net.wait_for_availability(node, AvailabilityState::Drained);
    }
    for job in jobs.run(3 * BATCH) {
        assert_eq!(first_call(&job), ["alice", "dave"], "{job:?}");
    }
    drain(net, "bob", &["--off"]);
    let status = net.cli.json(&["--home", arg(&net.file("nodes/bob")), "status"]);
    assert_eq!(status["standing"]["availability"]["state"], "available");
    net.wait_for_availability("bob", AvailabilityState::Available);
}

/// Carol is still drained.
fn a_drained_validator_reboots(jobs: &JobSubmitter<'_>) {
    let net = jobs.net;
    net.testnet("fault", &["kill", "carol"]);
    for job in jobs.run(BATCH) {
        assert!(!first_call(&job).contains(&"carol"), "{job:?}");
    }
    net.testnet("fault", &["resume", "carol"]);
    net.wait_for_availability("carol", AvailabilityState::Available);
    jobs.run_until_paid("carol");
    let missed = metric(&net.endpoint("carol").metrics, "seats_total", &[("outcome", "missed")]);
    assert!(missed < 1.0, "{missed}");
}

fn a_dead_validator_is_replaced_and_returns(jobs: &JobSubmitter<'_>) {
    let net = jobs.net;
    let dead = "dave";
    let usual_blocks = jobs.usual_blocks();
    // It must die with an open seat: once it has missed a turn to propose, it gets none.
    net.testnet("fault", &["byzantine", dead, "--profile", "silent-seat"]);
    let mut ids = Vec::new();
    let mut seats = 0;
    while seats == 0 {
        assert!(ids.len() < JOBS_MAX, "{seats} seats in {JOBS_MAX} jobs");
        let batch = jobs.submit(BATCH);
        let started = batch.iter().map(|id| net.wait_for_start(id));
        seats += started.filter(|job| seat_of(job, dead).is_some()).count();
        ids.extend(batch);
    }
    net.testnet("fault", &["kill", dead]);
    // Blocks count from here, because how many pass before the kill depends on the machine.
    let latest = net.height("alice") + usual_blocks + DELAY_BLOCKS_MAX;
    remove_operator_key(net, dead);
    for job in net.wait_until_settled(&ids) {
        assert!(jobs.settled_height(&job) <= latest, "settled after block {latest}: {job:?}");
    }
    net.wait_for_availability(dead, AvailabilityState::Silent);
    for job in jobs.run(2 * BATCH) {
        assert_eq!(seat_of(&job, dead), None, "{job:?}");
    }
    net.assert_holds(&["all(active, validators)"]);

    net.testnet("fault", &["resume", dead]);
    net.wait_for_availability(dead, AvailabilityState::Available);
    jobs.run_until_paid(dead);
    let last = net.height("alice");
    net.wait(&format!("height > {last} && agree && all(signing, {})", NAMES.join(", ")));
}

fn remove_operator_key(net: &Cluster, node: &str) {
    let home = net.file(&format!("nodes/{node}"));
    let has_key = || {
        let keys = net.cli.json(&["--home", arg(&home), "keys", "list"]);
        list(&keys["keys"]).iter().any(|key| key["role"] == "operator")
    };
    assert!(has_key());
    for entry in std::fs::read_dir(home.join("keys")).unwrap().map(Result::unwrap) {
        if entry.file_name().to_string_lossy().contains("operator") {
            std::fs::remove_file(entry.path()).unwrap();
        }
    }
    assert!(!has_key());
}
