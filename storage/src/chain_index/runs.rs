//! Sorted runs: how the chain index stores entries with random keys, such as transaction ids.
//!
//! With one database row per entry, a commit would touch as many database pages as its block has
//! entries. Instead, each kind of entry has a log-structured merge tree. The entries of a commit
//! form one run of level 0, sorted by key, and the oldest runs of a level are merged into one run
//! of the next level. A run is stored as rows of about 1 KiB:
//!
//! ```text
//! [0xF3][kind][level][run u64][last key]   sorted entries, of which the last has `last key`
//! ```
//! A merge is spread over several commits, each of which moves a limited number of entries. The
//! number of runs, and with it the time of a look-up, grows with the logarithm of the number of
//! entries.
//!
//! Entries only move to higher levels, so a reader that starts at the lowest level finds all of
//! them even during a merge.
//!
//! The number of a run is at least the height of each of its entries. So a run whose number is below
//! the first stored block is deleted as a whole.

mod merge;

use bincode::{Decode, Encode};
use palisade_protocol::codec::{Canonical, decode_canonical, encode};
use palisade_protocol::limits::STATE_VALUE_BYTES_MAX;
use palisade_protocol::units::Height;

use super::rows::key_of;
use crate::kv::{Kv, ScanFlow, StoreError, WriteBatch};
use crate::record::format::array_at;

/// Approximate size of a row. Smaller rows cost more writes, and larger ones more memory: sled keeps
/// some thousand rows in its cache.
const ROW_BYTES: usize = 1 << 10;
/// Number of runs of a level that are merged into one run of the next level.
const MERGED_RUNS: u32 = 16;
/// Maximum number of rows that one step of pruning deletes.
const PRUNED_ROWS_MAX: usize = 1_024;

const DAMAGED: StoreError = StoreError::Content("a sorted run of the chain index");

/// A type of entry that is stored in sorted runs.
pub(super) trait RunEntry: Encode + Decode<()> {
    /// Kind of the rows that hold such entries.
    const KIND: u8;
    /// Number of entries that a block full of transfers adds.
    const BLOCK_ENTRIES: usize;
    /// Keys must sort as their encodings do.
    type Key: Copy + Ord + Encode;

    fn key(&self) -> Self::Key;

    /// Approximate length of the encoded entry.
    fn byte_len(&self) -> usize;
}

/// The value of a database row: consecutive entries of one run.
#[derive(Debug, Encode, Decode)]
struct RunRow<E>(Vec<E>);

impl<E: RunEntry> Canonical for RunRow<E> {
    const BYTES_MAX: usize = STATE_VALUE_BYTES_MAX;
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
struct RunLevel {
    /// Number of runs, including all that are being merged.
    runs: u32,
    entries: u64,
}

/// Identifies a run: the kind of its entries, its level, and a number that rises with every new run of the
/// level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SortedRunId {
    kind: u8,
    level: u8,
    number: u64,
}

impl SortedRunId {
    /// The lowest run that a level can have.
    const fn first(kind: u8, level: u8) -> Self {
        Self { kind, level, number: 0 }
    }

    /// The database key of the row of this run whose last entry has the encoded key `last`.
    fn key(self, last: &[u8]) -> Vec<u8> {
        key_of(self.kind, &[&[self.level], &self.number.to_be_bytes(), last])
    }

    fn of_key(key: &[u8]) -> Result<Self, StoreError> {
        let [_module, kind, level, number @ ..] = key else {
            return Err(DAMAGED);
        };
        let number = array_at(number, 0).map(u64::from_be_bytes);
        Ok(Self { kind: *kind, level: *level, number: number.ok_or(DAMAGED)? })
    }

    /// Finds the first run of the same kind at or after this one.
    fn find_next(self, kv: &dyn Kv) -> Result<Option<Self>, StoreError> {
        let mut found = None;
        kv.scan_from(&key_of(self.kind, &[]), &self.key(&[]), &mut |key, _| {
            found = Some(Self::of_key(key));
            ScanFlow::Break(())
        })?;
        found.transpose()
    }
}

/// Number and size of the runs of each level. Every commit stores this in the index's header.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(super) struct SortedRuns {
    /// The lowest `SortedRunId::number` that the next run of level 0 can get.
    next: u64,
    levels: Vec<RunLevel>,
}

impl SortedRuns {
    /// Adds the entries of a commit as a new run, and continues the merges of all levels. A commit
    /// without entries does neither. No entry may be of a height above `last`.
    pub(super) fn add<E: RunEntry>(
        &mut self,
        kv: &dyn Kv,
        batch: &mut WriteBatch,
        entries: Vec<E>,
        last: Height,
    ) -> Result<(), StoreError> {
        if entries.is_empty() {
            return Ok(());
        }
        // Move at least twice as many entries as are added, so that a merge finishes before the
        // level has collected enough runs for the next merge.
        let entries_to_move = 2 * E::BLOCK_ENTRIES.max(entries.len());
        self.merge::<E>(kv, batch, entries_to_move)?;
        self.next = self.next.max(last.0);
        self.add_run(batch, entries)
    }

    /// Deletes rows of the oldest run if all its entries are of heights below `first`. `batch` must not
    /// contain other changes of the runs.
    pub(super) fn prune<E: RunEntry>(
        &mut self,
        first: Height,
        kv: &dyn Kv,
        batch: &mut WriteBatch,
    ) -> Result<(), StoreError> {
        let Some(top) = self.levels.iter().rposition(|level| level.runs > 0) else {
            return Ok(());
        };
        let level = u8::try_from(top).map_err(|_| DAMAGED)?;
        let oldest = SortedRunId::first(E::KIND, level).find_next(kv)?.ok_or(DAMAGED)?;
        // The sources of an unfinished merge are on the level below its output, with lower numbers.
        let below = SortedRunId::first(E::KIND, level.saturating_sub(1)).find_next(kv)?;
        let is_merging = below.is_some_and(|run| run.level < level && run.number <= oldest.number);
        if oldest.number >= first.0 || is_merging {
            return Ok(());
        }
        let mut rows = Vec::new();
        kv.scan(&oldest.key(&[]), &mut |key, value| {
            rows.push((key.to_vec(), decode_canonical::<RunRow<E>>(value).map(|row| row.0.len())));
            if rows.len() > PRUNED_ROWS_MAX { ScanFlow::Break(()) } else { ScanFlow::Continue(()) }
        })?;
        let counts = &mut self.levels[top];
        counts.runs -= u32::from(rows.len() <= PRUNED_ROWS_MAX);
        for (key, entries) in rows.into_iter().take(PRUNED_ROWS_MAX) {
            counts.entries = counts.entries.saturating_sub(entries.map_err(|_| DAMAGED)? as u64);
            batch.delete(key)?;
        }
        Ok(())
    }

    fn add_run<E: RunEntry>(
        &mut self,
        batch: &mut WriteBatch,
        entries: Vec<E>,
    ) -> Result<(), StoreError> {
        let run = SortedRunId { kind: E::KIND, level: 0, number: self.next };
        self.next += 1;
        let level = self.level_mut(0);
        level.runs += 1;
        level.entries += entries.len() as u64;
        put_rows(batch, run, entries)
    }

    fn level_mut(&mut self, level: usize) -> &mut RunLevel {
        if self.levels.len() <= level {
            self.levels.resize(level + 1, RunLevel::default());
        }
        &mut self.levels[level]
    }
}

/// Appends entries to a run, split into rows of about `ROW_BYTES`. Their keys must be greater than
/// all keys that the run has already.
fn put_rows<E: RunEntry>(
    batch: &mut WriteBatch,
    run: SortedRunId,
    mut entries: Vec<E>,
) -> Result<(), StoreError> {
    entries.sort_unstable_by_key(E::key);
    // Split off rows from the end, because a row is keyed by its last entry.
    while let Some(last) = entries.last() {
        let key = run.key(&encode(&last.key()));
        let mut bytes = 0;
        let exceeds = |entry: &E| {
            bytes += entry.byte_len();
            bytes > ROW_BYTES
        };
        let first = entries.iter().rposition(exceeds).unwrap_or(0);
        let row = entries.split_off(first);
        batch.put(key, encode(&RunRow(row)))?;
    }
    Ok(())
}

/// Searches all runs for the entries with keys from `first` through `last`, and returns the lowest
/// `limit` of them in ascending order.
pub(super) fn between<E: RunEntry>(
    kv: &dyn Kv,
    (first, last): (E::Key, E::Key),
    limit: usize,
) -> Result<Vec<E>, StoreError> {
    let mut found = Vec::new();
    let mut from = SortedRunId::first(E::KIND, 0);
    while let Some(run) = from.find_next(kv)? {
        let mut found_in_run = 0;
        let mut outcome = Ok(());
        kv.scan_from(&run.key(&[]), &run.key(&encode(&first)), &mut |_, value| {
            let Ok(RunRow(row)) = decode_canonical::<RunRow<E>>(value) else {
                outcome = Err(DAMAGED);
                return ScanFlow::Break(());
            };
            let reached_last = row.last().is_none_or(|entry| entry.key() >= last);
            let wanted = row.into_iter().filter(|entry| (first..=last).contains(&entry.key()));
            let before = found.len();
            found.extend(wanted.take(limit - found_in_run));
            found_in_run += found.len() - before;
            if reached_last || found_in_run == limit {
                ScanFlow::Break(())
            } else {
                ScanFlow::Continue(())
            }
        })?;
        outcome?;
        // A look-up of a single key can stop at the first match.
        if first == last && !found.is_empty() {
            break;
        }
        from = SortedRunId { number: run.number + 1, ..run };
    }
    // An interrupted rebuild of the index starts over, so an entry can be in two runs.
    found.sort_unstable_by_key(E::key);
    found.dedup_by_key(|entry| entry.key());
    found.truncate(limit);
    Ok(found)
}

/// Tests of the sorted runs, the log-structured merge tree in which the chain index stores
/// transactions by id.
#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use palisade_protocol::digest::{Digest, TxId, sha256};

    use super::*;
    use crate::chain_index::IndexedTx;
    use crate::chain_index::txs::TxEntry;
    use crate::kv::mem::MemKv;

    const MIN_ID: TxId = TxId::ZERO;
    const MAX_ID: TxId = TxId(Digest([0xFF; 32]));

    fn entry(number: u64) -> TxEntry {
        let tx = IndexedTx { height: Height(number / 3), index: 1, failure: None };
        TxEntry { id: TxId(sha256(&number.to_be_bytes())), tx }
    }

    /// Commits the entries with these numbers as one run, as the commit of a block does.
    fn commit(kv: &MemKv, runs: &mut SortedRuns, txs: impl IntoIterator<Item = u64>) {
        let mut batch = WriteBatch::new();
        let txs: Vec<TxEntry> = txs.into_iter().map(entry).collect();
        let last = txs.iter().map(|entry| entry.tx.height).max().unwrap_or_default();
        runs.add(kv, &mut batch, txs, last).unwrap();
        kv.commit(&batch).unwrap();
    }

    fn find(kv: &MemKv, id: &TxId) -> Option<IndexedTx> {
        let found = between::<TxEntry>(kv, (*id, *id), 1).unwrap();
        found.into_iter().next().map(|entry| entry.tx)
    }

    #[test]
    fn runs_behave_like_a_btree_map_across_merges() {
        let kv = MemKv::new();
        let mut runs = SortedRuns::default();
        let mut model = BTreeMap::new();
        for number in 0..400_u64 {
            let txs = number * 10..number * 10 + number % 7;
            model.extend(txs.clone().map(entry).map(|entry| (entry.id, entry.tx)));
            commit(&kv, &mut runs, txs);
        }
        assert!(
            runs.levels.len() == 3 && runs.levels.iter().all(|level| level.runs <= 17),
            "{runs:?}"
        );
        for (id, tx) in &model {
            assert_eq!(find(&kv, id).as_ref(), Some(tx));
        }
        assert_eq!(find(&kv, &entry(9).id), None);
        let ids: Vec<TxId> = model.keys().copied().collect();
        for (first, last, limit) in [(0, 9, 99), (3, 700, 40), (5, 5, 1), (1_000, 1_150, 1_000)] {
            let found: Vec<TxId> = between::<TxEntry>(&kv, (ids[first], ids[last]), limit)
                .unwrap()
                .iter()
                .map(|entry| entry.id)
                .collect();
            assert_eq!(found, ids[first..=last][..limit.min(last + 1 - first)]);
        }
    }

    /// Goal: pruning bounds the runs and keeps every entry of a stored block, also during merges.
    /// Method: each commit adds a height, moves few entries, and prunes all but the last 100 heights.
    #[test]
    fn pruning_keeps_the_entries_of_stored_blocks() {
        let kv = MemKv::new();
        let mut runs = SortedRuns::default();
        for height in 0..600_u64 {
            let mut batch = WriteBatch::new();
            runs.merge::<TxEntry>(&kv, &mut batch, 6).unwrap();
            runs.add_run(&mut batch, (height * 3..height * 3 + 3).map(entry).collect()).unwrap();
            kv.commit(&batch).unwrap();
            let first = Height(height).minus(100);
            let mut batch = WriteBatch::new();
            runs.prune::<TxEntry>(first, &kv, &mut batch).unwrap();
            kv.commit(&batch).unwrap();
            let found = between::<TxEntry>(&kv, (MIN_ID, MAX_ID), usize::MAX).unwrap();
            let kept = found.iter().filter(|entry| entry.tx.height >= first).count();
            assert_eq!(kept as u64, 3 * (height + 1 - first.0), "at height {height}");
            assert!(found.len() <= 3 * 120, "{} entries at height {height}", found.len());
        }
    }

    /// Each commit moves so few entries that a merge takes many commits, and several levels are merged
    /// at the same time. Consecutive commits overlap by one transaction, which is thus indexed twice.
    #[test]
    fn every_entry_is_found_once_during_a_merge() {
        let kv = MemKv::new();
        let mut runs = SortedRuns::default();
        let mut expected = Vec::new();
        for number in 0..600_u64 {
            let mut txs: Vec<TxEntry> = (number * 3..number * 3 + 4).map(entry).collect();
            let mut batch = WriteBatch::new();
            runs.merge::<TxEntry>(&kv, &mut batch, 2 * txs.len()).unwrap();
            runs.add_run(&mut batch, txs.clone()).unwrap();
            kv.commit(&batch).unwrap();
            expected.append(&mut txs);
            if number % 10 == 0 {
                expected.sort_unstable_by_key(|entry| entry.id);
                expected.dedup_by_key(|entry| entry.id);
                let found = between::<TxEntry>(&kv, (MIN_ID, MAX_ID), usize::MAX).unwrap();
                assert!(found == expected, "after commit {number}");
            }
        }
        assert!(
            runs.levels.len() == 3 && runs.levels.iter().all(|level| level.runs <= 33),
            "{runs:?}"
        );
    }

    /// Goal: runs of full blocks are merged over several commits, each of which moves a limited number
    /// of entries. Method: fill level 0 with long runs, then count the entries that small commits move.
    #[test]
    fn long_runs_are_merged_in_steps() {
        let kv = MemKv::new();
        let mut runs = SortedRuns::default();
        let run_len = 4_200;
        for number in 0..17 {
            commit(&kv, &mut runs, number * run_len..(number + 1) * run_len);
        }
        assert_eq!((runs.levels.len(), runs.levels[0].runs), (1, 17));
        let mut merged = 0;
        for number in 17 * run_len..17 * run_len + 5 {
            commit(&kv, &mut runs, [number]);
            let moved = runs.levels[1].entries - merged;
            assert!(moved < 20_000, "{moved} entries in one commit");
            merged += moved;
        }
        assert_eq!(merged, 16 * run_len);
        assert_eq!((runs.levels[0].runs, runs.levels[1].runs), (6, 1));
        for number in [7, 16 * run_len - 1, 16 * run_len, 17 * run_len] {
            let found = find(&kv, &entry(number).id);
            assert_eq!(found, Some(entry(number).tx));
        }
    }
}
