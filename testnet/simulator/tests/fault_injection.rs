//! Goal: the simulator's invariant checks detect real bugs. Method: enable each `InjectedFault`, a
//! deliberate bug in the production code, and run seeds until an invariant is violated. The first
//! such seed and the invariant must match the tables in `docs/simulator.md`.

use palisade_protocol::fault_injection::InjectedFault::{self, *};
use palisade_simulator::{
    FaultProfile, Signatures, SimulationOutcome, SimulationSetup, Tracing, run_consensus_layer,
    run_ledger_layer,
};

const SEEDS: u64 = 2_000;
const SETUP: SimulationSetup = SimulationSetup {
    nodes: 4,
    heights: 5,
    profile: FaultProfile::Mixed,
    signatures: Signatures::Simulated,
};

/// Faults in consensus, in the order of the first table in `docs/simulator.md`.
const CONSENSUS: [InjectedFault; 10] = [
    LostWal,
    LateSync,
    StaleTimers,
    SendBeforeDurable,
    NoAdmissionFilter,
    WrongSetHeight,
    BlockNotLogged,
    UnprovedTip,
    UnprovedProposal,
    SingleSyncSource,
];
/// Faults in the ledger and the workflows, in the order of the second table.
const LEDGER_AND_WORKFLOWS: [InjectedFault; 10] = [
    DoubleSlash,
    MissingRefund,
    FinalByThird,
    UncheckedSeal,
    ExpiredEvidence,
    EarlyMaturity,
    UncountedMisses,
    EarlyModelDrop,
    SkippedTimelock,
    EarlyTrace,
];

/// Runs one seed: `run_consensus_layer` or `run_ledger_layer`.
type RunSeed = fn(u64, SimulationSetup, Tracing) -> SimulationOutcome;

/// Reads the seed and the invariant from each row of the table below `heading`.
fn documented_rows(heading: &str) -> Vec<(u64, String)> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/simulator.md");
    let text = std::fs::read_to_string(path).unwrap();
    let (_, after) = text.split_once(heading).unwrap();
    let rows = after.lines().skip(2).take_while(|line| line.starts_with('|'));
    let row = |line: &str| {
        let mut cells = line.split('|').map(str::trim).skip(2);
        Some((cells.next()?.parse().ok()?, cells.next()?.to_owned()))
    };
    rows.filter_map(row).collect()
}

fn assert_detected_as_documented(faults: &[InjectedFault], heading: &str, layer: RunSeed) {
    let rows = documented_rows(heading);
    assert_eq!(faults.len(), rows.len(), "one row for each fault");
    let mut mismatches = Vec::new();
    for (fault, row) in faults.iter().zip(rows) {
        let _guard = fault.inject();
        let violation = |seed| Some((seed, layer(seed, SETUP, Tracing::Off).violation?));
        let Some((seed, found)) = (0..SEEDS).find_map(violation) else {
            mismatches.push(format!("{fault:?} is not noticed in {SEEDS} seeds"));
            continue;
        };
        let detail: String = found.detail.chars().take(120).collect();
        println!("{fault:?}: seed {seed}, {}: {detail}", found.invariant);
        if row != (seed, found.invariant.to_owned()) {
            mismatches.push(format!("{fault:?}: {seed}, {}, not {row:?}", found.invariant));
        }
    }
    assert!(mismatches.is_empty(), "docs/simulator.md: {mismatches:#?}");
}

#[test]
fn faults_of_consensus_are_noticed() {
    assert_detected_as_documented(&CONSENSUS, "In consensus (layer 1):\n", run_consensus_layer);
}

#[test]
fn faults_of_the_ledger_and_the_workflows_are_noticed() {
    let heading = "In the ledger and the workflows (layer 2):\n";
    assert_detected_as_documented(&LEDGER_AND_WORKFLOWS, heading, run_ledger_layer);
}

/// Compiling with the feature `test-hooks` must cause no violation while no fault is enabled.
#[test]
fn without_a_fault_nothing_is_noticed() {
    let violation = |layer: RunSeed, seed| layer(seed, SETUP, Tracing::Off).violation;
    assert_eq!((0..40).find_map(|seed| violation(run_consensus_layer, seed)), None);
    assert_eq!((0..20).find_map(|seed| violation(run_ledger_layer, seed)), None);
}
