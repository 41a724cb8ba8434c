//! Measures the latency of a job from submission to settlement, and compares it with a local run of
//! the same model. The model is `demo/digits`, a small classifier of handwritten digits.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api::jobs::JobState;
use palisade_sdk::Transport;
use protocol::genesis::Genesis;
use serde::Deserialize;
use serde::de::IgnoredAny;
use testnet::clock::{Stopwatch, poll};
use testnet::models::Model;
use testnet::net::connect;
use testnet::palisade::SubmitOutput;

use crate::bench_net::{BenchNet, Scale};

const JOB_TIMEOUT: Duration = Duration::from_secs(60);

/// Measurements of several jobs with the model `demo/digits`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Digits {
    /// Seconds from the start of the client's command to the state `settled`, sorted.
    pub settled_s: Vec<f64>,
    /// Number of blocks from inclusion to settlement.
    pub blocks: Vec<u64>,
    /// Duration in seconds of `job estimate`, which runs the model once in a sandbox, sorted.
    pub bare_s: Vec<f64>,
    /// Duration in seconds of a trivial command, which is the client's startup time, sorted.
    pub client_s: Vec<f64>,
    /// The chain's block interval, in milliseconds.
    pub block_ms: u64,
    /// Fuel limit of the job.
    pub fuel: u64,
    /// Resident memory of each node afterwards, in MiB.
    pub rss_mib: Vec<f64>,
}

impl Digits {
    /// Adds the measurements from another testnet.
    pub(crate) fn add(&mut self, other: Self) {
        for (all, more) in [
            (&mut self.settled_s, other.settled_s),
            (&mut self.bare_s, other.bare_s),
            (&mut self.client_s, other.client_s),
            (&mut self.rss_mib, other.rss_mib),
        ] {
            all.extend(more);
            all.sort_by(f64::total_cmp);
        }
        self.blocks.extend(other.blocks);
        self.blocks.sort_unstable();
        (self.block_ms, self.fuel) = (other.block_ms, other.fuel);
    }
}

/// The output of `palisade job estimate`.
#[derive(Deserialize)]
struct Estimate {
    fuel_limit: u64,
}

/// Starts a testnet, then alternates between jobs and local runs of the model.
///
/// # Errors
/// If a job does not settle.
pub(crate) fn measure(binary: &Path, scale: Scale) -> Result<Digits> {
    let net = BenchNet::up(binary, "", &[], "")?;
    let model = Model::by_name("demo/digits").context("no digits")?;
    let (file, inputs) = model.write(&net.file("models"))?;
    let (file, input) = (absolute_path(&file)?, absolute_path(&inputs[0])?);
    let alice = connect(&net.apis()?[0])?;
    let job_args = ["--model", file.as_str(), "--input", input.as_str()];
    let estimate: Estimate = net.run(&[&["job", "estimate"], &job_args[..]].concat())?;
    let fuel = estimate.fuel_limit;
    let limit = fuel.to_string();
    let submit =
        [&["job", "submit", "--no-estimate", "--fuel-limit", &limit], &job_args[..]].concat();
    let (mut settled_s, mut blocks, mut bare_s, mut client_s) = (vec![], vec![], vec![], vec![]);
    // The first job is not counted, because the nodes also fetch the model for it.
    run_job(&net, &alice, &submit)?;
    for _ in 0..scale.choose(2, 3) {
        let (seconds, count) = run_job(&net, &alice, &submit)?;
        settled_s.push(seconds);
        blocks.push(count);
        let clock = Stopwatch::start();
        net.run::<IgnoredAny>(&[&["job", "estimate"], &job_args[..]].concat())?;
        bare_s.push(clock.seconds());
        let clock = Stopwatch::start();
        net.run::<IgnoredAny>(&["config", "default"])?;
        client_s.push(clock.seconds());
    }
    let genesis = Genesis::parse(&std::fs::read(net.file("genesis.toml"))?)?;
    let block_ms = genesis.params.block_interval_ms.0;
    Ok(Digits { settled_s, blocks, bare_s, client_s, block_ms, fuel, rss_mib: net.rss_mib()? })
}

fn absolute_path(path: &Path) -> Result<String> {
    let path = path.canonicalize()?;
    Ok(path.to_str().context("the path is not UTF-8")?.to_owned())
}

/// Submits a job and waits for its settlement. Returns the time in seconds and in blocks.
fn run_job(net: &BenchNet, alice: &Transport, submit: &[&str]) -> Result<(f64, u64)> {
    let clock = Stopwatch::start();
    let id = net.run::<SubmitOutput>(submit)?.job;
    let ended = poll(JOB_TIMEOUT, || {
        let job = alice.job(&id).ok()?;
        Some((job.end_height?, job))
    });
    let (end, job) = ended.with_context(|| format!("job {id} has not ended"))?;
    ensure!(job.state == JobState::Settled, "job {id} ended {}: {:?}", job.state, job.reason);
    Ok((clock.seconds(), end.0 - job.inclusion_height.0))
}
