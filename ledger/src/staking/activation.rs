//! Activation: bonded stake gets voting power once the validator's node shows that it is running.
//! The node sends an `Activate` transaction with a [`Heartbeat`], which signs a recent block with
//! each of the validator's keys.

use protocol::digest::ValidatorId;
use protocol::events::Event;
use protocol::limits::HEARTBEAT_BLOCKS_MAX;
use protocol::tx::Heartbeat;

use super::Validator;
use super::registration::check_not_exited;
use crate::context::Context;
use crate::error::TxError;

/// Activates all bonded stake of a validator that is not jailed. Without this step, stake of a node
/// that never ran would count for the quorum.
pub(crate) fn activate(
    ctx: &mut Context,
    validator: ValidatorId,
    heartbeat: &Heartbeat,
) -> Result<(), TxError> {
    let row = ctx.state.validators.get(&validator).cloned().ok_or(TxError::UnknownSession)?;
    check_not_exited(&row)?;
    if let Some(jail) = row.jail {
        return Err(TxError::Jailed { until: jail.until });
    }
    let stake = row.bonded;
    if stake == row.active_stake {
        return Err(TxError::AlreadyActive);
    }
    check_heartbeat(ctx, validator, &row, heartbeat)?;
    ctx.update_validator(validator, |row| row.active_stake = stake)?;
    ctx.emit(Event::Activated { validator, stake });
    Ok(())
}

/// Checks that the validator has the minimum bond and that all its keys have signed a recent block.
/// That block must not precede `active_from`, which is the end of the activation delay or the last
/// increase of the bond, whichever is later.
pub(super) fn check_heartbeat(
    ctx: &Context,
    id: ValidatorId,
    row: &Validator,
    heartbeat: &Heartbeat,
) -> Result<(), TxError> {
    let needed = ctx.state.params().self_bond_min;
    if row.bonded < needed {
        return Err(TxError::BelowMinBond { bonded: row.bonded, needed });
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
    if heartbeat.verifies(&chain, &id, &row.consensus_pk, &row.session_pk, &row.vrf_pk) {
        Ok(())
    } else {
        Err(TxError::BadHeartbeat)
    }
}
