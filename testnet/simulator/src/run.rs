//! Entry points of the simulator: each runs the simulation of one seed and returns its outcome.
//!
//! Layer 1 simulates consensus alone. Layer 2 adds the ledger, the mempool and the actors' logic.

use std::collections::BTreeMap;

use super::agreement_app::AgreementApp;
use super::app::{App, Violation};
use super::keys::Signatures;
use super::ledger_app::{LedgerApp, consortium};
use super::plan::{FaultProfile, SimulationPlan, SimulationSetup};
use super::time::Micros;
use super::trace::Tracing;
use super::world::{SimulationCounts, World};

/// The result of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SimulationOutcome {
    pub seed: u64,
    pub setup: SimulationSetup,
    /// The fault profile of the run; drawn from the seed if `setup` has `FaultProfile::Mixed`.
    pub drawn: FaultProfile,
    /// Hash of all events; equal for every run of this seed and setup.
    pub digest: u64,
    pub counts: SimulationCounts,
    pub virtual_time: Micros,
    /// The height that all honest nodes reached.
    pub heights: u64,
    pub violation: Option<Violation>,
    /// Whether the run was abandoned because faulty validators reached a third of the voting power.
    pub is_inconclusive: bool,
    /// How often each kind of event happened; layer 2 only.
    pub tally: BTreeMap<&'static str, u64>,
    /// The last lines of the event log, with [`Tracing::On`].
    pub lines: Vec<String>,
}

impl SimulationOutcome {
    /// The command that repeats this run. `layer` is the layer that it ran in, `"1"` or `"2"`, or `"consortium"`.
    #[must_use]
    pub fn replay(&self, layer: &str) -> String {
        let SimulationSetup { nodes, heights, profile, signatures } = self.setup;
        let real = match signatures {
            Signatures::Simulated => "",
            Signatures::Real => " --real-signatures",
        };
        let seed = self.seed;
        let profile = profile.name();
        let scenario = match layer {
            "consortium" => format!("--consortium --seed {seed}"),
            _ => format!(
                "--layer {layer} --seed {seed} --n {nodes} --heights {heights} --profile {profile}"
            ),
        };
        format!("cargo run --release -p palisade-simulator -- {scenario}{real} --trace")
    }
}

/// Runs a seed of layer 1: consensus alone.
#[must_use]
pub fn run_consensus_layer(
    seed: u64,
    setup: SimulationSetup,
    tracing: Tracing,
) -> SimulationOutcome {
    run::<AgreementApp>(SimulationPlan::draw(seed, setup), tracing)
}

/// Runs a seed of layer 2: with the ledger, the mempool and the workflows.
#[must_use]
pub fn run_ledger_layer(seed: u64, setup: SimulationSetup, tracing: Tracing) -> SimulationOutcome {
    run::<LedgerApp>(SimulationPlan::draw(seed, setup), tracing)
}

/// Runs a year of a consortium on layer 2. The seed decides who does what, and the faults.
#[must_use]
pub fn run_consortium(seed: u64, signatures: Signatures, tracing: Tracing) -> SimulationOutcome {
    run::<LedgerApp>(consortium::plan(seed, signatures), tracing)
}

fn run<A: App>(plan: SimulationPlan, tracing: Tracing) -> SimulationOutcome {
    let SimulationPlan { seed, setup, .. } = plan;
    let mut world = World::<A>::new(plan, tracing);
    world.run();
    SimulationOutcome {
        seed,
        setup,
        drawn: world.plan.profile,
        digest: world.trace.digest(),
        counts: world.counts,
        virtual_time: world.now,
        heights: world.lowest_honest_tip(),
        is_inconclusive: A::is_inconclusive(&world.shared),
        tally: A::tally(&world.shared),
        violation: world.violation.clone(),
        lines: world.trace.lines().map(str::to_owned).collect(),
    }
}
