//! Who gets the money of a job. R is the reward of a seat
//! ([`Params::seat_reward`](palisade_protocol::params::Params::seat_reward)), and a seat is *correct* if it has
//! attested the final answer with a valid seal.
//!
//! 1. A correct seat of the first call earns R. The client never pays for more seats than the first
//!    call has, so nothing that validators do raises its price.
//! 2. What seats of the first call did not earn is divided among the correct later seats, up to R each.
//! 3. In a dispute, these seats claim what they still lack of R from the held slashes.
//! 4. A job without a result costs its client only if the job is to blame.

use palisade_protocol::attestation::{Support, Trace};
use palisade_protocol::digest::JobId;
use palisade_protocol::events::{Event, FailCode};
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::params::{price_with_fee, protocol_fee};
use palisade_protocol::units::Amount;

use super::{JobHead, Phase, Seat, SeatState};
use crate::context::Context;
use crate::escrow;
use crate::layout::PeriodKey;
use crate::money::InvariantBroken;
use crate::staking::{Attendance, add_claim, record_attendance};

fn seat_reward(ctx: &Context, job: JobId, head: &JobHead) -> Result<Amount, InvariantBroken> {
    let answer = head.answer.ok_or_else(|| InvariantBroken(format!("job {job} is not final")))?;
    Ok(ctx.state.params_of(job)?.seat_reward(ctx.state.spec(job)?, &answer))
}

/// Refunds all that a job which has just become final cannot cost any more, so that its statement
/// shows the price.
pub(super) fn refund_excess(ctx: &mut Context, job: JobId) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    let attesters = u16::try_from(head.attesters().count()).unwrap_or(u16::MAX);
    let price = price_with_fee(seat_reward(ctx, job, &head)?, attesters.min(head.first_call));
    escrow::refund(ctx, job, head.payer, head.amounts.held.saturating_sub(price))
}

/// Pays the seats of a final job, whose trace the caller has checked. Without a trace, no seal can be
/// checked, and the price is refunded.
pub(super) fn settle(
    ctx: &mut Context,
    job: JobId,
    trace: Option<Trace>,
) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    if let Some(trace) = trace {
        pay_seats(ctx, job, &head, trace)?;
    }
    ctx.emit(Event::Settled { job, client: head.client });
    end(ctx, job, Phase::Settled)
}

fn pay_seats(
    ctx: &mut Context,
    job: JobId,
    head: &JobHead,
    trace: Trace,
) -> Result<(), InvariantBroken> {
    let (correct, copied): (Vec<&Seat>, Vec<&Seat>) = head.attesters().partition(|seat| {
        matches!(seat.state, SeatState::Attested(own) if own.seal == trace.seal(&seat.validator))
            || InjectedFault::UncheckedSeal.is_active()
    });
    for seat in copied {
        ctx.emit(Event::Missed { job, validator: seat.validator });
        record_attendance(ctx, seat.validator, Attendance::Missed)?;
    }
    let (first, later): (Vec<&Seat>, Vec<&Seat>) =
        correct.into_iter().partition(|seat| Some(seat.called) == head.started());
    let count = |seats: &[&Seat]| u64::try_from(seats.len()).unwrap_or(u64::MAX);
    let reward = seat_reward(ctx, job, head)?;
    let unearned = u64::from(head.first_call).saturating_sub(count(&first));
    let later_pay = reward.share(unearned.min(count(&later)), count(&later));
    let mut paid = Amount::ZERO;
    for (seats, amount) in [(&first, reward), (&later, later_pay)] {
        for seat in seats {
            escrow::pay_seat(ctx, job, seat.validator, amount)?;
            paid = paid.saturating_add(amount);
        }
    }
    escrow::charge_protocol_fee(ctx, job, protocol_fee(paid))?;

    let slashes = slashes_of_dispute(head);
    let parts = u64::try_from(slashes.len()).unwrap_or(u64::MAX);
    let claim = reward.saturating_sub(later_pay).share(1, parts);
    for slash in slashes {
        for seat in &later {
            add_claim(ctx, slash, seat.validator, claim);
        }
    }
    Ok(())
}

/// The keys of the held slashes from which the later seats of this job are paid. A seat that was dropped
/// may have caused the dispute too.
fn slashes_of_dispute(head: &JobHead) -> Vec<PeriodKey> {
    let verdict = |seat: &Seat| match seat.state {
        SeatState::Attested(own) if Some(own.answer) != head.answer => head.decided,
        SeatState::Dropped { verdict } if head.is_contested() => Some(verdict),
        _ => None,
    };
    head.seats.iter().filter_map(|seat| Some((seat.validator, verdict(seat)?))).collect()
}

/// Ends a job in which every validator has attested or given up.
///
/// If more than a third of the stake has declined for a fault of the job, an honest validator has. The
/// price of its work is then burned: paying it to the seats would reward declining.
pub(super) fn end_without_result(ctx: &mut Context, job: JobId) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    let a_third_declined = |reasons: &[DeclineReason]| {
        let declined = head.seats.iter().filter(
            |seat| matches!(seat.state, SeatState::Declined(reason) if reasons.contains(&reason)),
        );
        Support::of(declined.map(|seat| seat.stake)).exceeds(1, 3, head.total_stake)
    };
    let code = if a_third_declined(&[DeclineReason::FileMissing]) {
        FailCode::FileMissing
    } else if a_third_declined(&[DeclineReason::FileMissing, DeclineReason::HostTimeout]) {
        FailCode::TimeExceeded
    } else {
        FailCode::NotAttested
    };
    if code != FailCode::NotAttested {
        let seat_price = ctx.state.params_of(job)?.seat_price(head.work, 0);
        escrow::burn(ctx, job, Amount(seat_price.0.saturating_mul(head.first_call.into())))?;
    }
    let client = head.client;
    if head.tally().len() > 1 {
        ctx.emit(Event::Ambiguous { job, client });
        return end(ctx, job, Phase::Ambiguous);
    }
    ctx.emit(Event::Failed { job, client, code });
    end(ctx, job, Phase::Failed(code))
}

/// Ends a job that still runs in the last block before an upgrade, so that two engines never judge it.
pub(super) fn end_for_upgrade(ctx: &mut Context, job: JobId) -> Result<(), InvariantBroken> {
    ctx.update_job(job, |head| {
        for seat in head.seats.iter_mut().filter(|seat| seat.is_open()) {
            seat.state = SeatState::Released;
        }
    })?;
    ctx.emit(Event::Failed { job, client: ctx.job(job)?.client, code: FailCode::Upgrade });
    end(ctx, job, Phase::Failed(FailCode::Upgrade))
}

/// Ends a queued job that cannot start.
pub(super) fn expire(ctx: &mut Context, job: JobId) -> Result<(), InvariantBroken> {
    ctx.emit(Event::Expired { job, client: ctx.job(job)?.client });
    end(ctx, job, Phase::Expired)
}

/// The last step of every job: refunds what is left.
pub(super) fn end(ctx: &mut Context, job: JobId, phase: Phase) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    if !(InjectedFault::MissingRefund.is_active() && phase == Phase::Expired) {
        escrow::refund(ctx, job, head.payer, head.amounts.held)?;
    }
    let (params, decided) = (ctx.state.params(), head.decided.unwrap_or(ctx.block.height));
    let awaits_seats = head.seats.iter().any(|seat| seat.state == SeatState::Overdue);
    let due =
        decided.plus(if awaits_seats { params.reveal_blocks } else { params.job_record_blocks });
    ctx.update_job(job, |head| (head.phase, head.decided, head.due) = (phase, Some(decided), due))
}
