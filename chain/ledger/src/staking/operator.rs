//! Replacement of a validator's operator key. Everything that the old key owns or owes as the operator
//! moves to the new one, so a replacement frees no stake and escapes no slash.

use palisade_protocol::digest::{Address, TxId};
use palisade_protocol::events::Event;
use palisade_protocol::tx::{Registrant, ReplaceOperator, VALIDATOR_FEE};

use super::registration::operated_validator;
use super::rotation::drop_pending_keys;
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::fees;

/// The storage fee covers the account that the first payment to the new operator may create.
pub(crate) fn replace_operator(
    ctx: &mut ExecutionContext,
    from: Address,
    (nonce, tx): (u64, TxId),
    ReplaceOperator { operator }: &ReplaceOperator,
) -> Result<(), TxError> {
    let (validator, _) = operated_validator(ctx, &from)?;
    let to = operator.key.address();
    let state = &ctx.state;
    // Validators that have exited count too, because their operators may still vote on a proposal.
    let is_operator = state.validators.iter().any(|(_, row)| row.operator == to);
    if is_operator {
        return Err(TxError::OperatorTaken { address: to });
    }
    if state.key_holder(&operator.key).is_some() {
        return Err(TxError::KeyTaken);
    }
    let registrant = Registrant { chain: state.chain_id(), operator: from, nonce };
    // The new key must sign, so that a mistyped one cannot lock the stake for ever.
    registrant.check_key(operator).map_err(|_| TxError::BadPossession)?;
    ctx.state.replace_account(&from, to)?;
    fees::burn_storage_fee(ctx, from, VALIDATOR_FEE, tx)?;

    // Earnings must not go on flowing to the key that is being replaced, which may be stolen.
    if ctx.state.payouts.get(&validator).is_some_and(|payout| payout.to == from) {
        ctx.state.payouts.remove(&validator);
    }
    drop_pending_keys(ctx, validator);
    ctx.update_validator(validator, |row| row.operator = to)?;
    ctx.state.reindex_operator(validator, from, to);
    ctx.emit(Event::OperatorReplaced { validator, from, to });
    Ok(())
}
