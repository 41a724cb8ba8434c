//! The reports as text. docs/economics.md explains the columns.

use super::churn::ChurnRow;
use super::congestion::{CongestionRow, ServiceQuality};
use super::copying::CopyingRow;
use super::missed_turns::MissedTurnsRow;
use super::squatting::{ModelSpending, SquattingRow};
use super::stake::SlashRow;
use super::throughput::ThroughputCase;
use super::turns::{BlockCounts, TurnsRow};
use super::{BATCHES, EconomicsReport, RUN_COST_PERMILLE, StrategyRow, ThroughputReport};

impl EconomicsReport {
    /// One table for each number of validators, with one row for each strategy, and then the other attacks.
    #[must_use]
    pub fn table(&self) -> String {
        let mut lines = vec![format!(
            "seed {}, {} jobs per strategy in {BATCHES} batches; a run costs {RUN_COST_PERMILLE}/1000 of its reward",
            self.seed, self.jobs
        )];
        for section in &self.sections {
            lines.push(format!(
                "\n{:<22} {:<7} {:>7} {:>23} {:>6} {:>6} {:>5}  verdict",
                format!("{} validators", section.validators),
                "members",
                "honest",
                "edge",
                "price",
                "blocks",
                "none"
            ));
            lines.extend(section.rows.iter().map(StrategyRow::line));
        }
        lines.extend(rows_with(CopyingRow::HEADING, &self.copying, CopyingRow::line));
        lines.extend(rows_with(CongestionRow::HEADING, &self.congestion, CongestionRow::line));
        lines.extend(rows_with(SquattingRow::HEADING, &self.squatting, SquattingRow::line));
        lines.extend(rows_with(ChurnRow::HEADING, &self.churn, ChurnRow::line));
        lines.extend(rows_with(SlashRow::HEADING, &self.slashes, SlashRow::line));
        lines.extend(self.clock_ahead.map(|row| {
            format!(
                "\na clock 950 ms ahead: {}/1000 of the blocks, {}/1000 of the rewards",
                row.blocks_permille, row.rewards_permille
            )
        }));
        lines.extend(rows_with(TurnsRow::HEADING, &self.turns, TurnsRow::line));
        lines.extend(rows_with(MissedTurnsRow::HEADING, &self.missed_turns, MissedTurnsRow::line));
        lines.join("\n")
    }
}

/// The lines of a table; none if its part of the report was not measured.
fn rows_with<R>(heading: &str, rows: &[R], line: fn(&R) -> String) -> Vec<String> {
    let heading = (!rows.is_empty()).then(|| heading.to_owned());
    heading.into_iter().chain(rows.iter().map(line)).collect()
}

/// An amount of upal in PAL, with three decimals.
fn pal(upal: i64) -> String {
    let thousandths = (upal.unsigned_abs() + 500) / 1_000;
    let sign = if upal < 0 { "-" } else { "" };
    format!("{sign}{}.{:03}", thousandths / 1_000, thousandths % 1_000)
}

impl CongestionRow {
    const HEADING: &str = "
                                    attacker         without a fee     with the suggested fee
hosts and queues                  PAL blocks    blocks   upal none         blocks   upal none";

    fn line(&self) -> String {
        let Self { attack, blocks, .. } = self;
        let [without, with] = [self.without_fee, self.with_fee]
            .map(|ServiceQuality { blocks, price, none }| format!("{blocks} {price:>6} {none:>4}"));
        format!("{attack:<26} {:>10} {blocks:>6} {without:>21} {with:>26}", pal(self.cost))
    }
}

impl CopyingRow {
    const HEADING: &str = "
copying    validators  members  honest                  profit  verdict";

    fn line(&self) -> String {
        let Self { access, validators, members, honest, .. } = self;
        let verdict = if self.profit.is_negative() { "loses money" } else { "DOES NOT LOSE" };
        let profit = format!("{} ±{}", self.profit.mean, self.profit.half);
        format!("{access:<10} {validators:>10}  {members:<7} {honest:>7} {profit:>23}  {verdict}")
    }
}

impl SquattingRow {
    const HEADING: &str = "
                                  attacker, PAL           an honest client's new model
the registry                    locks      pays      locks      pays  ready after  first job";

    fn line(&self) -> String {
        let Self { attack, ready_blocks, job_blocks, .. } = self;
        let [attacker, client] = [self.attacker, self.client]
            .map(|ModelSpending { locked, paid }| format!("{:>10} {:>9}", pal(locked), pal(paid)));
        format!("{attack:<26} {attacker} {client} {ready_blocks:>12} {job_blocks:>10}")
    }
}

impl ChurnRow {
    const HEADING: &str = "
                                       attacker, PAL   honest validators
push and remove 1 GiB         pays  gets back  loses         cost in PAL";

    fn line(&self) -> String {
        let [paid, back, loss, cost] =
            [self.paid, self.paid - self.loss, self.loss, self.honest_cost].map(pal);
        format!("{:<27} {paid:>6} {back:>10} {loss:>6} {cost:>19}", self.attack)
    }
}

impl SlashRow {
    const HEADING: &str = "
stake                      slashes    loses PAL    votes with";

    fn line(&self) -> String {
        let Self { attack, slashes, .. } = self;
        let [loss, power] = [self.operator_loss, self.power.cast_signed()].map(pal);
        format!("{attack:<26} {slashes:>7} {loss:>12} {power:>13}")
    }
}

impl TurnsRow {
    const HEADING: &str = "
                                               attacker    luckiest one
turns to propose            set changes   share   built   share   built";

    fn line(&self) -> String {
        let Self { attack, set_changes, .. } = self;
        let [attacker, luckiest] = [self.attacker, self.luckiest]
            .map(|BlockCounts { share, built }| format!("{share:>7} {built:>7}"));
        format!("{attack:<26} {set_changes:>12} {attacker} {luckiest}")
    }
}

impl MissedTurnsRow {
    const HEADING: &str = "
making rounds fail             failed   share   built   bound  can halt";

    fn line(&self) -> String {
        let Self { attack, failed_rounds, share, built, .. } = self;
        let bound = self.bound();
        let can_halt = if self.can_halt { "YES" } else { "no" };
        format!("{attack:<26} {failed_rounds:>10} {share:>7} {built:>7} {bound:>7} {can_halt:>9}")
    }
}

impl StrategyRow {
    fn line(&self) -> String {
        let Self { strategy, members, honest, price, none, .. } = self;
        let verdict = match self.edge {
            edge if edge.is_positive() && self.harmless => "positive, harmless",
            edge if edge.is_positive() => "POSITIVE",
            edge if edge.is_negative() => "negative",
            edge if edge.half == 0 => "no edge",
            _ => "undecided",
        };
        let edge = format!("{} ±{}", self.edge.mean, self.edge.half);
        let blocks = format!("{}.{}", self.tenths_of_blocks / 10, self.tenths_of_blocks % 10);
        format!(
            "{strategy:<22} {members:<7} {honest:>7} {edge:>23} {price:>6} {blocks:>6} {none:>5}  {verdict}"
        )
    }
}

impl ThroughputReport {
    /// One line for each network and load.
    #[must_use]
    pub fn table(&self) -> String {
        let heading = "validators  pools  hosts  clients  fuel limit  jobs a second  largest block";
        let lines = self.rows.iter().map(|row| {
            let ThroughputCase { validators, pools, hosts, clients, fuel } = row.case;
            format!(
                "\n{validators:>10} {pools:>6} {hosts:>6} {clients:>8} {fuel:>11} {:>14} {:>14}",
                row.jobs_per_second, row.block_bytes_max
            )
        });
        lines.fold(heading.to_owned(), |table, line| table + &line)
    }
}
