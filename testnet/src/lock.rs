//! Lock files, which contain the process id of the holder for error messages.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Write as _};
use std::path::Path;

/// Locks a file for as long as the returned handle is open. Returns `None` if another process has locked it.
pub(crate) fn try_lock(path: &Path) -> io::Result<Option<File>> {
    let mut options = OpenOptions::new();
    let file = options.create(true).truncate(false).write(true).open(path)?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Replaces the content of a lock file with the description of its holder.
pub(crate) fn write_holder(file: &mut File, holder: &str) -> io::Result<()> {
    file.set_len(0)?;
    writeln!(file, "{holder}")
}
