//! [`Database::backup`]: copies a SQLite database into a file that has no name until it is complete.
//!
//! `VACUUM INTO` needs a name for as long as it writes, so an interruption would leave a copy of the
//! records behind. This does the same on a connection whose file has lost its name.

use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_fs::NewFile;

use crate::sql::Sql;
use crate::{Database, Location, Result, sqlite};

/// Where a file's header says that it has a write-ahead log: <https://www.sqlite.org/fileformat.html>.
/// The pragma for that would open the log by the file's name.
const FORMAT_VERSIONS_OFFSET: u64 = 18;
const FORMAT_VERSIONS_WITH_LOG: [u8; 2] = [2, 2];

impl Database {
    /// Copies a SQLite database of any version into a new private file, while others go on writing.
    ///
    /// # Errors
    /// `usage` for PostgreSQL, or if the file exists.
    pub fn backup(&self, file: &Path) -> Result<()> {
        let Some(source) = self.location().path() else {
            return Err(Problem::new(ErrorCode::Usage, "this command copies only SQLite")
                .hint("Back up PostgreSQL with its own tools, such as pg_dump."));
        };
        self.require_existing()?;
        let Some(source) = source.to_str() else {
            refuse!(ErrorCode::Usage, "the path {} is not UTF-8", source.display());
        };
        // An error can be one of either file.
        let name = format!("copying {source} to {}", file.display());
        write_database(file, name, |sql| copy_database(sql, source))
    }
}

/// Lets `fill` write a new SQLite database, which becomes `file` if that succeeds. Errors begin with `name`.
pub(crate) fn write_database(
    file: &Path,
    name: String,
    fill: impl FnOnce(&mut Sql) -> Result<()>,
) -> Result<()> {
    let failed = |error| file_problem(file, &error);
    let connect = |name: &Path| Sql::connect(&Location::sqlite(name));
    let (copy, sql) = NewFile::create_for(file, connect).map_err(failed)?;
    let mut sql = sql?.named(name);
    sql.script(
        "PRAGMA main.journal_mode = OFF; PRAGMA main.synchronous = OFF; PRAGMA foreign_keys = OFF",
    )?;
    fill(&mut sql)?;
    drop(sql);
    copy.as_file()
        .write_all_at(&FORMAT_VERSIONS_WITH_LOG, FORMAT_VERSIONS_OFFSET)
        .map_err(failed)?;
    copy.publish().map_err(failed)
}

fn copy_database(sql: &mut Sql, source: &str) -> Result<()> {
    sql.execute("ATTACH ? AS source", &[source.into()])?;
    // All is read from one snapshot.
    sql.script("BEGIN")?;
    // SQLite copies a table's pages in order if the new one has the same indexes. Triggers must not fire.
    create_all(sql, "table")?;
    create_all(sql, "index")?;
    let tables = "SELECT name FROM main.sqlite_schema WHERE type = 'table' ORDER BY name = 'sqlite_sequence'";
    for row in sql.query(tables, &[])? {
        let table = row.get::<String>("name")?.replace('"', "\"\"");
        // Only `sqlite_sequence` has rows, which the other tables have put there.
        sql.script(&format!(
            "DELETE FROM main.\"{table}\"; INSERT INTO main.\"{table}\" SELECT * FROM source.\"{table}\""
        ))?;
    }
    create_all(sql, "view")?;
    create_all(sql, "trigger")?;
    sql.script("COMMIT")
}

fn create_all(sql: &mut Sql, kind: &str) -> Result<()> {
    let text = "SELECT sql FROM source.sqlite_schema WHERE type = ? AND name NOT GLOB 'sqlite_*'";
    sql.query(text, &[kind.into()])?
        .iter()
        .try_for_each(|row| sql.script(&row.get::<String>("sql")?))
}

fn file_problem(file: &Path, error: &io::Error) -> Problem {
    if error.kind() != ErrorKind::AlreadyExists {
        return sqlite::file_failure(file, error);
    }
    Problem::new(ErrorCode::Usage, format!("{} exists", file.display()))
        .hint("A backup replaces nothing. Name a new file: palisade database backup FILE.")
}
