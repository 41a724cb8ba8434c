//! What byzantine strategies earn compared with honest work, measured on the production ledger.
//!
//! ```text
//!   report -+- play: batches of jobs, byzantine and honest    stats: means, 95 % intervals
//!           +- chain: genesis, signed transactions, blocks, draws, fees, slashes
//!           +- grind: how far proposers can influence a draw
//!           +- strategy: what the byzantine seats of a job do
//! ```
//! The profit of a strategy is what its members own at the end (balance, bond, unbonding, and their
//! client's balance) minus what they owned before, minus the cost of their runs. Its edge is the
//! difference to the same members working honestly.
//!
//! Reading order: `strategy`, `chain`, `play`, `stats`, `table`.
//!
//! Invariants: money is conserved in every batch; a seed always gives the same table; no floats.
//!
//! It is not: a model of what a wrong result is worth outside the chain. The report counts the wrong
//! results of each strategy, so that a reader can multiply.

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

/// Batches of each strategy: the number of samples in its confidence interval.
const BATCHES: u64 = 20;
/// The cost of a run, in thousandths of an honest seat's pay for it.
const RUN_COST_PERMILLE: u64 = 500;
/// Chance in thousandths that a seat guesses the result without a run, as for a classifier with ten labels.
const GUESS_PERMILLE: u64 = 100;

/// Protocol parameters and validators of a measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum Preset {
    Local,
    /// Parameters and validators of a main network.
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

    /// Fuel limit of each job.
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

/// The result of a strategy. Amounts are in thousandths of a upal (the smallest unit of money) per job. The counts,
/// per thousand jobs, are: model runs by members, jobs with a wrong result, and jobs without a result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct StrategyRow {
    strategy: &'static str,
    members: &'static str,
    profit: Sample,
    /// The profit of the same members at honest work.
    honest: Sample,
    /// The difference `profit` minus `honest`.
    edge: Sample,
    runs_per_thousand: u64,
    falsified_per_thousand: u64,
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
    let jobs_a_batch = args.jobs.div_ceil(BATCHES).max(1);
    let mut sections = Vec::new();
    for preset in &args.presets {
        sections.push(section(*preset, jobs_a_batch, args.seed, &scope)?);
    }
    Ok(EconomicsReport {
        schema: "palisade.economics/1",
        seed: args.seed,
        jobs: jobs_a_batch * BATCHES,
        sections,
    })
}

fn section(
    preset: Preset,
    jobs: u64,
    seed: u64,
    scope: &SimulatedKeyScope,
) -> Result<PresetSection, String> {
    let mut known: BTreeMap<(Group, u64), Sample> = BTreeMap::new();
    let mut rows = Vec::new();
    for strategy in Strategy::all() {
        let played = play::play_strategy(preset, strategy, jobs, seed, scope)?;
        let base = strategy.at_honest_work();
        let honest = match known.get(&(base.group, base.dissenters)) {
            Some(honest) => *honest,
            None => Sample::of(&play::play_strategy(preset, base, jobs, seed, scope)?.profits),
        };
        known.insert((base.group, base.dissenters), honest);
        let profit = Sample::of(&played.profits);
        let edge = profit.minus(&honest);
        rows.push(StrategyRow {
            strategy: strategy.name,
            members: strategy.group.name(),
            verdict: verdict(&edge),
            profit,
            honest,
            edge,
            runs_per_thousand: played.per_thousand(played.runs),
            falsified_per_thousand: played.per_thousand(played.falsified),
            unserved_per_thousand: played.per_thousand(played.unserved),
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

const fn verdict(edge: &Sample) -> EdgeSign {
    if edge.mean - edge.half > 0 {
        EdgeSign::Positive
    } else if edge.mean + edge.half < 0 {
        EdgeSign::Negative
    } else {
        EdgeSign::Undecided
    }
}
