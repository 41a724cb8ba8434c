//! The tables, their versions, and the settings of a database.

use palisade_api::{ErrorCode, refuse};

use crate::sql::{Durability, Sql};
use crate::{Result, damaged, random};

/// Each leads from the version that is its index to the next. Add one for each change, and edit none.
const MIGRATIONS: [&str; 1] = [include_str!("schema/1.sql")];
pub(crate) const VERSION: u32 = 1;
const _: () = assert!(MIGRATIONS.len() == VERSION as usize);

/// The only table of version 0.
const SETTINGS_TABLE: &str = "CREATE TABLE settings (name TEXT PRIMARY KEY, value TEXT NOT NULL)";
const VERSION_SETTING: &str = "schema";
const HASH_KEY_SETTING: &str = "hash_key";

/// The versions of the schema before and after [`Database::migrate`](crate::Database::migrate).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Migration {
    pub from: u32,
    pub to: u32,
}

/// Whether the database has any of our tables.
pub(crate) fn exists(sql: &mut Sql) -> Result<bool> {
    let count = if sql.is_sqlite() {
        "SELECT COUNT(*) FROM sqlite_schema WHERE name IN ('settings', 'records')"
    } else {
        "SELECT COUNT(*) FROM pg_tables
         WHERE schemaname = ANY (current_schemas(false)) AND tablename IN ('settings', 'records')"
    };
    Ok(sql.number(count, &[])? > 0)
}

/// Creates the tables, unless another process has just done so.
pub(crate) fn create(sql: &mut Sql) -> Result<()> {
    sql.transaction(Durability::Synced, |sql| {
        if exists(sql)? {
            return Ok(());
        }
        sql.script(SETTINGS_TABLE)?;
        set_setting(sql, HASH_KEY_SETTING, &hex::encode(random::<32>()?))?;
        upgrade(sql, 0)
    })
}

/// Makes a new connection usable.
///
/// # Errors
/// `records.schema` unless the database has this release's version.
pub(crate) fn adopt(sql: &mut Sql) -> Result<()> {
    let version = version(sql)?;
    if version < VERSION {
        refuse!(
            ErrorCode::RecordsSchema,
            "the database has schema {version}, which is older than this release's {VERSION}"
        );
    }
    let key = setting(sql, HASH_KEY_SETTING)?.and_then(|text| hex::decode(text).ok());
    sql.set_hash_key(&key.ok_or_else(|| damaged("the key of the indexes is missing"))?);
    Ok(())
}

pub(crate) fn migrate(sql: &mut Sql) -> Result<Migration> {
    sql.transaction(Durability::Synced, |sql| {
        let from = version(sql)?;
        upgrade(sql, from)?;
        Ok(Migration { from, to: VERSION })
    })
}

/// Fails for a version that this release does not know.
fn version(sql: &mut Sql) -> Result<u32> {
    let version = setting(sql, VERSION_SETTING)?.and_then(|text| text.parse().ok());
    let version = version.ok_or_else(|| damaged("the version of the schema is missing"))?;
    if version > VERSION {
        refuse!(
            ErrorCode::RecordsSchema,
            "the database has schema {version}, which is newer than this release's {VERSION}"
        );
    }
    Ok(version)
}

fn upgrade(sql: &mut Sql, from: u32) -> Result<()> {
    for migration in &MIGRATIONS[from as usize..] {
        if sql.is_sqlite() {
            sql.script(migration)?;
        } else {
            sql.script(&for_postgres(migration))?;
        }
    }
    set_setting(sql, VERSION_SETTING, &VERSION.to_string())
}

fn for_postgres(migration: &str) -> String {
    migration
        .replace("PRIMARY KEY AUTOINCREMENT", "GENERATED ALWAYS AS IDENTITY PRIMARY KEY")
        .replace("INTEGER", "BIGINT")
        .replace("BLOB", "BYTEA")
}

pub(crate) fn setting(sql: &mut Sql, name: &str) -> Result<Option<String>> {
    let row = sql.query_one("SELECT value FROM settings WHERE name = ?", &[name.into()])?;
    row.map(|row| row.get(0)).transpose()
}

pub(crate) fn set_setting(sql: &mut Sql, name: &str, value: &str) -> Result<()> {
    let text = "INSERT INTO settings (name, value) VALUES (?, ?)
                ON CONFLICT (name) DO UPDATE SET value = excluded.value";
    sql.execute(text, &[name.into(), value.into()]).map(drop)
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::sha256;

    use super::*;

    /// The SHA-256 of each migration. Add one with each migration, and never change it.
    const MIGRATION_HASHES: [&str; MIGRATIONS.len()] =
        ["ecbf2f0095659918870d42bee9ad89d968caee02d2a7ef0fc2fc7475b6790500"];

    #[test]
    fn no_migration_is_edited() {
        assert_eq!(
            MIGRATIONS.map(|migration| sha256(migration.as_bytes()).to_string()),
            MIGRATION_HASHES,
            "existing databases never run a migration again, so add a new one instead"
        );
    }
}
