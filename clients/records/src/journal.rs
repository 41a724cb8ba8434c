//! The database as a client's [`Journal`]: the lock of an account, and the commit of a payment.

use std::sync::Arc;

use palisade_protocol::digest::{Address, ChainId, JobId, TxId};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::job::JobSecret;
use palisade_protocol::units::Amount;
use palisade_sdk::{AccountLock, Change, CommitError, JobEnding, Journal, NewPayment, StoredTx};
use parking_lot::Mutex;

use crate::calls::{self, CallPart, Claimant};
use crate::private::{self, NewPrivateRows};
use crate::sql::{Durability, Sql, SqlRow, WRITE_LOCK};
use crate::wallet_lock::WalletLock;
use crate::{Database, NewCases, Result, closing, jobs, random, retention, spending, unavailable};

/// Whether the requests and responses of an order are written to the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persistence {
    Stored,
    /// Only proofs with neither half are. No other process can send the job's input again.
    Unstored,
}

#[derive(Debug)]
struct DatabaseJournal {
    database: Database,
    is_local_chain: bool,
    parts: Vec<CallPart>,
    new: NewCases,
    storage: Persistence,
    daily_limit: Option<Amount>,
    /// The jobs that have claimed `parts` through this journal.
    own_jobs: Mutex<Vec<JobId>>,
}

struct DatabaseLock<'a> {
    journal: &'a DatabaseJournal,
    wallet: WalletLock<'a>,
    chain: ChainId,
    address: Address,
    /// The id in `accounts`, which the first commit adds.
    account: Option<u64>,
    revision: u64,
}

impl Database {
    /// A journal for any number of payments on this chain. Unless the chain is local, it refuses a job
    /// with `records.retention` while the database has no retention period.
    #[must_use]
    pub fn journal(&self, genesis: &Genesis) -> Arc<dyn Journal> {
        Arc::new(DatabaseJournal::new(self, genesis))
    }

    /// As [`Self::journal`], for one order. It refuses a job with `records.claimed` if another job has got one
    /// of its cases since they were looked up.
    #[must_use]
    pub fn journal_once(&self, genesis: &Genesis, new: NewCases) -> Arc<dyn Journal> {
        Arc::new(DatabaseJournal { new, ..DatabaseJournal::new(self, genesis) })
    }

    /// As [`Self::journal_once`], for an order that consists of `parts`. Each of its jobs claims its requests.
    ///
    /// It refuses a payment with `records.daily_limit` if all payments of the account through such journals
    /// would exceed the limit. It refuses a job with `records.claimed` if a job that a part does not know has
    /// its requests or its idempotency key, or if its call was erased.
    #[must_use]
    pub fn journal_for(
        &self,
        genesis: &Genesis,
        parts: Vec<CallPart>,
        new: NewCases,
        storage: Persistence,
        daily_limit: Amount,
    ) -> Arc<dyn Journal> {
        let plain = DatabaseJournal::new(self, genesis);
        Arc::new(DatabaseJournal { parts, new, storage, daily_limit: Some(daily_limit), ..plain })
    }

    /// How many nonces of an account were used without this database since its first payment here.
    /// `proven_nonce` is the first nonce that no proven block has used.
    pub fn foreign_nonces(
        &self,
        chain: &ChainId,
        account: &Address,
        proven_nonce: u64,
    ) -> Result<u64> {
        let text = "SELECT next_nonce, skipped_nonces FROM accounts
                    WHERE chain = ? AND address = ? AND next_nonce IS NOT NULL";
        let row = self.read(|sql| sql.query_one(text, &[(*chain).into(), (*account).into()]))?;
        let Some(row) = row else { return Ok(0) };
        Ok(proven_nonce
            .saturating_sub(row.get("next_nonce")?)
            .saturating_add(row.get("skipped_nonces")?))
    }
}

impl DatabaseJournal {
    fn new(database: &Database, genesis: &Genesis) -> Self {
        Self {
            database: database.clone(),
            is_local_chain: genesis.is_local(),
            parts: Vec::new(),
            new: NewCases::default(),
            storage: Persistence::Stored,
            daily_limit: None,
            own_jobs: Mutex::default(),
        }
    }

    fn store_payment(
        &self,
        sql: &mut Sql,
        private: &mut NewPrivateRows,
        account: u64,
        payment: &NewPayment<'_>,
    ) -> Result<()> {
        let nonce = payment.tx.nonce;
        // A payment is refused unless there is room left to record its result.
        self.database.keep_reserve()?;
        if let Some(job) = &payment.job {
            if !self.is_local_chain {
                retention::require(sql, &self.database)?;
            }
            self.database.require_new(sql, account, nonce, job, &self.new)?;
            let opened = jobs::open(sql, private, account, payment.tx, job, self.storage)?;
            let claimant = Claimant {
                row: opened.row,
                job: job.id,
                account,
                nonce,
                positions: job.positions,
                own_jobs: &self.own_jobs.lock(),
            };
            calls::claim(sql, private, &self.parts, &claimant)?;
            // The job is settled with its proven cost, so repeating it is not charged again.
            if opened.has_ended {
                return Ok(());
            }
        }
        if let Some(limit) = self.daily_limit {
            spending::charge(sql, account, payment, limit)?;
        }
        // Nonces that this payment skips were used without this database, and `foreign_nonces` reports
        // them.
        let text = "UPDATE accounts
                    SET skipped_nonces = skipped_nonces + COALESCE(? - next_nonce, 0), next_nonce = ? + 1
                    WHERE id = ? AND COALESCE(next_nonce, 0) <= ?";
        sql.execute(text, &[nonce.into(), nonce.into(), account.into(), nonce.into()]).map(drop)
    }
}

impl Journal for DatabaseJournal {
    fn lock(&self, chain: &ChainId, account: &Address) -> Result<Box<dyn AccountLock + '_>> {
        let wallet = WalletLock::acquire(&self.database, chain, account)?;
        // Read under the lock, so that the revision stays current until this is dropped.
        let (id, revision) = read_account(&mut wallet.sql(), *chain, *account)?;
        Ok(Box::new(DatabaseLock {
            journal: self,
            wallet,
            chain: *chain,
            address: *account,
            account: id,
            revision,
        }))
    }

    fn find_tx(&self, chain: &ChainId, id: &TxId) -> Result<Option<Vec<u8>>> {
        let text =
            "SELECT bytes FROM transactions JOIN accounts ON accounts.id = transactions.account
                    WHERE transactions.id = ? AND chain = ? AND is_rejected = 0";
        let row =
            self.database.read(|sql| sql.query_one(text, &[(*id).into(), (*chain).into()]))?;
        row.map(|row| row.get("bytes")).transpose()
    }

    fn close_job(&self, job: &JobId, ending: JobEnding<'_>) -> Result<()> {
        closing::close(&self.database, *job, ending)
    }
}

impl AccountLock for DatabaseLock<'_> {
    fn revision(&self) -> u64 {
        self.revision
    }

    fn transactions(&mut self) -> Result<Vec<StoredTx>> {
        let Some(account) = self.account else { return Ok(Vec::new()) };
        let text = "SELECT transactions.id, nonce, bytes, is_rejected, private.value AS secret
                    FROM transactions LEFT JOIN private ON private.id = transactions.secret
                    WHERE account = ? ORDER BY nonce";
        let read = |row: &SqlRow| {
            Ok(StoredTx {
                id: row.get("id")?,
                nonce: row.get("nonce")?,
                bytes: row.get("bytes")?,
                is_rejected: row.get("is_rejected")?,
                secret: row.get::<Option<_>>("secret")?.map(JobSecret),
            })
        };
        self.wallet.sql().query(text, &[account.into()])?.iter().map(read).collect()
    }

    fn commit(&mut self, change: &Change<'_>) -> Result<(), CommitError> {
        let journal = self.journal;
        let random = random().map_err(CommitError::NotApplied)?;
        // A counter would repeat itself after a restore. The column has 63 bits, and 0 means no commit.
        let revision = (u64::from_be_bytes(random) >> 1).max(1);
        let _writing =
            journal.database.locks().acquire(WRITE_LOCK).map_err(CommitError::NotApplied)?;
        let write = |sql: &mut Sql| self.write(sql, change, revision);
        let account = self.wallet.sql().try_transaction(Durability::Synced, write)?;
        self.account = Some(account);
        self.revision = revision;
        // A resubmission claims the same requests again, and must not take this job for a rival.
        if let Some(job) = change.payment.and_then(|payment| payment.job)
            && !journal.parts.is_empty()
        {
            journal.own_jobs.lock().push(job.id);
        }
        Ok(())
    }
}

impl DatabaseLock<'_> {
    /// The statements of a commit. Returns the id of the account.
    fn write(&self, sql: &mut Sql, change: &Change<'_>, revision: u64) -> Result<u64> {
        let Self { chain, address, .. } = *self;
        // A nonce is never issued twice, even if a pooler has let two clients share the lock.
        let (known_account, current) = read_account(sql, chain, address)?;
        if current != self.revision {
            return Err(unavailable(format!(
                "another client has paid from {address} without its lock"
            )));
        }
        let account = match known_account {
            Some(account) => account,
            None => sql.next_id("accounts")?,
        };
        sql.execute(
            "INSERT INTO accounts (id, chain, address, revision) VALUES (?, ?, ?, ?)
             ON CONFLICT (id) DO UPDATE SET revision = excluded.revision",
            &[account.into(), chain.into(), address.into(), revision.into()],
        )?;
        let mut private = NewPrivateRows::new(sql)?;
        store_transactions(sql, &mut private, account, change)?;
        if let Some(payment) = &change.payment {
            self.journal.store_payment(sql, &mut private, account, payment)?;
        }
        private.append(sql)?;
        Ok(account)
    }
}

/// The id of an account, if it has one yet, and its revision.
fn read_account(sql: &mut Sql, chain: ChainId, address: Address) -> Result<(Option<u64>, u64)> {
    let text = "SELECT id, revision FROM accounts WHERE chain = ? AND address = ?";
    match sql.query_one(text, &[chain.into(), address.into()])? {
        Some(row) => Ok((Some(row.get("id")?), row.get("revision")?)),
        None => Ok((None, 0)),
    }
}

fn store_transactions(
    sql: &mut Sql,
    private: &mut NewPrivateRows,
    account: u64,
    change: &Change<'_>,
) -> Result<()> {
    let replaced = change.stored.iter().map(|tx| tx.id).chain(change.removed.iter().copied());
    let mut secrets = Vec::new();
    for row in
        sql.query_in("DELETE FROM transactions WHERE id IN (?*) RETURNING secret", replaced)?
    {
        secrets.extend(row.get::<Option<u64>>("secret")?);
    }
    private::wipe(sql, secrets)?;
    let mut rows = Vec::new();
    for tx in &change.stored {
        let secret = tx.secret.map(|secret| private.add(Some(secret.0.to_vec())));
        rows.push([
            tx.id.into(),
            account.into(),
            tx.nonce.into(),
            tx.is_rejected.into(),
            secret.into(),
            tx.bytes.as_slice().into(),
        ]);
        // A job keeps the flag, because it may stay open after its transaction is removed.
        if change.payment.is_none_or(|payment| payment.job.is_none() || payment.tx.id != tx.id) {
            let text =
                "UPDATE jobs SET is_rejected = ? WHERE cost IS NULL AND account = ? AND tx_id = ?";
            sql.execute(text, &[tx.is_rejected.into(), account.into(), tx.id.into()])?;
        }
    }
    sql.insert("transactions (id, account, nonce, is_rejected, secret, bytes)", &rows)
}
