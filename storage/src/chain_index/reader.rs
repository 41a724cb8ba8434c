//! Queries of the chain index, which may run while the state thread adds new blocks. The parent
//! module lists the key layouts. The `*_between` queries let the API find ids by their prefix.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use palisade_protocol::codec::{Canonical, decode_canonical};
use palisade_protocol::digest::{Address, BlockId, TxId};
use palisade_protocol::events::{Event, Events};
use palisade_protocol::units::Height;
use palisade_protocol::validators::ValidatorSet;
use parking_lot::{Condvar, Mutex};

use super::block_ids::BlockEntry;
use super::history_log::height_key;
use super::rows::key_of;
use super::runs::between;
use super::txs::TxEntry;
use super::{
    Coverage, EventId, HistoryLog, IndexedEvent, IndexedEvidence, IndexedTx, TxPosition, accounts,
    kind,
};
use crate::kv::shared_kv::SharedKv;
use crate::kv::{Kv, ScanFlow, StoreError};

/// The indexed heights. The state thread updates them, and readers can wait for a height.
#[derive(Debug, Default)]
pub(crate) struct IndexProgress {
    coverage: Mutex<Coverage>,
    changed: Condvar,
}

impl IndexProgress {
    pub(crate) fn get(&self) -> Coverage {
        *self.coverage.lock()
    }

    pub(crate) fn set(&self, coverage: Coverage) {
        *self.coverage.lock() = coverage;
        self.changed.notify_all();
    }
}

/// Reads the chain index. Cheap to clone.
#[derive(Clone)]
pub struct ChainIndex {
    pub(super) kv: SharedKv,
    pub(super) log: Arc<HistoryLog>,
    progress: Arc<IndexProgress>,
}

impl fmt::Debug for ChainIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChainIndex").field("progress", &self.progress).finish_non_exhaustive()
    }
}

type Result<T> = std::result::Result<T, StoreError>;

pub(super) const DAMAGED: StoreError = StoreError::Content("a row of the chain index");

pub(super) fn decode<T: Canonical>(bytes: &[u8]) -> Result<T> {
    decode_canonical(bytes).map_err(|_| DAMAGED)
}

fn event_of(bytes: &[u8]) -> Result<Event> {
    let Events(events) = decode(bytes)?;
    events.into_iter().next().ok_or(DAMAGED)
}

/// Decodes the event id at the end of a key.
fn event_id_of(key: &[u8]) -> Result<EventId> {
    let (key, index) = key.split_last_chunk().ok_or(DAMAGED)?;
    let (_, height) = key.split_last_chunk().ok_or(DAMAGED)?;
    Ok(EventId { height: Height(u64::from_be_bytes(*height)), index: u32::from_be_bytes(*index) })
}

/// Reads at most `limit` rows whose keys start with `prefix`, from the key `first` on.
pub(super) fn read_rows<T>(
    kv: &dyn Kv,
    (prefix, first): (&[u8], &[u8]),
    limit: usize,
    read: impl Fn(&[u8], &[u8]) -> Result<T>,
) -> Result<Vec<T>> {
    let mut found = Vec::new();
    kv.scan_from(prefix, first, &mut |key, value| {
        if found.len() < limit {
            found.push(read(key, value));
        }
        if found.len() < limit { ScanFlow::Continue(()) } else { ScanFlow::Break(()) }
    })?;
    found.into_iter().collect()
}

impl ChainIndex {
    pub(crate) const fn new(
        kv: SharedKv,
        log: Arc<HistoryLog>,
        progress: Arc<IndexProgress>,
    ) -> Self {
        Self { kv, log, progress }
    }

    /// The highest height that still needs indexing, as after a start from a snapshot;
    /// zero if there is none. A node that lacks the first blocks
    /// cannot index the missing heights and resets this to zero, although its index is incomplete.
    /// Queries on such a node omit the blocks that were never indexed, without an error.
    #[must_use]
    pub fn missing_through(&self) -> Height {
        self.progress.get().missing_through
    }

    /// The last indexed height.
    pub(crate) fn last(&self) -> Height {
        self.progress.get().last
    }

    /// The lowest height from which on no block is missing in the index. `first` is that of the oldest
    /// block that is kept, below which pruning removes rows.
    pub fn complete_from(&self, first: Height) -> Result<Height> {
        let Coverage { last, missing_through } = self.progress.get();
        let prefix = key_of(kind::HEIGHT, &[]);
        let from = first.max(missing_through.next());
        let height_of = |key: &[u8], _: &[u8]| {
            key.last_chunk().map(|height| Height(u64::from_be_bytes(*height))).ok_or(DAMAGED)
        };
        let lowest =
            self.kv.with(|kv| read_rows(kv, (&prefix, &height_key(from)), 1, height_of))?;
        Ok(lowest.first().copied().unwrap_or(last.next()))
    }

    /// Waits until the index has reached `height`; `false` if that takes longer than `timeout`.
    #[must_use]
    pub fn wait_for(&self, height: Height, timeout: Duration) -> bool {
        let is_behind = |coverage: &mut Coverage| coverage.last < height;
        let mut coverage = self.progress.coverage.lock();
        self.progress.changed.wait_while_for(&mut coverage, is_behind, timeout);
        coverage.last >= height
    }

    /// Finds an included transaction.
    pub fn tx(&self, id: &TxId) -> Result<Option<IndexedTx>> {
        let found = self.kv.with(|kv| between::<TxEntry>(kv, (*id, *id), 1))?;
        Ok(found.into_iter().next().map(|entry| entry.tx))
    }

    /// Ids of included transactions from `first` through `last`, in ascending order, at most `limit`.
    pub fn txs_between(&self, first: &TxId, last: &TxId, limit: usize) -> Result<Vec<TxId>> {
        let range = (*first, *last);
        let found = self.kv.with(|kv| between::<TxEntry>(kv, range, limit))?;
        Ok(found.into_iter().map(|entry| entry.id).collect())
    }

    /// Returns the positions of at most `limit` transactions that concern an account, newest first.
    /// If `before` is given, the list starts with the transaction that precedes it.
    pub fn account_txs(
        &self,
        account: &Address,
        before: Option<TxPosition>,
        limit: usize,
    ) -> Result<Vec<TxPosition>> {
        self.kv.with(|kv| accounts::positions(kv, *account, before, limit))
    }

    /// Blocks with ids from `first` through `last`, in ascending order of their ids, at most `limit`.
    pub fn blocks_between(
        &self,
        first: &BlockId,
        last: &BlockId,
        limit: usize,
    ) -> Result<Vec<(BlockId, Height)>> {
        let found = self.kv.with(|kv| between::<BlockEntry>(kv, (*first, *last), limit))?;
        Ok(found.into_iter().map(|entry| (entry.id, entry.height)).collect())
    }

    /// The events of a block; `None` if it is pruned or not indexed.
    pub fn events(&self, height: Height) -> Result<Option<Vec<Event>>> {
        let block = self.kv.with(|kv| self.log.read(kv, height))?;
        Ok(block.map(|block| block.events()))
    }

    /// All accepted evidence, oldest first.
    pub fn evidence(&self) -> Result<Vec<IndexedEvidence>> {
        self.read_all(kind::EVIDENCE, |_, value| decode(value))
    }

    /// All `Slashed` events, oldest first.
    pub fn slashes(&self) -> Result<Vec<IndexedEvent>> {
        self.read_all(kind::SLASH, indexed_event)
    }

    /// The validator set in force at a height.
    pub fn validator_set(&self, height: Height) -> Result<Option<ValidatorSet>> {
        let prefix = key_of(kind::VALIDATOR_SET, &[]);
        let first = key_of(kind::VALIDATOR_SET, &[&(!height.0).to_be_bytes()]);
        let read_set = |_: &[u8], value: &[u8]| decode(value);
        let found = self.kv.with(|kv| read_rows(kv, (&prefix, &first), 1, read_set))?;
        Ok(found.into_iter().next())
    }

    fn read_all<T>(&self, kind: u8, read: impl Fn(&[u8], &[u8]) -> Result<T>) -> Result<Vec<T>> {
        let prefix = key_of(kind, &[]);
        self.kv.with(|kv| read_rows(kv, (&prefix, &prefix), usize::MAX, read))
    }
}

/// Decodes the inverted height at the end of a key.
pub(super) fn first_height_of(key: &[u8]) -> Result<Height> {
    let inverted = key.last_chunk().ok_or(DAMAGED)?;
    Ok(Height(!u64::from_be_bytes(*inverted)))
}

fn indexed_event(key: &[u8], value: &[u8]) -> Result<IndexedEvent> {
    Ok(IndexedEvent { id: event_id_of(key)?, event: event_of(value)? })
}
