//! The tables, their version, and the settings of a database.

use palisade_api::{ErrorCode, Problem, refuse};

use crate::sql::{Durability, Sql};
use crate::{Result, damaged, random, statistics};

/// All tables but `settings`. A released file never changes: a new version needs a file and a migration.
const TABLES: &str = include_str!("schema/2.sql");
pub(crate) const VERSION: u32 = 2;

/// It is the same in all versions.
const SETTINGS_TABLE: &str = "CREATE TABLE settings (name TEXT PRIMARY KEY, value TEXT NOT NULL)";
pub(crate) const VERSION_SETTING: &str = "schema";
/// It exists from the first transaction of a migration to the last.
pub(crate) const MIGRATION_SETTING: &str = "migration";
const HASH_KEY_SETTING: &str = "hash_key";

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

/// The names of all tables of this version.
pub(crate) fn tables() -> Vec<&'static str> {
    let statements = TABLES.lines().chain([SETTINGS_TABLE]);
    statements.filter_map(|line| line.strip_prefix("CREATE TABLE ")?.split(' ').next()).collect()
}

/// Creates a new database, unless another process has just done so.
pub(crate) fn create(sql: &mut Sql) -> Result<()> {
    sql.transaction(Durability::Synced, |sql| {
        if exists(sql)? {
            return Ok(());
        }
        create_empty(sql)?;
        set_setting(sql, HASH_KEY_SETTING, &hex::encode(random::<32>()?))?;
        set_setting(sql, VERSION_SETTING, &VERSION.to_string())
    })
}

/// Creates all tables, without even a setting.
pub(crate) fn create_empty(sql: &mut Sql) -> Result<()> {
    sql.script(SETTINGS_TABLE)?;
    create_tables(sql)
}

/// Creates all tables but `settings`.
pub(crate) fn create_tables(sql: &mut Sql) -> Result<()> {
    sql.script(&in_dialect(sql, TABLES))?;
    statistics::restrict(sql)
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
    if setting(sql, MIGRATION_SETTING)?.is_some() {
        let text = format!("the migration of the database to schema {VERSION} has not ended");
        return Err(Problem::new(ErrorCode::RecordsSchema, text)
            .hint("Wait for it. If it was interrupted, palisade database migrate continues it."));
    }
    load_hash_key(sql)
}

pub(crate) fn load_hash_key(sql: &mut Sql) -> Result<()> {
    let key = setting(sql, HASH_KEY_SETTING)?.and_then(|text| hex::decode(text).ok());
    sql.set_hash_key(&key.ok_or_else(|| damaged("the key of the indexes is missing"))?);
    Ok(())
}

/// Fails for a version that is newer than this release's.
pub(crate) fn version(sql: &mut Sql) -> Result<u32> {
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

/// Gives the types in statements for SQLite the names that this connection's database has for them.
pub(crate) fn in_dialect(sql: &Sql, statements: &str) -> String {
    if sql.is_sqlite() {
        return statements.to_owned();
    }
    statements
        .replace("PRIMARY KEY AUTOINCREMENT", "GENERATED ALWAYS AS IDENTITY PRIMARY KEY")
        .replace("INTEGER", "BIGINT")
        .replace("BLOB", "BYTEA")
}

/// What an `INSERT` needs after its columns to give entries of the access log their numbers.
pub(crate) fn own_ids(sql: &Sql) -> &'static str {
    if sql.is_sqlite() { "" } else { "OVERRIDING SYSTEM VALUE" }
}

/// Lets the access log number its entries after those that were written with their numbers. SQLite does so
/// by itself.
pub(crate) fn advance_sequences(sql: &mut Sql) -> Result<()> {
    if sql.is_sqlite() {
        return Ok(());
    }
    sql.script("SELECT setval(pg_get_serial_sequence('access_log', 'id'), MAX(id)) FROM access_log")
}

pub(crate) fn setting(sql: &mut Sql, name: &str) -> Result<Option<String>> {
    let row = sql.query_one("SELECT value FROM settings WHERE name = ?", &[name.into()])?;
    row.map(|row| row.get("value")).transpose()
}

pub(crate) fn set_setting(sql: &mut Sql, name: &str, value: &str) -> Result<()> {
    let text = "INSERT INTO settings (name, value) VALUES (?, ?)
                ON CONFLICT (name) DO UPDATE SET value = excluded.value";
    sql.execute(text, &[name.into(), value.into()]).map(drop)
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::sha256;

    /// The SHA-256 of each file that a release has used. Add one with each release, and never change it.
    const RELEASED: [(&str, &str); 1] = [(
        include_str!("schema/1.sql"),
        "ecbf2f0095659918870d42bee9ad89d968caee02d2a7ef0fc2fc7475b6790500",
    )];

    #[test]
    fn no_released_schema_is_edited() {
        for (tables, hash) in RELEASED {
            assert_eq!(
                sha256(tables.as_bytes()).to_string(),
                hash,
                "existing databases have these tables, so add a version with a migration instead"
            );
        }
    }
}
