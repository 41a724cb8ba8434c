//! Directory layout of the blob store, and its temporary files.
//!
//! ```text
//! models/ROOT.manifest, models/SHA256    a model; several manifests may name one file
//! inputs/ROOT.manifest, inputs/SHA256    an input
//! disputed/JOB.*                         manifest and bundle of an input during a dispute
//! tmp/NUMBER                             a chunk, or a file that is being written; deleted at the start
//! ```

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use palisade_protocol::digest::Digest;

use super::BlobClass;

#[derive(Debug)]
pub(super) struct Layout {
    pub(super) dir: PathBuf,
    temporary_files: AtomicU64,
}

impl Layout {
    /// Creates the directories and deletes the temporary files of an earlier run, whose number it
    /// returns.
    pub(super) fn open(dir: PathBuf) -> io::Result<(Self, usize)> {
        let layout = Self { dir, temporary_files: AtomicU64::new(0) };
        let temporary = layout.dir.join("tmp");
        for folder in
            [&temporary, &layout.folder(BlobClass::Model), &layout.folder(BlobClass::Input)]
        {
            fs::create_dir_all(folder)?;
        }
        File::open(&layout.dir)?.sync_all()?;
        let mut deleted = 0;
        for entry in fs::read_dir(temporary)? {
            fs::remove_file(entry?.path())?;
            deleted += 1;
        }
        Ok((layout, deleted))
    }

    pub(super) fn folder(&self, class: BlobClass) -> PathBuf {
        self.dir.join(match class {
            BlobClass::Model => crate::paths::MODELS,
            BlobClass::Input => "inputs",
        })
    }

    pub(super) fn manifest(&self, class: BlobClass, root: &Digest) -> PathBuf {
        self.folder(class).join(format!("{root}.manifest"))
    }

    pub(super) fn file(&self, class: BlobClass, sha256: &Digest) -> PathBuf {
        self.folder(class).join(sha256.to_string())
    }

    /// Creates a temporary file that begins with `bytes`. It is not synced.
    pub(super) fn temporary(&self, bytes: &[u8]) -> io::Result<(TemporaryFile, File)> {
        let number = self.temporary_files.fetch_add(1, Ordering::Relaxed);
        let temporary = TemporaryFile(self.dir.join("tmp").join(number.to_string()));
        let mut file = create_private(&temporary.0)?;
        file.write_all(bytes)?;
        Ok((temporary, file))
    }
}

pub(super) fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Deletes a file, if it exists. After a failure, the next start finds the file.
pub(super) fn remove(path: &Path) {
    if let Err(error) = fs::remove_file(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(%error, "blobs.not_deleted");
    }
}

/// The path of a file that is deleted when this is dropped, unless it was renamed.
#[derive(Debug)]
pub(super) struct TemporaryFile(pub(super) PathBuf);

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        remove(&self.0);
    }
}
