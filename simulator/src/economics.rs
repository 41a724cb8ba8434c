//! Measures what byzantine strategies earn compared with honest work, on the production ledger.
//! `simulator --economics` prints the report, and docs/economics.md discusses it.
//!
//! ```text
//!   strategy, seats   what a byzantine validator does with its seat (place) in a job's committee
//!   chain             a ledger without consensus, and the keys of all participants
//!   play              runs batches of jobs under one strategy
//!   grind, crowd      strategies that bias the committee draw or flood the job queue
//!   stats, table      means with 95 % confidence intervals, and the report as text
//! ```
//! The members of a strategy are the colluding validators that follow it; they also own a client
//! account. The profit of a strategy is the change in their wealth (balances, bonded and unbonding
//! stake) minus the cost of their model runs. Its edge is that profit minus the profit of the same
//! members when they work honestly.
//!
//! Reading order: `strategy`, `chain`, `play`, `stats`, `table`.
//!
//! Every batch checks that money is conserved. All arithmetic uses integers, so a seed gives the
//! same report on every machine.
//!
//! The profit does not include what an attacker gains from a wrong result outside the chain. The
//! report counts the wrong results of each strategy, so that readers can estimate that gain.

mod chain;
mod crowd;
mod grind;
mod play;
mod seats;
mod stats;
mod strategy;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use protocol::keys::simulated::SimulatedKeyScope;
use protocol::params::Params;
use protocol::units::{Amount, Fuel};
use serde::Serialize;

use stats::Sample;
use strategy::{Group, Strategy};

/// Number of batches of jobs per strategy. Each batch gives one sample for the confidence interval.
const BATCHES: u64 = 20;
/// Assumed cost of one model run, in thousandths of the reward that a committee seat earns for it.
const RUN_COST_PERMILLE: u64 = 500;
/// Chance in thousandths of guessing a result without a run, as for a classifier with ten labels.
const GUESS_PERMILLE: u64 = 100;

/// Protocol parameters and validators of a measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum Preset {
    /// Parameters of a local test network, with 16 validators.
    Local,
    /// Parameters of a public network, with 100 validators.
    Network,
}

impl Preset {
    pub const ALL: [Self; 2] = [Self::Local, Self::Network];

    const fn name(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Network => "network",
        }
    }

    fn params(self) -> Params {
        match self {
            Self::Local => Params::local(),
            Self::Network => Params::network(),
        }
    }

    const fn validators(self) -> u64 {
        match self {
            Self::Local => 16,
            Self::Network => 100,
        }
    }

    /// Self-bond of each honest validator.
    const fn stake(self) -> Amount {
        match self {
            Self::Local => Amount::pal(1_000),
            Self::Network => Amount::pal(20_000),
        }
    }

    /// Fuel limit of each job: what a host is expected to execute in one block interval.
    fn fuel(self) -> Fuel {
        self.params().fuel_per_block
    }

    fn reward(self) -> Amount {
        self.params().seat_reward(self.fuel())
    }

    fn run_cost(self) -> Amount {
        self.reward().share(RUN_COST_PERMILLE, 1_000)
    }
}

/// Parameters of the measurement.
#[derive(Debug, Clone)]
pub struct EconomicsArgs {
    pub presets: Vec<Preset>,
    /// Jobs of each strategy, rounded up to a multiple of the number of batches.
    pub jobs: u64,
    pub seed: u64,
}

/// The result of a strategy. Amounts are in thousandths of a upal (the smallest unit of money) per
/// job, except that `profit` is per offence for `DoubleSign` and per flood of jobs for `CrowdOut`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct StrategyRow {
    strategy: &'static str,
    members: &'static str,
    profit: Sample,
    /// The profit of the same members when they work honestly.
    honest: Sample,
    /// The difference `profit` minus `honest`.
    edge: Sample,
    /// Model runs by members, per thousand jobs.
    runs_per_thousand: u64,
    /// Jobs that ended with a wrong result, per thousand jobs.
    falsified_per_thousand: u64,
    /// Jobs that ended without a result, per thousand jobs.
    unserved_per_thousand: u64,
    verdict: EdgeSign,
}

/// The sign of an edge, with 95 % confidence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum EdgeSign {
    Positive,
    Negative,
    /// The interval contains zero.
    Undecided,
}

/// The results under one preset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct PresetSection {
    preset: Preset,
    validators: u64,
    seat_reward_upal: u64,
    run_cost_upal: u64,
    rows: Vec<StrategyRow>,
}

/// The results of all strategies; serialises as `palisade.economics/1`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct EconomicsReport {
    schema: &'static str,
    seed: u64,
    jobs: u64,
    sections: Vec<PresetSection>,
}

/// Runs every strategy under every requested preset.
///
/// # Errors
/// If the ledger refuses a valid transaction or money is not conserved: both are bugs.
pub fn report(args: &EconomicsArgs) -> Result<EconomicsReport, String> {
    let scope = SimulatedKeyScope::enter();
    let jobs_per_batch = args.jobs.div_ceil(BATCHES).max(1);
    let mut sections = Vec::new();
    for preset in &args.presets {
        sections.push(section(*preset, jobs_per_batch, args.seed, &scope)?);
    }
    Ok(EconomicsReport {
        schema: "palisade.economics/1",
        seed: args.seed,
        jobs: jobs_per_batch * BATCHES,
        sections,
    })
}

/// Plays every strategy and its honest baseline under one preset, with `jobs` jobs per batch.
fn section(
    preset: Preset,
    jobs: u64,
    seed: u64,
    scope: &SimulatedKeyScope,
) -> Result<PresetSection, String> {
    // Strategies share a baseline if they have the same members (`group`) and the same number of
    // non-members that reveal wrong results (`dissenters`).
    let mut baselines: BTreeMap<(Group, u64), Sample> = BTreeMap::new();
    let mut rows = Vec::new();
    for strategy in Strategy::all() {
        let result = play::play_strategy(preset, strategy, jobs, seed, scope)?;
        let baseline = strategy.honest_baseline();
        let honest = match baselines.get(&(baseline.group, baseline.dissenters)) {
            Some(honest) => *honest,
            None => Sample::of(&play::play_strategy(preset, baseline, jobs, seed, scope)?.profits),
        };
        baselines.insert((baseline.group, baseline.dissenters), honest);
        let profit = Sample::of(&result.profits);
        let edge = profit.minus(&honest);
        rows.push(StrategyRow {
            strategy: strategy.name,
            members: strategy.group.name(),
            verdict: edge_sign(&edge),
            profit,
            honest,
            edge,
            runs_per_thousand: result.per_thousand(result.runs),
            falsified_per_thousand: result.per_thousand(result.falsified),
            unserved_per_thousand: result.per_thousand(result.unserved),
        });
    }
    Ok(PresetSection {
        preset,
        validators: preset.validators(),
        seat_reward_upal: preset.reward().0,
        run_cost_upal: preset.run_cost().0,
        rows,
    })
}

const fn edge_sign(edge: &Sample) -> EdgeSign {
    if edge.mean - edge.half > 0 {
        EdgeSign::Positive
    } else if edge.mean + edge.half < 0 {
        EdgeSign::Negative
    } else {
        EdgeSign::Undecided
    }
}
