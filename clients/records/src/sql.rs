//! [`Sql`]: one blocking connection to either database. Placeholders are written `?`.

mod driver;
mod value;

use std::time::Duration;

use hmac::{Hmac, KeyInit as _, Mac as _};
use palisade_api::{ErrorCode, Problem};
use palisade_sdk::CommitError;
use sha2::Sha256;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::timeout;

pub(crate) use self::driver::failure;
use self::driver::{Driver, StatementKind, StatementResult};
pub(crate) use self::value::{SqlRow, SqlValue};
use crate::location::{Location, LocationKind};
use crate::postgres::{self, Pooling};
use crate::{Result, damaged, sqlite, unavailable};

/// The number of prepared statements of a connection.
pub(crate) const STATEMENTS_CACHED: usize = 256;
/// The most rows in one statement. Lengths are powers of two, so that few statements are prepared.
const CHUNK_ROWS_MAX: usize = 256;
/// How long PostgreSQL may take for a statement, which includes waiting for another replica's lock.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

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
    /// `None` after an error that leaves the state of the session unknown.
    driver: Option<Driver>,
    /// It has no thread: the caller drives it. `None` only while this is dropped.
    runtime: Option<Runtime>,
    /// Whether the next statement is the first since the connection was idle.
    was_idle: bool,
    /// How long PostgreSQL may take for a statement; `None` after [`Self::lift_time_limits`].
    time_limit: Option<Duration>,
    hasher: Option<Hmac<Sha256>>,
}

impl Sql {
    pub(crate) fn connect(location: &Location) -> Result<Self> {
        Self::connect_with(location, Pooling::Unknown)
    }

    pub(crate) fn connect_with(location: &Location, pooling: Pooling) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build().map_err(unavailable)?;
        let mut sql = Self {
            location: location.clone(),
            name: location.to_string(),
            driver: None,
            runtime: Some(runtime),
            was_idle: false,
            time_limit: Some(STATEMENT_TIMEOUT),
            hasher: None,
        };
        sql.start_session(pooling)?;
        Ok(sql)
    }

    /// Makes errors begin with `name` in place of the location.
    pub(crate) fn named(mut self, name: String) -> Self {
        self.name = name;
        self
    }

    /// Lets statements, and the pauses between them, take any time. No other caller gets the connection
    /// afterwards.
    pub(crate) fn lift_time_limits(&mut self) -> Result<()> {
        if !self.is_sqlite() {
            self.script(postgres::NO_TIME_LIMITS)?;
        }
        self.time_limit = None;
        Ok(())
    }

    fn start_session(&mut self, pooling: Pooling) -> Result<()> {
        let Some(runtime) = &self.runtime else { return Err(closed()) };
        let driver = match &self.location.0 {
            LocationKind::Sqlite(path) => {
                runtime.block_on(sqlite::connect(path)).map(Driver::Sqlite)
            }
            LocationKind::Postgres { url, password_file } => runtime
                .block_on(postgres::connect(url, password_file.as_deref(), pooling))
                .map(Driver::Postgres),
        };
        self.driver = Some(driver.map_err(|problem| self.locate(problem))?);
        Ok(())
    }

    pub(crate) fn is_sqlite(&self) -> bool {
        self.location.path().is_some()
    }

    /// Marks the connection as idle. Returns whether it can be used again.
    pub(crate) fn mark_idle(&mut self) -> bool {
        self.was_idle = true;
        self.driver.is_some() && self.time_limit.is_some()
    }

    /// Ends the session, and with it its transaction and its locks.
    pub(crate) fn abandon(&mut self) {
        self.driver = None;
    }

    /// Returns the number of rows that the statement has changed.
    pub(crate) fn execute(&mut self, text: &str, values: &[SqlValue]) -> Result<u64> {
        Ok(self.run(StatementKind::Execute, text, values.to_vec())?.changed)
    }

    pub(crate) fn query(&mut self, text: &str, values: &[SqlValue]) -> Result<Vec<SqlRow>> {
        Ok(self.run(StatementKind::Query, text, values.to_vec())?.rows)
    }

    pub(crate) fn query_one(&mut self, text: &str, values: &[SqlValue]) -> Result<Option<SqlRow>> {
        Ok(self.query(text, values)?.into_iter().next())
    }

    /// Runs a query that always gives one number.
    pub(crate) fn number(&mut self, text: &str, values: &[SqlValue]) -> Result<u64> {
        self.query_one(text, values)?.ok_or_else(|| damaged("a row is missing"))?.get(0)
    }

    /// Runs several statements without parameters.
    pub(crate) fn script(&mut self, text: &str) -> Result<()> {
        self.run(StatementKind::Script, text, Vec::new()).map(drop)
    }

    /// Adds rows to `table (column, ...)`.
    pub(crate) fn insert<const N: usize>(
        &mut self,
        into: &str,
        rows: Vec<[SqlValue; N]>,
    ) -> Result<()> {
        self.execute_rows(&format!("INSERT INTO {into} VALUES (?*)"), rows.into_flattened(), N)
    }

    /// Runs a statement in which `(?*)` stands for any number of rows with `width` values each.
    pub(crate) fn execute_rows(
        &mut self,
        text: &str,
        values: Vec<SqlValue>,
        width: usize,
    ) -> Result<()> {
        let row = format!("({})", vec!["?"; width].join(","));
        let mut rest = values.into_iter();
        while let Some(exponent) = (rest.len() / width).checked_ilog2() {
            let count = CHUNK_ROWS_MAX.min(1 << exponent);
            let chunk = rest.by_ref().take(count * width).collect();
            let text = text.replace("(?*)", &vec![row.as_str(); count].join(","));
            self.run(StatementKind::Execute, &text, chunk)?;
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
        // SQLite refuses this if the error has ended the transaction already.
        if result.is_err() && self.script("ROLLBACK").is_err() && !self.is_sqlite() {
            self.abandon();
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

    fn run(
        &mut self,
        operation: StatementKind,
        text: &str,
        values: Vec<SqlValue>,
    ) -> Result<StatementResult> {
        let was_idle = std::mem::take(&mut self.was_idle);
        let is_sqlite = self.is_sqlite();
        let (Some(runtime), Some(driver)) = (&self.runtime, &mut self.driver) else {
            return Err(closed());
        };
        let values_to_repeat = if was_idle && !is_sqlite { values.clone() } else { Vec::new() };
        let statement = Box::pin(driver.run(operation, text, values));
        let result = match self.time_limit.filter(|_| !is_sqlite) {
            Some(limit) => runtime.block_on(async { timeout(limit, statement).await }),
            None => Ok(runtime.block_on(statement)),
        };
        let problem = match result {
            Ok(Ok(outcome)) => return Ok(outcome),
            Ok(Err(error)) if is_sqlite => return Err(self.locate(failure(&error))),
            // The server ends idle sessions, and may have restarted. The first statement of a caller
            // reads, locks or begins a transaction, so it can be repeated.
            Ok(Err(_)) if was_idle => {
                self.abandon();
                self.start_session(Pooling::Checked)?;
                return self.run(operation, text, values_to_repeat);
            }
            Ok(Err(error)) => failure(&error),
            Err(_) => postgres::no_answer(STATEMENT_TIMEOUT),
        };
        self.abandon();
        Err(self.locate(problem))
    }

    fn locate(&self, problem: Problem) -> Problem {
        let problem = match self.location.path() {
            Some(path) => sqlite::explain(path, problem),
            None => problem,
        };
        Problem { detail: format!("{}: {}", self.name, problem.detail), ..problem }
    }
}

fn closed() -> Problem {
    Problem::new(ErrorCode::RecordsUnavailable, "the connection to the database was lost")
}

impl Drop for Sql {
    fn drop(&mut self) {
        let Some(runtime) = self.runtime.take() else { return };
        // SQLite's last connection moves the log into the database when it is closed, so that a copy of
        // that one file is complete. A thread of a runtime must not wait for that.
        if let Some(driver) = self.driver.take()
            && Handle::try_current().is_err()
        {
            drop(
                runtime.block_on(async { timeout(CLOSE_TIMEOUT, Box::pin(driver.close())).await }),
            );
        }
        runtime.shutdown_background();
    }
}
