//! Command line arguments of the simulator.

use clap::{Parser, ValueEnum};
use palisade_protocol::limits::VALIDATORS_MAX;
use palisade_simulator::FaultProfile;
use palisade_simulator::economics::EconomicsPart;

/// Run simulated clusters with injected faults and check their invariants.
#[derive(Debug, Parser)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct Args {
    /// Run a single seed. With `--economics` and `--throughput`, the default is 1.
    // `u64::MAX` is excluded because the seed becomes the range `seed..seed + 1`.
    #[arg(long, value_parser = clap::value_parser!(u64).range(..u64::MAX))]
    #[arg(conflicts_with = "seeds", required_unless_present_any = ["seeds", "economics", "throughput"])]
    pub(crate) seed: Option<u64>,
    /// Run a range of seeds, such as `0..2000`; the end is excluded.
    #[arg(long, value_name = "A..B")]
    pub(crate) seeds: Option<SeedRange>,
    /// Number of validators, 1 to 256.
    #[arg(long = "n", value_name = "N", default_value_t = 4, value_parser = parse_nodes)]
    pub(crate) nodes: usize,
    /// Height that every honest validator must reach, 1 to 10000.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub(crate) heights: u64,
    /// Kinds of faults to inject.
    #[arg(long, default_value = "mixed", value_enum)]
    pub(crate) profile: FaultProfile,
    /// Layers to run: consensus alone, with the ledger, or both.
    #[arg(long, default_value = "both", value_enum)]
    pub(crate) layer: LayerChoice,
    /// Sign with secp256k1 instead of simulated keys.
    #[arg(long)]
    pub(crate) real_signatures: bool,
    /// Print the events of one seed on stderr, at most the last 4000 of each layer.
    #[arg(long, conflicts_with = "seeds")]
    pub(crate) trace: bool,
    /// Number of threads; the results do not depend on it.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub(crate) threads: u16,
    /// Run a year of a consortium for each seed: members join, leave, are away, are slashed and run dry.
    #[arg(long, conflicts_with_all = ["nodes", "heights", "profile", "layer", "economics", "throughput"])]
    pub(crate) consortium: bool,
    /// Measure what attacks earn and cost, instead of simulating clusters. Ignores `--n`,
    /// `--heights`, `--profile`, `--layer` and `--threads`.
    #[arg(long, conflicts_with_all = ["seeds", "trace", "real_signatures"])]
    pub(crate) economics: bool,
    /// Measure how many jobs a second the rules allow on the network preset. Ignores the same
    /// arguments as `--economics`.
    #[arg(long, conflicts_with_all = ["seeds", "trace", "real_signatures", "economics"])]
    pub(crate) throughput: bool,
    /// Measure only these parts of the economics report, separated by commas.
    #[arg(long, value_enum, value_delimiter = ',', requires = "economics")]
    pub(crate) part: Vec<EconomicsPart>,
    /// Number of jobs per strategy, split into 20 batches.
    #[arg(long, default_value_t = 160, requires = "economics")]
    #[arg(value_parser = clap::value_parser!(u64).range(20..=20_000))]
    pub(crate) jobs: u64,
    /// Output format of the report.
    #[arg(long, value_enum, default_value_t, value_name = "FMT")]
    pub(crate) output: OutputFormat,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum OutputFormat {
    #[default]
    Human,
    /// A single JSON document at the end.
    Json,
    /// One JSON object per line: each failure, then the report.
    Jsonl,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum LayerChoice {
    /// Run consensus without a ledger.
    #[value(name = "1")]
    Agreement,
    /// Run consensus with the ledger, the mempool and the workflows of every node.
    #[value(name = "2")]
    Everything,
    /// Run both layers for each seed.
    Both,
}

/// A non-empty range of seeds, written `A..B`. `B` is excluded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SeedRange(pub(crate) std::ops::Range<u64>);

impl std::str::FromStr for SeedRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (first, end) = text.split_once("..").ok_or("a range is written A..B, as in 0..2000")?;
        let number = |text: &str| {
            let number = text.parse::<u64>();
            number.map_err(|error| format!("`{text}`: {error}; a range is written A..B"))
        };
        let first = number(first)?;
        let end = number(end)?;
        if first >= end {
            return Err(format!("{first}..{end} holds no seed; the end is excluded"));
        }
        Ok(Self(first..end))
    }
}

fn parse_nodes(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(nodes) if (1..=VALIDATORS_MAX).contains(&nodes) => Ok(nodes),
        Ok(nodes) => Err(format!("{nodes} is not in 1..={VALIDATORS_MAX}")),
        Err(error) => Err(error.to_string()),
    }
}

const EXAMPLES: &str = "\
A run is fully determined by its seed. The first three failures print the end of their event log \
and the command that repeats them. Progress goes to stderr, the result to stdout. The exit code is \
8 if an invariant does not hold, 130 after Ctrl-C; the report then covers the seeds that were run.

  simulator --seeds 0..2000 --n 4            many seeds, on two threads
  simulator --seed 485 --n 4 --trace         one seed, one line for each event
  simulator --seeds 0..200 --profile twins   one kind of fault
  simulator --seeds 0..288 --profile collusion --layer 2
                                             every way for two of four members to cheat
  simulator --consortium --seeds 0..8        a year of a consortium for each seed
  simulator --economics                      what attacks earn and cost
  simulator --economics --part registry      one part of that report
  simulator --throughput                     jobs a second that the rules allow

docs/simulator.md lists the faults and the invariants.";
