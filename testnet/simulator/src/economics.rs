//! Measures on the production ledger what attacks earn or cost the attacker, what they cost others, and how
//! many jobs a second the rules allow. docs/economics.md discusses the results.
//!
//! ```text
//!   strategy       the strategies, and who follows them
//!   chain          a ledger without consensus, with the parameters of the network preset
//!   hosts          what each validator reports; `machine` and `downloads` say how long that takes
//!   network        chain and hosts together, and the promises that every attack must leave intact
//!   play           one batch of jobs under one strategy
//!   copying        what a validator has left that copies its answers, on both kinds of chain
//!   congestion     attacks on hosts and queues
//!   squatting      attacks on the space in the registry of models
//!   churn          pushing and removing models over and over
//!   stake          attacks on slashes and rewards
//!   turns          attacks on the order of proposers
//!   missed_turns   attacks on the rule that passes over absent proposers
//!   stats, table   means with 95 % confidence intervals, and the report as text
//!   throughput     jobs a second
//! ```
//! The *members* of a strategy are the colluding validators that follow it; they also own a client
//! account. The profit of a strategy is the change in their wealth, after all held slashes have been
//! executed, minus the cost of their runs. Its edge is that profit minus the profit of the same members
//! when they work honestly. All arithmetic uses integers, so a seed gives the same report everywhere.

mod chain;
mod churn;
mod congestion;
mod copying;
mod downloads;
mod hosts;
mod machine;
mod missed_turns;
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

use palisade_protocol::params::Access;
use serde::Serialize;

use crate::rng::Rng;
use churn::ChurnRow;
use congestion::{ATTACK_BLOCKS, CongestionRow};
use copying::CopyingRow;
use missed_turns::MissedTurnsRow;
use play::{BatchResult, play_batch};
use squatting::SquattingRow;
use stake::{ClockRow, SlashRow};
use stats::Observations;
use strategy::{STRATEGIES, Strategy};
pub use throughput::{ThroughputReport, throughput};
use turns::TurnsRow;

/// Number of batches of jobs per strategy. Each batch gives one sample for the confidence interval.
const BATCHES: u64 = 20;
/// Assumed cost of work, in thousandths of what the chain charges for it. That is the reward of its seat for
/// a run, and `byte_price_per_mib` for the download of a model.
const RUN_COST_PERMILLE: u64 = 500;

/// A part of the report, which can be measured alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum EconomicsPart {
    /// Cheating in jobs.
    Cheating,
    /// What copying answers earns, on both kinds of chain.
    Copying,
    /// Keeping hosts and queues busy.
    Congestion,
    /// Occupying the registry, and pushing and removing models over and over.
    Registry,
    /// Slashes and rewards.
    Stake,
    /// Turns to propose.
    Turns,
}

/// Parameters of the measurement.
#[derive(Debug, Clone)]
pub struct EconomicsArgs {
    /// The parts to measure; all if it is empty.
    pub parts: Vec<EconomicsPart>,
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
    edge: Observations,
    /// What a job costs its client.
    price: u64,
    /// Blocks from the submission of a job to its result or failure, in tenths.
    tenths_of_blocks: u64,

    /// Number of jobs without a result.
    none: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct EconomicsSection {
    validators: usize,
    rows: Vec<StrategyRow>,
    #[serde(skip)]
    violations: Vec<String>,
}

/// The results of all strategies; serialises as `palisade.economics/1`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct EconomicsReport {
    schema: &'static str,
    seed: u64,
    jobs: u64,
    sections: Vec<EconomicsSection>,
    copying: Vec<CopyingRow>,
    congestion: Vec<CongestionRow>,
    squatting: Vec<SquattingRow>,
    churn: Vec<ChurnRow>,
    slashes: Vec<SlashRow>,
    clock_ahead: Option<ClockRow>,
    turns: Vec<TurnsRow>,
    missed_turns: Vec<MissedTurnsRow>,
    /// The rows that break a promise: a job that honest hosts can run has no result, a harmful strategy has a
    /// positive edge, copying does not lose money, an attack on the registry is too cheap, or making others miss
    /// their turns gains more than its bound.
    pub violations: Vec<String>,
}

/// Plays every strategy with every requested number of validators, and every other attack once.
///
/// # Errors
/// If the ledger refuses a valid transaction or breaks an invariant, a wrong result is final, an honest
/// validator is slashed, or an honest client pays for a job without a result.
pub fn report(args: &EconomicsArgs) -> Result<EconomicsReport, String> {
    let jobs = args.jobs.div_ceil(BATCHES).max(1);
    let seed = args.seed;
    let mut report = EconomicsReport {
        schema: "palisade.economics/1",
        seed,
        jobs: jobs * BATCHES,
        ..EconomicsReport::default()
    };
    let is_wanted = |part| args.parts.is_empty() || args.parts.contains(&part);
    let named = |name| move |error| format!("{name}: {error}");
    if is_wanted(EconomicsPart::Cheating) {
        for &validators in &args.validators {
            report.sections.push(EconomicsSection::play(&STRATEGIES, validators, jobs, seed)?);
        }
    }
    if is_wanted(EconomicsPart::Copying) {
        for case in copying::CASES {
            report.copying.push(case.play(jobs, seed)?);
        }
    }
    if is_wanted(EconomicsPart::Congestion) {
        let attacks = congestion::ATTACKS.iter().chain(&congestion::LARGE_ATTACKS);
        for attack in attacks.chain(&congestion::HOST_ATTACKS) {
            report.congestion.push(attack.play(ATTACK_BLOCKS, seed).map_err(named(attack.name))?);
        }
    }
    if is_wanted(EconomicsPart::Registry) {
        for attack in squatting::ATTACKS {
            report.squatting.push(attack.play(seed).map_err(named(attack.name))?);
        }
        for attack in churn::ATTACKS {
            report.churn.push(attack.play(seed).map_err(named(attack.name))?);
        }
    }
    if is_wanted(EconomicsPart::Stake) {
        report.slashes = stake::slashes(seed)?;
        report.clock_ahead = Some(stake::clock_ahead(seed)?);
    }
    if is_wanted(EconomicsPart::Turns) {
        for attack in turns::ATTACKS {
            report.turns.push(attack.play(turns::BLOCKS, seed).map_err(named(attack.name))?);
        }
        for attack in missed_turns::ATTACKS {
            report.missed_turns.push(attack.play(seed).map_err(named(attack.name))?);
        }
    }
    report.violations = report.find_violations();
    Ok(report)
}

impl EconomicsReport {
    fn find_violations(&self) -> Vec<String> {
        let cheating = self.sections.iter().flat_map(|section| section.violations.clone());
        cheating
            .chain(self.copying.iter().filter_map(CopyingRow::violation))
            .chain(squatting::violations(&self.squatting))
            .chain(self.churn.iter().filter_map(ChurnRow::violation))
            .chain(self.missed_turns.iter().filter_map(MissedTurnsRow::violation))
            .collect()
    }
}

/// Plays a strategy in [`BATCHES`] batches of `jobs` jobs. The same `seed` gives every strategy the same jobs
/// and proposers.
fn play_batches(
    strategy: &Strategy,
    access: Access,
    validators: usize,
    jobs: u64,
    seed: u64,
) -> Result<Vec<BatchResult>, String> {
    let seeds = (0..BATCHES).map(|batch| Rng::new(seed).fork(batch).draw());
    seeds.map(|seed| play_batch(strategy, access, validators, jobs, seed)).collect()
}

impl EconomicsSection {
    /// Plays each strategy on an open chain, in batches of `jobs` jobs.
    fn play(
        strategies: &[Strategy],
        validators: usize,
        jobs: u64,
        seed: u64,
    ) -> Result<Self, String> {
        let context = |strategy: &Strategy, text: &str| {
            format!("{}, {validators} validators: {text}", strategy.name)
        };
        let play = |strategy: &Strategy| {
            play_batches(strategy, Access::Open, validators, jobs, seed)
                .map_err(|error| context(strategy, &error))
        };
        let mut baselines = BTreeMap::new();
        let mut rows = Vec::new();
        let mut violations = Vec::new();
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
            honest: Observations::of(honest.iter().map(|batch| per_job(batch.profit))).mean,
            edge: Observations::of(edges.map(per_job)),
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
