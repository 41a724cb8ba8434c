//! Directory layout of the blob store, and its temporary files.
//!
//! ```text
//! models/ROOT.manifest, models/SHA256    a model; several manifests may name one file
//! inputs/ROOT.manifest, inputs/SHA256    an input
//! disputed/JOB.*                         manifest and bundle of an input during a dispute
//! tmp/SENDER.SHA256.NUMBER               a chunk; SENDER is an account in hexadecimal, or a root
//! tmp/NUMBER                             a file that is being written; deleted at the start
//! ```

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use palisade_protocol::digest::{Address, Digest};

use super::{BlobClass, ChunkSender};

#[derive(Debug)]
pub(super) struct BlobLayout {
    pub(super) dir: PathBuf,
    temporary_files: AtomicU64,
}

impl BlobLayout {
    /// Creates the directories.
    pub(super) fn open(dir: PathBuf) -> io::Result<Self> {
        let layout = Self { dir, temporary_files: AtomicU64::new(0) };
        let temporary = layout.dir.join("tmp");
        for folder in
            [&temporary, &layout.folder(BlobClass::Model), &layout.folder(BlobClass::Input)]
        {
            fs::create_dir_all(folder)?;
        }
        File::open(&layout.dir)?.sync_all()?;
        Ok(layout)
    }

    /// The temporary files of an earlier run. Must be called before new ones are created.
    pub(super) fn leftover_files(&self) -> io::Result<Vec<TemporaryFile>> {
        let entries = fs::read_dir(self.dir.join("tmp"))?.map(|entry| Ok(entry?.path()));
        let paths = entries.collect::<io::Result<Vec<PathBuf>>>()?;
        let number = |path: &PathBuf| path.extension()?.to_str()?.parse::<u64>().ok();
        let last = paths.iter().filter_map(number).max().unwrap_or(0);
        self.temporary_files.store(last.wrapping_add(1), Ordering::Relaxed);
        Ok(paths.into_iter().map(TemporaryFile::new).collect())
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
        self.create("", bytes)
    }

    /// Writes a chunk. It is not synced, because the hash of the assembled file shows any damage.
    pub(super) fn chunk(
        &self,
        sender: ChunkSender,
        key: Digest,
        bytes: &[u8],
    ) -> io::Result<TemporaryFile> {
        let sender = match sender {
            ChunkSender::Client(account) => hex::encode(account.0),
            ChunkSender::Peers(root) => root.to_string(),
        };
        Ok(self.create(&format!("{sender}.{key}."), bytes)?.0)
    }

    /// Creates a temporary hard link to a file.
    pub(super) fn link(&self, original: &Path) -> io::Result<TemporaryFile> {
        let link = self.unused_name("");
        fs::hard_link(original, &link.path)?;
        Ok(link)
    }

    fn unused_name(&self, prefix: &str) -> TemporaryFile {
        let number = self.temporary_files.fetch_add(1, Ordering::Relaxed);
        TemporaryFile::new(self.dir.join(format!("tmp/{prefix}{number}")))
    }

    fn create(&self, prefix: &str, bytes: &[u8]) -> io::Result<(TemporaryFile, File)> {
        let temporary = self.unused_name(prefix);
        let mut file = create_private(&temporary.path)?;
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
pub(super) struct TemporaryFile {
    pub(super) path: PathBuf,
    is_kept: AtomicBool,
}

impl TemporaryFile {
    const fn new(path: PathBuf) -> Self {
        Self { path, is_kept: AtomicBool::new(false) }
    }

    /// Leaves the file for the next run.
    pub(super) fn keep(&self) {
        self.is_kept.store(true, Ordering::Relaxed);
    }

    /// The sender and the hash, if this is a chunk.
    pub(super) fn chunk_key(&self) -> Option<(ChunkSender, Digest)> {
        let (sender, key) = self.path.file_stem()?.to_str()?.split_once('.')?;
        let sender = match sender.parse() {
            Ok(root) => ChunkSender::Peers(root),
            Err(_) => ChunkSender::Client(Address(hex::decode(sender).ok()?.try_into().ok()?)),
        };
        Some((sender, key.parse().ok()?))
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        if !*self.is_kept.get_mut() {
            remove(&self.path);
        }
    }
}
