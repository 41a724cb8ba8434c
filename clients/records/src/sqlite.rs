//! The files of a SQLite database.
//!
//! ```text
//! records.db, records.db-wal, records.db-shm   SQLite's own
//! records.db-reserve                           space that is given up when the disk is full
//! records.db-locks/                            an empty file for each wallet
//! ```
//! Only SQLite may open its own files: closing one would drop all locks that this process has on it.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::unistd::{AccessFlags, faccessat};
use palisade_api::{ErrorCode, Problem};

use crate::{Result, damaged, unavailable};

/// Enough for the log of one transaction of an erasure, and for moving the log into the database.
const RESERVE_BYTES: u32 = 16 << 20;

/// The device and inode of a file, which change if somebody replaces it.
pub(crate) type FileIdentity = (u64, u64);

/// `None` if there is no database yet.
///
/// # Errors
/// `records.damaged` for remains that SQLite would take for a new database.
pub(crate) fn identify(path: &Path) -> Result<Option<FileIdentity>> {
    // The log is looked at first, because another process may be creating the database.
    let log = sibling(path, "wal");
    let has_log = fs::metadata(&log).is_ok_and(|file| file.len() > 0);
    match fs::metadata(path) {
        Ok(file) if file.is_dir() => Err(unavailable(format!("{} is a folder", path.display()))),
        Ok(file) if file.len() == 0 => Err(damaged(format!("{} is empty", path.display()))),
        Ok(file) => Ok(Some((file.dev(), file.ino()))),
        Err(error) if error.kind() != ErrorKind::NotFound => Err(file_failure(path, &error)),
        Err(_) if has_log => {
            Err(damaged(format!("{} is missing, but {} is there", path.display(), log.display())))
        }
        Err(_) => Ok(None),
    }
}

/// Creates the database unless it exists. `fill` works on a temporary file, so that a crash leaves
/// nothing that looks like damage.
pub(crate) fn create(path: &Path, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let _creating = lock_file(path, "creation")?;
    // Another process may have created it while this one waited for the lock.
    if identify(path)?.is_some() {
        return Ok(());
    }
    write_and_rename(path, fill)?;
    keep_reserve(path)
}

/// Lets `fill` write a new private file, which then gets the name `path` durably.
fn write_and_rename(path: &Path, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let failed = |error| file_failure(path, &error);
    let temporary = sibling(path, "new");
    let remove_temporary = || {
        for suffix in ["new", "new-journal", "new-wal", "new-shm"] {
            drop(fs::remove_file(sibling(path, suffix)));
        }
    };
    remove_temporary();
    open_private(&temporary).map_err(failed)?;
    fill(&temporary).inspect_err(|_| remove_temporary())?;
    File::open(&temporary).and_then(|file| file.sync_all()).map_err(failed)?;
    fs::rename(&temporary, path).map_err(failed)?;
    palisade_fs::sync_dir(palisade_fs::parent_dir(path)).map_err(failed)
}

/// Waits for the lock with this name. Closing the file releases it.
pub(crate) fn lock_file(path: &Path, name: &str) -> Result<File> {
    let folder = resolved_sibling(path, "locks");
    let lock = || {
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        let file = open_private(&folder.join(name))?;
        file.lock()?;
        Ok(file)
    };
    lock().map_err(|error| explain(path, file_failure(path, &error)))
}

/// Restores the reserve if any of it is missing.
///
/// # Errors
/// `records.full` if the disk has no room for all of it. The reserve then has most of what was free.
pub(crate) fn keep_reserve(path: &Path) -> Result<()> {
    /// A file system may give nothing if it cannot give all, so what is left is taken in steps.
    const STEP_BYTES: u32 = 16 << 10;
    let reserve = resolved_sibling(path, "reserve");
    if fs::metadata(&reserve).is_ok_and(|file| file.len() >= RESERVE_BYTES.into()) {
        return Ok(());
    }
    let allocate = || {
        let file = open_private(&reserve)?;
        if allocate_range(&file, 0, RESERVE_BYTES).is_ok() {
            return Ok(());
        }
        for step in 0..RESERVE_BYTES / STEP_BYTES {
            allocate_range(&file, step * STEP_BYTES, STEP_BYTES)?;
        }
        Ok(())
    };
    allocate().map_err(|error| explain(path, file_failure(path, &error)))
}

#[cfg(target_os = "linux")]
fn allocate_range(file: &File, offset: u32, bytes: u32) -> io::Result<()> {
    Ok(nix::fcntl::posix_fallocate(file, offset.into(), bytes.into())?)
}

/// macOS has no `posix_fallocate`.
#[cfg(not(target_os = "linux"))]
fn allocate_range(file: &File, offset: u32, bytes: u32) -> io::Result<()> {
    std::os::unix::fs::FileExt::write_all_at(file, &vec![0; bytes as usize], offset.into())
}

/// Gives the reserve's space to the file system.
pub(crate) fn release_reserve(path: &Path) -> Result<()> {
    let file = open_private(&resolved_sibling(path, "reserve"));
    file.and_then(|file| file.set_len(0)).map_err(|error| file_failure(path, &error))
}

/// The size of the database with its log.
pub(crate) fn bytes(path: &Path) -> u64 {
    let files = [path.to_owned(), resolved_sibling(path, "wal")];
    files.iter().filter_map(|file| fs::metadata(file).ok()).map(|file| file.len()).sum()
}

/// Replaces a failure by its cause if this process may not write to the database. SQLite says only that it
/// cannot open or write, and not which file.
pub(crate) fn explain(path: &Path, problem: Problem) -> Problem {
    if problem.code != ErrorCode::RecordsUnavailable {
        return problem;
    }
    let file = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let mut places = vec![file.clone()];
    places.extend(["wal", "shm", "reserve", "locks"].map(|suffix| sibling(&file, suffix)));
    places.push(palisade_fs::parent_dir(&file).to_owned());
    let mut causes = Vec::new();
    for place in places {
        let cause = match faccessat(AT_FDCWD, &place, AccessFlags::W_OK, AtFlags::AT_EACCESS) {
            Err(Errno::EROFS) => "is on a read-only file system",
            Err(Errno::EACCES | Errno::EPERM) => "is read-only for this user",
            _ => continue,
        };
        causes.push(format!("{} {cause}", place.display()));
    }
    if causes.is_empty() {
        return problem;
    }
    unavailable(causes.join(", and ")).hint(
        "Even reading records is logged, so the database and its folder must be writable. Run palisade as \
         their owner, or give palisade --database a writable copy.",
    )
}

fn sibling(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.extend(["-", suffix].map(std::ffi::OsStr::new));
    name.into()
}

/// Follows symbolic links as SQLite does, so that all names of a database have the same locks.
fn resolved_sibling(path: &Path, suffix: &str) -> PathBuf {
    sibling(fs::canonicalize(path).as_deref().unwrap_or(path), suffix)
}

fn open_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path)
}

pub(crate) fn file_failure(path: &Path, error: &io::Error) -> Problem {
    let code = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => ErrorCode::RecordsFull,
        _ => ErrorCode::RecordsUnavailable,
    };
    Problem::new(code, format!("{}: {error}", path.display()))
}
