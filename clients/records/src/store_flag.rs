//! What a database says about requests with `store: false`, to a gateway whose options do not.

use crate::{Database, Result, schema};

/// The migration gives this setting the value [`HONOUR`] if the database has records that were not stored.
pub(crate) const SETTING: &str = "store_false";
pub(crate) const HONOUR: &str = "honour";

impl Database {
    /// Whether its callers already relied on the flag when it was migrated from schema 1.
    pub fn honours_store_false(&self) -> Result<bool> {
        Ok(self.read(|sql| schema::setting(sql, SETTING))?.as_deref() == Some(HONOUR))
    }
}
