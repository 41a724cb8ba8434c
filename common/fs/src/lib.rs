//! # fs: replacing a file safely
//!
//! A file that is overwritten in place is left half written by a crash or a full disk. [`replace`]
//! writes a temporary file beside it and renames that, so the path has either its old or its new
//! content at every instant. A [`NewFile`] is for content that is written piece by piece.
//!
//! ```
//! use palisade_fs::{Access, replace};
//!
//! let dir = tempfile::tempdir()?;
//! let path = dir.path().join("height");
//! replace(&path, b"1", Access::Private)?;
//! replace(&path, b"2", Access::Private)?;
//! assert_eq!(std::fs::read(&path)?, b"2");
//! # Ok::<(), std::io::Error>(())
//! ```
#![forbid(unsafe_code)]

mod new_file;

use std::fs::{self, File, OpenOptions};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

pub use self::new_file::NewFile;

/// Who may read a new file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Whoever the umask allows.
    Shared,
    /// Only the user of this process (mode 0600).
    Private,
    /// Only this user (mode 0600). If the process may not give files away, it stays the owner.
    PrivateTo { user: u32, group: u32 },
}

/// Creates or replaces a file atomically. When this returns, the new content survives a power cut.
///
/// Several processes or threads may replace one path at the same time.
/// A crash can leave a temporary file, which [`destination_of`] recognizes. Where the file system has
/// unnamed files, it has that name only between two system calls.
///
/// # Errors
/// If the directory does not exist, or writing fails. No temporary file remains.
pub fn replace(path: &Path, bytes: &[u8], access: Access) -> io::Result<()> {
    // The second way needs neither unnamed files nor `/proc`. Any other error, it meets again.
    write_and_link(path, bytes, access)
        .or_else(|_| write_and_rename(path, bytes, access, File::sync_all))?;
    sync_dir(parent_dir(path))
}

/// As [`replace`], but does not wait for the disk. After a power cut the file may be damaged, so this
/// is for content that is checked when it is read, and can be computed again.
///
/// # Errors
/// As [`replace`].
pub fn replace_unsynced(path: &Path, bytes: &[u8], access: Access) -> io::Result<()> {
    write_and_rename(path, bytes, access, |_| Ok(()))
}

/// As [`replace`], for an existing file whose owner, group and mode must stay, because another user reads it.
///
/// # Errors
/// As [`replace`], and if `path` is no regular file, or this process may not give a file to its owner.
pub fn rewrite(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let old = fs::symlink_metadata(path)?;
    if !old.is_file() {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a regular file"));
    }
    write_and_rename(path, bytes, Access::Private, |file| {
        // The mode comes first, because it is the owner who may change it.
        file.set_permissions(old.permissions())?;
        fchown(file, Some(old.uid()), Some(old.gid()))?;
        file.sync_all()
    })?;
    sync_dir(parent_dir(path))
}

fn write_and_link(path: &Path, bytes: &[u8], access: Access) -> io::Result<()> {
    let mut file = new_file::open_unnamed(parent_dir(path), access)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    // A link replaces nothing.
    let temporary = temporary_for(path);
    new_file::link(&file, &temporary)?;
    fs::rename(&temporary, path).inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    // The count of its names has changed.
    file.sync_all()
}

fn write_and_rename(
    path: &Path,
    bytes: &[u8],
    access: Access,
    finish: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<()> {
    let temporary = temporary_for(path);
    create(&temporary, access)
        .and_then(|mut file| file.write_all(bytes).map(|()| file))
        // The content is durable before it gets the name, or a power cut could leave an empty file there.
        .and_then(|file| finish(&file))
        .and_then(|()| fs::rename(&temporary, path))
        .inspect_err(|_| drop(fs::remove_file(&temporary)))
}

/// If `path` is a temporary file of [`replace`], the path that it was going to replace.
#[must_use]
pub fn destination_of(path: &Path) -> Option<PathBuf> {
    let (name, _random) = path.file_name()?.to_str()?.strip_prefix('.')?.rsplit_once(".tmp-")?;
    Some(path.with_file_name(name))
}

/// Makes created, renamed and removed names in a directory durable.
///
/// # Errors
/// If the directory cannot be opened or synced.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// The directory that contains `path`; `.` for a bare file name.
#[must_use]
pub fn parent_dir(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn temporary_for(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // Not the pid, which processes in different containers have in common.
    let random = RandomState::new().hash_one(());
    path.with_file_name(format!(".{name}.tmp-{random:x}"))
}

fn create(path: &Path, access: Access) -> io::Result<File> {
    // `create_new` follows no symlink.
    open(path, File::options().create_new(true), access)
}

fn open(path: &Path, options: &mut OpenOptions, access: Access) -> io::Result<File> {
    let mode = if access == Access::Shared { 0o666 } else { 0o600 };
    // The mode is set at creation, so nobody can open the file before it is private.
    let file = options.read(true).write(true).mode(mode).open(path)?;
    if let Access::PrivateTo { user, group } = access {
        drop(fchown(&file, Some(user), Some(group)));
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_reader_keeps_the_old_content_and_the_path_gets_the_new() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        replace(&path, b"old", Access::Shared).unwrap();
        let reader = File::open(&path).unwrap();
        replace(&path, b"new", Access::Private).unwrap();
        assert_eq!(io::read_to_string(reader).unwrap(), "old");
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn writers_with_the_same_pid_do_not_disturb_each_other() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let write = |byte: u8| {
            for _ in 0..200 {
                replace_unsynced(&path, &[byte; 4096], Access::Shared).unwrap();
                assert_eq!(fs::read(&path).unwrap().len(), 4096);
            }
        };
        std::thread::scope(|scope| {
            scope.spawn(|| write(1));
            write(2);
        });
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_rewritten_file_is_new_and_keeps_its_mode() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        fs::write(&path, b"old").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        let reader = File::open(&path).unwrap();
        rewrite(&path, b"new").unwrap();
        assert_eq!(io::read_to_string(reader).unwrap(), "old");
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o640);
    }

    #[test]
    fn a_failure_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("folder");
        fs::create_dir(&path).unwrap();
        let error = replace(&path, b"new", Access::Shared).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::IsADirectory);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn only_a_temporary_file_has_a_destination() {
        for path in ["key.json", "keys/.hidden", "/keys/a.tmp-1"].map(Path::new) {
            assert_eq!(destination_of(path), None);
            assert_eq!(destination_of(&temporary_for(path)).as_deref(), Some(path));
        }
    }
}
