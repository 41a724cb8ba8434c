//! Chunks of snapshots that come from peers. A list of chunks can be verified only when all of them
//! are stored, so the directory may hold chunks of several lists, some of them false.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::PathBuf;

use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::snapshot::{Leaf, SNAPSHOT_CHUNK_BYTES_MAX, SnapshotManifest};
use palisade_protocol::units::ByteLen;

use super::{SnapshotStore, SnapshotStoreError, SnapshotWriter, UNFINISHED, io_error, read_leaves};

const CHUNK_BYTES: u64 = SNAPSHOT_CHUNK_BYTES_MAX as u64;
/// The unit in which common file systems allocate space.
const BLOCK_BYTES: u64 = 4 << 10;

/// A download in progress. It shares its directory with [`SnapshotStore::write`].
#[derive(Clone, Debug)]
pub struct SnapshotDownload {
    store: SnapshotStore,
    dir: PathBuf,
    /// Disk space of the stored chunks.
    stored_bytes: u64,
}

impl SnapshotDownload {
    /// Starts a download. Keeps the chunks that an earlier attempt has stored, and returns their hashes.
    ///
    /// # Errors
    /// When the directory cannot be used.
    pub fn resume(store: &SnapshotStore) -> Result<(Self, BTreeSet<Digest>), SnapshotStoreError> {
        let dir = store.0.dir.join(UNFINISHED);
        fs::create_dir_all(&dir).map_err(io_error("create"))?;
        let mut stored = BTreeSet::new();
        let mut stored_bytes = 0;
        for entry in fs::read_dir(&dir).map_err(io_error("list"))?.flatten() {
            let path = entry.path();
            let bytes = fs::read(&path).map_err(io_error("read"))?;
            let hash = sha256(&bytes);
            // A file whose hash differs from its name was truncated by a crash.
            if path.ends_with(hash.to_string()) {
                stored.insert(hash);
                stored_bytes += (bytes.len() as u64).next_multiple_of(BLOCK_BYTES);
            } else {
                fs::remove_file(&path).map_err(io_error("remove a chunk of"))?;
            }
        }
        Ok((Self { store: store.clone(), dir, stored_bytes }, stored))
    }

    /// The number of chunks of the longest snapshot for which the disk has space. That includes space
    /// for the state database, which is about as large: if loading filled the disk, every restart
    /// would leave another partial database behind.
    ///
    /// # Errors
    /// [`SnapshotStoreError::DiskFull`] if not even the reserve is free without the stored chunks.
    pub fn chunks_max(&self) -> Result<usize, SnapshotStoreError> {
        let free = (self.store.0.free_space)(&self.dir).map_err(io_error("find space for"))?;
        let needed = self.store.0.reserve;
        let space = free.0.saturating_add(self.stored_bytes).checked_sub(needed.0);
        let space = space.ok_or(SnapshotStoreError::DiskFull { free, needed })?;
        Ok(usize::try_from(space / (2 * CHUNK_BYTES)).unwrap_or(usize::MAX))
    }

    /// The free space that the disk needs for a snapshot of this many chunks.
    #[must_use]
    pub fn space_needed(&self, chunks: usize) -> ByteLen {
        ByteLen(self.store.0.reserve.0.saturating_add(2 * CHUNK_BYTES * chunks as u64))
    }

    /// Stores a chunk under its hash. It is not synced yet, so that false chunks cost little time.
    ///
    /// # Errors
    /// [`SnapshotStoreError::DiskFull`] if the chunk might take the reserve, or when writing fails.
    pub fn add_chunk(&mut self, bytes: &[u8]) -> Result<(), SnapshotStoreError> {
        self.store.check_space(&self.dir, ByteLen(CHUNK_BYTES))?;
        fs::write(self.dir.join(sha256(bytes).to_string()), bytes).map_err(io_error("write"))?;
        self.stored_bytes += (bytes.len() as u64).next_multiple_of(BLOCK_BYTES);
        Ok(())
    }

    /// Removes a stored chunk.
    ///
    /// # Errors
    /// When there is no such chunk, or it cannot be removed.
    pub fn remove_chunk(&mut self, hash: &Digest) -> Result<(), SnapshotStoreError> {
        let path = self.dir.join(hash.to_string());
        let bytes = fs::metadata(&path).map_err(io_error("remove a chunk of"))?.len();
        self.stored_bytes = self.stored_bytes.saturating_sub(bytes.next_multiple_of(BLOCK_BYTES));
        fs::remove_file(&path).map_err(io_error("remove a chunk of"))
    }

    /// Reads the leaves of a snapshot, like [`SnapshotStore::leaves`]. Yields an error for a chunk of
    /// `manifest` that is not stored yet.
    pub fn leaves(
        &self,
        manifest: &SnapshotManifest,
    ) -> impl Iterator<Item = Result<Leaf, SnapshotStoreError>> {
        read_leaves(self.dir.clone(), manifest)
    }

    /// Makes the chunks of `manifest` a stored snapshot, and removes all others.
    ///
    /// # Errors
    /// When syncing, removing or renaming fails.
    pub fn finish(self, manifest: SnapshotManifest) -> Result<(), SnapshotStoreError> {
        let listed: BTreeSet<PathBuf> =
            manifest.chunks.iter().map(|hash| self.dir.join(hash.to_string())).collect();
        for entry in fs::read_dir(&self.dir).map_err(io_error("list"))?.flatten() {
            if !listed.contains(&entry.path()) {
                fs::remove_file(entry.path()).map_err(io_error("remove a chunk of"))?;
            }
        }
        for path in listed {
            File::open(path).and_then(|file| file.sync_all()).map_err(io_error("write"))?;
        }
        SnapshotWriter { store: &self.store, dir: self.dir }.finish(manifest)
    }
}
