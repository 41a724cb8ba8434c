//! Key-value database for state that can be rebuilt.
//!
//! The rest of the store uses a database only through [`Kv`]. Nodes use [`sled::SledKv`];
//! [`mem::MemKv`] is for tests.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::PathBuf;

use palisade_protocol::limits::STATE_VALUE_BYTES_MAX;

use crate::exit::ExitKind;

pub mod buffered;
pub mod guard;
pub mod mem;
pub(crate) mod shared_kv;
pub mod sled;

/// Must not exceed the key length that `palisade_protocol::snapshot` assumes, so that any leaf fits a chunk.
pub(crate) const KEY_BYTES_MAX: usize = 256;

/// Why the key-value store failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The value is too long; split it, or store a blob.
    #[error("value of {found} bytes, limit {limit}")]
    ValueTooLong { found: usize, limit: usize },
    /// The key is empty or too long.
    #[error("key of {found} bytes, expected 1 to {limit}")]
    KeyLength { found: usize, limit: usize },
    /// An error of the database, or the text of any failed write in a reply of the state thread.
    #[error("database: {0}")]
    Database(String),
    /// The database panicked while it was opened or scanned.
    #[error("database panicked: {0}")]
    Panicked(String),
    /// The database's file was replaced while it was open, so that commits would be lost.
    #[error("database file was replaced: inode {found}, was {opened}")]
    Replaced {
        /// Inode of the file that was opened.
        opened: u64,
        /// Inode that the path names now.
        found: u64,
    },
    /// Reading, syncing or renaming files failed.
    #[error("{action} {}: {source}", .path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    /// The database is being replaced or the store is shutting down.
    #[error("database is closed")]
    Closed,
    /// Stored data is invalid; the text names the data.
    #[error("invalid state content: {0}")]
    Content(&'static str),
}

impl StoreError {
    /// Whether the disk is full. The database is then intact and must not be discarded.
    #[must_use]
    pub fn is_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Self::Io { source, .. } if [StorageFull, QuotaExceeded].contains(&source.kind()))
    }

    /// The exit code that this error requires. A disk that is full or fails does not lead to a
    /// rebuild, which needs the disk.
    ///
    /// `None` if the database is intact and only rejected a key or value; the caller then decides.
    /// The state thread exits anyway, because later blocks would build on an incomplete state.
    #[must_use]
    pub fn exit(&self) -> Option<ExitKind> {
        use io::ErrorKind::{NotFound, UnexpectedEof};
        match self {
            Self::ValueTooLong { .. } | Self::KeyLength { .. } => None,
            Self::Io { source, .. } if ![NotFound, UnexpectedEof].contains(&source.kind()) => {
                Some(ExitKind::Durability)
            }
            _ => Some(ExitKind::Rebuild),
        }
    }
}

/// Changes that are committed atomically. A later change of a key replaces an earlier one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    changes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl WriteBatch {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a value.
    ///
    /// # Errors
    /// When key or value has a length that is not allowed.
    pub fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), StoreError> {
        check_key(&key)?;
        let found = value.len();
        let limit = STATE_VALUE_BYTES_MAX;
        if found > limit {
            return Err(StoreError::ValueTooLong { found, limit });
        }
        self.changes.insert(key, Some(value));
        Ok(())
    }

    /// Removes a value.
    ///
    /// # Errors
    /// When the key has a length that is not allowed.
    pub fn delete(&mut self, key: Vec<u8>) -> Result<(), StoreError> {
        check_key(&key)?;
        self.changes.insert(key, None);
        Ok(())
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// The changes in key order. A value of `None` deletes the key.
    pub fn changes(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.changes.iter().map(|(key, value)| (key.as_slice(), value.as_deref()))
    }
}

const fn check_key(key: &[u8]) -> Result<(), StoreError> {
    if key.is_empty() || key.len() > KEY_BYTES_MAX {
        return Err(StoreError::KeyLength { found: key.len(), limit: KEY_BYTES_MAX });
    }
    Ok(())
}

/// Whether a scan continues with the next pair.
pub type ScanFlow = ControlFlow<()>;

/// An ordered map of byte strings. One thread commits while any number of threads read.
pub trait Kv: Send + Sync {
    /// The value of a key.
    ///
    /// # Errors
    /// When the backend fails.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;

    /// Visits every pair whose key starts with `prefix`, in key order from the key `first` on, until `visit`
    /// returns `Break`. `first` starts with `prefix`.
    ///
    /// # Errors
    /// When the backend fails.
    fn scan_from(
        &self,
        prefix: &[u8],
        first: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanFlow,
    ) -> Result<(), StoreError>;

    /// Visits every pair whose key starts with `prefix`, as [`Kv::scan_from`].
    ///
    /// # Errors
    /// When the backend fails.
    fn scan(
        &self,
        prefix: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanFlow,
    ) -> Result<(), StoreError> {
        self.scan_from(prefix, prefix, visit)
    }

    /// Applies a batch atomically and returns when it is durable.
    ///
    /// # Errors
    /// When the backend fails. The database must not be used afterwards.
    fn commit(&self, batch: &WriteBatch) -> Result<(), StoreError>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_leads_to_a_rebuild_and_a_full_or_failing_disk_does_not() {
        let io_error = |kind: io::ErrorKind| StoreError::Io {
            action: "use",
            path: "db".into(),
            source: kind.into(),
        };
        let eio = io::Error::from_raw_os_error(5).kind();
        for kind in [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded, eio] {
            assert_eq!(io_error(kind).exit(), Some(ExitKind::Durability), "{kind}");
        }
        assert_eq!(io_error(io::ErrorKind::UnexpectedEof).exit(), Some(ExitKind::Rebuild));
        let panicked = StoreError::Panicked("corrupt".into());
        assert_eq!(panicked.exit(), Some(ExitKind::Rebuild));
    }
}
