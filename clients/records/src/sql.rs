//! [`Sql`]: one blocking connection to either database. Placeholders are written `?`.

mod postgres;
mod sqlite;
mod value;

use std::time::Duration;

use hmac::{Hmac, KeyInit as _, Mac as _};
use palisade_api::Problem;
use palisade_sdk::CommitError;
use sha2::Sha256;

use self::postgres::PostgresSession;
pub(crate) use self::sqlite::BUSY_TIMEOUT;
use self::sqlite::SqliteSession;
pub(crate) use self::value::{SqlRow, SqlValue};
use crate::location::{Location, LocationKind};
use crate::postgres::Pooling;
use crate::{Result, damaged};

/// The number of prepared statements of a connection.
pub(crate) const STATEMENTS_CACHED: usize = 256;
/// The most rows in one statement. Lengths are powers of two, so that few statements are prepared.
const CHUNK_ROWS_MAX: usize = 256;

/// The number of the advisory lock that a writer holds in PostgreSQL: "palisade" in ASCII.
pub(crate) const WRITE_LOCK: i64 = 0x7061_6c69_7361_6465;

/// Whether a commit waits for the disk.
#[derive(Clone, Copy)]
pub(crate) enum Durability {
    Synced,
    /// A loss of power may undo the commit.
    Unsynced,
}

pub(crate) struct Sql {
    location: Location,
    /// What an error begins with.
    name: String,
    session: Session,
    /// Whether it has settings that the next caller must not get.
    is_altered: bool,
    hasher: Option<Hmac<Sha256>>,
}

enum Session {
    Sqlite(SqliteSession),
    Postgres(PostgresSession),
}

#[derive(Clone, Copy)]
enum Statement<'a> {
    Execute(&'a str, &'a [SqlValue]),
    Query(&'a str, &'a [SqlValue]),
    /// Several statements without parameters.
    Script(&'a str),
}

#[derive(Default)]
struct StatementResult {
    rows: Vec<SqlRow>,
    changed: u64,
}

impl Sql {
    pub(crate) fn connect(location: &Location) -> Result<Self> {
        Self::connect_with(location, Pooling::Unknown)
    }

    pub(crate) fn connect_with(location: &Location, pooling: Pooling) -> Result<Self> {
        let name = location.to_string();
        let session = match &location.0 {
            LocationKind::Sqlite(path) => {
                SqliteSession::open(path).map(Session::Sqlite).map_err(sqlite::failure)
            }
            LocationKind::Postgres { url, password_file } => {
                PostgresSession::open(url, password_file.as_deref(), pooling).map(Session::Postgres)
            }
        };
        let session = session.map_err(|problem| locate(location, &name, problem))?;
        Ok(Self { location: location.clone(), name, session, is_altered: false, hasher: None })
    }

    /// Makes errors begin with `name` in place of the location.
    pub(crate) fn named(mut self, name: String) -> Self {
        self.name = name;
        self
    }

    /// Lets statements, and the pauses between them, take any time. No other caller gets the connection
    /// afterwards.
    pub(crate) fn lift_time_limits(&mut self) -> Result<()> {
        self.is_altered = true;
        let Session::Postgres(session) = &mut self.session else { return Ok(()) };
        session.lift_time_limits().map_err(|problem| locate(&self.location, &self.name, problem))
    }

    pub(crate) const fn is_sqlite(&self) -> bool {
        matches!(self.session, Session::Sqlite(_))
    }

    /// Marks the connection as idle. Returns whether it can be used again.
    pub(crate) fn mark_idle(&mut self) -> bool {
        match &mut self.session {
            Session::Sqlite(_) => !self.is_altered,
            Session::Postgres(session) => session.mark_idle() && !self.is_altered,
        }
    }

    /// Keeps all other connections out of a SQLite file until this one is dropped. Returns whether they
    /// have left within `wait`, or `None` for PostgreSQL, which has no such lock.
    pub(crate) fn lock_out_others(&mut self, wait: Duration) -> Result<Option<bool>> {
        let Session::Sqlite(session) = &self.session else { return Ok(None) };
        self.is_altered = true;
        let is_alone = session.lock_out_others(wait).map_err(sqlite::failure);
        is_alone.map(Some).map_err(|problem| locate(&self.location, &self.name, problem))
    }

    /// Returns the number of rows that the statement has changed.
    pub(crate) fn execute(&mut self, text: &str, values: &[SqlValue]) -> Result<u64> {
        Ok(self.run(Statement::Execute(text, values))?.changed)
    }

    pub(crate) fn query(&mut self, text: &str, values: &[SqlValue]) -> Result<Vec<SqlRow>> {
        Ok(self.run(Statement::Query(text, values))?.rows)
    }

    pub(crate) fn query_one(&mut self, text: &str, values: &[SqlValue]) -> Result<Option<SqlRow>> {
        Ok(self.query(text, values)?.into_iter().next())
    }

    /// Runs a query that always gives one number.
    pub(crate) fn number(&mut self, text: &str, values: &[SqlValue]) -> Result<u64> {
        self.query_one(text, values)?.ok_or_else(|| damaged("a row is missing"))?.first()
    }

    /// Runs several statements without parameters.
    pub(crate) fn script(&mut self, text: &str) -> Result<()> {
        self.run(Statement::Script(text)).map(drop)
    }

    /// Adds rows to `table (column, ...)`.
    pub(crate) fn insert<const N: usize>(
        &mut self,
        into: &str,
        rows: &[[SqlValue; N]],
    ) -> Result<()> {
        self.execute_rows(&format!("INSERT INTO {into} VALUES (?*)"), rows.as_flattened(), N)
    }

    /// Runs a statement in which `(?*)` stands for any number of rows with `width` values each.
    pub(crate) fn execute_rows(
        &mut self,
        text: &str,
        mut values: &[SqlValue],
        width: usize,
    ) -> Result<()> {
        let row = format!("({})", vec!["?"; width].join(","));
        while let Some(exponent) = (values.len() / width).checked_ilog2() {
            let count = CHUNK_ROWS_MAX.min(1 << exponent);
            let (chunk, rest) = values.split_at(count * width);
            let text = text.replace("(?*)", &vec![row.as_str(); count].join(","));
            self.execute(&text, chunk)?;
            values = rest;
        }
        Ok(())
    }

    /// Runs a statement whose only placeholder is `IN (?*)`. A long list is split over several
    /// statements, so the result has no order.
    pub(crate) fn query_in<T: Into<SqlValue>>(
        &mut self,
        text: &str,
        list: impl IntoIterator<Item = T>,
    ) -> Result<Vec<SqlRow>> {
        self.query_in_values(text, &list.into_iter().map(T::into).collect::<Vec<_>>())
    }

    fn query_in_values(&mut self, text: &str, list: &[SqlValue]) -> Result<Vec<SqlRow>> {
        let mut rows = Vec::new();
        for chunk in list.chunks(CHUNK_ROWS_MAX) {
            let mut padded = chunk.to_vec();
            // A repeated value does not change the result of `IN`, and keeps the number of prepared
            // statements small.
            padded.resize(chunk.len().next_power_of_two(), chunk[0].clone());
            let text = text.replace("?*", &vec!["?"; padded.len()].join(","));
            rows.append(&mut self.query(&text, &padded)?);
        }
        Ok(rows)
    }

    /// The id after the largest one of a table. It stays free until the transaction ends.
    pub(crate) fn next_id(&mut self, table: &str) -> Result<u64> {
        self.number(&format!("SELECT COALESCE(MAX(id), 0) + 1 FROM {table}"), &[])
    }

    /// Runs `work` in a transaction, as the only writer. PostgreSQL could have several, but then each
    /// rule about claims, spending and erasure would need an argument of its own for each database.
    pub(crate) fn transaction<T>(
        &mut self,
        durability: Durability,
        work: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        Ok(self.try_transaction(durability, work)?)
    }

    /// As [`Self::transaction`]. Only an error of the `COMMIT` itself leaves its effect in doubt.
    pub(crate) fn try_transaction<T>(
        &mut self,
        durability: Durability,
        work: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T, CommitError> {
        let begin = match (self.is_sqlite(), durability) {
            (true, Durability::Synced) => "PRAGMA synchronous = FULL; BEGIN IMMEDIATE".into(),
            (true, Durability::Unsynced) => "PRAGMA synchronous = NORMAL; BEGIN IMMEDIATE".into(),
            (false, Durability::Synced) => {
                format!("BEGIN; SELECT pg_advisory_xact_lock({WRITE_LOCK})")
            }
            (false, Durability::Unsynced) => format!(
                "BEGIN; SET LOCAL synchronous_commit = off; SELECT pg_advisory_xact_lock({WRITE_LOCK})"
            ),
        };
        let result = match self.script(&begin).and_then(|()| work(self)) {
            Ok(value) => self.script("COMMIT").map(|()| value).map_err(CommitError::InDoubt),
            Err(problem) => Err(CommitError::NotApplied(problem)),
        };
        // SQLite refuses this if the error has ended the transaction already. If PostgreSQL fails, its
        // session ends, and the transaction with it.
        if result.is_err() {
            drop(self.script("ROLLBACK"));
        }
        result
    }

    pub(crate) fn set_hash_key(&mut self, key: &[u8]) {
        self.hasher = Hmac::new_from_slice(key).ok();
    }

    /// What an index has in place of a private value. With the key, nobody can choose values that collide.
    pub(crate) fn keyed_hash(&self, bytes: &[u8]) -> Result<i64> {
        let hasher =
            self.hasher.clone().ok_or_else(|| damaged("the key of the indexes is missing"))?;
        let hash = hasher.chain_update(bytes).finalize().into_bytes();
        Ok(i64::from_be_bytes(std::array::from_fn(|at| hash[at])))
    }

    fn run(&mut self, statement: Statement<'_>) -> Result<StatementResult> {
        let result = match &mut self.session {
            Session::Sqlite(session) => session.run(statement).map_err(sqlite::failure),
            Session::Postgres(session) => session.run(statement),
        };
        result.map_err(|problem| locate(&self.location, &self.name, problem))
    }
}

fn locate(location: &Location, name: &str, problem: Problem) -> Problem {
    let problem = match location.path() {
        Some(path) => crate::sqlite::explain(path, problem),
        None => problem,
    };
    Problem { detail: format!("{name}: {}", problem.detail), ..problem }
}
