//! Rebuilds a lost state from a snapshot and the blocks after it, or from genesis. Without the necessary
//! blocks, fetches a snapshot from peers.

use palisade_ledger::State;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::snapshot::{Leaf, SnapshotManifest};
use palisade_protocol::units::Height;
use palisade_storage::handle::StorageHandle;
use palisade_storage::state::{EVENT_HEIGHTS, StateCommit, StateMeta};

use super::join::{JoinSettings, fetch_snapshot};
use super::{diverged, matches_block_log, replay_blocks, request_state, state_of, storage_error};
use crate::database_rows;
use crate::supervisor::{Fatal, HaltReason};

/// Number of leaves (key-value pairs of the state) that are stored at once. Most have less than 200
/// bytes, but sled copies a page for each insert and frees the copies only after the batch.
const LEAVES_PER_BATCH: usize = 256;

/// Whether the state database holds anything. A state in it must be set aside before another one is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StateDatabase {
    Empty,
    Filled,
}

/// Rebuilds the state from the first snapshot that is intact and fits the block log, or from genesis. If
/// neither is followed by the necessary blocks, fetches a snapshot from peers, if they have one.
pub(super) fn rebuild(
    genesis: &Genesis,
    storage: &StorageHandle,
    mut database: StateDatabase,
    join: &JoinSettings<'_>,
) -> Result<State, Fatal> {
    let blocks = storage.blocks();
    let first = blocks.first();
    let tip = blocks.tip();
    let tip = tip.map_or(Height::ZERO, |tip| tip.height);
    // The replay must reach the checkpoint that the operator trusts, if there is one.
    let leads_to_checkpoint = |height| blocks.contiguous_after(height) >= join.height_min();
    let mut manifests = storage.snapshots().manifests();
    manifests.retain(|manifest| manifest.height >= first && leads_to_checkpoint(manifest.height));
    // Prefer snapshots that are old enough for the replay to restore the events of recent heights.
    // The list is newest first and the sort is stable, so the newest such snapshot is tried first.
    manifests.sort_by_key(|manifest| manifest.height.plus(EVENT_HEIGHTS) > tip);
    for manifest in manifests {
        let snapshot = manifest.height;
        let state = match load_snapshot(genesis, storage, &manifest) {
            Ok(state) => state,
            Err(Fatal { detail, .. }) => {
                tracing::warn!(%snapshot, detail, "snapshot_damaged");
                continue;
            }
        };
        match restore_state(storage, state, &mut database) {
            Ok(state) => return Ok(state),
            // Other errors, such as those of the disk, would also stop the next attempt.
            Err(error) if error.reason != HaltReason::Divergence => return Err(error),
            Err(Fatal { detail, .. }) => {
                tracing::warn!(%snapshot, detail, "snapshot_unusable");
            }
        }
    }
    let has_all_blocks = first <= Height::ZERO.next() && leads_to_checkpoint(Height::ZERO);
    let fetched = if has_all_blocks { None } else { fetch_snapshot(genesis, storage, join)? };
    let Some(manifest) = fetched else {
        set_old_state_aside(storage, database)?;
        return replay_blocks(storage, store_genesis(genesis, storage)?);
    };
    // The fetched snapshot is certified. If it cannot be loaded or does not fit this node's blocks,
    // a snapshot from another peer would fail as well, so there is no second attempt.
    let state = load_snapshot(genesis, storage, &manifest)?;
    restore_state(storage, state, &mut database)
}

/// Loads the state of a stored snapshot, and checks its root and its last block. Deletes a snapshot
/// whose content is wrong, but keeps one that only cannot be read at the moment.
fn load_snapshot(
    genesis: &Genesis,
    storage: &StorageHandle,
    manifest: &SnapshotManifest,
) -> Result<State, Fatal> {
    let meta = StateMeta { height: manifest.height, block: manifest.block, root: manifest.root };
    let mut unreadable = None;
    let leaves = storage
        .snapshots()
        .leaves(manifest)
        .map_while(|leaf| leaf.map_err(|error| unreadable = Some(error)).ok());
    let state = state_of(genesis, &meta, leaves);
    let height = manifest.height;
    let error = match (unreadable, state) {
        (Some(error), _) if !error.is_damage() => return Err(storage_error(error)),
        (Some(error), _) => storage_error(error),
        (None, Err(error)) => diverged(error),
        (None, Ok(state)) if matches_block_log(storage, &state) => return Ok(state),
        (None, Ok(_)) => diverged(format!("block log and snapshot differ at height {height}")),
    };
    storage.snapshots().remove(height);
    Err(error)
}

/// Stores the state of a snapshot, and applies the blocks after it.
fn restore_state(
    storage: &StorageHandle,
    state: State,
    database: &mut StateDatabase,
) -> Result<State, Fatal> {
    let snapshot = state.height();
    set_old_state_aside(storage, *database)?;
    // Set before the writes, so that after a failure the next attempt sets aside what this one has
    // stored.
    *database = StateDatabase::Filled;
    store_leaves(storage, &state)?;
    let meta = database_rows::meta_of(&state);
    request_state(|reply| storage.load_state(Vec::new(), Some(meta), reply))?;
    // Light blocks of the next heights need the validator sets that earlier blocks have chosen.
    let sets = database_rows::validator_set_rows(&state);
    request_state(|reply| storage.backfill_index(sets, snapshot, reply))?;
    let state = replay_blocks(storage, state)?;
    tracing::info!(%snapshot, height = %state.height(), "state_restored");
    Ok(state)
}

fn set_old_state_aside(storage: &StorageHandle, database: StateDatabase) -> Result<(), Fatal> {
    match database {
        StateDatabase::Empty => Ok(()),
        StateDatabase::Filled => request_state(|reply| storage.reset_state(reply)),
    }
}

/// Stores all leaves of a state in an empty database. The caller then stores the meta record, which marks
/// the state as complete.
fn store_leaves(storage: &StorageHandle, state: &State) -> Result<(), Fatal> {
    let mut leaves = state.leaves();
    loop {
        let batch: Vec<Leaf> = leaves.by_ref().take(LEAVES_PER_BATCH).collect();
        if batch.is_empty() {
            return Ok(());
        }
        request_state(|reply| storage.load_state(batch, None, reply))?;
    }
}

fn store_genesis(genesis: &Genesis, storage: &StorageHandle) -> Result<State, Fatal> {
    let state = State::genesis(genesis)
        .map_err(|error| Fatal::new(HaltReason::Configuration, error.to_string()))?;
    // The genesis of a successor has a whole state, which is too much for one batch.
    store_leaves(storage, &state)?;
    let meta = database_rows::meta_of(&state);
    let index = database_rows::validator_set_rows(&state);
    let commit = StateCommit { meta, changes: Vec::new(), index };
    request_state(|reply| storage.commit_state(commit, reply))?;
    Ok(state)
}
