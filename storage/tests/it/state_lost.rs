//! Goal: a lost or corrupted state database can be rebuilt from the block log. Method: commit
//! blocks, close the store, and delete the state directory or overwrite its files with random
//! bytes. Then reopen, replay the blocks, and compare the state with the original.

use std::fs;
use std::path::Path;

use palisade_protocol::units::Height;
use palisade_storage::state::{ActorId, RebuildCause, StateImage};
use palisade_storage::{Durability, Storage};

use crate::setup::{ask, block, commit, home, init_sign_state, noise, open, recover, state};

/// Initializes a home, commits ten blocks and closes the store. Returns the resulting state.
fn init_with_ten_blocks(home: &Path) -> StateImage {
    init_sign_state(home);
    let (storage, _) = open(home).unwrap();
    commit(&storage.handle(), 1..=10);
    storage.close().unwrap();
    let recovered = recover(home);
    assert_eq!(recovered.state.meta, Some(state(10).meta));
    assert_eq!(recovered.state.leaves.len(), 5);
    recovered.state
}

/// Replays all blocks that the log holds above the state.
fn replay(storage: &Storage, from: Height) {
    let handle = storage.handle();
    let last = handle.blocks().contiguous_after(from);
    for height in from.0 + 1..=last.0 {
        let stored = handle.blocks().block(Height(height)).unwrap().unwrap();
        assert_eq!(stored, block(height));
        ask(|answer| handle.commit_state(state(height), answer)).unwrap();
    }
}

/// Opens the home, replays the block log, and checks that the state equals `before`. Returns why
/// the open set the database aside, if it did.
fn assert_replay_restores(home: &Path, before: &StateImage) -> Option<RebuildCause> {
    let (storage, recovered) = open(home).unwrap();
    assert_eq!(recovered.tip.unwrap().height, Height(10));
    replay(&storage, recovered.state.meta.map_or(Height(0), |meta| meta.height));
    storage.close().unwrap();
    assert_eq!(&recover(home).state, before);
    recovered.rebuilt
}

#[test]
fn a_deleted_state_is_rebuilt() {
    let home = tempfile::tempdir().unwrap();
    let before = init_with_ten_blocks(home.path());
    fs::remove_dir_all(home.path().join("data/state")).unwrap();
    assert_replay_restores(home.path(), &before);
}

#[test]
fn a_corrupted_state_is_set_aside_and_rebuilt() {
    for seed in 0..6 {
        let home = tempfile::tempdir().unwrap();
        let before = init_with_ten_blocks(home.path());
        for entry in fs::read_dir(home.path().join("data/state")).unwrap() {
            let path = entry.unwrap().path();
            if path.is_file() {
                let length = fs::metadata(&path).unwrap().len();
                fs::write(&path, noise(seed, usize::try_from(length).unwrap())).unwrap();
            }
        }
        let cause = assert_replay_restores(home.path(), &before);
        assert!(cause.is_some(), "the corrupted state was accepted");
        assert!(home.path().join("data/state.bad-1").is_dir(), "seed {seed}");
    }
}

#[test]
fn a_reset_sets_the_state_aside_and_keeps_the_last_three() {
    let home = tempfile::tempdir().unwrap();
    let before = init_with_ten_blocks(home.path());
    let (storage, _) = open(home.path()).unwrap();
    for _ in 0..5 {
        ask(|answer| storage.handle().reset_state(answer)).unwrap();
    }
    replay(&storage, Height(0));
    storage.close().unwrap();
    let kept = |number| home.path().join(format!("data/state.bad-{number}")).exists();
    assert_eq!([1, 2, 3, 4, 5].map(kept), [false, false, true, true, true]);
    assert_replay_restores(home.path(), &before);
}

#[test]
fn processed_heights_are_stored_beside_the_leaves() {
    let home = tempfile::tempdir().unwrap();
    let before = init_with_ten_blocks(home.path());
    let (storage, _) = open(home.path()).unwrap();
    let handle = storage.handle();
    ask(|answer| handle.store_processed_height(ActorId(3), Height(9), Durability::Now, answer))
        .unwrap();
    storage.close().unwrap();
    let recovered = recover(home.path());
    assert_eq!(recovered.state.leaves, before.leaves);
    assert_eq!(recovered.state.processed_heights, [(ActorId(3), Height(9))].into());
}

/// Goal: a state that is loaded from a snapshot is used only if it is complete. Method: load leaves
/// without the meta record, which is written last, and reopen the store. Then load them with it.
#[test]
fn a_partly_loaded_state_is_set_aside() {
    let home = home();
    let leaves = vec![(vec![1, 1], vec![7])];
    let meta = state(7).meta;
    // `rebuilt` is expected of the open before each load, so the second open reports the first
    // load.
    for (meta, rebuilt) in [(None, None), (Some(meta), Some(RebuildCause::Error))] {
        let (storage, recovered) = open(home.path()).unwrap();
        assert_eq!(recovered.state, StateImage::default());
        assert_eq!(recovered.rebuilt, rebuilt);
        let handle = storage.handle();
        ask(|answer| handle.load_state(leaves.clone(), meta, answer)).unwrap();
        storage.close().unwrap();
    }
    let (storage, recovered) = open(home.path()).unwrap();
    assert_eq!(recovered.state.meta, Some(meta));
    assert_eq!(recovered.state.leaves, leaves);
    assert_eq!(storage.handle().index().missing_through(), Height(7));
    storage.close().unwrap();
}
