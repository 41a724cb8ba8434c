//! [`BlobStore`] with its basic writes and hash-checked reads. The modules `assembly`, `manifests`
//! and `removal` add its other methods.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use protocol::digest::{Digest, sha256};
use sha2::{Digest as _, Sha256};

use super::files::{TemporaryFile, open_dir, path_of, promote};
use super::index::BlobIndex;
use super::references::{BlobKind, References};
use super::{BLOB_BYTES_MAX, BlobError, CHUNK_BYTES, is_blob_with_key, is_file_with_key};

/// Directory and quota of the blobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlobConfig {
    pub dir: PathBuf,
    /// Maximum total length of all blobs.
    pub quota_bytes: u64,
}

/// Content-addressed store of a node's files, chunks and manifests. The blob thread owns it.
#[derive(Debug)]
pub struct BlobStore {
    pub(super) config: BlobConfig,
    pub(super) index: BlobIndex,
    pub(super) references: References,
    /// Chunk hashes of the blobs that were verified since the store was opened.
    pub(super) verified: BTreeMap<Digest, Vec<Digest>>,
    /// For the root of each stored manifest, the key of the file that it describes.
    pub(super) manifest_files: BTreeMap<Digest, Digest>,
    /// The roots among them that are those of models.
    pub(super) models: BTreeSet<Digest>,
}

pub(super) fn io_error(action: &'static str) -> impl FnOnce(io::Error) -> BlobError {
    move |source| BlobError::Io { action, source }
}

fn check_length(limit: u64, found: u64) -> Result<(), BlobError> {
    if found > limit {
        return Err(BlobError::TooLong { found, limit });
    }
    Ok(())
}

impl BlobStore {
    /// Opens the directory, deletes unfinished writes, and lists the blobs. Verifies only manifests.
    ///
    /// # Errors
    /// When the directory cannot be read or created.
    pub fn open(config: BlobConfig) -> Result<Self, BlobError> {
        let mut store = Self {
            index: BlobIndex::default(),
            references: References::default(),
            verified: BTreeMap::new(),
            manifest_files: BTreeMap::new(),
            models: BTreeSet::new(),
            config,
        };
        for found in open_dir(&store.config.dir).map_err(io_error("list"))? {
            store.index.insert(found.key, found.bytes, found.kind);
            store.note_if_manifest(found.key);
        }
        Ok(store)
    }

    #[must_use]
    pub const fn used_bytes(&self) -> u64 {
        self.index.bytes
    }

    /// Length of a blob in bytes; `None` if it is not stored.
    #[must_use]
    pub fn length_of(&self, key: &Digest) -> Option<u64> {
        self.index.get(key).map(|blob| blob.bytes)
    }

    pub(super) fn kind_of(&self, key: &Digest) -> Option<BlobKind> {
        self.index.get(key).map(|blob| blob.kind)
    }

    /// Whether a blob is stored as a file of its own, not only as a chunk.
    pub(super) fn has_file(&self, key: &Digest) -> bool {
        self.kind_of(key) == Some(BlobKind::Whole)
    }

    /// Stores a file under its SHA-256, and returns when it is durable.
    ///
    /// # Errors
    /// When it is too long, the quota is full, or writing fails. [`BlobError::WrongHash`] when the
    /// key is not its hash, and also when it begins with a manifest tag (see `is_file_with_key`).
    pub fn put(&mut self, key: Digest, bytes: &[u8]) -> Result<(), BlobError> {
        check_length(BLOB_BYTES_MAX, bytes.len() as u64)?;
        if !is_file_with_key(&key, bytes) {
            return Err(BlobError::WrongHash { key });
        }
        self.store(key, bytes, BlobKind::Whole)
    }

    /// Stores a chunk of a file, for [`Self::assemble`].
    ///
    /// # Errors
    /// As [`Self::put`], or when it is longer than a chunk.
    pub fn put_chunk(&mut self, key: Digest, bytes: &[u8]) -> Result<(), BlobError> {
        check_length(CHUNK_BYTES as u64, bytes.len() as u64)?;
        if !is_file_with_key(&key, bytes) {
            return Err(BlobError::WrongHash { key });
        }
        self.store(key, bytes, BlobKind::Chunk)
    }

    /// Writes a blob whose key the caller has checked, evicting others if the quota requires it.
    pub(super) fn store(
        &mut self,
        key: Digest,
        bytes: &[u8],
        kind: BlobKind,
    ) -> Result<(), BlobError> {
        match (self.kind_of(&key), kind) {
            (Some(BlobKind::Chunk), BlobKind::Whole) => return self.promote_chunk(&key),
            (Some(_), _) => {
                self.index.touch(&key);
                return Ok(());
            }
            (None, _) => {}
        }
        let length = bytes.len() as u64;
        self.evict_for(length, kind)?;
        let dir = &self.config.dir;
        let mut file = TemporaryFile::create(dir, &key).map_err(io_error("create"))?;
        file.write(bytes).map_err(io_error("write"))?;
        file.finish(dir, &key, kind).map_err(io_error("store"))?;
        self.index.insert(key, length, kind);
        Ok(())
    }

    /// Turns a stored chunk into a whole file. A file that fits one chunk has that chunk's key.
    pub(super) fn promote_chunk(&mut self, key: &Digest) -> Result<(), BlobError> {
        promote(&self.config.dir, key).map_err(io_error("store"))?;
        let bytes = self.length_of(key).unwrap_or_default();
        self.index.insert(*key, bytes, BlobKind::Whole);
        Ok(())
    }

    /// Reads a whole blob and checks its hash.
    ///
    /// # Errors
    /// When it is not stored, damaged, or cannot be read.
    pub fn get(&mut self, key: &Digest) -> Result<Vec<u8>, BlobError> {
        self.get_within(key, BLOB_BYTES_MAX)
    }

    /// Reads a whole blob of at most `limit` bytes and checks its hash.
    ///
    /// # Errors
    /// When it is not stored, longer than `limit`, damaged, or cannot be read.
    pub(crate) fn get_within(&mut self, key: &Digest, limit: u64) -> Result<Vec<u8>, BlobError> {
        let bytes = self.read(key, limit)?;
        if is_blob_with_key(key, &bytes) { Ok(bytes) } else { Err(self.delete_damaged(key)) }
    }

    /// Reads the bytes of a blob without checking their hash.
    pub(super) fn read(&mut self, key: &Digest, limit: u64) -> Result<Vec<u8>, BlobError> {
        check_length(limit, self.length_of(key).unwrap_or_default())?;
        let mut bytes = Vec::new();
        let mut file = self.file(key)?.take(limit);
        file.read_to_end(&mut bytes).map_err(io_error("read"))?;
        Ok(bytes)
    }

    /// Reads one chunk of a blob and checks its hash. The first call for a blob verifies the whole blob.
    ///
    /// # Errors
    /// When the blob is not stored, damaged or unreadable, or the offset is not the start of a chunk.
    pub fn chunk(&mut self, key: &Digest, offset: u64) -> Result<Vec<u8>, BlobError> {
        let bad_offset = BlobError::Offset { key: *key, offset };
        let aligned = offset.is_multiple_of(CHUNK_BYTES as u64);
        let index = usize::try_from(offset / CHUNK_BYTES as u64).unwrap_or(usize::MAX);
        let expected = self.chunks_of(key)?.get(index).copied();
        let (true, Some(expected)) = (aligned, expected) else {
            return Err(bad_offset);
        };
        let file = self.file(key)?;
        let remaining = self.length_of(key).unwrap_or_default().saturating_sub(offset);
        let length = usize::try_from(remaining).unwrap_or(CHUNK_BYTES);
        let mut bytes = vec![0; length.min(CHUNK_BYTES)];
        match file.read_exact_at(&mut bytes, offset) {
            Ok(()) if sha256(&bytes) == expected => Ok(bytes),
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => {
                Err(io_error("read")(error))
            }
            // The file was changed or truncated after it was verified.
            _ => Err(self.delete_damaged(key)),
        }
    }

    /// Opens the file of a blob, without checking its hash, and marks the blob as recently used.
    /// A blob whose file has vanished is dropped from the index.
    ///
    /// # Errors
    /// When the blob is not stored, or the file cannot be opened.
    pub fn file(&mut self, key: &Digest) -> Result<File, BlobError> {
        let kind = self.kind_of(key).ok_or(BlobError::Missing { key: *key })?;
        self.index.touch(key);
        match File::open(path_of(&self.config.dir, key, kind)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.forget(key);
                Err(BlobError::Missing { key: *key })
            }
            other => other.map_err(io_error("open")),
        }
    }

    /// The hashes of a blob's chunks. The first call for a blob verifies it, one chunk at a time, so that a
    /// request of a peer cannot cause an allocation of 512 MiB.
    pub(super) fn chunks_of(&mut self, key: &Digest) -> Result<&Vec<Digest>, BlobError> {
        if !self.verified.contains_key(key) {
            let (whole, chunks) = self.hash_blob_and_chunks(key)?;
            // A blob whose SHA-256 differs from its key is damaged, unless it is a manifest. A
            // manifest fits one chunk, and `get` checks its root.
            if whole != *key && chunks.len() > 1 {
                return Err(self.delete_damaged(key));
            }
            if whole != *key {
                self.get(key)?;
            }
            self.verified.insert(*key, chunks);
        }
        self.verified.get(key).ok_or(BlobError::Missing { key: *key })
    }

    /// Hashes a whole blob and each of its chunks.
    fn hash_blob_and_chunks(&mut self, key: &Digest) -> Result<(Digest, Vec<Digest>), BlobError> {
        let mut file = self.file(key)?;
        let (mut whole, mut chunks) = (Sha256::new(), Vec::new());
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        loop {
            chunk.clear();
            let mut next = (&mut file).take(CHUNK_BYTES as u64);
            next.read_to_end(&mut chunk).map_err(io_error("read"))?;
            if chunk.is_empty() {
                return Ok((Digest(whole.finalize().into()), chunks));
            }
            whole.update(&chunk);
            chunks.push(sha256(&chunk));
        }
    }

    /// Removes a blob from the index, and returns how it was stored.
    pub(super) fn forget(&mut self, key: &Digest) -> Option<BlobKind> {
        self.verified.remove(key);
        self.manifest_files.remove(key);
        self.models.remove(key);
        self.index.remove(key).map(|blob| blob.kind)
    }
}
