//! Measures the speed of consensus between four processes when it is unpaced: the block interval is
//! 1 ms, so each height starts as soon as the previous one is decided. Also measures the memory and
//! CPU use of an idle testnet.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use palisade_clock::Stopwatch;
use palisade_testnet::net::{self, connect};

use crate::bench_net::{BenchNet, Scale};

/// Factor for the rate limits of consensus messages, which would otherwise limit the speed.
pub(crate) const CONSENSUS_FACTOR: u32 = 500;

/// Number of nodes of a testnet.
const NODES: f64 = 4.0;

/// Measurements of one or more testnets. [`Self::add`] sorts each list.
#[derive(Debug, Clone, Default)]
pub(crate) struct Unpaced {
    /// Heights per second, one value for each time window.
    pub heights_per_second: Vec<f64>,
    /// CPU time of one node for one height, in milliseconds, one value for each testnet.
    pub cpu_ms_per_node_height: Vec<f64>,
    /// Resident memory of each node afterwards, in MiB.
    pub rss_mib: Vec<f64>,
    /// Resident memory of each node of an idle testnet with the default interval, in MiB.
    pub idle_rss_mib: Vec<f64>,
    /// CPU time of one node of the idle testnet, in percent of one core.
    pub idle_cpu_percent: Vec<f64>,
}

impl Unpaced {
    /// Adds the measurements from another testnet.
    pub(crate) fn add(&mut self, other: Self) {
        for (all, more) in [
            (&mut self.heights_per_second, other.heights_per_second),
            (&mut self.cpu_ms_per_node_height, other.cpu_ms_per_node_height),
            (&mut self.rss_mib, other.rss_mib),
            (&mut self.idle_rss_mib, other.idle_rss_mib),
            (&mut self.idle_cpu_percent, other.idle_cpu_percent),
        ] {
            all.extend(more);
            all.sort_by(f64::total_cmp);
        }
    }
}

/// Measures an idle testnet, and then one without a block interval.
///
/// # Errors
/// If a testnet does not start, or a node does not answer.
pub(crate) fn measure(binary: &Path, scale: Scale) -> Result<Unpaced> {
    let (idle_rss_mib, idle_cpu_percent) = measure_idle(binary, scale)?;
    // With the smallest interval, the next height starts immediately.
    let settings =
        format!("[limits]\nconsensus_factor = {CONSENSUS_FACTOR}\n[log]\nfilter = \"warn\"\n");
    let net = BenchNet::up(binary, "block_time = \"1ms\"", &[], &settings)?;
    let alice = connect(&net.apis()?[0])?;
    let speed = measure_speed(scale, || Ok(net::height(&alice)?), || net.cpu_ms())?;
    Ok(Unpaced {
        rss_mib: net.rss_mib()?,
        idle_rss_mib,
        idle_cpu_percent: vec![idle_cpu_percent],
        ..speed
    })
}

/// Measures heights per second and CPU time of a running testnet of four nodes, and leaves the other fields
/// empty. `cpu_ms` returns the CPU time of all nodes together.
///
/// # Errors
/// If `height` or `cpu_ms` fails.
pub(crate) fn measure_speed(
    scale: Scale,
    height: impl Fn() -> Result<u64>,
    cpu_ms: impl Fn() -> Result<f64>,
) -> Result<Unpaced> {
    let window = scale.choose(Duration::from_secs(2), Duration::from_secs(6));
    // The first window is a warm-up and is not measured.
    sleep(window);
    let first = height()?;
    let cpu_ms_before = cpu_ms()?;
    let mut heights_per_second = Vec::new();
    let mut last = first;
    for _ in 0..scale.choose(2, 3) {
        let clock = Stopwatch::start();
        sleep(window);
        let current = height()?;
        heights_per_second.push(as_float(current - last) / clock.seconds());
        last = current;
    }
    let cpu_ms_per_node_height = (cpu_ms()? - cpu_ms_before) / NODES / as_float(last - first);
    Ok(Unpaced {
        heights_per_second,
        cpu_ms_per_node_height: vec![cpu_ms_per_node_height],
        ..Unpaced::default()
    })
}

/// Returns the resident memory of each idle node in MiB, and their mean CPU use in percent of a
/// core.
fn measure_idle(binary: &Path, scale: Scale) -> Result<(Vec<f64>, f64)> {
    let net = BenchNet::up(binary, "", &[], "")?;
    let time = scale.choose(Duration::from_secs(3), Duration::from_secs(8));
    let cpu_ms_before = net.cpu_ms()?;
    let clock = Stopwatch::start();
    sleep(time);
    let cpu_seconds = (net.cpu_ms()? - cpu_ms_before) / 1000.0 / NODES;
    let percent = 100.0 * cpu_seconds / clock.seconds();
    Ok((net.rss_mib()?, percent))
}

/// Lets the testnet run for a measurement window. The fixed delay is intended here.
fn sleep(time: Duration) {
    std::thread::sleep(time);
}

/// Converts a count, which is far below 2^53 here.
#[expect(clippy::cast_precision_loss, reason = "far below 2^53")]
pub(crate) fn as_float(count: u64) -> f64 {
    count as f64
}
