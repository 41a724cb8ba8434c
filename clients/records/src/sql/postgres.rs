//! [`PostgresSession`]: runs statements in PostgreSQL, and blocks the caller until they have ended.

use std::io;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use sqlx::postgres::{PgArguments, PgConnection, PgRow};
use sqlx::query::Query;
use sqlx::{
    AssertSqlSafe, Column as _, Connection as _, Postgres, Row as _, TypeInfo as _, ValueRef as _,
};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::timeout;
use url::Url;

use super::{SqlRow, SqlValue, Statement, StatementResult};
use crate::postgres::{self, Pooling, failure};
use crate::{Result, unavailable};

/// How long a statement may take, which includes waiting for another replica's lock.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The sockets and timers of all sessions. It has no thread: whichever callers are waiting drive it.
static RUNTIME: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_current_thread().enable_all().build());

pub(super) struct PostgresSession {
    runtime: &'static Runtime,
    /// `None` after an error, which leaves the state of the session unknown.
    connection: Option<PgConnection>,
    url: Url,
    password_file: Option<Box<Path>>,
    /// Whether the next statement is the first since the connection was idle.
    was_idle: bool,
    /// `None` after [`Self::lift_time_limits`].
    time_limit: Option<Duration>,
}

impl PostgresSession {
    pub(super) fn open(url: &Url, password_file: Option<&Path>, pooling: Pooling) -> Result<Self> {
        let mut session = Self {
            runtime: RUNTIME.as_ref().map_err(unavailable)?,
            connection: None,
            url: url.clone(),
            password_file: password_file.map(Box::from),
            was_idle: false,
            time_limit: Some(STATEMENT_TIMEOUT),
        };
        session.connect(pooling)?;
        Ok(session)
    }

    fn connect(&mut self, pooling: Pooling) -> Result<()> {
        let opening = postgres::connect(&self.url, self.password_file.as_deref(), pooling);
        self.connection = Some(self.runtime.block_on(opening)?);
        Ok(())
    }

    pub(super) fn lift_time_limits(&mut self) -> Result<()> {
        self.run(Statement::Script(postgres::NO_TIME_LIMITS))?;
        self.time_limit = None;
        Ok(())
    }

    /// Returns whether the session can be used again.
    pub(super) fn mark_idle(&mut self) -> bool {
        self.was_idle = true;
        self.connection.is_some()
    }

    /// An error ends the session, and with it its transaction and its locks.
    pub(super) fn run(&mut self, statement: Statement<'_>) -> Result<StatementResult> {
        let was_idle = std::mem::take(&mut self.was_idle);
        let Some(connection) = &mut self.connection else {
            return Err(unavailable("the connection to the database was lost"));
        };
        let running = Box::pin(run(connection, statement));
        let result = match self.time_limit {
            Some(limit) => self.runtime.block_on(async { timeout(limit, running).await }),
            None => Ok(self.runtime.block_on(running)),
        };
        if !matches!(result, Ok(Ok(_))) {
            self.connection = None;
        }
        match result {
            Ok(Ok(outcome)) => Ok(outcome),
            // The server ends idle sessions, and may have restarted. The first statement of a caller
            // reads, locks or begins a transaction, so it can be repeated.
            Ok(Err(_)) if was_idle => {
                self.connect(Pooling::Checked)?;
                self.run(statement)
            }
            Ok(Err(error)) => Err(failure(&error)),
            Err(_) => Err(postgres::no_answer(STATEMENT_TIMEOUT)),
        }
    }
}

impl Drop for PostgresSession {
    /// Without a farewell, the server logs a lost client. A thread of a runtime must not wait for it.
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take()
            && Handle::try_current().is_err()
        {
            let closing = Box::pin(connection.close());
            drop(self.runtime.block_on(async { timeout(CLOSE_TIMEOUT, closing).await }));
        }
    }
}

async fn run(
    connection: &mut PgConnection,
    statement: Statement<'_>,
) -> sqlx::Result<StatementResult> {
    let mut result = StatementResult::default();
    match statement {
        Statement::Script(text) => {
            sqlx::raw_sql(AssertSqlSafe(text)).execute(connection).await?;
        }
        Statement::Execute(text, values) => {
            result.changed = bind(text, values).execute(connection).await?.rows_affected();
        }
        Statement::Query(text, values) => {
            result.rows = read_rows(&bind(text, values).fetch_all(connection).await?)?;
        }
    }
    Ok(result)
}

fn bind<'a>(text: &str, values: &'a [SqlValue]) -> Query<'a, Postgres, PgArguments> {
    let query = sqlx::query(AssertSqlSafe(number_placeholders(text)));
    values.iter().fold(query, |query, value| match value {
        SqlValue::Integer(number) => query.bind(number),
        SqlValue::Text(text) => query.bind(text),
        SqlValue::Bytes(bytes) => query.bind(bytes),
    })
}

/// Replaces each `?` by `$1`, `$2` and so on. SQLite takes those too, but in quadratic time.
fn number_placeholders(text: &str) -> String {
    let mut numbered = String::with_capacity(2 * text.len());
    for (number, piece) in text.split('?').enumerate() {
        if number > 0 {
            numbered.push('$');
            numbered.push_str(&number.to_string());
        }
        numbered.push_str(piece);
    }
    numbered
}

fn read_rows(rows: &[PgRow]) -> sqlx::Result<Vec<SqlRow>> {
    let columns = rows.first().map_or(&[][..], PgRow::columns);
    let names: Arc<[Box<str>]> = columns.iter().map(|column| column.name().into()).collect();
    let read = |row| {
        let values = (0..names.len()).map(|column| read_value(row, column));
        Ok(SqlRow::new(Arc::clone(&names), values.collect::<sqlx::Result<_>>()?))
    };
    rows.iter().map(read).collect()
}

fn read_value(row: &PgRow, column: usize) -> sqlx::Result<SqlValue> {
    Ok(match row.try_get_raw(column)?.type_info().name() {
        "TEXT" => SqlValue::Text(row.try_get_unchecked(column)?),
        "BYTEA" => SqlValue::Bytes(row.try_get_unchecked(column)?),
        // This reads an integer of any width.
        _ => SqlValue::Integer(row.try_get_unchecked(column)?),
    })
}
