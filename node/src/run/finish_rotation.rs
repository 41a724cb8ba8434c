//! Background thread that finishes a key rotation; `keys::rotation` describes the files.
//!
//! The thread checks each new state of the chain. Once an old key is no longer needed, the new key
//! file replaces it. For the consensus key, the thread first assigns the sign-state (the protection
//! against double signing) to the new key. New keys that the chain has refused are erased.

use std::path::{Path, PathBuf};
use std::sync::mpsc::sync_channel;
use std::thread::Builder;

use anyhow::{Context as _, Result, anyhow};
use palisade_actors::node::NodeHandle;
use palisade_keystore::KeyRole;
use palisade_keystore::file::{self, KeyFile};
use palisade_ledger::State;
use palisade_protocol::keys::PublicKey;
use palisade_storage::JournalError;

use crate::keys::rotation;

/// Starts the thread, which ends with the node.
pub(super) fn start(keys_dir: PathBuf, node: NodeHandle) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    let mut snapshots = node.watch_snapshot();
    let work = move || {
        loop {
            if rotation::is_unfinished(&keys_dir) {
                let state = snapshots.borrow_and_update().state.clone();
                // The node keeps running, because it has both keys. The next block repeats the
                // attempt.
                if let Err(error) = finish(&keys_dir, &node, &state) {
                    tracing::error!(error = %format!("{error:#}"), "rotation_not_finished");
                }
            }
            if runtime.block_on(snapshots.changed()).is_err() {
                return;
            }
        }
    };
    let thread = Builder::new().name("key-rotation".into());
    thread.spawn(work).context("key rotation thread")?;
    Ok(())
}

/// Progress of the rotation of one key, according to the chain.
enum RotationProgress {
    /// The new key is not registered: its transaction is pending or was refused.
    Unregistered,
    /// The new key is registered, but not in force yet.
    OldKeyInUse,
    /// The new key is registered, and the old key is no longer needed.
    OldKeyRetired,
}

fn progress(state: &State, old: &KeyFile, new: &KeyFile) -> Result<RotationProgress> {
    let is_registered = state.key_holder(&new.public()?).is_some();
    let is_old_retired = state.is_retired_key(&old.public()?);
    Ok(match (is_registered, is_old_retired) {
        (false, _) => RotationProgress::Unregistered,
        (true, false) => RotationProgress::OldKeyInUse,
        (true, true) => RotationProgress::OldKeyRetired,
    })
}

/// Replaces each key that is no longer needed and has a successor, and erases successors that the
/// chain has refused.
fn finish(keys_dir: &Path, node: &NodeHandle, state: &State) -> Result<()> {
    for role in rotation::ROTATED_ROLES {
        let Some(next) = rotation::find_next(keys_dir, role)? else {
            continue;
        };
        let current = file::list(keys_dir)?;
        let Some(current) = current.iter().find(|key| key.label.role == role) else {
            continue;
        };
        let old = &current.label.public_key;
        let new = &next.label.public_key;
        match progress(state, current, &next)? {
            RotationProgress::Unregistered => {
                // `abandon_if_expired` does nothing while a block may still include the transaction.
                if rotation::abandon_if_expired(keys_dir, role, state.height())? {
                    tracing::warn!(%role, %new, "rotation_refused");
                }
            }
            RotationProgress::OldKeyInUse => {}
            RotationProgress::OldKeyRetired => {
                if role == KeyRole::Consensus {
                    change_sign_state(node, next.public()?)?;
                }
                rotation::replace(keys_dir, role)?;
                tracing::info!(%role, %old, %new, "key_retired");
            }
        }
    }
    Ok(())
}

/// Assigns the sign-state to `key` and waits until the change is durable.
///
/// This must precede the replacement of the key file. A node starts only if its sign-state belongs
/// to its current or its next key, and the replacement erases the old key.
fn change_sign_state(node: &NodeHandle, key: PublicKey) -> Result<()> {
    let (sender, receiver) = sync_channel(1);
    let reply = Box::new(move |outcome: Result<(), JournalError>| {
        // Sending fails only if this thread has ended.
        drop(sender.send(outcome));
    });
    node.storage().change_key(key, reply)?;
    let changed = receiver.recv();
    changed.map_err(|_| anyhow!("the journal thread has ended"))??;
    Ok(())
}
