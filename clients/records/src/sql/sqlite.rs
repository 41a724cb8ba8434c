//! [`SqliteSession`]: runs statements in SQLite, on the caller's thread.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use rusqlite::fallible_iterator::FallibleIterator as _;
use rusqlite::types::{ToSqlOutput, Type, ValueRef};
use rusqlite::{Batch, Connection, Error, OpenFlags, Row, ToSql, ffi, params_from_iter};

use super::{STATEMENTS_CACHED, SqlRow, SqlValue, Statement, StatementResult};

/// How long a statement waits for another process.
pub(crate) const BUSY_TIMEOUT: Duration = Duration::from_secs(30);

const SETTINGS: &str = "
    PRAGMA synchronous = FULL;
    -- Otherwise erased bytes would stay in the free parts of the file.
    PRAGMA secure_delete = ON;
    -- Temporary files would have private bytes that no erasure reaches.
    PRAGMA temp_store = MEMORY;
    -- In pages of 4 KiB. The log then stays well below the reserve.
    PRAGMA wal_autocheckpoint = 2000;
    -- A negative size is in KiB.
    PRAGMA cache_size = -8192";

pub(super) struct SqliteSession(Connection);

impl SqliteSession {
    /// The file must exist.
    pub(super) fn open(path: &Path) -> rusqlite::Result<Self> {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(path, flags)?;
        connection.busy_timeout(BUSY_TIMEOUT)?;
        connection.set_prepared_statement_cache_capacity(STATEMENTS_CACHED);
        connection.execute_batch(SETTINGS)?;
        Ok(Self(connection))
    }

    pub(super) fn run(&self, statement: Statement<'_>) -> rusqlite::Result<StatementResult> {
        let (text, values) = match statement {
            Statement::Script(text) => {
                return self.run_script(text).map(|()| StatementResult::default());
            }
            Statement::Execute(text, values) | Statement::Query(text, values) => (text, values),
        };
        let mut prepared = self.0.prepare_cached(text)?;
        let names: Arc<[Box<str>]> = prepared.column_names().map(Box::from).collect();
        let rows = prepared.query(params_from_iter(values))?.map(|row| read_row(row, &names));
        Ok(StatementResult { rows: rows.collect()?, changed: self.0.changes() })
    }

    /// Unlike `execute_batch`, this runs a statement that gives rows to its end.
    fn run_script(&self, text: &str) -> rusqlite::Result<()> {
        let mut statements = Batch::new(&self.0, text);
        while let Some(mut statement) = statements.next()? {
            let mut rows = statement.raw_query();
            while rows.next()?.is_some() {}
        }
        Ok(())
    }

    /// Keeps all other connections out until this one is closed. Returns whether they have left in time.
    /// With a write-ahead log, each of them holds a shared lock on the file for as long as it is open.
    pub(super) fn lock_out_others(&self, wait: Duration) -> rusqlite::Result<bool> {
        self.0.busy_timeout(wait)?;
        match self.run_script("PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE; COMMIT") {
            Err(error) if error.sqlite_error_code() == Some(ffi::ErrorCode::DatabaseBusy) => {
                Ok(false)
            }
            result => result.map(|()| true),
        }
    }
}

impl ToSql for SqlValue {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        match self {
            Self::Integer(number) => number.to_sql(),
            Self::Text(text) => text.to_sql(),
            Self::Bytes(bytes) => bytes.to_sql(),
        }
    }
}

fn read_row(row: &Row<'_>, names: &Arc<[Box<str>]>) -> rusqlite::Result<SqlRow> {
    let mut values = Vec::with_capacity(names.len());
    for (column, name) in names.iter().enumerate() {
        values.push(match row.get_ref(column)? {
            ValueRef::Null => SqlValue::Integer(None),
            ValueRef::Integer(number) => number.into(),
            ValueRef::Text(_) => SqlValue::Text(row.get(column)?),
            ValueRef::Blob(bytes) => bytes.into(),
            ValueRef::Real(_) => {
                return Err(Error::InvalidColumnType(column, name.to_string(), Type::Real));
            }
        });
    }
    Ok(SqlRow::new(Arc::clone(names), values))
}

/// Says whether an error means damage, a full disk, or that the database may work again later.
pub(super) fn failure(error: Error) -> Problem {
    match error {
        Error::SqliteFailure(code, Some(text))
        | Error::SqlInputError { error: code, msg: text, .. } => Problem::new(cause(code), text),
        Error::SqliteFailure(code, None) => Problem::new(cause(code), code),
        Error::InvalidColumnType(..)
        | Error::Utf8Error(..)
        | Error::FromSqlConversionFailure(..) => Problem::new(ErrorCode::RecordsDamaged, error),
        _ => Problem::new(ErrorCode::RecordsUnavailable, error),
    }
}

/// See <https://www.sqlite.org/rescode.html>.
const fn cause(error: ffi::Error) -> ErrorCode {
    match (error.extended_code & 0xff, error.extended_code) {
        // The second is the index of the log, which cannot grow.
        (ffi::SQLITE_FULL, _) | (_, ffi::SQLITE_IOERR_SHMSIZE) => ErrorCode::RecordsFull,
        // The first is, among others, a table or column that is missing.
        (ffi::SQLITE_ERROR | ffi::SQLITE_CORRUPT | ffi::SQLITE_NOTADB, _) => {
            ErrorCode::RecordsDamaged
        }
        _ => ErrorCode::RecordsUnavailable,
    }
}
