//! Fees: what a transaction pays, and who receives it.
//!
//! |fee|amount|receiver|
//! |---|---|---|
//! |transaction|at least [`fee_min`](palisade_protocol::signed::Signed::fee_min)|half is burned, half is added to the block's reward|
//! |storage, for rows that may stay for ever|[`ACCOUNT_FEE`](palisade_protocol::tx::ACCOUNT_FEE) for a new account, for a wallet and for each voter of a proposal, [`VALIDATOR_FEE`](palisade_protocol::tx::VALIDATOR_FEE) for a registration, a change of keys or a payout address, [`LISTING_FEE`](palisade_protocol::tx::LISTING_FEE) for a listing|burned|
//! |protocol, out of what a job pays|2 % ([`crate::escrow`])|reward pool|
//! |reservation and priority, out of what a job pays; the fee for pushing a model|[`palisade_protocol::params`]|reward pool|
//!
//! Transactions signed with a session key are free, and so is evidence that is accepted.
//!
//! State rows that are deleted later have no storage fee: the transaction fee grows with the length
//! of the transaction, and a job's price covers its seats.
//! `tests/it/growth.rs` measures the growth of the state for every kind of transaction.

use palisade_protocol::digest::{Address, TxId};
use palisade_protocol::events::Event;
use palisade_protocol::units::Amount;

use crate::account::check_balance;
use crate::authorization::TxSender;
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::money::{Compartment, InvariantBroken, MoveReason};
use crate::transaction::TxOutcome;

/// Charges the transaction fee. The builder's half waits in the reward pool until the block ends.
pub(crate) fn charge(
    ctx: &mut ExecutionContext,
    sender: TxSender,
    fee: Amount,
    tx: TxId,
) -> Result<(), InvariantBroken> {
    let from = Compartment::Balance(sender.account());
    // Burning half keeps a builder from filling its own blocks for free. Both this half and the
    // builder's are rounded down, so the odd upal of a fee stays in the reward pool.
    let half = fee.share(1, 2);
    if fee == Amount::ZERO {
        return Ok(());
    }
    ctx.move_money(from.clone(), Compartment::Burned, half, MoveReason::Fee)?;
    ctx.move_money(from, Compartment::RewardPool, fee.saturating_sub(half), MoveReason::Fee)?;
    ctx.emit(Event::Burned { amount: half, job: None, tx: Some(tx) });
    Ok(())
}

/// The builder's part of the fees of these transactions.
pub(crate) fn of_builder(outcomes: &[TxOutcome]) -> Amount {
    // Rounded down for each transaction, so the sum never exceeds what `charge` has put into the
    // pool.
    outcomes.iter().map(|tx| tx.fee.share(1, 2)).fold(Amount::ZERO, Amount::saturating_add)
}

/// Burns the storage fee of a row that may stay for ever.
pub(crate) fn burn_storage_fee(
    ctx: &mut ExecutionContext,
    payer: Address,
    amount: Amount,
    tx: TxId,
) -> Result<(), TxError> {
    check_balance(ctx, payer, amount)?;
    let from = Compartment::Balance(payer);
    let to = Compartment::Burned;
    ctx.move_money(from, to, amount, MoveReason::StorageFee)?;
    ctx.emit(Event::Burned { amount, job: None, tx: Some(tx) });
    Ok(())
}
