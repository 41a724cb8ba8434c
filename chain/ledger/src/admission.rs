//! Admission of transactions to the mempool: each is executed on a copy of the newest state.

use palisade_protocol::digest::{TxId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{Tx, TxBody};
use palisade_protocol::units::{Amount, Round, TimeMs};

use crate::authorization::{self, TxSender};
use crate::context::{BlockContext, ExecutionContext};
use crate::error::TxError;
use crate::state::State;
use crate::transaction::{NonceRule, execute};

/// Priority class of a transaction in mempool and blocks, highest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TxClass {
    Evidence,
    /// Signed with a validator's session key and free of charge, such as reports.
    Validator,
    /// All others, ordered by fee per byte.
    Paid,
}

impl TxClass {
    /// The class of a transaction with this body.
    #[must_use]
    pub const fn of(body: &TxBody) -> Self {
        match body {
            TxBody::SubmitEvidence(_) => Self::Evidence,
            body if body.kind().is_validator_tx() => Self::Validator,
            _ => Self::Paid,
        }
    }
}

/// A transaction that passed [`State::admit`], with data for the mempool.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AdmittedTx {
    pub id: TxId,
    pub sender: TxSender,
    pub class: TxClass,
    /// The nonce that the state expects next from the sender. The transaction's nonce may be
    /// higher.
    pub next_nonce: u64,
    /// The sender's balance before this transaction.
    pub balance: Amount,
    /// Maximum amount that the transaction takes from the balance: its fee plus the money that it
    /// transfers, locks or burns.
    pub spends: Amount,
}

impl State {
    /// The context of the next block. Its id is not known yet, so that of the last block serves as a
    /// placeholder.
    pub(crate) fn next_context(&self, builder: ValidatorId, time_ms: TimeMs) -> BlockContext {
        let head = self.head();
        BlockContext {
            height: head.height.next(),
            time_ms,
            id: head.block,
            builder,
            round: Round::ZERO,
        }
    }

    /// Checks a transaction against all rules of a block at the next height. Its nonce may be up to
    /// `NONCE_AHEAD_MAX` ahead of the account's. The effects of the transactions with the nonces in
    /// between are not taken into account: a transaction that depends on them is rejected, and an
    /// admitted one can still fail after them. A wallet's transaction that fails in its handler is
    /// rejected too, although a block may include it and charge its fee.
    ///
    /// # Errors
    /// [`TxError`] for the first rule that it breaks.
    pub fn admit(&self, tx: &Verified<Tx>) -> Result<AdmittedTx, TxError> {
        self.execute_on_copy(tx).map(|(admitted, _)| admitted)
    }

    /// Executes a transaction as [`Self::admit`] does and returns its events.
    ///
    /// # Errors
    /// As [`Self::admit`].
    pub fn simulate(&self, tx: &Verified<Tx>) -> Result<Vec<Event>, TxError> {
        self.execute_on_copy(tx).map(|(_, events)| events)
    }

    fn execute_on_copy(&self, tx: &Verified<Tx>) -> Result<(AdmittedTx, Vec<Event>), TxError> {
        // Builder and time of the next block are not known yet, so these are placeholders.
        let context = self.next_context(ValidatorId::ZERO, self.head().time_ms);
        let mut ctx = ExecutionContext::new(self.clone(), context);
        let outcome = execute(&mut ctx, tx, NonceRule::Ahead)?;
        // A block could include it, but its sender would pay the fee for nothing.
        if let Some(error) = outcome.refused {
            return Err(error);
        }
        let sender = authorization::resolve(self, tx.message())?;
        let account = self.account(&sender.account());
        let remaining = ctx.state.balance(&sender.account());
        let taken = account.balance.saturating_sub(remaining);
        let admitted = AdmittedTx {
            id: outcome.id,
            sender,
            class: TxClass::of(&tx.message().body),
            next_nonce: account.nonce,
            balance: account.balance,
            // Valid evidence is free, but it is charged the fee if other evidence of the same
            // offence is included before it.
            spends: taken.max(tx.message().fee),
        };
        Ok((admitted, ctx.events))
    }
}
