//! Keeps PostgreSQL's planner from copying what an erasure must remove.
//!
//! `ANALYZE` copies sampled values into `pg_statistic`, with their frequencies, and no erasure reaches
//! them there. Hashes and counts tell too: a hash confirms a guess at a reference, and a frequency that
//! the remaining rows do not explain gives away the erased decisions. So a column has statistics only
//! if it is listed here.

use crate::sql::Sql;
use crate::{Result, schema};

/// The columns, in any table, that no erasure changes or that only number rows and tell times.
const ANALYZED_COLUMNS: [&str; 17] = [
    "id",
    "job",
    "first_job",
    "account",
    "nonce",
    "cost",
    "first_record",
    "model",
    "model_root",
    "call",
    "position",
    "action",
    "time_ms",
    "opened_ms",
    "created_ms",
    "expires_ms",
    "due_ms",
];

/// Stops the statistics of all other columns, and deletes those that exist. The owner of the tables may
/// do this. Old versions of the deleted rows stay until [`Database::vacuum`](crate::Database::vacuum).
pub(crate) fn restrict(sql: &mut Sql) -> Result<()> {
    if sql.is_sqlite() {
        return Ok(());
    }
    let text = format!(
        "SELECT quote_ident(attname) AS name, format_type(atttypid, atttypmod) AS type,
             COALESCE(attstattarget, -1)::int AS target,
             (SELECT COUNT(*) FROM pg_stats WHERE schemaname = nspname AND tablename = relname
                  AND pg_stats.attname = pg_attribute.attname) AS samples
         FROM pg_attribute JOIN pg_class ON pg_class.oid = attrelid
             JOIN pg_namespace ON pg_namespace.oid = relnamespace
         WHERE attrelid = to_regclass(?) AND attnum > 0 AND NOT attisdropped AND attname NOT IN ('{}')",
        ANALYZED_COLUMNS.join("', '")
    );
    for table in schema::tables() {
        let mut changes = Vec::new();
        for row in sql.query(&text, &[table.into()])? {
            let column: String = row.get("name")?;
            if row.get::<i64>("target")? != 0 {
                changes.push(format!("ALTER {column} SET STATISTICS 0"));
            }
            // Only a superuser may delete from `pg_statistic`. But a column loses its statistics when
            // its type is set, and the same type rewrites no row.
            if row.get::<u64>("samples")? > 0 {
                changes.push(format!("ALTER {column} TYPE {}", row.get::<String>("type")?));
            }
        }
        if !changes.is_empty() {
            sql.script(&format!("ALTER TABLE {table} {}", changes.join(", ")))?;
        }
    }
    Ok(())
}
