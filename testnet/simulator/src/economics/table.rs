//! The reports as text. docs/economics.md explains the columns.

use super::congestion::{CongestionRow, Service};
use super::squatting::SquattingRow;
use super::stake::SlashRow;
use super::throughput::Case;
use super::turns::{Tally, TurnsRow};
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
        lines.push(CongestionRow::HEADING.to_owned());
        lines.extend(self.congestion.iter().map(CongestionRow::line));
        lines.push(SquattingRow::HEADING.to_owned());
        lines.extend(self.squatting.iter().map(SquattingRow::line));
        lines.push(SlashRow::HEADING.to_owned());
        lines.extend(self.slashes.iter().map(SlashRow::line));
        lines.push(format!(
            "\na clock 950 ms ahead: {}/1000 of the blocks, {}/1000 of the rewards",
            self.clock_ahead.blocks_permille, self.clock_ahead.rewards_permille
        ));
        lines.push(TurnsRow::HEADING.to_owned());
        lines.extend(self.turns.iter().map(TurnsRow::line));
        lines.join("\n")
    }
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
            .map(|Service { blocks, price, none }| format!("{blocks} {price:>6} {none:>4}"));
        format!("{attack:<26} {:>10} {blocks:>6} {without:>21} {with:>26}", pal(self.cost))
    }
}

impl SquattingRow {
    const HEADING: &str = "
                             attacker                   an honest client's new model
the registry                PAL a day    PAL a day   blocks until ready    first job";

    fn line(&self) -> String {
        let Self { attack, ready_blocks, job_blocks, .. } = self;
        let (cost, rent) = (pal(self.cost), pal(self.rent));
        format!("{attack:<26} {cost:>10} {rent:>12} {ready_blocks:>20} {job_blocks:>12}")
    }
}

impl SlashRow {
    const HEADING: &str = "
                                       operator                  delegator
stake                      slashes    loses PAL    loses PAL    waits days";

    fn line(&self) -> String {
        let Self { attack, slashes, .. } = self;
        let delegator = self.delegator.map(|it| format!(" {:>12} {:>13}", pal(it.loss), it.days));
        format!(
            "{attack:<26} {slashes:>7} {:>12}{}",
            pal(self.operator_loss),
            delegator.unwrap_or_default()
        )
    }
}

impl TurnsRow {
    const HEADING: &str = "
                                               attacker    luckiest one
turns to propose            set changes   share   built   share   built";

    fn line(&self) -> String {
        let Self { attack, set_changes, .. } = self;
        let [attacker, luckiest] = [self.attacker, self.luckiest]
            .map(|Tally { share, built }| format!("{share:>7} {built:>7}"));
        format!("{attack:<26} {set_changes:>12} {attacker} {luckiest}")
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
            let Case { validators, pools, hosts, clients, fuel } = row.case;
            format!(
                "\n{validators:>10} {pools:>6} {hosts:>6} {clients:>8} {fuel:>11} {:>14} {:>14}",
                row.jobs_per_second, row.block_bytes_max
            )
        });
        lines.fold(heading.to_owned(), |table, line| table + &line)
    }
}
