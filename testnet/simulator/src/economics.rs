//! Measures on the production ledger what attacks earn or cost the attacker, what they cost others, and how
//! many jobs a second the rules allow. docs/economics.md discusses the results.
//!
//! ```text
//!   strategy       the strategies, and who follows them
//!   chain          a ledger without consensus, with the parameters of the network preset
//!   hosts          what each validator reports; `machine` and `downloads` say how long that takes
//!   network        chain and hosts together, and the promises that every attack must leave intact
//!   play           one batch of jobs under one strategy
//!   congestion     attacks on hosts and queues
//!   squatting      attacks on the registry of models
//!   stake          attacks on slashes and rewards
//!   turns          attacks on the order of proposers
//!   stats, table   means with 95 % confidence intervals, and the report as text
//!   throughput     jobs a second
//! ```
//! The *members* of a strategy are the colluding validators that follow it; they also own a client
//! account. The profit of a strategy is the change in their wealth, after all held slashes have been
//! executed, minus the cost of their runs. Its edge is that profit minus the profit of the same members
//! when they work honestly. All arithmetic uses integers, so a seed gives the same report everywhere.

mod chain;
mod congestion;
mod downloads;
mod hosts;
mod machine;
mod network;
mod play;
mod squatting;
mod stake;
mod stats;
mod strategy;
mod table;
#[cfg(test)]
mod tests;
mod throughput;
mod turns;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use serde::Serialize;

use crate::rng::Rng;
use congestion::{ATTACK_BLOCKS, CongestionRow};
use play::{BatchResult, play_batch};
use squatting::SquattingRow;
use stake::{ClockRow, SlashRow};
use stats::Sample;
use strategy::{STRATEGIES, Strategy};
pub use throughput::{ThroughputReport, throughput};
use turns::TurnsRow;

/// Number of batches of jobs per strategy. Each batch gives one sample for the confidence interval.
const BATCHES: u64 = 20;
/// Assumed cost of one run, in thousandths of the reward of its seat.
const RUN_COST_PERMILLE: u64 = 500;

/// Parameters of the measurement.
#[derive(Debug, Clone)]
pub struct EconomicsArgs {
    /// The sizes of the validator set, each from 4 to 100.
    pub validators: Vec<usize>,
    /// Jobs of each strategy, rounded up to a multiple of the number of batches.
    pub jobs: u64,
    pub seed: u64,
}

/// The result of a strategy. Amounts are in upal per job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct StrategyRow {
    strategy: &'static str,
    members: &'static str,
    harmless: bool,
    /// The profit of the same members when they work honestly.
    honest: i64,
    edge: Sample,
    /// What a job costs its client.
    price: u64,
    /// Blocks from the submission of a job to its result or failure, in tenths.
    tenths_of_blocks: u64,

    /// Number of jobs without a result.
    none: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct Section {
    validators: usize,
    rows: Vec<StrategyRow>,
    #[serde(skip)]
    violations: Vec<String>,
}

/// The results of all strategies; serialises as `palisade.economics/1`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct EconomicsReport {
    schema: &'static str,
    seed: u64,
    jobs: u64,
    sections: Vec<Section>,
    congestion: Vec<CongestionRow>,
    squatting: Vec<SquattingRow>,
    slashes: Vec<SlashRow>,
    clock_ahead: ClockRow,
    turns: Vec<TurnsRow>,
    /// The rows without a result for a job that honest hosts can run, or with a
    /// positive edge although the strategy harms others.
    pub violations: Vec<String>,
}

/// Plays every strategy with every requested number of validators, and every other attack once.
///
/// # Errors
/// If the ledger refuses a valid transaction or breaks an invariant, a wrong result is final, an honest
/// validator is slashed, or an honest client pays for a job without a result.
pub fn report(args: &EconomicsArgs) -> Result<EconomicsReport, String> {
    let (jobs, seed) = (args.jobs.div_ceil(BATCHES).max(1), args.seed);
    let sections =
        args.validators.iter().map(|count| Section::play(&STRATEGIES, *count, jobs, seed));
    let sections: Vec<_> = sections.collect::<Result<_, _>>()?;
    let named = |name| move |error| format!("{name}: {error}");
    let congestion = congestion::ATTACKS
        .iter()
        .chain(&congestion::LARGE_ATTACKS)
        .chain(&congestion::HOST_ATTACKS)
        .map(|attack| attack.play(ATTACK_BLOCKS, seed).map_err(named(attack.name)));
    let squatting =
        squatting::ATTACKS.iter().map(|attack| attack.play(seed).map_err(named(attack.name)));
    let turns = turns::ATTACKS
        .iter()
        .map(|attack| attack.play(turns::BLOCKS, seed).map_err(named(attack.name)));
    Ok(EconomicsReport {
        schema: "palisade.economics/1",
        seed,
        jobs: jobs * BATCHES,
        violations: sections.iter().flat_map(|section| section.violations.clone()).collect(),
        sections,
        congestion: congestion.collect::<Result<_, _>>()?,
        squatting: squatting.collect::<Result<_, _>>()?,
        slashes: stake::slashes(seed)?,
        clock_ahead: stake::clock_ahead(seed)?,
        turns: turns.collect::<Result<_, _>>()?,
    })
}

impl Section {
    /// Plays each strategy in batches of `jobs` jobs.
    fn play(
        strategies: &[Strategy],
        validators: usize,
        jobs: u64,
        seed: u64,
    ) -> Result<Self, String> {
        let context = |strategy: &Strategy, text: &str| {
            format!("{}, {validators} validators: {text}", strategy.name)
        };
        // A strategy and its baseline use the same seeds, and therefore the same jobs and proposers.
        let play = |strategy: &Strategy| -> Result<Vec<BatchResult>, String> {
            let seeds = (0..BATCHES).map(|batch| Rng::new(seed).fork(batch).draw());
            let batches = seeds.map(|seed| play_batch(strategy, validators, jobs, seed));
            batches.collect::<Result<_, _>>().map_err(|error| context(strategy, &error))
        };
        let (mut baselines, mut rows, mut violations) = (BTreeMap::new(), Vec::new(), Vec::new());
        for strategy in strategies {
            let baseline = strategy.honest_baseline();
            let honest = match baselines.entry((baseline.group, baseline.client)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(unknown) => unknown.insert(play(&baseline)?),
            };
            let row = StrategyRow::of(strategy, &play(strategy)?, honest, jobs);
            violations.extend(row.violation(strategy).map(|text| context(strategy, text)));
            rows.push(row);
        }
        Ok(Self { validators, rows, violations })
    }
}

impl StrategyRow {
    /// Compares the batches of a strategy with those of its baseline. Each has `jobs` jobs.
    fn of(strategy: &Strategy, played: &[BatchResult], honest: &[BatchResult], jobs: u64) -> Self {
        let per_job = |amount: i64| amount / jobs.cast_signed();
        let edges = played.iter().zip(honest).map(|(own, honest)| own.profit - honest.profit);
        let sum = |field: fn(&BatchResult) -> u64| played.iter().map(field).sum::<u64>();
        Self {
            strategy: strategy.name,
            members: strategy.group.name(),
            harmless: strategy.is_harmless(),
            honest: Sample::of(honest.iter().map(|batch| per_job(batch.profit))).mean,
            edge: Sample::of(edges.map(per_job)),
            price: sum(|batch| batch.totals.price) / (jobs * BATCHES),
            tenths_of_blocks: 10 * sum(|batch| batch.totals.blocks) / (jobs * BATCHES),

            none: sum(|batch| batch.totals.none),
        }
    }

    const fn violation(&self, strategy: &Strategy) -> Option<&'static str> {
        if self.none > 0 && strategy.has_runnable_jobs() {
            Some("a job that honest hosts can run got no result")
        } else if self.edge.is_positive() && !self.harmless {
            Some("the strategy harms others and has a positive edge")
        } else {
            None
        }
    }
}
