//! What follows when a validator misses its turn to propose. A header names the round for which its
//! block was built, so the proposers of the earlier rounds have missed a turn.
//!
//! - The validator is *passed over* for a while: it gets no turn in round 0. It still votes, and proposes in
//!   later rounds.
//! - Jobs stop waiting for it until its next report.
//! - On an open chain, it is jailed in the end.
//!
//! `docs/design/consensus.md` has the reasons for the details.
//!
//! Jailing a validator raises everybody else's share of the voting power, including that of an
//! attacker. So at most a tenth of the stake can be jailed for downtime, and nobody is jailed in a
//! small validator set. Stake that has been jailed for a whole unbonding period no longer counts
//! towards that tenth, or abandoned validators would use it up.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bincode::{Decode, Encode};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Availability;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::units::{Amount, Height, Round, TimeMs};
use palisade_protocol::validators::ValidatorSet;

use super::jail::put_in_jail;
use super::{Validator, mark_silent};
use crate::context::{BlockContext, ExecutionContext};
use crate::jobs::review_open_seats;
use crate::money::InvariantBroken;
use crate::state::State;

/// The longest wait, as a multiple of the first: an hour after a minute.
const WAIT_FACTOR_MAX: u64 = 60;
/// The most stake that can be jailed for downtime, in percent of the active and the recently jailed stake.
const JAILED_PERCENT_MAX: u64 = 10;

/// The record of a validator that has missed turns, and has not built enough blocks since to clear it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Absence {
    /// For how long it is passed over, from `since_ms`.
    pub wait_ms: TimeMs,
    /// The height of the miss with which this wait began.
    pub since: Height,
    /// The time of that block.
    pub since_ms: TimeMs,
    /// The height of its last miss, which may lie within the wait.
    pub last_miss: Height,
}

impl Absence {
    /// The block time at which the wait ends.
    #[must_use]
    pub fn until_ms(&self) -> TimeMs {
        self.since_ms.saturating_add(self.wait_ms)
    }

    /// The record after a miss in `block`.
    ///
    /// Only a miss after the wait doubles it. A validator still has turns during the wait, such as those that
    /// were fixed before it, so a few bad seconds would otherwise cost it an hour.
    fn after_miss(before: Option<Self>, block: &BlockContext, params: &Params) -> Self {
        let wait_ms = match before {
            Some(running) if block.time_ms < running.until_ms() => {
                return Self { last_miss: block.height, ..running };
            }
            Some(ended) => TimeMs(ended.wait_ms.0.saturating_mul(2)).min(longest_wait(params)),
            None => params.pass_over_ms,
        };
        Self { wait_ms, since: block.height, since_ms: block.time_ms, last_miss: block.height }
    }

    /// The record after the validator has built a block; `None` if less than the first wait would be left.
    fn after_block(self, params: &Params) -> Option<Self> {
        let wait_ms = TimeMs(self.wait_ms.0 / 2);
        (wait_ms >= params.pass_over_ms).then_some(Self { wait_ms, ..self })
    }
}

const fn longest_wait(params: &Params) -> TimeMs {
    TimeMs(params.pass_over_ms.0.saturating_mul(WAIT_FACTOR_MAX))
}

pub(crate) fn record_turns(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    for id in missed_proposers(&ctx.state, &ctx.block) {
        record_miss(ctx, id)?;
    }
    let builder = ctx.block.builder;
    let Some(absence) = ctx.validator(&builder)?.absence else { return Ok(()) };
    let absence = absence.after_block(ctx.state.params());
    ctx.update_validator(builder, |row| row.absence = absence)
}

/// The proposers of the rounds before that of this block, without its builder.
fn missed_proposers(state: &State, block: &BlockContext) -> Vec<ValidatorId> {
    // A roster costs a hash for each validator, and nearly all blocks are built in round 0.
    if block.round == Round::ZERO {
        return Vec::new();
    }
    let Some(roster) = state.roster(block.height) else { return Vec::new() };
    // A height is one turn at most, however long the chain has stood still.
    let rounds = (0..block.round.0).take(roster.set().len());
    let proposers = rounds.filter_map(|round| Some(roster.proposer(Round(round))?.id));
    proposers.filter(|id| *id != block.builder).collect()
}

fn record_miss(ctx: &mut ExecutionContext, id: ValidatorId) -> Result<(), InvariantBroken> {
    let row = ctx.validator(&id)?;
    // A validator that has exited or was jailed still has turns until the next set is in force.
    if !row.is_active() {
        return Ok(());
    }
    let params = ctx.state.params();
    if params.access == Access::Open
        && is_abandoned(row, &ctx.block, params)
        && ctx.state.most_keep_their_turns()
        && ctx.state.can_spare(row.active_stake, &ctx.block)
    {
        let until = ctx.block.height.plus(params.jail_absence_blocks);
        return put_in_jail(ctx, id, until);
    }
    let absence = Absence::after_miss(row.absence, &ctx.block, params);
    ctx.update_validator(id, |row| row.absence = Some(absence))?;
    mark_silent(ctx, id)?;
    review_open_seats(ctx, id)
}

/// Whether the longest wait has passed without a block or a report from this validator.
///
/// A running node reports as soon as a wait has begun. Without the condition on reports, an attacker could have
/// a voter jailed by disturbing just eight of its turns, and so come to have a third of the power.
fn is_abandoned(row: &Validator, block: &BlockContext, params: &Params) -> bool {
    let is_over = |absence: Absence| {
        absence.wait_ms == longest_wait(params) && block.time_ms >= absence.until_ms()
    };
    row.absence.is_some_and(is_over) && has_no_report_in_wait(row)
}

fn has_no_report_in_wait(row: &Validator) -> bool {
    let reported = row.last_report.map(|report| report.included);
    row.absence.is_some_and(|absence| reported.is_none_or(|height| height <= absence.since))
}

impl State {
    /// Whether the chain waits for this validator to show that its node runs, because it has missed a seat or a
    /// turn. Its next report then counts even if it has no news.
    #[must_use]
    pub fn awaits_report(&self, row: &Validator) -> bool {
        self.takes_host_reports(row)
            && (row.availability == Availability::Silent || has_no_report_in_wait(row))
    }

    /// Whether validators with more than half of the power have no [`Absence`].
    ///
    /// Some of them are honest, and would have included a report. An attacker that makes all honest rounds fail
    /// builds every block, and can omit all reports.
    fn most_keep_their_turns(&self) -> bool {
        let Some(set) = self.last_set() else { return false };
        let keeps_turns = |id| self.validators.get(id).is_some_and(|row| row.absence.is_none());
        let keeping = set.members().iter().filter(|member| keeps_turns(&member.id));
        let power = keeping.fold(0_u64, |sum, member| sum.saturating_add(member.power));
        power.saturating_mul(2) > set.total_power()
    }

    /// The members of the newest validator set that get no turn in round 0 at the block time `now`. Together
    /// they have less than a third of its power.
    ///
    /// If more are waiting, those that have missed most recently are chosen. A validator that is back but still
    /// has a long wait thereby makes room for one that is away now, at the cost of one slow block.
    #[must_use]
    pub fn passed_over(&self, now: TimeMs) -> BTreeSet<ValidatorId> {
        let Some(set) = self.last_set() else { return BTreeSet::new() };
        let mut waiting = Vec::new();
        for member in set.members() {
            let absence = self.validators.get(&member.id).and_then(|row| row.absence);
            if let Some(absence) = absence.filter(|absence| now < absence.until_ms()) {
                waiting.push((member, absence));
            }
        }
        waiting.sort_by_key(|(_, absence)| Reverse((absence.last_miss, absence.wait_ms)));
        let mut chosen = BTreeSet::new();
        let mut chosen_power = 0_u64;
        for (member, _) in waiting {
            let power = chosen_power.saturating_add(member.power);
            // Those who keep their turns then have more than two thirds of the power, so some of
            // them are honest, whoever an attacker has made miss a turn.
            if power.saturating_mul(3) < set.total_power() {
                chosen.insert(member.id);
                chosen_power = power;
            }
        }
        chosen
    }

    /// The members of the newest validator set that take turns in round 0 at the block time `now`.
    pub(super) fn eligible_proposers(&self, now: TimeMs) -> ValidatorSet {
        let passed_over = self.passed_over(now);
        let mut members = self.last_set().map(ValidatorSet::members).unwrap_or_default().to_vec();
        members.retain(|member| !passed_over.contains(&member.id));
        ValidatorSet::new(members)
    }

    /// Whether this much more stake may be jailed for downtime.
    fn can_spare(&self, stake: Amount, block: &BlockContext) -> bool {
        let jailed = self
            .validators
            .iter()
            .filter(|(_, row)| row.jail.is_some_and(|jail| !block.has_reached(jail.abandoned)))
            .fold(Amount::ZERO, |sum, (_, row)| sum.saturating_add(row.active_stake));
        let all = self
            .active_validators()
            .iter()
            .fold(jailed, |sum, (_, stake)| sum.saturating_add(*stake));
        jailed.saturating_add(stake) <= all.share(JAILED_PERCENT_MAX, 100)
    }
}
