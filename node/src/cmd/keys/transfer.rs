//! Moves a consensus key to another host, in one file with its sign-state. The nodes of both homes must be
//! stopped, and the key signs in one of them only.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use protocol::signing::SignPoint;
use serde_json::json;
use storage::file_system::OsFileSystem;
use storage::sign::export::{Imported, SignStateExport, StoppedSignState};
use storage::sign::slot::SignerIdentity;
use storage::sign::state::SignStateError;

use crate::cmd::Context;
use crate::cmd::sign_state::{HEIGHT_MAX, describe, to_problem};
use crate::exit::Exit;
use crate::keys::file::{self, KeyFile};
use crate::keys::sign_state_file::{self, ExportedKey, SignStateFile};
use crate::keys::{KeyRole, rotation};
use crate::problem::refuse;

/// Writes the consensus key and its sign-state to the file `to`. The key is marked as moved first, so after an
/// interruption no host signs with it, and the export can be repeated.
pub(super) fn export(context: &Context, key: &KeyFile, to: &Path) -> Result<Exit> {
    if to.exists() {
        refuse!("file.exists", "{}", to.display());
    }
    let lock = context.home.lock()?;
    // The export does not contain the next keys of a rotation, without which the validator could not sign
    // on the new host.
    rotation::check_finished(&context.home.keys_dir())?;
    let identity = SignerIdentity {
        chain: context.home.chain()?.id,
        public_key: key.public()?,
    };
    let data = context.home.data_dir();
    let state = StoppedSignState::new(Arc::new(OsFileSystem), &data, identity, &lock);
    let found = state.export().map_err(to_problem)?;
    key.set_moved(true)?;
    let text = sign_state_file::exported_text(key, &found);
    let written = file::write_private(to, text.as_bytes());
    if written.is_err() {
        key.set_moved(key.label.moved)?;
    }
    written.map_err(file::as_file_problem)?;
    let document = json!({
        "schema": "palisade.key-export/1", "file": to.display().to_string(),
        "sign_state": SignStateFile::of(&found),
    });
    context.output.document(&document, || {
        let file = to.display();
        format!(
            "written to {file}; the key signs nothing here any more\n{}\nnext, on the new host: palisade keys \
             import --role consensus --keystore {file}",
            describe(&found)
        )
    });
    Ok(Exit::Ok)
}

/// Imports a file of [`export`], and lets the key sign here from now on. The sign-state is written first, so an
/// interrupted import leaves no key without it. If the home has the key already, the higher watermark counts. If it
/// has an older key that was exported and then rotated on the other host, the imported key replaces it. `unused` is
/// the operator's confirmation (`--unused`) that no other host has signed since the export from here.
pub(super) fn import(
    context: &Context,
    name: &str,
    path: &Path,
    ExportedKey { store, sign_state }: &ExportedKey,
    unused: bool,
) -> Result<Exit> {
    if sign_state.point.height.0 > HEIGHT_MAX {
        refuse!(
            "sign_state.malformed",
            "height {} is above {HEIGHT_MAX}, and the last-signed watermark can never be lowered",
            sign_state.point.height
        );
    }
    let public_key = sign_state.identity.public_key;
    let lock = context.home.lock()?;
    let folder = context.home.keys_dir();
    let keys = file::list(&folder)?;
    let present = keys.iter().find(|key| key.label.role == KeyRole::Consensus);
    let (same, other) = match present {
        Some(key) if key.public()? == public_key => (Some(key), None),
        other => (None, other),
    };
    if let Some(other) = other.filter(|key| !key.label.moved) {
        refuse!(
            "key.exists",
            "{} is another consensus key",
            other.path.display()
        );
    }
    let identity = SignerIdentity {
        chain: context.home.chain()?.id,
        public_key,
    };
    let data = context.home.data_dir();
    let mut state = StoppedSignState::new(Arc::new(OsFileSystem), &data, identity, &lock);
    if let Some(other) = other {
        state = state.replacing(other.public()?);
    }
    let before = match state.export() {
        Ok(found) => Some(found.point),
        Err(SignStateError::Missing { .. }) => None,
        Err(error) => return Err(to_problem(error).into()),
    };
    let is_moved = present.is_some_and(|key| key.label.moved);
    // With the same key and watermark, the file can be the export from here.
    let is_outdated = |before: SignPoint| match same {
        Some(_) => sign_state.point <= before,
        None => sign_state.point < before,
    };
    if is_moved && before.is_some_and(is_outdated) && !unused {
        refuse!(
            "sign_state.exported",
            "{} has no signatures that are newer than the export from here",
            path.display()
        );
    }
    let imported = state.import(sign_state).map_err(to_problem)?;
    if let Some(other) = other {
        rotation::archive(&folder, other)?;
    }
    match same {
        Some(key) => key.set_moved(false)?,
        None => file::add(&folder, name, KeyRole::Consensus, store)?,
    }
    let found = state.export().map_err(to_problem)?;
    report_import(context, &imported, before, &found);
    Ok(Exit::Ok)
}

/// Prints what an import has changed: the watermark was `before`, and the sign-state is `found` now.
fn report_import(
    context: &Context,
    imported: &Imported,
    before: Option<SignPoint>,
    found: &SignStateExport,
) {
    let public_key = found.identity.public_key;
    let conflicts = imported.conflicts.iter().map(sign_state_file::seat_json);
    let document = json!({
        "schema": "palisade.key-import/1", "public_key": public_key.to_string(),
        "raised": before.is_none_or(|before| before < found.point),
        "commits_added": imported.commits_added, "conflicts": conflicts.collect::<Vec<_>>(),
        "sign_state": SignStateFile::of(found),
    });
    context.output.document(&document, || {
        let kept = match imported.conflicts.len() {
            0 => String::new(),
            count => format!("\n{count} seats have a different result commit here, which was kept"),
        };
        format!(
            "{public_key} signs here from now on; {}{kept}",
            describe(found)
        )
    });
}
