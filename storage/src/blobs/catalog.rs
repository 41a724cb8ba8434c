//! What the blob store holds. Removing an entry deletes its files.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use palisade_protocol::digest::{Address, Digest};
use palisade_protocol::manifest::FileDigest;
use palisade_protocol::units::TimeMs;

use super::assembly::Announcements;
use super::eviction::EvictionOrder;
use super::files::{BlobLayout, TemporaryFile, remove};
use super::uploads::PaidUpload;
use super::{BlobClass, ChunkSender};

/// Least size that an entry counts with, because each takes memory and a directory entry.
const ENTRY_BYTES_MIN: u64 = 64 << 10;

/// More chunks than this, which only a model has, are deleted without the lock of the catalog.
const DELETED_AT_ONCE_MAX: usize = 1_024;

/// The size that a chunk or a manifest of this length counts with.
pub(super) fn counted_bytes(length: usize) -> u64 {
    (length as u64).max(ENTRY_BYTES_MIN)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BlobKey {
    Manifest(BlobClass, Digest),
    Chunk(ChunkSender, Digest),
}

#[derive(Clone, Debug)]
pub(super) struct StoredManifest {
    pub(super) file: Arc<FileDigest>,
    pub(super) length: usize,
    /// `None` after a restart.
    pub(super) sender: Option<ChunkSender>,
    pub(super) written: TimeMs,
    /// See [`BlobStore::served_bytes`](super::BlobStore::served_bytes).
    pub(super) served_bytes: u64,
}

#[derive(Clone, Debug)]
pub(super) struct StoredChunk {
    /// Shared with an assembly that is reading it.
    pub(super) file: Arc<TemporaryFile>,
    pub(super) length: usize,
    /// How often it was sent and not used yet.
    pub(super) copies: usize,
    pub(super) written: TimeMs,
}

#[derive(Debug)]
pub(super) struct BlobCatalog {
    layout: Arc<BlobLayout>,
    pub(super) manifests: BTreeMap<(BlobClass, Digest), StoredManifest>,
    /// For the hash of each file, the roots of its manifests.
    files: BTreeMap<(BlobClass, Digest), BTreeSet<Digest>>,
    pub(super) chunks: BTreeMap<(ChunkSender, Digest), StoredChunk>,
    pub(super) order: EvictionOrder,
    /// See [`BlobRetention::pinned`](super::BlobRetention::pinned). `None` until the node has reported them.
    pub(super) pinned: Option<BTreeMap<Digest, TimeMs>>,
    pub(super) announcements: Announcements,
    pub(super) assembling: BTreeSet<(ChunkSender, Digest)>,
    pub(super) paid_uploads: BTreeMap<Digest, PaidUpload>,
    /// Counted size of all entries and files.
    pub(super) bytes: u64,
    /// Size of the writes that are in progress.
    pub(super) promised_bytes: u64,
    /// Inputs that were deleted since the last report for the audit log.
    deleted_inputs: Vec<Digest>,
    /// Likewise, the number of unused chunks. They may be parts of inputs.
    pub(super) deleted_chunks: usize,
}

impl Drop for BlobCatalog {
    fn drop(&mut self) {
        self.chunks.values().for_each(|chunk| chunk.file.keep());
    }
}

impl BlobCatalog {
    pub(super) fn new(layout: Arc<BlobLayout>) -> Self {
        Self {
            layout,
            manifests: BTreeMap::new(),
            files: BTreeMap::new(),
            chunks: BTreeMap::new(),
            order: EvictionOrder::default(),
            pinned: None,
            announcements: Announcements::default(),
            assembling: BTreeSet::new(),
            paid_uploads: BTreeMap::new(),
            bytes: 0,
            promised_bytes: 0,
            deleted_inputs: Vec::new(),
            deleted_chunks: 0,
        }
    }

    /// Whether an open job or the registry names this root, or may name it as far as the store knows.
    pub(super) fn is_pinned(&self, root: &Digest) -> bool {
        self.pinned.as_ref().is_none_or(|pinned| pinned.contains_key(root))
    }

    /// The root of a manifest of the file with this hash.
    pub(super) fn root_of_file(&self, class: BlobClass, sha256: Digest) -> Option<Digest> {
        self.files.get(&(class, sha256))?.first().copied()
    }

    /// Adds a manifest that is not in the catalog. It and its file are in place.
    pub(super) fn add_manifest(
        &mut self,
        class: BlobClass,
        root: Digest,
        mut manifest: StoredManifest,
    ) {
        // Anybody can store a model under further names, and its hashes take up to 2 MiB.
        let other = self.root_of_file(class, manifest.file.sha256);
        if let Some(other) = other.and_then(|other| self.manifests.get(&(class, other)))
            && other.file == manifest.file
        {
            manifest.file = other.file.clone();
        }
        let roots = self.files.entry((class, manifest.file.sha256)).or_default();
        let file_bytes = if roots.is_empty() { manifest.file.size } else { 0 };
        roots.insert(root);
        let is_named = self.pinned.as_ref().is_some_and(|pinned| pinned.contains_key(&root));
        let account = manifest.sender.and_then(ChunkSender::account).filter(|_| !is_named);
        self.count(
            BlobKey::Manifest(class, root),
            account,
            counted_bytes(manifest.length) + file_bytes,
        );
        self.manifests.insert((class, root), manifest);
    }

    /// Adds a chunk, or counts a further copy of it.
    pub(super) fn add_chunk(&mut self, sender: ChunkSender, key: Digest, chunk: StoredChunk) {
        match self.chunks.entry((sender, key)) {
            Entry::Occupied(mut known) => known.get_mut().copies += chunk.copies,
            Entry::Vacant(free) => {
                let bytes = counted_bytes(free.insert(chunk).length);
                self.count(BlobKey::Chunk(sender, key), sender.account(), bytes);
            }
        }
    }

    fn count(&mut self, key: BlobKey, account: Option<Address>, bytes: u64) {
        self.bytes += bytes;
        match account {
            Some(account) => self.order.add_upload(key, account, bytes),
            // Fetched chunks are never evicted, and go with their job or their registered model.
            None if matches!(key, BlobKey::Chunk(..)) => {}
            None => self.order.add_cached(key),
        }
    }

    /// Takes one copy of a chunk. Its file stays while the caller holds it.
    pub(super) fn take_chunk(&mut self, sender: ChunkSender, key: Digest) -> Option<StoredChunk> {
        let chunk = self.chunks.get_mut(&(sender, key))?;
        chunk.copies -= 1;
        if chunk.copies > 0 { Some(chunk.clone()) } else { self.forget_chunk(sender, key) }
    }

    fn forget_chunk(&mut self, sender: ChunkSender, key: Digest) -> Option<StoredChunk> {
        let chunk = self.chunks.remove(&(sender, key))?;
        self.bytes -= counted_bytes(chunk.length);
        self.order.remove(&BlobKey::Chunk(sender, key));
        Some(chunk)
    }

    pub(super) fn remove_chunks_of(&mut self, sender: ChunkSender) {
        let own = self.chunks.range((sender, Digest::ZERO)..).map(|(key, _)| *key);
        let keys: Vec<_> = own.take_while(|(other, _)| *other == sender).collect();
        let chunks: Vec<StoredChunk> =
            keys.into_iter().filter_map(|(_, key)| self.forget_chunk(sender, key)).collect();
        self.deleted_chunks += chunks.len();
        if chunks.len() > DELETED_AT_ONCE_MAX {
            // If no thread can be started, they are dropped here.
            drop(std::thread::Builder::new().name("blobs-delete".into()).spawn(|| drop(chunks)));
        }
    }

    /// Removes an entry, whether or not a job needs it.
    pub(super) fn remove(&mut self, key: BlobKey) {
        match key {
            BlobKey::Chunk(sender, key) => {
                self.deleted_chunks += usize::from(self.forget_chunk(sender, key).is_some());
            }
            BlobKey::Manifest(class, root) => self.remove_manifest(class, root),
        }
    }

    fn remove_manifest(&mut self, class: BlobClass, root: Digest) {
        let Some(StoredManifest { file, length, .. }) = self.manifests.remove(&(class, root))
        else {
            return;
        };
        self.order.remove(&BlobKey::Manifest(class, root));
        self.bytes -= counted_bytes(length);
        remove(&self.layout.manifest(class, &root));
        if let Entry::Occupied(mut roots) = self.files.entry((class, file.sha256))
            && roots.get_mut().remove(&root)
            && roots.get().is_empty()
        {
            roots.remove();
            self.bytes -= file.size;
            remove(&self.layout.file(class, &file.sha256));
        }
        if class == BlobClass::Input {
            self.deleted_inputs.push(root);
        }
    }

    /// Removes a file with all its manifests.
    pub(super) fn remove_file(&mut self, class: BlobClass, sha256: Digest) {
        while let Some(root) = self.root_of_file(class, sha256) {
            self.remove_manifest(class, root);
        }
    }

    /// Names the private data that were deleted since the last call. The roots of inputs reveal
    /// nothing, unlike the hashes of chunks.
    pub(super) fn take_deleted(&mut self) -> Vec<String> {
        let mut names: Vec<_> =
            self.deleted_inputs.drain(..).map(|root| root.to_string()).collect();
        if self.deleted_chunks > 0 {
            names.push(format!("{} chunks", std::mem::take(&mut self.deleted_chunks)));
        }
        names
    }
}

impl ChunkSender {
    pub(super) const fn account(self) -> Option<Address> {
        match self {
            Self::Client(account) => Some(account),
            Self::Peers(_) => None,
        }
    }
}
