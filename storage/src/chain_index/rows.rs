//! Encoding of the rows that a block adds to the chain index. The caller collects them in
//! [`IndexRows`], and the state thread commits them with the state. The parent module lists the key
//! layouts.

use protocol::codec::encode;
use protocol::digest::{Address, JobId, TxId};
use protocol::events::{Event, Events};
use protocol::units::Height;
use protocol::validators::ValidatorSet;

use super::accounts::AccountTx;
use super::txs::TxEntry;
use super::{EventId, IndexHeader, IndexRuns, IndexedEvidence, IndexedTx, MODULE, kind};
use crate::kv::{Batch, Kv, StoreError};

/// Rows to add to the chain index with the next commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndexRows {
    /// Keys and values that are written to the database as they are.
    rows: Vec<(Vec<u8>, Vec<u8>)>,
    /// Entries for the sorted runs of transactions by id (`super::runs`).
    txs: Vec<TxEntry>,
    /// Entries for the sorted runs of transactions by account.
    accounts: Vec<AccountTx>,
}

impl IndexRows {
    fn put(&mut self, kind: u8, key: &[&[u8]], value: Vec<u8>) {
        self.rows.push((key_of(kind, key), value));
    }

    /// The number of plain rows plus the number of entries for sorted runs.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.rows.len() + self.txs.len() + self.accounts.len()
    }

    /// Whether there is nothing to add.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds the rows of another block.
    pub fn append(&mut self, mut other: Self) {
        self.rows.append(&mut other.rows);
        self.txs.append(&mut other.txs);
        self.accounts.append(&mut other.accounts);
    }

    /// Adds an included transaction, with the accounts that it concerns.
    pub fn tx(&mut self, id: TxId, tx: IndexedTx, accounts: &[Address]) {
        let position = tx.position();
        let entry = |account: &Address| AccountTx::new(*account, position);
        self.accounts.extend(accounts.iter().map(entry));
        self.txs.push(TxEntry { id, tx });
    }

    /// Adds the rows for an event: one under its job if it has one, and one more if it queues a
    /// job, reports a slash or names a block.
    pub fn event(&mut self, id: EventId, event: &Event) {
        let (height, index) = (id.height.0.to_be_bytes(), id.index.to_be_bytes());
        // Only a list of events implements `Canonical`, so the value is a list of one.
        let value = || encode(&Events(vec![event.clone()]));
        if let Some(job) = event.job() {
            self.put(kind::JOB_EVENT, &[job.as_bytes(), &height, &index], value());
        }
        match event {
            Event::Queued { job, .. } => {
                self.put(kind::JOB, &[&newest_first(id)], job.as_bytes().to_vec());
            }
            Event::Slashed { .. } => self.put(kind::SLASH, &[&height, &index], value()),
            // Block ids are random like transaction ids, but a block adds only one. A plain row
            // therefore touches a single database page, and no sorted run is needed.
            Event::Block { id, .. } => self.put(kind::BLOCK, &[id.as_bytes()], height.to_vec()),
            _ => {}
        }
    }

    /// Adds accepted evidence under the id of the event that reports it.
    pub fn evidence(&mut self, id: EventId, evidence: &IndexedEvidence) {
        let (height, index) = (id.height.0.to_be_bytes(), id.index.to_be_bytes());
        self.put(kind::EVIDENCE, &[&height, &index], encode(evidence));
    }

    /// Adds the final record of a job that ended at this height.
    pub fn job_record(&mut self, job: &JobId, end: Height, record: &[u8]) {
        let value = [&end.0.to_be_bytes(), record].concat();
        self.put(kind::JOB_RECORD, &[job.as_bytes()], value);
    }

    /// Adds the validator set that is in force from this height on.
    pub fn validator_set(&mut self, from: Height, set: &ValidatorSet) {
        let key = (!from.0).to_be_bytes();
        self.put(kind::VALIDATOR_SET, &[&key], encode(set));
    }

    /// Adds the rows to `batch`. `runs` must describe the sorted runs that `kv` holds now, and is
    /// updated to describe them after the batch is committed.
    pub(crate) fn put_into(
        self,
        batch: &mut Batch,
        kv: &dyn Kv,
        runs: &mut IndexRuns,
    ) -> Result<(), StoreError> {
        let mut rows = self.rows.into_iter();
        rows.try_for_each(|(key, value)| batch.put(key, value))?;
        runs.txs.add(kv, batch, self.txs)?;
        runs.accounts.add(kv, batch, self.accounts)
    }
}

impl IndexHeader {
    pub(crate) fn put_into(&self, batch: &mut Batch) -> Result<(), StoreError> {
        batch.put(super::HEADER_KEY.to_vec(), encode(self))
    }
}

/// Joins the parts of a row's key.
pub(super) fn key_of(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut key = vec![MODULE, kind];
    parts.iter().for_each(|part| key.extend_from_slice(part));
    key
}

/// Encodes an event id with all bits inverted, so that later events sort first.
pub(super) fn newest_first(id: EventId) -> [u8; 12] {
    let mut bytes = [0; 12];
    bytes[..8].copy_from_slice(&(!id.height.0).to_be_bytes());
    bytes[8..].copy_from_slice(&(!id.index).to_be_bytes());
    bytes
}
