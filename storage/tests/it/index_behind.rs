//! Goal: the chain index covers every committed block, or reports which heights are missing.
//! Method: commit blocks with known index rows and read them back after restarts. Then delete the
//! index from the database.

use std::path::Path;
use std::time::Duration;

use palisade_protocol::digest::{Address, BlockId, Digest, JobId, TxId, ValidatorId, sha256};
use palisade_protocol::events::{Event, Offence};
use palisade_protocol::units::{Amount, Height};
use palisade_protocol::validators::{ValidatorEntry, ValidatorSet};
use palisade_storage::StorageHandle;
use palisade_storage::chain_index::{ChainIndex, IndexRows, IndexedTx, TxFailure, TxPosition};
use palisade_storage::kv::sled::SledKv;
use palisade_storage::kv::{Kv, ScanFlow, WriteBatch};

use crate::light_blocks::results;
use crate::setup::{ask, block, home, key, open, state};

const NO_WAIT: Duration = Duration::ZERO;
/// Every transaction concerns the first account, and every third one also the second.
const ACCOUNTS: [Address; 2] = [Address([1; 20]), Address([2; 20])];

fn tx(height: u64) -> TxId {
    TxId(sha256(&height.to_be_bytes()))
}

fn job(height: u64) -> JobId {
    JobId(Digest([u8::try_from(height).unwrap(); 32]))
}

fn block_id(height: u64) -> BlockId {
    BlockId(sha256(&(!height).to_be_bytes()))
}

fn events(height: u64) -> [Event; 3] {
    let job = job(height);
    let tx = tx(height);
    let client = Address([1; 20]);
    let amount = Amount(height);
    let slashed = Event::Slashed {
        validator: ValidatorId::ZERO,
        offence: Offence::WrongResult,
        amount,
        burned: amount,
        job: Some(job),
        evidence: None,
    };
    let payer = client;
    [Event::Locked { job, payer, amount }, Event::Queued { job, client, tx }, slashed]
}

fn block_events(height: u64) -> Vec<Event> {
    let id = block_id(height);
    let builder = ValidatorId::ZERO;
    let committed = Event::Block { height: Height(height), id, builder, txs: 1 };
    let [locked, queued, slashed] = events(height);
    vec![locked, committed, queued, slashed]
}

/// A validator set that is different for each height.
fn validator_set(height: u64) -> ValidatorSet {
    ValidatorSet::new(vec![ValidatorEntry {
        id: ValidatorId::ZERO,
        consensus_key: key().public(),
        power: height,
    }])
}

/// The index rows of a block with one transaction, at position 3, which fails at even heights.
fn rows(height: u64) -> IndexRows {
    let mut rows = IndexRows::default();
    let failure = height
        .is_multiple_of(2)
        .then(|| TxFailure { code: "tx.balance".to_owned(), detail: format!("{height}") });
    let index = 3;
    let entry = IndexedTx { height: Height(height), index, failure };
    let accounts = if height.is_multiple_of(3) { 2 } else { 1 };
    rows.tx(tx(height), entry, &ACCOUNTS[..accounts]);
    let records = [(job(height), b"record".to_vec())].into();
    rows.block(Height(height), &block_events(height), records, results(height));
    rows.validator_set(Height(height), &validator_set(height));
    rows
}

fn commit(handle: &StorageHandle, height: u64, index: IndexRows) {
    let state = palisade_storage::state::StateCommit { index, ..state(height) };
    ask(|answer| handle.commit_block(block(height), state, answer)).unwrap();
}

fn assert_account_txs_indexed(index: &ChainIndex, heights: std::ops::RangeInclusive<u64>) {
    let found = |account, before, limit| {
        let found = index.account_txs(account, before, limit).unwrap();
        assert!(found.iter().all(|tx| tx.index == 3));
        let heights = found.iter().map(|tx| tx.height.0);
        heights.collect::<Vec<u64>>()
    };
    let newest_first: Vec<u64> = heights.rev().collect();
    assert_eq!(found(&ACCOUNTS[0], None, usize::MAX), newest_first);
    let before = Some(TxPosition { height: Height(newest_first[1]), index: 3 });
    assert_eq!(found(&ACCOUNTS[0], before, 3), newest_first[2..5]);
    let thirds = newest_first.iter().filter(|height| height.is_multiple_of(3));
    let thirds: Vec<u64> = thirds.copied().collect();
    assert_eq!(found(&ACCOUNTS[1], None, usize::MAX), thirds);
    assert!(found(&Address([3; 20]), None, 1).is_empty());
}

/// Asserts that every query of the index returns exactly the `rows` of these heights.
fn assert_indexed(index: &ChainIndex, heights: std::ops::RangeInclusive<u64>) {
    for height in heights.clone() {
        let entry = index.tx(&tx(height)).unwrap().unwrap();
        assert_eq!((entry.height, entry.index), (Height(height), 3));
        assert_eq!(entry.failure.is_some(), height % 2 == 0);
        let found = index.job(&job(height)).unwrap();
        let found_events: Vec<_> = found.events.iter().map(|found| found.event.clone()).collect();
        assert_eq!(found_events, events(height));
        assert_eq!(found.record, Some((Height(height), b"record".to_vec())));
        assert_eq!(index.block_results(Height(height)).unwrap(), Some(results(height)));
        assert_eq!(index.events(Height(height)).unwrap(), Some(block_events(height)));
        assert_eq!(index.validator_set(Height(height)).unwrap(), Some(validator_set(height)));
    }
    let newest_first: Vec<_> = heights.clone().rev().map(job).collect();
    assert_eq!(index.jobs(None, usize::MAX).unwrap(), newest_first);
    assert_eq!(index.jobs(None, 2).unwrap(), newest_first[..2]);
    let after = index.jobs(Some(&newest_first[1]), 3).unwrap();
    assert_eq!(after, newest_first[2..5]);
    assert_eq!(index.jobs(Some(&job(200)), 3).unwrap(), []);
    assert_account_txs_indexed(index, heights.clone());
    let slashed = index.slashes().unwrap();
    let slashed = slashed.iter().map(|slash| slash.id.height.0);
    assert!(slashed.eq(heights.clone()), "slashes, oldest first");
    let mut txs: Vec<_> = heights.clone().map(tx).collect();
    txs.sort_unstable();
    assert_eq!(index.txs_between(&txs[1], &txs[4], 9).unwrap(), txs[1..5]);
    assert_eq!(index.txs_between(&txs[1], &txs[4], 2).unwrap(), txs[1..3]);
    let jobs: Vec<_> = heights.clone().map(job).collect();
    assert_eq!(index.jobs_between(&jobs[1], &jobs[4], 9).unwrap(), jobs[1..5]);
    assert_eq!(index.jobs_between(&jobs[1], &jobs[4], 2).unwrap(), jobs[1..3]);
    let mut blocks: Vec<_> = heights.map(|h| (block_id(h), Height(h))).collect();
    blocks.sort_unstable();
    let found = |limit| index.blocks_between(&blocks[1].0, &blocks[4].0, limit);
    assert_eq!(found(9).unwrap(), blocks[1..5]);
    assert_eq!(found(2).unwrap(), blocks[1..3]);
}

#[test]
fn committed_blocks_are_indexed_after_every_restart() {
    let home = home();
    for last in [6, 9, 12] {
        let (storage, recovered) = open(home.path()).unwrap();
        let handle = storage.handle();
        let first = recovered.tip.map_or(1, |tip| tip.height.0 + 1);
        (first..=last).for_each(|height| commit(&handle, height, rows(height)));
        assert!(handle.index().wait_for(Height(last), Duration::from_secs(60)));
        assert!(!handle.index().wait_for(Height(last + 1), NO_WAIT));
        assert_eq!(handle.index().missing_through(), Height(0));
        assert_indexed(handle.index(), 1..=last);
        storage.close().unwrap();
        let error = handle.index().tx(&tx(1)).unwrap_err();
        assert!(error.to_string().contains("closed"), "{error}");
    }
}

fn delete_index(home: &Path) {
    let kv = SledKv::open(&home.join("data/state")).unwrap();
    let mut batch = WriteBatch::new();
    // All keys of the chain index start with 0xF3.
    kv.scan(&[0xF3], &mut |key, _| {
        batch.delete(key.to_vec()).unwrap();
        ScanFlow::Continue(())
    })
    .unwrap();
    assert!(!batch.is_empty());
    kv.commit(&batch).unwrap();
}

#[test]
fn blocks_of_a_lost_index_count_as_missing_until_indexed() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    (1..=8).for_each(|height| commit(&storage.handle(), height, rows(height)));
    storage.close().unwrap();
    delete_index(home.path());
    // Restart twice: without a backfill, the same heights stay missing.
    for next in [9, 10] {
        let (storage, _) = open(home.path()).unwrap();
        let handle = storage.handle();
        assert_eq!(handle.index().missing_through(), Height(8));
        assert!(handle.index().wait_for(Height(next - 1), NO_WAIT));
        commit(&handle, next, rows(next));
        storage.close().unwrap();
    }
    let (storage, _) = open(home.path()).unwrap();
    let handle = storage.handle();
    for (heights, missing) in [(1..=5, 8), (6..=8, 0)] {
        let mut backfill = IndexRows::default();
        heights.for_each(|height| backfill.append(rows(height)));
        ask(|answer| handle.backfill_index(backfill, Height(missing), answer)).unwrap();
        assert_eq!(handle.index().missing_through(), Height(missing));
    }
    assert_indexed(handle.index(), 1..=10);
    storage.close().unwrap();
    let (storage, recovered) = open(home.path()).unwrap();
    assert_eq!(storage.handle().index().missing_through(), Height(0));
    assert_eq!(recovered.state.leaves.len(), 5, "index rows must not be loaded as state");
}
