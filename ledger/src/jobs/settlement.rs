//! Payment of the seats of an ended job. Committee seats belong to the validators drawn for the
//! job. Whole-set seats belong to the escalation voters, which decide if the committee's results
//! differ ([`super::escalation`]).
//!
//! |end of the job|committee seats|whole-set seats|
//! |---|---|---|
//! |settled: all results agree|[`seat_reward`] each, from escrow|none|
//! |resolved: the whole set decided|correct seats, as above|correct seats, from the slashes and then from escrow|
//! |failed: a quorum declined, or could not fetch model or input|none|none|
//! |any other|the parameter `seat_base`, if they revealed (in an expired job: committed)|the same|
//!
//! The protocol fee is 2 % of the pay that settled and resolved jobs take from escrow. Other jobs
//! burn `seat_base` for each seat that declined. The rest of the price is refunded
//! ([`crate::escrow`]). Slash amounts are in `crate::staking::slashing`.

use protocol::digest::{Address, JobId, ValidatorId};
use protocol::events::{Event, Level, Offence};
use protocol::units::{Amount, Fuel};

use super::{JobAnswer, JobHead, Phase, finish};
use crate::context::Context;
use crate::escrow;
use crate::execution::{Seat, SeatState};
use crate::money::{Compartment, InvariantBroken, Reason};
use crate::staking::slashing::{self, SlashedStake};
use crate::staking::{jail_for_wrong_result, slash};

/// Seats of one level, with their numbers.
pub(super) type Seats = Vec<(u16, Seat)>;

/// The reward of one seat for a run with this much fuel. Fuel above the client's limit is not paid.
fn seat_reward(ctx: &Context, job: JobId, fuel: Fuel) -> Result<Amount, InvariantBroken> {
    let limit = ctx.request(job)?.spec.fuel_limit;
    Ok(ctx.state.params().seat_reward(fuel.min(limit)))
}

/// Ends a job with the result on which all revealed seats agree.
pub(super) fn settle(
    ctx: &mut Context,
    job: JobId,
    seats: &Seats,
    answer: JobAnswer,
) -> Result<(), InvariantBroken> {
    let reward = seat_reward(ctx, job, answer.fuel)?;
    pay_correct_seats(ctx, job, seats, answer, reward)?;
    let JobAnswer { outcome, result_root, fuel } = answer;
    ctx.emit(Event::Settled { job, outcome, result_root, fuel });
    finish::end_job(ctx, job, Phase::Settled, Some(answer))
}

/// Pays the seats that gave this answer, and the protocol's fee, from escrow; returns the sum of both.
fn pay_correct_seats(
    ctx: &mut Context,
    job: JobId,
    seats: &Seats,
    answer: JobAnswer,
    reward: Amount,
) -> Result<Amount, InvariantBroken> {
    let mut paid = Amount::ZERO;
    for (number, seat) in correct_seats(seats, answer) {
        let operator = ctx.operator_of(&seat.validator)?;
        let part = escrow::pay_seat(ctx, job, *number, operator, reward)?;
        paid = paid.saturating_add(part);
    }
    let fee = escrow::charge_protocol_fee(ctx, job, paid)?;
    Ok(paid.saturating_add(fee))
}

fn correct_seats(seats: &Seats, answer: JobAnswer) -> impl Iterator<Item = &(u16, Seat)> {
    seats.iter().filter(move |(_, seat)| seat.answer() == Some(answer))
}

/// Seats that revealed another answer.
pub(super) fn wrong_seats(seats: &Seats, answer: JobAnswer) -> impl Iterator<Item = &Seat> {
    seats
        .iter()
        .map(|(_, seat)| seat)
        .filter(move |seat| seat.answer().is_some_and(|other| other != answer))
}

/// The slash of one seat, while it is being distributed.
struct Penalty {
    validator: ValidatorId,
    offence: Offence,
    slashed: Amount,
    /// The part of `slashed` that has not been paid out yet.
    left: SlashedStake,
    /// Reserved for the client. Escalation voters are paid from the rest.
    compensation_max: Amount,
}

/// Ends a job with the result of the whole set: slashes wrong seats, jails those of the committee, pays
/// correct ones, and compensates the client for the cost of the job as far as the slashes allow. The rest of
/// the slashes is burned.
pub(super) fn resolve(
    ctx: &mut Context,
    job: JobId,
    head: &JobHead,
    (committee, whole_set): (&Seats, &Seats),
    answer: JobAnswer,
) -> Result<(), InvariantBroken> {
    let reward = seat_reward(ctx, job, answer.fuel)?;
    let mut penalties = slash_wrong_seats(ctx, committee, whole_set, answer)?;
    let mut cost = pay_correct_seats(ctx, job, committee, answer, reward)?;
    let mut from_escrow = Amount::ZERO;
    for (number, seat) in correct_seats(whole_set, answer) {
        let operator = ctx.operator_of(&seat.validator)?;
        let paid = pay_from_penalties(ctx, &mut penalties, operator, reward)?;
        let rest = reward.saturating_sub(paid);
        let part = escrow::pay_seat(ctx, job, *number, operator, rest)?;
        from_escrow = from_escrow.saturating_add(part);
    }
    let fee = escrow::charge_protocol_fee(ctx, job, from_escrow)?;
    cost = cost.saturating_add(from_escrow).saturating_add(fee);
    for penalty in penalties {
        cost = compensate_client(ctx, job, head.payer, penalty, cost)?;
    }
    for seat in wrong_seats(committee, answer) {
        jail_for_wrong_result(ctx, seat.validator)?;
    }
    let JobAnswer { outcome, result_root, fuel } = answer;
    ctx.emit(Event::Resolved { job, outcome, result_root, fuel });
    finish::end_job(ctx, job, Phase::Resolved, Some(answer))
}

fn slash_wrong_seats(
    ctx: &mut Context,
    committee: &Seats,
    whole_set: &Seats,
    answer: JobAnswer,
) -> Result<Vec<Penalty>, InvariantBroken> {
    let mut penalties = Vec::new();
    for seat in wrong_seats(committee, answer).chain(wrong_seats(whole_set, answer)) {
        let left = slash(ctx, seat.validator, slashing::for_wrong_result(seat))?;
        let slashed = left.total();
        penalties.push(Penalty {
            validator: seat.validator,
            offence: match seat.level {
                Level::Committee => Offence::WrongResult,
                Level::WholeSet => Offence::WrongEscalationVote,
            },
            slashed,
            left,
            compensation_max: slashing::client_compensation_max(slashed),
        });
    }
    Ok(penalties)
}

/// Pays an escalation voter from the part of the slashes that is not reserved for the client; returns
/// the amount paid.
fn pay_from_penalties(
    ctx: &mut Context,
    penalties: &mut [Penalty],
    operator: Address,
    amount: Amount,
) -> Result<Amount, InvariantBroken> {
    let mut paid = Amount::ZERO;
    for penalty in penalties {
        let available = penalty.left.total().saturating_sub(penalty.compensation_max);
        let part = available.min(amount.saturating_sub(paid));
        let to = Compartment::Balance(operator);
        let part = penalty.left.pay(ctx, to, part, Reason::SlashEscalationVoter)?;
        paid = paid.saturating_add(part);
    }
    Ok(paid)
}

/// Compensates `payer` (the client or its sponsor) from one slash, and burns the rest of the slash.
/// Returns the part of `cost` that is still not compensated.
fn compensate_client(
    ctx: &mut Context,
    job: JobId,
    payer: Address,
    mut penalty: Penalty,
    cost: Amount,
) -> Result<Amount, InvariantBroken> {
    let due = penalty.compensation_max.min(cost);
    let client = Compartment::Balance(payer);
    let paid = penalty.left.pay(ctx, client, due, Reason::SlashClient)?;
    escrow::add_to_total(ctx, job, |head| &mut head.amounts.compensated, paid)?;
    let burned = penalty.left.burn(ctx)?;
    ctx.emit(Event::Slashed {
        validator: penalty.validator,
        offence: penalty.offence,
        amount: penalty.slashed,
        burned,
        job: Some(job),
        evidence: None,
    });
    Ok(cost.saturating_sub(paid))
}

/// Pays `seat_base` to each seat that satisfies `is_paid`, and burns `seat_base` for each seat that
/// declined. A job that no host can run thus costs its client money, but declining earns nothing.
pub(super) fn pay_base(
    ctx: &mut Context,
    job: JobId,
    is_paid: fn(&SeatState) -> bool,
) -> Result<(), InvariantBroken> {
    let head = ctx.job(job)?;
    let base = ctx.state.params().seat_base;
    let mut to_burn = Amount::ZERO;
    for level in [Level::Committee, Level::WholeSet] {
        for (number, seat) in ctx.state.seats_of(job, &head, level) {
            if is_paid(&seat.state) {
                let operator = ctx.operator_of(&seat.validator)?;
                escrow::pay_seat(ctx, job, number, operator, base)?;
            } else if matches!(seat.state, SeatState::Declined(_) | SeatState::Unavailable) {
                to_burn = to_burn.saturating_add(base);
            }
        }
    }
    escrow::burn(ctx, job, to_burn, Reason::DeclinedPay)
}
