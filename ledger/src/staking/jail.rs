//! Jail: exclusion of validators from consensus and committees.
//!
//! |cause|term|
//! |---|---|
//! |3 of the last 20 seats missed|`jail_absence_blocks`|
//! |wrong result of a committee seat|`jail_wrong_blocks`, doubled for the second within `jail_doubling_blocks`; the third removes the validator|
//! |double signing|tombstoned: removed for ever ([`crate::evidence`])|
//!
//! A seat is a validator's place in a job ([`crate::jobs`]). After its term, a validator stays
//! jailed until the operator sends an Unjail transaction.

use bincode::{Decode, Encode};
use protocol::digest::{Address, EvidenceId, ValidatorId};
use protocol::events::{Event, JailCause};
use protocol::fault_injection::InjectedFault;
use protocol::limits::{ABSENCE_REFERENCE_BLOCKS, MISS_WINDOW_SEATS, MISSES_TO_JAIL};
use protocol::tx::Heartbeat;
use protocol::units::{Amount, Height};

use super::activation::check_heartbeat;
use super::bonding::start_unbonding;
use super::registration::operated_validator;
use crate::context::Context;
use crate::error::TxError;
use crate::money::{Compartment, InvariantBroken};

/// Exclusion from consensus and committees until the operator sends an Unjail transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Jail {
    /// Unjail is possible from this height.
    pub until: Height,
    pub cause: JailCause,
}

/// Why a validator is excluded for ever.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Exit {
    /// It withdrew all stake, or was removed after its third wrong result.
    Gone,
    /// It equivocated, as this evidence proves.
    Tombstoned(EvidenceId),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Attendance {
    Served,
    /// A commit or reveal window closed without a transaction from the seat.
    Missed,
}

/// Records the attendance for one seat, and jails the holder if it has missed too many. Seats are not
/// counted while the holder is jailed.
pub(crate) fn record_attendance(
    ctx: &mut Context,
    id: ValidatorId,
    attendance: Attendance,
) -> Result<(), InvariantBroken> {
    let window_mask =
        1_u32.checked_shl(MISS_WINDOW_SEATS).map_or(u32::MAX, |bit| bit.saturating_sub(1));
    let mut missed_too_many = false;
    ctx.update_validator(id, |row| {
        if row.jail.is_some() || row.exit.is_some() {
            return;
        }
        row.misses = row.misses.wrapping_shl(1) & window_mask;
        if attendance == Attendance::Missed {
            row.misses |= 1;
            missed_too_many = row.misses.count_ones() >= MISSES_TO_JAIL;
        }
    })?;
    if missed_too_many && !InjectedFault::UnpunishedAbsence.is_active() {
        jail_for_absence(ctx, id)?;
    }
    Ok(())
}

/// Jails an absent validator, unless the remaining active validators would hold less than two
/// thirds of [`reference_stake`]. Without this limit, a minority could gain all voting power by
/// making honest validators miss seats (ADR 29). The attendance record is cleared in both cases.
fn jail_for_absence(ctx: &mut Context, id: ValidatorId) -> Result<(), InvariantBroken> {
    ctx.update_validator(id, |row| row.misses = 0)?;
    let height = ctx.block.height;
    let others = ctx.state.active_validators().into_iter();
    let remaining = others
        .filter(|(other, _)| *other != id)
        .fold(Amount::ZERO, |sum, (_, stake)| sum.saturating_add(stake));
    let thrice_remaining = u128::from(remaining.0).saturating_mul(3);
    if thrice_remaining < u128::from(reference_stake(ctx, height).0).saturating_mul(2) {
        return Ok(());
    }
    let until = height.plus(ctx.state.params().jail_absence_blocks);
    put_in_jail(ctx, id, JailCause::Absence, until)
}

/// The larger of `State::bonded_stake` now and [`ABSENCE_REFERENCE_BLOCKS`] ago, so that stake that
/// leaves does not lower the limit at once. If the chain is not that old, its oldest block is used.
fn reference_stake(ctx: &Context, height: Height) -> Amount {
    let past_height = height.minus(ABSENCE_REFERENCE_BLOCKS);
    let past_block =
        ctx.state.blocks.get(&past_height).or_else(|| ctx.state.blocks.first().map(|(_, b)| b));
    let past_stake = past_block.map_or(Amount::ZERO, |block| block.bonded_stake);
    past_stake.max(ctx.state.bonded_stake())
}

/// Number of wrong results within `jail_doubling_blocks` for which a validator is removed.
const WRONG_RESULTS_TO_EXPEL: usize = 3;

/// Jails the holder of a committee seat whose result was wrong: the committee disagreed, and
/// another result won the vote that followed (`jobs::escalation`).
pub(crate) fn jail_for_wrong_result(
    ctx: &mut Context,
    id: ValidatorId,
) -> Result<(), InvariantBroken> {
    let height = ctx.block.height;
    let params = ctx.state.params();
    let oldest = height.minus(params.jail_doubling_blocks);
    let term = params.jail_wrong_blocks;
    let mut count: usize = 0;
    ctx.update_validator(id, |row| {
        row.wrong_results.retain(|at| *at >= oldest);
        row.wrong_results.push(height);
        // A removed validator can still have wrong results in open jobs. The list is capped because
        // the row has a maximum length.
        if row.wrong_results.len() > WRONG_RESULTS_TO_EXPEL {
            row.wrong_results.remove(0);
        }
        count = row.wrong_results.len();
    })?;
    let doublings = if InjectedFault::ConstantJailTerm.is_active() {
        0
    } else {
        u32::try_from(count.saturating_sub(1)).unwrap_or(u32::MAX)
    };
    let factor = 1_u64.checked_shl(doublings).unwrap_or(u64::MAX);
    put_in_jail(ctx, id, JailCause::WrongResult, height.plus(term.saturating_mul(factor)))?;
    let has_exited = ctx.state.validators.get(&id).is_none_or(|row| row.exit.is_some());
    if count >= WRONG_RESULTS_TO_EXPEL && !has_exited {
        expel(ctx, id, Exit::Gone)?;
    }
    Ok(())
}

/// Jails a validator. If it is jailed already, the later end and the new cause apply.
fn put_in_jail(
    ctx: &mut Context,
    id: ValidatorId,
    cause: JailCause,
    until: Height,
) -> Result<(), InvariantBroken> {
    let mut longest = until;
    ctx.update_validator(id, |row| {
        longest = row.jail.map_or(until, |jail| jail.until.max(until));
        row.jail = Some(Jail { until: longest, cause });
    })?;
    ctx.emit(Event::Jailed { validator: id, cause, until: longest });
    Ok(())
}

/// Excludes a validator for ever and starts to unbond the rest of its stake.
pub(crate) fn expel(ctx: &mut Context, id: ValidatorId, exit: Exit) -> Result<(), InvariantBroken> {
    ctx.update_validator(id, |row| {
        row.exit = Some(exit);
        // `seat_locked` is a part of the bonded stake, all of which starts to unbond below. The
        // stake remains slashable while it unbonds.
        row.seat_locked = Amount::ZERO;
    })?;
    let rest = ctx.held(Compartment::Bonded(id));
    start_unbonding(ctx, id, rest)
}

/// Releases a validator from jail after its term, and activates all bonded stake.
pub(crate) fn unjail(
    ctx: &mut Context,
    operator: Address,
    heartbeat: &Heartbeat,
) -> Result<(), TxError> {
    let (validator, row) = operated_validator(ctx, &operator)?;
    let jail = row.jail.ok_or(TxError::NotJailed)?;
    if ctx.block.height < jail.until {
        return Err(TxError::Jailed { until: jail.until });
    }
    check_heartbeat(ctx, validator, &row, heartbeat)?;
    ctx.update_validator(validator, |row| {
        row.jail = None;
        row.misses = 0;
        row.active_stake = row.bonded;
    })?;
    ctx.emit(Event::Unjailed { validator });
    Ok(())
}
