//! Phase transitions of jobs at the end of a block. The parent module has the diagram of the phases
//! and explains the terms.

use protocol::digest::JobId;
use protocol::events::{Event, FailCode, Level};
use protocol::limits::{EXPIRIES_PER_BLOCK, TRANSITIONS_PER_BLOCK};

use super::candidates::Capacity;
use super::{Phase, candidates, committee, escalation, finish, quorum, settlement};
use crate::context::Context;
use crate::execution::SeatState;
use crate::money::InvariantBroken;

/// Performs at most [`TRANSITIONS_PER_BLOCK`] transitions that are due, in this order: phase
/// deadlines, expiries of queued jobs, escalations, new candidate lists.
///
/// [`EXPIRIES_PER_BLOCK`] transitions are reserved for expiries, so that deadlines cannot delay
/// refunds for ever. Candidate lists are frozen last, after all slashes and jailings of the block.
pub(crate) fn end_block(ctx: &mut Context) -> Result<(), InvariantBroken> {
    let height = ctx.block.height;
    // These jobs are selected first, so that none makes two transitions in one block. The exception
    // is a job that enters `Disputed`: `escalate_queued` may escalate it in the same block.
    let mut expired = ctx.state.expired_jobs(height, TRANSITIONS_PER_BLOCK);
    let reserved = expired.len().min(EXPIRIES_PER_BLOCK);
    let due = ctx.state.due_jobs(height, TRANSITIONS_PER_BLOCK.saturating_sub(reserved));
    let budget = TRANSITIONS_PER_BLOCK.saturating_sub(due.len());
    expired.truncate(budget);
    let budget = budget.saturating_sub(expired.len());
    let to_freeze = ctx.state.waiting_jobs(height, budget);
    let spent = due.len().saturating_add(expired.len());
    for job in due {
        match ctx.job(job)?.phase {
            Phase::Frozen => committee::draw_committee(ctx, job)?,
            Phase::Commit(level) => close_commits(ctx, job, level)?,
            Phase::Reveal(Level::Committee) => close_reveals(ctx, job)?,
            Phase::Reveal(Level::WholeSet) => escalation::decide_by_whole_set(ctx, job)?,
            _ => return Err(InvariantBroken(format!("job {job} is due after its end"))),
        }
    }
    for job in expired {
        finish::end_expired(ctx, job)?;
    }
    let budget = TRANSITIONS_PER_BLOCK.saturating_sub(spent);
    let budget = budget.saturating_sub(escalation::escalate_queued(ctx, budget)?);
    for job in to_freeze.into_iter().take(budget) {
        if candidates::freeze_candidates(ctx, job)? == Capacity::Full {
            break;
        }
    }
    prune_records(ctx)
}

/// Deletes the records of jobs that ended `job_record_blocks` ago. The record of a job that never
/// had a committee is kept for at most `UNSERVED_RECORD_BLOCKS`.
fn prune_records(ctx: &mut Context) -> Result<(), InvariantBroken> {
    for job in ctx.state.retiring_jobs(ctx.block.height) {
        let head = ctx.job(job)?;
        ctx.state.retire_job(job, &head);
    }
    Ok(())
}

/// Closes a commit window. Opens the reveal window if a quorum of the committee, or any seat of the
/// whole set, has committed. Otherwise ends the job. The whole set needs no quorum of seats,
/// because its votes are counted by stake, together with the committee's reveals.
fn close_commits(ctx: &mut Context, job: JobId, level: Level) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    let seats = ctx.state.seats_of(job, &head, level);
    finish::record_missed(ctx, &seats, SeatState::is_open)?;
    let count = |wanted: fn(&SeatState) -> bool| {
        let count = seats.iter().filter(|(_, seat)| wanted(&seat.state)).count();
        u16::try_from(count).unwrap_or(u16::MAX)
    };
    let commits = count(SeatState::is_committed);
    if level == Level::WholeSet {
        return if commits == 0 {
            escalation::decide_by_whole_set(ctx, job)
        } else {
            open_reveals(ctx, job, level)
        };
    }
    let quorum = quorum(head.k);
    if commits >= quorum {
        return open_reveals(ctx, job, level);
    }
    let end = if count(|state| matches!(state, SeatState::Unavailable)) >= quorum {
        Phase::Failed(FailCode::InputUnavailable)
    } else if count(|state| matches!(state, SeatState::Declined(_))) >= quorum {
        Phase::Failed(FailCode::Declined)
    } else {
        Phase::Expired
    };
    // If a quorum reported that the job cannot be run, no seat is paid.
    let is_paid: fn(&SeatState) -> bool = match end {
        Phase::Expired => SeatState::is_committed,
        _ => |_| false,
    };
    finish::end_without_result(ctx, job, end, None, is_paid)
}

fn open_reveals(ctx: &mut Context, job: JobId, level: Level) -> Result<(), InvariantBroken> {
    let closes = ctx.block.height.plus(ctx.state.params().reveal_blocks);
    let attempt = ctx.job(job)?.attempt;
    ctx.move_job(job, Phase::Reveal(level), closes)?;
    ctx.emit(Event::RevealWindow { job, attempt, level, closes });
    Ok(())
}

/// Settles the job if a quorum has revealed and all results agree, escalates it if results differ, and
/// else ends it as failed.
fn close_reveals(ctx: &mut Context, job: JobId) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    let seats = ctx.state.seats_of(job, &head, Level::Committee);
    finish::record_missed(ctx, &seats, SeatState::is_committed)?;
    let answers: Vec<_> = seats.iter().filter_map(|(_, seat)| seat.answer()).collect();
    let first = answers.first().copied();
    if answers.iter().any(|answer| Some(*answer) != first) {
        return escalation::escalate_or_queue(ctx, job);
    }
    match first {
        Some(answer) if answers.len() >= usize::from(quorum(head.k)) => {
            settlement::settle(ctx, job, &seats, answer)
        }
        _ => {
            let end = Phase::Failed(FailCode::NoQuorum);
            finish::end_without_result(ctx, job, end, None, SeatState::is_revealed)
        }
    }
}

/// Ends the current phase with this block if all seats have sent their transactions.
pub(crate) fn end_phase_early(ctx: &mut Context, job: JobId) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    let (level, is_awaited): (Level, fn(&SeatState) -> bool) = match head.phase {
        Phase::Commit(level) => (level, SeatState::is_open),
        Phase::Reveal(level) => (level, SeatState::is_committed),
        _ => return Ok(()),
    };
    let seats = ctx.state.seats_of(job, &head, level);
    if seats.iter().any(|(_, seat)| is_awaited(&seat.state)) {
        return Ok(());
    }
    // An overdue job keeps its earlier deadline, and thus its place in the queue of due jobs.
    ctx.move_job(job, head.phase, head.deadline.min(ctx.block.height))
}
