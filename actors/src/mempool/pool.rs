//! The pool of transactions that wait for a block. Pure.
//!
//! | transaction | key | fee | space |
//! |---|---|---|---|
//! | of a wallet | account, nonce | paid | at most three quarters |
//! | of a committee seat | seat, signer | free | the whole pool; may evict paid transactions |
//! | activation of stake | signer | free | as for seats |
//! | report of evidence | evidence, signer | free | as for seats |
//!
//! A *seat* is a validator's place in the committee of a job. The node signs free transactions with
//! the validator's session key; they have no nonce.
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

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ledger::AdmittedTx;
use protocol::codec::encode;
use protocol::digest::{Address, Digest, TxId, sha256};
use protocol::job::SeatRef;
use protocol::keys::PublicKey;
use protocol::limits::SIGNED_TX_BYTES_MAX;
use protocol::signed::Verified;
use protocol::tx::{KeyKind, Tx, TxBody};
use protocol::units::{Amount, Height};

pub use crate::mempool::error::PoolError;
use eviction::{PaidTxs, PoolLimits, SessionTxs};

/// Maximum number of reports of evidence from one session key.
pub(crate) const SIGNER_REPORTS_MAX: usize = 64;
pub(crate) const POOL_TXS_MAX: usize = 20_000;
pub(crate) const POOL_BYTES_MAX: usize = 32 << 20;
/// Each transaction counts as at least this many bytes, so that one limit bounds both number and size.
pub(crate) const TX_SIZE_MIN: usize = POOL_BYTES_MAX.div_ceil(POOL_TXS_MAX);
/// Percentage by which a fee must be higher to replace a transaction with the same nonce.
const REPLACE_PERCENT: u64 = 10;
const _: () = assert!(TX_SIZE_MIN < SIGNED_TX_BYTES_MAX);

/// An account in the newest state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccountView {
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
    /// `seat` is `None` for an activation of stake.
    Seat {
        seat: Option<SeatRef>,
        signer: PublicKey,
    },
    /// `body` is the hash of the evidence.
    Report {
        body: Digest,
        signer: PublicKey,
    },
}

impl PoolEntry {
    /// The bytes that the entry counts against the limits of the pool.
    fn size(&self) -> usize {
        self.bytes.max(TX_SIZE_MIN)
    }
}

/// The waiting transactions. Bounded by `POOL_BYTES_MAX` and `POOL_TXS_MAX`.
#[derive(Clone, Debug, Default)]
pub struct Pool {
    entries: BTreeMap<TxId, PoolEntry>,
    /// Keys of the free transactions.
    free_keys: BTreeSet<PoolKey>,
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
    /// The waiting transactions, by nonce.
    waiting: BTreeMap<u64, TxId>,
    /// Sum of the amounts that the waiting transactions can spend.
    spends: Amount,
}

impl Pool {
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

    /// Returns the lowest nonce of an account that neither the chain nor the pool has used.
    #[must_use]
    pub fn next_nonce(&self, account: &Address, view: AccountView) -> u64 {
        let Some(wallet) = self.wallets.get(account) else {
            return view.nonce;
        };
        let mut next = view.nonce;
        while wallet.waiting.contains_key(&next) {
            next = next.saturating_add(1);
        }
        next
    }

    /// Adds a transaction that [`ledger::State::admit`] has accepted.
    ///
    /// # Errors
    /// [`PoolError`]; the pool has not changed then.
    pub fn insert(
        &mut self,
        tx: Arc<Verified<Tx>>,
        admitted: &AdmittedTx,
    ) -> Result<(), PoolError> {
        let entry = self.entry(tx, admitted.spends);
        let replaced = match entry.key {
            PoolKey::Wallet { account, nonce } => {
                self.check_wallet(&account, nonce, &entry, admitted.balance)?
            }
            PoolKey::Seat { .. } | PoolKey::Report { .. } => {
                self.check_free(&entry.key)?;
                None
            }
        };
        let evicted = self.evicted_by(&entry, replaced, admitted.next_nonce)?;
        evicted.iter().for_each(|id| self.remove(id));
        if let PoolKey::Wallet { account, .. } = entry.key {
            self.wallets.entry(account).or_default().next = admitted.next_nonce;
        }
        self.add_entry(admitted.id, entry);
        self.evict_gapped();
        Ok(())
    }

    /// Removes a transaction if the pool contains it.
    pub fn remove(&mut self, id: &TxId) {
        let Some(entry) = self.entries.remove(id) else {
            return;
        };
        self.size = self.size.saturating_sub(entry.size());
        match entry.key {
            PoolKey::Wallet { account, nonce } => {
                self.paid.remove(&entry);
                if let Some(wallet) = self.wallets.get_mut(&account) {
                    wallet.waiting.remove(&nonce);
                    wallet.spends = wallet.spends.saturating_sub(entry.spends);
                    if wallet.waiting.is_empty() {
                        self.wallets.remove(&account);
                    } else if nonce >= wallet.next {
                        self.update_gaps(&account);
                    }
                }
            }
            PoolKey::Seat { signer, .. } | PoolKey::Report { signer, .. } => {
                self.free_keys.remove(&entry.key);
                if let Some(session) = self.sessions.get_mut(&signer) {
                    session.remove(&entry);
                    if session.is_empty() {
                        self.sessions.remove(&signer);
                    }
                }
            }
        }
    }

    /// Removes transactions that the next block cannot include any more: expired ones, those with used
    /// nonces, and those that their accounts cannot pay. `next` is the height of that block.
    pub fn advance(&mut self, next: Height, view: impl Fn(&Address) -> AccountView) {
        let mut obsolete: BTreeSet<TxId> = BTreeSet::new();
        for (id, entry) in &self.entries {
            if entry.valid_until < next {
                obsolete.insert(*id);
            }
        }
        let mut nonce_changed: Vec<Address> = Vec::new();
        for (account, wallet) in &mut self.wallets {
            let on_chain = view(account);
            if std::mem::replace(&mut wallet.next, on_chain.nonce) != on_chain.nonce {
                nonce_changed.push(*account);
            }
            let mut remaining = Some(on_chain.balance);
            for (nonce, id) in &wallet.waiting {
                if *nonce >= wallet.next {
                    let entry = self.entries.get(id);
                    let spend = entry.map_or(Amount::ZERO, |entry| entry.spends);
                    remaining = remaining.and_then(|remaining| remaining.checked_sub(spend));
                }
                if *nonce < wallet.next || remaining.is_none() {
                    obsolete.insert(*id);
                }
            }
        }
        for id in obsolete {
            self.remove(&id);
        }
        for account in nonce_changed {
            self.update_gaps(&account);
        }
    }

    /// Removes free transactions for which `is_valid` returns false, for example because a block
    /// has included a copy with another id.
    pub(crate) fn retain_free(&mut self, is_valid: impl Fn(&Verified<Tx>) -> bool) {
        let obsolete = self
            .sessions
            .values()
            .flat_map(SessionTxs::ids)
            .filter(|id| self.get(id).is_some_and(|tx| !is_valid(&tx)));
        for id in obsolete.copied().collect::<Vec<TxId>>() {
            self.remove(&id);
        }
    }

    /// All transactions in order of arrival, for [`ledger::select`].
    #[must_use]
    pub fn candidates(&self) -> Vec<Arc<Verified<Tx>>> {
        let mut entries: Vec<&PoolEntry> = self.entries.values().collect();
        entries.sort_unstable_by_key(|entry| entry.arrival);
        entries.into_iter().map(|entry| entry.tx.clone()).collect()
    }

    fn entry(&self, tx: Arc<Verified<Tx>>, spends: Amount) -> PoolEntry {
        let message = tx.message();
        let signer = message.signer;
        let key = match (message.key_kind, &message.body) {
            (KeyKind::Session, TxBody::SubmitEvidence(_)) => {
                PoolKey::Report { body: sha256(&encode(&message.body)), signer }
            }
            (KeyKind::Session, body) => PoolKey::Seat { seat: body.seat(), signer },
            (KeyKind::Wallet, _) => {
                PoolKey::Wallet { account: signer.address(), nonce: message.nonce }
            }
        };
        PoolEntry {
            bytes: tx.byte_len(),
            fee: message.fee,
            spends,
            valid_until: message.valid_until,
            arrival: self.arrivals,
            key,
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
        if spent > balance {
            return Err(PoolError::Overspent { spent, balance });
        }
        Ok(replaced)
    }

    /// Checks that the pool has no free transaction with this key, and that the signer of a report
    /// is below [`SIGNER_REPORTS_MAX`].
    fn check_free(&self, key: &PoolKey) -> Result<(), PoolError> {
        if self.free_keys.contains(key) {
            return Err(PoolError::SeatTaken);
        }
        match key {
            PoolKey::Report { signer, .. } => {
                let reports = self.sessions.get(signer).map_or(0, SessionTxs::reports);
                (reports < SIGNER_REPORTS_MAX).then_some(()).ok_or(PoolError::SignerFull)
            }
            PoolKey::Seat { .. } | PoolKey::Wallet { .. } => Ok(()),
        }
    }

    fn add_entry(&mut self, id: TxId, entry: PoolEntry) {
        self.arrivals = self.arrivals.saturating_add(1);
        self.size = self.size.saturating_add(entry.size());
        match entry.key {
            PoolKey::Wallet { account, nonce } => {
                self.paid.insert(id, &entry);
                let wallet = self.wallets.entry(account).or_default();
                wallet.waiting.insert(nonce, id);
                wallet.spends = wallet.spends.saturating_add(entry.spends);
                self.entries.insert(id, entry);
                self.update_gaps(&account);
            }
            PoolKey::Seat { signer, .. } | PoolKey::Report { signer, .. } => {
                self.free_keys.insert(entry.key);
                self.sessions.entry(signer).or_default().insert(id, &entry);
                self.entries.insert(id, entry);
            }
        }
    }
}

#[cfg(test)]
mod tests;
