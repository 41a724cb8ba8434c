//! Bonding and unbonding of stake: the transactions `Bond` and `Unbond`, and the payout of
//! withdrawn stake at the end of a block. Withdrawn stake waits in an [`Unbonding`] row, where it
//! can still be slashed, until the unbonding period has passed in both blocks and time.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::limits::{SET_DELAY_BLOCKS, UNBONDING_ENTRIES_MAX};
use palisade_protocol::tx::{Bond, Unbond};
use palisade_protocol::units::{Amount, Height};

use super::ExitReason;
use super::activation::limit_active_stake;
use super::registration::operated_validator;
use crate::account::check_balance;
use crate::context::ExecutionContext;
use crate::deadline::Deadline;
use crate::error::TxError;
use crate::money::{Compartment, InvariantBroken, MoveReason};
use crate::state::State;
use crate::table::TableRow;

/// Stake that was withdrawn. It is paid to whoever operates the validator when it matures.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Unbonding {
    pub version: u8,
    pub amount: Amount,
    /// The height of the withdrawal.
    pub started: Height,
    /// The earliest payout.
    pub matures: Deadline,
}

impl Canonical for Unbonding {
    const BYTES_MAX: usize = 40;
}

impl TableRow for Unbonding {
    /// Validator, and a number that is higher for each later entry.
    type Key = (ValidatorId, u64);
    const MODULE: u8 = 2;
    const KIND: u8 = 1;
}

impl State {
    /// All that a slash can take from a validator: its bond and its unbonding stake.
    #[must_use]
    pub fn slashable_stake(&self, id: &ValidatorId) -> Amount {
        let bond = self.validators.get(id).map_or(Amount::ZERO, |row| row.bond);
        self.unbonding_of(id).map(|(_, entry)| entry.amount).fold(bond, Amount::saturating_add)
    }
}

/// Checks that a bond changes by at least the minimum amount. The minimum exists because every
/// change of voting power adds a row to the state.
fn check_bond_change(ctx: &ExecutionContext, amount: Amount) -> Result<(), TxError> {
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
    ctx: &mut ExecutionContext,
    operator: Address,
    &Bond { amount }: &Bond,
) -> Result<(), TxError> {
    let (validator, _) = operated_validator(ctx, &operator)?;
    check_bond_change(ctx, amount)?;
    check_balance(ctx, operator, amount)?;
    let from = Compartment::Balance(operator);
    ctx.move_money(from, Compartment::Bond(validator), amount, MoveReason::Bond)?;
    // An earlier heartbeat does not show that the node still runs.
    let height = ctx.block.height;
    ctx.update_validator(validator, |row| row.active_from = row.active_from.max(height))?;
    let bonded = ctx.validator(&validator)?.bond;
    ctx.emit(Event::Bonded { validator, amount, bonded });
    Ok(())
}

/// Withdraws stake. A validator whose whole bond is withdrawn has exited for ever, also if slashes have left
/// nothing of it. Any other withdrawal must leave the minimum bond.
pub(crate) fn unbond(
    ctx: &mut ExecutionContext,
    operator: Address,
    &Unbond { amount }: &Unbond,
) -> Result<(), TxError> {
    let (validator, row) = operated_validator(ctx, &operator)?;
    let left = row.bond.checked_sub(amount);
    let left = left.ok_or(TxError::NotBonded { bonded: row.bond, asked: amount })?;
    // This comes before the limits below, so that none of them can keep an operator from leaving.
    if left == Amount::ZERO {
        return Ok(exit(ctx, validator, ExitReason::Gone)?);
    }
    check_bond_change(ctx, amount)?;
    let needed = ctx.state.params().self_bond_min;
    if left < needed {
        return Err(TxError::BelowMinBond { bonded: left, needed });
    }
    let entries = ctx.state.unbonding_of(&validator).count();
    if entries >= UNBONDING_ENTRIES_MAX {
        return Err(TxError::TooManyUnbonding { entries });
    }
    Ok(start_unbonding(ctx, validator, amount)?)
}

/// Takes a validator out of all further sets, and starts to unbond its stake.
pub(super) fn exit(
    ctx: &mut ExecutionContext,
    id: ValidatorId,
    exit: ExitReason,
) -> Result<(), InvariantBroken> {
    ctx.update_validator(id, |row| {
        row.exit = Some(exit);
        // The power of a member does not follow from its bond, so unbonding alone would leave it.
        row.active_stake = Amount::ZERO;
    })?;
    start_unbonding(ctx, id, ctx.validator(&id)?.bond)
}

fn start_unbonding(
    ctx: &mut ExecutionContext,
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
    let matures = ctx.block.after(period, params.unbonding_ms);
    // The row starts empty, because only `move_money` may put money into it.
    let entry = Unbonding { version: 1, amount: Amount::ZERO, started: ctx.block.height, matures };
    ctx.state.unbonding.put((id, number), entry);
    let to = Compartment::Unbonding(id, number);
    ctx.move_money(Compartment::Bond(id), to, amount, MoveReason::Unbond)?;
    ctx.emit(Event::Unbonding { validator: id, amount, matures: matures.height });
    limit_active_stake(ctx, id)
}

/// Moves part of a validator's [slashable stake](State::slashable_stake) to `to`: from its bond, and then
/// from its unbonding entries, oldest first.
pub(super) fn take_stake(
    ctx: &mut ExecutionContext,
    id: ValidatorId,
    amount: Amount,
    to: &Compartment,
    reason: MoveReason,
) -> Result<(), InvariantBroken> {
    let of_bond = amount.min(ctx.validator(&id)?.bond);
    ctx.move_money(Compartment::Bond(id), to.clone(), of_bond, reason)?;
    let mut due = amount.saturating_sub(of_bond);
    let before = ctx.state.clone();
    for (&(_, number), entry) in before.unbonding_of(&id) {
        let part = due.min(entry.amount);
        ctx.move_money(Compartment::Unbonding(id, number), to.clone(), part, reason)?;
        // An empty entry would count against the validator's limit of entries until it matures.
        if part == entry.amount {
            ctx.state.unbonding.remove(&(id, number));
        }
        due = due.saturating_sub(part);
    }
    limit_active_stake(ctx, id)
}

/// Pays out matured stake. That of a validator with a held slash waits.
pub(crate) fn pay_matured(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    let before = ctx.state.clone();
    let block = ctx.block;
    // Withdrawn stake still votes at the height after its withdrawal, so it must stay slashable
    // until evidence of that height has expired, and the jobs that count it are decided.
    let is_free = |entry: &Unbonding| {
        block.has_reached(entry.matures)
            && before.evidence_expired(entry.started.next(), block.height, block.time_ms)
            && before.oldest_running().is_none_or(|at| at >= entry.started.plus(SET_DELAY_BLOCKS))
    };
    for (&(id, number), entry) in before.unbonding.iter() {
        if is_free(entry) && !before.has_held_slash(&id) {
            // Stake goes to the operator, and not to the payout address, which gets only earnings.
            let to = ctx.validator(&id)?.operator;
            let from = Compartment::Unbonding(id, number);
            ctx.move_money(from, Compartment::Balance(to), entry.amount, MoveReason::Matured)?;
            ctx.state.unbonding.remove(&(id, number));
            ctx.emit(Event::Unbonded { validator: id, to, amount: entry.amount });
        }
    }
    Ok(())
}
