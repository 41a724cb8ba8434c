//! [`Database`]: its connections, and the operations on it as a whole.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use palisade_api::{ErrorCode, Problem, refuse};
use parking_lot::Mutex;

use crate::fair_lock::FairLocks;
use crate::open_references::OpenReferences;
use crate::postgres::Pooling;
use crate::sql::{BUSY_TIMEOUT, Durability, Sql, WRITE_LOCK};
use crate::sqlite::{self, FileIdentity};
use crate::{Location, Result, Retention, damaged, retention, schema, unavailable};

/// The most connections that are kept for later.
const IDLE_CONNECTIONS_MAX: usize = 8;

/// A database of records. Clones share their connections.
#[derive(Clone)]
pub struct Database(Arc<DatabaseInner>);

struct DatabaseInner {
    location: Location,
    idle: Mutex<Vec<(Sql, Option<FileIdentity>)>>,
    locks: FairLocks,
    open_references: Mutex<OpenReferences>,
    /// Once it was there, a database that is missing is lost, and must not be replaced by an empty one.
    has_existed: AtomicBool,
}

/// A summary of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatabaseStatus {
    /// The version of its schema.
    pub schema: u32,
    pub retention: Option<Retention>,
    /// The number of records, including those that have neither half.
    pub records: u64,
    /// The number of jobs that were signed and have not been closed, of all wallets.
    pub open_jobs: u64,
    /// Its size on disk.
    pub bytes: u64,
}

/// A connection that returns to its database when it is dropped.
pub(crate) struct Connection {
    shared: Arc<DatabaseInner>,
    /// `None` only while this is dropped.
    sql: Option<Sql>,
    file: Option<FileIdentity>,
}

impl Database {
    /// This does not connect yet. The first use creates the database if there is none.
    #[must_use]
    pub fn open(location: Location) -> Self {
        Self(Arc::new(DatabaseInner {
            location,
            idle: Mutex::default(),
            locks: FairLocks::default(),
            open_references: Mutex::default(),
            has_existed: AtomicBool::new(false),
        }))
    }

    #[must_use]
    pub fn location(&self) -> &Location {
        &self.0.location
    }

    /// Fails with `records.missing` if there is no database yet, so that a mistyped path does not look
    /// like a database without the record.
    pub fn require_existing(&self) -> Result<()> {
        let exists = match self.location().path() {
            Some(path) => sqlite::identify(path)?.is_some(),
            None => schema::exists(&mut Sql::connect(self.location())?)?,
        };
        if !exists {
            refuse!(ErrorCode::RecordsMissing, "there are no records at {}", self.location());
        }
        Ok(())
    }

    /// Takes the same short time for any number of records.
    pub fn status(&self) -> Result<DatabaseStatus> {
        self.read(|sql| {
            let bytes = match self.location().path() {
                Some(path) => sqlite::bytes(path),
                None => sql.number("SELECT pg_database_size(current_database())", &[])?,
            };
            Ok(DatabaseStatus {
                schema: schema::VERSION,
                retention: retention::read(sql)?,
                records: sql.next_id("records")? - 1,
                open_jobs: sql.number("SELECT COUNT(*) FROM jobs WHERE cost IS NULL", &[])?,
                bytes,
            })
        })
    }

    /// Fails unless the database could take a new job now.
    pub fn check_writable(&self) -> Result<()> {
        self.write_unsynced(|sql| {
            self.keep_reserve()?;
            schema::set_setting(sql, "checked_ms", &palisade_clock::wall().0.to_string())
        })
    }

    /// Runs queries, each of which sees all earlier commits.
    pub(crate) fn read<T>(&self, work: impl FnOnce(&mut Sql) -> Result<T>) -> Result<T> {
        work(&mut *self.connection()?)
    }

    /// Runs `work` in one durable transaction, as the only writer.
    pub(crate) fn write<T>(&self, work: impl FnOnce(&mut Sql) -> Result<T>) -> Result<T> {
        // The lock comes before the connection, so that waiting threads do not each hold one.
        let _writing = self.locks().acquire(WRITE_LOCK)?;
        self.connection()?.transaction(Durability::Synced, work)
    }

    pub(crate) fn write_unsynced<T>(&self, work: impl FnOnce(&mut Sql) -> Result<T>) -> Result<T> {
        let _writing = self.locks().acquire(WRITE_LOCK)?;
        self.connection()?.transaction(Durability::Unsynced, work)
    }

    /// As [`Self::write`], for what must also work on a full disk. `work` may run twice.
    pub(crate) fn write_with_reserve<T>(
        &self,
        mut work: impl FnMut(&mut Sql) -> Result<T>,
    ) -> Result<T> {
        let _writing = self.locks().acquire(WRITE_LOCK)?;
        let mut sql = self.connection()?;
        match sql.transaction(Durability::Synced, &mut work) {
            Err(problem) if self.reserve_helps(&problem) => self.using_reserve(|| {
                // The log gives its space back when it is empty. If a reader prevents that, the
                // transaction may still fit.
                drop(empty_log(&mut sql));
                let value = sql.transaction(Durability::Synced, &mut work)?;
                drop(empty_log(&mut sql));
                Ok(value)
            }),
            result => result,
        }
    }

    /// Removes the earlier versions of all pages from SQLite's files.
    pub(crate) fn remove_old_pages(&self) -> Result<()> {
        if self.location().path().is_none() {
            return Ok(());
        }
        let _writing = self.locks().acquire(WRITE_LOCK)?;
        let mut sql = self.connection()?;
        match empty_log(&mut sql) {
            Err(problem) if self.reserve_helps(&problem) => {
                self.using_reserve(|| empty_log(&mut sql))
            }
            result => result,
        }
    }

    /// As [`Self::remove_old_pages`], unless another program uses the file. This is for what happens every few
    /// seconds, since payments would wait too.
    pub(crate) fn remove_old_pages_unless_busy(&self) -> Result<()> {
        if self.location().path().is_none() {
            return Ok(());
        }
        let _writing = self.locks().acquire(WRITE_LOCK)?;
        let mut sql = self.connection()?;
        sql.script("PRAGMA synchronous = FULL; PRAGMA busy_timeout = 0")?;
        let emptied = sql.script("PRAGMA wal_checkpoint(TRUNCATE)");
        sql.script(&format!("PRAGMA busy_timeout = {}", BUSY_TIMEOUT.as_millis()))?;
        emptied
    }

    /// Fails with `records.full` unless the reserve is complete, so that new payments never use it.
    pub(crate) fn keep_reserve(&self) -> Result<()> {
        self.location().path().map_or(Ok(()), sqlite::keep_reserve)
    }

    fn reserve_helps(&self, problem: &Problem) -> bool {
        problem.code == ErrorCode::RecordsFull && self.location().path().is_some()
    }

    fn using_reserve<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        self.location().path().map_or(Ok(()), sqlite::release_reserve)?;
        let result = work();
        // This takes back what is left before another program does.
        drop(self.keep_reserve());
        result
    }

    pub(crate) fn locks(&self) -> &FairLocks {
        &self.0.locks
    }

    pub(crate) fn open_references(&self) -> &Mutex<OpenReferences> {
        &self.0.open_references
    }

    pub(crate) fn connection(&self) -> Result<Connection> {
        let file = self.location().path().map(|path| self.existing_file(path)).transpose()?;
        let idle = self.0.idle.lock().pop();
        let sql = match idle {
            // A connection to a file that was replaced, as by a restore, would go on writing to the old
            // one.
            Some((sql, its_file)) if its_file == file => sql,
            // Opening a SQLite database creates the index of its log, which needs some space.
            _ => match self.connect() {
                Err(problem) if self.reserve_helps(&problem) => {
                    self.using_reserve(|| self.connect())?
                }
                result => result?,
            },
        };
        Ok(Connection { shared: Arc::clone(&self.0), sql: Some(sql), file })
    }

    fn existing_file(&self, path: &Path) -> Result<FileIdentity> {
        if let Some(file) = sqlite::identify(path)? {
            return Ok(file);
        }
        self.refuse_if_lost()?;
        sqlite::create(path, |temporary| {
            let mut sql = Sql::connect(&Location::sqlite(temporary))?;
            schema::create(&mut sql)?;
            use_log(&mut sql)
        })?;
        sqlite::identify(path)?.ok_or_else(|| self.lost())
    }

    fn connect(&self) -> Result<Sql> {
        let has_connected = self.0.has_existed.load(Ordering::Relaxed);
        let pooling = if has_connected { Pooling::Checked } else { Pooling::Unknown };
        let mut sql = Sql::connect_with(self.location(), pooling)?;
        if !sql.is_sqlite() && !schema::exists(&mut sql)? {
            self.refuse_if_lost()?;
            schema::create(&mut sql)?;
        }
        schema::adopt(&mut sql)?;
        self.0.has_existed.store(true, Ordering::Relaxed);
        Ok(sql)
    }

    fn refuse_if_lost(&self) -> Result<()> {
        if self.0.has_existed.load(Ordering::Relaxed) { Err(self.lost()) } else { Ok(()) }
    }

    fn lost(&self) -> Problem {
        damaged(format!("the records at {} have disappeared", self.location()))
    }
}

/// Gives a SQLite file a write-ahead log, so that readers and the writer do not wait for each other.
fn use_log(sql: &mut Sql) -> Result<()> {
    sql.script("PRAGMA journal_mode = WAL")
}

/// Moves SQLite's log into the database, and truncates it.
fn empty_log(sql: &mut Sql) -> Result<()> {
    /// SQLite waits for readers and writers, but not for the checkpoint of another process.
    const WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(10);
    sql.script("PRAGMA synchronous = FULL")?;
    let attempt = || match sql.number("PRAGMA wal_checkpoint(TRUNCATE)", &[]) {
        // The first column is 1 if another connection has kept the checkpoint from completing.
        Ok(1) => None,
        result => Some(result.map(drop)),
    };
    palisade_clock::poll(WAIT_MAX, attempt).unwrap_or_else(|| {
        Err(unavailable("another program is reading the database, so its log keeps old pages")
            .hint("Repeat the erasure when that has ended: palisade decisions erase --help."))
    })
}

impl Drop for DatabaseInner {
    /// Closing frees the space of SQLite's log, which may have come from the reserve.
    fn drop(&mut self) {
        self.idle.lock().clear();
        if let Some(path) = self.location.path()
            && self.has_existed.load(Ordering::Relaxed)
        {
            drop(sqlite::keep_reserve(path));
        }
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Database").field(self.location()).finish()
    }
}

impl Deref for Connection {
    type Target = Sql;

    fn deref(&self) -> &Sql {
        self.sql.as_ref().expect("it is taken only by `drop`")
    }
}

impl DerefMut for Connection {
    fn deref_mut(&mut self) -> &mut Sql {
        self.sql.as_mut().expect("it is taken only by `drop`")
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let Some(mut sql) = self.sql.take() else { return };
        // A panic may have left a transaction open.
        if sql.mark_idle() && !std::thread::panicking() {
            let mut idle = self.shared.idle.lock();
            if idle.len() < IDLE_CONNECTIONS_MAX {
                idle.push((sql, self.file));
            }
        }
    }
}
