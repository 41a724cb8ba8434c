//! The table `private`, which has all bytes that an erasure must remove.
//!
//! SQLite overwrites what is deleted, but not the copies that stay behind when it moves rows between
//! pages. It moves none as long as rows are only appended, and only ever shrink to nothing. So a row of
//! this table is never deleted or changed, except that all its values are set to NULL together.

use crate::Result;
use crate::sql::{Sql, SqlValue};

/// Rows that are about to be appended. A transaction can have only one such list at a time.
pub(crate) struct NewPrivateRows {
    next_id: u64,
    rows: Vec<[SqlValue; 4]>,
}

impl NewPrivateRows {
    pub(crate) fn new(sql: &mut Sql) -> Result<Self> {
        Ok(Self { next_id: sql.next_id("private")?, rows: Vec::new() })
    }

    /// Returns the id of the row.
    pub(crate) fn add(&mut self, value: Option<Vec<u8>>) -> u64 {
        self.add_record(None, None, value)
    }

    /// Returns the id of the row. The texts are stored as bytes, because PostgreSQL's cannot have a zero.
    pub(crate) fn add_record(
        &mut self,
        reference: Option<&str>,
        decision: Option<&str>,
        value: Option<Vec<u8>>,
    ) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        let reference = reference.map(str::as_bytes);
        let decision = decision.map(str::as_bytes);
        self.rows.push([id.into(), reference.into(), decision.into(), value.into()]);
        id
    }

    pub(crate) fn append(self, sql: &mut Sql) -> Result<()> {
        sql.insert("private (id, reference, decision, value)", &self.rows)
    }
}

pub(crate) fn wipe(sql: &mut Sql, ids: impl IntoIterator<Item = u64>) -> Result<()> {
    let text =
        "UPDATE private SET reference = NULL, decision = NULL, value = NULL WHERE id IN (?*)";
    sql.query_in(text, ids).map(drop)
}
