//! Runs each test against both databases.

use std::fs;
use std::path::{Path, PathBuf};

use palisade_api::ErrorCode;
use palisade_records::access_log::{AccessAction, AccessEntry, Principal};
use palisade_records::{Database, DecisionRecord, Filter, Location, RecordId, Result};
use rusqlite::{Connection, OpenFlags};
use tempfile::TempDir;

use crate::server::Postgres;

const FILE_NAME: &str = "records.db";
const STATISTICS: &str = "SELECT * FROM pg_stats WHERE schemaname = 'public'";
/// More than any test lists at once.
const LIST_MAX: usize = 100_000;

/// Makes the tests `NAME::sqlite` and `NAME::postgres` of each `fn NAME(backend: &mut Backend)`.
macro_rules! on_both {
    ($($name:ident),+ $(,)?) => {$(
        mod $name {
            use crate::harness::Backend;

            #[test]
            fn sqlite() {
                super::$name(&mut Backend::sqlite());
            }

            #[test]
            #[ignore = "needs the programs of PostgreSQL"]
            fn postgres() {
                super::$name(&mut Backend::start_postgres());
            }
        }
    )+};
}

/// The place of one database, which does not exist before its first use.
pub(crate) enum Backend {
    Sqlite(TempDir),
    Postgres(Postgres),
}

impl Backend {
    pub(crate) fn sqlite() -> Self {
        Self::Sqlite(tempfile::tempdir().unwrap())
    }

    pub(crate) fn start_postgres() -> Self {
        Self::Postgres(Postgres::start())
    }

    /// A handle that shares nothing with earlier ones, like that of another process.
    pub(crate) fn open(&self) -> Database {
        match self {
            Self::Sqlite(_) => Database::open(Location::sqlite(self.file())),
            Self::Postgres(server) => open_postgres(server, "postgres"),
        }
    }

    pub(crate) fn postgres(&mut self) -> Option<&mut Postgres> {
        match self {
            Self::Sqlite(_) => None,
            Self::Postgres(server) => Some(server),
        }
    }

    /// The main file of SQLite.
    pub(crate) fn file(&self) -> PathBuf {
        let Self::Sqlite(dir) = self else { panic!("PostgreSQL has no such file") };
        dir.path().join(FILE_NAME)
    }

    /// Runs statements behind the back of the crate.
    pub(crate) fn sql(&self, statements: &str) {
        if let Self::Postgres(server) = self {
            server.sql(statements);
            return;
        }
        let connection = self.connect_to_file();
        connection.execute_batch(&format!("PRAGMA foreign_keys = OFF; {statements}")).unwrap();
    }

    /// A connection to SQLite's file, which must exist.
    pub(crate) fn connect_to_file(&self) -> Connection {
        Connection::open_with_flags(self.file(), OpenFlags::SQLITE_OPEN_READ_WRITE).unwrap()
    }

    /// Opens a copy, made as by `cp -r` or by `pg_dump`.
    pub(crate) fn copy(&self) -> Database {
        match self {
            Self::Sqlite(dir) => {
                let copy = dir.path().join("copy");
                let originals = files(dir.path());
                fs::create_dir(&copy).unwrap();
                for file in originals {
                    fs::copy(&file, copy.join(file.file_name().unwrap())).unwrap();
                }
                Database::open(Location::sqlite(copy.join(FILE_NAME)))
            }
            Self::Postgres(server) => {
                server.copy_to("restored");
                open_postgres(server, "restored")
            }
        }
    }

    /// Whether any byte of the files of the tables has this, also an old version of a row.
    pub(crate) fn files_hold(&self, needle: impl AsRef<[u8]>) -> bool {
        let Self::Postgres(server) = self else { return self.holds(needle) };
        // The server may remove a file meanwhile.
        let has = |file: &PathBuf| contains(&fs::read(file).unwrap_or_default(), needle.as_ref());
        server.table_files().iter().any(has)
    }

    /// Whether any byte of SQLite's files has this, or any row of PostgreSQL, also of its statistics.
    pub(crate) fn holds(&self, needle: impl AsRef<[u8]>) -> bool {
        let needle = needle.as_ref();
        match self {
            Self::Sqlite(dir) => {
                files(dir.path()).iter().any(|file| contains(&fs::read(file).unwrap(), needle))
            }
            Self::Postgres(server) => {
                let mut dump = server.dump();
                dump.extend(server.sql(STATISTICS).bytes());
                contains(&dump, needle) || contains(&dump, hex::encode(needle).as_bytes())
            }
        }
    }
}

fn open_postgres(server: &Postgres, database: &str) -> Database {
    Database::open(Location::parse(&server.url(database), Some(&server.password_file())).unwrap())
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.is_file()).collect()
}

fn contains(bytes: &[u8], needle: &[u8]) -> bool {
    bytes.windows(needle.len()).any(|window| window[0] == needle[0] && window == needle)
}

pub(crate) fn officer() -> Principal {
    Principal { name: "olivia".to_owned(), address: Some([192, 0, 2, 7].into()) }
}

pub(crate) fn case(reference: &str) -> Filter {
    Filter { reference: Some(reference.to_owned()), ..Filter::default() }
}

pub(crate) fn with_decision(band: &str) -> Filter {
    Filter { decision: Some(band.to_owned()), ..Filter::default() }
}

pub(crate) fn records(database: &Database, filter: &Filter) -> Vec<DecisionRecord> {
    database.find(filter, None, LIST_MAX).unwrap()
}

pub(crate) fn found(database: &Database, filter: &Filter) -> Vec<RecordId> {
    records(database, filter).iter().map(|record| record.id).collect()
}

/// The entries of the access log with this action.
pub(crate) fn logged(database: &Database, action: AccessAction) -> Vec<AccessEntry> {
    let entries = database.access_log(None, LIST_MAX).unwrap();
    entries.into_iter().filter(|entry| entry.action == action).collect()
}

/// The code of an error; `None` for a success.
pub(crate) fn code<T>(result: Result<T>) -> Option<ErrorCode> {
    result.err().map(|problem| problem.code)
}
