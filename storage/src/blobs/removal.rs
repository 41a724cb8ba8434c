//! Removal and eviction of blobs. [`super::references`] decides which may be removed.

use std::{fs, io};

use protocol::digest::Digest;

use super::files::path_of;
use super::references::{BlobKind, RemovalReason};
use super::store::io_error;
use super::{BlobError, BlobStore};

impl BlobStore {
    /// Removes a chunk whose upload is over, unless something else needs it.
    pub fn remove_leftover(&mut self, chunk: &Digest) {
        let is_removable = self
            .kind_of(chunk)
            .is_some_and(|kind| self.references.may_remove(chunk, kind, RemovalReason::Leftover));
        if is_removable && let Err(error) = self.delete(chunk) {
            tracing::warn!(%chunk, %error, "blobs.chunk_kept");
        }
    }

    /// Deletes a damaged blob and returns the error for it.
    pub(super) fn delete_damaged(&mut self, key: &Digest) -> BlobError {
        tracing::warn!(%key, "blobs.damaged");
        match self.delete(key) {
            Ok(()) => BlobError::Corrupt { key: *key },
            Err(error) => error,
        }
    }

    /// Removes a blob from the index and the disk, without checking whether it is needed.
    pub(super) fn delete(&mut self, key: &Digest) -> Result<(), BlobError> {
        let Some(kind) = self.forget(key) else {
            return Ok(());
        };
        match fs::remove_file(path_of(&self.config.dir, key, kind)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error("remove")(error)),
            _ => Ok(()),
        }
    }

    /// Evicts blobs that no open job needs, least recently used first, until `needed` bytes fit. Chunks get
    /// at most half of the quota, so that unfinished uploads do not evict all complete files.
    pub(super) fn evict_for(&mut self, needed: u64, kind: BlobKind) -> Result<(), BlobError> {
        let quota = self.config.quota_bytes;
        while kind == BlobKind::Chunk && self.index.chunk_bytes.saturating_add(needed) > quota / 2 {
            self.evict(needed, |kind| kind == BlobKind::Chunk)?;
        }
        while self.index.bytes.saturating_add(needed) > quota {
            self.evict(needed, |_| true)?;
        }
        Ok(())
    }

    /// Evicts the least recently used blob whose kind passes `is_candidate` and that no open job
    /// needs. `needed` is only reported in the error if there is no such blob.
    fn evict(
        &mut self,
        needed: u64,
        is_candidate: impl Fn(BlobKind) -> bool,
    ) -> Result<(), BlobError> {
        let references = &self.references;
        let is_removable = |key: &Digest, kind| {
            is_candidate(kind) && references.may_remove(key, kind, RemovalReason::QuotaFull)
        };
        let key = self.index.oldest(is_removable).ok_or(BlobError::QuotaFull {
            needed,
            used: self.index.bytes,
            quota: self.config.quota_bytes,
        })?;
        self.delete(&key)
    }
}
