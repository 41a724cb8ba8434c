//! The sled database, with the syncs that make its commits durable on Linux.
//!
//! sled's `flush` syncs neither the file's metadata nor the cache of the disk, so after each `flush` the same
//! file is synced through a second descriptor. Only one tree is used: a batch is atomic only within one tree,
//! and each further tree costs memory.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::guard::guarded;
use super::{Kv, ScanFlow, StoreError, WriteBatch};

/// Size of sled's cache (the default is 1 GiB). It can be small, because the node keeps the state
/// in memory and reads only the chain index from the database after startup. Whatever this says,
/// sled keeps a page of up to 16 rows for each of its 256 shards.
const CACHE_BYTES: u64 = 512 << 10;
/// Maximum number of times that `drop` polls the lock on sled's file (two seconds in total).
const CLOSE_POLLS_MAX: u32 = 1_000;
const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// sled's file within its directory.
const FILE: &str = "db";

/// A sled database whose file is synced by each commit.
#[derive(Debug)]
pub struct SledKv {
    /// `None` only during `drop`, which must close the database before it waits for the file lock.
    db: Option<::sled::Db>,
    /// Second descriptor of sled's file, used to sync it.
    sync_file: File,
    /// Inode of `sync_file`, to detect that the file at `path` was replaced.
    inode: u64,
    path: PathBuf,
}

fn io_error<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> StoreError + 'a {
    move |source| StoreError::Io { action, path: path.to_path_buf(), source }
}

/// Converts an error of sled. I/O errors are kept, to tell a full disk from a damaged database.
fn sled_error(path: &Path) -> impl FnOnce(::sled::Error) -> StoreError + '_ {
    move |error| match error {
        ::sled::Error::Io(source) => io_error("use", path)(source),
        other => StoreError::Database(format!("{}: {other}", path.display())),
    }
}

impl SledKv {
    /// Opens or creates the database in `dir`. A panic within sled becomes an error.
    ///
    /// # Errors
    /// When sled cannot open the files, or they cannot be synced.
    pub fn open(dir: &Path) -> Result<Self, StoreError> {
        let config = ::sled::Config::new()
            .path(dir)
            .cache_capacity(CACHE_BYTES)
            .flush_every_ms(None)
            .mode(::sled::Mode::LowSpace);
        let db = guarded(|| config.open())?.map_err(sled_error(dir))?;
        let path = dir.join(FILE);
        let sync_file = File::open(&path).map_err(io_error("open", &path))?;
        let inode = sync_file.metadata().map_err(io_error("inspect", &path))?.ino();
        let kv = Self { db: Some(db), sync_file, inode, path };
        kv.sync_directories(dir)?;
        Ok(kv)
    }

    /// Syncs sled's file, `dir` and its parent, so that a new database survives a power cut.
    fn sync_directories(&self, dir: &Path) -> Result<(), StoreError> {
        self.sync_file.sync_all().map_err(io_error("sync", &self.path))?;
        for dir in [Some(dir), dir.parent()].into_iter().flatten() {
            File::open(dir).and_then(|dir| dir.sync_all()).map_err(io_error("sync", dir))?;
        }
        Ok(())
    }

    fn db(&self) -> Result<&::sled::Db, StoreError> {
        self.db.as_ref().ok_or(StoreError::Closed)
    }

    /// Fails if sled's file was replaced, because `sync_file` would then sync the wrong file.
    fn check_inode(&self) -> Result<(), StoreError> {
        let found = std::fs::metadata(&self.path).map_err(io_error("inspect", &self.path))?.ino();
        if found != self.inode {
            return Err(StoreError::Replaced { opened: self.inode, found });
        }
        Ok(())
    }
}

impl Kv for SledKv {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let value = self.db()?.get(key).map_err(sled_error(&self.path))?;
        Ok(value.map(|value| value.to_vec()))
    }

    fn scan_from(
        &self,
        prefix: &[u8],
        first: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanFlow,
    ) -> Result<(), StoreError> {
        for pair in self.db()?.range(first..) {
            let (key, value) = pair.map_err(sled_error(&self.path))?;
            if !key.starts_with(prefix) || visit(&key, &value).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn commit(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        let mut changes = ::sled::Batch::default();
        for (key, value) in batch.changes() {
            match value {
                Some(value) => changes.insert(key, value),
                None => changes.remove(key),
            }
        }
        self.db()?.apply_batch(changes).map_err(sled_error(&self.path))?;
        self.db()?.flush().map_err(sled_error(&self.path))?;
        self.check_inode()?;
        self.sync_file.sync_data().map_err(io_error("sync", &self.path))
    }
}

impl Drop for SledKv {
    /// Waits until sled's background threads have released the lock on its file, which can happen
    /// after the database is dropped. Reopening the directory earlier would fail and cause a
    /// needless rebuild of the state.
    fn drop(&mut self) {
        // sled panics if its last sync fails, which would hide why the node stops.
        if let Err(error) = guarded(|| self.db = None) {
            tracing::warn!(%error, "storage.database_not_closed");
        }
        for _ in 0..CLOSE_POLLS_MAX {
            if self.sync_file.try_lock().is_ok() {
                // Closing alone would keep the lock while a process being forked has this descriptor.
                drop(self.sync_file.unlock());
                return;
            }
            std::thread::sleep(CLOSE_POLL_INTERVAL);
        }
        tracing::warn!("storage.database_still_locked");
    }
}
