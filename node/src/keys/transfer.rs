//! Moves a consensus key to another host, for `palisade keys export` and `keys import`.
//!
//! The key is written to one file with its sign-state, which prevents double signing. The
//! sign-state holds a watermark (the position of the last signed consensus message) and the
//! validator's newest attestations. The export marks the old key file as moved, so that only one
//! host signs. The nodes on both hosts must be stopped.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_home::Home;
use palisade_keystore::KeyRole;
use palisade_keystore::file::{self, KeyFile};
use palisade_protocol::signing::{FLOOR_MAX, SignPoint};
use palisade_storage::file_system::OsFileSystem;
use palisade_storage::sign::export::{Imported, SignStateExport, StoppedSignState};
use palisade_storage::sign::slot::SignerIdentity;
use palisade_storage::sign::state::SignStateError;

use super::rotation;
use super::sign_state_file::{self, ExportedKey};
use crate::home::NodeHome as _;
use crate::problem::from_sign_state_error;

/// The result of [`import`].
#[derive(Debug)]
pub struct ImportedKey {
    /// The attestations that were added, and those that conflict with this home's.
    pub merged: Imported,
    /// Whether the watermark is higher than before, or new.
    pub raised: bool,
    /// The sign-state after the import.
    pub sign_state: SignStateExport,
}

/// Writes the consensus key and its sign-state to the file `to`. The key is marked as moved first,
/// so after an interruption no host signs with it, and the export can be repeated.
pub fn export(home: &Home, key: &KeyFile, to: &Path) -> Result<SignStateExport> {
    if to.exists() {
        refuse!(ErrorCode::FileExists, "{}", to.display());
    }
    // The lock shows that the node is stopped, so the key signs nothing after the state that is
    // exported.
    let lock = home.lock()?;
    // The export omits the pending keys of an unfinished rotation, which the new host would need.
    rotation::check_finished(&home.keys_dir())?;
    let identity = SignerIdentity { chain: home.chain()?.id, public_key: key.public()? };
    let data = home.data_dir();
    let state = StoppedSignState::new(Arc::new(OsFileSystem), &data, identity, &lock);
    let current = state.export().map_err(from_sign_state_error)?;
    let text = sign_state_file::exported_text(key, &current)?;
    key.set_moved(true)?;
    let written = file::write_private(to, text.as_bytes());
    if written.is_err() {
        // Nothing was exported, so restore the previous mark.
        key.set_moved(key.label.moved)?;
    }
    written.map_err(file::as_file_problem)?;
    Ok(current)
}

/// Imports a file written by [`export`] and enables the key on this host. The sign-state is written
/// first, so an interrupted import never leaves a key without one.
///
/// If the home already has this key, the higher watermark is kept. If it has a different key that
/// was exported (and then rotated on the other host), the imported key replaces that key.
/// `confirmed_unused` is the operator's statement that no other host has signed since the export.
pub fn import(
    home: &Home,
    name: &str,
    path: &Path,
    ExportedKey { store, sign_state }: &ExportedKey,
    confirmed_unused: bool,
) -> Result<ImportedKey> {
    if sign_state.point.height.0 > FLOOR_MAX {
        refuse!(
            ErrorCode::SignStateMalformed,
            "height {} is above {FLOOR_MAX}, and the last-signed watermark can never be lowered",
            sign_state.point.height
        );
    }
    let public_key = sign_state.identity.public_key;
    let lock = home.lock()?;
    let folder = home.keys_dir();
    let keys = file::list(&folder)?;
    let present = keys.iter().find(|key| key.label.role == KeyRole::Consensus);
    let (same_key, other_key) = match present {
        Some(key) if key.public()? == public_key => (Some(key), None),
        other_key => (None, other_key),
    };
    // A key that is not marked as moved may be the only copy, and the import would erase it.
    if let Some(other_key) = other_key.filter(|key| !key.label.moved) {
        let text = format!("{} is a different consensus key", other_key.path.display());
        return Err(Problem::new(ErrorCode::KeyExists, text)
            .hint("Import it into a new home without keys: palisade --home NEW init.")
            .into());
    }
    let identity = SignerIdentity { chain: home.chain()?.id, public_key };
    let data = home.data_dir();
    let mut state = StoppedSignState::new(Arc::new(OsFileSystem), &data, identity, &lock);
    if let Some(other_key) = other_key {
        state = state.replacing(other_key.public()?);
    }
    let before = match state.export() {
        Ok(current) => Some(current.point),
        // A key that was enabled here may have signed since this export.
        Err(SignStateError::Missing { .. }) if same_key.is_none_or(|key| key.label.moved) => None,
        Err(error) => return Err(from_sign_state_error(error).into()),
    };
    let is_moved = present.is_some_and(|key| key.label.moved);
    // If the watermark has not risen, the file may be this host's own, now outdated export. A
    // file with a different key cannot be that export, so an equal watermark is accepted for it.
    let is_outdated = |before: SignPoint| match same_key {
        Some(_) => sign_state.point <= before,
        None => sign_state.point < before,
    };
    if is_moved && before.is_some_and(is_outdated) && !confirmed_unused {
        refuse!(
            ErrorCode::SignStateExported,
            "{} has no signatures that are newer than the export from here",
            path.display()
        );
    }
    let merged = state.import(sign_state).map_err(from_sign_state_error)?;
    if let Some(other_key) = other_key {
        // The old key goes before the new one is added, so the home never has two consensus keys.
        file::erase(&other_key.path)?;
    }
    match same_key {
        Some(key) => key.set_moved(false)?,
        None => file::add(&folder, name, KeyRole::Consensus, store)?,
    }
    let current = state.export().map_err(from_sign_state_error)?;
    let raised = before.is_none_or(|before| before < current.point);
    Ok(ImportedKey { merged, raised, sign_state: current })
}
