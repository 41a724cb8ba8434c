//! Registration of validators: an operator's account bonds stake and names the keys of its node.

use palisade_protocol::digest::{Address, TxId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::genesis::{moniker_is_valid, peer_id_is_valid};
use palisade_protocol::names::MemberName;
use palisade_protocol::tx::{ChangePeer, RegisterValidator, Registrant, VALIDATOR_FEE};

use super::{ExitReason, Validator};
use crate::account::check_balance;
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::fees;
use crate::money::{Compartment, MoveReason};

/// Registers a validator and bonds its initial stake, which has no voting power until it is
/// activated. An account may register again once its validator has exited or was tombstoned. If a
/// check fails, the caller's rollback restores the storage fee.
pub(crate) fn register(
    ctx: &mut ExecutionContext,
    operator: Address,
    (nonce, tx): (u64, TxId),
    body: &RegisterValidator,
) -> Result<(), TxError> {
    fees::burn_storage_fee(ctx, operator, VALIDATOR_FEE, tx)?;
    if let Some((_, row)) = ctx.state.validator_of_operator(&operator)
        && row.exit.is_none()
    {
        let name = row.member.as_ref().map_or_else(|| row.moniker.clone(), MemberName::to_string);
        return Err(TxError::AlreadyOperator { name });
    }
    ctx.state.check_right_to_validate(operator)?;
    check_registration(ctx, operator, nonce, body)?;
    // The nonce makes the id new even if this account has had a validator before.
    let id = ValidatorId::derive(&ctx.state.chain_id(), &operator, nonce);
    let active_from = ctx.block.height.plus(ctx.state.params().activation_blocks);
    let keys = (body.consensus_pk, body.session_pk);
    let row = Validator::new(operator, (&body.moniker, &body.peer_id), keys);
    ctx.state.add_validator(id, Validator { active_from, ..row });
    ctx.state.name_validator_of(&operator);
    let self_bond = body.self_bond;
    ctx.move_money(
        Compartment::Balance(operator),
        Compartment::Bond(id),
        self_bond,
        MoveReason::Bond,
    )?;
    ctx.emit(Event::Registered { validator: id, operator, self_bond, active_from });
    Ok(())
}

/// Replaces the peer id of the sender's validator. Jailed validators may do this too.
pub(crate) fn change_peer(
    ctx: &mut ExecutionContext,
    operator: Address,
    ChangePeer { peer_id }: &ChangePeer,
) -> Result<(), TxError> {
    let (validator, _) = operated_validator(ctx, &operator)?;
    if !peer_id_is_valid(peer_id) {
        return Err(TxError::BadPeerId);
    }
    ctx.update_validator(validator, |row| row.peer_id.clone_from(peer_id))?;
    ctx.emit(Event::PeerChanged { validator, peer_id: peer_id.clone() });
    Ok(())
}

/// Checks the bond, moniker, peer id and keys. Every key must be new and come with a proof of
/// possession.
fn check_registration(
    ctx: &ExecutionContext,
    operator: Address,
    nonce: u64,
    body: &RegisterValidator,
) -> Result<(), TxError> {
    let needed = ctx.state.params().self_bond_min;
    if body.self_bond < needed {
        return Err(TxError::BelowMinBond { bonded: body.self_bond, needed });
    }
    check_balance(ctx, operator, body.self_bond)?;
    if !moniker_is_valid(&body.moniker) {
        return Err(TxError::BadMoniker);
    }
    if !peer_id_is_valid(&body.peer_id) {
        return Err(TxError::BadPeerId);
    }
    let state = &ctx.state;
    let taken = |key| state.key_holder(key).is_some();
    let keys_are_equal = body.consensus_pk == body.session_pk;
    // A key identifies its validator in evidence and in reports, so it can be registered only once.
    if keys_are_equal || taken(&body.consensus_pk) || taken(&body.session_pk) {
        return Err(TxError::KeyTaken);
    }
    let registrant = Registrant { chain: state.chain_id(), operator, nonce };
    // Without these proofs, anybody could register the keys of another operator before it does.
    registrant.check_possession(body).map_err(|_| TxError::BadPossession)
}

/// The validator that an account operates, unless it has exited. If the account has had several and
/// all have exited, one node may return `Tombstoned` and another `Exited`. Their APIs then report
/// different errors, but consensus is not affected: the error is not part of the state.
pub(crate) fn operated_validator(
    ctx: &ExecutionContext,
    operator: &Address,
) -> Result<(ValidatorId, Validator), TxError> {
    let (id, row) = ctx.state.validator_of_operator(operator).ok_or(TxError::NotOperator)?;
    check_not_exited(row)?;
    Ok((id, row.clone()))
}

pub(super) const fn check_not_exited(row: &Validator) -> Result<(), TxError> {
    match row.exit {
        Some(ExitReason::Tombstoned(_)) => Err(TxError::Tombstoned),
        Some(ExitReason::Gone | ExitReason::Removed) => Err(TxError::Exited),
        None => Ok(()),
    }
}
