//! Goal: four firms can live with the rules for years. Each test is a course of events that a consortium
//! will meet, and that must end well.
//!
//! Method: a members' chain of four validators with the minimum bond, and the rules of the network preset
//! ([`rules`]). A test changes only the terms that it has to outlast, and timers. The clients are the
//! members `bank.example` (`client-0`, with the wallets `client-2` and `client-3`) and `audit.example`
//! (`client-1`).

mod access_control;
mod membership;
mod models;
mod results;
mod shortage;

use std::fmt::Write as _;

use palisade_api::jobs::{Job, JobStatus};
use palisade_fixtures::cli::parse;
use palisade_fixtures::client::{Client, JobFiles};
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_protocol::params::{Access, Params};
use palisade_protocol::units::TimeMs;

/// The rules of a founded members' chain. Idle blocks are faster, because tests wait for blocks.
fn rules() -> Params {
    let network = Params::network().with_block_interval(Access::Members.block_interval());
    Params { access: Access::Members, idle_block_interval_ms: TimeMs(500), ..network }
}

/// A manifest that states every parameter, because the testnet's own preset `network` shortens all long terms.
fn manifest(params: &Params) -> String {
    let access = params.access.name();
    let mut text = format!(
        "chain_name = \"palisade-local-1\"\naccess = {access:?}\n[genesis]\npreset = \"network\"\n"
    );
    for (name, value) in params.entries() {
        writeln!(text, "{name} = {value}").unwrap();
    }
    for node in NAMES {
        writeln!(text, "[node.{node}]\nstake = \"{} upal\"", params.self_bond_min).unwrap();
    }
    text
}

fn start(name: &'static str, params: &Params) -> Cluster {
    let net = Cluster::of_manifest(name, &manifest(params));
    assert_eq!(net.genesis().params, *params);
    wait_until_all_vote(&net);
    net
}

/// Starts or resumes the testnet with its gateway, which pays from a wallet of the bank.
fn up_with_gateway(net: &mut Cluster, flags: &[&str]) {
    let flags = [&["--detach", "--gateway-port", "0"], flags].concat();
    net.endpoints = Some(parse(&net.testnet("up", &flags)));
    wait_until_all_vote(net);
}

fn wait_until_all_vote(net: &Cluster) {
    net.wait("height >= 2 && agree && all(signing, validators)");
}

/// Submits a job with the highest fuel limit. Its seats have the latest deadlines, so none is missed on a busy
/// machine. A validator that is away is replaced as early as for any other limit.
fn submit(client: &Client, files: &JobFiles) -> String {
    client.submit_small(files, client.genesis.params.job_fuel_max)
}

/// Waits until a job is paid, and asserts that it has succeeded.
fn wait_for_success(net: &Cluster, id: &str) -> Job {
    let job = net.wait_for_job(id);
    assert_eq!(job.status, JobStatus::Succeeded, "{job:?}");
    job
}

/// The monikers of the validators that a job has paid, in alphabetical order.
fn paid_validators(job: &Job) -> Vec<&str> {
    let seats = job.seats.iter().filter(|seat| seat.paid.0 > 0);
    let mut monikers: Vec<_> = seats.map(|seat| seat.moniker.as_deref().unwrap()).collect();
    monikers.sort_unstable();
    monikers
}
