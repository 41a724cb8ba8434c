//! The pool of transactions that wait for a block. Pure.
//!
//! | transaction | key | fee | space |
//! |---|---|---|---|
//! | of a wallet | account, nonce | paid | at most three quarters |
//! | report | signer | free | the whole pool; may evict paid transactions |
//! | activation of stake | signer | free | as for reports |
//! | evidence | evidence, signer | free | as for reports |
//!
//! The node signs free transactions with the validator's session key; they have no nonce. A newer
//! report or activation replaces the older one.
//!
//! The ledger decides which transactions may enter the pool, and selects transactions for a block.
//! The `eviction` module decides which ones leave a full pool.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

mod eviction;

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_ledger::AdmittedTx;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Address, Digest, TxId, sha256};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::limits::SIGNED_TX_BYTES_MAX;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{KeyKind, Report, Tx, TxBody};
use palisade_protocol::units::{Amount, Height};

pub use crate::mempool::error::PoolError;
use eviction::{PaidTxs, PoolLimits, SessionTxs};

/// Maximum number of pieces of evidence from one session key.
pub(crate) const SIGNER_EVIDENCE_MAX: usize = 64;
pub(crate) const POOL_TXS_MAX: usize = 20_000;
pub(crate) const POOL_BYTES_MAX: usize = 32 << 20;
/// Each transaction counts as at least this many bytes, so that one limit bounds both number and size.
pub(crate) const TX_SIZE_MIN: usize = POOL_BYTES_MAX.div_ceil(POOL_TXS_MAX);
/// Percentage by which a fee must be higher to replace a transaction with the same nonce.
const REPLACE_PERCENT: u64 = 10;
const _: () = assert!(TX_SIZE_MIN < SIGNED_TX_BYTES_MAX);

/// An account in the newest state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SenderAccount {
    /// Nonce of its next transaction.
    pub nonce: u64,
    pub balance: Amount,
}

#[derive(Clone, Debug)]
struct PoolEntry {
    tx: Arc<Verified<Tx>>,
    bytes: usize,
    fee: Amount,
    /// Maximum amount that it can take from the balance, computed by the ledger.
    spends: Amount,
    valid_until: Height,
    /// Sequence number in the order of insertion.
    arrival: u64,
    key: PoolKey,
}

/// Identifies a transaction by its content. The pool contains at most one transaction per key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum PoolKey {
    Wallet {
        account: Address,
        nonce: u64,
    },
    Report {
        signer: PublicKey,
    },
    Activation {
        signer: PublicKey,
    },
    /// `body` is the hash of the evidence.
    Evidence {
        body: Digest,
        signer: PublicKey,
    },
}

impl PoolKey {
    fn of(tx: &Tx) -> Self {
        let signer = tx.signer;
        match (tx.key_kind, &tx.body) {
            (KeyKind::Wallet, _) => Self::Wallet { account: signer.address(), nonce: tx.nonce },
            (KeyKind::Session, TxBody::Report(_)) => Self::Report { signer },
            (KeyKind::Session, TxBody::Activate(_)) => Self::Activation { signer },
            (KeyKind::Session, body) => Self::Evidence { body: sha256(&encode(body)), signer },
        }
    }
}

/// Orders the free transactions with one key. Copies of the same evidence are equal.
const fn sequence(tx: &Tx) -> (Height, u8) {
    match &tx.body {
        TxBody::Report(report) => report.sequence(),
        TxBody::Activate(_) => (tx.valid_until, 0),
        _ => (Height::ZERO, 0),
    }
}

impl PoolEntry {
    /// The bytes that the entry counts against the limits of the pool.
    fn size(&self) -> usize {
        self.bytes.max(TX_SIZE_MIN)
    }
}

/// The waiting transactions. Bounded by `POOL_BYTES_MAX` and `POOL_TXS_MAX`.
#[derive(Clone, Debug, Default)]
pub struct TxPool {
    entries: BTreeMap<TxId, PoolEntry>,
    /// The free transactions by key.
    free: BTreeMap<PoolKey, TxId>,
    wallets: BTreeMap<Address, WalletTxs>,
    sessions: BTreeMap<PublicKey, SessionTxs>,
    paid: PaidTxs,
    limits: PoolLimits,
    /// Sum of the sizes of all entries.
    size: usize,
    /// Sequence number of the next entry.
    arrivals: u64,
}

#[derive(Clone, Debug, Default)]
struct WalletTxs {
    /// Nonce of the next transaction that a block can include.
    next: u64,
    /// The lowest nonce from `next` on that no waiting transaction has. Those above it are *gapped*.
    missing: u64,
    /// The waiting transactions, by nonce.
    waiting: BTreeMap<u64, TxId>,
    /// Sum of the amounts that the waiting transactions can spend.
    spends: Amount,
}

impl TxPool {
    /// Whether the pool contains a transaction.
    #[must_use]
    pub fn contains(&self, id: &TxId) -> bool {
        self.entries.contains_key(id)
    }

    /// Returns a waiting transaction.
    #[must_use]
    pub fn get(&self, id: &TxId) -> Option<Arc<Verified<Tx>>> {
        self.entries.get(id).map(|entry| entry.tx.clone())
    }

    /// The number of waiting transactions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the pool contains no transaction.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The number of transactions that do not wait for a missing nonce.
    #[must_use]
    pub fn ready_txs(&self) -> usize {
        self.entries.len().saturating_sub(self.paid.gapped.len())
    }

    /// The waiting reports, with the session keys that have signed them.
    pub(crate) fn reports(&self) -> impl Iterator<Item = (&PublicKey, &Report)> {
        self.free.values().filter_map(|id| match self.entries.get(id)?.tx.message() {
            Tx { signer, body: TxBody::Report(report), .. } => Some((signer, report)),
            _ => None,
        })
    }

    /// Returns the lowest nonce of an account that neither the chain nor the pool has used. `view`
    /// is of the state to which the pool was advanced.
    #[must_use]
    pub fn next_nonce(&self, account: &Address, view: SenderAccount) -> u64 {
        self.wallets.get(account).map_or(view.nonce, |wallet| wallet.missing)
    }

    /// Adds a transaction that [`palisade_ledger::State::admit`] has accepted. Returns the account of each
    /// transaction that it has evicted because too many wait for a missing nonce.
    ///
    /// # Errors
    /// [`PoolError`]; the pool has not changed then.
    pub fn insert(
        &mut self,
        tx: Arc<Verified<Tx>>,
        admitted: &AdmittedTx,
    ) -> Result<Vec<Address>, PoolError> {
        let entry = self.entry(tx, admitted.spends);
        let replaced = match entry.key {
            PoolKey::Wallet { account, nonce } => {
                self.check_wallet(&account, nonce, &entry, admitted.balance)?
            }
            _ => self.check_free(&entry)?,
        };
        // This is the last step that can fail, and it changes nothing, so a refused transaction
        // evicts no other.
        let evicted = self.evicted_by(&entry, replaced, admitted.next_nonce)?;
        evicted.iter().for_each(|id| self.remove(id));
        self.add_entry(admitted.id, entry, admitted.next_nonce);
        Ok(self.evict_gapped())
    }

    /// Removes a transaction if the pool contains it.
    pub fn remove(&mut self, id: &TxId) {
        let Some(entry) = self.entries.remove(id) else {
            return;
        };
        self.size = self.size.saturating_sub(entry.size());
        let PoolKey::Wallet { account, nonce } = entry.key else {
            let signer = entry.tx.message().signer;
            self.free.remove(&entry.key);
            if let Some(session) = self.sessions.get_mut(&signer) {
                session.remove(&entry);
                if session.is_empty() {
                    self.sessions.remove(&signer);
                }
            }
            return;
        };
        self.paid.remove(&entry);
        if let Some(wallet) = self.wallets.get_mut(&account) {
            wallet.waiting.remove(&nonce);
            wallet.spends = wallet.spends.saturating_sub(entry.spends);
            if wallet.waiting.is_empty() {
                self.wallets.remove(&account);
            } else {
                self.open_gap(&account, nonce);
            }
        }
    }

    /// Removes transactions that the next block cannot include any more: expired ones, those with used
    /// nonces, and those that their accounts cannot pay. `next` is the height of that block. Returns
    /// the account of each transaction that has expired behind a missing nonce.
    pub fn advance(
        &mut self,
        next: Height,
        view: impl Fn(&Address) -> SenderAccount,
    ) -> Vec<Address> {
        let mut obsolete = Vec::new();
        let mut expired_gapped = Vec::new();
        let mut nonce_changed = Vec::new();
        for (account, wallet) in &mut self.wallets {
            let on_chain = view(account);
            if std::mem::replace(&mut wallet.next, on_chain.nonce) != on_chain.nonce {
                wallet.missing = wallet.missing.max(wallet.next);
                nonce_changed.push(*account);
            }
            let mut remaining = Some(on_chain.balance);
            for (nonce, id) in &wallet.waiting {
                let Some(entry) = self.entries.get(id).filter(|_| *nonce >= wallet.next) else {
                    obsolete.push(*id);
                    continue;
                };
                // Transactions execute in the order of their nonces, so all that follow the first
                // unpayable one are removed too.
                remaining = remaining.and_then(|remaining| remaining.checked_sub(entry.spends));
                let is_expired = entry.valid_until < next;
                if is_expired || remaining.is_none() {
                    obsolete.push(*id);
                }
                if is_expired && *nonce > wallet.missing {
                    expired_gapped.push(*account);
                }
            }
        }
        let is_expired = |id: &&TxId| self.entries.get(id).is_some_and(|e| e.valid_until < next);
        obsolete.extend(self.free.values().filter(is_expired));
        nonce_changed.iter().for_each(|account| self.close_gap(account));
        obsolete.iter().for_each(|id| self.remove(id));
        expired_gapped
    }

    /// Removes free transactions for which `is_valid` returns false, for example because a block
    /// has included a newer report.
    pub(crate) fn retain_free(&mut self, is_valid: impl Fn(&Verified<Tx>) -> bool) {
        let obsolete =
            self.free.values().filter(|id| self.get(id).is_some_and(|tx| !is_valid(&tx)));
        for id in obsolete.copied().collect::<Vec<TxId>>() {
            self.remove(&id);
        }
    }

    /// All transactions in order of arrival, for [`palisade_ledger::select`].
    #[must_use]
    pub fn candidates(&self) -> Vec<Arc<Verified<Tx>>> {
        let mut entries: Vec<&PoolEntry> = self.entries.values().collect();
        entries.sort_unstable_by_key(|entry| entry.arrival);
        entries.into_iter().map(|entry| entry.tx.clone()).collect()
    }

    fn entry(&self, tx: Arc<Verified<Tx>>, spends: Amount) -> PoolEntry {
        let message = tx.message();
        PoolEntry {
            bytes: tx.byte_len(),
            fee: message.fee,
            spends,
            valid_until: message.valid_until,
            arrival: self.arrivals,
            key: PoolKey::of(message),
            tx,
        }
    }

    /// Checks fee and balance; returns the transaction with the same nonce, which is to be replaced.
    fn check_wallet(
        &self,
        account: &Address,
        nonce: u64,
        entry: &PoolEntry,
        balance: Amount,
    ) -> Result<Option<TxId>, PoolError> {
        let wallet = self.wallets.get(account);
        let replaced = wallet.and_then(|wallet| wallet.waiting.get(&nonce)).copied();
        let old = replaced.and_then(|id| self.entries.get(&id));
        if let Some(old) = old {
            let needed = old.fee.saturating_add(old.fee.share(REPLACE_PERCENT, 100));
            // An equal fee is not enough, even if the percentage of a small one is rounded down to zero.
            if entry.fee < needed || entry.fee == old.fee {
                return Err(PoolError::ReplaceFee { needed, offered: entry.fee });
            }
        }
        let waiting = wallet
            .map_or(Amount::ZERO, |wallet| wallet.spends)
            .saturating_sub(old.map_or(Amount::ZERO, |old| old.spends));
        let spent = waiting.saturating_add(entry.spends);
        // The balance must cover all waiting transactions together. Otherwise an account could fill
        // the pool with transactions of which only the first pays its fee.
        if spent > balance {
            return Err(PoolError::Overspent { spent, balance });
        }
        Ok(replaced)
    }

    /// Checks that a free transaction is newer than the one with its key, and returns that one.
    pub(crate) fn check_supersedes(&self, tx: &Tx) -> Result<Option<TxId>, PoolError> {
        if tx.key_kind == KeyKind::Wallet {
            return Ok(None);
        }
        let replaced = self.free.get(&PoolKey::of(tx)).copied();
        match replaced.and_then(|id| self.entries.get(&id)) {
            // An equal sequence is refused too, because a signer could otherwise replace its
            // transaction without end and at no cost.
            Some(old) if sequence(old.tx.message()) >= sequence(tx) => Err(PoolError::Superseded),
            _ => Ok(replaced),
        }
    }

    /// As [`Self::check_supersedes`], and checks that a signer of evidence is below
    /// [`SIGNER_EVIDENCE_MAX`].
    fn check_free(&self, entry: &PoolEntry) -> Result<Option<TxId>, PoolError> {
        let replaced = self.check_supersedes(entry.tx.message())?;
        if let PoolKey::Evidence { signer, .. } = entry.key
            && self.sessions.get(&signer).map_or(0, SessionTxs::evidence) >= SIGNER_EVIDENCE_MAX
        {
            return Err(PoolError::SignerFull);
        }
        Ok(replaced)
    }

    /// `next_nonce` is the nonce of the sender's account on the chain.
    fn add_entry(&mut self, id: TxId, entry: PoolEntry, next_nonce: u64) {
        self.arrivals = self.arrivals.saturating_add(1);
        self.size = self.size.saturating_add(entry.size());
        let PoolKey::Wallet { account, nonce } = entry.key else {
            self.free.insert(entry.key, id);
            self.sessions.entry(entry.tx.message().signer).or_default().insert(id, &entry);
            self.entries.insert(id, entry);
            return;
        };
        self.paid.insert(id, &entry);
        let new = WalletTxs { next: next_nonce, missing: next_nonce, ..WalletTxs::default() };
        let wallet = self.wallets.entry(account).or_insert(new);
        wallet.waiting.insert(nonce, id);
        wallet.spends = wallet.spends.saturating_add(entry.spends);
        if nonce > wallet.missing {
            self.paid.gapped.insert(entry.arrival, id);
        }
        self.entries.insert(id, entry);
        self.close_gap(&account);
    }
}

#[cfg(test)]
mod tests;
