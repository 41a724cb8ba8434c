//! Sums up the results of all simulation runs, as a JSON document (`palisade.sim/1`) and as text.
//!
//! A *scenario* is one seed in one layer (1: consensus alone, 2: with the ledger). Some scenarios
//! are run twice to check determinism.

use std::collections::BTreeMap;

use palisade_simulator::{Milestone, SimulationOutcome, Violation, mix};
use serde::Serialize;

use crate::{CONSORTIUM, RequestedRuns, SimulationLayer};

/// A run in which an invariant did not hold.
#[derive(Debug, Clone, Serialize)]
pub(super) struct FailedRun {
    pub(super) layer: &'static str,
    pub(super) seed: u64,
    /// Short name of the invariant, called `oracle` in the JSON document.
    #[serde(rename = "oracle")]
    pub(super) invariant: &'static str,
    pub(super) detail: String,
    /// The command that repeats the run.
    pub(super) replay: String,
}

impl FailedRun {
    /// Returns the failure of a run, if it has failed. `rerun` is a second run of the same seed: if
    /// the digest (hash) of its events differs, invariant D (determinism) is violated.
    pub(super) fn of(
        layer: SimulationLayer,
        outcome: &SimulationOutcome,
        rerun: Option<&SimulationOutcome>,
    ) -> Option<Self> {
        let violation = outcome.violation.clone().or_else(|| {
            let rerun = rerun.filter(|rerun| rerun.digest != outcome.digest)?;
            let text = format!("digest {:016x}, then {:016x}", outcome.digest, rerun.digest);
            Some(Violation { invariant: "D", detail: text })
        })?;
        Some(Self {
            layer: layer.name,
            seed: outcome.seed,
            invariant: violation.invariant,
            detail: violation.detail,
            replay: outcome.replay(layer.name),
        })
    }
}

/// One seed in one layer, run once or twice.
#[derive(Debug)]
pub(super) struct RunResult {
    pub(super) layer: &'static str,
    pub(super) outcome: SimulationOutcome,
    pub(super) ran_twice: bool,
    /// Processor time in nanoseconds, of both runs if there are two.
    pub(super) cpu_ns: u64,
    pub(super) failure: Option<FailedRun>,
}

/// Totals of one layer or one fault profile.
#[derive(Debug, Default, Serialize)]
pub(super) struct RunTotals {
    scenarios: u64,
    /// Scenarios that violated an invariant.
    broken: u64,
    /// Scenarios that ended early, because faulty validators reached a third of the voting power.
    without_verdict: u64,
    cpu_ms: u64,
    /// Throughput per second of CPU time. A scenario that ran twice counts twice.
    scenarios_per_cpu_s: u64,
    #[serde(skip)]
    cpu_ns: u64,
    /// Number of runs, including reruns.
    #[serde(skip)]
    runs: u64,
}

impl RunTotals {
    fn add(&mut self, result: &RunResult) {
        self.scenarios += 1;
        self.broken += u64::from(result.failure.is_some());
        self.without_verdict += u64::from(result.outcome.is_inconclusive);
        self.runs += 1 + u64::from(result.ran_twice);
        self.cpu_ns += result.cpu_ns;
        self.cpu_ms = self.cpu_ns / 1_000_000;
        let per_s = u128::from(self.runs) * 1_000_000_000 / u128::from(self.cpu_ns.max(1));
        self.scenarios_per_cpu_s = u64::try_from(per_s).unwrap_or(u64::MAX);
    }
}

/// The JSON document. Counters are sums over all scenarios.
#[derive(Debug, Default, Serialize)]
pub(super) struct SimulationReport {
    schema: &'static str,
    ok: bool,
    /// Whether all requested seeds were run; false after Ctrl-C.
    pub(super) complete: bool,
    /// The requested seeds are `first..end`.
    first: u64,
    end: u64,
    nodes: usize,
    /// The height that every honest node must reach (`--heights`).
    heights_min: u64,
    profile: &'static str,
    pub(super) seeds_done: u64,
    scenarios: u64,
    /// Scenarios that were run twice.
    rerun: u64,
    without_verdict: u64,
    events: u64,
    messages: u64,
    /// Encoded size of these messages.
    bytes: u64,
    heights: u64,
    /// Simulated time in seconds.
    virtual_s: u64,
    /// Simulated time of the longest scenario.
    virtual_ms_max: u64,
    cpu_ms: u64,
    wall_ms: u64,
    /// Peak memory of the process; 0 where the kernel does not count it.
    memory_kib: u64,
    /// Digest of all runs; equal for equal seeds on every machine.
    digest: String,
    layers: BTreeMap<&'static str, RunTotals>,
    /// Totals by fault profile. With `--profile mixed`, each seed selects one of the others.
    profiles: BTreeMap<&'static str, RunTotals>,
    /// How often each kind of event happened in layer 2.
    tally: BTreeMap<&'static str, u64>,
    pub(super) failures: Vec<FailedRun>,
    #[serde(skip)]
    digest_sum: u64,
    /// A seed is done when its result for this layer arrives.
    #[serde(skip)]
    last_layer: &'static str,
}

impl SimulationReport {
    pub(super) fn new(runs: &RequestedRuns) -> Self {
        Self {
            schema: "palisade.sim/1",
            first: runs.seeds.start,
            end: runs.seeds.end,
            nodes: runs.setup.nodes,
            heights_min: runs.setup.heights,
            profile: runs.setup.profile.name(),
            last_layer: runs.layers.last().map_or("", |layer| layer.name),
            ..Self::default()
        }
    }

    /// Adds a result. The order of results does not matter.
    pub(super) fn add(&mut self, result: RunResult) {
        self.layers.entry(result.layer).or_default().add(&result);
        let drawn = result.outcome.drawn.name();
        self.profiles.entry(drawn).or_default().add(&result);
        let outcome = result.outcome;
        for (name, count) in &outcome.tally {
            *self.tally.entry(*name).or_default() += count;
        }
        // Hash seed, layer and digest together. Summing these hashes makes the report's digest
        // independent of the order in which results arrive.
        let run_hash = result
            .layer
            .bytes()
            .fold(outcome.seed, |hash, byte| mix(hash).wrapping_add(u64::from(byte)));
        self.digest_sum = self.digest_sum.wrapping_add(mix(mix(run_hash) ^ outcome.digest));
        self.seeds_done += u64::from(result.layer == self.last_layer);
        self.scenarios += 1;
        self.rerun += u64::from(result.ran_twice);
        self.without_verdict += u64::from(outcome.is_inconclusive);
        self.events += outcome.counts.events;
        self.messages += outcome.counts.messages;
        self.bytes += outcome.counts.bytes;
        self.heights += outcome.heights;
        self.virtual_s += outcome.virtual_time.ms() / 1_000;
        self.virtual_ms_max = self.virtual_ms_max.max(outcome.virtual_time.ms());
        self.failures.extend(result.failure);
    }

    pub(super) fn finish(mut self, wall_ms: u64) -> Self {
        self.wall_ms = wall_ms;
        self.cpu_ms = self.layers.values().map(|totals| totals.cpu_ms).sum();
        self.memory_kib = memory_kib();
        self.digest = format!("{:016x}", self.digest_sum);
        self.failures.sort_by_key(|failure| (failure.seed, failure.layer));
        self.complete = self.seeds_done == self.end.saturating_sub(self.first);
        self.ok = self.complete && self.failures.is_empty();
        self
    }

    pub(super) fn progress(&self) -> String {
        let total = self.end.saturating_sub(self.first);
        let broken = self.failures.len();
        format!("{} of {total} seeds, {broken} broken", self.seeds_done)
    }

    pub(super) fn summary(&self) -> String {
        let mut lines = vec![format!(
            "{} scenarios, {} broken, {} without a verdict, {} heights, {} events, digest {}",
            self.scenarios,
            self.failures.len(),
            self.without_verdict,
            self.heights,
            self.events,
            self.digest
        )];
        // A year takes many seconds.
        let layers = self.layers.iter().filter(|(name, _)| **name != CONSORTIUM.name);
        lines.extend(layers.map(|(name, totals)| {
            let count = totals.scenarios;
            let per_s = totals.scenarios_per_cpu_s;
            format!("layer {name}: {count} scenarios, {per_s} per CPU second")
        }));
        lines.extend(Milestone::ALL.iter().filter_map(|milestone| {
            let times = self.tally.get(milestone.description())?;
            Some(format!("{times:>7} {}", milestone.description()))
        }));
        lines.join("\n")
    }
}

/// Peak resident memory of this process; 0 if the kernel does not report it.
fn memory_kib() -> u64 {
    let text = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    kib.unwrap_or(0)
}
