//! The last step of every job: refunds the remaining escrow, releases the stake that the seats
//! locked, and records which validators served their seats. Validators that miss too many seats are
//! jailed (`staking/jail.rs`). A seat is a validator's place in a job ([`crate::jobs`]).

use protocol::digest::JobId;
use protocol::events::{Event, Level};
use protocol::fault_injection::InjectedFault;

use super::{JobAnswer, JobHead, Phase, settlement};
use crate::context::Context;
use crate::escrow;
use crate::execution::{Seat, SeatState};
use crate::money::InvariantBroken;
use crate::staking::{Attendance, record_attendance};

/// Ends a job after its seats have been paid.
pub(super) fn end_job(
    ctx: &mut Context,
    job: JobId,
    phase: Phase,
    answer: Option<JobAnswer>,
) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    if !(InjectedFault::MissingRefund.is_active() && phase == Phase::Expired) {
        escrow::refund(ctx, job, head.payer)?;
    }
    release_bonds(ctx, job, &head)?;
    record_served(ctx, job, &head)?;
    ctx.state.candidate_lists.remove(&job);
    let mut account = ctx.state.account(&head.client);
    account.live_jobs = account.live_jobs.saturating_sub(1);
    ctx.state.accounts.put(head.client, account);
    ctx.update_job(job, |head| head.answer = answer)?;
    ctx.move_job(job, phase, ctx.block.height)
}

/// Ends a job without a valid result. Pays the parameter `seat_base` to each seat that satisfies
/// `is_paid`, and burns it for each seat that declined. `answer` is set only if the job ends by
/// freezing its model and engine ([`super::cohort`]): it is then the answer that won the
/// escalation, which is recorded although the job fails.
pub(super) fn end_without_result(
    ctx: &mut Context,
    job: JobId,
    end: Phase,
    answer: Option<JobAnswer>,
    is_paid: fn(&SeatState) -> bool,
) -> Result<(), InvariantBroken> {
    settlement::pay_base(ctx, job, is_paid)?;
    ctx.emit(match end {
        Phase::Failed(code) => Event::Failed { job, code },
        Phase::Ambiguous => Event::Ambiguous { job },
        _ => Event::Expired { job },
    });
    end_job(ctx, job, end, answer)
}

/// Ends a job that reached its expiry while it was queued.
pub(super) fn end_expired(ctx: &mut Context, job: JobId) -> Result<(), InvariantBroken> {
    ctx.emit(Event::Expired { job });
    end_job(ctx, job, Phase::Expired, None)
}

fn release_bonds(ctx: &mut Context, job: JobId, head: &JobHead) -> Result<(), InvariantBroken> {
    for (_, seat) in ctx.state.seats_of(job, head, Level::Committee) {
        ctx.update_validator(seat.validator, |row| {
            // A slash or an expulsion may have lowered `seat_locked` below the sum of the bonds.
            row.seat_locked = row.seat_locked.saturating_sub(seat.bond);
        })?;
    }
    Ok(())
}

/// Records a miss for each seat that satisfies `is_missed` when a commit or reveal window closes.
/// Declining is not a miss: its reason cannot be verified, and a client could make seats decline by
/// submitting a job that no host can run.
pub(super) fn record_missed(
    ctx: &mut Context,
    seats: &[(u16, Seat)],
    is_missed: fn(&SeatState) -> bool,
) -> Result<(), InvariantBroken> {
    for (_, seat) in seats.iter().filter(|(_, seat)| is_missed(&seat.state)) {
        record_attendance(ctx, seat.validator, Attendance::Missed)?;
    }
    Ok(())
}

/// Records the seats that have served. Misses were recorded when their windows closed.
fn record_served(ctx: &mut Context, job: JobId, head: &JobHead) -> Result<(), InvariantBroken> {
    // If the job ends in the committee's commit phase, no seat had the chance to reveal.
    let reveal_expected = head.phase != Phase::Commit(Level::Committee);
    for level in [Level::Committee, Level::WholeSet] {
        for (_, seat) in ctx.state.seats_of(job, head, level) {
            let served = match seat.state {
                SeatState::Open | SeatState::NoShow => false,
                SeatState::Committed(_) => !reveal_expected,
                _ => true,
            };
            if served {
                record_attendance(ctx, seat.validator, Attendance::Served)?;
            }
        }
    }
    Ok(())
}
