//! Goal: damage to the block log is detected, and the affected blocks can be fetched and stored
//! again. Method: write blocks over several segments, and flip a bit before a start or while the
//! store is open.

use std::fs;
use std::path::Path;

use palisade_protocol::units::Height;
use palisade_storage::StorageHandle;
use palisade_storage::blocks::{BlockGap, BlockLogError, CommittedBlock};

use crate::setup::{ask, block, config, home, open_with, state};

const LAST: u64 = 40;

/// A block of 100 kB, so that about 20 blocks fill a segment.
pub(crate) fn large(height: u64) -> CommittedBlock {
    let mut block = block(height);
    block.block.resize(100_000, 3);
    block
}

pub(crate) fn commit(handle: &StorageHandle, height: u64) {
    ask(|answer| handle.commit_block(large(height), state(height), answer)).unwrap();
}

fn flip_bit(home: &Path, segment: u32, offset: usize) {
    let path = home.join(format!("data/blocks/{segment:010}.plsr"));
    let mut bytes = fs::read(&path).unwrap();
    bytes[offset] ^= 1;
    fs::write(&path, bytes).unwrap();
}

#[test]
fn a_damaged_segment_is_refetched_by_height() {
    let home = home();
    let (storage, _) = open_with(config(home.path()), home.path()).unwrap();
    (1..=LAST).for_each(|height| commit(&storage.handle(), height));
    storage.close().unwrap();
    flip_bit(home.path(), 1, 300_000);
    let (storage, recovered) = open_with(config(home.path()), home.path()).unwrap();
    assert_eq!(recovered.blocks.set_aside.len(), 1);
    assert!(home.path().join("data/blocks/0000000001.plsr.bad").exists());
    assert_eq!(recovered.tip.unwrap().height, Height(LAST));
    assert_eq!(recovered.state.meta.unwrap().height, Height(LAST));
    let handle = storage.handle();
    let lowest = handle.blocks().lowest().unwrap();
    assert!(lowest > Height(1) && lowest < Height(LAST));
    assert_eq!(handle.blocks().contiguous_after(Height(0)), Height(0));
    let first = Height(1);
    let last = lowest.previous();
    assert_eq!(handle.blocks().gaps_through(Height(LAST)), [BlockGap { first, last }]);
    // The heights above the last block are a gap too, as when the state is ahead of the log.
    let first = Height(LAST + 1);
    let last = Height(LAST + 2);
    let above = BlockGap { first, last };
    assert_eq!(handle.blocks().gaps_through(Height(LAST + 2)).last(), Some(&above));
    // The log accepts old blocks again, although the state has passed them long ago.
    for height in 1..lowest.0 {
        ask(|answer| handle.restore_block(large(height), answer)).unwrap();
    }
    assert_eq!(handle.blocks().contiguous_after(Height(0)), Height(LAST));
    assert_eq!(handle.blocks().gaps_through(Height(LAST)), []);
    storage.close().unwrap();
    let (storage, recovered) = open_with(config(home.path()), home.path()).unwrap();
    assert!(recovered.blocks.set_aside.is_empty());
    for height in 1..=LAST {
        let stored = storage.handle().blocks().block(Height(height)).unwrap();
        assert_eq!(stored, Some(large(height)));
    }
    assert_eq!(recovered.state.meta.unwrap().height, Height(LAST));
    storage.close().unwrap();
}

#[test]
fn damage_while_open_is_noticed_at_the_read() {
    let home = home();
    let (storage, _) = open_with(config(home.path()), home.path()).unwrap();
    (1..=3).for_each(|height| commit(&storage.handle(), height));
    let reader = storage.handle().blocks().clone();
    assert_eq!(reader.block(Height(2)).unwrap(), Some(large(2)));
    // The segment header has 51 bytes and a record 100,082, so the first offset is in the payload
    // of the second record, and the other is in its header.
    for offset in [51 + 100_000 + 200, 51 + 100_000 + 100] {
        flip_bit(home.path(), 1, offset);
        let error = reader.block(Height(2)).unwrap_err();
        assert!(matches!(error, BlockLogError::Damaged { height: Height(2) }), "{error}");
        flip_bit(home.path(), 1, offset);
        assert!(reader.block(Height(2)).is_ok());
    }
    storage.close().unwrap();
}

/// Goal: a start restores closed segments from their summary files instead of reading them, and
/// still serves all blocks. Method: count the segments that are read in full; then delete a
/// summary, and damage a closed segment while the log is open.
#[test]
fn closed_segments_are_not_read_again() {
    let home = home();
    let mut last = 0;
    for add in [40, 100] {
        let (storage, recovered) = open_with(config(home.path()), home.path()).unwrap();
        assert!(recovered.blocks.segments_read <= 1);
        (last + 1..=last + add).for_each(|height| commit(&storage.handle(), height));
        last += add;
        storage.close().unwrap();
    }
    let summary = home.path().join("data/blocks/0000000003.summary");
    fs::remove_file(&summary).unwrap();
    for segments_read in [5, 1] {
        let (storage, recovered) = open_with(config(home.path()), home.path()).unwrap();
        assert_eq!(recovered.blocks.segments_read, segments_read);
        let handle = storage.handle();
        for height in 1..=last {
            let stored = handle.blocks().block(Height(height)).unwrap();
            assert_eq!(stored, Some(large(height)));
        }
        assert_eq!(handle.blocks().gaps_through(Height(last)), []);
        storage.close().unwrap();
    }
    assert!(summary.exists(), "the summary must be written again");
    let (storage, _) = open_with(config(home.path()), home.path()).unwrap();
    flip_bit(home.path(), 2, 300_000);
    let reader = storage.handle().blocks().clone();
    // Repeated reads of the damaged block must not affect the other blocks.
    for _ in 0..3 {
        let damaged = (1..=last).filter(|height| reader.block(Height(*height)).is_err());
        assert_eq!(damaged.count(), 1);
    }
    storage.close().unwrap();
    let (storage, recovered) = open_with(config(home.path()), home.path()).unwrap();
    assert_eq!(recovered.blocks.set_aside.len(), 1);
    storage.close().unwrap();
}

/// Goal: a node that joined from a snapshot reports no gap below its first kept height, even after
/// a restart.
#[test]
fn blocks_before_the_first_kept_one_are_not_missing() {
    let home = home();
    let (storage, _) = open_with(config(home.path()), home.path()).unwrap();
    (20..=22).for_each(|height| commit(&storage.handle(), height));
    let gap = |first, last| BlockGap { first: Height(first), last: Height(last) };
    let blocks = storage.handle().blocks().clone();
    assert_eq!(blocks.gaps_through(Height(22)), [gap(1, 19)]);
    blocks.keep_from(Height(19)).unwrap();
    assert_eq!(blocks.gaps_through(Height(22)), [gap(19, 19)]);
    storage.close().unwrap();
    let (storage, _) = open_with(config(home.path()), home.path()).unwrap();
    let blocks = storage.handle().blocks().clone();
    assert_eq!(blocks.first(), Height(19));
    assert_eq!(blocks.gaps_through(Height(22)), [gap(19, 19)]);
    storage.close().unwrap();
}
