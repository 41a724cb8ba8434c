//! Activation: bonded stake gets voting power once the validator's node shows that it is running.
//! The node sends an `Activate` transaction with a [`Heartbeat`], which signs a recent block with
//! each of the validator's keys.
//!
//! Where only members validate, a job needs more than two thirds of the set, which is all of a set of two or
//! three. A newcomer without the models would stop every job, so it must hold them first.

use palisade_protocol::digest::{Digest, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::limits::HEARTBEAT_BLOCKS_MAX;
use palisade_protocol::params::Access;
use palisade_protocol::tx::Heartbeat;
use palisade_protocol::units::{Amount, Height};

use super::Validator;
use super::registration::check_not_exited;
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::money::InvariantBroken;
use crate::registry::RegisteredModel;
use crate::state::State;

/// A validator waits for models that are newer than itself for `voting_blocks` divided by this. With the network
/// preset that is a day of idle blocks, of the seven for which its right to validate lasts.
const NEW_MODELS_WAIT_DIVISOR: u64 = 7;

impl State {
    /// Whether a heartbeat that signs the last block would activate more of a validator's stake, or
    /// release it from jail.
    #[must_use]
    pub fn awaits_heartbeat(&self, id: &ValidatorId) -> bool {
        let Some(row) = self.validators.get(id) else { return false };
        let voting = match row.jail {
            None => row.active_stake,
            Some(jail) if jail.until <= self.height() => Amount::ZERO,
            Some(_) => return false,
        };
        row.exit.is_none()
            && row.active_from <= self.height()
            && self.params().eligible_stake(row.bond) > voting
            && self.models_before_activation(id).all(|(_, model)| model.is_held_by(id))
    }

    /// The models that a validator must hold to be activated, by root: the ready ones for which it has the
    /// memory. There are none on an open chain.
    ///
    /// Models that are not ready do not count, or a file that nobody uploads would keep it out. Those
    /// that were registered while it waited count only for a time, or a member could keep it out by pushing
    /// models faster than it can fetch them.
    pub fn models_before_activation(
        &self,
        id: &ValidatorId,
    ) -> impl Iterator<Item = (&Digest, &RegisteredModel)> {
        let models = (self.params().access == Access::Members).then(|| self.models.iter());
        // The wait begins when it could first be activated, or released from jail.
        let since = self.validators.get(id).map_or(Height::ZERO, |row| {
            row.jail.map_or(row.active_from, |jail| jail.until.max(row.active_from))
        });
        let wait_blocks = self.params().voting_blocks.div_ceil(NEW_MODELS_WAIT_DIVISOR);
        let waits_for_new_models = !self.has_elapsed(since, wait_blocks);
        models.into_iter().flatten().filter(move |(root, row)| {
            (waits_for_new_models || row.registered <= since)
                && self.has_memory_for(id, row.model.file_bytes)
                && self.is_ready(root)
        })
    }

    /// The roots of the ready models that would no longer be ready if this validator entered the set,
    /// because it lacks the memory for them.
    #[must_use]
    pub fn models_stopped_by(&self, id: &ValidatorId) -> Vec<Digest> {
        let Some(row) = self.validators.get(id).filter(|_| !self.is_member(id)) else {
            return Vec::new();
        };
        let total = self.starting_power().saturating_add(self.params().eligible_stake(row.bond));
        let too_little = self.params().access.contested_threshold().of(total);
        let stopped = self.models.iter().filter(|(root, model)| {
            !self.has_memory_for(id, model.model.file_bytes)
                && self.is_ready(root)
                && self.held_power(model) <= too_little
        });
        stopped.map(|(root, _)| *root).collect()
    }
}

/// Activates the eligible stake of a validator, and releases it after a jail term. Without
/// this step, stake of a node that never ran would count for the quorum.
pub(crate) fn activate(
    ctx: &mut ExecutionContext,
    validator: ValidatorId,
    heartbeat: &Heartbeat,
) -> Result<(), TxError> {
    let row = ctx.state.validators.get(&validator).cloned().ok_or(TxError::UnknownSession)?;
    check_not_exited(&row)?;
    let params = ctx.state.params();
    let stake = params.eligible_stake(row.bond);
    if stake == Amount::ZERO {
        return Err(TxError::BelowMinBond { bonded: row.bond, needed: params.self_bond_min });
    }
    match row.jail {
        // The signed block counts, and not the one that includes the heartbeat: the node must have
        // run after its term.
        Some(jail) if heartbeat.height < jail.until => {
            return Err(TxError::Jailed { until: jail.until });
        }
        None if stake == row.active_stake => return Err(TxError::AlreadyActive),
        _ => check_heartbeat(ctx, validator, &row, heartbeat)?,
    }
    let needed = ctx.state.models_before_activation(&validator);
    let count = needed.filter(|(_, model)| !model.is_held_by(&validator)).count();
    if count > 0 {
        return Err(TxError::ModelsMissing { count });
    }
    ctx.update_validator(validator, |row| {
        row.active_stake = stake;
        row.jail = None;
    })?;
    if row.jail.is_some() {
        ctx.emit(Event::Unjailed { validator });
    }
    ctx.emit(Event::Activated { validator, stake });
    Ok(())
}

/// Lowers the active stake after an unbonding or a slash, which take inactive stake first.
pub(super) fn limit_active_stake(
    ctx: &mut ExecutionContext,
    id: ValidatorId,
) -> Result<(), InvariantBroken> {
    let eligible = ctx.state.params().eligible_stake(ctx.validator(&id)?.bond);
    ctx.update_validator(id, |row| row.active_stake = row.active_stake.min(eligible))
}

/// Checks that all keys of the validator have signed a recent block. That block must not precede
/// `active_from`, which is the end of the activation delay or the operator's last bond.
fn check_heartbeat(
    ctx: &ExecutionContext,
    id: ValidatorId,
    row: &Validator,
    heartbeat: &Heartbeat,
) -> Result<(), TxError> {
    let height = heartbeat.height;
    let oldest = ctx.block.height.minus(HEARTBEAT_BLOCKS_MAX);
    let oldest = oldest.max(row.active_from);
    let block = ctx.state.blocks.get(&height);
    // A block's id cannot be known in advance, so an operator cannot sign heartbeats for later.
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
