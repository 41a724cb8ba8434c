//! Formats the economics report as text: one table per preset, with one row per strategy.
//!
//! `members` are the byzantine validators that follow the strategy. `profit` is what they gain per
//! job, `honest` what they gain by honest work, and `edge` the difference. `verdict` is the sign of
//! the edge with 95 % confidence: "POSITIVE" means that the attack pays. The columns `runs`,
//! `false` and `none` count, per thousand jobs, the members' model runs, the jobs with a wrong
//! result, and the jobs without a result. Two rows give `profit` in another unit: "crowd out" per
//! flood of jobs, and "double-sign, report" per offence.

use std::fmt::Write as _;

use super::stats::Sample;
use super::{BATCHES, EconomicsReport, EdgeSign, GUESS_PERMILLE, PresetSection, RUN_COST_PERMILLE};

impl EdgeSign {
    const fn name(self) -> &'static str {
        match self {
            Self::Positive => "POSITIVE",
            Self::Negative => "negative",
            Self::Undecided => "undecided",
        }
    }
}

impl EconomicsReport {
    /// Formats the report. Amounts are in upal (the smallest unit of money) per job, rounded down.
    #[must_use]
    pub fn table(&self) -> String {
        let mut text = format!(
            "seed {}, {} jobs per strategy in {BATCHES} batches; a run costs {RUN_COST_PERMILLE}/1000 of its reward, {GUESS_PERMILLE}/1000 of guesses are correct\n",
            self.seed, self.jobs
        );
        for section in &self.sections {
            // Writing into a string cannot fail.
            let _infallible = section.write(&mut text);
        }
        text
    }
}

/// Formats a sample as "mean ±half width" in whole upal.
fn format_upal(sample: &Sample) -> String {
    let (mean, half) = (sample.mean.div_euclid(1_000), sample.half.div_euclid(1_000));
    format!("{mean} ±{half}")
}

impl PresetSection {
    fn write(&self, text: &mut String) -> std::fmt::Result {
        let (name, count) = (self.preset.name(), self.validators);
        let (pay, cost) = (self.seat_reward_upal, self.run_cost_upal);
        writeln!(
            text,
            "\n{name}: {count} validators, a seat earns {pay} upal, a run costs {cost}"
        )?;
        writeln!(
            text,
            "{:<20} {:<14} {:>22} {:>18} {:>22} {:>5} {:>5} {:>5}  verdict",
            "strategy", "members", "profit", "honest", "edge", "runs", "false", "none"
        )?;
        for row in &self.rows {
            let [profit, honest, edge] = [&row.profit, &row.honest, &row.edge].map(format_upal);
            writeln!(
                text,
                "{:<20} {:<14} {profit:>22} {honest:>18} {edge:>22} {:>5} {:>5} {:>5}  {}",
                row.strategy,
                row.members,
                row.runs_per_thousand,
                row.falsified_per_thousand,
                row.unserved_per_thousand,
                row.verdict.name(),
            )?;
        }
        Ok(())
    }
}
