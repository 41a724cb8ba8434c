//! Snapshots of the state on disk, each in a directory of its own.
//!
//! A snapshot contains all leaves (key-value pairs) of the state at one height, split into chunks
//! (see [`palisade_protocol::snapshot`]). New nodes fetch a snapshot instead of replaying the whole chain.
//!
//! ```text
//! snapshots/<height>/manifest         describes the snapshot
//! snapshots/<height>/<SHA-256>        a chunk
//! snapshots/unfinished/               the snapshot that is being written, or fetched from peers
//! ```
//! A directory is renamed from `unfinished` once all its files are synced, so that a snapshot is either
//! complete or absent. A running node works without snapshots, so a failure here can end the
//! process only at startup, when the state must be loaded from one.

mod download;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::{ChainId, Digest, sha256};
use palisade_protocol::snapshot::{
    ChunkReader, Leaf, SNAPSHOT_CHUNKS_MAX, SNAPSHOT_VERSION, SnapshotError, SnapshotManifest,
    split_into_chunks,
};
use palisade_protocol::units::{ByteLen, Height};
use parking_lot::RwLock;

use crate::disk;
use crate::durable_file;
use crate::state::StateMeta;
pub use download::SnapshotDownload;

/// Number of snapshots that are kept.
pub const SNAPSHOTS_KEPT: usize = 3;
const UNFINISHED: &str = "unfinished";
const MANIFEST: &str = "manifest";

/// An immutable state, whose leaves the snapshot thread reads while later blocks are committed.
pub trait LeafSource: Send {
    /// All leaves, ascending by key.
    fn leaves(&self) -> Box<dyn Iterator<Item = Leaf> + '_>;
}

/// Why a snapshot cannot be written or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotStoreError {
    #[error("{action} snapshot: {source}")]
    Io { action: &'static str, source: io::Error },
    /// The stored files do not match their manifest.
    #[error(transparent)]
    Damaged(#[from] SnapshotError),
    #[error("{free} bytes of disk space are free, {needed} needed")]
    DiskFull { free: ByteLen, needed: ByteLen },
    #[error("the state needs more than {SNAPSHOT_CHUNKS_MAX} chunks")]
    TooLarge,
    /// The chain index is behind, or is being built.
    #[error("the chain index has not reached height {height}")]
    IndexBehind { height: Height },
    /// The store is closed while the snapshot is being written.
    #[error("the node is stopping")]
    Stopping,
}

impl SnapshotStoreError {
    /// Whether a file of the snapshot is wrong or missing, so that reading it again cannot succeed.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Io { source, .. } => source.kind() == io::ErrorKind::NotFound,
            other => matches!(other, Self::Damaged(_)),
        }
    }
}

fn io_error(action: &'static str) -> impl FnOnce(io::Error) -> SnapshotStoreError {
    move |source| SnapshotStoreError::Io { action, source }
}

#[derive(Debug)]
struct StoredSnapshots {
    dir: PathBuf,
    chain: ChainId,
    manifests: RwLock<BTreeMap<Height, Arc<SnapshotManifest>>>,
    /// Disk space that must stay free, because a failed write to any other file stops the node.
    reserve: ByteLen,
    /// [`free_space`], except in tests.
    free_space: fn(&Path) -> io::Result<ByteLen>,
}

/// The stored snapshots. Clones share them.
#[derive(Clone, Debug)]
pub struct SnapshotStore(Arc<StoredSnapshots>);

/// The manifests in `dir`, oldest first. Changes nothing, so the node may be running.
#[must_use]
pub fn list(dir: &Path, chain: &ChainId) -> Vec<SnapshotManifest> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut found: Vec<_> =
        entries.filter_map(|entry| read_manifest(&entry.path(), chain)).collect();
    found.sort_by_key(|manifest| manifest.height);
    found
}

/// The first snapshot in `dir` that does not match its manifest. Changes nothing.
pub(crate) fn find_damaged(dir: &Path, chain: &ChainId) -> Option<PathBuf> {
    let is_intact = |dir: &Path| {
        read_manifest(dir, chain)
            .is_some_and(|manifest| read_leaves(dir.to_owned(), &manifest).all(|leaf| leaf.is_ok()))
    };
    let mut paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.find(|path| !path.ends_with(UNFINISHED) && path.is_dir() && !is_intact(path))
}

/// The manifest of the complete snapshot in `dir`.
fn read_manifest(dir: &Path, chain: &ChainId) -> Option<SnapshotManifest> {
    let height = Height(dir.file_name()?.to_str()?.parse().ok()?);
    let manifest: SnapshotManifest = decode_canonical(&fs::read(dir.join(MANIFEST)).ok()?).ok()?;
    (manifest.height == height && manifest.check(chain).is_ok()).then_some(manifest)
}

impl SnapshotStore {
    /// Lists the snapshots in a directory, which need not exist. Removes those whose manifest is
    /// unreadable, or is for another height, chain or format version. A snapshot is written only
    /// while `reserve` bytes of the disk stay free.
    #[must_use]
    pub fn open(dir: &Path, chain: ChainId, reserve: ByteLen) -> Self {
        let store = Self(Arc::new(StoredSnapshots {
            dir: dir.to_path_buf(),
            chain,
            manifests: RwLock::default(),
            reserve,
            free_space,
        }));
        match fs::read_dir(dir) {
            Ok(entries) => entries.flatten().for_each(|entry| store.restore(&entry.path())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => tracing::warn!(%error, "storage.snapshots_unreadable"),
        }
        store
    }

    /// Adds the snapshot in a directory to the list, or removes the directory.
    fn restore(&self, dir: &Path) {
        let name = dir.file_name().and_then(|name| name.to_str());
        if name == Some(UNFINISHED) {
            // The next snapshot reuses or removes its chunks.
            return;
        }
        match read_manifest(dir, &self.0.chain) {
            Some(manifest) => {
                self.insert(manifest);
            }
            None => remove_dir(dir),
        }
    }

    fn insert(&self, manifest: SnapshotManifest) {
        let mut manifests = self.0.manifests.write();
        manifests.insert(manifest.height, Arc::new(manifest));
    }

    fn dir_of(&self, height: Height) -> PathBuf {
        self.0.dir.join(height.to_string())
    }

    /// The manifests of all snapshots, newest first.
    #[must_use]
    pub fn manifests(&self) -> Vec<Arc<SnapshotManifest>> {
        let manifests = self.0.manifests.read();
        manifests.values().rev().cloned().collect()
    }

    /// Reads the leaves of a snapshot, with one chunk in memory at a time. Ends with an error if a chunk cannot be
    /// read, or does not match the manifest.
    pub fn leaves(
        &self,
        manifest: &SnapshotManifest,
    ) -> impl Iterator<Item = Result<Leaf, SnapshotStoreError>> {
        read_leaves(self.dir_of(manifest.height), manifest)
    }

    /// Reads a chunk of any snapshot; `None` if there is none with this hash. A chunk with wrong
    /// content causes its snapshot to be removed. A missing or unreadable file only gives `None`:
    /// the snapshot is still offered to peers, which must get that chunk from another node.
    #[must_use]
    pub fn chunk(&self, hash: &Digest) -> Option<Vec<u8>> {
        let manifests = self.manifests();
        let mut manifests = manifests.iter();
        let height = manifests.find(|m| m.chunks.contains(hash))?.height;
        let bytes = fs::read(self.dir_of(height).join(hash.to_string())).ok()?;
        if sha256(&bytes) == *hash {
            return Some(bytes);
        }
        tracing::warn!(%height, "storage.snapshot_damaged");
        self.remove(height);
        None
    }

    /// Begins a snapshot, and removes the files of an unfinished one. All writers share one
    /// directory, so the caller must not use two at a time.
    ///
    /// # Errors
    /// When too little disk space is free, or the directory cannot be created.
    fn begin(&self) -> Result<SnapshotWriter<'_>, SnapshotStoreError> {
        let dir = self.0.dir.join(UNFINISHED);
        if dir.exists() {
            remove_dir(&dir);
        }
        fs::create_dir_all(&dir).map_err(io_error("create"))?;
        self.check_space(&dir, ByteLen::ZERO)?;
        Ok(SnapshotWriter { store: self, dir })
    }

    /// Removes a snapshot.
    pub fn remove(&self, height: Height) {
        let removed = self.0.manifests.write().remove(&height);
        if removed.is_some() {
            remove_dir(&self.dir_of(height));
        }
    }

    /// Writes a snapshot of the state with these leaves, ascending by key, then removes the oldest snapshots.
    ///
    /// # Errors
    /// When too little disk space is free, writing fails, or `is_stopping` becomes true.
    pub fn write(
        &self,
        meta: &StateMeta,
        leaves: impl Iterator<Item = Leaf>,
        is_stopping: &AtomicBool,
    ) -> Result<(), SnapshotStoreError> {
        let writer = self.begin()?;
        let dir = writer.dir.clone();
        let written = self
            .write_chunks(&writer, meta, leaves, is_stopping)
            .and_then(|manifest| writer.finish(manifest));
        if let Err(error) = &written
            && !matches!(error, SnapshotStoreError::Stopping)
        {
            // Remove the partial snapshot, or the disk could stay nearly full until the next one.
            // At shutdown this is skipped, so that the node stops quickly.
            remove_dir(&dir);
        }
        written
    }

    /// Writes the chunks of a snapshot, and returns its manifest.
    fn write_chunks(
        &self,
        writer: &SnapshotWriter<'_>,
        meta: &StateMeta,
        leaves: impl Iterator<Item = Leaf>,
        is_stopping: &AtomicBool,
    ) -> Result<SnapshotManifest, SnapshotStoreError> {
        let mut manifest = SnapshotManifest {
            version: SNAPSHOT_VERSION,
            chain: self.0.chain,
            height: meta.height,
            block: meta.block,
            root: meta.root,
            leaves: 0,
            chunks: Vec::new(),
        };
        for chunk in split_into_chunks(leaves) {
            if is_stopping.load(Ordering::Relaxed) {
                return Err(SnapshotStoreError::Stopping);
            }
            if manifest.chunks.len() == SNAPSHOT_CHUNKS_MAX {
                return Err(SnapshotStoreError::TooLarge);
            }
            self.check_space(&writer.dir, ByteLen::ZERO)?;
            manifest.leaves += chunk.0.len() as u64;
            manifest.chunks.push(writer.add_chunk(&encode(&chunk))?);
        }
        Ok(manifest)
    }

    /// Checks that the reserve stays free after writing `bytes`.
    fn check_space(&self, dir: &Path, bytes: ByteLen) -> Result<(), SnapshotStoreError> {
        let free = (self.0.free_space)(dir).map_err(io_error("find space for"))?;
        let needed = self.0.reserve.saturating_add(bytes);
        if free < needed {
            return Err(SnapshotStoreError::DiskFull { free, needed });
        }
        Ok(())
    }
}

/// A snapshot that is being written.
#[derive(Debug)]
struct SnapshotWriter<'a> {
    store: &'a SnapshotStore,
    dir: PathBuf,
}

impl SnapshotWriter<'_> {
    /// Stores a chunk under its hash. Each chunk is synced separately, so that the disk writes of
    /// other threads never wait for the sync of a whole snapshot.
    ///
    /// # Errors
    /// When writing fails.
    fn add_chunk(&self, bytes: &[u8]) -> Result<Digest, SnapshotStoreError> {
        let hash = sha256(bytes);
        let path = self.dir.join(hash.to_string());
        durable_file::write_synced(&path, bytes).map_err(io_error("write"))?;
        Ok(hash)
    }

    /// Adds the manifest and moves the snapshot to its final directory. Removes all but the newest
    /// [`SNAPSHOTS_KEPT`].
    ///
    /// # Errors
    /// When writing or renaming fails.
    fn finish(self, manifest: SnapshotManifest) -> Result<(), SnapshotStoreError> {
        let Self { store, dir } = self;
        durable_file::write_synced(&dir.join(MANIFEST), &encode(&manifest))
            .and_then(|()| palisade_fs::sync_dir(&dir))
            .map_err(io_error("write"))?;
        store.remove(manifest.height);
        fs::rename(&dir, store.dir_of(manifest.height))
            .and_then(|()| palisade_fs::sync_dir(&store.0.dir))
            .map_err(io_error("rename"))?;
        store.insert(manifest);
        for old in store.manifests().iter().skip(SNAPSHOTS_KEPT) {
            store.remove(old.height);
        }
        Ok(())
    }
}

fn read_leaves(
    dir: PathBuf,
    manifest: &SnapshotManifest,
) -> impl Iterator<Item = Result<Leaf, SnapshotStoreError>> {
    let mut reader = ChunkReader::new(manifest);
    let read = move |chunk: Option<&Digest>| -> Result<Vec<Leaf>, SnapshotStoreError> {
        let Some(chunk) = chunk else {
            reader.finish()?;
            return Ok(Vec::new());
        };
        let bytes = fs::read(dir.join(chunk.to_string())).map_err(io_error("read"))?;
        Ok(reader.read(&bytes)?)
    };
    // `None` after the last chunk makes `read` check the numbers of chunks and leaves.
    let chunks = manifest.chunks.iter().map(Some).chain([None]);
    chunks.map(read).flat_map(|result| {
        let (leaves, error) = match result {
            Ok(leaves) => (leaves, None),
            Err(error) => (Vec::new(), Some(Err(error))),
        };
        leaves.into_iter().map(Ok).chain(error)
    })
}

/// Bytes that this process may still write to the file system of a directory.
fn free_space(dir: &Path) -> io::Result<ByteLen> {
    Ok(disk::space(dir)?.free)
}

fn remove_dir(dir: &Path) {
    if let Err(error) = fs::remove_dir_all(dir) {
        tracing::warn!(%error, dir = %dir.display(), "storage.snapshot_not_removed");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use palisade_protocol::digest::BlockId;
    use palisade_protocol::snapshot::SNAPSHOT_CHUNK_BYTES_MAX;

    use super::*;

    const RESERVE: ByteLen = ByteLen(2 << 30);

    /// Reports enough free space for the first three checks, and a full disk afterwards.
    fn shrinking_free_space(_: &Path) -> io::Result<ByteLen> {
        static CALLS: AtomicU32 = AtomicU32::new(0);
        Ok(match CALLS.fetch_add(1, Ordering::Relaxed) {
            0..=2 => RESERVE,
            _ => ByteLen::ZERO,
        })
    }

    fn store_with(dir: &Path, free_space: fn(&Path) -> io::Result<ByteLen>) -> SnapshotStore {
        SnapshotStore(Arc::new(StoredSnapshots {
            dir: dir.to_path_buf(),
            chain: ChainId::of_genesis(b"storage-tests"),
            manifests: RwLock::default(),
            reserve: RESERVE,
            free_space,
        }))
    }

    #[test]
    fn a_snapshot_that_fills_the_disk_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let store = store_with(dir.path(), shrinking_free_space);
        let meta = StateMeta { height: Height(1), block: BlockId::ZERO, root: Digest::ZERO };
        let leaves = (0..100_u8).map(|key| (vec![key], vec![1; 30_000]));
        let written = store.write(&meta, leaves, &AtomicBool::new(false));
        let Err(SnapshotStoreError::DiskFull { free, needed }) = written else {
            panic!("{written:?}");
        };
        assert_eq!((free, needed), (ByteLen::ZERO, RESERVE));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn snapshots_must_leave_space_on_the_disk() {
        let dir = tempfile::tempdir().unwrap();
        let store = SnapshotStore::open(dir.path(), ChainId::ZERO, ByteLen::ZERO);
        let result = store.check_space(dir.path(), ByteLen::MAX);
        assert!(matches!(result, Err(SnapshotStoreError::DiskFull { .. })));
    }

    /// A disk that has the reserve and eight chunks free while `dir` is empty.
    fn small_disk(dir: &Path) -> io::Result<ByteLen> {
        let chunks_free = 8 - fs::read_dir(dir)?.count();
        Ok(RESERVE.saturating_add(ByteLen((chunks_free * SNAPSHOT_CHUNK_BYTES_MAX) as u64)))
    }

    /// Fetching a snapshot needs twice its size: once for the chunks, and once for the state database
    /// that is built from them. Chunks of other lists do not count, because they can be removed.
    #[test]
    fn fetched_chunks_leave_space_for_the_state_and_the_reserve() {
        let dir = tempfile::tempdir().unwrap();
        let store = store_with(dir.path(), small_disk);
        let (mut download, _) = SnapshotDownload::resume(&store).unwrap();
        let chunk = |number| vec![number; SNAPSHOT_CHUNK_BYTES_MAX];
        for number in 0..8 {
            download.add_chunk(&chunk(number)).unwrap();
            assert_eq!(download.chunks_max().unwrap(), 4);
        }
        let result = download.add_chunk(&chunk(8));
        assert!(matches!(result, Err(SnapshotStoreError::DiskFull { .. })));
        download.remove_chunk(&sha256(&chunk(0))).unwrap();
        assert_eq!(download.chunks_max().unwrap(), 4);
        download.add_chunk(&chunk(8)).unwrap();
    }
}
