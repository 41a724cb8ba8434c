//! The `simulator` binary: simulates one validator cluster for each seed, on several threads, and
//! reports violated invariants. With `--economics` it measures what byzantine strategies earn
//! instead, and with `--throughput` how many jobs a second the rules allow. See docs/simulator.md.
#![forbid(unsafe_code)]

mod cli;
mod report;
mod workers;

use std::io::{self, Write as _};
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser as _};
use palisade_simulator::economics::{self, EconomicsArgs};
use palisade_simulator::{
    Collusion, FaultProfile, Signatures, SimulationOutcome, SimulationSetup, Tracing,
    run_consensus_layer, run_consortium, run_ledger_layer,
};
use serde::Serialize;

use cli::{Args, LayerChoice, OutputFormat};

const EXIT_VIOLATION: u8 = 8;
const EXIT_INTERRUPTED: u8 = 130;
/// Blocks over which `--throughput` measures.
const THROUGHPUT_BLOCKS: u64 = 40;

/// A kind of simulation: layer 1 runs consensus alone, and layer 2 runs it with the ledger.
#[derive(Debug, Clone, Copy)]
struct SimulationLayer {
    name: &'static str,
    run: fn(u64, SimulationSetup, Tracing) -> SimulationOutcome,
}

const CONSENSUS_LAYER: SimulationLayer = SimulationLayer { name: "1", run: run_consensus_layer };
const LEDGER_LAYER: SimulationLayer = SimulationLayer { name: "2", run: run_ledger_layer };
const CONSORTIUM: SimulationLayer = SimulationLayer {
    name: "consortium",
    run: |seed, setup, tracing| run_consortium(seed, setup.signatures, tracing),
};

/// The requested runs: every seed in every layer.
#[derive(Debug)]
struct RequestedRuns {
    seeds: Range<u64>,
    setup: SimulationSetup,
    layers: Vec<SimulationLayer>,
    threads: u16,
}

impl RequestedRuns {
    fn new(args: &Args) -> Self {
        let single = args.seed.map(|seed| seed..seed.saturating_add(1));
        let multiple = args.seeds.as_ref().map(|range| range.0.clone());
        Self {
            // clap requires either `--seed` or `--seeds`, so the default is never used.
            seeds: single.or(multiple).unwrap_or(0..1),
            setup: SimulationSetup {
                nodes: args.nodes,
                heights: args.heights,
                profile: args.profile,
                signatures: if args.real_signatures {
                    Signatures::Real
                } else {
                    Signatures::Simulated
                },
            },
            layers: match args.layer {
                _ if args.consortium => vec![CONSORTIUM],
                LayerChoice::Agreement => vec![CONSENSUS_LAYER],
                LayerChoice::Everything => vec![LEDGER_LAYER],
                LayerChoice::Both => vec![CONSENSUS_LAYER, LEDGER_LAYER],
            },
            threads: args.threads,
        }
    }

    /// The first line on stderr, which lists the parameters of the runs.
    fn headline(&self) -> String {
        let Range { start, end } = self.seeds;
        let seeds = match end.saturating_sub(start) {
            1 => format!("seed {start}"),
            _ => format!("seeds {start}..{end}"),
        };
        let layers: Vec<&str> = self.layers.iter().map(|layer| layer.name).collect();
        if layers == [CONSORTIUM.name] {
            return format!("{seeds}, a year of a consortium");
        }
        let nodes = self.setup.nodes;
        let heights = self.setup.heights;
        let profile = self.setup.profile.name();
        let layers = layers.join(" and ");
        format!("{seeds}, {nodes} validators, profile {profile}, {heights} heights, layer {layers}")
    }
}

fn main() -> ExitCode {
    let args = Args::parse();
    if args.profile == FaultProfile::Collusion && args.nodes != Collusion::VALIDATORS {
        let text = format!("--profile collusion needs --n {}", Collusion::VALIDATORS);
        Args::command().error(ErrorKind::ArgumentConflict, text).exit();
    }
    let result = if args.economics || args.throughput { measure(&args) } else { simulate(&args) };
    result.unwrap_or_else(|error| {
        print_stderr(&format!("error: {error}"));
        ExitCode::FAILURE
    })
}

fn simulate(args: &Args) -> Result<ExitCode, String> {
    let runs = RequestedRuns::new(args);
    print_stderr(&runs.headline());
    // These runs only print the events. The workers run the seed again for the report.
    if args.trace {
        for layer in &runs.layers {
            let traced = (layer.run)(runs.seeds.start, runs.setup, Tracing::On);
            traced.lines.iter().for_each(|line| print_stderr(line));
        }
    }
    let stop = Arc::new(AtomicBool::new(false));
    let interrupt = signal_hook::consts::SIGINT;
    // The first Ctrl-C ends the run after the current seeds, a second one at once.
    let exit_code = i32::from(EXIT_INTERRUPTED);
    signal_hook::flag::register_conditional_shutdown(interrupt, exit_code, Arc::clone(&stop))
        .and_then(|_| signal_hook::flag::register(interrupt, Arc::clone(&stop)))
        .map_err(|error| error.to_string())?;
    let report = workers::run(&runs, &stop);
    if args.output == OutputFormat::Jsonl {
        for failure in &report.failures {
            print(args.output, failure, String::new)?;
        }
    }
    print(args.output, &report, || report.summary())?;
    if let Some(first) = report.failures.first() {
        let count = report.failures.len();
        print_stderr(&format!("{count} failures; repeat the first with: {}", first.replay));
        return Ok(EXIT_VIOLATION.into());
    }
    if !report.complete {
        print_stderr(&format!("interrupted after {} seeds", report.seeds_done));
        return Ok(EXIT_INTERRUPTED.into());
    }
    Ok(ExitCode::SUCCESS)
}

fn measure(args: &Args) -> Result<ExitCode, String> {
    let seed = args.seed.unwrap_or(1);
    let violations = if args.economics {
        let validators = vec![4, 16, 100];
        let parts = args.part.clone();
        let report =
            economics::report(&EconomicsArgs { parts, validators, jobs: args.jobs, seed })?;
        print(args.output, &report, || report.table())?;
        report.violations
    } else {
        let report = economics::throughput(THROUGHPUT_BLOCKS, seed)?;
        print(args.output, &report, || report.table())?;
        report.violations
    };
    violations.iter().for_each(|violation| print_stderr(violation));
    Ok(if violations.is_empty() { ExitCode::SUCCESS } else { EXIT_VIOLATION.into() })
}

/// Writes `document` to stdout as JSON, or the text from `human` if the format is `OutputFormat::Human`.
fn print(
    output: OutputFormat,
    document: &impl Serialize,
    human: impl FnOnce() -> String,
) -> Result<(), String> {
    let text = match output {
        OutputFormat::Human => Ok(human()),
        OutputFormat::Json => serde_json::to_string_pretty(document),
        OutputFormat::Jsonl => serde_json::to_string(document),
    };
    let text = text.map_err(|error| error.to_string())?;
    match writeln!(io::stdout().lock(), "{text}") {
        // The reader has closed the pipe.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written.map_err(|error| format!("cannot write to stdout: {error}")),
    }
}

/// Prints a line to stderr and ignores write errors.
fn print_stderr(text: &str) {
    drop(writeln!(io::stderr().lock(), "{text}"));
}
