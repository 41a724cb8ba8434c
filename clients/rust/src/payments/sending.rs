//! Chooses the nonces of an account's next transactions, records them, and sends them.
//!
//! A node is asked for a proof of the nonce only every few seconds, after an error, and after another
//! process has paid. In between, nonces are counted from the record of sent transactions.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_clock::Deadline;
use palisade_protocol::digest::Address;
use palisade_protocol::units::Height;

use super::account::VIEW_BLOCKS;
use super::decisions::{AccountView, SendError, after_send_error, free_nonces, is_retryable};
use super::sent_txs::{Rejected, SentTxs};
use super::signed_tx::SignedTx;
use super::tx_errors::in_doubt;
use crate::jobs::JobFiles;
use crate::transport::POLL_INTERVAL;
use crate::{Client, Result, Transport, Wallet, lock};

/// Number of connections over which the transactions of a batch are sent.
const CONNECTIONS: usize = 4;

/// A signed transaction, with the files that a node needs before it accepts it.
#[derive(Clone, Debug)]
pub(crate) struct Payment<'a> {
    pub(crate) tx: SignedTx,
    pub(crate) files: Option<JobFiles<'a>>,
}

/// What the next payment of an account is made from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slot<'a> {
    pub(crate) nonce: u64,
    pub(crate) height: Height,
    /// A retry of one of these must reuse its transaction, so that it is not charged twice.
    pub(crate) rejected: &'a [Rejected],
}

/// A payment that was sent and not rejected.
#[derive(Debug)]
pub(crate) struct Sent<'a> {
    pub(crate) payment: Payment<'a>,
    /// Whether a node has confirmed that it has the transaction.
    pub(crate) is_accepted: bool,
}

impl<'a> Payment<'a> {
    pub(crate) const fn of(tx: SignedTx) -> Self {
        Self { tx, files: None }
    }

    pub(crate) fn of_job(tx: SignedTx, files: JobFiles<'a>) -> Self {
        let input = files.input.is_small().then(|| Arc::clone(&files.input));
        Self { tx: SignedTx { input, ..tx }, files: Some(files) }
    }

    fn to_rejected(&self) -> Rejected {
        let secret = self.files.as_ref().and_then(JobFiles::drawn_secret);
        Rejected { tx: SignedTx { input: None, ..self.tx.clone() }, secret }
    }
}

impl Client {
    /// As [`Self::send_batch`], for one payment.
    pub(crate) fn send_one<'a>(
        &self,
        wallet: &Wallet,
        mut sign: impl FnMut(Slot<'_>) -> Result<Payment<'a>>,
    ) -> Result<Sent<'a>> {
        let sent = self.send_batch(wallet, 1, |_, slot| sign(slot))?.pop();
        sent.unwrap_or_else(|| Err(Problem::new(ErrorCode::Internal, "the batch is empty")))
    }

    /// Signs and sends the account's next `count` transactions. `sign` gets the position in the
    /// batch and its slot. Other payments of this account wait meanwhile.
    ///
    /// If the call fails, nothing was sent. An item fails if its transaction was rejected, but not
    /// if only the answer was lost: a `Follower` then sends it again or finds its outcome.
    pub(crate) fn send_batch<'a>(
        &self,
        wallet: &Wallet,
        count: usize,
        mut sign: impl FnMut(usize, Slot<'_>) -> Result<Payment<'a>>,
    ) -> Result<Vec<Result<Sent<'a>>>> {
        let (mut sent, view, mut nonces) = self.reserve_nonces(&wallet.address(), count)?;
        let (mut rejected, mut payments) = (sent.rejected().to_vec(), Vec::new());
        while let Some(&nonce) = nonces.first().filter(|_| payments.len() < count) {
            let slot = Slot { nonce, height: view.height, rejected: &rejected };
            let payment = sign(payments.len(), slot)?;
            if rejected.extract_if(.., |earlier| earlier.tx.id == payment.tx.id).count() > 0 {
                self.transport
                    .progress("retrying a rejected payment with its original transaction");
            }
            nonces.retain(|nonce| *nonce != payment.tx.nonce);
            payments.push(payment);
        }
        let txs: Vec<SignedTx> = payments.iter().map(|payment| payment.tx.clone()).collect();
        for tx in &txs {
            self.transport.progress(&format!("transaction {}", tx.id));
        }
        // Once they are recorded, a later command can resend them if this process is killed.
        sent.add(&txs)?;

        // If its nonce is used, only the blocks can tell the fate of an earlier transaction.
        let answers = in_parallel(&payments, |payment| {
            Ok(payment.tx.nonce >= view.nonce && self.offer(payment)?)
        });
        if answers.iter().any(|answer| !matches!(answer, Ok(true))) {
            sent.forget_view();
        }
        let rejected = payments.iter().zip(&answers).filter(|(_, answer)| answer.is_err());
        let is_marked =
            sent.reject(rejected.map(|(payment, _)| payment.to_rejected()).collect()).is_ok();
        let outcome = |(payment, answer): (Payment<'a>, _)| match answer {
            Ok(is_accepted) => Ok(Sent { payment, is_accepted }),
            Err(error) if is_marked => Err(self.refused(&payment.tx, error)),
            // The transaction is not marked as rejected, so the next command resends it.
            Err(error) => Err(in_doubt(&payment.tx.id, Some(payment.tx.valid_until), &error)),
        };
        Ok(payments.into_iter().zip(answers).map(outcome).collect())
    }

    /// Sends a signed payment that may have been rejected before. A rejection frees its nonce.
    pub(crate) fn send_again(&self, payment: &Payment<'_>) -> Result<()> {
        let tx = &payment.tx;
        let mut sent = self.sent.lock(&self.genesis.chain_id, &tx.signer.address())?;
        // Recording comes first, so that a failed write cannot hide a payment that a node has taken.
        if sent.txs().iter().all(|other| other.id != tx.id) {
            sent.add(std::slice::from_ref(tx))?;
        }
        let Err(error) = self.offer(payment) else {
            return Ok(());
        };
        sent.forget_view();
        Err(match sent.reject(vec![payment.to_rejected()]) {
            Ok(()) => self.refused(tx, error),
            Err(_) => in_doubt(&tx.id, Some(tx.valid_until), &error),
        })
    }

    pub(crate) fn is_rejected(&self, tx: &SignedTx) -> Result<bool> {
        let sent = self.sent.lock(&self.genesis.chain_id, &tx.signer.address())?;
        Ok(sent.rejected().iter().any(|earlier| earlier.tx.id == tx.id))
    }

    /// Records a transaction as sent if it was rejected, so that no later payment is taken for its retry.
    pub(crate) fn forget_rejection(&self, tx: &SignedTx) -> Result<()> {
        let mut sent = self.sent.lock(&self.genesis.chain_id, &tx.signer.address())?;
        if sent.rejected().iter().any(|earlier| earlier.tx.id == tx.id) {
            sent.add(std::slice::from_ref(tx))?;
        }
        Ok(())
    }

    /// Sends a payment to one node, with its input if the node lacks that.
    pub(crate) fn send_to(&self, node: &Transport, payment: &Payment<'_>) -> Result<()> {
        let SignedTx { id, bytes, input, .. } = &payment.tx;
        let send = || match input {
            Some(input) => node.send_job(id, bytes, input),
            None => node.send_tx(id, bytes),
        };
        match (send(), &payment.files) {
            (Err(error), Some(files)) if error.code == ErrorCode::JobBlobMissing => {
                self.upload_large_input(node, files)?;
                send().map(drop)
            }
            (answer, _) => answer.map(drop),
        }
    }

    /// Sends a payment to the current node. Returns whether a node has confirmed that it has the
    /// transaction, and fails only if the rejection is final.
    ///
    /// One faulty node must not be able to stop a payment by rejecting it, so the next ready node is
    /// asked as well. If that node does not answer, it may have
    /// accepted the transaction. Nodes that are not ready are skipped, so that a node that is merely
    /// down does not turn a rejection into doubt.
    pub(super) fn offer(&self, payment: &Payment<'_>) -> Result<bool> {
        let send = |node: &Transport| match self.send_to(node, payment) {
            Ok(()) => Ok(true),
            Err(error) if after_send_error(&error) == SendError::Refused => Err(error),
            Err(_) => {
                node.leave();
                Ok(false)
            }
        };
        let node = self.transport.pinned();
        send(&node).or_else(|rejection| {
            let Some(other) = node.each_node().skip(1).find(|other| other.check_ready().is_ok())
            else {
                return Err(rejection);
            };
            let is_accepted = send(&other).map_err(|_| rejection)?;
            if is_accepted {
                other.select();
            }
            Ok(is_accepted)
        })
    }

    /// The nonce for a transaction that is signed elsewhere: the first that neither a proven block nor
    /// a transaction sent by this user has.
    pub fn next_nonce(&self, account: &Address) -> Result<u64> {
        self.sent.forget_view(&self.genesis.chain_id, account);
        let (_, view, nonces) = self.reserve_nonces(account, 1)?;
        Ok(nonces.first().copied().unwrap_or(view.nonce))
    }

    /// Locks the account, and returns its view and `count` free nonces. Waits for them if necessary.
    fn reserve_nonces(
        &self,
        account: &Address,
        count: usize,
    ) -> Result<(SentTxs<'_>, AccountView, Vec<u64>)> {
        let chain = &self.genesis.chain_id;
        let sent = self.sent.lock(chain, account)?;
        if let Some(view) = sent.view()
            && let Some(nonces) = free_nonces(&view, sent.txs(), count)
        {
            return Ok((sent, view, nonces));
        }
        drop(sent);
        let (deadline, mut patience) = (Deadline::after(self.transport.timeouts().retry), None);
        loop {
            // Wait without the lock, so that a node that is down does not block other processes.
            self.transport.wait_until_ready()?;
            let fresh_until = Deadline::after(self.time_of_blocks(VIEW_BLOCKS));
            let view = match self.view(account) {
                Err(error) if is_retryable(&error, true) && !deadline.passed() => {
                    std::thread::sleep(POLL_INTERVAL);
                    continue;
                }
                view => view?,
            };
            let mut sent = self.sent.lock(chain, account)?;
            // The wait for the lock can be long, and a transaction's validity counts from the view.
            let view = if fresh_until.passed() { self.view(account)? } else { view };
            sent.prune(&view)?;
            let node = self.transport.pinned();
            let claimed = self.resend_lost(&node, account, &view, &mut sent)?;
            match free_nonces(&view, sent.txs(), count) {
                // Another host with this key may have paid, which the next headers would prove.
                Some(nonces)
                    if nonces.first().is_some_and(|first| claimed > *first)
                        && !patience
                            .get_or_insert_with(|| self.wait_for_nonce(claimed))
                            .passed() => {}
                Some(nonces) => {
                    sent.keep_view(view, fresh_until);
                    return Ok((sent, view, nonces));
                }
                None if deadline.passed() => refuse!(
                    ErrorCode::MempoolSignerFull,
                    "{account} has no free nonce: next is {claimed} in the mempool, {} on the chain",
                    view.nonce
                ),
                None => {}
            }
            drop(sent);
            node.leave();
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn wait_for_nonce(&self, claimed: u64) -> Deadline {
        self.transport.progress(&format!("waiting for proof that the next nonce is {claimed}"));
        self.next_header_deadline()
    }

    /// Resends the earlier transactions that a node says it lacks, because later ones would wait for
    /// them. Returns the next nonce that the node claims, which must never be signed on its word.
    fn resend_lost(
        &self,
        node: &Transport,
        account: &Address,
        view: &AccountView,
        sent: &mut SentTxs<'_>,
    ) -> Result<u64> {
        let mut lowest = view.nonce;
        loop {
            let claimed = node.account(account).map_or(view.nonce, |account| account.next_nonce);
            let lost = sent.txs().iter().find(|tx| tx.nonce == claimed && claimed >= lowest);
            let Some(payment) = lost.cloned().map(Payment::of) else {
                return Ok(claimed);
            };
            if self.offer(&payment).is_err() {
                // A new transaction reuses its nonce. It is not marked as rejected: its sender was
                // not told so and may still wait for it, so the same payment again is not a retry.
                sent.retain(|tx| tx.id != payment.tx.id)?;
            }
            lowest = claimed.saturating_add(1);
        }
    }
}

/// Maps the items on up to [`CONNECTIONS`] threads, of which this is one. They are begun in order.
fn in_parallel<T: Sync, R: Send>(items: &[T], map: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let (next, results) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let work = || {
        loop {
            let position = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(position) else {
                return;
            };
            let result = map(item);
            lock(&results).push((position, result));
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..CONNECTIONS.min(items.len()) {
            scope.spawn(work);
        }
        work();
    });
    let mut results = std::mem::take(&mut *lock(&results));
    results.sort_by_key(|(position, _)| *position);
    results.into_iter().map(|(_, result)| result).collect()
}
