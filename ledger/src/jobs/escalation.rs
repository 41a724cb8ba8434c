//! Escalation: if the results of a committee differ, all validators of the job's candidate list
//! (the whole set) vote on the result. The committee's reveals count as its votes; the others run
//! the job, commit and reveal. A result wins with more than two thirds of the stake of all seats.
//!
//! The number of jobs that are escalated at a time is limited (`state/capacity.rs`), so that faulty
//! validators cannot overload honest hosts by provoking conflicts. Further jobs wait in order, for
//! at most `evidence_age_blocks`. A faulty validator's stake stays slashable during that wait,
//! because unbonding takes longer.

use std::collections::BTreeMap;

use protocol::digest::{JobId, ValidatorId};
use protocol::events::{Event, Level};
use protocol::units::Amount;

use super::settlement::{Seats, resolve, wrong_seats};
use super::{JobAnswer, Phase, cohort, committee, finish};
use crate::context::Context;
use crate::execution::SeatState;
use crate::money::InvariantBroken;

/// Escalates a job if there is capacity and no other job is waiting; otherwise the job waits in
/// `Phase::Disputed`.
pub(super) fn escalate_or_queue(ctx: &mut Context, job: JobId) -> Result<(), InvariantBroken> {
    if ctx.state.first_dispute().is_none() && ctx.state.has_escalation_capacity(&job) {
        return escalate(ctx, job);
    }
    let until = ctx.block.height.plus(ctx.state.params().evidence_age_blocks);
    ctx.move_job(job, Phase::Disputed, until)
}

/// Escalates jobs in `Phase::Disputed`, oldest first, while there is capacity, and ends those that have waited too
/// long. Returns how many left that phase, at most `limit`.
pub(super) fn escalate_queued(ctx: &mut Context, limit: usize) -> Result<usize, InvariantBroken> {
    for moved in 0..limit {
        let Some((until, job)) = ctx.state.first_dispute() else {
            return Ok(moved);
        };
        let has_capacity = ctx.state.has_escalation_capacity(&job);
        if !has_capacity && until > ctx.block.height {
            return Ok(moved);
        }
        if has_capacity {
            escalate(ctx, job)?;
        } else {
            // Without an escalation it is unknown which result is right.
            finish::end_without_result(ctx, job, Phase::Ambiguous, None, SeatState::is_revealed)?;
        }
    }
    Ok(limit)
}

fn escalate(ctx: &mut Context, job: JobId) -> Result<(), InvariantBroken> {
    if assign_voters(ctx, job)?.is_empty() {
        decide_by_whole_set(ctx, job)
    } else {
        committee::open_commits(ctx, job, Level::WholeSet)
    }
}

/// Assigns a seat to every validator of the candidate list that has none, except those that the whole
/// set has refuted on this model and engine before. These seats lock no bond.
fn assign_voters(ctx: &mut Context, job: JobId) -> Result<Vec<ValidatorId>, InvariantBroken> {
    let head = ctx.job(job)?;
    let list = ctx.candidate_list(job)?;
    let refuted = cohort::refuted(&ctx.state, ctx.request(job)?);
    let voters: Vec<ValidatorId> = list
        .members
        .iter()
        .map(|member| member.validator)
        .filter(|id| !head.seats.iter().any(|seat| seat.validator == *id))
        .filter(|id| !refuted.contains(id))
        .collect();
    committee::assign_seats(ctx, job, &voters, Level::WholeSet, Amount::ZERO)?;
    ctx.emit(Event::Escalated {
        job,
        attempt: head.attempt,
        first_seat: head.k,
        voters: voters.clone(),
    });
    Ok(voters)
}

/// Ends a job after the whole set has revealed or its window has closed.
pub(super) fn decide_by_whole_set(ctx: &mut Context, job: JobId) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    let committee = ctx.state.seats_of(job, &head, Level::Committee);
    let whole_set = ctx.state.seats_of(job, &head, Level::WholeSet);
    finish::record_missed(ctx, &whole_set, SeatState::is_committed)?;
    let Some(answer) = quorum_answer(&committee, &whole_set) else {
        return finish::end_without_result(
            ctx,
            job,
            Phase::Ambiguous,
            None,
            SeatState::is_revealed,
        );
    };
    let reveals = committee.iter().filter(|(_, seat)| seat.answer().is_some()).count();
    let wrong: Vec<ValidatorId> =
        wrong_seats(&committee, answer).map(|seat| seat.validator).collect();
    // If most of the committee's reveals are wrong, the engine is the likely cause, so nobody is
    // slashed.
    if wrong.len().saturating_mul(2) > reveals {
        return cohort::freeze_cohort(ctx, job, answer, &wrong);
    }
    resolve(ctx, job, &head, (&committee, &whole_set), answer)
}

/// The answer with more than two thirds of the stake of all seats, including those that did not reveal.
fn quorum_answer(committee: &Seats, whole_set: &Seats) -> Option<JobAnswer> {
    let mut weights: BTreeMap<JobAnswer, u128> = BTreeMap::new();
    let mut total: u128 = 0;
    for (_, seat) in committee.iter().chain(whole_set) {
        let stake = u128::from(seat.stake.0);
        total = total.saturating_add(stake);
        if let Some(answer) = seat.answer() {
            let weight = weights.entry(answer).or_default();
            *weight = weight.saturating_add(stake);
        }
    }
    let twice_total = total.saturating_mul(2);
    weights
        .into_iter()
        .find(|(_, weight)| weight.saturating_mul(3) > twice_total)
        .map(|(answer, _)| answer)
}
