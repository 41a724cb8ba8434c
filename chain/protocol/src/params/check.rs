//! Validation of parameters: bounds, and relations that the rules of ledger and consensus rely on.
//!
//! Each rule is written as `left >= right`, and the error names the first rule that does not hold.
//! Upper bounds keep sums and products within the range of their types, so that nothing saturates.
//! "Supported" in the text of a rule refers to a fixed limit, most of them in [`crate::limits`].

use super::{Params, ParamsError, counted_bytes};
use crate::engine::RUN_NS_PER_FUEL;
use crate::limits::{
    BLOCK_TIME_STEP_MS_MAX, INPUT_BYTES_MAX, JOB_FUEL_MAX, JOB_MEM_BYTES_MAX, MODEL_BYTES_MAX,
    OUTPUT_BYTES_MAX, PADDING_STEP_BYTES, PARAM_BLOCKS_MAX, PARAM_MS_MAX, SEAT_WORK_MIN,
    SET_DELAY_BLOCKS, SLACK_BLOCKS_MIN, SUPPLY_MAX, TIMEOUT_MS_MAX, VALIDATORS_MAX,
};
use crate::units::Amount;

/// A relation `left >= right`: its description, `left` and `right`.
type Relation = (&'static str, u64, u64);

/// Fuel for which the sandbox allows one millisecond of CPU time.
const FUEL_PER_MS: u64 = 1_000_000 / RUN_NS_PER_FUEL;
/// Upper bound of `fuel_per_block`: about twenty minutes of one processor.
const BLOCK_FUEL_MAX: u64 = 1 << 40;
/// Upper bound of `short_capacity`: about twenty minutes of one processor.
const CAPACITY_MAX: u64 = 1 << 40;
/// Upper bound of `fetched_per_block`, in bytes.
const BLOCK_FETCH_MAX: u64 = 1 << 40;
/// Upper bound of `registry_bytes_max`.
const REGISTRY_BYTES_MAX: u64 = 1 << 40;
/// Upper bound of `queue_jobs_max`. Every block ranks all queued jobs.
const QUEUE_JOBS_MAX: u64 = 16_384;
/// Blocks within which an offence is detected, reported and included, even if some proposers omit it.
const EVIDENCE_BLOCKS_MIN: u64 = 10;

impl Params {
    /// Checks all values and the relations between them.
    ///
    /// # Errors
    /// [`ParamsError`] for the first relation that does not hold.
    pub fn check(&self) -> Result<(), ParamsError> {
        for (name, value) in self.entries() {
            if value == 0 && !MAY_BE_ZERO.contains(&name) {
                return Err(ParamsError::Zero(name));
            }
        }
        match self.relations().into_iter().find(|(_, left, right)| left < right) {
            Some((rule, left, right)) => Err(ParamsError::Relation { rule, left, right }),
            None => Ok(()),
        }
    }

    /// Checks that a chain with this supply can pay for the largest job with two seats.
    ///
    /// # Errors
    /// [`ParamsError::Relation`].
    pub fn check_supply(&self, supply: Amount) -> Result<(), ParamsError> {
        let rule = "supply >= price of the largest job";
        let left = supply.0;
        let right = self.largest_price(2).0;
        if left < right { Err(ParamsError::Relation { rule, left, right }) } else { Ok(()) }
    }

    fn relations(&self) -> Vec<Relation> {
        [
            self.timer_relations().as_slice(),
            &self.seat_relations(),
            &self.stake_relations(),
            &self.period_relations(),
            &self.price_relations(),
            &self.job_relations(),
            &self.model_relations(),
            &self.governance_relations(),
        ]
        .concat()
    }

    /// Requires that no timeout stops the chain for long, that header times can keep up with the
    /// clock, and that the unbonding time is bounded.
    const fn timer_relations(&self) -> [Relation; 9] {
        let longest = self.timeout_max_ms.0;
        [
            ("10 minutes >= timeout_max_ms", TIMEOUT_MS_MAX, self.timeout_max_ms.0),
            ("timeout_max_ms >= propose_timeout_ms", longest, self.propose_timeout_ms.0),
            ("timeout_max_ms >= propose_timeout_step_ms", longest, self.propose_timeout_step_ms.0),
            ("timeout_max_ms >= vote_timeout_ms", longest, self.vote_timeout_ms.0),
            ("timeout_max_ms >= vote_timeout_step_ms", longest, self.vote_timeout_step_ms.0),
            ("timeout_max_ms >= rebroadcast_timeout_ms", longest, self.rebroadcast_timeout_ms.0),
            (
                "idle_block_interval_ms >= block_interval_ms",
                self.idle_block_interval_ms.0,
                self.block_interval_ms.0,
            ),
            (
                "maximum time step between headers >= idle_block_interval_ms",
                BLOCK_TIME_STEP_MS_MAX,
                self.idle_block_interval_ms.0,
            ),
            ("10 years >= unbonding_ms", PARAM_MS_MAX, self.unbonding_ms.0),
        ]
    }

    /// Requires that every job fits its lane, and that a seat has time to run it and to report.
    fn seat_relations(&self) -> [Relation; 9] {
        let validators = u64::try_from(VALIDATORS_MAX).unwrap_or(u64::MAX);
        // Part of the slack is needed to include a report, so the run cannot use it.
        let run_blocks =
            self.deadline_blocks(self.job_fuel_max, 0).saturating_sub(self.report_blocks());
        let short_work = self.short_work_max.0;
        let short_capacity = self.short_capacity.0;
        [
            ("supported validators >= validators_max", validators, self.validators_max),
            (
                "seat_slack_blocks >= blocks to include a report",
                self.seat_slack_blocks,
                SLACK_BLOCKS_MIN,
            ),
            ("reveal_blocks >= blocks to include a report", self.reveal_blocks, SLACK_BLOCKS_MIN),
            ("job_record_blocks >= reveal_blocks", self.job_record_blocks, self.reveal_blocks),
            ("supported fuel of a block >= fuel_per_block", BLOCK_FUEL_MAX, self.fuel_per_block.0),
            (
                "deadline of the largest job in ms >= its limit of CPU time",
                run_blocks.saturating_mul(self.block_interval_ms.0),
                self.job_fuel_max.0.div_ceil(FUEL_PER_MS),
            ),
            ("short_work_max >= the least work of a seat", short_work, SEAT_WORK_MIN),
            ("short_capacity >= short_work_max", short_capacity, short_work),
            ("supported capacity >= short_capacity", CAPACITY_MAX, short_capacity),
        ]
    }

    /// Requires that the limits of jobs are within what this release can store, fetch and run.
    const fn job_relations(&self) -> [Relation; 9] {
        [
            (
                "supported bytes fetched in a block >= fetched_per_block",
                BLOCK_FETCH_MAX,
                self.fetched_per_block,
            ),
            ("supported fuel of a job >= job_fuel_max", JOB_FUEL_MAX, self.job_fuel_max.0),
            (
                "supported length of a model >= model_bytes_max",
                MODEL_BYTES_MAX,
                self.model_bytes_max,
            ),
            (
                "supported length of inputs >= input_bytes_max",
                INPUT_BYTES_MAX,
                self.input_bytes_max,
            ),
            (
                "supported length of outputs >= output_bytes_max",
                OUTPUT_BYTES_MAX,
                self.output_bytes_max,
            ),
            (
                "supported memory of a job >= job_mem_bytes_max",
                JOB_MEM_BYTES_MAX,
                self.job_mem_bytes_max,
            ),
            (
                "job_fuel_max rounded down to a multiple of 100000 >= job_fuel_max",
                self.job_fuel_max.rounded_down().0,
                self.job_fuel_max.0,
            ),
            (
                "output_bytes_max rounded down to a multiple of 256 >= output_bytes_max",
                self.output_bytes_max.saturating_sub(self.output_bytes_max % PADDING_STEP_BYTES),
                self.output_bytes_max,
            ),
            ("supported length of a queue >= queue_jobs_max", QUEUE_JOBS_MAX, self.queue_jobs_max),
        ]
    }

    /// Requires that the registry can take the largest model, and that its terms are bounded.
    fn model_relations(&self) -> [Relation; 6] {
        let registry = self.registry_bytes_max;
        let longest = counted_bytes(self.model_bytes_max);
        [
            ("1 TiB >= registry_bytes_max", REGISTRY_BYTES_MAX, registry),
            ("registry_bytes_max >= 2 * model_bytes_max", registry, longest.saturating_mul(2)),
            (
                "supported length of a model >= short_model_bytes_max",
                MODEL_BYTES_MAX,
                self.short_model_bytes_max,
            ),
            ("10 years >= model_idle_ms", PARAM_MS_MAX, self.model_idle_ms.0),
            ("10 years >= model_warm_ms", PARAM_MS_MAX, self.model_warm_ms.0),
            ("maximum supply >= deposit_per_gib", SUPPLY_MAX, self.deposit_per_gib.0),
        ]
    }

    /// Requires that stake is not paid out while it can be slashed.
    fn stake_relations(&self) -> [Relation; 6] {
        let age = self.evidence_age_blocks;
        let interval = self.idle_block_interval_ms.0;
        let age_ms = self.evidence_age_ms.0;
        let report_ms = EVIDENCE_BLOCKS_MIN.saturating_mul(interval);
        // A validator that unbonds still votes, and gets seats, until the next set is in force.
        let delay_ms = SET_DELAY_BLOCKS.saturating_mul(interval);
        [
            ("evidence_age_blocks >= blocks to report an offence", age, EVIDENCE_BLOCKS_MIN),
            ("evidence_age_ms >= time to report an offence", age_ms, report_ms),
            (
                "unbonding_blocks >= evidence_age_blocks + blocks until the validator set changes",
                self.unbonding_blocks,
                age.saturating_add(SET_DELAY_BLOCKS),
            ),
            (
                "unbonding_ms >= evidence_age_ms + time until the validator set changes",
                self.unbonding_ms.0,
                age_ms.saturating_add(delay_ms),
            ),
            (
                "unbonding_blocks >= slash_hold_blocks + blocks until the validator set changes",
                self.unbonding_blocks,
                self.slash_hold_blocks.saturating_add(SET_DELAY_BLOCKS),
            ),
            (
                "unbonding_ms >= slash_hold_ms + time until the validator set changes",
                self.unbonding_ms.0,
                self.slash_hold_ms.0.saturating_add(delay_ms),
            ),
        ]
    }

    /// Requires that a slash can be cancelled in time, and that a pause outlasts the timelock of a remedy.
    const fn governance_relations(&self) -> [Relation; 7] {
        [
            (
                "slash_hold_blocks >= 2 * voting_blocks",
                self.slash_hold_blocks,
                self.voting_blocks.saturating_mul(2),
            ),
            (
                "slash_hold_ms >= 2 * voting_ms",
                self.slash_hold_ms.0,
                self.voting_ms.0.saturating_mul(2),
            ),
            (
                "pause_blocks >= timelock_blocks + 1",
                self.pause_blocks,
                self.timelock_blocks.saturating_add(1),
            ),
            ("pause_ms >= timelock_ms + 1", self.pause_ms.0, self.timelock_ms.0.saturating_add(1)),
            ("10 years >= pause_ms", PARAM_MS_MAX, self.pause_ms.0),
            ("10 years >= pass_over_ms", PARAM_MS_MAX, self.pass_over_ms.0),
            ("maximum supply >= reward_divisor", SUPPLY_MAX, self.reward_divisor),
        ]
    }

    /// Requires that no period in blocks exceeds `PARAM_BLOCKS_MAX`. Periods that are not listed
    /// here are bounded by a listed one through other relations.
    fn period_relations(&self) -> [Relation; 8] {
        [
            ("supported blocks >= activation_blocks", self.activation_blocks),
            ("supported blocks >= unbonding_blocks", self.unbonding_blocks),
            ("supported blocks >= seat_slack_blocks", self.seat_slack_blocks),
            ("supported blocks >= file_wait_blocks", self.file_wait_blocks),
            ("supported blocks >= job_record_blocks", self.job_record_blocks),
            ("supported blocks >= jail_absence_blocks", self.jail_absence_blocks),
            ("supported blocks >= pause_blocks", self.pause_blocks),
            ("supported blocks >= guardian_blocks_max", self.guardian_blocks_max),
        ]
        .map(|(rule, blocks)| (rule, PARAM_BLOCKS_MAX, blocks))
    }

    /// Requires that bonds and prices fit the supply, and that the minimum bond covers a slash.
    fn price_relations(&self) -> [Relation; 4] {
        let seats = u16::try_from(self.validators_max).unwrap_or(u16::MAX);
        [
            ("maximum supply >= self_bond_min", SUPPLY_MAX, self.self_bond_min.0),
            // `bond_change_min` is a hundredth of `self_bond_min` and must not be zero.
            ("self_bond_min >= 100", self.self_bond_min.0, 100),
            ("self_bond_min >= wrong_slash_min", self.self_bond_min.0, self.wrong_slash_min.0),
            ("maximum supply >= price of the largest job", SUPPLY_MAX, self.largest_price(seats).0),
        ]
    }
}

/// Parameters that may be zero, which disables the charge that they set.
const MAY_BE_ZERO: [&str; 2] = ["fuel_price_per_million", "byte_price_per_mib"];

/// Tests of `Params::check`, which enforces named inequalities (relations) between the chain
/// parameters.
#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The name of a relation, and a change to `Params::local()` that makes it the first one to fail.
    type RelationCase = (&'static str, fn(&mut Params));

    const CASES: &[RelationCase] = &[
        ("10 minutes >= timeout_max_ms", |p| p.timeout_max_ms.0 = 600_001),
        ("timeout_max_ms >= propose_timeout_ms", |p| p.propose_timeout_ms.0 = 10_001),
        ("timeout_max_ms >= propose_timeout_step_ms", |p| p.propose_timeout_step_ms.0 = 10_001),
        ("timeout_max_ms >= vote_timeout_ms", |p| p.vote_timeout_ms.0 = 10_001),
        ("timeout_max_ms >= vote_timeout_step_ms", |p| p.vote_timeout_step_ms.0 = 10_001),
        ("timeout_max_ms >= rebroadcast_timeout_ms", |p| p.rebroadcast_timeout_ms.0 = 10_001),
        ("idle_block_interval_ms >= block_interval_ms", |p| {
            p.idle_block_interval_ms.0 = 99;
        }),
        ("maximum time step between headers >= idle_block_interval_ms", |p| {
            p.idle_block_interval_ms.0 = 60_001;
        }),
        ("10 years >= unbonding_ms", |p| p.unbonding_ms.0 = u64::MAX),
        ("supported validators >= validators_max", |p| p.validators_max = 257),
        ("seat_slack_blocks >= blocks to include a report", |p| p.seat_slack_blocks = 2),
        ("reveal_blocks >= blocks to include a report", |p| p.reveal_blocks = 2),
        ("job_record_blocks >= reveal_blocks", |p| p.job_record_blocks = 29),
        ("short_work_max >= the least work of a seat", |p| p.short_work_max.0 = 4_999_999),
        ("short_capacity >= short_work_max", |p| p.short_capacity.0 = 249_999_999),
        ("supported capacity >= short_capacity", |p| p.short_capacity.0 = u64::MAX),
        ("supported fuel of a job >= job_fuel_max", |p| p.job_fuel_max.0 = JOB_FUEL_MAX + 1),
        ("supported bytes fetched in a block >= fetched_per_block", |p| {
            p.fetched_per_block = u64::MAX
        }),
        ("supported length of a model >= model_bytes_max", |p| {
            p.model_bytes_max = MODEL_BYTES_MAX + 1
        }),
        ("supported length of inputs >= input_bytes_max", |p| p.input_bytes_max += 1),
        ("supported length of outputs >= output_bytes_max", |p| p.output_bytes_max += 1),
        ("supported memory of a job >= job_mem_bytes_max", |p| {
            p.job_mem_bytes_max = JOB_MEM_BYTES_MAX + 1
        }),
        ("deadline of the largest job in ms >= its limit of CPU time", |p| {
            p.block_interval_ms.0 = 40
        }),
        ("supported fuel of a block >= fuel_per_block", |p| p.fuel_per_block.0 = u64::MAX),
        ("supported blocks >= job_record_blocks", |p| p.job_record_blocks = u64::MAX),
        ("supported blocks >= seat_slack_blocks", |p| p.seat_slack_blocks = u64::MAX),
        ("supported blocks >= file_wait_blocks", |p| p.file_wait_blocks = u64::MAX),
        ("supported blocks >= activation_blocks", |p| p.activation_blocks = u64::MAX),
        ("evidence_age_blocks >= blocks to report an offence", |p| {
            p.evidence_age_blocks = 9;
        }),
        ("evidence_age_ms >= time to report an offence", |p| p.evidence_age_ms.0 = 9_999),
        ("unbonding_blocks >= evidence_age_blocks + blocks until the validator set changes", |p| {
            p.unbonding_blocks = 41;
        }),
        ("unbonding_blocks >= slash_hold_blocks + blocks until the validator set changes", |p| {
            p.slash_hold_blocks = 99;
        }),
        ("unbonding_ms >= slash_hold_ms + time until the validator set changes", |p| {
            p.slash_hold_ms = p.unbonding_ms;
        }),
        ("unbonding_ms >= evidence_age_ms + time until the validator set changes", |p| {
            p.unbonding_ms = p.evidence_age_ms;
        }),
        ("supported blocks >= unbonding_blocks", |p| p.unbonding_blocks = u64::MAX),
        ("job_fuel_max rounded down to a multiple of 100000 >= job_fuel_max", |p| {
            p.job_fuel_max.0 -= 1;
        }),
        ("output_bytes_max rounded down to a multiple of 256 >= output_bytes_max", |p| {
            p.output_bytes_max -= 1;
        }),
        ("supported length of a queue >= queue_jobs_max", |p| p.queue_jobs_max = 16_385),
        ("1 TiB >= registry_bytes_max", |p| p.registry_bytes_max = u64::MAX),
        ("registry_bytes_max >= 2 * model_bytes_max", |p| p.registry_bytes_max = 1 << 30),
        ("supported length of a model >= short_model_bytes_max", |p| {
            p.short_model_bytes_max = u64::MAX;
        }),
        ("10 years >= model_idle_ms", |p| p.model_idle_ms.0 = u64::MAX),
        ("10 years >= model_warm_ms", |p| p.model_warm_ms.0 = u64::MAX),
        ("maximum supply >= deposit_per_gib", |p| p.deposit_per_gib = Amount::MAX),
        ("maximum supply >= self_bond_min", |p| p.self_bond_min = Amount::MAX),
        ("self_bond_min >= 100", |p| p.self_bond_min.0 = 99),
        ("self_bond_min >= wrong_slash_min", |p| p.wrong_slash_min = Amount::pal(101)),
        ("maximum supply >= price of the largest job", |p| p.seat_base.0 = SUPPLY_MAX / 16),
        ("supported blocks >= jail_absence_blocks", |p| p.jail_absence_blocks = u64::MAX),
        ("supported blocks >= pause_blocks", |p| p.pause_blocks = u64::MAX),
        ("supported blocks >= guardian_blocks_max", |p| p.guardian_blocks_max = u64::MAX),
        ("slash_hold_blocks >= 2 * voting_blocks", |p| p.voting_blocks = 41),
        ("slash_hold_ms >= 2 * voting_ms", |p| p.voting_ms.0 = 20_001),
        ("pause_blocks >= timelock_blocks + 1", |p| p.timelock_blocks = 60),
        ("pause_ms >= timelock_ms + 1", |p| p.timelock_ms.0 = 30_000),
        ("10 years >= pause_ms", |p| p.pause_ms.0 = u64::MAX),
        ("10 years >= pass_over_ms", |p| p.pass_over_ms.0 = u64::MAX),
        ("maximum supply >= reward_divisor", |p| p.reward_divisor = u64::MAX),
    ];

    /// Each case fails with the name of its relation, and every relation has a case.
    #[test]
    fn each_relation_is_refused_by_its_name() {
        for &(name, violate) in CASES {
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
        let covered: BTreeSet<_> = CASES.iter().map(|case| case.0).collect();
        assert_eq!(known, covered);
    }

    /// Sets each parameter in turn to `i64::MAX`, the largest integer in a TOML file. `check` must
    /// reject it.
    #[test]
    fn each_parameter_has_an_upper_bound() {
        let largest = i64::MAX.unsigned_abs();
        for name in Params::NAMES {
            let mut params = Params::local();
            params.set(name, largest).unwrap();
            assert!(params.check().is_err(), "{name} needs an upper bound in `relations`");
        }
    }
}
