//! Measures jobs as a client of the Rust SDK sees them: from the submission to the verified statement
//! and outputs. The model is `digits`, a small classifier of handwritten digits, so the results
//! show the cost of the protocol and not that of inference.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use palisade_clock::{Deadline, Stopwatch, poll};
use palisade_sdk::{Client, JobOrder, ModelHandle, Request, Wallet};

use crate::bench_net::{BenchNet, Layout, Scale};
use crate::unpaced::as_float;

/// Number of jobs that the client keeps going under load, each on a thread.
pub(crate) const IN_FLIGHT: usize = 512;
/// Maximum time for the blocks after which the records of jobs leave the state.
const BLOCKS_TIMEOUT: Duration = Duration::from_secs(600);

/// Measurements of one testnet under load.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Throughput {
    pub jobs: u64,
    pub per_second: f64,
    /// CPU time of all nodes and their sandboxes for one job, in milliseconds.
    pub cpu_ms_each: f64,
}

/// The size of the nodes after some jobs, and after four times as many.
#[derive(Debug, Clone)]
pub(crate) struct Growth {
    pub jobs: [u64; 2],
    /// Mean resident memory of a node at each of these counts, in MiB.
    pub rss_mib: [f64; 2],
    /// The part of it that is not the program's code.
    pub anonymous_mib: [f64; 2],
    /// Growth of each entry of the first node's folder `data` for one job, in bytes.
    pub bytes_each: BTreeMap<String, f64>,
}

/// A client with one account, and its testnet.
struct Customer {
    client: Client,
    wallet: Wallet,
    model: ModelHandle,
    requests: [Request; 1],
    net: BenchNet,
}

impl Customer {
    /// Runs some jobs that are not measured, with which the validators fetch the model.
    fn of(net: BenchNet) -> Result<Self> {
        let digits = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/digits");
        let model = ModelHandle::read(digits.join("digits.onnx"))?;
        let requests = [model.read_request(digits.join("samples/digit-00.npy"))?];
        let client = Client::testnet_at(&net.file(""))?.with_state_dir(&net.file("state"));
        let customer = Self { client, wallet: Wallet::dev("client-0")?, model, requests, net };
        // The others learn their fuel limit from the first.
        customer.run_while(|sent| sent < 1)?;
        customer.run_while(|sent| sent < 20)?;
        Ok(customer)
    }

    const fn order(&self) -> JobOrder<'_> {
        JobOrder::new(&self.model, &self.requests)
    }

    /// Submits jobs while `goes_on` is true for the number of those sent, and waits for all their
    /// outputs. Returns their number.
    fn run_while(&self, goes_on: impl Fn(u64) -> bool + Sync) -> Result<u64> {
        let Self { client, wallet, .. } = self;
        let order = self.order();
        let sent = AtomicU64::new(0);
        let take_next = |sent| goes_on(sent).then_some(sent + 1);
        let work = || -> Result<()> {
            while sent.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take_next).is_ok() {
                client.run(wallet, &order)?.require_answers()?;
            }
            Ok(())
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..IN_FLIGHT).map(|_| scope.spawn(work)).collect();
            let mut ends = threads.into_iter().map(|thread| thread.join());
            ends.try_for_each(|end| end.map_err(|_| anyhow!("a worker has panicked"))?)
        })?;
        Ok(sent.into_inner())
    }

    fn wait_for_blocks(&self, count: u64) -> Result<()> {
        let last = self.client.height()?.plus(count);
        let reached = poll(BLOCKS_TIMEOUT, || (self.client.height().ok()? >= last).then_some(()));
        reached.with_context(|| format!("height {last} was not reached"))
    }
}

/// Keeps a default testnet busy with jobs.
///
/// # Errors
/// If a job has no outputs.
pub(crate) fn throughput(binary: &Path, scale: Scale) -> Result<Throughput> {
    let customer = Customer::of(BenchNet::up(binary, "", &[], "")?)?;
    let cpu_ms_before = customer.net.cpu_ms()?;
    let clock = Stopwatch::start();
    let end = Deadline::after(Duration::from_secs(scale.choose(2, 30)));
    let jobs = customer.run_while(|sent| !end.passed() && sent < scale.choose(100, u64::MAX))?;
    let per_second = as_float(jobs) / clock.seconds();
    // The settlement of the last jobs is a part of their cost.
    customer.wait_for_blocks(2)?;
    let cpu_ms_each = (customer.net.cpu_ms()? - cpu_ms_before) / as_float(jobs);
    Ok(Throughput { jobs, per_second, cpu_ms_each })
}

/// Runs single jobs on an idle testnet. Returns their times in seconds.
///
/// # Errors
/// If a job has no outputs.
pub(crate) fn latency(binary: &Path, layout: Layout, scale: Scale) -> Result<Vec<f64>> {
    let customer = Customer::of(BenchNet::with_layout(binary, layout, "", &[], "")?)?;
    let idle = Duration::from_millis(customer.client.genesis().params.idle_block_interval_ms.0);
    let count = scale.choose(2, 11);
    let measure = |index: u32| {
        // The chain becomes idle, and each job arrives at another point between two blocks.
        std::thread::sleep(idle + idle * index / count);
        let clock = Stopwatch::start();
        customer.client.run(&customer.wallet, &customer.order())?.require_answers()?;
        Ok(clock.seconds())
    };
    (0..count).map(measure).collect()
}

/// Runs many jobs, and measures the nodes whenever the records of all jobs have left the state.
///
/// # Errors
/// If a job has no outputs.
pub(crate) fn growth(binary: &Path, scale: Scale) -> Result<Growth> {
    // Records are kept for a number of blocks, which an idle chain would take minutes for.
    let genesis = "idle_block_time = \"100ms\"";
    let customer = Customer::of(BenchNet::up(binary, genesis, &[], "")?)?;
    let data = customer.net.file("nodes/alice/data");
    let before = entry_sizes(&data)?;
    let jobs = scale.choose([25, 100], [5_000, 20_000]);
    let mut done = 0;
    let mut anonymous_mib = [0.0; 2];
    let mut code_mib = 0.0_f64;
    let mut rss_mib = [0.0; 2];
    for (sample, total) in jobs.into_iter().enumerate() {
        done += customer.run_while(|sent| done + sent < total)?;
        customer.wait_for_blocks(customer.client.genesis().params.job_record_blocks + 20)?;
        // The kernel may evict pages of code at any time, which would hide growth.
        code_mib = code_mib.max(customer.net.mean_mib("RssFile:")?);
        anonymous_mib[sample] = customer.net.mean_mib("RssAnon:")?;
        rss_mib[sample] = anonymous_mib[sample] + code_mib;
    }
    let grown = entry_sizes(&data)?.into_iter().map(|(name, bytes)| {
        let growth = bytes.saturating_sub(before.get(&name).copied().unwrap_or(0));
        (name, as_float(growth) / as_float(done))
    });
    Ok(Growth { jobs, rss_mib, anonymous_mib, bytes_each: grown.collect() })
}

fn entry_sizes(folder: &Path) -> Result<BTreeMap<String, u64>> {
    let size = |entry: std::fs::DirEntry| {
        (entry.file_name().to_string_lossy().into_owned(), disk_usage(&entry.path()))
    };
    Ok(std::fs::read_dir(folder)?.flatten().map(size).collect())
}

/// Bytes that a file or folder takes on the disk. A file that the node deletes meanwhile counts as 0.
fn disk_usage(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| disk_usage(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.blocks() * 512),
    }
}
