//! Two of four members lie about results, copy or withhold them, while one of their clients chooses job ids.
//! Every node runs the ledger and the workflows, and the invariants J7 (no wrong answer is final) and S2 (no
//! honest validator is slashed) are checked after every block.

use std::collections::BTreeSet;

use palisade_protocol::fault_injection::InjectedFault;
use palisade_simulator::{
    Collusion, FaultProfile, Signatures, SimulationOutcome, SimulationSetup, Tracing,
    run_ledger_layer,
};

/// The first seeds in which both colluders lie, and in which one copies the lie of the other.
const FORGERIES: [u64; 2] = [0, 1];
/// The seeds repeat their cheats after this many.
const PAIRS_OF_CHEATS: usize = 16;
/// Of the 288 runs, at most so many may start no job on both colluders.
const UNLUCKY_RUNS_MAX: usize = 8;

fn run(seed: u64) -> SimulationOutcome {
    let setup = SimulationSetup {
        nodes: Collusion::VALIDATORS,
        heights: 5,
        profile: FaultProfile::Collusion,
        signatures: Signatures::Simulated,
    };
    run_ledger_layer(seed, setup, Tracing::Off)
}

#[test]
fn no_two_of_four_members_forge_a_result_or_have_an_honest_one_slashed() {
    let mut missing = BTreeSet::from(["Settled", "Disagreed", "wrong_result", "false_seal"]);
    // The state can change between the choice of a job's id and its start.
    let mut never_together = Vec::new();
    for seed in 0..Collusion::CASES {
        let outcome = run(seed);
        let replay = outcome.replay("2");
        assert_eq!(outcome.violation, None, "repeat: {replay}");
        let has_happened = |name: &str| outcome.tally.get(name).is_some_and(|count| *count > 0);
        assert!(!outcome.is_inconclusive, "{replay}");
        never_together.extend((!has_happened("started_on_both_colluders")).then_some(seed));
        missing.retain(|name| !has_happened(name));
    }
    assert!(missing.is_empty(), "never seen: {missing:?}");
    assert!(never_together.len() <= UNLUCKY_RUNS_MAX, "{never_together:?}");
}

/// Goal: the test above can fail. Method: let a third of the power make a result final, as on an open chain.
#[test]
fn two_members_forge_a_result_if_a_third_suffices() {
    let _guard = InjectedFault::FinalByThird.inject();
    for first in FORGERIES {
        // Other invariants notice the fault too, and end some runs before a forgery.
        let seeds = (first..Collusion::CASES).step_by(PAIRS_OF_CHEATS);
        let mut violations = seeds.filter_map(|seed| Some((seed, run(seed).violation?)));
        let (seed, forgery) = violations.find(|(_, found)| found.invariant == "J7").unwrap();
        println!("seed {seed}: {}", forgery.detail);
    }
}
