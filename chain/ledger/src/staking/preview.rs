//! The effect that a staking transaction would have on the validator set. It is executed on a copy of the
//! state by the handlers that a block uses, so clients need no rules of their own.

use palisade_protocol::digest::{Address, TxId, ValidatorId};
use palisade_protocol::tx::TxBody;
use palisade_protocol::validators::ValidatorSet;

use super::{bond, operated_validator, register, schedule_set, unbond};
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::state::State;

/// The result of [`State::preview_stake`].
#[derive(Clone, Debug)]
pub struct StakePreview {
    /// The validator whose stake changes.
    pub validator: ValidatorId,
    /// The newest set without the transaction.
    pub before: ValidatorSet,
    /// The set with the transaction, once new stake is activated.
    pub after: ValidatorSet,
    /// The rows that lead to `after`. Its root is not updated.
    pub state: State,
}

impl StakePreview {
    /// The validators with a third of the power or more that had less, or that gain still more power.
    pub fn rising_above_a_third(&self) -> impl Iterator<Item = ValidatorId> {
        let power = |set: &ValidatorSet, id: &ValidatorId| set.get(id).map(|member| member.power);
        self.after.members().iter().map(|member| member.id).filter(move |id| {
            self.after.depends_on(id)
                && (!self.before.depends_on(id) || power(&self.after, id) > power(&self.before, id))
        })
    }
}

impl State {
    /// Executes `body` as the next transaction of `sender`, without a signature or a transaction fee.
    /// Returns `None` unless its kind [has a preview](palisade_protocol::tx::TxKind::has_preview).
    ///
    /// # Errors
    /// [`TxError`] if a block would refuse it.
    pub fn preview_stake(
        &self,
        sender: Address,
        body: &TxBody,
    ) -> Result<Option<StakePreview>, TxError> {
        let block = self.next_context(ValidatorId::ZERO, self.head().time_ms);
        let mut ctx = ExecutionContext::new(self.clone(), block);
        let operated = |ctx: &ExecutionContext| operated_validator(ctx, &sender).map(|(id, _)| id);
        let validator = match body {
            TxBody::Bond(body) => {
                bond(&mut ctx, sender, body)?;
                operated(&ctx)?
            }
            TxBody::Unbond(body) => {
                // The validator may have exited afterwards.
                let validator = operated(&ctx)?;
                unbond(&mut ctx, sender, body)?;
                validator
            }
            TxBody::RegisterValidator(body) => {
                register(&mut ctx, sender, (self.account(&sender).nonce, TxId::ZERO), body)?;
                operated(&ctx)?
            }
            _ => return Ok(None),
        };
        // A withdrawal takes effect without a heartbeat, so its preview must not count on one.
        if !matches!(body, TxBody::Unbond(_)) {
            ctx.update_validator(validator, |row| {
                row.active_stake = self.params().eligible_stake(row.bond)
            })?;
        }
        let before = self.last_set().cloned().unwrap_or_default();
        let after = schedule_set(&mut ctx).unwrap_or_else(|| before.clone());
        Ok(Some(StakePreview { validator, before, after, state: ctx.state }))
    }
}
