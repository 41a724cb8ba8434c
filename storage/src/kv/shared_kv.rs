//! Shared access to the state database: the state thread writes it while readers query the chain
//! index.

use std::sync::Arc;

use parking_lot::RwLock;

use super::buffered::BufferedKv;
use super::{Kv, StoreError};

/// A database that can be closed while readers still have a handle, so that its directory can be renamed or
/// opened again.
#[derive(Clone)]
pub(crate) struct SharedKv(Arc<RwLock<Option<BufferedKv>>>);

impl SharedKv {
    pub(crate) fn new(kv: Box<dyn Kv>) -> Self {
        Self(Arc::new(RwLock::new(Some(BufferedKv::new(kv)))))
    }

    /// Runs `work` on the database. Commits and readers both take the read lock, so they do not wait for each
    /// other.
    pub(crate) fn with<T>(
        &self,
        work: impl FnOnce(&BufferedKv) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let kv = self.0.read();
        work(kv.as_ref().ok_or(StoreError::Closed)?)
    }

    /// Waits for running reads and commits, then closes the database.
    pub(crate) fn close(&self) {
        self.replace(None);
    }

    pub(crate) fn reopen(&self, kv: Box<dyn Kv>) {
        self.replace(Some(kv));
    }

    fn replace(&self, kv: Option<Box<dyn Kv>>) {
        *self.0.write() = kv.map(BufferedKv::new);
    }
}
