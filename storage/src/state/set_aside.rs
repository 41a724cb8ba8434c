//! Moves an unusable state database out of the way.
//!
//! `StateStore` renames the directory instead of deleting it, so that an operator can inspect it,
//! and then starts with an empty database.

use std::path::Path;

use crate::kv::StoreError;

/// Number of directories that are kept for inspection; older ones are removed.
const SET_ASIDE_MAX: usize = 3;

/// Renames `dir` to `dir.bad-<n>` with the next free number, and keeps only the newest
/// [`SET_ASIDE_MAX`] directories of this kind.
pub(super) fn set_aside(dir: &Path) -> Result<(), StoreError> {
    let io_error = |action| {
        let path = dir.to_path_buf();
        move |source| StoreError::Io { action, path, source }
    };
    if !dir.exists() {
        return Ok(());
    }
    let (Some(parent), Some(name)) = (dir.parent(), dir.file_name().and_then(|name| name.to_str()))
    else {
        return Err(StoreError::Content("state directory has no name"));
    };
    let prefix = format!("{name}.bad-");
    let mut numbers: Vec<u64> = Vec::new();
    for entry in std::fs::read_dir(parent).map_err(io_error("list"))? {
        let entry = entry.map_err(io_error("list"))?.file_name();
        let number: Option<u64> =
            entry.to_str().and_then(|entry| entry.strip_prefix(&prefix)?.parse().ok());
        numbers.extend(number);
    }
    numbers.sort_unstable();
    let next = numbers.last().map_or(1, |last| last + 1);
    std::fs::rename(dir, parent.join(format!("{prefix}{next}"))).map_err(io_error("set aside"))?;
    numbers.push(next);
    for old in numbers.iter().rev().skip(SET_ASIDE_MAX) {
        std::fs::remove_dir_all(parent.join(format!("{prefix}{old}")))
            .map_err(io_error("remove"))?;
    }
    std::fs::File::open(parent).and_then(|dir| dir.sync_all()).map_err(io_error("sync"))
}
