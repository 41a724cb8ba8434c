//! Tests of `Params::check`, which enforces named inequalities (relations) between the chain
//! parameters.

use std::collections::BTreeSet;

use super::*;
use crate::units::Amount;

/// The name of a relation, and a change to `Params::local()` that makes it the first one to fail.
type Case = (&'static str, fn(&mut Params));

const CASES: [Case; 45] = [
    ("10 minutes >= timeout_max_ms", |p| p.timeout_max_ms.0 = 600_001),
    ("timeout_max_ms >= propose_timeout_ms", |p| p.propose_timeout_ms.0 = 10_001),
    ("timeout_max_ms >= propose_timeout_step_ms", |p| p.propose_timeout_step_ms.0 = 10_001),
    ("timeout_max_ms >= vote_timeout_ms", |p| p.vote_timeout_ms.0 = 10_001),
    ("timeout_max_ms >= vote_timeout_step_ms", |p| p.vote_timeout_step_ms.0 = 10_001),
    ("timeout_max_ms >= rebroadcast_timeout_ms", |p| p.rebroadcast_timeout_ms.0 = 10_001),
    ("idle_block_interval_ms >= block_interval_ms", |p| {
        p.idle_block_interval_ms.0 = 499;
    }),
    ("maximum time step between headers >= idle_block_interval_ms", |p| {
        p.idle_block_interval_ms.0 = 60_001;
    }),
    ("10 years >= unbonding_ms", |p| p.unbonding_ms.0 = u64::MAX),
    ("supported validators >= validators_max", |p| p.validators_max = 257),
    ("supported seats of a committee >= k", |p| p.k = 65),
    ("validators_max >= eligible_per_seat * k", |p| p.eligible_per_seat = 6),
    ("2 >= eligible_stake_thirds", |p| p.eligible_stake_thirds = 3),
    ("seats_max >= a committee seat and an escalation seat", |p| p.seats_max = 1),
    ("supported seats of a validator >= seats_max", |p| p.seats_max = 1_025),
    ("maximum expiry of a job >= draw_delay_blocks", |p| {
        p.draw_delay_blocks = 1_000;
    }),
    ("commit_slack_blocks >= blocks to assign a seat and include its commit", |p| {
        p.commit_slack_blocks = 1;
    }),
    ("reveal_blocks >= blocks to include a reveal", |p| p.reveal_blocks = 2),
    ("supported fuel of a job >= job_fuel_max", |p| {
        p.job_fuel_max.0 = 60_000_000_001;
        (p.cohort_freeze_blocks, p.unbonding_blocks) = (10_000, 10_000);
    }),
    ("supported bytes fetched in a block >= fetched_per_block", |p| p.fetched_per_block = u64::MAX),
    ("supported length of a model >= model_bytes_max", |p| p.model_bytes_max += 1),
    ("supported length of inputs >= input_bytes_max", |p| p.input_bytes_max += 1),
    ("supported length of outputs >= output_bytes_max", |p| p.output_bytes_max += 1),
    ("supported memory of a job >= job_mem_bytes_max", |p| p.job_mem_bytes_max += 1),
    ("commit window of the largest job in ms >= its run time", |p| p.block_interval_ms.0 = 300),
    ("reveals that a validator can send in a window >= seats_max", |p| p.seats_max = 45),
    ("reveals that fit into the blocks of a window >= seats of all validators", |p| {
        p.validators_max = 80
    }),
    ("supported fuel of a block >= fuel_per_block", |p| p.fuel_per_block.0 = u64::MAX),
    ("cohort_freeze_blocks >= blocks of the longest job", |p| p.cohort_freeze_blocks = 729),
    ("supported blocks >= job_record_blocks", |p| p.job_record_blocks = u64::MAX),
    ("supported blocks >= cohort_freeze_blocks", |p| p.cohort_freeze_blocks = u64::MAX),
    ("supported blocks >= activation_blocks", |p| p.activation_blocks = u64::MAX),
    ("evidence_age_blocks >= blocks to report an offence", |p| {
        p.evidence_age_blocks = 9;
    }),
    ("evidence_age_ms >= time to report an offence", |p| p.evidence_age_ms.0 = 4_999),
    ("unbonding_blocks >= evidence_age_blocks + blocks of the longest job", |p| {
        p.unbonding_blocks = 40 + 730 - 1;
    }),
    ("unbonding_ms >= evidence_age_ms + time until the validator set changes", |p| {
        p.unbonding_ms = p.evidence_age_ms;
    }),
    ("supported blocks >= unbonding_blocks", |p| p.unbonding_blocks = u64::MAX),
    ("supported blocks >= jail_absence_blocks", |p| p.jail_absence_blocks = u64::MAX),
    ("supported blocks >= jail_doubling_blocks", |p| p.jail_doubling_blocks = u64::MAX),
    ("jail_doubling_blocks >= 3 * jail_wrong_blocks", |p| {
        p.jail_wrong_blocks = 2_401;
    }),
    ("activation_blocks >= draw_delay_blocks", |p| {
        p.activation_blocks = 1;
    }),
    ("maximum supply >= self_bond_min", |p| p.self_bond_min = Amount::MAX),
    ("self_bond_min >= 100", |p| p.self_bond_min.0 = 99),
    ("self_bond_min / 2 >= seat bond of the largest job", |p| {
        p.seat_bond_min = Amount::pal(51);
    }),
    ("maximum supply >= price of the largest job", |p| {
        (p.seat_base.0, p.seat_bond_multiple) = (SUPPLY_MAX / 64, 0);
    }),
];

/// Each case fails with the name of its relation, and every relation has a case.
#[test]
fn each_relation_is_refused_by_its_name() {
    for (name, violate) in CASES {
        let mut params = Params::local();
        violate(&mut params);
        match params.check() {
            Err(ParamsError::Relation { rule, left, right }) => {
                assert_eq!(rule, name);
                assert!(left < right);
            }
            other => panic!("{name}: {other:?}"),
        }
    }
    let known: BTreeSet<_> =
        Params::local().relations().into_iter().map(|relation| relation.0).collect();
    let covered: BTreeSet<_> = CASES.into_iter().map(|case| case.0).collect();
    assert_eq!(known, covered);
}

/// Sets each parameter in turn to `i64::MAX`, the largest integer in a TOML file. Either `set` or
/// `check` must reject it.
#[test]
fn each_parameter_has_an_upper_bound() {
    let largest = i64::MAX.unsigned_abs();
    for name in Params::NAMES {
        let mut params = Params::local();
        if params.set(name, largest).is_ok() {
            assert!(params.check().is_err(), "{name}");
        }
    }
}
