//! Replaces the tables of schema 1, and moves the rows for which statements suffice.

use palisade_api::Problem;

use crate::sql::Sql;
use crate::{Result, schema, store_flag};

/// All tables of schema 1 but `settings`. During a migration, their names begin with `old_`.
const OLD_TABLES: [&str; 11] = [
    "private",
    "accounts",
    "transactions",
    "charges",
    "models",
    "jobs",
    "records",
    "calls",
    "claims",
    "tokens",
    "access_log",
];
/// The new tables want these names, and the migration reads only by primary keys.
const OLD_INDEXES: [&str; 14] = [
    "transactions_by_nonce",
    "jobs_open",
    "jobs_by_order",
    "jobs_by_due",
    "records_by_time",
    "records_by_model",
    "records_by_call",
    "records_by_reference",
    "records_by_decision",
    "calls_by_key",
    "calls_by_due",
    "claims_by_job",
    "claims_by_call",
    "access_log_by_action",
];
/// Frees the names that PostgreSQL has derived from those of the old tables.
const RENAME_DERIVED: &str = "
    DO $$
    DECLARE statement text;
    BEGIN
        FOR statement IN
            SELECT format('ALTER INDEX %s RENAME TO %I', indexrelid::regclass, 'old_' || relname)
            FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid
            WHERE indrelid = ANY ('{TABLES}'::regclass[])
        LOOP
            EXECUTE statement;
        END LOOP;
    END $$;
    ALTER SEQUENCE access_log_id_seq RENAME TO old_access_log_id_seq";
/// These have no more than a day's rows.
const MOVE_SMALL_TABLES: &str = "
    INSERT INTO accounts (id, chain, address, revision, next_nonce, skipped_nonces, spending_day, spent)
        SELECT id, chain, address, revision, next_nonce, skipped_nonces, spending_day, spent
        FROM old_accounts;
    INSERT INTO transactions (id, account, nonce, is_rejected, secret, bytes)
        SELECT id, account, nonce, is_rejected, secret, bytes FROM old_transactions;
    INSERT INTO charges (account, nonce, tx, amount) SELECT account, nonce, tx, amount FROM old_charges;
    INSERT INTO models (id, root, name, listing) SELECT id, root, name, listing FROM old_models;
    INSERT INTO claims (job, call, position, count, first_index)
        SELECT DISTINCT job, call, position, count, first_index FROM old_claims;
    INSERT INTO tokens (name, role, hash, created_ms, revoked_ms)
        SELECT name, role, hash, created_ms, revoked_ms FROM old_tokens";
/// Schema 1 also calls a job unstored after an erasure has removed its input, which the access log tells.
const ANY_UNSTORED_JOB: &str = "
    SELECT id FROM old_jobs WHERE is_stored = 0 AND NOT EXISTS (
        SELECT 1 FROM old_access_log WHERE action = 'erase' AND subject LIKE '%' || {HEX} || '%')
    LIMIT 1";
const BATCH_ROWS: usize = 5_000;

/// A table that is moved in batches.
pub(super) struct LargeTable {
    pub(super) name: &'static str,
    /// Each moves the rows whose ids are above its first value, and up to its second.
    statements: &'static [&'static str],
}

pub(super) const JOBS: LargeTable = LargeTable {
    name: "jobs",
    statements: &["
        INSERT INTO jobs (id, job, first_job, account, nonce, tx_id, fee, model_root, opened_ms,
            is_rejected, is_stored, input, first_input, cost, first_record, record_count, expires_ms,
            due_ms, tx, positions, job_part, missing_count)
        SELECT id, job, first_job, account, nonce, tx_id, fee, model_root, opened_ms,
            is_rejected, is_stored, input, first_input, cost, first_record, record_count, expires_ms,
            due_ms, tx, positions, job_part, 0
        FROM old_jobs WHERE id > ? AND id <= ?"],
};

/// It needs the new `jobs`. Schema 1 forgets each call a day after it was made.
pub(super) const CALLS: LargeTable = LargeTable {
    name: "calls",
    statements: &["
        INSERT INTO calls (id, key_hash, is_idempotent, created_ms, ended_ms, has_failed, due_ms,
            forget_ms, account)
        SELECT id, key_hash, is_idempotent, created_ms, ended_ms, has_failed, due_ms,
            created_ms + 86400000,
            COALESCE((SELECT jobs.account FROM claims JOIN jobs ON jobs.id = claims.job
                      WHERE claims.call = old_calls.id LIMIT 1), 0)
        FROM old_calls WHERE id > ? AND id <= ?"],
};

/// All rows that the migration of the records has not written. They keep their ids and their bytes.
pub(super) const PRIVATE: LargeTable = LargeTable {
    name: "private",
    statements: &["
        INSERT INTO private (id, reference, decision, value)
        SELECT id, reference, decision, value FROM old_private
        WHERE id > ? AND id <= ?
            AND (SELECT id FROM private WHERE private.id = old_private.id) IS NULL"],
};

/// Each address gets a row of `private` beyond the old ones.
pub(super) const ACCESS_LOG: LargeTable = LargeTable {
    name: "access_log",
    statements: &[
        "INSERT INTO private (id, value)
         SELECT id + (SELECT COALESCE(MAX(id), 0) FROM old_private), CAST(address AS BLOB)
         FROM old_access_log WHERE id > ? AND id <= ? AND address <> ''",
        "INSERT INTO access_log (id, time_ms, actor, action, count, subject, address, address_ms) {OWN_IDS}
         SELECT id, time_ms, actor, action, count, subject,
             CASE WHEN address <> '' THEN id + (SELECT COALESCE(MAX(id), 0) FROM old_private) END,
             CASE WHEN address <> '' THEN time_ms END
         FROM old_access_log WHERE id > ? AND id <= ?",
    ],
};

impl LargeTable {
    /// Returns the last id that it has moved, or `None` at the end.
    pub(super) fn move_batch(&self, sql: &mut Sql, after: i64) -> Result<Option<i64>> {
        let name = self.name;
        let end = format!(
            "SELECT MAX(id) AS last_id
             FROM (SELECT id FROM old_{name} WHERE id > ? ORDER BY id LIMIT {BATCH_ROWS}) AS batch"
        );
        let last =
            sql.query_one(&end, &[after.into()])?.map(|row| row.get::<Option<i64>>("last_id"));
        let Some(last) = last.transpose()?.flatten() else { return Ok(None) };
        for statement in self.statements {
            let text =
                schema::in_dialect(sql, statement).replace("{OWN_IDS}", schema::own_ids(sql));
            sql.execute(&text, &[after.into(), last.into()])?;
        }
        Ok(Some(last))
    }
}

/// Renames the old tables, creates the new ones, and fills those that are small.
pub(super) fn replace(sql: &mut Sql) -> Result<()> {
    if sql.is_sqlite() {
        // Somebody's views then show the new tables, and do not follow the old ones.
        sql.script("PRAGMA legacy_alter_table = ON")?;
    } else {
        // The new tables belong beside the old ones, whoever runs this.
        sql.script(
            "SELECT set_config('search_path', relnamespace::regnamespace::text, true)
             FROM pg_class WHERE oid = 'settings'::regclass",
        )?;
        require_droppable(sql)?;
    }
    sql.script(&OLD_INDEXES.map(|index| format!("DROP INDEX IF EXISTS {index};")).concat())?;
    if !sql.is_sqlite() {
        sql.script(&RENAME_DERIVED.replace("TABLES", &OLD_TABLES.join(",")))?;
    }
    sql.script(
        &OLD_TABLES.map(|name| format!("ALTER TABLE {name} RENAME TO old_{name};")).concat(),
    )?;
    schema::create_tables(sql)?;
    if !sql.is_sqlite() {
        copy_privileges(sql)?;
    }
    sql.script(MOVE_SMALL_TABLES)?;
    let hex = if sql.is_sqlite() { "lower(hex(job))" } else { "encode(job, 'hex')" };
    if sql.query_one(&ANY_UNSTORED_JOB.replace("{HEX}", hex), &[])?.is_some() {
        schema::set_setting(sql, store_flag::SETTING, store_flag::HONOUR)?;
    }
    Ok(())
}

pub(super) fn drop_old(sql: &mut Sql) -> Result<()> {
    schema::advance_sequences(sql)?;
    let drops = OLD_TABLES.map(|name| format!("DROP TABLE old_{name};")).concat();
    if !sql.is_sqlite() {
        return sql.script(&drops);
    }
    // Overwriting the tables would fill the log with as many bytes, and the next stage rewrites the file.
    sql.script(&format!("PRAGMA secure_delete = OFF; {drops} PRAGMA secure_delete = ON"))
}

/// Somebody's view or foreign key would otherwise stop the migration only at its end.
fn require_droppable(sql: &mut Sql) -> Result<()> {
    let names = OLD_TABLES.join(", ");
    let trial = format!("SAVEPOINT trial; DROP TABLE {names}; ROLLBACK TO trial; RELEASE trial");
    sql.script(&trial).map_err(|problem| {
        Problem { detail: format!("{}; nothing was changed", problem.detail), ..problem }.hint(
            "A migration replaces the tables. Drop your own views of them, and run palisade database \
             migrate as their owner.",
        )
    })
}

/// A table that schema 1 lacks gets those of `jobs`, which all that use it need too.
fn copy_privileges(sql: &mut Sql) -> Result<()> {
    const SEQUENCE: &str = "access_log_id_seq";
    for new in schema::tables().into_iter().filter(|name| *name != "settings").chain([SEQUENCE]) {
        let old = if OLD_TABLES.contains(&new) || new == SEQUENCE { new } else { "jobs" };
        let script = include_str!("privileges.sql").replace("{new}", new);
        sql.script(&script.replace("{old}", &format!("old_{old}")))?;
    }
    Ok(())
}
