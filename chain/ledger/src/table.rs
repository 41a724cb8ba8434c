//! Typed tables of rows, the containers of the state.
//!
//! A table records which rows have changed since the last block. Clones are cheap, because they share rows.

use palisade_protocol::codec::{Canonical, decode_canonical, encode};
use palisade_protocol::limits::STATE_VALUE_BYTES_MAX;
use palisade_protocol::snapshot::Leaf;
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use crate::money::InvariantBroken;

/// The key of a row. Its encodings sort as the keys do.
pub trait Key: Ord + Clone {
    fn write(&self, out: &mut Vec<u8>);
    /// Decodes a key. Returns `None` unless `bytes` is exactly one encoded key.
    fn read(bytes: &[u8]) -> Option<Self>;
}

/// The row type of one table. `MODULE` and `KIND` are the two bytes that identify the table in the
/// layout of the state ([`crate::layout`]).
pub trait TableRow: Canonical + Clone + PartialEq {
    type Key: Key;
    const MODULE: u8;
    const KIND: u8;
}

/// The key of a row in storage and in the Merkle tree: module, kind, key.
pub(crate) fn leaf_key<R: TableRow>(key: &R::Key) -> Vec<u8> {
    let mut bytes = vec![R::MODULE, R::KIND];
    key.write(&mut bytes);
    bytes
}

/// A row that was written or deleted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeafChange {
    /// The bytes `MODULE` and `KIND` of the table, followed by the encoded key of the row.
    pub key: Vec<u8>,
    /// The canonical encoding of the row; `None` if the row was deleted.
    pub value: Option<Vec<u8>>,
}

fn encode_row<R: TableRow>(row: &R) -> Result<Vec<u8>, InvariantBroken> {
    const { assert!(R::BYTES_MAX <= STATE_VALUE_BYTES_MAX) };
    let bytes = encode(row);
    if bytes.is_empty() || bytes.len() > R::BYTES_MAX {
        let len = bytes.len();
        let max = R::BYTES_MAX;
        let module = R::MODULE;
        let kind = R::KIND;
        return Err(InvariantBroken(format!(
            "a leaf of table {module}.{kind} has {len} bytes, 1 to {max} allowed"
        )));
    }
    Ok(bytes)
}

/// An ordered map of rows that records which keys have changed.
#[derive(Clone, Debug)]
pub struct StateTable<R: TableRow> {
    rows: RedBlackTreeMapSync<R::Key, R>,
    changed: RedBlackTreeSetSync<R::Key>,
}

impl<R: TableRow> Default for StateTable<R> {
    fn default() -> Self {
        Self { rows: RedBlackTreeMapSync::new_sync(), changed: RedBlackTreeSetSync::new_sync() }
    }
}

impl<R: TableRow> StateTable<R> {
    /// Returns the row with this key.
    #[must_use]
    pub fn get(&self, key: &R::Key) -> Option<&R> {
        self.rows.get(key)
    }

    /// Whether a row has this key.
    #[must_use]
    pub fn contains(&self, key: &R::Key) -> bool {
        self.rows.contains_key(key)
    }

    /// The number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.rows.size()
    }

    /// Whether the table has no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Iterates over all rows in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&R::Key, &R)> {
        self.rows.iter()
    }

    /// Iterates from this key on, in key order.
    pub fn range_from(&self, start: R::Key) -> impl Iterator<Item = (&R::Key, &R)> + use<'_, R> {
        self.rows.range(start..)
    }

    /// The last row whose key is at most `end`.
    pub(crate) fn last_up_to(&self, end: &R::Key) -> Option<(&R::Key, &R)> {
        self.rows.range(..=end.clone()).next_back()
    }

    /// The row with the smallest key.
    #[must_use]
    pub fn first(&self) -> Option<(&R::Key, &R)> {
        self.rows.first()
    }

    /// The row with the largest key.
    #[must_use]
    pub fn last(&self) -> Option<(&R::Key, &R)> {
        self.rows.last()
    }

    /// The row with this key, which is copied only if another state shares it.
    pub(crate) fn get_mut(&mut self, key: &R::Key) -> Option<&mut R> {
        let row = self.rows.get_mut(key)?;
        if !self.changed.contains(key) {
            self.changed.insert_mut(key.clone());
        }
        Some(row)
    }

    pub(crate) fn put(&mut self, key: R::Key, row: R) {
        if !self.changed.contains(&key) {
            self.changed.insert_mut(key.clone());
        }
        self.rows.insert_mut(key, row);
    }

    pub(crate) fn remove(&mut self, key: &R::Key) {
        if self.rows.remove_mut(key) {
            self.changed.insert_mut(key.clone());
        }
    }

    /// Appends the rows changed since the last call.
    ///
    /// # Errors
    /// [`InvariantBroken`] if a row is longer than its type allows, because it could not be decoded again.
    pub(crate) fn drain_changes(
        &mut self,
        out: &mut Vec<LeafChange>,
    ) -> Result<(), InvariantBroken> {
        for key in &self.changed {
            let value = self.rows.get(key).map(encode_row).transpose()?;
            out.push(LeafChange { key: leaf_key::<R>(key), value });
        }
        self.changed = RedBlackTreeSetSync::new_sync();
        Ok(())
    }

    /// All rows as leaves, by key.
    pub(crate) fn leaves(&self) -> impl Iterator<Item = Leaf> {
        self.rows.iter().map(|(key, row)| (leaf_key::<R>(key), encode(row)))
    }

    /// Loads a leaf. `None` if it belongs to another table, `Some(false)` if it is malformed.
    pub(crate) fn load(&mut self, key: &[u8], value: &[u8]) -> Option<bool> {
        let rest = key.strip_prefix(&[R::MODULE, R::KIND])?;
        let row = R::Key::read(rest).zip(decode_canonical::<R>(value).ok());
        Some(match row {
            Some((key, row)) => {
                self.rows.insert_mut(key, row);
                true
            }
            None => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, PartialEq, bincode::Encode, bincode::Decode)]
    struct BytesRow(Vec<u8>);

    impl Canonical for BytesRow {
        const BYTES_MAX: usize = 16;
    }

    impl TableRow for BytesRow {
        type Key = palisade_protocol::units::Height;
        const MODULE: u8 = 200;
        const KIND: u8 = 0;
    }

    /// A row that is too long to be decoded must not become a leaf, because the state could not be
    /// loaded again.
    #[test]
    fn rows_longer_than_their_type_break_an_invariant() {
        let mut table = StateTable::<BytesRow>::default();
        table.put(palisade_protocol::units::Height(1), BytesRow(vec![7; 8]));
        let mut changes = Vec::new();
        assert_eq!(table.drain_changes(&mut changes), Ok(()));
        assert_eq!(changes.len(), 1);
        table.put(palisade_protocol::units::Height(2), BytesRow(vec![7; 9]));
        let InvariantBroken(text) = table.drain_changes(&mut changes).unwrap_err();
        assert_eq!(text, "a leaf of table 200.0 has 17 bytes, 1 to 16 allowed");
    }
}
