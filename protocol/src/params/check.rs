//! Validation of parameters: bounds, and relations that the rules of ledger and consensus rely on.
//!
//! Each rule is written as `left >= right`, and the error names the first rule that does not hold.
//! Upper bounds keep sums and products within the range of their types, so that nothing saturates.
//! "Supported" in the text of a rule refers to a fixed limit, most of them in [`crate::limits`].
//! The terms seat and committee are explained in [`crate::job`].

use super::{Params, ParamsError};
use crate::limits::{
    BLOCK_BYTES_MAX, BLOCK_EVIDENCE_BYTES_MAX, BLOCK_TIME_STEP_MS_MAX, COMMITTEE_SIZE_MAX,
    INPUT_BYTES_MAX, JOB_EXPIRY_BLOCKS_MAX, JOB_FUEL_MAX, JOB_MEM_BYTES_MAX, MODEL_BYTES_MAX,
    OUTPUT_BYTES_MAX, PARAM_BLOCKS_MAX, PARAM_MS_MAX, REVEAL_BLOCKS_MIN, REVEAL_BYTES_MAX,
    SEATS_HELD_MAX, SET_DELAY_BLOCKS, SLACK_BLOCKS_MIN, SUBMITTER_TXS_BURST,
    SUBMITTER_TXS_PER_SECOND, SUPPLY_MAX, TIMEOUT_MS_MAX, VALIDATORS_MAX,
};

/// A relation `left >= right`: its description, `left` and `right`.
type Relation = (&'static str, u64, u64);

/// Fuel that corresponds to one millisecond of CPU time.
const FUEL_PER_MS: u64 = 1_000_000;
/// Upper bound of `fuel_per_block`: about twenty minutes of one processor.
const BLOCK_FUEL_MAX: u64 = 1 << 40;
/// Upper bound of `fetched_per_block`, in bytes.
const BLOCK_FETCH_MAX: u64 = 1 << 40;
/// Reveals that fit into a block together with the maximum of evidence.
const REVEALS_PER_BLOCK: usize = (BLOCK_BYTES_MAX - BLOCK_EVIDENCE_BYTES_MAX) / REVEAL_BYTES_MAX;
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

    fn relations(&self) -> Vec<Relation> {
        [
            self.timer_relations().as_slice(),
            &self.committee_relations(),
            &self.window_relations(),
            &self.stake_relations(),
            &self.period_relations(),
            &self.price_relations(),
            &self.job_relations(),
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

    /// Requires that committees can be drawn.
    fn committee_relations(&self) -> [Relation; 7] {
        let k = u64::from(self.k);
        let validators = u64::try_from(VALIDATORS_MAX).unwrap_or(u64::MAX);
        let eligible = self.candidates_min(self.k);
        let thirds = self.eligible_stake_thirds;
        [
            ("supported validators >= validators_max", validators, self.validators_max),
            ("supported seats of a committee >= k", COMMITTEE_SIZE_MAX.into(), k),
            ("validators_max >= eligible_per_seat * k", self.validators_max, eligible),
            ("2 >= eligible_stake_thirds", 2, thirds),
            ("seats_max >= a committee seat and an escalation seat", self.seats_max, 2),
            ("supported seats of a validator >= seats_max", SEATS_HELD_MAX, self.seats_max),
            // The ledger accepts only jobs that expire more than draw_delay_blocks after their submission.
            (
                "maximum expiry of a job >= draw_delay_blocks",
                JOB_EXPIRY_BLOCKS_MAX.saturating_sub(1),
                self.draw_delay_blocks,
            ),
        ]
    }

    /// Requires that windows are long enough to run the largest job and to include all reveals.
    fn window_relations(&self) -> [Relation; 7] {
        let (slack, reveal) = (self.commit_slack_blocks, self.reveal_blocks);
        let fuel_max = self.job_fuel_max.0;
        let interval = self.block_interval_ms.0;
        // The minimum slack is needed to include a transaction, so the run cannot use it.
        let run_blocks =
            self.commit_window_blocks(self.job_fuel_max).saturating_sub(SLACK_BLOCKS_MIN);
        // A reveal must be sent one block before the window closes, so the last block is not
        // counted.
        let reveal_ms = reveal.saturating_sub(1).saturating_mul(interval);
        let reveals_per_block = u64::try_from(REVEALS_PER_BLOCK).unwrap_or(u64::MAX);
        let seats = self.validators_max.saturating_mul(self.seats_max);
        // A model is suspended for `cohort_freeze_blocks` after a suspected engine fault. Jobs that
        // were running then must end within the suspension, so that they count as the same
        // incident.
        let (freeze, longest) = (self.cohort_freeze_blocks, self.longest_job_blocks());
        [
            (
                "commit_slack_blocks >= blocks to assign a seat and include its commit",
                slack,
                SLACK_BLOCKS_MIN,
            ),
            ("reveal_blocks >= blocks to include a reveal", reveal, REVEAL_BLOCKS_MIN),
            ("supported fuel of a block >= fuel_per_block", BLOCK_FUEL_MAX, self.fuel_per_block.0),
            (
                "commit window of the largest job in ms >= its run time",
                run_blocks.saturating_mul(interval),
                fuel_max.div_ceil(FUEL_PER_MS),
            ),
            (
                "reveals that a validator can send in a window >= seats_max",
                session_txs_within(reveal_ms),
                self.seats_max,
            ),
            (
                "reveals that fit into the blocks of a window >= seats of all validators",
                reveal.saturating_sub(1).saturating_mul(reveals_per_block),
                seats,
            ),
            ("cohort_freeze_blocks >= blocks of the longest job", freeze, longest),
        ]
    }

    /// Requires that the limits of jobs are within what this release can store, fetch and run.
    const fn job_relations(&self) -> [Relation; 6] {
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
        ]
    }

    /// Requires that stake is not paid out while evidence against it is accepted, that repeated
    /// wrong results add up, and that it is hard to bias the randomness beacon with a new key.
    fn stake_relations(&self) -> [Relation; 6] {
        let (age, interval) = (self.evidence_age_blocks, self.idle_block_interval_ms.0);
        let (age_ms, report_ms) =
            (self.evidence_age_ms.0, EVIDENCE_BLOCKS_MIN.saturating_mul(interval));
        let slashable = age.saturating_add(self.longest_job_blocks());
        // A validator that unbonds still votes until the next validator set is in force.
        let slashable_ms = age_ms.saturating_add(SET_DELAY_BLOCKS.saturating_mul(interval));
        // A validator is removed for its third wrong result, so the first must still count after
        // two jail terms, of which the second is twice as long.
        let two_jail_terms = self.jail_wrong_blocks.saturating_mul(3);
        [
            ("evidence_age_blocks >= blocks to report an offence", age, EVIDENCE_BLOCKS_MIN),
            ("evidence_age_ms >= time to report an offence", age_ms, report_ms),
            (
                "unbonding_blocks >= evidence_age_blocks + blocks of the longest job",
                self.unbonding_blocks,
                slashable,
            ),
            (
                "unbonding_ms >= evidence_age_ms + time until the validator set changes",
                self.unbonding_ms.0,
                slashable_ms,
            ),
            (
                "jail_doubling_blocks >= 3 * jail_wrong_blocks",
                self.jail_doubling_blocks,
                two_jail_terms,
            ),
            // A validator that proposes all blocks until its new VRF key is valid knows the beacon
            // in advance, so it could try keys until one gives the committee that it wants. This
            // must be no easier than predicting a draw, which takes proposing `draw_delay_blocks`
            // further blocks in a row.
            (
                "activation_blocks >= draw_delay_blocks",
                self.activation_blocks,
                self.draw_delay_blocks,
            ),
        ]
    }

    /// Requires that no period in blocks exceeds `PARAM_BLOCKS_MAX`. Periods that are not listed
    /// here are bounded by a listed one through other relations.
    fn period_relations(&self) -> [Relation; 6] {
        [
            ("supported blocks >= activation_blocks", self.activation_blocks),
            ("supported blocks >= unbonding_blocks", self.unbonding_blocks),
            ("supported blocks >= jail_absence_blocks", self.jail_absence_blocks),
            ("supported blocks >= jail_doubling_blocks", self.jail_doubling_blocks),
            ("supported blocks >= job_record_blocks", self.job_record_blocks),
            ("supported blocks >= cohort_freeze_blocks", self.cohort_freeze_blocks),
        ]
        .map(|(rule, blocks)| (rule, PARAM_BLOCKS_MAX, blocks))
    }

    /// Requires that bonds and prices fit the supply, and that the minimum bond covers any seat.
    fn price_relations(&self) -> [Relation; 4] {
        let fuel_max = self.job_fuel_max;
        [
            ("maximum supply >= self_bond_min", SUPPLY_MAX, self.self_bond_min.0),
            // `bond_change_min` is a hundredth of `self_bond_min` and must not be zero.
            ("self_bond_min >= 100", self.self_bond_min.0, 100),
            // Seats lock at most half of a validator's bond.
            (
                "self_bond_min / 2 >= seat bond of the largest job",
                self.self_bond_min.share(1, 2).0,
                self.seat_bond(fuel_max).0,
            ),
            (
                "maximum supply >= price of the largest job",
                SUPPLY_MAX,
                self.price_min(COMMITTEE_SIZE_MAX, fuel_max).0,
            ),
        ]
    }
}

/// Number of transactions that a node can send with its session key in `ms` milliseconds. It uses
/// 4/5 of the burst and rate that its peers allow.
fn session_txs_within(ms: u64) -> u64 {
    let four_fifths = |count: u64| count.saturating_mul(4).checked_div(5).unwrap_or(0);
    let rate = four_fifths(SUBMITTER_TXS_PER_SECOND.into());
    let refill = rate.saturating_mul(ms).checked_div(1_000).unwrap_or(0);
    four_fifths(SUBMITTER_TXS_BURST.into()).saturating_add(refill)
}

/// Parameters that may be zero, which disables the requirement or charge that they set.
const MAY_BE_ZERO: [&str; 3] =
    ["eligible_stake_thirds", "fuel_price_per_million", "seat_bond_multiple"];

/// Tests of `Params::check`, which enforces named inequalities (relations) between the chain
/// parameters.
#[cfg(test)]
mod tests {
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
        ("supported bytes fetched in a block >= fetched_per_block", |p| {
            p.fetched_per_block = u64::MAX
        }),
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
}
