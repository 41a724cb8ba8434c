//! The decisions of `payments`, without I/O: which nonce a transaction gets, what to do if a node
//! does not know a sent transaction, and which errors are final. A sent transaction moves through
//! these states:
//!
//! ```text
//! sent    -> pending     in the mempool of a node
//! sent    -> rejected    nodes say so, which proves nothing: it stays in the journal
//! rejected -> sent       the user repeats the payment
//! pending -> included    a block contains it
//! pending -> unknown     the node has lost it, or a block used its nonce
//! unknown -> sent        its nonce is free: the same bytes are sent again
//! unknown -> replaced    a committed block has another transaction with its nonce: sign again
//! unknown -> expired     no block up to its `valid_until` height contains it
//! ```

use std::collections::BTreeSet;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::limits::NONCE_AHEAD_MAX;

use crate::known::accounts::AccountView;
use crate::signed_tx::SignedTx;

/// Number of blocks after its expiry for which a rejected transaction that may have been included is
/// kept: at least 13 hours on a network. After that, the same payment counts as new, not as a retry.
const REJECTED_BLOCKS_KEPT: u64 = 500_000;

/// Number of already used nonces for which the client keeps its sent transactions. Even a node that
/// reports being in sync may lack the last blocks, and then offers nonces that those blocks used.
const NONCES_KEPT: u64 = 2 * NONCE_AHEAD_MAX;

impl AccountView {
    /// Whether a sent transaction has to be kept, because a node may lose it or report its nonce as
    /// free.
    pub(super) fn must_keep(&self, tx: &SignedTx) -> bool {
        tx.nonce.saturating_add(NONCES_KEPT) >= self.nonce && tx.valid_until > self.height
    }

    /// Whether the transaction is in no block, and never will be.
    pub(super) fn proves_expired(&self, tx: &SignedTx) -> bool {
        // The view covers the blocks below its height, so it must be above the last valid one. If the nonce
        // is used, this very transaction may have used it.
        self.height > tx.valid_until && self.nonce <= tx.nonce
    }

    /// Whether a rejected transaction has to be kept, so that a retry does not pay twice.
    pub(super) fn must_keep_rejected(&self, tx: &SignedTx) -> bool {
        !self.proves_expired(tx) && self.height <= tx.valid_until.plus(REJECTED_BLOCKS_KEPT)
    }
}

/// The first nonce that neither a proven block nor `sent` has a transaction for; `None` if nodes would
/// not accept it yet.
pub(super) fn free_nonce(view: &AccountView, sent: &[SignedTx]) -> Option<u64> {
    let used: BTreeSet<u64> =
        sent.iter().map(|tx| tx.nonce).filter(|nonce| *nonce >= view.nonce).collect();
    let mut accepted = view.nonce..view.nonce.saturating_add(NONCE_AHEAD_MAX);
    // The lowest gap is filled first, because later transactions wait for it.
    accepted.find(|nonce| !used.contains(nonce))
}

/// Classification of an error from sending a transaction, by whether it can still be included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SendError {
    /// The node rejected the transaction. Unless the node is faulty, nothing is paid.
    Refused,
    /// The node may have accepted the transaction, or another transaction may have its nonce.
    InDoubt,
}

/// Whether a node has rejected the request: any 4xx status except 429 (rate limit). After any other
/// error, the node may have accepted the request, or may accept it later.
pub(super) fn is_refusal(problem: &Problem) -> bool {
    ((400..500).contains(&problem.status) && problem.status != 429) || is_not_admitted(problem)
}

/// Whether a job was rejected only for the present state of its model or of the queue.
pub(crate) fn is_not_admitted(problem: &Problem) -> bool {
    [
        ErrorCode::ModelNotRegistered,
        ErrorCode::ModelNoDeposit,
        ErrorCode::ModelNotReady,
        ErrorCode::JobQueueFull,
    ]
    .contains(&problem.code)
}

/// Classifies an error from sending a transaction. A used nonce and an expiry are not rejections,
/// because blocks can prove them, and the transaction itself may be in one of those.
pub(super) fn after_send_error(problem: &Problem) -> SendError {
    let is_conflict = [ErrorCode::TxStaleNonce, ErrorCode::MempoolReplaceFee, ErrorCode::TxExpired]
        .contains(&problem.code);
    if is_refusal(problem) && !is_conflict { SendError::Refused } else { SendError::InDoubt }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::ChainId;
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::tx::{Transfer, TxBody};
    use palisade_protocol::units::{Amount, Height};

    use palisade_protocol::params::Params;

    use super::*;
    use crate::error::is_retryable;

    /// A transfer that is valid up to height 207.
    fn payment(nonce: u64) -> SignedTx {
        let key = SecretKey::from_bytes(&[1; 32]).unwrap();
        let body = TxBody::Transfer(Transfer { to: key.public().address(), amount: Amount(1) });
        SignedTx::sign(&ChainId::of_genesis(b"one"), &key, nonce, Height(7), 200, body)
    }

    fn view(height: u64, nonce: u64) -> AccountView {
        AccountView { height: Height(height), nonce }
    }

    #[test]
    fn a_nonce_is_used_once() {
        let sent = [5, 6, 8].map(payment);
        assert_eq!(free_nonce(&view(9, 5), &sent), Some(7));
        assert_eq!(free_nonce(&view(9, 10), &sent), Some(10), "another host has used nonce 9");
        let [tx, ..] = sent;
        let all: Vec<_> =
            (0..NONCE_AHEAD_MAX).map(|nonce| SignedTx { nonce, ..tx.clone() }).collect();
        assert_eq!(free_nonce(&view(9, 0), &all), None);
        assert_eq!(free_nonce(&view(9, 1), &all), Some(NONCE_AHEAD_MAX));
    }

    #[test]
    fn transactions_are_kept_while_a_node_may_offer_their_nonce() {
        let tx = payment(5);
        assert_eq!((tx.valid_from(&Params::network()), tx.valid_until), (Height(8), Height(207)));
        for (height, nonce, expected) in [
            (9, 0, true),
            (9, 5, true),
            (9, 5 + NONCES_KEPT, true),
            (9, 6 + NONCES_KEPT, false),
            (206, 5, true),
            (207, 5, false),
        ] {
            let is_kept = view(height, nonce).must_keep(&tx);
            assert_eq!(is_kept, expected, "{height} {nonce}");
        }
    }

    #[test]
    fn a_rejected_transaction_is_kept_unless_it_is_proven_unpaid() {
        let tx = payment(5);
        for (height, nonce, expected) in [
            (9, 5, true),
            // The proof does not cover block 207 itself.
            (207, 5, true),
            (208, 5, false),
            (208, 3, false),
            (208, 6, true),
            (208 + REJECTED_BLOCKS_KEPT, 6, false),
        ] {
            assert_eq!(view(height, nonce).must_keep_rejected(&tx), expected, "{height} {nonce}");
        }
    }

    #[test]
    fn only_a_rejection_by_the_node_means_that_nothing_was_paid() {
        for (code, expected) in [
            (ErrorCode::TxInsufficientBalance, SendError::Refused),
            (ErrorCode::JobBlobMissing, SendError::Refused),
            (ErrorCode::TxStaleNonce, SendError::InDoubt),
            (ErrorCode::MempoolReplaceFee, SendError::InDoubt),
            (ErrorCode::TxExpired, SendError::InDoubt),
            (ErrorCode::ApiRate, SendError::InDoubt),
            (ErrorCode::ApiUnreachable, SendError::InDoubt),
            (ErrorCode::MempoolFull, SendError::InDoubt),
            (ErrorCode::Internal, SendError::InDoubt),
        ] {
            let problem = Problem::new(code, "");
            assert_eq!(after_send_error(&problem), expected, "{code}");
        }
    }

    #[test]
    fn not_found_is_final_only_if_the_node_is_in_sync() {
        for (code, if_ready, if_behind) in [
            (ErrorCode::JobUnknown, false, true),
            (ErrorCode::TxUnknown, false, true),
            (ErrorCode::ApiUnreachable, true, true),
            (ErrorCode::ApiTimeout, true, true),
            (ErrorCode::CheckSync, true, true),
            (ErrorCode::ApiUntrusted, false, false),
            (ErrorCode::AuthRole, false, false),
            (ErrorCode::Usage, false, false),
        ] {
            let problem = Problem::new(code, "");
            let found = (is_retryable(&problem, true), is_retryable(&problem, false));
            assert_eq!(found, (if_ready, if_behind), "{code}");
        }
    }
}
