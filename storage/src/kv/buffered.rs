//! Holds changes in memory, so that many batches share one commit.
//!
//! sled writes and syncs about 12 KiB for each batch, however small it is, and also without a `flush`.

use std::ops::ControlFlow;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Kv, ScanFlow, StoreError, WriteBatch};

/// A database whose readers also see the staged changes. A crash loses those, and nothing else.
pub struct BufferedKv {
    durable: Box<dyn Kv>,
    /// A scan takes its own reference, so that its visitor holds no lock.
    staged: Mutex<Arc<WriteBatch>>,
}

impl std::fmt::Debug for BufferedKv {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BufferedKv").finish_non_exhaustive()
    }
}

impl BufferedKv {
    #[must_use]
    pub fn new(durable: Box<dyn Kv>) -> Self {
        Self { durable, staged: Mutex::default() }
    }

    /// Applies a batch atomically. It becomes durable with the next flush or commit.
    pub fn stage(&self, batch: WriteBatch) {
        Arc::make_mut(&mut self.staged.lock()).changes.extend(batch.changes);
    }

    /// The length of all staged keys and values.
    pub(crate) fn staged_bytes(&self) -> usize {
        let staged = Arc::clone(&self.staged.lock());
        staged.changes().map(|(key, value)| key.len() + value.map_or(0, <[u8]>::len)).sum()
    }

    /// Makes the staged changes durable, atomically.
    ///
    /// # Errors
    /// As [`Kv::commit`].
    pub fn flush(&self) -> Result<(), StoreError> {
        let staged = Arc::clone(&self.staged.lock());
        if !staged.is_empty() {
            self.durable.commit(&staged)?;
            *self.staged.lock() = Arc::default();
        }
        Ok(())
    }
}

impl Kv for BufferedKv {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let staged = self.staged.lock().changes.get(key).cloned();
        staged.map_or_else(|| self.durable.get(key), Ok)
    }

    fn scan_from(
        &self,
        prefix: &[u8],
        first: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanFlow,
    ) -> Result<(), StoreError> {
        let staged = Arc::clone(&self.staged.lock());
        let mut added = (staged.changes.range(first.to_vec()..))
            .take_while(|(key, _)| key.starts_with(prefix))
            .filter_map(|(key, value)| Some((key.as_slice(), value.as_deref()?)))
            .peekable();
        let mut visit_through = |key: &[u8], value: &[u8]| {
            while let Some((earlier, value)) = added.next_if(|(earlier, _)| *earlier <= key) {
                visit(earlier, value)?;
            }
            match staged.changes.contains_key(key) {
                true => ControlFlow::Continue(()),
                false => visit(key, value),
            }
        };
        let mut flow = ControlFlow::Continue(());
        self.durable.scan_from(prefix, first, &mut |key, value| {
            flow = visit_through(key, value);
            flow
        })?;
        if flow.is_continue() {
            let _end = added.try_for_each(|(key, value)| visit(key, value));
        }
        Ok(())
    }

    fn commit(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        self.stage(batch.clone());
        self.flush()
    }
}
