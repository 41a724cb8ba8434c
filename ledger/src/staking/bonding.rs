//! Bonding and unbonding of stake: the transactions `Bond` and `Unbond`, and the payout of
//! withdrawn stake at the end of a block. Withdrawn stake waits in an [`Unbonding`] row, where it
//! can still be slashed, until the unbonding period has passed in both blocks and time.

use bincode::{Decode, Encode};
use protocol::codec::Canonical;
use protocol::digest::{Address, ValidatorId};
use protocol::events::Event;
use protocol::fault_injection::InjectedFault;
use protocol::limits::{SET_DELAY_BLOCKS, UNBONDING_ENTRIES_MAX};
use protocol::tx::{Bond, Unbond};
use protocol::units::{Amount, Height, TimeMs};

use super::Exit;
use super::registration::operated_validator;
use crate::account::check_balance;
use crate::context::Context;
use crate::error::TxError;
use crate::layout::UnbondingKey;
use crate::money::{Compartment, InvariantBroken, Reason};
use crate::table::Record;

/// Stake that was withdrawn and is paid out to the operator once it has matured.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Unbonding {
    pub version: u8,
    /// The amount that remains after slashes.
    pub amount: Amount,
    /// The amount before slashes.
    pub started_with: Amount,
    /// The lowest height at which it is paid out.
    pub matures: Height,
    /// The earliest block time at which it is paid out.
    pub matures_ms: TimeMs,
}

impl Canonical for Unbonding {
    const BYTES_MAX: usize = 64;
}

impl Record for Unbonding {
    type Key = UnbondingKey;
    const MODULE: u8 = 2;
    const KIND: u8 = 1;
}

/// Checks that a bond changes by at least the minimum amount. The minimum exists because every
/// change of voting power adds a row to the state.
fn check_bond_change(ctx: &Context, amount: Amount) -> Result<(), TxError> {
    let min = ctx.state.params().bond_change_min();
    if amount == Amount::ZERO {
        return Err(TxError::ZeroAmount);
    }
    if amount < min {
        return Err(TxError::BondChangeTooSmall { amount, min });
    }
    Ok(())
}

/// Adds stake. It gets voting power only after the validator's node has shown that it is running,
/// by signing this block or a later one in an `Activate` or `Unjail` ([`super::activation`]).
pub(crate) fn bond(ctx: &mut Context, operator: Address, body: &Bond) -> Result<(), TxError> {
    let (validator, row) = operated_validator(ctx, &operator)?;
    check_bond_change(ctx, body.amount)?;
    check_balance(ctx, operator, body.amount)?;
    let bonded = row.bonded.checked_add(body.amount).ok_or(TxError::Overflow)?;
    let (from, to) = (Compartment::Balance(operator), Compartment::Bonded(validator));
    ctx.move_money(from, to, body.amount, Reason::Bond)?;
    let height = ctx.block.height;
    ctx.update_validator(validator, |row| {
        row.active_from = row.active_from.max(height);
    })?;
    ctx.emit(Event::Bonded { validator, amount: body.amount, bonded });
    Ok(())
}

/// Withdraws stake. A validator that withdraws all of it has exited for ever. One that keeps less
/// than `self_bond_min` only becomes inactive, and may bond again.
pub(crate) fn unbond(ctx: &mut Context, operator: Address, body: &Unbond) -> Result<(), TxError> {
    let (id, row) = operated_validator(ctx, &operator)?;
    // The minimum does not apply to withdrawing all stake.
    if body.amount == Amount::ZERO || body.amount != row.bonded {
        check_bond_change(ctx, body.amount)?;
    }
    let remaining = row
        .bonded
        .checked_sub(body.amount)
        .ok_or(TxError::NotBonded { bonded: row.bonded, asked: body.amount })?;
    if row.unbonding_entries >= UNBONDING_ENTRIES_MAX {
        return Err(TxError::TooManyUnbonding { entries: row.unbonding_entries });
    }
    start_unbonding(ctx, id, body.amount)?;
    if remaining == Amount::ZERO {
        ctx.update_validator(id, |row| row.exit = Some(Exit::Gone))?;
    }
    Ok(())
}

/// Starts the unbonding period of this much stake, during which it stays slashable.
pub(crate) fn start_unbonding(
    ctx: &mut Context,
    id: ValidatorId,
    amount: Amount,
) -> Result<(), InvariantBroken> {
    if amount == Amount::ZERO {
        return Ok(());
    }
    let number = ctx.next_unbonding_number()?;
    let params = ctx.state.params();
    let period = if InjectedFault::EarlyMaturity.is_active() {
        params.unbonding_blocks.min(params.evidence_age_blocks)
    } else {
        params.unbonding_blocks
    };
    let matures = ctx.block.height.plus(period);
    let matures_ms = ctx.block.time_ms.saturating_add(params.unbonding_ms);
    // The row starts empty, and `move_money` below moves the stake into it.
    let row =
        Unbonding { version: 1, amount: Amount::ZERO, started_with: amount, matures, matures_ms };
    ctx.state.add_unbonding((id, number), row);
    ctx.update_validator(id, |row| {
        row.unbonding_entries = row.unbonding_entries.saturating_add(1);
    })?;
    let (from, to) = (Compartment::Bonded(id), Compartment::Unbonding(id, number));
    ctx.move_money(from, to, amount, Reason::Unbond)?;
    ctx.emit(Event::Unbonding { validator: id, amount, matures });
    Ok(())
}

/// Pays out matured stake, oldest first, at most `limit` entries. Stake that can still be slashed waits.
pub(crate) fn pay_matured(ctx: &mut Context, limit: usize) -> Result<(), InvariantBroken> {
    let before = ctx.state.clone();
    let free =
        before.unbonding_by_age().filter(|(id, _)| before.held_slashes_of(id).next().is_none());
    for (id, number) in free.take(limit) {
        let Some(row) = ctx.state.unbonding.get(&(id, number)).cloned() else {
            return Err(InvariantBroken(format!("unbonding {number} of {id} is missing")));
        };
        // Withdrawn stake still votes at the height after its withdrawal, so it must stay slashable
        // until evidence of that height has expired, and the jobs that count it are decided.
        let unbonded_at = row.matures.minus(ctx.state.params().unbonding_blocks);
        let (now, time) = (ctx.block.height, ctx.block.time_ms);
        let is_slashable = !before.evidence_expired(unbonded_at.next(), now, time)
            || before.oldest_running().is_some_and(|at| at < unbonded_at.plus(SET_DELAY_BLOCKS));
        if now < row.matures || time < row.matures_ms || is_slashable {
            return Ok(());
        }
        let operator = ctx.operator_of(&id)?;
        let (from, to) = (Compartment::Unbonding(id, number), Compartment::Balance(operator));
        ctx.move_money(from, to, row.amount, Reason::Matured)?;
        ctx.state.remove_unbonding((id, number));
        ctx.update_validator(id, |row| {
            row.unbonding_entries = row.unbonding_entries.saturating_sub(1);
        })?;
        ctx.emit(Event::Unbonded { validator: id, amount: row.amount });
    }
    Ok(())
}
