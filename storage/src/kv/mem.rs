//! Key-value database in memory, for tests.

use std::collections::BTreeMap;
use std::ops::Bound;

use parking_lot::RwLock;

use super::{Kv, ScanFlow, StoreError, WriteBatch};

/// A [`Kv`] in memory. Its content is lost when it is dropped.
#[derive(Debug, Default)]
pub struct MemKv {
    pairs: RwLock<BTreeMap<Vec<u8>, Vec<u8>>>,
}

impl MemKv {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
}

impl Kv for MemKv {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let pairs = self.pairs.read();
        Ok(pairs.get(key).cloned())
    }

    fn scan_from(
        &self,
        prefix: &[u8],
        first: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ScanFlow,
    ) -> Result<(), StoreError> {
        let pairs = self.pairs.read();
        let from = (Bound::Included(first), Bound::Unbounded);
        for (key, value) in pairs.range::<[u8], _>(from) {
            if !key.starts_with(prefix) || visit(key, value).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn commit(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        let mut pairs = self.pairs.write();
        for (key, value) in batch.changes() {
            match value {
                Some(value) => pairs.insert(key.to_vec(), value.to_vec()),
                None => pairs.remove(key),
            };
        }
        Ok(())
    }
}
