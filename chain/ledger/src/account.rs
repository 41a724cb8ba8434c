//! Accounts: balances, nonces, transfers.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, TxId};
use palisade_protocol::events::Event;
use palisade_protocol::tx::{ACCOUNT_FEE, Transfer};
use palisade_protocol::units::Amount;

use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::fees;
use crate::money::{Compartment, MoveReason};
use crate::table::TableRow;

/// The record of an account. An address without a record has balance 0 and nonce 0.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Account {
    pub version: u8,
    pub balance: Amount,
    /// Nonce of its next transaction.
    pub nonce: u64,
}

impl Account {
    pub(crate) const EMPTY: Self = Self { version: 1, balance: Amount::ZERO, nonce: 0 };
}

impl Canonical for Account {
    const BYTES_MAX: usize = 32;
}

impl TableRow for Account {
    type Key = Address;
    const MODULE: u8 = 1;
    const KIND: u8 = 0;
}

/// Executes a `Transfer`. The sender pays a storage fee if the recipient has no account yet. Other
/// payments have no such fee, because they go to existing accounts or to validators,
/// which are listed in genesis or have paid a storage fee to register or to name the account.
pub(crate) fn transfer(
    ctx: &mut ExecutionContext,
    from: Address,
    body: &Transfer,
    tx: TxId,
) -> Result<(), TxError> {
    // The storage fee comes first, so that the amount is checked against what the fee leaves. If a
    // check fails, the caller's rollback restores the fee.
    if !ctx.state.accounts.contains(&body.to) {
        fees::burn_storage_fee(ctx, from, ACCOUNT_FEE, tx)?;
    }
    // Moving nothing would create no account, although the sender had paid for one.
    if body.amount == Amount::ZERO {
        return Err(TxError::ZeroAmount);
    }
    check_balance(ctx, from, body.amount)?;
    ctx.move_money(
        Compartment::Balance(from),
        Compartment::Balance(body.to),
        body.amount,
        MoveReason::Transfer,
    )?;
    ctx.emit(Event::Transferred { from, to: body.to, amount: body.amount, tx });
    Ok(())
}

/// Fails with [`TxError::InsufficientBalance`] if an account holds less than this amount.
pub(crate) fn check_balance(
    ctx: &ExecutionContext,
    address: Address,
    amount: Amount,
) -> Result<(), TxError> {
    let balance = ctx.state.balance(&address);
    if balance < amount {
        return Err(TxError::InsufficientBalance { balance, needed: amount });
    }
    Ok(())
}
