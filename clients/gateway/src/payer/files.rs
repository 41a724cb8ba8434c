//! Access to the files of the state directory, which may expire at any moment.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use palisade_api::{ErrorCode, Problem};
use palisade_sdk::Result;

pub(super) fn files_in(dir: &Path) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The time from the last change of a file until `now`; zero if that is not known.
pub(super) fn age(path: &Path, now: SystemTime) -> Duration {
    let changed = path.metadata().and_then(|data| data.modified());
    changed.ok().and_then(|changed| now.duration_since(changed).ok()).unwrap_or_default()
}

pub(super) fn read_if_present(path: &Path) -> Result<Option<Vec<u8>>> {
    if_present(path, std::fs::read(path))
}

pub(super) fn remove_if_present(path: &Path) -> Result<()> {
    if_present(path, std::fs::remove_file(path)).map(drop)
}

pub(super) fn if_present<T>(path: &Path, result: io::Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(|error| failed(path, &error)),
    }
}

pub(super) fn failed(path: &Path, error: &io::Error) -> Problem {
    let advice = "check the free space and permissions there, or choose another --state-dir";
    Problem::new(ErrorCode::StorageFailed, format!("{}: {error}; {advice}", path.display()))
}
