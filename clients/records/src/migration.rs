//! The migration from schema 1 to 2.
//!
//! Its first transaction renames the old tables, creates the new ones and raises the version, so that
//! neither release uses the database from then on. Each further one moves some rows, and notes in a setting
//! how far it has come. So any process can continue, and in PostgreSQL several can work at once.

mod records;
mod tables;

use palisade_api::ErrorCode;
use serde::{Deserialize, Serialize};

use self::tables::{ACCESS_LOG, CALLS, JOBS, PRIVATE};
use crate::other_users::{self, connect_for_maintenance};
use crate::schema::{self, MIGRATION_SETTING, VERSION, VERSION_SETTING};
use crate::sql::{Durability, Sql};
use crate::{Database, Result, damaged, sqlite, statistics, vacuum};

const OLD_VERSION: u32 = 1;
/// Each batch writes all over the index of references. The size is in KiB.
const SQLITE_TUNING: &str = "PRAGMA cache_size = -65536";
/// The other joins would read a whole table for each batch.
const POSTGRES_TUNING: &str = "SET enable_hashjoin = off; SET enable_mergejoin = off";
/// The most damaged records that a migration names.
const DAMAGED_NAMES_MAX: usize = 20;

/// The result of [`Database::migrate`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Migration {
    /// The version of the schema before it.
    pub from: u32,
    pub to: u32,
    pub damaged: DamagedRecords,
}

/// The records whose proof was unreadable before a migration. They keep their bytes, and can be found and
/// erased.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedRecords {
    pub count: u64,
    /// The ids of the first ones, or `row N` where even that is lost.
    pub first: Vec<String>,
}

/// How far a migration or a copy has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress<'a> {
    /// A phrase such as "migrating records".
    pub activity: &'a str,
    pub done: u64,
    /// 0 if the work cannot be measured.
    pub total: u64,
}

/// The value of [`MIGRATION_SETTING`].
#[derive(Serialize, Deserialize)]
struct State {
    stage: Stage,
    /// The last id that this stage has moved.
    after: i64,
    damaged: DamagedRecords,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Stage {
    Records,
    Jobs,
    Calls,
    Private,
    AccessLog,
    DropOldTables,
    Compact,
}

impl Database {
    /// Brings the schema to this release's version, or continues a migration that was interrupted. It tells
    /// `report` its progress between transactions.
    ///
    /// # Errors
    /// `records.missing` if there is no database, `records.schema` if it is newer, and
    /// `records.unavailable` if an older one is in use.
    pub fn migrate(&self, mut report: impl FnMut(Progress<'_>)) -> Result<Migration> {
        self.require_existing()?;
        let location = self.location();
        // In SQLite, one migration would take the connection of another for that of a gateway.
        let lock = |path| {
            report(Progress::of("waiting for another migration"));
            sqlite::lock_file(path, "migration")
        };
        let _migrating = location.path().map(lock).transpose()?;
        let has_begun = self.begin_migration(&mut report)?;
        let mut sql = connect_for_maintenance(location)?;
        schema::load_hash_key(&mut sql)?;
        sql.script(if sql.is_sqlite() { SQLITE_TUNING } else { POSTGRES_TUNING })?;
        let from =
            if has_begun || State::load(&mut sql)?.is_some() { OLD_VERSION } else { VERSION };
        let mut damaged = DamagedRecords::default();
        while let Some(state) = State::load(&mut sql)? {
            damaged = state.damaged.clone();
            if state.stage == Stage::Compact {
                report(Progress::of("giving back free space"));
                self.compact(&mut sql)?;
                sql.transaction(Durability::Synced, finish)?;
                self.remove_old_pages()?;
            } else if let Some(progress) = advance(&mut sql)? {
                report(progress);
            }
        }
        Ok(Migration { from, to: VERSION, damaged })
    }

    /// Whether it exists, and cannot be used before [`Self::migrate`]. It reports no other trouble.
    #[must_use]
    pub fn needs_migration(&self) -> bool {
        let is_older = || -> Result<bool> {
            self.require_existing()?;
            match self.connection() {
                Err(problem) if problem.code == ErrorCode::RecordsSchema => {
                    schema::version(&mut Sql::connect(self.location())?).map(|_| true)
                }
                _ => Ok(false),
            }
        };
        is_older().unwrap_or(false)
    }

    /// Returns whether the database had the old version. If this fails, the old release can still use it.
    fn begin_migration(&self, report: &mut impl FnMut(Progress<'_>)) -> Result<bool> {
        let mut sql = connect_for_maintenance(self.location())?;
        match schema::version(&mut sql)? {
            VERSION => return Ok(false),
            OLD_VERSION => {}
            other => return Err(damaged(format!("no release has written schema {other}"))),
        }
        report(Progress::of("checking the database"));
        schema::load_hash_key(&mut sql)?;
        check_pages(&mut sql)?;
        other_users::require_none(&mut sql, self.location())?;
        sql.transaction(Durability::Synced, |sql| {
            // Another process may have begun meanwhile.
            if schema::version(sql)? == VERSION {
                return Ok(());
            }
            tables::replace(sql)?;
            schema::set_setting(sql, VERSION_SETTING, &VERSION.to_string())?;
            State { stage: Stage::Records, after: i64::MIN, damaged: DamagedRecords::default() }
                .store(sql)
        })?;
        Ok(true)
    }

    /// Writes a SQLite file anew. That removes the pages of the old tables, and the stray copies of rows
    /// that come from filling `private` out of order.
    fn compact(&self, sql: &mut Sql) -> Result<()> {
        self.location().path().map_or(Ok(()), |path| vacuum::rewrite_file(sql, path))
    }
}

impl Progress<'_> {
    const fn of(activity: &'static str) -> Self {
        Self { activity, done: 0, total: 0 }
    }
}

impl DamagedRecords {
    fn add(&mut self, name: String) {
        self.count += 1;
        if self.first.len() < DAMAGED_NAMES_MAX {
            self.first.push(name);
        }
    }
}

impl State {
    fn load(sql: &mut Sql) -> Result<Option<Self>> {
        let state = schema::setting(sql, MIGRATION_SETTING)?.map(|it| serde_json::from_str(&it));
        state.transpose().map_err(|_| damaged("the state of the migration is unreadable"))
    }

    fn store(&self, sql: &mut Sql) -> Result<()> {
        let text = serde_json::to_string(self).expect("all keys are strings");
        schema::set_setting(sql, MIGRATION_SETTING, &text)
    }

    /// Does the work of one transaction. Returns the progress within the stage, unless that has ended.
    fn advance(&mut self, sql: &mut Sql) -> Result<Option<Progress<'static>>> {
        let after = self.after;
        let (last, table, activity, next) = match self.stage {
            Stage::Records => {
                let last = records::move_batch(sql, after, &mut self.damaged)?;
                (last, "records", "migrating records", Stage::Jobs)
            }
            Stage::Jobs => {
                (JOBS.move_batch(sql, after)?, JOBS.name, "migrating jobs", Stage::Calls)
            }
            Stage::Calls => {
                (CALLS.move_batch(sql, after)?, CALLS.name, "migrating calls", Stage::Private)
            }
            Stage::Private => {
                let last = PRIVATE.move_batch(sql, after)?;
                (last, PRIVATE.name, "migrating other private data", Stage::AccessLog)
            }
            Stage::AccessLog => {
                let last = ACCESS_LOG.move_batch(sql, after)?;
                (last, ACCESS_LOG.name, "migrating the access log", Stage::DropOldTables)
            }
            Stage::DropOldTables => {
                tables::drop_old(sql)?;
                self.stage = Stage::Compact;
                return Ok(None);
            }
            Stage::Compact => return Ok(None),
        };
        let Some(last) = last else {
            self.stage = next;
            self.after = i64::MIN;
            return Ok(None);
        };
        self.after = last;
        let total = sql.next_id(&format!("old_{table}"))?.saturating_sub(1);
        Ok(Some(Progress { activity, done: last.try_into().unwrap_or(0), total }))
    }
}

/// Commits one step. A loss of power may undo it, together with the note that it was done.
fn advance(sql: &mut Sql) -> Result<Option<Progress<'static>>> {
    sql.transaction(Durability::Unsynced, |sql| {
        // Another process may have gone on since the caller has looked.
        let Some(mut state) = State::load(sql)? else { return Ok(None) };
        let progress = state.advance(sql)?;
        state.store(sql)?;
        Ok(progress)
    })
}

fn finish(sql: &mut Sql) -> Result<()> {
    statistics::restrict(sql)?;
    sql.execute("DELETE FROM settings WHERE name = ?", &[MIGRATION_SETTING.into()]).map(drop)
}

/// A damaged page would stop the migration halfway, where neither release can read the other pages.
fn check_pages(sql: &mut Sql) -> Result<()> {
    if !sql.is_sqlite() {
        return Ok(());
    }
    let finding =
        sql.query_one("PRAGMA quick_check(1)", &[])?.map(|row| row.get::<String>("quick_check"));
    match finding.transpose()? {
        Some(finding) if finding != "ok" => {
            Err(damaged(format!("the file is damaged, and was not migrated: {finding}")))
        }
        _ => Ok(()),
    }
}
