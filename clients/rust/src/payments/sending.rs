//! Chooses the nonce of an account's next transaction, commits that to the journal, and sends it.
//!
//! A node is asked for a proof of the nonce only every few seconds, after an error, and after another
//! process has paid. In between, nonces are counted from the sent transactions.

use std::sync::Arc;

use palisade_api::delivery::OnShortage;
use palisade_api::{ErrorCode, refuse};
use palisade_clock::Deadline;
use palisade_protocol::digest::Address;
use palisade_protocol::params::ModelPrice;
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::{Amount, Height};

use super::JobFiles;
use super::account::VIEW_BLOCKS;
use super::decisions::{SendError, after_send_error, free_nonce};
use super::sent_txs::SentTxs;
use super::tx_errors::in_doubt;
use crate::client::Client;
use crate::error::{Result, is_retryable};
use crate::journal::{CommitError, NewPayment};
use crate::known::accounts::{AccountView, Rejected};
use crate::signed_tx::SignedTx;
use crate::transport::{POLL_INTERVAL, Transport};
use crate::wallet::Wallet;

/// A signed transaction, with the files that a node needs before it accepts it.
#[derive(Clone, Debug)]
pub(crate) struct Payment<'a> {
    pub(crate) tx: SignedTx,
    pub(crate) files: Option<JobFiles<'a>>,
    /// The most that the registration of a model pays and locks. It is zero for other transactions.
    pub(crate) model_price_max: ModelPrice,
}

/// What the next payment of an account is made from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NonceSlot<'a> {
    pub(crate) nonce: u64,
    pub(crate) height: Height,
    /// A retry of one of these must reuse its transaction, so that it is not charged twice.
    pub(crate) rejected: &'a [Rejected],
}

/// A payment that was sent and not rejected.
#[derive(Debug)]
pub(crate) struct SentPayment<'a> {
    pub(crate) payment: Payment<'a>,
    /// Whether a node has confirmed that it has the transaction.
    pub(crate) is_accepted: bool,
}

impl<'a> Payment<'a> {
    pub(crate) fn of(tx: SignedTx) -> Self {
        Self { tx, files: None, model_price_max: ModelPrice::default() }
    }

    pub(crate) fn of_job(tx: SignedTx, files: JobFiles<'a>) -> Self {
        let input = files.input.is_small().then(|| Arc::clone(&files.input));
        Self { files: Some(files), ..Self::of(SignedTx { input, ..tx }) }
    }

    fn to_rejected(&self) -> Rejected {
        let secret = self.files.as_ref().and_then(|files| files.input.secret());
        Rejected { tx: SignedTx { input: None, ..self.tx.clone() }, secret }
    }

    fn to_new_payment(&self, client: &Client) -> NewPayment<'_> {
        let job_price = match self.tx.body() {
            Some(TxBody::SubmitJob(job)) => job.spec.max_price,
            _ => Amount::ZERO,
        };
        let job = self.files.as_ref().zip(self.tx.job_id(&client.genesis.chain_id));
        NewPayment {
            tx: &self.tx,
            cost_max: self
                .tx
                .fee
                .saturating_add(job_price)
                .saturating_add(self.model_price_max.fee),
            deposit_max: self.model_price_max.deposit,
            job: job.map(|(files, id)| files.to_new_job(id)),
        }
    }
}

impl Client {
    /// Signs, commits and sends the account's next transaction. Other payments of this account wait
    /// meanwhile.
    ///
    /// This fails if the transaction was rejected, but not if only the answer was lost: a `Follower`
    /// then sends it again or finds its outcome.
    pub(crate) fn send<'a>(
        &self,
        wallet: &Wallet,
        sign: impl FnOnce(NonceSlot<'_>) -> Result<Payment<'a>>,
    ) -> Result<SentPayment<'a>> {
        let (sent, view, nonce) = self.reserve_nonce(&wallet.address())?;
        let payment = sign(NonceSlot { nonce, height: view.height, rejected: sent.rejected() })?;
        if sent.is_rejected(&payment.tx.id) {
            self.transport.progress("retrying a rejected payment with its original transaction");
        }
        self.transport.progress(&format!("transaction {}", payment.tx.id));
        // No node sees the transaction before the journal has it. After a crash in between, the next
        // command sends the same bytes.
        let mut sent = self.commit(sent, &payment)?;

        // If its nonce is used, only the blocks can tell the outcome of an earlier transaction.
        let is_accepted = if payment.tx.nonce < view.nonce {
            false
        } else {
            self.offer_or_reject(&mut sent, &payment)?
        };
        if !is_accepted {
            self.accounts.forget_view(&wallet.address());
        }
        Ok(SentPayment { payment, is_accepted })
    }

    /// Commits a payment, and returns the lock of its account.
    ///
    /// If a commit in doubt has taken effect, the next command sends the transaction. So its sender is told
    /// that nothing was paid only if the journal is seen to lack it.
    fn commit<'s>(&'s self, mut sent: SentTxs<'s>, payment: &Payment<'_>) -> Result<SentTxs<'s>> {
        let tx = &payment.tx;
        let problem = match sent.add(tx, Some(payment.to_new_payment(self))) {
            Ok(()) => return Ok(sent),
            Err(CommitError::NotApplied(problem)) => return Err(problem),
            Err(CommitError::InDoubt(problem)) => problem,
        };
        drop(sent);
        // Locking again reads the journal, and so shows whether the commit has taken effect.
        match self.lock_account(&tx.signer.address()) {
            Ok(sent) if sent.has(&tx.id) => Ok(sent),
            Ok(_) => Err(problem),
            Err(_) => Err(in_doubt(&tx.id, Some(tx.valid_until), &problem)),
        }
    }

    /// As [`Self::offer`], and marks a rejected payment as such, which frees its nonce.
    fn offer_or_reject(&self, sent: &mut SentTxs<'_>, payment: &Payment<'_>) -> Result<bool> {
        let tx = &payment.tx;
        self.offer(payment).map_err(|error| {
            self.accounts.forget_view(&tx.signer.address());
            match sent.reject(payment.to_rejected()) {
                Ok(()) => self.refused(tx, error),
                // The transaction is not marked as rejected, so the next command resends it.
                Err(_) => in_doubt(&tx.id, Some(tx.valid_until), &error),
            }
        })
    }

    /// Sends a committed payment that may have been rejected since.
    pub(crate) fn send_again(&self, payment: &Payment<'_>) -> Result<()> {
        let tx = &payment.tx;
        let doubt = |problem| in_doubt(&tx.id, Some(tx.valid_until), &problem);
        let mut sent = self.lock_account(&tx.signer.address()).map_err(doubt)?;
        // The commit comes first, so that a failed one cannot hide a payment that a node has taken.
        if !sent.has(&tx.id) {
            sent.add(tx, None).map_err(|error| doubt(error.into()))?;
        }
        self.offer_or_reject(&mut sent, payment).map(drop)
    }

    /// Stores a transaction as sent if it was rejected, so that no later payment is taken for its retry.
    pub(crate) fn forget_rejection(&self, tx: &SignedTx) -> Result<()> {
        let mut sent = self.lock_account(&tx.signer.address())?;
        if sent.is_rejected(&tx.id) {
            sent.add(tx, None)?;
        }
        Ok(())
    }

    /// Sends a payment to one node, with its input if the node lacks that.
    pub(crate) fn send_to(&self, node: &Transport, payment: &Payment<'_>) -> Result<()> {
        let SignedTx { id, bytes, input, .. } = &payment.tx;
        let on_shortage = payment.files.as_ref().map_or(OnShortage::Refuse, |it| it.on_shortage);
        let send = || match input {
            Some(input) => node.send_job(id, bytes, &input.manifest, &input.bundle, on_shortage),
            None => node.send_tx(id, bytes, on_shortage),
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
                node.fail_over();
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
    /// a transaction in the journal has.
    pub fn next_nonce(&self, account: &Address) -> Result<u64> {
        self.accounts.forget_view(account);
        self.reserve_nonce(account).map(|(_, _, nonce)| nonce)
    }

    /// Locks the account, and returns its view and a free nonce. Waits for one if necessary.
    fn reserve_nonce(&self, account: &Address) -> Result<(SentTxs<'_>, AccountView, u64)> {
        let sent = self.lock_account(account)?;
        if let Some(view) = sent.view()
            && let Some(nonce) = free_nonce(&view, sent.txs())
        {
            return Ok((sent, view, nonce));
        }
        drop(sent);
        let deadline = Deadline::after(self.transport.timeouts().retry);
        let mut patience = None;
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
            let mut sent = self.lock_account(account)?;
            // The wait for the lock can be long, and a transaction's validity counts from the view.
            let view = if fresh_until.passed() { self.view(account)? } else { view };
            sent.prune(&view);
            let node = self.transport.pinned();
            let claimed = self.resend_lost(&node, account, &view, &mut sent)?;
            match free_nonce(&view, sent.txs()) {
                // Another host with this key may have paid, which the next headers would prove.
                Some(nonce)
                    if claimed > nonce
                        && !patience
                            .get_or_insert_with(|| self.wait_for_nonce(claimed))
                            .passed() => {}
                Some(nonce) => {
                    sent.keep_view(view, fresh_until);
                    return Ok((sent, view, nonce));
                }
                None if deadline.passed() => refuse!(
                    ErrorCode::MempoolSignerFull,
                    "{account} has no free nonce: next is {claimed} in the mempool, {} on the chain",
                    view.nonce
                ),
                None => {}
            }
            drop(sent);
            node.fail_over();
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
                sent.remove(&[payment.tx.id])?;
            }
            // Each transaction is sent once, so a node that repeats its claim cannot keep this loop
            // running.
            lowest = claimed.saturating_add(1);
        }
    }
}
