//! Benchmarks of testnets of real processes: `cargo bench -p palisade-testnet`.
//!
//! | name | measures |
//! |---|---|
//! | `unpaced` | heights per second without a block interval |
//! | `transfers` | transfers per second |
//! | `jobs` | jobs per second, and the CPU time of one |
//! | `latency` | the time of one job on the default testnet |
//! | `wide-latency` | the same with the network preset, ten validators and slow links; needs root |
//! | `growth` | memory and files of a node after thousands of jobs |
//!
//! They use the public command line and API of the release binary. Build it first with
//! `cargo build --release`, or set `PALISADE_BIN`.
//!
//! Options, after `--`:
//! - `--beside=FILE` also measures the binary of another release. Results are comparable only if
//!   they are from the same machine.
//! - `--malachite=FILE` also measures Malachite's test application (see `malachite.rs`).
//! - `--only=NAME` runs a single benchmark, and `--quick` shortens the measurements.
#![forbid(unsafe_code)]

mod bench_net;
mod jobs;
mod machine;
mod malachite;
mod report;
mod transfers;
mod unpaced;
mod verify;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use crate::bench_net::Layout;

/// Names of the benchmarks, in the order in which they run.
const BENCHMARKS: [&str; 6] = ["unpaced", "transfers", "jobs", "latency", "wide-latency", "growth"];

/// Number of new testnets on which each measurement of a rate runs. Single results differ by up to 20 %.
const ROUNDS: u64 = 3;

fn main() -> Result<()> {
    let options = Options::read(std::env::args().skip(1))?;
    let mut binaries = vec![MeasuredBinary::new(bench_net::binary()?)?];
    if let Some(other) = &options.beside {
        binaries.push(MeasuredBinary::new(other.clone())?);
    }
    let mut malachite = unpaced::Unpaced::default();
    for benchmark in BENCHMARKS {
        if options.only.as_deref().is_some_and(|only| only != benchmark) {
            continue;
        }
        let is_rate = matches!(benchmark, "unpaced" | "transfers" | "jobs");
        for round in 1..=options.scale.choose(1, if is_rate { ROUNDS } else { 1 }) {
            eprintln!("{benchmark}, round {round} ...");
            // Alternate between the binaries, so that other load on the machine affects them equally.
            for binary in &mut binaries {
                binary.measure(benchmark, options.scale)?;
            }
            if benchmark == "unpaced"
                && let Some(binary) = &options.malachite
            {
                malachite.add(malachite::measure(binary, options.scale)?);
            }
        }
    }
    let mut reports = binaries.iter().map(|binary| binary.report(&malachite));
    let mut report = reports.next().context("no binary")?;
    if let Some(other) = reports.next() {
        report.add_release(other);
    }
    if let Some(binary) = &options.malachite {
        report.add_malachite(&machine::version(binary)?, &malachite);
    }
    report.print();
    Ok(())
}

/// A binary and its results.
struct MeasuredBinary {
    binary: PathBuf,
    /// Description of the machine before the run.
    machine: Vec<String>,
    verify: verify::SignatureTimes,
    unpaced: unpaced::Unpaced,
    transfers: Vec<transfers::Transfers>,
    jobs: Vec<jobs::Throughput>,
    latency: Vec<f64>,
    wide_latency: Vec<f64>,
    growth: Option<jobs::Growth>,
}

impl MeasuredBinary {
    fn new(binary: PathBuf) -> Result<Self> {
        Ok(Self {
            machine: machine::describe(&binary)?,
            binary,
            verify: verify::measure(),
            unpaced: unpaced::Unpaced::default(),
            transfers: Vec::new(),
            jobs: Vec::new(),
            latency: Vec::new(),
            wide_latency: Vec::new(),
            growth: None,
        })
    }

    fn measure(&mut self, benchmark: &str, scale: bench_net::Scale) -> Result<()> {
        match benchmark {
            "unpaced" => self.unpaced.add(unpaced::measure(&self.binary, scale)?),
            "transfers" => self.transfers.push(transfers::measure(&self.binary, scale)?),
            "jobs" => self.jobs.push(jobs::throughput(&self.binary, scale)?),
            "latency" => self.latency = jobs::latency(&self.binary, Layout::Four, scale)?,
            "wide-latency" => self.wide_latency = jobs::latency(&self.binary, Layout::Wide, scale)?,
            _ => self.growth = Some(jobs::growth(&self.binary, scale)?),
        }
        Ok(())
    }

    fn report(&self, malachite: &unpaced::Unpaced) -> report::Report {
        let mut report = report::Report::new(self.machine.clone());
        report.verify(&self.verify);
        if !self.unpaced.rss_mib.is_empty() {
            report.unpaced(&self.unpaced, &self.verify);
            report.beside_malachite(&self.unpaced, malachite);
        }
        report.transfers(&self.transfers);
        report.jobs(&self.jobs);
        report.latency(Layout::Four, &self.latency);
        report.latency(Layout::Wide, &self.wide_latency);
        if let Some(growth) = &self.growth {
            report.growth(growth);
        }
        report
    }
}

/// Command line options of the benchmark.
struct Options {
    /// Binary of another release, to compare with.
    beside: Option<PathBuf>,
    /// Binary of Malachite's test application, to compare with.
    malachite: Option<PathBuf>,
    scale: bench_net::Scale,
    only: Option<String>,
}

impl Options {
    fn read(args: impl Iterator<Item = String>) -> Result<Self> {
        let mut options =
            Self { beside: None, malachite: None, scale: bench_net::Scale::Full, only: None };
        for arg in args {
            match (arg.as_str(), arg.strip_prefix("--only=")) {
                // Cargo always passes `--bench`.
                ("--bench", _) => {}
                ("--quick", _) => options.scale = bench_net::Scale::Quick,
                (_, Some(benchmark)) if BENCHMARKS.contains(&benchmark) => {
                    options.only = Some(benchmark.to_owned())
                }
                _ => {
                    let (option, file) = match arg.split_once('=') {
                        Some(("--beside", file)) => (&mut options.beside, file),
                        Some(("--malachite", file)) => (&mut options.malachite, file),
                        _ => anyhow::bail!(
                            "unknown argument {arg}: there are --quick, --beside=FILE, --malachite=FILE and --only={}",
                            BENCHMARKS.join(", --only=")
                        ),
                    };
                    *option = Some(Path::new(file).canonicalize().context(file.to_owned())?);
                }
            }
        }
        let only = options.only.as_deref();
        if options.malachite.is_some() && only.is_some_and(|only| only != "unpaced") {
            anyhow::bail!("--malachite needs the part unpaced");
        }
        Ok(options)
    }
}
