//! Escrow: the maximum price of a job is locked at submission. By the end of the job all of it has
//! been paid to seats (the places of validators in the job), charged as protocol fee, refunded or
//! burned. `jobs::settlement` determines the payments.
//!
//! I3, I4 and I8 are invariants that `invariants.rs` lists.

use bincode::{Decode, Encode};
use protocol::codec::Canonical;
use protocol::digest::{Address, JobId};
use protocol::events::Event;
use protocol::units::Amount;

use crate::context::Context;
use crate::jobs::JobHead;
use crate::layout::SingletonKey;
use crate::money::{Compartment, InvariantBroken, Reason};
use crate::table::Record;

/// Money that belongs to no account, validator or job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Pools {
    pub version: u8,
    /// All money. Set by genesis; no money is ever minted.
    pub supply: Amount,
    /// Protocol fees, plus the remainder of 1 upal (the smallest unit) from halving odd transaction
    /// fees. Nothing is ever paid out of this pool.
    pub fee_pool: Amount,
    /// All money burned since genesis; never decreases (I8).
    pub burned: Amount,
}

impl Canonical for Pools {
    const BYTES_MAX: usize = 32;
}

impl Record for Pools {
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
    /// Paid to seats from escrow. Rewards that come from slashed stake are not included.
    pub paid: Amount,
    /// Moved to the fee pool of the protocol.
    pub fee: Amount,
    pub refunded: Amount,
    /// The base pay of seats that declined, if the job ends without a result, or the charge for
    /// cancelling a job in `Phase::Frozen`.
    pub burned: Amount,
    /// Compensation for the payer, taken from slashed stake. It is not part of `locked`.
    pub compensated: Amount,
}

/// Locks the price. The caller has checked the balance of the payer.
pub(crate) fn lock(
    ctx: &mut Context,
    job: JobId,
    payer: Address,
    amount: Amount,
) -> Result<(), InvariantBroken> {
    ctx.move_money(Compartment::Balance(payer), Compartment::Escrow(job), amount, Reason::Lock)?;
    ctx.update_job(job, |head| {
        head.amounts.locked = amount;
    })?;
    ctx.emit(Event::Locked { job, payer, amount });
    Ok(())
}

/// Pays a seat `amount`, or the remaining escrow if that is less. Returns the amount paid.
///
/// The payer need only lock enough for the job's committee. So the escrow can run out if the job is
/// escalated to more validators (see `jobs`); the seats that are paid last then get less or nothing
/// from it.
pub(crate) fn pay_seat(
    ctx: &mut Context,
    job: JobId,
    seat: u16,
    to: Address,
    amount: Amount,
) -> Result<Amount, InvariantBroken> {
    let amount = amount.min(ctx.held(Compartment::Escrow(job)));
    if amount == Amount::ZERO {
        return Ok(amount);
    }
    let (from, to_balance) = (Compartment::Escrow(job), Compartment::Balance(to));
    ctx.move_money(from, to_balance, amount, Reason::SeatPay)?;
    add_to_total(ctx, job, |head| &mut head.amounts.paid, amount)?;
    ctx.emit(Event::Released { job, to, amount, seat });
    Ok(amount)
}

/// Moves the protocol fee, 2 % of `paid` (the pay of the seats), to the fee pool and returns it.
pub(crate) fn charge_protocol_fee(
    ctx: &mut Context,
    job: JobId,
    paid: Amount,
) -> Result<Amount, InvariantBroken> {
    let fee = paid.share(2, 100).min(ctx.held(Compartment::Escrow(job)));
    ctx.move_money(Compartment::Escrow(job), Compartment::FeePool, fee, Reason::ProtocolFee)?;
    add_to_total(ctx, job, |head| &mut head.amounts.fee, fee)?;
    Ok(fee)
}

/// Burns `amount`, or the remaining escrow if that is less.
pub(crate) fn burn(
    ctx: &mut Context,
    job: JobId,
    amount: Amount,
    reason: Reason,
) -> Result<(), InvariantBroken> {
    let amount = amount.min(ctx.held(Compartment::Escrow(job)));
    if amount == Amount::ZERO {
        return Ok(());
    }
    ctx.move_money(Compartment::Escrow(job), Compartment::Burned, amount, reason)?;
    add_to_total(ctx, job, |head| &mut head.amounts.burned, amount)?;
    ctx.emit(Event::Burned { amount, job: Some(job), tx: None });
    Ok(())
}

/// Refunds the remaining escrow to the payer.
pub(crate) fn refund(ctx: &mut Context, job: JobId, payer: Address) -> Result<(), InvariantBroken> {
    let amount = ctx.held(Compartment::Escrow(job));
    if amount == Amount::ZERO {
        return Ok(());
    }
    let (from, to) = (Compartment::Escrow(job), Compartment::Balance(payer));
    ctx.move_money(from, to, amount, Reason::Refund)?;
    add_to_total(ctx, job, |head| &mut head.amounts.refunded, amount)?;
    ctx.emit(Event::Refunded { job, to: payer, amount });
    Ok(())
}

/// Adds to one of the totals in the job's [`EscrowAmounts`].
pub(crate) fn add_to_total(
    ctx: &mut Context,
    job: JobId,
    total: impl FnOnce(&mut JobHead) -> &mut Amount,
    amount: Amount,
) -> Result<(), InvariantBroken> {
    ctx.update_job(job, |head| {
        let total = total(head);
        *total = total.saturating_add(amount);
    })
}
