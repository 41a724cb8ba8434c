//! Encoding of the rows that a block adds to the chain index. The caller collects them in
//! [`IndexRows`], and the state thread commits them with the state. The parent module lists the key
//! layouts.

use std::collections::BTreeMap;

use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Address, JobId, TxId};
use palisade_protocol::earnings::Earning;
use palisade_protocol::events::{Event, Events};
use palisade_protocol::units::{Height, TimeMs};
use palisade_protocol::validators::ValidatorSet;

use super::accounts::AccountTx;
use super::block_history::BlockHistory;
use super::block_ids::BlockEntry;
use super::earnings::{self, BlockEarnings};
use super::history_log::NewBlock;
use super::jobs::{JobHeight, queued_key};
use super::txs::TxEntry;
use super::{
    BlockResults, EventId, HistoryLog, IndexHeader, IndexedEvidence, IndexedTx, MODULE, kind,
};
use crate::kv::{Kv, StoreError, WriteBatch};

/// Rows to add to the chain index with the next commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndexRows {
    /// Keys and values that are written to the database as they are.
    rows: Vec<(Vec<u8>, Vec<u8>)>,
    /// Entries for the sorted runs of transactions by id (`super::runs`).
    txs: Vec<TxEntry>,
    /// Entries for the sorted runs of transactions by account.
    accounts: Vec<AccountTx>,
    /// Entries for the sorted runs of jobs.
    jobs: Vec<JobHeight>,
    /// Entries for the sorted runs of blocks.
    block_ids: Vec<BlockEntry>,
    /// Blocks for the daily sums of earnings.
    earnings: Vec<BlockEarnings>,
    /// Blocks for the history log.
    blocks: Vec<NewBlock>,
    /// Rows that several blocks share (`super::results`). They are written unless they exist.
    shared: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl IndexRows {
    fn put(&mut self, kind: u8, key: &[&[u8]], value: Vec<u8>) {
        self.rows.push((key_of(kind, key), value));
    }

    /// The number of rows and of entries for sorted runs.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.rows.len()
            + self.txs.len()
            + self.accounts.len()
            + self.jobs.len()
            + self.block_ids.len()
            + self.earnings.len()
            + self.blocks.len()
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
        self.jobs.append(&mut other.jobs);
        self.block_ids.append(&mut other.block_ids);
        self.earnings.append(&mut other.earnings);
        self.blocks.append(&mut other.blocks);
        self.shared.append(&mut other.shared);
    }

    /// Adds an included transaction, with the accounts that it concerns.
    pub fn tx(&mut self, id: TxId, tx: IndexedTx, accounts: &[Address]) {
        let position = tx.position();
        let entry = |account: &Address| AccountTx::new(*account, position);
        self.accounts.extend(accounts.iter().map(entry));
        self.txs.push(TxEntry { id, tx });
    }

    /// Adds the events and results of a block, and the encoded records of the jobs that ended in it.
    pub fn block(
        &mut self,
        height: Height,
        events: &[Event],
        records: BTreeMap<JobId, Vec<u8>>,
        results: BlockResults,
    ) {
        let height_bytes = height.0.to_be_bytes();
        let mut has_queued = false;
        for (index, event) in (0_u32..).zip(events) {
            match event {
                Event::Queued { .. } => has_queued = true,
                // Only a list of events implements `Canonical`, so the value is a list of one.
                Event::Slashed { .. } => {
                    let value = encode(&Events(vec![event.clone()]));
                    self.put(kind::SLASH, &[&height_bytes, &index.to_be_bytes()], value);
                }
                Event::Block { id, .. } => self.block_ids.push(BlockEntry { id: *id, height }),
                _ => {}
            }
        }
        if has_queued {
            self.rows.push((queued_key(height), Vec::new()));
        }
        self.shared.extend([results.base_row(height)]);
        let history = BlockHistory::new(events, records, results.without_base());
        let mut jobs: Vec<_> =
            history.jobs.iter().map(|(id, _)| JobHeight::new(id, height)).collect();
        // The keys within a run must differ, and two ids may have the same start.
        jobs.dedup();
        self.jobs.append(&mut jobs);
        self.blocks.push(NewBlock { height, history });
    }

    /// Adds the earnings of a block. A block without any must be added too, or it counts as missing.
    pub fn earnings(&mut self, height: Height, time_ms: TimeMs, earnings: Vec<Earning>) {
        self.earnings.push(BlockEarnings { height, time_ms, earnings });
    }

    /// Adds accepted evidence under the id of the event that reports it.
    pub fn evidence(&mut self, id: EventId, evidence: &IndexedEvidence) {
        let height = id.height.0.to_be_bytes();
        let index = id.index.to_be_bytes();
        self.put(kind::EVIDENCE, &[&height, &index], encode(evidence));
    }

    /// Adds the validator set that is in force from this height on.
    pub fn validator_set(&mut self, from: Height, set: &ValidatorSet) {
        let key = (!from.0).to_be_bytes();
        self.put(kind::VALIDATOR_SET, &[&key], encode(set));
    }

    /// Adds the rows to `batch`. `header` must describe the runs that `kv` holds now and the end of
    /// `log`, and is updated to describe them after the batch is committed.
    pub(crate) fn put_into(
        self,
        batch: &mut WriteBatch,
        kv: &dyn Kv,
        log: &HistoryLog,
        header: &mut IndexHeader,
    ) -> Result<(), StoreError> {
        let mut rows = self.rows.into_iter();
        rows.try_for_each(|(key, value)| batch.put(key, value))?;
        for (key, value) in self.shared {
            if kv.get(&key)?.is_none() {
                batch.put(key, value)?;
            }
        }
        earnings::add(self.earnings, kv, batch)?;
        log.append(self.blocks, batch, &mut header.log_end)?;
        let runs = &mut header.runs;
        let last = header.coverage.last;
        runs.txs.add(kv, batch, self.txs, last)?;
        runs.accounts.add(kv, batch, self.accounts, last)?;
        runs.blocks.add(kv, batch, self.block_ids, last)?;
        runs.jobs.add(kv, batch, self.jobs, last)
    }
}

impl IndexHeader {
    pub(crate) fn put_into(&self, batch: &mut WriteBatch) -> Result<(), StoreError> {
        batch.put(super::HEADER_KEY.to_vec(), encode(self))
    }
}

/// Joins the parts of a row's key.
pub(super) fn key_of(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut key = vec![MODULE, kind];
    parts.iter().for_each(|part| key.extend_from_slice(part));
    key
}
