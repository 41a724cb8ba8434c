//! Simulations of consensus with the ledger and the workflows (layer 2). The invariants must hold
//! under every fault profile, and the seeds must reach every job outcome and every penalty.

use std::collections::{BTreeMap, BTreeSet};

use palisade_simulator::{
    FaultProfile, Signatures, SimulationOutcome, SimulationSetup, Tracing, run_ledger_layer,
};

fn run_checked(seed: u64, nodes: usize, profile: FaultProfile) -> SimulationOutcome {
    run_checked_for(4, seed, nodes, profile)
}

/// Runs one seed for `heights` blocks and asserts that no invariant is violated.
fn run_checked_for(
    heights: u64,
    seed: u64,
    nodes: usize,
    profile: FaultProfile,
) -> SimulationOutcome {
    let setup = SimulationSetup { nodes, heights, profile, signatures: Signatures::Simulated };
    let outcome = run_ledger_layer(seed, setup, Tracing::Off);
    assert_eq!(outcome.violation, None, "repeat: {}", outcome.replay("2"));
    outcome
}

#[test]
fn invariants_hold_under_every_profile_with_a_ledger() {
    for profile in FaultProfile::ALL {
        for seed in 0..2 {
            run_checked(seed, 4, profile);
        }
    }
}

/// Guards against invariants that hold only because nothing happens. A run counts its events by
/// name in `tally`, and each expected name must occur in some run.
#[test]
fn seeds_reach_every_job_outcome_and_every_penalty() {
    const EXPECTED: &[&str] = &[
        "Settled",
        "Contested",
        "final_by_fallback",
        "Dropped",
        "Missed",
        "Expired",
        "Cancelled",
        "Displaced",
        "ModelHeld",
        "ModelLost",
        "ModelDropped",
        "DepositRemoved",
        "DepositReturned",
        "deposit_waits_for_jobs",
        "input_missing",
        "run_aborted",
        "not_attested",
        "SlashHeld",
        "SlashPaid",
        "wrong_result",
        "false_seal",
        "double_vote",
        "Accepted",
        "Tombstoned",
        "silent",
        "unavailable",
        "available",
        "Unbonded",
        "TraceRevealed",
        "lies_refused",
        "honest_seats",
        "SlashCancelled",
        "scheduled",
        "executed",
        "rejected",
        "vetoed",
        "failed",
        "PauseRequested",
        "Paused",
        "Resumed",
        "Upgraded",
        "upgrade",
    ];
    let mut missing: BTreeSet<&str> = EXPECTED.iter().copied().collect();
    let mut tally: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in 0..400 {
        // Two liars in one job take seven validators.
        for (nodes, profile) in [(4, FaultProfile::Byzantine), (7, FaultProfile::Mixed)] {
            let outcome = run_checked(seed, nodes, profile);
            for (name, count) in outcome.tally.into_iter().filter(|(_, count)| *count > 0) {
                *tally.entry(name).or_default() += count;
                missing.remove(name);
            }
        }
        if missing.is_empty() {
            break;
        }
    }
    assert!(missing.is_empty(), "never seen: {missing:?} in {tally:?}");
    let count = |name| tally.get(name).copied().unwrap_or(0);
    // An honest validator must serve its seats unless a simulated fault excuses it.
    // Excuses must be rare, or that invariant would check little.
    let seats = count("honest_seats");
    let excused = count("honest_seats_excused");
    assert!(excused * 10 <= seats, "{excused} of {seats} seats are excused");
}

/// Goal: validators rotate their consensus keys under faults without double signing, and offences
/// signed with an old key are still punished. Method: run seeds that are known to rotate keys.
#[test]
fn consensus_keys_are_replaced_under_faults() {
    let mut tally: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in [10, 14, 15, 16, 18, 31] {
        for profile in [FaultProfile::Crash, FaultProfile::Partition, FaultProfile::Lossy] {
            for (name, count) in run_checked(seed, 4, profile).tally {
                *tally.entry(name).or_default() += count;
            }
        }
    }
    for name in ["KeysRotated", "replaced_key_punished"] {
        let count = tally.get(name).copied().unwrap_or(0);
        assert!(count > 0, "no {name} in {tally:?}");
    }
}

/// Guards against rules for members that hold only because nobody is admitted or expelled. The names with a
/// dot are the codes with which the ledger has refused a transaction.
#[test]
fn members_are_admitted_and_expelled_under_faults() {
    let mut missing = BTreeSet::from([
        "admitted_with_right",
        "admitted_without_right",
        "newcomer_activated",
        "account_replaced",
        "right_changed",
        "right_lapsed",
        "right_ended_by_exit",
        "expelled_from_open_chain",
        "expelled_with_running_job",
        "result_after_removal",
        "refunded_with_member",
        "OperatorReplaced",
        "WalletAccepted",
        "WalletRemoved",
        "ModelListed",
        "result_with_listing",
        "member.required",
        "member.may_not_validate",
        "DepositConfirmed",
        "false_claim_ignored",
        "model.no_deposit",
        "listing.withdrawn",
        "Granted",
        "superseded",
        "gov.not_open",
        "gov.not_voter",
        "listing.taken",
        "listing.not_yours",
    ]);
    for seed in 0..120 {
        let outcome = run_checked(seed, 4, FaultProfile::Mixed);
        if outcome.drawn != FaultProfile::Calm {
            missing.retain(|name| outcome.tally.get(name).is_none_or(|count| *count == 0));
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("never seen: {missing:?}");
}

#[test]
fn a_run_with_a_ledger_depends_only_on_its_seed() {
    let run = |seed| run_checked(seed, 4, FaultProfile::Everything).digest;
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}

/// Regression test: each of these seeds once violated an invariant, for the reason in its comment.
#[test]
fn ledger_seeds_that_once_failed() {
    // A validator missed a seat in the block that called it.
    run_checked_for(5, 64, 4, FaultProfile::Mixed);
    // The run ended between the proof of an offence and the check that waits for its punishment.
    run_checked_for(5, 7_000_134, 4, FaultProfile::Mixed);
    // An operator bonded more than its balance and waited for ever for the last bond.
    run_checked_for(5, 7_101_651, 4, FaultProfile::Mixed);
}
