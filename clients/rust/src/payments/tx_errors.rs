//! Errors that `payments` reports after it has sent a transaction. Each names the transaction and
//! says whether the sender may have been charged, so that the user does not pay twice.

use palisade_api::amount::format_pal;
use palisade_api::txs::{Transaction, TransactionResult};
use palisade_api::{ErrorCode, Problem, printable};
use palisade_protocol::digest::{Address, TxId};
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::{Amount, Height};

use super::Inclusion;
use crate::client::Client;
use crate::error::Result;
use crate::signed_tx::SignedTx;

/// The error for a sent transaction whose outcome is unknown: it may be in a block already, or be
/// included later. `until` is the last height at which it is valid, if known.
pub(super) fn in_doubt(id: &TxId, until: Option<Height>, cause: &Problem) -> Problem {
    let until = until
        .map_or_else(String::new, |height| format!(", or may be included until height {height}"));
    let cause = &cause.detail;
    let detail = format!("{cause}; transaction {id} may be in a block{until}");
    let hint = format!("Do not pay again before checking it: palisade chain show {id} --wait");
    Problem::new(ErrorCode::TxInDoubt, detail).hint(hint)
}

/// Says which blocks a node has searched for a transaction that it does not know.
pub(super) fn not_found(answer: &Transaction) -> Problem {
    let searched = answer.covers.map_or_else(
        || "its blocks".to_owned(),
        |covers| format!("blocks {} to {}", covers.from, covers.through),
    );
    let detail = format!("the node has {} neither in {searched} nor in its mempool", answer.id);
    Problem::new(ErrorCode::TxUnknown, detail)
}

/// The error for a transaction that a node does not know, although it may have been included or
/// still be.
pub(super) fn unproven(answer: &Transaction) -> Problem {
    let detail = format!("{}; that does not show that it was not paid", not_found(answer).detail);
    let hint = "Do not pay again. Ask a node that has all blocks (palisade --api URL), or compare the \
                sender's nonce: palisade account show.";
    Problem::new(ErrorCode::TxInDoubt, detail).hint(hint)
}

/// The error for a node's answer `unknown`: `tx.unknown` if it covers all blocks, else `tx.in_doubt`.
#[must_use]
pub fn unknown_tx(answer: &Transaction) -> Problem {
    let covers_all = answer.covers.is_some_and(|covers| covers.from <= Height(1));
    if covers_all { not_found(answer) } else { unproven(answer) }
}

impl Client {
    /// The error for a transaction that nodes have rejected. A node could lie and have it included all the
    /// same, so the message does not promise that nothing was paid. A retry is safe in either case, because
    /// the journal keeps the transaction.
    pub(super) fn refused(&self, tx: &SignedTx, problem: Problem) -> Problem {
        // A node names only the first amount that the balance does not cover, which may be the fee.
        let need = match tx.body().filter(|_| problem.code == ErrorCode::TxInsufficientBalance) {
            Some(TxBody::SubmitJob(job)) => Some(("the job", job.spec.max_price)),
            Some(TxBody::Transfer(transfer)) => Some(("the transfer", transfer.amount)),
            _ => None,
        };
        let shortfall = need.and_then(|(purpose, amount)| {
            self.shortfall(
                &tx.signer.address(),
                &format!("{purpose} with its fee"),
                amount.saturating_add(tx.fee),
            )
        });
        shortfall.unwrap_or_else(|| {
            let detail = format!("{}; transaction {} was rejected", problem.detail, tx.id);
            Problem { detail, ..problem }
        })
    }

    /// [`Self::lacks_funds`], if a node says that the account has less than `needed`.
    pub(crate) fn shortfall(
        &self,
        account: &Address,
        purpose: &str,
        needed: Amount,
    ) -> Option<Problem> {
        let balance = self.transport.account(account).ok()?.balance;
        (balance < needed).then(|| self.lacks_funds(account, balance, purpose, needed))
    }

    pub(crate) fn lacks_funds(
        &self,
        account: &Address,
        balance: Amount,
        purpose: &str,
        needed: Amount,
    ) -> Problem {
        let balance = format_pal(balance.0);
        let needed = format_pal(needed.0);
        let detail = format!("{purpose} needs {needed}, but the account {account} has {balance}");
        Problem::new(ErrorCode::TxInsufficientBalance, detail).hint(if self.genesis.is_local() {
            format!("palisade account faucet {account}")
        } else {
            format!("Have somebody send PAL to it: palisade account transfer {account} AMOUNT")
        })
    }
}

/// The error for a transaction that is proven to have expired without being included.
pub(crate) fn expired(tx: &SignedTx) -> Problem {
    let id = tx.id;
    let until = tx.valid_until;
    let detail = format!("no block up to height {until} has transaction {id}: nothing was paid");
    Problem::new(ErrorCode::TxExpired, detail).hint("Run the command again.")
}

/// Fails if the node reports that the ledger did not apply an included transaction, in which case
/// the sender paid only the fee. An unknown result counts as applied: a node that synced later may
/// not know the result.
pub(crate) fn require_applied(included: &Transaction) -> Result<Inclusion> {
    let id = included.id;
    let Some(height) = included.height else {
        let text = "the node reports the transaction as included, but not at which height";
        return Err(in_doubt(&id, None, &Problem::new(ErrorCode::ApiBadRequest, text)));
    };
    let Some(TransactionResult::Failed { code, detail }) = &included.result else {
        return Ok(Inclusion { height, result: included.result.clone() });
    };
    let detail = format!(
        "{detail}; the node says that {id} is in block {height}, had no effect and paid its fee: \
         ask another node before you pay again"
    );
    Err(Problem::new(*code, printable(&detail)))
}

#[cfg(test)]
mod tests {
    use palisade_api::Exit;

    use super::*;

    #[test]
    fn a_lost_answer_leaves_the_transaction_in_doubt() {
        let id = TxId::default();
        for (until, expected) in [(None, "in a block"), (Some(Height(7)), "until height 7")] {
            let cause = Problem::new(ErrorCode::ApiUnreachable, "gone");
            let problem = in_doubt(&id, until, &cause);
            assert_eq!(problem.exit_code, Exit::InDoubt.code());
            assert!(problem.detail.starts_with(&format!("gone; transaction {id} may be")));
            assert!(problem.detail.ends_with(expected), "{}", problem.detail);
            assert!(problem.hint.ends_with(&format!("palisade chain show {id} --wait")));
        }
    }

    #[test]
    fn a_transaction_that_was_not_applied_is_an_error() {
        let id = TxId::default();
        let included = super::super::found_in_block(id, Height(7));
        let check = |result| require_applied(&Transaction { result, ..included.clone() });
        assert!(check(Some(TransactionResult::Applied)).is_ok());
        // A node that synced later may not know the result.
        assert!(check(None).is_ok());
        let code = ErrorCode::TxStaleNonce;
        let detail = "too late".to_owned();
        let problem = check(Some(TransactionResult::Failed { code, detail })).unwrap_err();
        assert_eq!((problem.code, problem.exit_code), (code, 5));
        assert!(problem.detail.contains("too late; ") && problem.detail.contains("block 7"));
        assert!(problem.detail.contains("ask another"), "{}", problem.detail);
    }
}
