//! Bonding and unbonding of stake: the transactions `Bond` and `Unbond`, and the payout of
//! withdrawn stake at the end of a block. Withdrawn stake waits in an [`Unbonding`] row, where it
//! can still be slashed, until the unbonding period has passed in both blocks and time.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, TxId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::limits::{SET_DELAY_BLOCKS, UNBONDING_ENTRIES_MAX};
use palisade_protocol::params::Access;
use palisade_protocol::tx::{Bond, DELEGATION_FEE, LimitDelegation, Unbond};
use palisade_protocol::units::{Amount, Height, Shares};

use super::activation::limit_active_stake;
use super::registration::{check_not_exited, operated_validator};
use super::rewards::pay_rewards;
use super::{Delegation, Exit};
use crate::account::check_balance;
use crate::context::Context;
use crate::deadline::Deadline;
use crate::error::TxError;
use crate::fees;
use crate::money::{Compartment, InvariantBroken, Reason};
use crate::table::Record;

/// Number of entries that a block pays out. Those of many delegators can mature at once when a hold ends.
const PAYOUTS_MAX: usize = 256;

/// Shares that were withdrawn. They are paid out at the value that they have when they mature.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Unbonding {
    pub version: u8,
    pub delegator: Address,
    pub shares: Shares,
    /// The height of the withdrawal.
    pub started: Height,
    /// The earliest payout.
    pub matures: Deadline,
}

impl Canonical for Unbonding {
    const BYTES_MAX: usize = 64;
}

impl Record for Unbonding {
    /// Validator, and a number that is higher for each later entry.
    type Key = (ValidatorId, u64);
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

/// Adds stake. It gets voting power with the next heartbeat of the validator's node
/// ([`super::activation`]).
pub(crate) fn bond(
    ctx: &mut Context,
    delegator: Address,
    &Bond { validator, amount }: &Bond,
    tx: TxId,
) -> Result<(), TxError> {
    let row = ctx.state.validators.get(&validator).ok_or(TxError::UnknownValidator)?;
    check_not_exited(row)?;
    check_bond_change(ctx, amount)?;
    if row.operator == delegator {
        let height = ctx.block.height;
        ctx.update_validator(validator, |row| row.active_from = row.active_from.max(height))?;
    } else if ctx.state.params().access == Access::Members {
        return Err(TxError::DelegationRefused);
    } else if let Some(limit) = row.delegation_limit {
        let accepted = limit.saturating_sub(row.bonded().saturating_sub(row.self_bond()));
        if amount > accepted {
            return Err(TxError::DelegationLimit { amount, accepted });
        }
    }
    if !ctx.state.delegations.contains(&(validator, delegator)) {
        fees::burn_storage_fee(ctx, delegator, DELEGATION_FEE, tx)?;
    }
    buy_shares(ctx, validator, delegator, amount)?;
    let bonded = ctx.validator(&validator)?.bonded();
    ctx.emit(Event::Bonded { validator, delegator, amount, bonded });
    Ok(())
}

/// Sets the limit with which an operator keeps others from raising its share of the power, or from
/// diluting the rewards of its pool.
pub(crate) fn limit_delegation(
    ctx: &mut Context,
    operator: Address,
    &LimitDelegation { limit }: &LimitDelegation,
) -> Result<(), TxError> {
    let (validator, _) = operated_validator(ctx, &operator)?;
    ctx.update_validator(validator, |row| row.delegation_limit = limit)?;
    ctx.emit(Event::DelegationLimited { validator, limit });
    Ok(())
}

pub(super) fn buy_shares(
    ctx: &mut Context,
    id: ValidatorId,
    delegator: Address,
    amount: Amount,
) -> Result<(), TxError> {
    let mut delegation = pay_rewards(ctx, id, delegator)?;
    check_balance(ctx, delegator, amount)?;
    // Only the shares of a tombstoned validator have another price, and it takes no stake.
    let shares = Shares(amount.0);
    ctx.move_money(Compartment::Balance(delegator), Compartment::Stake(id), amount, Reason::Bond)?;
    delegation.shares = delegation.shares.saturating_add(shares);
    Ok(store_delegation(ctx, id, delegator, delegation)?)
}

/// Withdraws stake, also from a validator that has exited. A validator whose operator withdraws all of its
/// own has exited for ever. With less than `self_bond_min` it only becomes inactive, which is refused where
/// only members validate.
pub(crate) fn unbond(
    ctx: &mut Context,
    delegator: Address,
    &Unbond { validator, shares }: &Unbond,
) -> Result<(), TxError> {
    let row = ctx.state.validators.get(&validator).ok_or(TxError::UnknownValidator)?;
    let Delegation { shares: bonded, unbonding, .. } = ctx.state.delegation(validator, delegator);
    if shares > bonded {
        return Err(TxError::NotBonded { bonded, asked: shares });
    }
    // The minimum does not apply to withdrawing all stake.
    if shares == Shares::ZERO || shares != bonded {
        check_bond_change(ctx, row.pool.value(shares))?;
    }
    let (params, left) = (ctx.state.params(), row.pool.value(bonded.saturating_sub(shares)));
    // A member could otherwise leave and enter the set at will, without ever losing its right to validate.
    if params.access == Access::Members && shares != bonded && left < params.self_bond_min {
        return Err(TxError::BelowMinBond { bonded: left, needed: params.self_bond_min });
    }
    if unbonding.len() >= UNBONDING_ENTRIES_MAX {
        return Err(TxError::TooManyUnbonding { entries: unbonding.len() });
    }
    if row.operator == delegator && shares == bonded {
        ctx.update_validator(validator, |row| row.exit = Some(Exit::Gone))?;
    }
    Ok(start_unbonding(ctx, validator, delegator, shares)?)
}

/// Starts the unbonding period of shares that the delegator has.
pub(super) fn start_unbonding(
    ctx: &mut Context,
    id: ValidatorId,
    delegator: Address,
    shares: Shares,
) -> Result<(), InvariantBroken> {
    if shares == Shares::ZERO {
        return Ok(());
    }
    let mut delegation = pay_rewards(ctx, id, delegator)?;
    let number = ctx.next_unbonding_number()?;
    let params = ctx.state.params();
    let period = if InjectedFault::EarlyMaturity.is_active() {
        params.unbonding_blocks.min(params.evidence_age_blocks)
    } else {
        params.unbonding_blocks
    };
    let (started, matures) = (ctx.block.height, ctx.block.after(period, params.unbonding_ms));
    ctx.state
        .unbonding
        .put((id, number), Unbonding { version: 1, delegator, shares, started, matures });
    delegation.shares = delegation.shares.saturating_sub(shares);
    delegation.unbonding.push(number);
    store_delegation(ctx, id, delegator, delegation)?;
    ctx.update_validator(id, |row| {
        row.pool.unbonding_shares = row.pool.unbonding_shares.saturating_add(shares)
    })?;
    let amount = ctx.validator(&id)?.pool.value(shares);
    ctx.emit(Event::Unbonding { validator: id, delegator, amount, matures: matures.height });
    limit_active_stake(ctx, id)
}

/// Cancels shares that a delegator has: the same fraction of its bonded shares and of each unbonding entry.
/// The caller takes their tokens out of the pool.
pub(super) fn cancel_shares(
    ctx: &mut Context,
    id: ValidatorId,
    delegator: Address,
    shares: Shares,
) -> Result<(), InvariantBroken> {
    let mut delegation = pay_rewards(ctx, id, delegator)?;
    let (mut due, mut left) = (shares, ctx.state.slashable_shares(id, &delegation));
    for number in std::mem::take(&mut delegation.unbonding) {
        let entry = ctx.state.unbonding.get(&(id, number)).cloned();
        let entry = entry.ok_or_else(|| InvariantBroken(format!("{id} lacks entry {number}")))?;
        let part = Shares(Amount(due.0).share(entry.shares.0, left.0).0);
        (due, left) = (due.saturating_sub(part), left.saturating_sub(entry.shares));
        if part == entry.shares {
            ctx.state.unbonding.remove(&(id, number));
        } else {
            let shares = entry.shares.saturating_sub(part);
            ctx.state.unbonding.put((id, number), Unbonding { shares, ..entry });
            delegation.unbonding.push(number);
        }
        ctx.update_validator(id, |row| {
            row.pool.unbonding_shares = row.pool.unbonding_shares.saturating_sub(part)
        })?;
    }
    delegation.shares = delegation.shares.saturating_sub(due);
    store_delegation(ctx, id, delegator, delegation)
}

/// Writes or deletes a delegation, and keeps the pool's counts of bonded shares and delegations in step.
pub(super) fn store_delegation(
    ctx: &mut Context,
    id: ValidatorId,
    delegator: Address,
    new: Delegation,
) -> Result<(), InvariantBroken> {
    let old = ctx.state.delegations.get(&(id, delegator)).map(|row| row.shares);
    let stays = new.shares > Shares::ZERO || !new.unbonding.is_empty();
    ctx.update_validator(id, |row| {
        let pool = &mut row.pool;
        pool.bonded_shares =
            pool.bonded_shares.saturating_sub(old.unwrap_or_default()).saturating_add(new.shares);
        pool.delegations =
            pool.delegations.saturating_sub(old.is_some().into()).saturating_add(stays.into());
        if row.operator == delegator {
            pool.own_shares = new.shares;
        }
    })?;
    if stays {
        ctx.state.delegations.put((id, delegator), new);
    } else {
        ctx.state.delegations.remove(&(id, delegator));
    }
    Ok(())
}

/// Pays out matured stake, that of each validator oldest first. Stake that can still be slashed waits.
/// A held slash for a wrong result concerns only the operator's entries, so the others pass them.
pub(crate) fn pay_matured(ctx: &mut Context) -> Result<(), InvariantBroken> {
    let (before, block) = (ctx.state.clone(), ctx.block);
    // Withdrawn stake still votes at the height after its withdrawal, so it must stay slashable
    // until evidence of that height has expired, and the jobs that count it are decided.
    let is_free = |entry: &Unbonding| {
        block.has_reached(entry.matures)
            && before.evidence_expired(entry.started.next(), block.height, block.time_ms)
            && before.oldest_running().is_none_or(|at| at >= entry.started.plus(SET_DELAY_BLOCKS))
    };
    let matured = before
        .validators
        .iter()
        .filter(|(id, row)| row.pool.unbonding_shares > Shares::ZERO && !before.is_pool_frozen(id))
        .flat_map(|(id, row)| {
            let liable = before.held_slashes_of(id).next().map(|_| row.operator);
            let free = before.unbonding_of(id).take_while(|(_, entry)| is_free(entry));
            free.filter(move |(_, entry)| Some(entry.delegator) != liable)
        });
    for (&(id, number), &Unbonding { delegator, shares, .. }) in matured.take(PAYOUTS_MAX) {
        let amount = ctx.validator(&id)?.pool.value(shares);
        ctx.move_money(
            Compartment::Stake(id),
            Compartment::Balance(delegator),
            amount,
            Reason::Matured,
        )?;
        ctx.update_validator(id, |row| {
            row.pool.unbonding_shares = row.pool.unbonding_shares.saturating_sub(shares)
        })?;
        ctx.state.unbonding.remove(&(id, number));
        let mut delegation = ctx.state.delegation(id, delegator);
        delegation.unbonding.retain(|own| *own != number);
        store_delegation(ctx, id, delegator, delegation)?;
        ctx.emit(Event::Unbonded { validator: id, delegator, amount });
    }
    Ok(())
}
