//! [`MemoryJournal`]: the journal of a client that was given none.

use std::collections::{BTreeMap, BTreeSet};

use palisade_keystore::format::random;
use palisade_protocol::digest::{Address, ChainId, JobId, TxId};
use parking_lot::{Condvar, Mutex};

use super::{AccountLock, Change, CommitError, JobEnding, Journal, StoredTx};
use crate::error::Result;

type AccountKey = (ChainId, Address);

/// A journal that ends with its process. It lets threads pay from one account, and recognises the retry
/// of a rejected payment. It stores neither jobs nor answers.
#[derive(Debug, Default)]
pub struct MemoryJournal {
    accounts: Mutex<BTreeMap<AccountKey, StoredAccount>>,
    locked: Mutex<BTreeSet<AccountKey>>,
    unlocked: Condvar,
}

#[derive(Debug, Default)]
struct StoredAccount {
    revision: u64,
    txs: BTreeMap<TxId, StoredTx>,
}

struct MemoryLock<'a> {
    journal: &'a MemoryJournal,
    key: AccountKey,
}

impl Journal for MemoryJournal {
    fn lock(&self, chain: &ChainId, account: &Address) -> Result<Box<dyn AccountLock + '_>> {
        let key = (*chain, *account);
        let mut locked = self.locked.lock();
        self.unlocked.wait_while(&mut locked, |locked| locked.contains(&key));
        locked.insert(key);
        Ok(Box::new(MemoryLock { journal: self, key }))
    }

    fn find_tx(&self, chain: &ChainId, id: &TxId) -> Result<Option<Vec<u8>>> {
        let accounts = self.accounts.lock();
        let mut of_chain = accounts.iter().filter(|((other, _), _)| other == chain);
        let found = of_chain.find_map(|(_, account)| account.txs.get(id));
        Ok(found.filter(|tx| !tx.is_rejected).map(|tx| tx.bytes.clone()))
    }

    fn close_job(&self, _: &JobId, _: JobEnding<'_>) -> Result<()> {
        Ok(())
    }
}

impl MemoryLock<'_> {
    fn with_account<T>(&self, action: impl FnOnce(&mut StoredAccount) -> T) -> T {
        action(self.journal.accounts.lock().entry(self.key).or_default())
    }
}

impl AccountLock for MemoryLock<'_> {
    fn revision(&self) -> u64 {
        self.with_account(|account| account.revision)
    }

    fn transactions(&mut self) -> Result<Vec<StoredTx>> {
        Ok(self.with_account(|account| account.txs.values().cloned().collect()))
    }

    fn commit(&mut self, change: &Change<'_>) -> Result<(), CommitError> {
        let revision = u64::from_le_bytes(random().map_err(CommitError::NotApplied)?);
        self.with_account(|account| {
            account.revision = revision;
            for id in &change.removed {
                account.txs.remove(id);
            }
            account.txs.extend(change.stored.iter().map(|tx| (tx.id, tx.clone())));
        });
        Ok(())
    }
}

impl Drop for MemoryLock<'_> {
    fn drop(&mut self) {
        self.journal.locked.lock().remove(&self.key);
        self.journal.unlocked.notify_all();
    }
}
