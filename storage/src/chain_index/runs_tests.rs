//! Tests of the sorted runs, the log-structured merge tree in which the chain index stores
//! transactions by id.

use std::collections::BTreeMap;

use protocol::digest::{Digest, TxId, sha256};
use protocol::units::Height;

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
fn commit(kv: &MemKv, runs: &mut Runs, txs: impl IntoIterator<Item = u64>) {
    let mut batch = Batch::new();
    let txs: Vec<TxEntry> = txs.into_iter().map(entry).collect();
    runs.add(kv, &mut batch, txs).unwrap();
    kv.commit(&batch).unwrap();
}

fn find(kv: &MemKv, id: &TxId) -> Option<IndexedTx> {
    let found = between::<TxEntry>(kv, (*id, *id), 1).unwrap();
    found.into_iter().next().map(|entry| entry.tx)
}

#[test]
fn runs_behave_like_a_btree_map_across_merges() {
    let (kv, mut runs) = (MemKv::new(), Runs::default());
    let mut model = BTreeMap::new();
    for number in 0..400_u64 {
        let txs = number * 10..number * 10 + number % 7;
        model.extend(txs.clone().map(entry).map(|entry| (entry.id, entry.tx)));
        commit(&kv, &mut runs, txs);
    }
    assert!(runs.levels.len() == 3 && runs.levels.iter().all(|level| level.runs <= 17), "{runs:?}");
    for (id, tx) in &model {
        assert_eq!(find(&kv, id).as_ref(), Some(tx));
    }
    assert_eq!(find(&kv, &entry(9).id), None);
    let ids: Vec<TxId> = model.keys().copied().collect();
    for (first, last, limit) in [(0, 9, 99), (3, 700, 40), (5, 5, 1), (1_000, 1_150, 1_000)] {
        let found = between::<TxEntry>(&kv, (ids[first], ids[last]), limit).unwrap();
        let found: Vec<TxId> = found.iter().map(|entry| entry.id).collect();
        assert_eq!(found, ids[first..=last][..limit.min(last + 1 - first)]);
    }
}

/// Older releases stored one row per transaction, under the key `[0xF3][1][id]`.
#[test]
fn rows_of_an_older_release_are_ignored() {
    let (kv, mut batch) = (MemKv::new(), Batch::new());
    let old = [&[0xF3, 1][..], entry(1).id.as_bytes()].concat();
    batch.put(old, encode(&entry(1).tx)).unwrap();
    kv.commit(&batch).unwrap();
    commit(&kv, &mut Runs::default(), [2]);
    assert_eq!(find(&kv, &entry(1).id), None);
    assert_eq!(find(&kv, &entry(2).id), Some(entry(2).tx));
}

/// Each commit moves so few entries that a merge takes many commits, and several levels are merged
/// at the same time. Consecutive commits overlap by one transaction, which is thus indexed twice.
#[test]
fn every_entry_is_found_once_during_a_merge() {
    let (kv, mut runs) = (MemKv::new(), Runs::default());
    let mut expected = Vec::new();
    for number in 0..600_u64 {
        let mut txs: Vec<TxEntry> = (number * 3..number * 3 + 4).map(entry).collect();
        let mut batch = Batch::new();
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
    assert!(runs.levels.len() == 3 && runs.levels.iter().all(|level| level.runs <= 33), "{runs:?}");
}

/// Goal: runs of full blocks are merged over several commits, each of which moves a limited number
/// of entries. Method: fill level 0 with long runs, then count the entries that small commits move.
#[test]
fn long_runs_are_merged_in_steps() {
    let (kv, mut runs) = (MemKv::new(), Runs::default());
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
