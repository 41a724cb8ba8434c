//! [`Database::vacuum`]: rewrites the database, so that its files have no old versions of rows.

use std::path::Path;
use std::time::Duration;

use crate::sql::{Sql, SqlRow, SqlValue};
use crate::{Database, Result, schema, statistics, unavailable};

/// How long transactions that could still see an erased row get to end. Ours take milliseconds.
const READERS_WAIT_MAX: Duration = Duration::from_secs(3);
/// While a rewrite waits for a table, all who come after it wait too.
const LOCK_TIMEOUT: &str = "SET lock_timeout = '5s'";

/// What makes PostgreSQL keep the rows that were removed before transaction `?` began. A session of
/// another database counts only if it writes, and a plain vacuum never does.
const HOLDERS: &str = "
    WITH limits AS (SELECT age(CAST(? AS text)::xid) AS age)
    SELECT 'process ' || pid || COALESCE(' of user ' || usename, '') || ' has an old transaction'
    FROM pg_stat_activity, limits
    WHERE pid <> pg_backend_pid() AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
        AND (age(backend_xid) > age
             OR age(backend_xmin) > age AND COALESCE(datname = current_database(), true))
    UNION ALL
    SELECT 'the prepared transaction ' || gid || ' is open' FROM pg_prepared_xacts, limits
    WHERE age(transaction) > age
    UNION ALL
    SELECT 'the replication slot ' || slot_name || ' is behind' FROM pg_replication_slots, limits
    WHERE age(pg_replication_slots.xmin) > age";

/// Where a server keeps copies of rows outside of its tables.
const SERVER_COPIES: &str = "
    SELECT 'the write-ahead log, until the server reuses its files'
    UNION ALL
    SELECT 'the archive of that log' WHERE current_setting('archive_mode') <> 'off'
    UNION ALL
    SELECT 'the replication slot ' || slot_name || ', which keeps that log'
        || CASE WHEN catalog_xmin IS NULL THEN '' ELSE ' and old statistics' END
        || ' until it is read, and the server that reads it'
    FROM pg_replication_slots";

const COMMON_COPIES: [&str; 2] = [
    "backups and snapshots that were made earlier",
    "blocks that the file system has not reused yet",
];

/// What [`Database::vacuum`] has done, and what it could not do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vacuum {
    pub bytes_before: u64,
    pub bytes_after: u64,
    /// Why the database's own files may still have erased bytes. Empty if they have none.
    pub obstacles: Vec<String>,
    /// The other places that may have them, which no statement reaches.
    pub copies: Vec<String>,
}

impl Database {
    /// Removes the old versions of all rows, and gives their space back. It needs room for a second
    /// copy, and writers wait meanwhile. In PostgreSQL, so do the readers of the table that is being
    /// rewritten.
    ///
    /// # Errors
    /// `records.missing` if there is no database.
    pub fn vacuum(&self) -> Result<Vacuum> {
        self.require_existing()?;
        let bytes_before = self.status()?.bytes;
        let mut sql = self.connection()?;
        sql.lift_time_limits()?;
        let mut copies = Vec::new();
        let obstacles = match self.location().path() {
            Some(path) => {
                rewrite_file(&mut sql, path)?;
                Vec::from_iter(self.remove_old_pages().err().map(|problem| problem.detail))
            }
            None => {
                copies = texts(&mut sql, SERVER_COPIES, &[])?;
                self.rewrite_tables(&mut sql)?
            }
        };
        copies.extend(COMMON_COPIES.map(str::to_owned));
        Ok(Vacuum { bytes_before, bytes_after: self.status()?.bytes, obstacles, copies })
    }

    /// Returns the obstacles.
    fn rewrite_tables(&self, sql: &mut Sql) -> Result<Vec<String>> {
        sql.script(LOCK_TIMEOUT)?;
        statistics::restrict(sql)?;
        let mut obstacles = wait_for_readers(sql)?;
        for table in schema::tables().into_iter().chain(["pg_statistic"]) {
            // An error ends a session, so each table has its own.
            let mut sql = self.connection()?;
            sql.lift_time_limits()?;
            match rewrite_table(&mut sql, table) {
                Ok(true) => {}
                Ok(false) => obstacles.push(format!(
                    "this user may not rewrite the table {table}: the owner of the database may"
                )),
                Err(problem) => {
                    obstacles
                        .push(format!("the table {table} was not rewritten: {}", problem.detail));
                }
            }
        }
        Ok(obstacles)
    }
}

pub(crate) fn rewrite_file(sql: &mut Sql, path: &Path) -> Result<()> {
    // The copy would not fit into memory, and the system's temporary folder may not be encrypted.
    // SQLite removes the file's name before it writes.
    let path = path.canonicalize().map_err(unavailable)?;
    let folder = palisade_fs::parent_dir(&path).to_string_lossy().replace('\'', "''");
    sql.script(&format!("PRAGMA temp_store = FILE; PRAGMA temp_store_directory = '{folder}'"))?;
    let rewritten = sql.script("PRAGMA synchronous = FULL; VACUUM");
    // That folder is a setting of the whole process.
    sql.script("PRAGMA temp_store_directory = ''")?;
    rewritten
}

/// Returns those that have not ended in time.
fn wait_for_readers(sql: &mut Sql) -> Result<Vec<String>> {
    // Every erasure so far has a lower number.
    let now = texts(sql, "SELECT pg_current_xact_id()::xid::text", &[])?.concat();
    let mut holders = Ok(Vec::new());
    palisade_clock::poll(READERS_WAIT_MAX, || {
        holders = texts(sql, HOLDERS, &[now.as_str().into()]);
        (!holders.as_ref().is_ok_and(|holders| !holders.is_empty())).then_some(())
    });
    holders
}

/// Returns whether the table has a new file. The server only warns a user who may not vacuum it.
fn rewrite_table(sql: &mut Sql, table: &str) -> Result<bool> {
    let file = "SELECT pg_relation_filenode(to_regclass(?))::bigint";
    let before = sql.number(file, &[table.into()])?;
    sql.script(LOCK_TIMEOUT)?;
    sql.script(&format!("VACUUM FULL {table}"))?;
    Ok(sql.number(file, &[table.into()])? != before)
}

fn texts(sql: &mut Sql, query: &str, values: &[SqlValue]) -> Result<Vec<String>> {
    sql.query(query, values)?.iter().map(SqlRow::first).collect()
}
