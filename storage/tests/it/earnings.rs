//! The daily sums of earnings count each block once, outlive pruning, and say which days they lack.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use palisade_protocol::digest::{Address, BlockId, ChainId, Digest, ValidatorId};
use palisade_protocol::earnings::{Earning, EarningKind};
use palisade_protocol::units::{Amount, Height, TimeMs};
use palisade_storage::chain_index::IndexRows;
use palisade_storage::state::{StateBackend, StateCommit, StateMeta, StateStore};
use tempfile::TempDir;

const DAY_MS: u64 = 86_400_000;
const OWNER: Address = Address([1; 20]);
const PAYOUT: Address = Address([2; 20]);

fn open(dir: &TempDir) -> StateStore {
    StateStore::open(&dir.path().join("state"), StateBackend::Sled).unwrap().0
}

/// Day 0 has the heights 1 to 4, and so on. Each block pays 1 upal for seats and 1 as its reward.
fn rows(heights: RangeInclusive<u64>) -> IndexRows {
    let validator = ValidatorId::derive(&ChainId(Digest([0; 32])), &OWNER, 0);
    let earnings = [EarningKind::Seats, EarningKind::Blocks].map(|kind| Earning {
        owner: OWNER,
        paid_to: PAYOUT,
        kind,
        validator,
        amount: Amount(1),
    });
    let mut rows = IndexRows::default();
    for height in heights {
        rows.earnings(Height(height), TimeMs((height - 1) * DAY_MS / 4), earnings.to_vec());
    }
    rows
}

fn commit(store: &mut StateStore, heights: RangeInclusive<u64>) {
    let root = Digest([0; 32]);
    let commits = heights.map(|height| StateCommit {
        meta: StateMeta { height: Height(height), block: BlockId(root), root },
        changes: Vec::new(),
        index: rows(height..=height),
    });
    store.commit(commits.collect(), &BTreeMap::new()).unwrap();
}

/// The first complete day, and all amounts. Pages of three rows end both within a day and with it.
fn listed(store: &StateStore, account: Address) -> (u64, Vec<u64>) {
    let mut amounts = Vec::new();
    let mut start = (TimeMs(0), None);
    loop {
        let page = store.index().earnings(account, start, 3).unwrap();
        amounts.extend(page.sums.iter().map(|sum| sum.earning.amount.0));
        let Some(last) = page.sums.last() else { return (page.from_ms.0 / DAY_MS, amounts) };
        start = (last.day_ms, Some(last.id()));
    }
}

#[test]
fn sums_outlive_their_blocks_for_800_days() {
    let dir = TempDir::new().unwrap();
    let mut store = open(&dir);
    commit(&mut store, 1..=6);
    commit(&mut store, 7..=4 * 811);
    assert!(!store.prune_index(Height(2)).unwrap(), "the blocks are still kept");
    while store.prune_index(Height(4 * 810)).unwrap() {}
    for account in [OWNER, PAYOUT] {
        assert_eq!(listed(&store, account), (10, vec![4; 2 * 801]));
    }
    assert_eq!(listed(&store, Address([0; 20])), (10, vec![]));
}

/// The node begins at a snapshot of height 6, in the middle of day 1.
#[test]
fn an_interrupted_backfill_counts_each_block_once() {
    for backfilled_first in [0, 2] {
        let dir = TempDir::new().unwrap();
        let mut store = open(&dir);
        store.backfill_index(rows(1..=backfilled_first), Height(6)).unwrap();
        commit(&mut store, 7..=10);
        store.backfill_index(rows(1..=5), Height(6)).unwrap();
        assert_eq!(listed(&store, OWNER), (2, vec![2, 2]));
        drop(store);

        let mut store = open(&dir);
        store.backfill_index(rows(1..=8), Height::ZERO).unwrap();
        assert_eq!(listed(&store, OWNER), (0, vec![4, 4, 4, 4, 2, 2]));
    }
}
