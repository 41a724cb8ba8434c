//! The report, as a JSON document (`palisade.sim/1`) and as text.

use std::collections::BTreeMap;

use serde::Serialize;
use simulator::{SimulationOutcome, Violation, mix};

use crate::{Layer, Runs};

/// A run in which an invariant did not hold.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Failure {
    pub(super) layer: &'static str,
    pub(super) seed: u64,
    /// Short name of the invariant, called `oracle` in the JSON document.
    #[serde(rename = "oracle")]
    pub(super) invariant: &'static str,
    pub(super) detail: String,
    pub(super) replay: String,
}

impl Failure {
    /// The violation of a run, if any. `again` is a second run of the same seed: if its digest differs, invariant D
    /// (determinism) is violated.
    pub(super) fn of(
        layer: Layer,
        outcome: &SimulationOutcome,
        again: Option<&SimulationOutcome>,
    ) -> Option<Self> {
        let violation = outcome.violation.clone().or_else(|| {
            let again = again.filter(|again| again.digest != outcome.digest)?;
            let text = format!("digest {:016x}, then {:016x}", outcome.digest, again.digest);
            Some(Violation {
                invariant: "D",
                detail: text,
            })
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
    pub(super) is_rerun: bool,
    /// Processor time in nanoseconds, of both runs if there are two.
    pub(super) cpu_ns: u64,
    pub(super) failure: Option<Failure>,
}

/// Totals of one layer or one profile.
#[derive(Debug, Default, Serialize)]
pub(super) struct Totals {
    scenarios: u64,
    broken: u64,
    /// Runs in which faulty validators came to hold a third of the power.
    without_verdict: u64,
    cpu_ms: u64,
    scenarios_per_cpu_s: u64,
    #[serde(skip)]
    cpu_ns: u64,
    #[serde(skip)]
    runs: u64,
}

impl Totals {
    fn add(&mut self, result: &RunResult) {
        self.scenarios += 1;
        self.broken += u64::from(result.failure.is_some());
        self.without_verdict += u64::from(result.outcome.is_inconclusive);
        self.runs += 1 + u64::from(result.is_rerun);
        self.cpu_ns += result.cpu_ns;
        self.cpu_ms = self.cpu_ns / 1_000_000;
        let per_s = u128::from(self.runs) * 1_000_000_000 / u128::from(self.cpu_ns.max(1));
        self.scenarios_per_cpu_s = u64::try_from(per_s).unwrap_or(u64::MAX);
    }
}

#[derive(Debug, Default, Serialize)]
pub(super) struct SimulationReport {
    schema: &'static str,
    ok: bool,
    pub(super) complete: bool,
    first: u64,
    end: u64,
    nodes: usize,
    heights_min: u64,
    profile: &'static str,
    pub(super) seeds_done: u64,
    scenarios: u64,
    rerun: u64,
    without_verdict: u64,
    events: u64,
    messages: u64,
    /// Encoded size of these messages.
    bytes: u64,
    heights: u64,
    virtual_s: u64,
    virtual_ms_max: u64,
    cpu_ms: u64,
    wall_ms: u64,
    /// Peak memory of the process; 0 where the kernel does not count it.
    memory_kib: u64,
    /// Digest of all runs; equal for equal seeds on every machine.
    digest: String,
    layers: BTreeMap<&'static str, Totals>,
    /// Totals by the profile that each seed drew.
    profiles: BTreeMap<&'static str, Totals>,
    /// How often each kind of event happened in layer 2.
    tally: BTreeMap<&'static str, u64>,
    pub(super) failures: Vec<Failure>,
    #[serde(skip)]
    digest_sum: u64,
    #[serde(skip)]
    last_layer: &'static str,
}

impl SimulationReport {
    pub(super) fn new(runs: &Runs) -> Self {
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
        let run_hash = result.layer.bytes().fold(outcome.seed, |all, byte| {
            mix(all).wrapping_add(u64::from(byte))
        });
        self.digest_sum = self
            .digest_sum
            .wrapping_add(mix(mix(run_hash) ^ outcome.digest));
        self.seeds_done += u64::from(result.layer == self.last_layer);
        self.scenarios += 1;
        self.rerun += u64::from(result.is_rerun);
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
        self.cpu_ms = self.layers.values().map(|part| part.cpu_ms).sum();
        self.memory_kib = memory_kib();
        self.digest = format!("{:016x}", self.digest_sum);
        self.failures
            .sort_by_key(|failure| (failure.seed, failure.layer));
        self.complete = self.seeds_done == self.end.saturating_sub(self.first);
        self.ok = self.complete && self.failures.is_empty();
        self
    }

    pub(super) fn progress(&self) -> String {
        let all = self.end.saturating_sub(self.first);
        let broken = self.failures.len();
        format!("{} of {all} seeds, {broken} broken", self.seeds_done)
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
        lines.extend(self.layers.iter().map(|(name, part)| {
            let (count, per_s) = (part.scenarios, part.scenarios_per_cpu_s);
            format!("layer {name}: {count} scenarios, {per_s} per CPU second")
        }));
        lines.join("\n")
    }
}

fn memory_kib() -> u64 {
    let text = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    kib.unwrap_or(0)
}
