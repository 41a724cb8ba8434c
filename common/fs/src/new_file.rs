//! [`NewFile`]: a private file that has no name until it is complete.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write};
use std::path::{Path, PathBuf};

use crate::{Access, create, parent_dir, sync_dir, temporary_for};

/// Moving a file needs this much space more than the file has.
const MOVE_STEP_BYTES: u64 = 32 << 20;

/// A file that only its owner can read. However the process ends before [`Self::publish`], also by
/// `kill -9`, nothing of it stays behind, and nobody can take a part for the whole.
///
/// ```
/// use std::io::Write as _;
///
/// let dir = tempfile::tempdir()?;
/// let mut file = palisade_fs::NewFile::create(&dir.path().join("export"))?;
/// file.write_all(b"private")?;
/// assert_eq!(dir.path().read_dir()?.count(), 0);
/// file.publish()?;
/// assert_eq!(std::fs::read(dir.path().join("export"))?, b"private");
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Debug)]
pub struct NewFile {
    file: File,
    path: PathBuf,
    /// A file that has lost a name cannot get another.
    has_had_name: bool,
}

impl NewFile {
    /// # Errors
    /// `AlreadyExists` if something has this name, or if no file can be created in its folder.
    pub fn create(path: &Path) -> io::Result<Self> {
        refuse_existing(path)?;
        match open_unnamed(parent_dir(path), Access::Private) {
            Ok(file) => Ok(Self { file, path: path.to_owned(), has_had_name: false }),
            Err(_) => Self::create_for(path, |_| ()).map(|(file, ())| file),
        }
    }

    /// As [`Self::create`], for a library that opens files only by name. The file has a name while
    /// `open` runs, which must keep it open and write nothing yet.
    ///
    /// # Errors
    /// As [`Self::create`].
    pub fn create_for<T>(path: &Path, open: impl FnOnce(&Path) -> T) -> io::Result<(Self, T)> {
        refuse_existing(path)?;
        let temporary = temporary_for(path);
        let file = create(&temporary, Access::Private)?;
        let opened = open(&temporary);
        fs::remove_file(&temporary)?;
        Ok((Self { file, path: path.to_owned(), has_had_name: true }, opened))
    }

    #[must_use]
    pub fn as_file(&self) -> &File {
        &self.file
    }

    /// Gives the file its name. When this returns, it survives a power cut.
    ///
    /// # Errors
    /// `AlreadyExists` if something has got this name meanwhile, or if writing fails.
    pub fn publish(self) -> io::Result<()> {
        let Self { mut file, path, has_had_name } = self;
        if has_had_name && let Ok(linkable) = open_unnamed(parent_dir(&path), Access::Private) {
            file = move_content(&file, linkable)?;
        }
        file.sync_all()?;
        match link(&file, &path) {
            // The count of its names has changed.
            Ok(()) => file.sync_all()?,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => return Err(error),
            Err(_) => publish_copy(&file, &path)?,
        }
        sync_dir(parent_dir(&path))
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// For a file system without unnamed files, such as NFS. The copy is not hidden, because an interruption
/// would leave it behind.
fn publish_copy(file: &File, path: &Path) -> io::Result<()> {
    let partial = path.with_added_extension("partial");
    let copy = create(&partial, Access::Private).map_err(|error| {
        // `AlreadyExists` would be taken to mean `path`.
        io::Error::other(format!("{}: {error}", partial.display()))
    })?;
    move_content(file, copy)
        .and_then(|copy| copy.sync_all())
        .and_then(|()| refuse_existing(path))
        .and_then(|()| fs::rename(&partial, path))
        .inspect_err(|_| drop(fs::remove_file(&partial)))
}

/// Copies from the end, and shortens `from` on the way, so that the disk need not have room for both.
fn move_content(mut from: &File, mut to: File) -> io::Result<File> {
    let mut end = from.metadata()?.len();
    while end > 0 {
        let start = end.saturating_sub(MOVE_STEP_BYTES);
        from.seek(SeekFrom::Start(start))?;
        to.seek(SeekFrom::Start(start))?;
        io::copy(&mut from.take(end - start), &mut to)?;
        from.set_len(start)?;
        end = start;
    }
    Ok(to)
}

fn refuse_existing(path: &Path) -> io::Result<()> {
    if path.symlink_metadata().is_ok() { Err(ErrorKind::AlreadyExists.into()) } else { Ok(()) }
}

/// Opens a file in `dir` that the kernel deletes when it is closed, unless [`link`] has named it.
#[cfg(target_os = "linux")]
pub(crate) fn open_unnamed(dir: &Path, access: Access) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt as _;

    let flags = rustix::fs::OFlags::TMPFILE.bits().cast_signed();
    crate::open(dir, File::options().custom_flags(flags), access)
}

#[cfg(target_os = "linux")]
pub(crate) fn link(file: &File, path: &Path) -> io::Result<()> {
    use std::os::fd::AsRawFd as _;

    use rustix::fs::{AtFlags, CWD, linkat};

    // Linking the descriptor itself needs a capability before Linux 6.10.
    let by_descriptor = format!("/proc/self/fd/{}", file.as_raw_fd());
    Ok(linkat(CWD, by_descriptor, CWD, path, AtFlags::SYMLINK_FOLLOW)?)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn open_unnamed(_: &Path, _: Access) -> io::Result<File> {
    Err(ErrorKind::Unsupported.into())
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn link(_: &File, _: &Path) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{FileExt as _, PermissionsExt as _};

    use super::*;

    fn names(dir: &Path) -> Vec<PathBuf> {
        dir.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect()
    }

    #[test]
    fn a_file_that_has_appeared_meanwhile_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("export");
        let direct = NewFile::create(&path).unwrap();
        let copied = NewFile::create(&path).unwrap();
        fs::write(&path, b"other").unwrap();
        let errors = [
            direct.publish().unwrap_err(),
            publish_copy(copied.as_file(), &path).unwrap_err(),
            NewFile::create(&path).unwrap_err(),
        ];
        assert_eq!(errors.map(|error| error.kind()), [ErrorKind::AlreadyExists; 3]);
        assert_eq!(fs::read(&path).unwrap(), b"other");
        assert_eq!(names(dir.path()), [path]);
    }

    #[test]
    fn a_file_that_another_has_opened_has_no_name_until_it_is_whole() {
        let with_copy = |file: NewFile| publish_copy(&file.file, &file.path);
        for publish in [NewFile::publish as fn(_) -> _, with_copy] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("backup");
            let open = |name: &Path| File::options().write(true).open(name).unwrap();
            let (file, other) = NewFile::create_for(&path, open).unwrap();
            other.write_all_at(b"start", 0).unwrap();
            other.write_all_at(b"end", MOVE_STEP_BYTES).unwrap();
            assert!(names(dir.path()).is_empty());
            publish(file).unwrap();
            let bytes = fs::read(&path).unwrap();
            assert!(bytes.starts_with(b"start") && bytes.ends_with(b"end"));
            assert_eq!(bytes.len() as u64, MOVE_STEP_BYTES + 3);
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
            assert_eq!(names(dir.path()), [path]);
        }
    }
}
