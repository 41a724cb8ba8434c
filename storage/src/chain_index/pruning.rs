//! Removes what the chain index knows about pruned blocks. The state thread takes one bounded step after
//! each commit, so readers may still find a part of it for a while.

use palisade_protocol::units::Height;

use super::accounts::AccountTx;
use super::block_ids::BlockEntry;
use super::jobs::{JobHeight, queued_key};
use super::reader::{DAMAGED, read_rows};
use super::rows::key_of;
use super::txs::TxEntry;
use super::{HistoryLog, IndexHeader, earnings, kind};
use crate::kv::{Kv, ScanFlow, StoreError, WriteBatch};

/// Maximum number of heights, and of segments of the history log, that one step removes.
const HEIGHTS_PER_STEP: usize = 256;
const SEGMENTS_PER_STEP: usize = 16;

impl IndexHeader {
    /// Adds to `batch` the next deletions of data from heights below `first`; nothing if there are none.
    pub(crate) fn prune(
        &mut self,
        first: Height,
        kv: &dyn Kv,
        log: &HistoryLog,
        batch: &mut WriteBatch,
    ) -> Result<(), StoreError> {
        prune_heights(first, kv, batch)?;
        prune_segments(first, kv, log, batch)?;
        self.runs.txs.prune::<TxEntry>(first, kv, batch)?;
        self.runs.accounts.prune::<AccountTx>(first, kv, batch)?;
        self.runs.blocks.prune::<BlockEntry>(first, kv, batch)?;
        earnings::prune(first, kv, batch)?;
        self.runs.jobs.prune::<JobHeight>(first, kv, batch)
    }
}

/// The first keys of a kind whose heights are below `first`.
fn keys_below(kind: u8, first: Height, kv: &dyn Kv) -> Result<Vec<Vec<u8>>, StoreError> {
    let end = key_of(kind, &[&first.0.to_be_bytes()]);
    let mut rows = Vec::new();
    kv.scan(&key_of(kind, &[]), &mut |key, _| {
        if key >= end.as_slice() || rows.len() >= HEIGHTS_PER_STEP {
            return ScanFlow::Break(());
        }
        rows.push(key.to_vec());
        ScanFlow::Continue(())
    })?;
    Ok(rows)
}

fn prune_heights(first: Height, kv: &dyn Kv, batch: &mut WriteBatch) -> Result<(), StoreError> {
    for key in keys_below(kind::FRONTIER_BASE, first, kv)? {
        batch.delete(key)?;
    }
    for key in keys_below(kind::HEIGHT, first, kv)? {
        let height = key.last_chunk().ok_or(DAMAGED)?;
        batch.delete(queued_key(Height(u64::from_be_bytes(*height))))?;
        batch.delete(key)?;
    }
    Ok(())
}

/// Deletes each file before its row, so that a crash leaves no file without a row.
fn prune_segments(
    first: Height,
    kv: &dyn Kv,
    log: &HistoryLog,
    batch: &mut WriteBatch,
) -> Result<(), StoreError> {
    let prefix = key_of(kind::SEGMENT, &[]);
    let read = |key: &[u8], value: &[u8]| {
        let (segment, highest) = key.last_chunk().zip(value.first_chunk()).ok_or(DAMAGED)?;
        Ok((u32::from_be_bytes(*segment), Height(u64::from_be_bytes(*highest))))
    };
    for (segment, highest) in read_rows(kv, (&prefix, &prefix), SEGMENTS_PER_STEP, read)? {
        if highest < first {
            log.remove(segment)?;
            batch.delete(key_of(kind::SEGMENT, &[&segment.to_be_bytes()]))?;
        }
    }
    Ok(())
}
