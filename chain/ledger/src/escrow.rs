//! Escrow: the maximum price of a job is locked at submission. By the end of the job all of it has
//! been paid to seats, charged as fees, refunded or
//! burned. `jobs::settlement` determines the payments.
//!
//! I3, I4 and I8 are invariants that `invariants.rs` lists.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, JobId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::units::Amount;

use crate::context::ExecutionContext;
use crate::jobs::JobHead;
use crate::layout::SingletonKey;
use crate::money::{Compartment, InvariantBroken, MoveReason};
use crate::table::TableRow;

/// Money that belongs to no account, validator, job or deposit.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Pools {
    pub version: u8,
    /// All money. Set by genesis; no money is ever minted.
    pub supply: Amount,
    /// Pays the builders of blocks. The genesis funds it, and it receives the fees of jobs and models.
    pub reward_pool: Amount,
    /// What proposals can grant to members. Nothing is paid into it after the genesis.
    pub treasury: Amount,
    /// All money burned since genesis; never decreases (I8).
    pub burned: Amount,
}

impl Canonical for Pools {
    const BYTES_MAX: usize = 40;
}

impl TableRow for Pools {
    type Key = SingletonKey;
    const MODULE: u8 = 3;
    const KIND: u8 = 0;
}

/// Balances of one job: `locked = held + paid + fee + refunded + burned` at all times (I4).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct EscrowAmounts {
    /// The maximum price, locked at submission.
    pub locked: Amount,
    /// Not paid out yet; zero once the job has ended (I3).
    pub held: Amount,
    /// Paid to seats from escrow.
    pub paid: Amount,
    /// Moved to the reward pool: protocol fee, reservation fee and priority fee.
    pub fee: Amount,
    pub refunded: Amount,
    /// The penalty of a job that failed through its own fault.
    pub burned: Amount,
}

/// Records a payment in a job's row. No index depends on amounts, so the row is changed in place.
fn record(
    ctx: &mut ExecutionContext,
    job: JobId,
    change: impl FnOnce(&mut JobHead),
) -> Result<(), InvariantBroken> {
    let head = ctx.state.jobs.get_mut(&job);
    head.map(change).ok_or_else(|| InvariantBroken(format!("job {job} is missing")))
}

/// Locks the price. The caller has checked the balance of the payer.
pub(crate) fn lock(
    ctx: &mut ExecutionContext,
    job: JobId,
    payer: Address,
    amount: Amount,
) -> Result<(), InvariantBroken> {
    ctx.move_money(
        Compartment::Balance(payer),
        Compartment::Escrow(job),
        amount,
        MoveReason::Lock,
    )?;
    record(ctx, job, |head| {
        head.amounts.locked = amount;
    })?;
    ctx.emit(Event::Locked { job, payer, amount });
    Ok(())
}

/// Pays the holder of a seat.
pub(crate) fn pay_seat(
    ctx: &mut ExecutionContext,
    job: JobId,
    validator: ValidatorId,
    amount: Amount,
) -> Result<(), InvariantBroken> {
    if amount == Amount::ZERO {
        return Ok(());
    }
    // The address is read at the payment, so a replaced one gets nothing for earlier seats.
    let to = ctx.payout_of(&validator)?;
    ctx.move_money(
        Compartment::Escrow(job),
        Compartment::Balance(to),
        amount,
        MoveReason::SeatPay,
    )?;
    ctx.update_validator(validator, |row| {
        row.earnings.seats = row.earnings.seats.saturating_add(amount)
    })?;
    ctx.emit(Event::Released { job, to, amount, validator });
    record(ctx, job, |head| {
        head.amounts.paid = head.amounts.paid.saturating_add(amount);
        for seat in head.seats.iter_mut().filter(|seat| seat.validator == validator) {
            seat.paid = amount;
        }
    })
}

pub(crate) fn charge_fee(
    ctx: &mut ExecutionContext,
    job: JobId,
    fee: Amount,
    reason: MoveReason,
) -> Result<(), InvariantBroken> {
    if fee == Amount::ZERO {
        return Ok(());
    }
    ctx.move_money(Compartment::Escrow(job), Compartment::RewardPool, fee, reason)?;
    record(ctx, job, |head| head.amounts.fee = head.amounts.fee.saturating_add(fee))
}

pub(crate) fn burn(
    ctx: &mut ExecutionContext,
    job: JobId,
    amount: Amount,
) -> Result<(), InvariantBroken> {
    ctx.move_money(Compartment::Escrow(job), Compartment::Burned, amount, MoveReason::WastedWork)?;
    ctx.emit(Event::Burned { amount, job: Some(job), tx: None });
    record(ctx, job, |head| head.amounts.burned = amount)
}

pub(crate) fn refund(
    ctx: &mut ExecutionContext,
    job: JobId,
    payer: Address,
    amount: Amount,
) -> Result<(), InvariantBroken> {
    if amount == Amount::ZERO {
        return Ok(());
    }
    ctx.move_money(
        Compartment::Escrow(job),
        Compartment::Balance(payer),
        amount,
        MoveReason::Refund,
    )?;
    ctx.emit(Event::Refunded { job, to: payer, amount });
    record(ctx, job, |head| head.amounts.refunded = head.amounts.refunded.saturating_add(amount))
}
