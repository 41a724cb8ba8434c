//! Jail: exclusion of validators from consensus and jobs.
//!
//! |cause|term|
//! |---|---|
//! |slash for a wrong result|`jail_wrong_blocks`|
//! |downtime ([`super::downtime`])|`jail_absence_blocks`|
//! |double signing|tombstoned: removed for ever ([`crate::evidence`])|
//!
//! After its term, a validator stays jailed until the operator sends an Unjail transaction. After downtime,
//! a heartbeat of its node suffices.

use bincode::{Decode, Encode};
use palisade_protocol::digest::{Address, EvidenceId, ValidatorId};
use palisade_protocol::events::{Event, JailReason};
use palisade_protocol::tx::Heartbeat;
use palisade_protocol::units::{Amount, Height};

use super::Turns;
use super::activation::check_heartbeat;
use super::bonding::start_unbonding;
use super::registration::operated_validator;
use crate::context::Context;
use crate::deadline::Deadline;
use crate::error::TxError;
use crate::jobs::drop_open_seats;
use crate::money::InvariantBroken;

/// Exclusion from consensus and jobs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Jail {
    pub reason: JailReason,
    /// Release is possible from this height.
    pub until: Height,
    /// One unbonding period after the jailing. From then on, the stake no longer counts against
    /// the tenth that can be jailed for downtime.
    pub abandoned: Deadline,
}

/// Why a validator is excluded for ever.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Exit {
    /// Its operator withdrew all its stake.
    Gone,
    /// It equivocated, as this evidence proves.
    Tombstoned(EvidenceId),
    /// Its member was expelled, got another account, or lost the right to validate.
    Removed,
}

/// Jails a validator. If it is jailed already, the later end applies.
pub(super) fn put_in_jail(
    ctx: &mut Context,
    id: ValidatorId,
    reason: JailReason,
    until: Height,
) -> Result<(), InvariantBroken> {
    let params = ctx.state.params();
    let abandoned = ctx.block.after(params.unbonding_blocks, params.unbonding_ms);
    let mut longest = until;
    ctx.update_validator(id, |row| {
        longest = row.jail.map_or(until, |jail| jail.until.max(until));
        row.jail = Some(Jail { reason, until: longest, abandoned });
        row.turns = Turns::default();
    })?;
    ctx.emit(Event::Jailed { validator: id, reason, until: longest });
    Ok(())
}

/// Excludes a validator for ever and starts to unbond its operator's stake. Delegators unbond theirs.
pub(crate) fn tombstone(
    ctx: &mut Context,
    id: ValidatorId,
    evidence: EvidenceId,
) -> Result<(), InvariantBroken> {
    exclude(ctx, id, Exit::Tombstoned(evidence))
}

/// Takes a member's validator out of the set and out of its running jobs, and starts to unbond its operator's
/// stake, which can still be slashed. One that has already exited only loses its open seats.
pub(crate) fn remove_validator(ctx: &mut Context, id: ValidatorId) -> Result<(), InvariantBroken> {
    if ctx.validator(&id)?.exit.is_none() {
        ctx.emit(Event::Removed { validator: id });
        exclude(ctx, id, Exit::Removed)?;
    }
    drop_open_seats(ctx, id)
}

fn exclude(ctx: &mut Context, id: ValidatorId, exit: Exit) -> Result<(), InvariantBroken> {
    ctx.update_validator(id, |row| row.exit = Some(exit))?;
    let row = ctx.validator(&id)?;
    start_unbonding(ctx, id, row.operator, row.pool.own_shares)
}

/// Releases a validator from jail after its term. A recent heartbeat activates all bonded stake. After
/// an old one, as in a transaction that was signed offline, the node has to activate it.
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
    let active_stake = match check_heartbeat(ctx, validator, &row, heartbeat) {
        Ok(()) => row.eligible_stake(ctx.state.params()),
        Err(TxError::StaleHeartbeat { .. }) => Amount::ZERO,
        Err(error) => return Err(error),
    };
    ctx.update_validator(validator, |row| {
        row.jail = None;
        row.active_stake = active_stake;
    })?;
    ctx.emit(Event::Unjailed { validator });
    Ok(())
}
