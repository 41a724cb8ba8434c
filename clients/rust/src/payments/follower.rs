//! Finds the final state of a sent transaction, and sends it again while nodes lack it.

use std::collections::BTreeSet;

use palisade_api::txs::{Transaction, TransactionResult, TransactionStatus};
use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_protocol::digest::TxId;
use palisade_terminal::Task;

use super::tx_errors::{in_doubt, require_applied};
use super::{Payment, found_in_block, is_not_admitted};
use crate::client::Client;
use crate::error::Result;
use crate::signed_tx::SignedTx;
use crate::transport::{POLL_INTERVAL, Transport};

/// Number of turns that nodes get to have a transaction included before the wait for it ends.
const TURNS: u32 = 18;

/// Final state of a sent transaction.
pub(crate) enum TxOutcome {
    /// A block has the transaction. The value is the node's report about it. If it was found
    /// only by searching the blocks, the value has no `result`, and it counts as applied even if
    /// the ledger has refused it.
    Included(Transaction),
    /// A committed block has this other transaction with the same nonce.
    Replaced(TxId),
    /// A proof shows that the chain has passed its last height without including it.
    Expired,
}

/// What proofs show about a transaction, whatever nodes say about it.
pub(crate) enum ProvenState {
    /// Its nonce is unused, and a block may still include it.
    Undecided,
    Included,
    Replaced(TxId),
    Expired,
}

impl TxOutcome {
    /// Whether a node claims without proof that the transaction had no effect.
    fn is_unproven(&self) -> bool {
        match self {
            Self::Included(found) => matches!(found.result, Some(TransactionResult::Failed { .. })),
            Self::Replaced(_) | Self::Expired => false,
        }
    }
}

/// The state of a wait for one transaction. After the timeout, the error says that it may still be
/// included. A claim that the transaction failed is accepted only from two different
/// nodes, because no block proves it and the user would pay again.
///
/// A node can keep a transaction pending for ever: it may be faulty, or have had no peer to pass it
/// to. So each node gets only a part of the time, and then the next one gets the transaction.
#[derive(Debug)]
pub(crate) struct Follower {
    deadline: Deadline,
    /// The URL of the node whose turn it is, and the end of the turn.
    turn: Option<(String, Deadline)>,
    /// The first node that has claimed that the transaction failed.
    first_claimant: Option<String>,
}

impl Follower {
    pub(crate) fn new(client: &Client) -> Self {
        let deadline = Deadline::after(client.transport.timeouts().retry);
        Self { deadline, turn: None, first_claimant: None }
    }

    /// Asks the current node once; `None` if there is no final state yet. After an error for which
    /// [`is_not_admitted`] holds, the job is still on record as sent.
    pub(crate) fn step(
        &mut self,
        client: &Client,
        payment: &Payment<'_>,
    ) -> Result<Option<TxOutcome>> {
        let node = client.transport.pinned();
        let tx = &payment.tx;
        let url = node.url();
        let outcome = client.find_outcome(&node, payment);
        let is_unproven = matches!(&outcome, Ok(Some(outcome)) if outcome.is_unproven());
        let is_unconfirmed =
            is_unproven && self.first_claimant.get_or_insert_with(|| url.to_owned()) == url;
        // Without a final outcome, the match yields the error to report if the time is up.
        let error = match outcome {
            Ok(Some(TxOutcome::Included(found))) if is_unproven && node.node_count() == 1 => {
                let claim = require_applied(&found).err().unwrap_or_else(|| node.timeout_error());
                let hint = format!("Ask another node: palisade chain show {} --api URL", tx.id);
                return Err(Problem::new(ErrorCode::TxInDoubt, claim.detail).hint(hint));
            }
            _ if is_unconfirmed => {
                node.fail_over();
                let text = format!("no other node confirms {url}'s claim that nothing was paid");
                Problem::new(ErrorCode::ApiTimeout, text)
            }
            Ok(Some(outcome)) => {
                match &outcome {
                    TxOutcome::Included(Transaction { height: Some(height), .. }) => {
                        node.record_height(*height);
                    }
                    TxOutcome::Replaced(_) => client.accounts.forget_view(&tx.signer.address()),
                    TxOutcome::Expired => client.forget_tx(tx),
                    TxOutcome::Included(_) => {}
                }
                return Ok(Some(outcome));
            }
            Ok(None) => {
                // A turn belongs to one node, and begins anew if another thread has failed over.
                self.turn.take_if(|(whose, _)| whose != url);
                let turn = || (url.to_owned(), Deadline::after(node.timeouts().retry / TURNS));
                if self.turn.get_or_insert_with(turn).1.passed() {
                    node.fail_over();
                }
                node.timeout_error()
            }
            Err(error)
                if is_not_admitted(&error)
                    && payment.files.is_some()
                    && client.offer(payment).is_err() =>
            {
                return Err(error);
            }
            Err(error) => {
                node.fail_over();
                error
            }
        };
        if self.deadline.passed() {
            client.accounts.forget_view(&tx.signer.address());
            return Err(in_doubt(&tx.id, Some(tx.valid_until), &error));
        }
        Ok(None)
    }
}

impl Client {
    /// Waits for the final state of a transaction.
    pub(crate) fn follow(&self, payment: &Payment<'_>) -> Result<TxOutcome> {
        let _task = Task::new("waiting for the transaction to be in a block");
        let mut follower = Follower::new(self);
        loop {
            if let Some(outcome) = follower.step(self, payment)? {
                return Ok(outcome);
            }
            std::thread::sleep(POLL_INTERVAL.min(self.time_of_blocks(1)));
        }
    }

    /// Finds the state of a transaction from proofs alone, without sending it or waiting for it.
    pub(crate) fn proven_state(&self, tx: &SignedTx) -> Result<ProvenState> {
        let view = self.view(&tx.signer.address())?;
        if view.proves_expired(tx) {
            return Ok(ProvenState::Expired);
        }
        if view.nonce <= tx.nonce {
            return Ok(ProvenState::Undecided);
        }
        let tip = view.height.previous();
        Ok(match self.transport.on_any_node(|node| self.find_spender(node, tx, tip))? {
            Some((_, id)) if id == tx.id => ProvenState::Included,
            Some((_, other)) => ProvenState::Replaced(other),
            None => ProvenState::Expired,
        })
    }

    /// Whether two different nodes say that an included transaction had no effect, as [`Follower`] requires.
    pub(crate) fn is_failure_confirmed(&self, tx: &SignedTx) -> bool {
        let claimants = self.transport.each_node().filter(|node| {
            let result = node.tx(&tx.id.to_string()).ok().and_then(|found| found.result);
            matches!(result, Some(TransactionResult::Failed { .. }))
        });
        // A URL that is listed twice is still one node.
        claimants.map(|node| node.url().to_owned()).collect::<BTreeSet<_>>().len() > 1
    }

    /// Asks a node for the final state of a transaction; `None` if it has none yet. Resends the
    /// transaction if the node lacks it.
    fn find_outcome(&self, node: &Transport, payment: &Payment<'_>) -> Result<Option<TxOutcome>> {
        let tx = &payment.tx;
        let found = node.tx(&tx.id.to_string())?;
        match (found.status, found.height) {
            (TransactionStatus::Pending, _) => return Ok(None),
            (TransactionStatus::Included, Some(height)) => {
                // A node could otherwise report a payment as made, and drop it.
                self.check_included(node, tx, height)?;
                return Ok(Some(TxOutcome::Included(found)));
            }
            _ => node.check_ready()?,
        };
        // The node does not know the transaction, which proves nothing. The proven nonce decides.
        let view = self.view(&tx.signer.address())?;
        if view.proves_expired(tx) {
            return Ok(Some(TxOutcome::Expired));
        }
        if view.nonce <= tx.nonce {
            // The nonce is still free, so the same bytes are sent again. They can be included only once.
            return self.send_to(node, payment).map(|()| None);
        }
        Ok(Some(match self.find_spender(node, tx, view.height.previous())? {
            Some((height, id)) if id == tx.id => {
                // The node may have committed the block only now, and then knows the result.
                let report = node.tx(&id.to_string()).ok().filter(|it| it.height == Some(height));
                TxOutcome::Included(report.unwrap_or_else(|| found_in_block(id, height)))
            }
            Some((_, other)) => TxOutcome::Replaced(other),
            None => TxOutcome::Expired,
        }))
    }
}
