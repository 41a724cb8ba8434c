//! Directory layout of the blob store, and atomic writes of its files.
//!
//! ```text
//! ab/abcd..          a whole blob, named by its key in hex, under the first two digits
//! chunks/ab/abcd..   a chunk of a file that is not assembled yet
//! disputed/JOB.*     manifest and bundle of an input that is kept during a dispute
//! tmp/abcd..         a blob that is being written; it is synced and then renamed into place
//! ```

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use protocol::digest::Digest;

use super::references::BlobKind;

const TEMPORARY_DIR: &str = "tmp";
/// Directory of the chunks. It is separate so that a restart can tell chunks from files.
const CHUNKS_DIR: &str = "chunks";

fn folder_of(dir: &Path, kind: BlobKind) -> PathBuf {
    match kind {
        BlobKind::Whole => dir.to_path_buf(),
        BlobKind::Chunk => dir.join(CHUNKS_DIR),
    }
}

/// Path of a blob's file.
pub(super) fn path_of(dir: &Path, key: &Digest, kind: BlobKind) -> PathBuf {
    let name = key.to_string();
    let prefix = name.get(..2).unwrap_or_default();
    folder_of(dir, kind).join(prefix).join(&name)
}

/// Moves a file to the path of its blob, and syncs the directories.
fn move_into_place(from: &Path, dir: &Path, key: &Digest, kind: BlobKind) -> io::Result<()> {
    let target = path_of(dir, key, kind);
    let parent = target.parent().unwrap_or(dir);
    if !parent.exists() {
        fs::create_dir(parent)?;
        File::open(folder_of(dir, kind))?.sync_all()?;
    }
    fs::rename(from, &target)?;
    File::open(parent)?.sync_all()
}

/// Moves a stored chunk to the path of a whole blob, for a file that consists of this one chunk.
pub(super) fn promote(dir: &Path, key: &Digest) -> io::Result<()> {
    move_into_place(&path_of(dir, key, BlobKind::Chunk), dir, key, BlobKind::Whole)
}

/// A blob that is being written, under a temporary path. Dropping it removes an unfinished file.
#[derive(Debug)]
pub(super) struct TemporaryFile {
    file: File,
    path: PathBuf,
}

impl TemporaryFile {
    /// Creates the file, or truncates one left over from an earlier attempt.
    pub(super) fn create(dir: &Path, key: &Digest) -> io::Result<Self> {
        let path = dir.join(TEMPORARY_DIR).join(key.to_string());
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        Ok(Self { file: options.open(&path)?, path })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }

    /// Syncs the file and moves it to the path of its blob.
    pub(super) fn finish(self, dir: &Path, key: &Digest, kind: BlobKind) -> io::Result<()> {
        self.file.sync_all()?;
        move_into_place(&self.path, dir, key, kind)
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        // After `finish` the temporary path no longer exists.
        if let Err(error) = fs::remove_file(&self.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "blobs.temporary_kept");
        }
    }
}

/// A blob found on disk.
#[derive(Debug)]
pub(super) struct FoundBlob {
    pub(super) key: Digest,
    pub(super) bytes: u64,
    pub(super) kind: BlobKind,
}

/// Creates the directories, removes temporary files of an earlier run, and lists all blobs, oldest first.
pub(super) fn open_dir(dir: &Path) -> io::Result<Vec<FoundBlob>> {
    let temporary = dir.join(TEMPORARY_DIR);
    fs::create_dir_all(&temporary)?;
    fs::create_dir_all(dir.join(CHUNKS_DIR))?;
    for entry in fs::read_dir(&temporary)? {
        fs::remove_file(entry?.path())?;
    }
    let mut found = Vec::new();
    for kind in [BlobKind::Chunk, BlobKind::Whole] {
        for entry in fs::read_dir(folder_of(dir, kind))? {
            let entry = entry?;
            let is_prefix_name = entry.file_name().to_str().is_some_and(|name| name.len() == 2);
            if !is_prefix_name || !entry.file_type()?.is_dir() {
                continue;
            }
            for file in fs::read_dir(entry.path())? {
                let file = file?;
                let key = file.file_name().to_str().and_then(|name| name.parse().ok());
                if let Some(key) = key {
                    let metadata = file.metadata()?;
                    let bytes = metadata.len();
                    let blob = FoundBlob { key, bytes, kind };
                    found.push((metadata.modified()?, blob));
                }
            }
        }
    }
    found.sort_by_key(|(modified, blob)| (*modified, blob.key));
    Ok(found.into_iter().map(|(_, blob)| blob).collect())
}
