//! The models on a worker's disk: `ROOT.model` and `ROOT.manifest` for each.
//!
//! A download goes to `ROOT.part`, and is renamed when it is complete and durable. A file that is damaged
//! later is found when it is loaded. It is then deleted, and so downloaded again.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use palisade_fs::Access;
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::{CHUNK_BYTES, MANIFEST_BYTES_MAX, ModelManifest};
use tokio::sync::watch;

const MODEL: &str = "model";
const MANIFEST: &str = "manifest";
const PART: &str = "part";
/// The cache leaves one in this many bytes of its disk free, up to [`RESERVE_BYTES_MAX`].
const RESERVE_DIVISOR: u64 = 20;
const RESERVE_BYTES_MAX: u64 = 1 << 30;

/// The length of each model's file, by its root.
pub(super) type ModelLengths = BTreeMap<Digest, u64>;

/// A directory of models that belongs to this process.
#[derive(Debug)]
pub struct ModelCache {
    dir: PathBuf,
    held: watch::Sender<ModelLengths>,
    _lock: File,
}

impl ModelCache {
    /// Creates the directory if it is missing, locks it, and removes what a crash has left incomplete.
    ///
    /// # Errors
    /// [`io::ErrorKind::ResourceBusy`] if another worker uses it, or the error of the file system.
    pub fn open(dir: &Path) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let lock = File::create(dir.join("lock"))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                io::Error::new(io::ErrorKind::ResourceBusy, "another worker uses this cache")
            }
            TryLockError::Error(error) => error,
        })?;
        let cache = Self { dir: dir.to_owned(), held: watch::Sender::default(), _lock: lock };
        let mut held = ModelLengths::new();
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            let destination = palisade_fs::destination_of(&path);
            let Some(root) = root_of(destination.as_ref().unwrap_or(&path)) else { continue };
            if destination.is_some() {
                fs::remove_file(path)?;
            } else if let Some(bytes) = held.get(&root).copied().or_else(|| cache.length(root)) {
                held.insert(root, bytes);
            } else {
                cache.remove(root);
            }
        }
        cache.held.send_replace(held);
        Ok(cache)
    }

    fn path(&self, root: Digest, extension: &str) -> PathBuf {
        self.dir.join(format!("{root}.{extension}"))
    }

    /// The length of a model's file, if it is that in its manifest.
    fn length(&self, root: Digest) -> Option<u64> {
        let bytes = fs::metadata(self.path(root, MODEL)).ok()?.len();
        (bytes == self.manifest(root)?.file.size).then_some(bytes)
    }

    /// The bytes by which the cache may still grow on its disk; `None` if that is unknown.
    pub(super) fn free_bytes(&self) -> Option<u64> {
        let disk = nix::sys::statvfs::statvfs(&self.dir).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.fragment_size());
        let reserve = RESERVE_BYTES_MAX.min(bytes(disk.blocks()) / RESERVE_DIVISOR);
        Some(bytes(disk.blocks_available()).saturating_sub(reserve))
    }

    pub(super) fn held(&self) -> watch::Receiver<ModelLengths> {
        self.held.subscribe()
    }

    pub(super) fn manifest(&self, root: Digest) -> Option<ModelManifest> {
        let mut bytes = Vec::new();
        let file = File::open(self.path(root, MANIFEST)).ok()?;
        file.take(MANIFEST_BYTES_MAX as u64).read_to_end(&mut bytes).ok()?;
        manifest_of(root, &bytes)
    }

    pub(super) fn open_model(&self, root: Digest) -> io::Result<File> {
        File::open(self.path(root, MODEL))
    }

    /// Reads a whole model and removes it unless it is intact. Returns whether it was removed.
    pub(super) fn discard_if_damaged(&self, root: Digest) -> bool {
        // A download of the model may have begun.
        if !self.held.borrow().contains_key(&root) {
            return false;
        }
        let files = self.length(root).and(self.manifest(root)).zip(self.open_model(root).ok());
        let is_intact = files.is_some_and(|(manifest, file)| {
            manifest.file.chunks.iter().all(|hash| {
                let mut chunk = Vec::new();
                let read = (&file).take(CHUNK_BYTES as u64).read_to_end(&mut chunk);
                read.is_ok() && sha256(&chunk) == *hash
            })
        });
        if !is_intact {
            tracing::warn!(%root, "cached_model_damaged");
            self.remove(root);
        }
        !is_intact
    }

    /// Writes a verified chunk of a download.
    pub(super) fn write(&self, root: Digest, offset: u64, chunk: &[u8]) -> io::Result<()> {
        let is_first = offset == 0;
        let path = self.path(root, PART);
        let file = File::options().write(true).create(is_first).truncate(is_first).open(path)?;
        file.write_all_at(chunk, offset)
    }

    /// Adds a model whose chunks are all written.
    pub(super) fn complete(&self, manifest: &ModelManifest) -> io::Result<()> {
        let root = manifest.root();
        File::open(self.path(root, PART))?.sync_all()?;
        fs::rename(self.path(root, PART), self.path(root, MODEL))?;
        palisade_fs::replace(&self.path(root, MANIFEST), &encode(manifest), Access::Private)?;
        self.held.send_modify(|held| _ = held.insert(root, manifest.file.size));
        Ok(())
    }

    /// Removes a model or its download.
    pub(super) fn remove(&self, root: Digest) {
        for path in [MANIFEST, MODEL, PART].map(|extension| self.path(root, extension)) {
            if let Err(error) = fs::remove_file(&path)
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(path = %path.display(), %error, "cached_model_not_removed");
            }
        }
        self.held.send_if_modified(|held| held.remove(&root).is_some());
    }
}

/// Decodes a manifest if it has this root.
pub(super) fn manifest_of(root: Digest, bytes: &[u8]) -> Option<ModelManifest> {
    decode_canonical(bytes).ok().filter(|manifest: &ModelManifest| manifest.root() == root)
}

fn root_of(path: &Path) -> Option<Digest> {
    path.file_stem()?.to_str()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use palisade_protocol::manifest::{FileDigest, MANIFEST_VERSION, ModelKind};

    use super::*;

    /// Writes the two chunks of a model that consists of this byte.
    fn download(cache: &ModelCache, byte: u8) -> ModelManifest {
        let file = vec![byte; CHUNK_BYTES + 1];
        let manifest = ModelManifest {
            version: MANIFEST_VERSION,
            kind: ModelKind::Onnx,
            name: String::new(),
            licence: String::new(),
            origin: None,
            card: Vec::new(),
            file: FileDigest::of(&file),
            inputs: Vec::new(),
            outputs: Vec::new(),
        };
        for (offset, chunk) in (0..).step_by(CHUNK_BYTES).zip(file.chunks(CHUNK_BYTES)) {
            cache.write(manifest.root(), offset, chunk).unwrap();
        }
        manifest
    }

    #[test]
    fn a_restart_keeps_only_complete_models_and_foreign_files() {
        let dir = tempfile::tempdir().unwrap();
        let cache = ModelCache::open(dir.path()).unwrap();
        let [whole, truncated, _unfinished] = [1, 2, 3].map(|byte| download(&cache, byte));
        cache.complete(&whole).unwrap();
        cache.complete(&truncated).unwrap();
        fs::write(cache.path(truncated.root(), MODEL), [2]).unwrap();
        fs::write(dir.path().join("my.model"), []).unwrap();
        assert_eq!(ModelCache::open(dir.path()).unwrap_err().kind(), io::ErrorKind::ResourceBusy);
        drop(cache);

        let cache = ModelCache::open(dir.path()).unwrap();
        assert_eq!(*cache.held().borrow(), [(whole.root(), whole.file.size)].into());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 4, "with the lock and a manifest");
    }

    #[test]
    fn one_wrong_byte_removes_a_model() {
        let dir = tempfile::tempdir().unwrap();
        let cache = ModelCache::open(dir.path()).unwrap();
        for (extension, offset) in [(MODEL, CHUNK_BYTES as u64), (MANIFEST, 40)] {
            let manifest = download(&cache, 1);
            cache.complete(&manifest).unwrap();
            assert!(!cache.discard_if_damaged(manifest.root()));
            let file = File::options().write(true).open(cache.path(manifest.root(), extension));
            file.unwrap().write_all_at(&[77], offset).unwrap();
            assert!(cache.discard_if_damaged(manifest.root()));
            assert!(cache.held().borrow().is_empty());
        }
    }
}
