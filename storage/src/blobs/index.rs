//! In-memory index of the blob store, by key and by last use. `BlobStore::open` rebuilds it from
//! the directory, and eviction uses it to find the least recently used blob.

use std::collections::BTreeMap;

use protocol::digest::Digest;

use super::references::BlobKind;

#[derive(Clone, Copy, Debug)]
pub(super) struct StoredBlob {
    /// Length of the blob.
    pub(super) bytes: u64,
    pub(super) kind: BlobKind,
    /// Value of `BlobIndex::clock` at the last use.
    last_use: u64,
}

/// Index of the stored blobs. The least recently used ones are evicted first.
#[derive(Debug, Default)]
pub(super) struct BlobIndex {
    by_key: BTreeMap<Digest, StoredBlob>,
    by_use: BTreeMap<u64, Digest>,
    /// Logical clock that advances with every use of a blob.
    clock: u64,
    /// Total length of all blobs.
    pub(super) bytes: u64,
    /// Total length of the blobs that are chunks of incomplete files.
    pub(super) chunk_bytes: u64,
}

impl BlobIndex {
    pub(super) fn get(&self, key: &Digest) -> Option<&StoredBlob> {
        self.by_key.get(key)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = Digest> {
        self.by_key.keys().copied()
    }

    /// Adds or replaces a blob, and marks it as used.
    pub(super) fn insert(&mut self, key: Digest, bytes: u64, kind: BlobKind) {
        self.remove(&key);
        self.clock += 1;
        let last_use = self.clock;
        let blob = StoredBlob { bytes, kind, last_use };
        self.by_key.insert(key, blob);
        self.by_use.insert(last_use, key);
        self.bytes += bytes;
        if kind == BlobKind::Chunk {
            self.chunk_bytes += bytes;
        }
    }

    /// Marks a blob as the most recently used one.
    pub(super) fn touch(&mut self, key: &Digest) {
        if let Some(blob) = self.by_key.get(key).copied() {
            self.insert(*key, blob.bytes, blob.kind);
        }
    }

    pub(super) fn remove(&mut self, key: &Digest) -> Option<StoredBlob> {
        let blob = self.by_key.remove(key)?;
        self.by_use.remove(&blob.last_use);
        self.bytes = self.bytes.saturating_sub(blob.bytes);
        if blob.kind == BlobKind::Chunk {
            self.chunk_bytes = self.chunk_bytes.saturating_sub(blob.bytes);
        }
        Some(blob)
    }

    /// The least recently used blob that may be removed.
    pub(super) fn oldest(&self, may_remove: impl Fn(&Digest, BlobKind) -> bool) -> Option<Digest> {
        let mut keys = self.by_use.values();
        let is_removable = |key: &&Digest| {
            let blob = self.by_key.get(*key);
            blob.is_some_and(|blob| may_remove(key, blob.kind))
        };
        keys.find(is_removable).copied()
    }
}
