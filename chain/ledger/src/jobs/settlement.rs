//! Who gets the money of a job. R is the reward of a seat
//! ([`Params::seat_reward`]), and a seat is *correct* if it has
//! attested the final answer with a valid seal. One with a false seal has copied the answer, and is slashed.
//!
//! 1. A correct seat of the first call earns R. The client never pays for more seats than the first
//!    call has, so nothing that validators do raises its price.
//! 2. What seats of the first call did not earn is divided among the correct later seats, up to R each.
//! 3. A job with a result also pays for the fuel that it has reserved and not used.
//! 4. A job without a result costs its client only on an open chain, and only if the job is to blame.
//! 5. The priority fee is paid when the job leaves the queue, unless it is displaced.
//!
//! Fees go to the reward pool, so that no validator can pay them to itself.

use palisade_protocol::attestation::{Answer, Support, Trace};
use palisade_protocol::digest::JobId;
use palisade_protocol::events::{Event, FailCode};
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::job::Blame;
use palisade_protocol::params::{Access, Params, price_with_fee, protocol_fee};
use palisade_protocol::units::{Amount, Height};

use super::{JobHead, JobPhase, Seat, SeatState};
use crate::context::ExecutionContext;
use crate::escrow;
use crate::money::{InvariantBroken, MoveReason};
use crate::staking::{SlashCause, hold_job_slash};

fn final_answer(job: JobId, head: &JobHead) -> Result<Answer, InvariantBroken> {
    head.answer.ok_or_else(|| InvariantBroken(format!("job {job} is not final")))
}

fn seat_reward(
    ctx: &ExecutionContext,
    job: JobId,
    head: &JobHead,
) -> Result<Amount, InvariantBroken> {
    let answer = final_answer(job, head)?;
    Ok(ctx.state.params_of(job)?.seat_reward(ctx.state.spec(job)?, &answer, head.load))
}

pub(super) fn charge_priority_fee(
    ctx: &mut ExecutionContext,
    job: JobId,
) -> Result<(), InvariantBroken> {
    let fee = ctx.state.spec(job)?.priority_fee;
    escrow::charge_fee(ctx, job, fee, MoveReason::PriorityFee)
}

/// Charges the reservation fee of a job that has just become final, and refunds all that it cannot cost any
/// more, so that its statement shows the price.
pub(super) fn refund_excess(ctx: &mut ExecutionContext, job: JobId) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    let attesters = u16::try_from(head.attesters().count()).unwrap_or(u16::MAX);
    // The most that `pay_seats` can still take. No attester is added after this, and the client
    // pays for no more seats than the first call has.
    let price = price_with_fee(seat_reward(ctx, job, &head)?, attesters.min(head.first_call));
    let params = ctx.state.params_of(job)?;
    let answer = final_answer(job, &head)?;
    let fee = params.reservation_fee(ctx.state.spec(job)?, &answer, head.first_call);
    escrow::charge_fee(ctx, job, fee, MoveReason::ReservationFee)?;
    escrow::refund(
        ctx,
        job,
        head.client,
        head.amounts.held.saturating_sub(price).saturating_sub(fee),
    )
}

/// Pays the seats of a final job, whose trace the caller has checked. Without a trace, no seal can be
/// checked, and their price is refunded.
pub(super) fn settle(
    ctx: &mut ExecutionContext,
    job: JobId,
    trace: Option<Trace>,
) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    if let Some(trace) = trace {
        pay_seats(ctx, job, &head, trace)?;
    }
    ctx.emit(Event::Settled { job, client: head.client });
    end(ctx, job, JobPhase::Settled)
}

fn pay_seats(
    ctx: &mut ExecutionContext,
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
        // Nobody else can cause this: the seat has signed the hash of this trace, and a seal of another.
        hold_job_slash(ctx, seat.validator, SlashCause::FalseSeal { job });
    }
    let (first, later): (Vec<&Seat>, Vec<&Seat>) =
        correct.into_iter().partition(|seat| Some(seat.called) == head.start_height());
    let count = |seats: &[&Seat]| u64::try_from(seats.len()).unwrap_or(u64::MAX);
    let reward = seat_reward(ctx, job, head)?;
    let unearned = u64::from(head.first_call).saturating_sub(count(&first));
    // Rounded down, so that the later seats together never get more than the first call has left.
    // The remainder is refunded. Without later seats, `share` gives zero.
    let later_pay = reward.share(unearned.min(count(&later)), count(&later));
    let mut paid = Amount::ZERO;
    for (seats, amount) in [(&first, reward), (&later, later_pay)] {
        for seat in seats {
            escrow::pay_seat(ctx, job, seat.validator, amount)?;
            paid = paid.saturating_add(amount);
        }
    }
    // The protocol's fee is on what was paid, so none is due for a seat that has earned nothing.
    escrow::charge_fee(ctx, job, protocol_fee(paid), MoveReason::ProtocolFee)
}

/// Ends a job in which every validator has attested or given up.
///
/// The client pays a penalty if as much voting power has blamed the job as makes a result final, because
/// that includes an honest validator. The penalty is burned: paying it to the validators would
/// reward them for declining. If they give different reasons, the cheaper one applies.
///
/// A member pays none: its money is granted, so a penalty deters nobody, and the fault may be that of
/// another member's node.
pub(super) fn end_without_result(
    ctx: &mut ExecutionContext,
    job: JobId,
) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    let enough_say = |blames: &[Blame]| {
        let seats =
            head.seats.iter().filter(|seat| seat.blame().is_some_and(|own| blames.contains(&own)));
        Support::of(seats.map(|seat| seat.stake)).stake
            > head.access.threshold().of(head.total_stake)
    };
    // A blame of the run is the dearer one, so it must reach the threshold by itself.
    let (code, blame) = if enough_say(&[Blame::Run]) {
        (FailCode::RunAborted, Some(Blame::Run))
    } else if enough_say(&[Blame::Run, Blame::Input]) {
        (FailCode::InputMissing, Some(Blame::Input))
    } else {
        (FailCode::NotAttested, None)
    };
    let has_penalties = head.access == Access::Open || !ctx.state.has_protocol(2);
    if let Some(blame) = blame.filter(|_| has_penalties) {
        let price =
            ctx.state.params_of(job)?.blame_price(ctx.state.spec(job)?, blame, head.first_call);
        escrow::burn(ctx, job, price)?;
    }
    if head.is_contested {
        ctx.emit(Event::Disagreed { job, sides: head.attesters_by_answer() });
    }
    ctx.emit(Event::Failed { job, client: head.client, code });
    end(ctx, job, JobPhase::Failed(code))
}

/// Ends a job that still runs in the last block before an upgrade, so that two engines never judge it.
pub(super) fn end_for_upgrade(
    ctx: &mut ExecutionContext,
    job: JobId,
) -> Result<(), InvariantBroken> {
    ctx.update_job(job, |head| {
        for seat in head.seats.iter_mut().filter(|seat| seat.is_open()) {
            seat.state = SeatState::Released;
        }
    })?;
    ctx.emit(Event::Failed { job, client: ctx.job(job)?.client, code: FailCode::Upgrade });
    end(ctx, job, JobPhase::Failed(FailCode::Upgrade))
}

/// Ends a queued job that cannot start.
pub(super) fn expire(ctx: &mut ExecutionContext, job: JobId) -> Result<(), InvariantBroken> {
    ctx.emit(Event::Expired { job, client: ctx.job(job)?.client });
    // Otherwise a client could displace others for free, with jobs that expire at once.
    charge_priority_fee(ctx, job)?;
    end(ctx, job, JobPhase::Expired)
}

/// Ends the last job of a full queue.
pub(super) fn displace(ctx: &mut ExecutionContext, job: JobId) -> Result<(), InvariantBroken> {
    // The priority fee is refunded too, because the job has lost the place that it bid for.
    ctx.emit(Event::Displaced { job, client: ctx.job(job)?.client });
    end(ctx, job, JobPhase::Displaced)
}

/// The last step of every job: refunds what is left.
pub(super) fn end(
    ctx: &mut ExecutionContext,
    job: JobId,
    phase: JobPhase,
) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    if !(InjectedFault::MissingRefund.is_active() && phase == JobPhase::Expired) {
        escrow::refund(ctx, job, head.client, head.amounts.held)?;
    }
    let mut head = ctx.job(job)?;
    head.phase = phase;
    // A settled job was decided when it became final. It keeps that height, or it would get a
    // second statement.
    head.decided = head.decided.or(Some(ctx.block.height));
    head.decided_ms.get_or_insert(ctx.block.time_ms);
    head.waits_for_capacity = false;
    head.due = next_visit(ctx.state.params(), &head);
    ctx.state.put_job(job, head);
    Ok(())
}

/// The height at which the ledger stops waiting for the overdue seats of an ended job, or else deletes its
/// record. A job that never started has paid for no more than its transaction, so its record goes early.
pub(super) fn next_visit(params: &Params, head: &JobHead) -> Height {
    let is_early =
        head.seats.is_empty() || head.seats.iter().any(|seat| seat.state == SeatState::Overdue);
    let blocks = if is_early { params.reveal_blocks } else { params.job_record_blocks };
    head.decided.unwrap_or(head.due).plus(blocks)
}
