//! [`Driver`]: runs a statement through `sqlx`, in either database.

use palisade_api::{ErrorCode, Problem};
use sqlx::postgres::{PgConnection, PgRow};
use sqlx::sqlite::{SqliteConnection, SqliteRow};
use sqlx::{AssertSqlSafe, Connection as _, Row as _, TypeInfo as _, ValueRef as _};

use super::{SqlRow, SqlValue};

pub(super) enum Driver {
    Sqlite(SqliteConnection),
    Postgres(PgConnection),
}

/// What to do with the text of a statement.
#[derive(Clone, Copy)]
pub(super) enum StatementKind {
    Execute,
    Query,
    /// Runs several statements without parameters.
    Script,
}

#[derive(Default)]
pub(super) struct StatementResult {
    pub(super) rows: Vec<SqlRow>,
    pub(super) changed: u64,
}

/// The body of [`Driver::run`], which has other types for each database.
macro_rules! run {
    ($connection:expr, $operation:expr, $text:expr, $values:expr, $read_row:expr) => {{
        let mut outcome = StatementResult::default();
        let text = AssertSqlSafe($text);
        if let StatementKind::Script = $operation {
            sqlx::raw_sql(text).execute($connection).await?;
            return Ok(outcome);
        }
        let mut query = sqlx::query(text);
        for value in $values {
            query = match value {
                SqlValue::Integer(number) => query.bind(number),
                SqlValue::Text(text) => query.bind(text),
                SqlValue::Bytes(bytes) => query.bind(bytes),
            };
        }
        if let StatementKind::Query = $operation {
            let rows = query.fetch_all($connection).await?;
            outcome.rows = rows.iter().map($read_row).collect::<sqlx::Result<_>>()?;
        } else {
            outcome.changed = query.execute($connection).await?.rows_affected();
        }
        Ok(outcome)
    }};
}

impl Driver {
    /// Takes the values, because `sqlx` would copy borrowed ones.
    pub(super) async fn run(
        &mut self,
        operation: StatementKind,
        text: &str,
        values: Vec<SqlValue>,
    ) -> sqlx::Result<StatementResult> {
        match self {
            Self::Sqlite(connection) => run!(connection, operation, text, values, sqlite_row),
            Self::Postgres(connection) => {
                run!(connection, operation, number_placeholders(text), values, postgres_row)
            }
        }
    }

    pub(super) async fn close(self) -> sqlx::Result<()> {
        match self {
            Self::Sqlite(connection) => connection.close().await,
            Self::Postgres(connection) => connection.close().await,
        }
    }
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

fn sqlite_row(row: &SqliteRow) -> sqlx::Result<SqlRow> {
    let read = |column| {
        Ok(match row.try_get_raw(column)?.type_info().name() {
            "TEXT" => SqlValue::Text(row.try_get(column)?),
            "BLOB" => SqlValue::Bytes(row.try_get(column)?),
            _ => SqlValue::Integer(row.try_get(column)?),
        })
    };
    (0..row.len()).map(read).collect::<sqlx::Result<_>>().map(SqlRow)
}

fn postgres_row(row: &PgRow) -> sqlx::Result<SqlRow> {
    let read = |column| {
        Ok(match row.try_get_raw(column)?.type_info().name() {
            "TEXT" => SqlValue::Text(row.try_get_unchecked(column)?),
            "BYTEA" => SqlValue::Bytes(row.try_get_unchecked(column)?),
            // This reads an integer of any width.
            _ => SqlValue::Integer(row.try_get_unchecked(column)?),
        })
    };
    (0..row.len()).map(read).collect::<sqlx::Result<_>>().map(SqlRow)
}

/// Says whether an error means damage, a full disk, or that the database may work again later.
pub(crate) fn failure(error: &sqlx::Error) -> Problem {
    if let Some(problem) = crate::postgres::explain(error) {
        return problem;
    }
    let (code, text) = match error {
        sqlx::Error::Database(error) => {
            let code = error.code().unwrap_or_default();
            let is_sqlite = error.try_downcast_ref::<sqlx::sqlite::SqliteError>().is_some();
            let cause = if is_sqlite { sqlite_cause(&code) } else { postgres_cause(&code) };
            (cause, error.message().to_owned())
        }
        sqlx::Error::ColumnDecode { .. } => (ErrorCode::RecordsDamaged, error.to_string()),
        _ => (ErrorCode::RecordsUnavailable, error.to_string()),
    };
    Problem::new(code, text)
}

/// See <https://www.sqlite.org/rescode.html>.
fn sqlite_cause(code: &str) -> ErrorCode {
    /// Among others, a table or column is missing.
    const ERROR: u32 = 1;
    const CORRUPT: u32 = 11;
    const FULL: u32 = 13;
    const NOT_A_DATABASE: u32 = 26;
    /// The index of the log cannot grow.
    const SHARED_MEMORY_SIZE: u32 = 4874;
    let extended: u32 = code.parse().unwrap_or_default();
    match (extended & 0xff, extended) {
        (FULL, _) | (_, SHARED_MEMORY_SIZE) => ErrorCode::RecordsFull,
        (ERROR | CORRUPT | NOT_A_DATABASE, _) => ErrorCode::RecordsDamaged,
        _ => ErrorCode::RecordsUnavailable,
    }
}

/// See <https://www.postgresql.org/docs/current/errcodes-appendix.html>.
fn postgres_cause(code: &str) -> ErrorCode {
    const DISK_FULL: &str = "53100";
    const DATA_CORRUPTED: &str = "XX001";
    const INDEX_CORRUPTED: &str = "XX002";
    const UNDEFINED_TABLE: &str = "42P01";
    match code {
        DISK_FULL => ErrorCode::RecordsFull,
        DATA_CORRUPTED | INDEX_CORRUPTED | UNDEFINED_TABLE => ErrorCode::RecordsDamaged,
        _ => ErrorCode::RecordsUnavailable,
    }
}
