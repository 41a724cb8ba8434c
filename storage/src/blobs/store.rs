//! [`BlobStore`]: opening it, and its reads.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::ops::Bound;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

use palisade_protocol::deposit::{FileProofHasher, NameHash};
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::{FileDigest, MANIFEST_BYTES_MAX, verify_manifest};
use palisade_protocol::units::{ByteLen, TimeMs};
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::assembly::CheckedManifest;
use super::catalog::{BlobCatalog, BlobKey, StoredChunk, StoredManifest};
use super::files::BlobLayout;
use super::{BlobClass, BlobError, CHUNK_BYTES, io_error};
use crate::disk;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlobConfig {
    pub dir: PathBuf,
    /// Maximum total length of all blobs.
    pub quota_bytes: u64,
    /// Maximum length of the uploads of one account that neither a job nor the registry has named.
    pub upload_quota_bytes: u64,
    /// Disk space that stays free.
    pub reserve: ByteLen,
    /// The `dir` of other stores on this file system. A large model that one of them has is hard-linked
    /// instead of downloaded.
    pub link_models_from: Vec<PathBuf>,
}

/// The models and large inputs of a node. Clones share them.
///
/// Methods that read or write a file block the calling thread, and only that.
#[derive(Clone)]
pub struct BlobStore(pub(super) Arc<BlobStoreState>);

/// Omits the catalog, which has the hashes of private files.
impl std::fmt::Debug for BlobStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BlobStore").field("config", &self.0.config).finish_non_exhaustive()
    }
}

pub(super) struct BlobStoreState {
    pub(super) config: BlobConfig,
    /// Begins as [`BlobConfig::upload_quota_bytes`].
    pub(super) upload_quota_bytes: AtomicU64,
    pub(super) layout: Arc<BlobLayout>,
    /// Measures the free space of a directory in bytes. Tests replace it.
    pub(super) free_space: fn(&Path) -> io::Result<u64>,
    catalog: Mutex<BlobCatalog>,
    /// Notified whenever an assembly has ended.
    pub(super) assembled: Condvar,
}

/// A chunk of a file, or a whole manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileChunk {
    /// Length of the whole file or manifest.
    pub size: u64,
    pub bytes: Vec<u8>,
}

impl BlobStore {
    /// Opens the directory, and deletes what is neither a complete file nor a chunk. Verifies only the manifests.
    ///
    /// # Errors
    /// When the directory cannot be read or created.
    pub fn open(config: BlobConfig) -> Result<Self, BlobError> {
        Self::open_with(config, |dir| Ok(disk::space(dir)?.free.0))
    }

    pub(super) fn open_with(
        config: BlobConfig,
        free_space: fn(&Path) -> io::Result<u64>,
    ) -> Result<Self, BlobError> {
        let layout = BlobLayout::open(config.dir.clone()).map_err(io_error("list"))?;
        let layout = Arc::new(layout);
        let mut catalog = BlobCatalog::new(layout.clone());
        load_chunks(&layout, &mut catalog).map_err(io_error("list"))?;
        for class in [BlobClass::Model, BlobClass::Input] {
            load(&layout, class, &mut catalog).map_err(io_error("list"))?;
        }
        Ok(Self(Arc::new(BlobStoreState {
            upload_quota_bytes: config.upload_quota_bytes.into(),
            config,
            layout,
            free_space,
            catalog: Mutex::new(catalog),
            assembled: Condvar::new(),
        })))
    }

    /// Changes the quota of further uploads.
    pub fn set_upload_quota(&self, bytes: u64) {
        self.0.upload_quota_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(super) fn catalog(&self) -> MutexGuard<'_, BlobCatalog> {
        self.0.catalog.lock()
    }

    /// The size of all blobs, as the quota counts it.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.catalog().bytes
    }

    /// Whether a manifest and its file are stored.
    #[must_use]
    pub fn contains(&self, class: BlobClass, root: Digest) -> bool {
        self.catalog().manifests.contains_key(&(class, root))
    }

    /// The roots of all stored models. Each was verified when it was written.
    #[must_use]
    pub fn held_models(&self) -> BTreeSet<Digest> {
        self.models(Bound::Unbounded, usize::MAX).into_iter().collect()
    }

    /// The first `limit` roots of models from `start` on, in ascending order.
    #[must_use]
    pub fn models(&self, start: Bound<Digest>, limit: usize) -> Vec<Digest> {
        let range = (start.map(|root| (BlobClass::Model, root)), Bound::Unbounded);
        let catalog = self.catalog();
        let keys = catalog.manifests.range(range).map(|(key, _)| *key);
        keys.take_while(|(class, _)| *class == BlobClass::Model)
            .take(limit)
            .map(|key| key.1)
            .collect()
    }

    /// Reads a manifest. Like every read, this counts as a use of its file for eviction.
    ///
    /// # Errors
    /// When it is not stored, damaged, or cannot be read.
    pub fn manifest(&self, class: BlobClass, root: Digest) -> Result<Vec<u8>, BlobError> {
        let file = self.file_of(class, root)?;
        let bytes = fs::read(self.0.layout.manifest(class, &root));
        self.verified((class, root, &file), bytes, |bytes| verify_manifest(&root, bytes).is_some())
    }

    /// Reads the whole file of a manifest into memory, which suits inputs but not models.
    ///
    /// # Errors
    /// As [`Self::manifest`].
    pub fn file(&self, class: BlobClass, root: Digest) -> Result<Vec<u8>, BlobError> {
        let file = self.file_of(class, root)?;
        let bytes = fs::read(self.0.layout.file(class, &file.sha256));
        self.verified((class, root, &file), bytes, |bytes| file.matches(bytes))
    }

    /// Opens the file of a manifest for reading. Only its length is checked: the reader checks the
    /// hash, and calls [`Self::verify_file`] if that is wrong. An open file outlives its eviction.
    ///
    /// # Errors
    /// As [`Self::manifest`].
    pub fn open_file(&self, class: BlobClass, root: Digest) -> Result<File, BlobError> {
        let file = self.file_of(class, root)?;
        let opened = File::open(self.0.layout.file(class, &file.sha256))
            .and_then(|opened| Ok((opened.metadata()?.len(), opened)));
        Ok(self.verified((class, root, &file), opened, |(size, _)| *size == file.size)?.1)
    }

    /// Hashes a file chunk by chunk, and deletes it if it is damaged. The word of a sandboxed reader
    /// is not enough for that, because this may be the only copy of another client's upload.
    ///
    /// # Errors
    /// As [`Self::manifest`].
    pub fn verify_file(&self, class: BlobClass, root: Digest) -> Result<(), BlobError> {
        let mut offsets = (0..self.file_of(class, root)?.size).step_by(CHUNK_BYTES);
        offsets.try_for_each(|offset| self.chunk(class, root, offset).map(drop))
    }

    /// Computes the [`file_proof`](palisade_protocol::deposit::file_proof) of a model for `member`, with one
    /// chunk in memory. Each chunk is verified, so a damaged copy gives an error and never a wrong proof.
    /// Returns `None` if `is_cancelled` says so, which is asked before each chunk.
    ///
    /// # Errors
    /// As [`Self::manifest`].
    pub fn file_proof(
        &self,
        model: Digest,
        member: &NameHash,
        is_cancelled: impl Fn() -> bool,
    ) -> Result<Option<Digest>, BlobError> {
        let mut hasher = FileProofHasher::new(member);
        for offset in (0..self.file_of(BlobClass::Model, model)?.size).step_by(CHUNK_BYTES) {
            if is_cancelled() {
                return Ok(None);
            }
            hasher.update(&self.chunk(BlobClass::Model, model, offset)?.bytes);
        }
        Ok(Some(hasher.finish()))
    }

    /// Reads the chunk of a manifest's file that starts at this offset in bytes.
    ///
    /// # Errors
    /// As [`Self::manifest`], or when no chunk starts there.
    pub fn chunk(
        &self,
        class: BlobClass,
        root: Digest,
        offset: u64,
    ) -> Result<FileChunk, BlobError> {
        let file = self.file_of(class, root)?;
        let index = usize::try_from(offset / CHUNK_BYTES as u64).unwrap_or(usize::MAX);
        let hash = file.chunks.get(index).filter(|_| offset.is_multiple_of(CHUNK_BYTES as u64));
        let hash = hash.ok_or(BlobError::Offset { key: root, offset })?;
        let mut bytes = vec![0; chunk_length(&file, index)];
        let read = File::open(self.0.layout.file(class, &file.sha256))
            .and_then(|opened| opened.read_exact_at(&mut bytes, offset))
            .map(|()| bytes);
        let bytes = self.verified((class, root, &file), read, |bytes| sha256(bytes) == *hash)?;
        Ok(FileChunk { size: file.size, bytes })
    }

    /// Reads the manifest of a model by its root, or a chunk of a model by the hash of its file. It never
    /// finds an input. The caller decides who may have the model.
    ///
    /// # Errors
    /// As [`Self::chunk`].
    pub fn model_chunk(&self, key: Digest, offset: u64) -> Result<FileChunk, BlobError> {
        let root = self.catalog().root_of_file(BlobClass::Model, key);
        match (root, offset) {
            (Some(root), _) => self.chunk(BlobClass::Model, root, offset).inspect(|chunk| {
                if let Some(manifest) = self.catalog().manifests.get_mut(&(BlobClass::Model, root))
                {
                    manifest.served_bytes += chunk.bytes.len() as u64;
                }
            }),
            (None, 0) => {
                let bytes = self.manifest(BlobClass::Model, key)?;
                Ok(FileChunk { size: bytes.len() as u64, bytes })
            }
            (None, _) => Err(BlobError::Missing { key }),
        }
    }

    /// How many bytes of a model's file [`Self::model_chunk`] has read since the store was opened.
    #[must_use]
    pub fn served_bytes(&self, root: Digest) -> u64 {
        self.catalog().manifests.get(&(BlobClass::Model, root)).map_or(0, |it| it.served_bytes)
    }

    fn file_of(&self, class: BlobClass, root: Digest) -> Result<Arc<FileDigest>, BlobError> {
        let mut catalog = self.catalog();
        let manifest = catalog.manifests.get(&(class, root));
        let file = manifest.ok_or(BlobError::Missing { key: root })?.file.clone();
        catalog.order.touch(BlobKey::Manifest(class, root));
        Ok(file)
    }

    /// Returns what was read if it is intact, and otherwise deletes its file.
    fn verified<T>(
        &self,
        (class, root, file): (BlobClass, Digest, &Arc<FileDigest>),
        read: io::Result<T>,
        is_intact: impl FnOnce(&T) -> bool,
    ) -> Result<T, BlobError> {
        use io::ErrorKind::{NotFound, UnexpectedEof};
        match read {
            Ok(read) if is_intact(&read) => return Ok(read),
            Err(error) if !matches!(error.kind(), NotFound | UnexpectedEof) => {
                return Err(io_error("read")(error));
            }
            _ => {}
        }
        let mut catalog = self.catalog();
        // It may have been evicted during the read, and even stored again.
        if !catalog.manifests.get(&(class, root)).is_some_and(|now| Arc::ptr_eq(&now.file, file)) {
            return Err(BlobError::Missing { key: root });
        }
        tracing::warn!(%root, "blobs.damaged");
        catalog.remove_file(class, file.sha256);
        Err(BlobError::Corrupt { root })
    }
}

/// Length of the chunk with this index.
pub(super) fn chunk_length(file: &FileDigest, index: usize) -> usize {
    let rest = file.size.saturating_sub(index as u64 * CHUNK_BYTES as u64);
    usize::try_from(rest).map_or(CHUNK_BYTES, |rest| rest.min(CHUNK_BYTES))
}

fn written_at(metadata: &fs::Metadata) -> io::Result<TimeMs> {
    let age = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(TimeMs(u64::try_from(age.as_millis()).unwrap_or(u64::MAX)))
}

/// Adds the chunks of an earlier run to the catalog, and deletes its other temporary files.
fn load_chunks(layout: &BlobLayout, catalog: &mut BlobCatalog) -> io::Result<()> {
    for file in layout.leftover_files()? {
        let metadata = file.path.metadata()?;
        match (file.chunk_key(), usize::try_from(metadata.len())) {
            (Some((sender, key)), Ok(length @ 1..=CHUNK_BYTES)) => {
                let file = Arc::new(file);
                let written = written_at(&metadata)?;
                catalog.add_chunk(sender, key, StoredChunk { file, length, copies: 1, written });
            }
            _ => catalog.deleted_chunks += 1,
        }
    }
    Ok(())
}

/// Adds the complete manifests of a class to the catalog, oldest first, and deletes all other files.
fn load(layout: &BlobLayout, class: BlobClass, catalog: &mut BlobCatalog) -> io::Result<()> {
    let entries = fs::read_dir(layout.folder(class))?.map(|entry| Ok(entry?.path()));
    let mut unused = entries.collect::<io::Result<BTreeSet<PathBuf>>>()?;
    let mut found = Vec::new();
    for path in unused.iter().filter(|path| path.extension().is_some()) {
        let metadata = path.metadata()?;
        if metadata.len() <= MANIFEST_BYTES_MAX as u64
            && let Ok(manifest) = CheckedManifest::decode(&fs::read(path)?)
            && *path == layout.manifest(manifest.class, &manifest.root)
            && layout.file(class, &manifest.file.sha256).exists()
        {
            let CheckedManifest { root, file, length, .. } = manifest;
            let written = written_at(&metadata)?;
            found.push((written, root, file.sha256));
            catalog.add_manifest(
                class,
                root,
                StoredManifest { file, length, sender: None, written, served_bytes: 0 },
            );
        }
    }
    found.sort_unstable();
    for (_, root, sha256) in found {
        unused.remove(&layout.manifest(class, &root));
        unused.remove(&layout.file(class, &sha256));
        catalog.order.touch(BlobKey::Manifest(class, root));
    }
    if class == BlobClass::Input {
        catalog.deleted_chunks += unused.len();
    }
    unused.iter().try_for_each(fs::remove_file)
}
