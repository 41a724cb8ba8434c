//! Activation: bonded stake gets voting power once the validator's node shows that it is running.
//! The node sends an `Activate` transaction with a [`Heartbeat`], which signs a recent block with
//! each of the validator's keys.

use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::{Event, JailReason};
use palisade_protocol::limits::HEARTBEAT_BLOCKS_MAX;
use palisade_protocol::tx::Heartbeat;
use palisade_protocol::units::Amount;

use super::Validator;
use super::registration::check_not_exited;
use crate::context::Context;
use crate::error::TxError;
use crate::money::InvariantBroken;

/// Activates the eligible stake of a validator, and releases it after a jail term for downtime. Without
/// this step, stake of a node that never ran would count for the quorum.
pub(crate) fn activate(
    ctx: &mut Context,
    validator: ValidatorId,
    heartbeat: &Heartbeat,
) -> Result<(), TxError> {
    let row = ctx.state.validators.get(&validator).cloned().ok_or(TxError::UnknownSession)?;
    check_not_exited(&row)?;
    let stake = row.eligible_stake(ctx.state.params());
    match row.jail {
        Some(jail) if jail.reason != JailReason::Downtime || heartbeat.height < jail.until => {
            return Err(TxError::Jailed { until: jail.until });
        }
        None if stake == row.active_stake && stake > Amount::ZERO => {
            return Err(TxError::AlreadyActive);
        }
        _ => check_heartbeat(ctx, validator, &row, heartbeat)?,
    }
    // Moving `active_from` keeps a delegator from activating its stake with a copy of this heartbeat.
    let height = ctx.block.height;
    ctx.update_validator(validator, |row| {
        (row.active_stake, row.active_from, row.jail) = (stake, height, None)
    })?;
    if row.jail.is_some() {
        ctx.emit(Event::Unjailed { validator });
    }
    ctx.emit(Event::Activated { validator, stake });
    Ok(())
}

/// Lowers the active stake after an unbonding or a slash, which take inactive stake first.
pub(super) fn limit_active_stake(
    ctx: &mut Context,
    id: ValidatorId,
) -> Result<(), InvariantBroken> {
    let eligible = ctx.validator(&id)?.eligible_stake(ctx.state.params());
    ctx.update_validator(id, |row| row.active_stake = row.active_stake.min(eligible))
}

/// Checks that the validator has the minimum bond and that all its keys have signed a recent block.
/// That block must not precede `active_from`, which is the end of the activation delay, the last
/// activation, or the operator's last bond. Delegators do not move it, or they could void every heartbeat.
pub(super) fn check_heartbeat(
    ctx: &Context,
    id: ValidatorId,
    row: &Validator,
    heartbeat: &Heartbeat,
) -> Result<(), TxError> {
    let needed = ctx.state.params().self_bond_min;
    if row.self_bond() < needed {
        return Err(TxError::BelowMinBond { bonded: row.self_bond(), needed });
    }
    let height = heartbeat.height;
    let oldest = ctx.block.height.minus(HEARTBEAT_BLOCKS_MAX);
    let oldest = oldest.max(row.active_from);
    let block = ctx.state.blocks.get(&height);
    let known = block.is_some_and(|block| block.block == heartbeat.block);
    if height < oldest || !known {
        return Err(TxError::StaleHeartbeat { height, oldest });
    }
    let chain = ctx.state.chain_id();
    if heartbeat.verifies(&chain, &id, &row.consensus_pk, &row.session_pk) {
        Ok(())
    } else {
        Err(TxError::BadHeartbeat)
    }
}
