//! Errors that `transact` reports after it has sent a transaction. Each names the transaction and
//! says whether the sender may have been charged, so that the user does not pay twice.

use anyhow::Result;
use api::{ErrorCode, Problem};
use node::problem::from_error;
use protocol::digest::TxId;
use protocol::units::Height;
use serde_json::Value;

use super::signed_tx::SignedTx;
use super::{number, text};

/// The error for a sent transaction whose outcome is unknown: it may be in a block already, or be
/// included later. `until` is the last height at which it is valid, if known.
pub(super) fn in_doubt(id: &TxId, until: Option<Height>, cause: &anyhow::Error) -> anyhow::Error {
    let until = until
        .map_or_else(String::new, |height| format!(", or may be included until height {height}"));
    let cause = from_error(cause).detail;
    let detail = format!("{cause}; transaction {id} may be in a block{until}");
    let hint = format!("Do not pay again before checking it: palisade tx show {id} --wait");
    Problem::new(ErrorCode::TxInDoubt, detail).hint(hint).into()
}

/// The error for a transaction that a node has rejected.
pub(super) fn refused(tx: &SignedTx, problem: Problem) -> anyhow::Error {
    let (reason, id, until) = (&problem.detail, tx.id, tx.valid_until);
    let detail = format!(
        "{reason}; nothing was paid, unless the node's answer is false and transaction {id} is in \
         a block up to height {until}"
    );
    Problem { detail, ..problem }.into()
}

/// The error for a transaction that, according to the node, expired without being included.
pub(super) fn expired(tx: &SignedTx) -> anyhow::Error {
    let (id, until) = (tx.id, tx.valid_until);
    let detail = format!(
        "the node says that no block up to height {until} has transaction {id}: nothing was paid"
    );
    let hint =
        format!("Ask another node before you pay again: palisade tx show {id} --wait --api URL");
    Problem::new(ErrorCode::TxExpired, detail).hint(hint).into()
}

/// Returns `included`, the node's JSON for an included transaction. Fails if the node reports that
/// the ledger did not apply the transaction, in which case the sender paid only the fee. A missing
/// result counts as applied: a node that synced later may not know the result.
pub(super) fn require_applied(id: &TxId, included: Value) -> Result<Value> {
    let result = &included["result"];
    if result["applied"] != false {
        return Ok(included);
    }
    let (height, reason) = (number(&included, "height"), text(result, "detail"));
    let detail = format!(
        "{reason}; the node says that {id} is in block {height}, had no effect and paid its fee: \
         ask another node before you pay again"
    );
    Err(Problem::new(ErrorCode::parse(text(result, "code")), detail).into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use api::Exit;

    #[test]
    fn a_lost_answer_leaves_the_transaction_in_doubt() {
        let id = TxId::default();
        for (until, expected) in [(None, "in a block"), (Some(Height(7)), "until height 7")] {
            let cause = Problem::new(ErrorCode::ApiUnreachable, "gone").into();
            let problem = from_error(&in_doubt(&id, until, &cause));
            assert_eq!(problem.exit_code, Exit::InDoubt.code());
            assert!(problem.detail.starts_with(&format!("gone; transaction {id} may be")));
            assert!(problem.detail.ends_with(expected), "{}", problem.detail);
            assert!(problem.hint.ends_with(&format!("palisade tx show {id} --wait")));
        }
    }

    #[test]
    fn a_transaction_that_was_not_applied_is_an_error() {
        let id = TxId::default();
        let check = |result: Value| require_applied(&id, json!({"height": 7, "result": result}));
        assert!(check(json!({"applied": true})).is_ok());
        // A node that synced later may not know the result.
        assert!(check(Value::Null).is_ok());
        let refused = json!({"applied": false, "code": "tx.stale_nonce", "detail": "too late"});
        let error = check(refused).unwrap_err();
        let problem = error.downcast_ref::<Problem>().unwrap();
        assert_eq!((problem.code, problem.exit_code), (ErrorCode::TxStaleNonce, 5));
        assert!(problem.detail.contains("too late; ") && problem.detail.contains("block 7"));
        assert!(problem.detail.contains("ask another"), "{}", problem.detail);
    }
}
