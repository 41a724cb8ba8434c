//! Measures the speed of the test application of Malachite, whose consensus core our nodes use as well.
//!
//! It is the binary `malachitebft-test-app` of the crate `arc-malachitebft-test-app` in the repository
//! circlefin/malachite, built with `cargo build --release`.

use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use palisade_clock::poll;
use palisade_node::port_holder::{PortProtocol, describe_taken};
use palisade_testnet::net::connect;

use crate::bench_net::{Scale, cpu_ms, merged};
use crate::unpaced::{Unpaced, measure_speed};

/// Port at which the application's first node serves its metrics, on loopback.
const METRICS_PORT: u16 = 29_000;
/// Merged into the configuration of every node. Without `target_time`, the application sleeps for
/// 500 ms after each height.
const SETTINGS: &str = "[logging]\nlog_level = \"error\"\n[test]\ntarget_time = \"1ms\"\n";
/// Time within which a new testnet must commit its first height.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Measures a new testnet with four nodes in the same way as ours.
///
/// # Errors
/// If the testnet does not start, or a node ends.
pub(crate) fn measure(binary: &Path, scale: Scale) -> Result<Unpaced> {
    let mut net = MalachiteNet::up(binary)?;
    poll(START_TIMEOUT, || net.height().ok().filter(|height| *height > 1))
        .context("Malachite's test application commits no height")?;
    let speed = measure_speed(scale, || net.height(), || net.cpu_ms())?;
    for node in &mut net.nodes {
        let ended = node.try_wait()?;
        ensure!(ended.is_none(), "a node of Malachite's test application has ended");
    }
    Ok(speed)
}

struct MalachiteNet {
    /// Contains the home folders of the nodes. It is deleted after `drop` has killed them.
    dir: tempfile::TempDir,
    nodes: Vec<Child>,
    metrics: palisade_sdk::Transport,
}

impl MalachiteNet {
    fn up(binary: &Path) -> Result<Self> {
        // Check that the port is free. A node keeps running if it cannot bind its metrics port, and
        // the benchmark would then read the metrics of another process.
        TcpListener::bind(("127.0.0.1", METRICS_PORT))
            .with_context(|| describe_taken(PortProtocol::Tcp, METRICS_PORT))?;
        let command = |home: &Path, args: &[&str]| {
            let mut command = Command::new(binary);
            command.arg("--home").arg(home).args(args);
            command.stdin(Stdio::null()).stdout(Stdio::null());
            command
        };
        let mut net = Self {
            dir: tempfile::Builder::new().prefix("malachite-bench-").tempdir()?,
            nodes: Vec::new(),
            metrics: connect(&format!("http://127.0.0.1:{METRICS_PORT}"))?,
        };
        let args = ["testnet", "--nodes", "4", "--deterministic", "-t", "quic"];
        let status = command(net.dir.path(), &args).status()?;
        ensure!(status.success(), "{} testnet: {status}", binary.display());
        for index in 0..4 {
            let home = net.dir.path().join(index.to_string());
            let file = home.join("config/config.toml");
            let text = std::fs::read_to_string(&file)?;
            std::fs::write(&file, merged(&text, SETTINGS)?)?;
            let node = command(&home, &["start", "--validator"]).spawn()?;
            net.nodes.push(node);
        }
        Ok(net)
    }

    /// The height that the first node works on.
    fn height(&self) -> Result<u64> {
        let metrics = self.metrics.get_text("/metrics")?;
        let value = metrics
            .lines()
            .find(|line| line.starts_with("malachitebft_core_consensus_height{"))
            .and_then(|line| line.split_whitespace().next_back())
            .context("no metric malachitebft_core_consensus_height")?;
        Ok(value.parse()?)
    }

    /// CPU time of all nodes together, in milliseconds.
    fn cpu_ms(&self) -> Result<f64> {
        let pids = self.nodes.iter().map(|node| u64::from(node.id()));
        pids.map(cpu_ms).sum()
    }
}

impl Drop for MalachiteNet {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            // `kill` and `wait` fail only if the node has already exited.
            drop(node.kill());
            drop(node.wait());
        }
    }
}
