//! Simulations of consensus without the ledger (layer 1). The invariants must hold under every
//! fault profile, and a seed must determine its run.

use palisade_simulator::{
    FaultProfile, Signatures, SimulationOutcome, SimulationSetup, Tracing, run_consensus_layer,
};

fn setup(nodes: usize, profile: FaultProfile) -> SimulationSetup {
    SimulationSetup { nodes, heights: 4, profile, signatures: Signatures::Simulated }
}

/// Runs one seed and asserts that no invariant is violated.
fn run_checked(seed: u64, setup: SimulationSetup) -> SimulationOutcome {
    let outcome = run_consensus_layer(seed, setup, Tracing::Off);
    assert_eq!(outcome.violation, None, "repeat: {}", outcome.replay("1"));
    outcome
}

#[test]
fn invariants_hold_under_every_profile() {
    for profile in FaultProfile::ALL {
        for seed in 0..6 {
            let outcome = run_checked(seed, setup(4, profile));
            assert!(outcome.heights >= 4, "{profile:?} seed {seed}: {outcome:?}");
        }
    }
}

#[test]
fn invariants_hold_with_seven_validators() {
    for seed in 0..4 {
        run_checked(seed, setup(7, FaultProfile::Everything));
    }
}

#[test]
fn the_mixed_profile_draws_every_other_profile_but_collusion() {
    let drawn: std::collections::BTreeSet<FaultProfile> =
        (0..200).map(|number| FaultProfile::Mixed.drawn(number)).collect();
    assert_eq!(drawn.len(), FaultProfile::ALL.len() - 2);
    assert!(!drawn.contains(&FaultProfile::Collusion));
}

#[test]
fn a_run_depends_only_on_its_seed() {
    let run = |seed| run_checked(seed, setup(4, FaultProfile::Everything)).digest;
    assert_eq!([run(1), run(1), run(1)], [run(1); 3]);
    assert_ne!(run(1), run(2), "different runs must have different digests");
}

#[test]
fn tracing_does_not_change_a_run() {
    let quiet = run_consensus_layer(3, setup(4, FaultProfile::Crash), Tracing::Off);
    let traced = run_consensus_layer(3, setup(4, FaultProfile::Crash), Tracing::On);
    assert_eq!(quiet.digest, traced.digest);
    assert!(quiet.lines.is_empty());
    let commits = traced.lines.iter().filter(|line| line.contains(" commits ")).count();
    assert!(commits >= 12, "{commits} commits are in the log");
}

#[test]
fn invariants_hold_with_real_signatures() {
    for profile in [FaultProfile::Byzantine, FaultProfile::Crash] {
        let setup =
            SimulationSetup { signatures: Signatures::Real, heights: 2, ..setup(4, profile) };
        run_checked(5, setup);
    }
}

/// Regression test: each of these seeds once violated an invariant, for the reason in its comment.
#[test]
fn seeds_that_once_failed() {
    // Each row holds the seed, the number of nodes and the profile.
    let failed: [(u64, usize, FaultProfile); 6] = [
        // The only node with the last block had left the validator set and did not announce its
        // tip.
        (18_291, 4, FaultProfile::Mixed),
        (9_278, 4, FaultProfile::Mixed),
        // The plan damaged both the WAL and the sign-state of a node, which the design does not tolerate.
        (485, 4, FaultProfile::Mixed),
        // Among byzantine validators, a node stayed one height behind and sent no sync requests.
        (8_103_121, 11, FaultProfile::Mixed),
        // A remote signer missed a prevote, signed the precommit, and then refused the prevote for ever.
        (3_762, 4, FaultProfile::Mixed),
        (4_994, 4, FaultProfile::Mixed),
    ];
    for (seed, nodes, profile) in failed {
        let heights = 5;
        run_checked(seed, SimulationSetup { heights, ..setup(nodes, profile) });
    }
}
