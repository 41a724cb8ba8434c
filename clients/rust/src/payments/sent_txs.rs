//! The client's copy of what its [`Journal`](crate::Journal) has about an account.
//!
//! The lock gives each transaction its own nonce. The stored transactions let a later command resend one
//! that a node has lost, and detect a node that reports a used nonce as free
//! (docs/reference/transactions.md).
//!
//! While the journal's revision is that of the copy, nobody else has paid. The client then neither reads
//! the transactions nor asks a node for a nonce.

use std::collections::BTreeMap;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_protocol::digest::{Address, ChainId, TxId};

use crate::client::Client;
use crate::error::Result;
use crate::journal::{AccountLock, Change, CommitError, JobEnding, NewPayment, StoredTx};
use crate::known::accounts::{AccountCopy, AccountView, Accounts, Rejected};
use crate::signed_tx::SignedTx;

/// The most rejected transactions of an account. The oldest is dropped first.
const REJECTED_MAX: usize = 1_024;

/// The sent transactions of one account. It holds the account's lock, so no other thread or process can
/// send a transaction of the account until it is dropped.
pub(super) struct SentTxs<'a> {
    accounts: &'a Accounts,
    account: Address,
    copy: AccountCopy,
    journal: Box<dyn AccountLock + 'a>,
}

impl AccountCopy {
    /// Takes from `outdated` the transactions that it has decoded already, with their inputs.
    fn read(journal: &mut dyn AccountLock, chain: &ChainId, outdated: Self) -> Result<Self> {
        let mut known: BTreeMap<_, _> = outdated.txs.into_iter().map(|tx| (tx.id, tx)).collect();
        let mut copy = Self { revision: journal.revision(), ..Self::default() };
        for StoredTx { id, bytes, is_rejected, secret, .. } in journal.transactions()? {
            let tx = known.remove(&id).map_or_else(|| decode_stored(chain, &id, &bytes), Ok)?;
            if is_rejected {
                copy.rejected.push(Rejected { tx: SignedTx { input: None, ..tx }, secret });
            } else {
                copy.txs.push(tx);
            }
        }
        copy.rejected.sort_by_key(|earlier| earlier.tx.valid_until);
        Ok(copy)
    }

    fn remove(&mut self, id: &TxId) {
        self.txs.retain(|tx| tx.id != *id);
        self.rejected.retain(|earlier| earlier.tx.id != *id);
    }
}

/// A damaged transaction is an error, because skipping it would free a nonce that may be in use.
fn decode_stored(chain: &ChainId, id: &TxId, bytes: &[u8]) -> Result<SignedTx> {
    SignedTx::decode(chain, bytes).filter(|tx| tx.id == *id).ok_or_else(|| {
        Problem::new(ErrorCode::RecordsDamaged, format!("the stored transaction {id} is damaged"))
    })
}

fn to_stored(tx: &SignedTx) -> StoredTx {
    StoredTx {
        id: tx.id,
        nonce: tx.nonce,
        bytes: tx.bytes.clone(),
        is_rejected: false,
        secret: None,
    }
}

impl Client {
    /// Locks the account. Waits while another thread or process holds the lock.
    pub(super) fn lock_account(&self, account: &Address) -> Result<SentTxs<'_>> {
        let chain = &self.genesis.chain_id;
        let mut journal = self.journal.lock(chain, account)?;
        let known = self.accounts.copies.lock().remove(account);
        let copy = match known {
            Some(copy) if copy.revision == journal.revision() => copy,
            outdated => {
                // Another process may have paid, so the nonce has to be proven again.
                self.accounts.forget_view(account);
                AccountCopy::read(&mut *journal, chain, outdated.unwrap_or_default())?
            }
        };
        Ok(SentTxs { accounts: &self.accounts, account: *account, copy, journal })
    }

    /// Finds a sent transaction of any account by its id.
    pub(super) fn find_sent(&self, id: &TxId) -> Result<Option<SignedTx>> {
        let chain = &self.genesis.chain_id;
        let bytes = self.journal.find_tx(chain, id)?;
        bytes.map(|bytes| decode_stored(chain, id, &bytes)).transpose()
    }

    /// Whether the journal has a transaction that holds its nonce, and that anybody may therefore resend.
    pub(crate) fn holds_nonce(&self, tx: &SignedTx) -> Result<bool> {
        Ok(self.lock_account(&tx.signer.address())?.has(&tx.id))
    }

    /// Removes a transaction of which it is proven that no block will ever have it.
    pub(crate) fn forget_tx(&self, tx: &SignedTx) {
        let account = tx.signer.address();
        self.accounts.forget_view(&account);
        // If the removal fails, the account's next command may resend the transaction in vain.
        drop(self.lock_account(&account).and_then(|mut sent| sent.remove(&[tx.id])));
    }

    /// Removes the rejected transactions whose nonce `tx` has taken, and closes their jobs, if
    /// `is_committed` proves that. By the time that a retry needs their outcome, nodes may have pruned
    /// the block. After a failure, a retry or [`Self::recover_job`] finds the same proof.
    pub(crate) fn drop_rivals(&self, tx: &SignedTx, is_committed: impl FnOnce() -> bool) {
        let has_rivals = self.accounts.rivals.lock().remove(&tx.id);
        if has_rivals && is_committed() {
            drop(self.void_rivals(tx));
        }
    }

    fn void_rivals(&self, tx: &SignedTx) -> Result<()> {
        let mut sent = self.lock_account(&tx.signer.address())?;
        let rejected = sent.rejected().iter().map(|earlier| &earlier.tx);
        let rivals = rejected.filter(|other| other.nonce == tx.nonce && other.id != tx.id);
        let ids: Vec<_> = rivals.clone().map(|rival| rival.id).collect();
        let jobs: Vec<_> =
            rivals.filter_map(|rival| rival.job_id(&self.genesis.chain_id)).collect();
        sent.remove(&ids)?;
        // A journal need not allow a job to be closed under the lock.
        drop(sent);
        let ending = JobEnding::Void { replaced_by: Some(tx.id) };
        jobs.iter().try_for_each(|job| self.journal.close_job(job, ending))
    }
}

impl SentTxs<'_> {
    pub(super) fn txs(&self) -> &[SignedTx] {
        &self.copy.txs
    }

    pub(super) fn rejected(&self) -> &[Rejected] {
        &self.copy.rejected
    }

    /// Whether the transaction is stored, and not as rejected.
    pub(super) fn has(&self, id: &TxId) -> bool {
        self.copy.txs.iter().any(|tx| tx.id == *id)
    }

    pub(super) fn is_rejected(&self, id: &TxId) -> bool {
        self.copy.rejected.iter().any(|earlier| earlier.tx.id == *id)
    }

    /// The view of [`Self::keep_view`], unless it is too old or another process has paid since.
    pub(super) fn view(&self) -> Option<AccountView> {
        let views = self.accounts.views.lock();
        views.get(&self.account).filter(|(_, until)| !until.passed()).map(|(view, _)| *view)
    }

    pub(super) fn keep_view(&mut self, view: AccountView, until: Deadline) {
        self.accounts.views.lock().insert(self.account, (view, until));
        // Inputs take much more memory than their transactions, and included ones are not needed.
        let included = self.copy.txs.iter_mut().filter(|tx| tx.nonce < view.nonce);
        included.for_each(|tx| tx.input = None);
    }

    /// Stores a transaction durably, which must happen before it is sent. `payment` is `None` if the same
    /// call has committed it before.
    pub(super) fn add(
        &mut self,
        tx: &SignedTx,
        payment: Option<NewPayment<'_>>,
    ) -> Result<(), CommitError> {
        // The copy changes only after the commit, so it never has a transaction that the journal lacks.
        self.commit(Change { stored: vec![to_stored(tx)], removed: Vec::new(), payment })?;
        self.copy.remove(&tx.id);
        self.copy.txs.push(tx.clone());
        if self.rejected().iter().any(|earlier| earlier.tx.nonce == tx.nonce) {
            self.accounts.rivals.lock().insert(tx.id);
        }
        Ok(())
    }

    /// Marks a transaction as rejected, which frees its nonce.
    pub(super) fn reject(&mut self, new: Rejected) -> Result<()> {
        let excess = self.rejected().len().saturating_sub(REJECTED_MAX - 1);
        let oldest = self.copy.rejected.drain(..excess);
        self.copy.pruned.extend(oldest.map(|earlier| earlier.tx.id));
        let stored = StoredTx { is_rejected: true, secret: new.secret, ..to_stored(&new.tx) };
        self.commit(Change { stored: vec![stored], ..Change::default() })?;
        self.accounts.rivals.lock().remove(&new.tx.id);
        self.copy.remove(&new.tx.id);
        self.copy.rejected.push(new);
        Ok(())
    }

    /// Drops the transactions that are no longer needed. The next commit removes them from the journal.
    pub(super) fn prune(&mut self, view: &AccountView) {
        let AccountCopy { txs, rejected, pruned, .. } = &mut self.copy;
        pruned.extend(txs.extract_if(.., |tx| !view.must_keep(tx)).map(|tx| tx.id));
        let outdated = rejected.extract_if(.., |earlier| !view.must_keep_rejected(&earlier.tx));
        pruned.extend(outdated.map(|earlier| earlier.tx.id));
    }

    pub(super) fn remove(&mut self, ids: &[TxId]) -> Result<()> {
        if ids.iter().any(|id| self.has(id) || self.is_rejected(id)) {
            self.commit(Change { removed: ids.to_vec(), ..Change::default() })?;
            ids.iter().for_each(|id| self.copy.remove(id));
        }
        Ok(())
    }

    /// If a commit takes effect although it fails, the next lock finds another revision, and reads again.
    fn commit(&mut self, mut change: Change<'_>) -> Result<(), CommitError> {
        let is_stored = |id: &TxId| change.stored.iter().any(|tx| tx.id == *id);
        // A pruned transaction that this change stores again must stay.
        change.removed.extend(self.copy.pruned.iter().filter(|id| !is_stored(id)));
        self.journal.commit(&change)?;
        self.copy.revision = self.journal.revision();
        self.copy.pruned.clear();
        Ok(())
    }
}

impl Drop for SentTxs<'_> {
    fn drop(&mut self) {
        self.accounts.copies.lock().insert(self.account, std::mem::take(&mut self.copy));
    }
}
