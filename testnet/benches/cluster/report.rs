//! Formats the results as a table.

use palisade_storage::paths::STATE;

use crate::bench_net::Layout;
use crate::jobs::{Growth, IN_FLIGHT, Throughput};
use crate::transfers::{TRANSFERS_PER_ACCOUNT, TX_FACTOR, Transfers};
use crate::unpaced::{CONSENSUS_FACTOR, Unpaced};
use crate::verify::SignatureTimes;

/// Number of signatures that each of four nodes verifies for one height: a prevote and a precommit
/// of each other node, and the proposal.
const CHECKS_PER_NODE_HEIGHT: f64 = 7.0;

// Names of the two rows that also have a value in Malachite's column.
const HEIGHTS_ROW: &str = "heights per second, four processes, WAL synced, unpaced";
const CPU_ROW: &str = "CPU of one node for one height";

/// The table of results, with a description of the machine.
#[derive(Debug)]
pub(crate) struct Report {
    machine: Vec<String>,
    /// Each row has a name, a value and a description of the method.
    rows: Vec<[String; 3]>,
    /// Extra columns for other binaries measured in the same run: a heading, and rows that are
    /// matched to `rows` by name.
    comparisons: Vec<(&'static str, Vec<[String; 3]>)>,
}

fn median(sorted: &[f64]) -> f64 {
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}

fn sorted(values: impl IntoIterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    values
}

fn largest(values: &[f64]) -> f64 {
    values.iter().copied().fold(0.0, f64::max)
}

/// Formats values as `median (min to max)`.
fn median_and_range(sorted: &[f64], decimals: usize) -> String {
    match (sorted.first(), sorted.last()) {
        (Some(min), Some(max)) => {
            format!("{:.decimals$} ({min:.decimals$} to {max:.decimals$})", median(sorted))
        }
        _ => "not measured".to_owned(),
    }
}

impl Report {
    pub(crate) fn new(machine: Vec<String>) -> Self {
        Self { machine, rows: Vec::new(), comparisons: Vec::new() }
    }

    /// Adds the results of another release as a column.
    pub(crate) fn add_release(&mut self, other: Self) {
        let heading = "an earlier release, in the same run";
        self.comparisons.push((heading, other.rows));
    }

    /// Adds the results of Malachite's test application as a column.
    pub(crate) fn add_malachite(&mut self, version: &str, speed: &Unpaced) {
        self.machine.push(format!("Malachite's test application: {version}"));
        let mut column = Self::new(Vec::new());
        column.row(HEIGHTS_ROW, median_and_range(&speed.heights_per_second, 1), "");
        let cpu = median_and_range(&speed.cpu_ms_per_node_height, 2);
        column.row(CPU_ROW, format!("{cpu} ms"), "");
        let heading = "Malachite's test application, in the same run";
        self.comparisons.push((heading, column.rows));
    }

    fn row(&mut self, name: &str, value: String, method: &str) {
        self.rows.push([name.to_owned(), value, method.to_owned()]);
    }

    pub(crate) fn verify(&mut self, verify: &SignatureTimes) {
        let value = format!("{:.1} µs check, {:.1} µs sign", verify.verify_us, verify.sign_us);
        self.row(
            "secp256k1 signature",
            value,
            "one core, median of 9 rounds of 400, before the nets",
        );
    }

    pub(crate) fn unpaced(&mut self, unpaced: &Unpaced, verify: &SignatureTimes) {
        self.row(
            HEIGHTS_ROW,
            median_and_range(&unpaced.heights_per_second, 1),
            &format!(
                "block interval 1 ms, empty blocks, QUIC over loopback; median (least to most) of three windows of 6 s on each of three nets. \
                 Rate limits on consensus messages raised: `limits.consensus_factor = {CONSENSUS_FACTOR}`"
            ),
        );
        // Lower bound for the CPU time of a height, in milliseconds: its signature checks alone.
        let bound = verify.verify_us * CHECKS_PER_NODE_HEIGHT / 1000.0;
        let cpu = median(&unpaced.cpu_ms_per_node_height);
        self.row(
            CPU_ROW,
            format!(
                "{} ms; the bound is {bound:.2} ms, ratio {:.1}",
                median_and_range(&unpaced.cpu_ms_per_node_height, 2),
                cpu / bound
            ),
            "user and system time of the node's processes; the bound is 7 signature checks, n = 4. A header brings its \
             builder's signature to check besides",
        );
        self.row(
            "memory of an idle validator",
            format!("{:.0} MiB", largest(&unpaced.idle_rss_mib)),
            "VmRSS, largest of four, a local net without work",
        );
        self.row(
            "CPU of an idle validator",
            format!("{:.1} % of a core", median(&unpaced.idle_cpu_percent)),
            "the same net, mean of four",
        );
        self.row(
            "memory after the unpaced run",
            format!("{:.0} MiB", largest(&unpaced.rss_mib)),
            "VmRSS, largest of four",
        );
    }

    /// Compares the speed with that of Malachite's test application, if it was measured.
    pub(crate) fn beside_malachite(&mut self, ours: &Unpaced, malachite: &Unpaced) {
        let ratio = |value: fn(&Unpaced) -> &[f64]| median(value(ours)) / median(value(malachite));
        let value = match malachite.heights_per_second.is_empty() {
            true => "not measured in this run".to_owned(),
            false => format!(
                "{:.1} times the heights at {:.2} of the CPU",
                ratio(|speed| &speed.heights_per_second),
                ratio(|speed| &speed.cpu_ms_per_node_height)
            ),
        };
        self.row(
            "speed beside Malachite's test application",
            value,
            "ratios of the medians; the goal is 3 times the heights at a third of the CPU. Four processes of \
             `malachitebft-test-app` over QUIC, log and store synced, `target_time` 1 ms, in turns with ours: \
             the same windows and number of nets",
        );
    }

    pub(crate) fn transfers(&mut self, rounds: &[Transfers]) {
        let Some(transfers) = rounds.first() else {
            return;
        };
        let sorted = |value: fn(&Transfers) -> f64| sorted(rounds.iter().map(value));
        let repeated: Vec<String> = rounds.iter().map(|r| r.repeated.to_string()).collect();
        let blocks: Vec<String> = rounds.iter().map(|r| r.blocks.to_string()).collect();
        let method = format!(
            "{} transfers from {} accounts, signed beforehand, sent over 8 connections to four nodes; from the \
             first request to the last inclusion; median (least to most) of {} fresh nets: {} blocks, {} requests repeated. \
             Rate limits on transactions raised: `limits.tx_factor = {TX_FACTOR}`; block interval 250 ms",
            transfers.sent,
            transfers.sent / TRANSFERS_PER_ACCOUNT,
            rounds.len(),
            blocks.join(", "),
            repeated.join(", ")
        );
        self.row(
            "finalised signed transfers per second",
            median_and_range(&sorted(Transfers::per_second), 0),
            &method,
        );
        self.row(
            "CPU of all four nodes for one transfer",
            format!("{} ms", median_and_range(&sorted(|round| round.cpu_ms_each), 2)),
            "the same runs",
        );
        self.row(
            "memory of a loaded validator",
            format!("{} MiB", median_and_range(&sorted(|round| largest(&round.rss_mib)), 0)),
            "VmRSS, largest of four, right after each of those runs",
        );
    }

    pub(crate) fn jobs(&mut self, rounds: &[Throughput]) {
        if rounds.is_empty() {
            return;
        }
        let counts: Vec<String> = rounds.iter().map(|round| round.jobs.to_string()).collect();
        let method = format!(
            "default testnet of four; one account of the Rust SDK keeps {IN_FLIGHT} jobs going, each to its verified statement \
             and outputs; median (least to most) of fresh nets with {} jobs",
            counts.join(", ")
        );
        let per_second = sorted(rounds.iter().map(|round| round.per_second));
        self.row("digits jobs per second", median_and_range(&per_second, 0), &method);
        let cpu = sorted(rounds.iter().map(|round| round.cpu_ms_each));
        self.row(
            "CPU of all four nodes for one job",
            format!("{} ms", median_and_range(&cpu, 1)),
            "the same runs, with the nodes' sandboxes and without the client",
        );
    }

    pub(crate) fn latency(&mut self, layout: Layout, seconds: &[f64]) {
        if seconds.is_empty() {
            return;
        }
        let name = match layout {
            Layout::Four => "one digits job, default testnet",
            Layout::Wide => {
                "one digits job, network preset, ten validators, links of 80 ms each way"
            }
        };
        let method = format!(
            "`Client::run` of the Rust SDK on an idle chain, to the verified statement and outputs; the model is known, and \
             the client's own link has no delay; median (least to most) of {}",
            seconds.len()
        );
        let value = median_and_range(&sorted(seconds.iter().copied()), 2);
        self.row(name, format!("{value} s"), &method);
    }

    pub(crate) fn growth(&mut self, growth: &Growth) {
        let [few, many] = growth.jobs;
        let [before, after] = growth.rss_mib;
        self.row(
            &format!("memory of a node after {few} and after {many} jobs"),
            format!("{before:.1} and {after:.1} MiB, {:+.0} %", 100.0 * (after / before - 1.0)),
            &format!(
                "resident, mean of four, once the records of the jobs have left the state; without the program's code {:.1} and {:.1} MiB",
                growth.anonymous_mib[0], growth.anonymous_mib[1]
            ),
        );
        let entries = growth.bytes_each.iter().filter(|(_, bytes)| **bytes >= 1.0);
        let all: Vec<String> =
            entries.map(|(name, bytes)| format!("`{name}` {bytes:.0}")).collect();
        self.row(
            "database files for one job",
            format!("{:.0} bytes", growth.bytes_each.get(STATE).unwrap_or(&f64::NAN)),
            &format!(
                "growth of `data/{STATE}`, with the chain index, on one node in the same run. All that grows, in bytes: {}",
                all.join(", ")
            ),
        );
    }

    fn table(&self) -> String {
        let headings = self.comparisons.iter().map(|(heading, _)| format!("{heading}|"));
        let headings: String = headings.collect();
        let line = "---|".repeat(3 + self.comparisons.len());
        let mut text = format!("|what|measured|{headings}how|\n|{line}\n");
        for [name, value, method] in &self.rows {
            let others = self.comparisons.iter().map(|(_, rows)| {
                let other = rows.iter().find(|[other, ..]| other == name);
                other.map_or_else(|| "|".to_owned(), |[_, value, _]| format!("{value}|"))
            });
            let others: String = others.collect();
            text.push_str(&format!("|{name}|{value}|{others}{method}|\n"));
        }
        text
    }

    #[expect(clippy::print_stdout, reason = "a benchmark prints")]
    pub(crate) fn print(&self) {
        println!("{}\n\n{}", self.machine.join("\n"), self.table());
    }
}
