//! Copies all tables of a database into another, of either kind.

use palisade_api::{ErrorCode, Problem};

use crate::other_users::{self, connect_for_maintenance};
use crate::sql::{Durability, Sql, SqlRow, SqlValue};
use crate::{Database, Location, Progress, Result, backup, damaged, schema, sqlite, unavailable};

const PAGE_ROWS: usize = 4_096;
/// The most bytes in a page, unless it has only one row.
const PAGE_BYTES: usize = 8 << 20;

/// The name, the type and the place in the primary key, or 0, of each column of a table.
const SQLITE_COLUMNS: &str = "SELECT name, type, pk FROM pragma_table_info(?) ORDER BY cid";
const POSTGRES_COLUMNS: &str = "
    SELECT attname::text AS name, format_type(atttypid, NULL) AS type,
        COALESCE((SELECT place FROM pg_index, unnest(indkey) WITH ORDINALITY AS keys (number, place)
                  WHERE indrelid = attrelid AND indisprimary AND number = attnum), 0) AS pk
    FROM pg_attribute WHERE attrelid = to_regclass(?) AND attnum > 0 AND NOT attisdropped
    ORDER BY attnum";

/// The number of rows of each table.
pub type RowCounts = Vec<(&'static str, u64)>;

struct Table {
    name: &'static str,
    columns: Vec<Column>,
    /// The positions in `columns` of the primary key.
    key: Vec<usize>,
}

struct Column {
    name: String,
    kind: ColumnKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ColumnKind {
    Integer,
    Text,
    Bytes,
}

impl Database {
    /// Copies all tables into a SQLite file that does not exist, or a PostgreSQL database without rows.
    /// The target gets all or nothing.
    ///
    /// # Errors
    /// `usage` if the target is not empty, and `records.unavailable` if this database has got or lost rows
    /// meanwhile, which the copy would lack.
    pub fn copy_to(
        &self,
        target: &Location,
        mut report: impl FnMut(Progress<'_>),
    ) -> Result<RowCounts> {
        self.require_existing()?;
        let mut source = connect_for_maintenance(self.location())?;
        schema::adopt(&mut source)?;
        let mut counts = RowCounts::new();
        let mut fill = |sql: &mut Sql| {
            sql.transaction(Durability::Synced, |sql| {
                prepare(sql, target)?;
                counts = copy_tables(&mut source, sql, &mut report)?;
                Ok(())
            })
        };
        match target.path() {
            None => fill(&mut connect_for_maintenance(target)?)?,
            // The second test also finds the log of a lost database, which would spoil the new one.
            Some(path) if path.exists() || sqlite::identify(path)?.is_some() => {
                return Err(not_empty(target));
            }
            Some(path) => backup::write_database(path, target.to_string(), fill)?,
        }
        Ok(counts)
    }
}

/// Leaves the target with all tables, and no row.
fn prepare(sql: &mut Sql, target: &Location) -> Result<()> {
    if !schema::exists(sql)? {
        return schema::create_empty(sql);
    }
    // A gateway that was started once has created the tables.
    schema::adopt(sql)?;
    for table in schema::tables().into_iter().filter(|table| *table != "settings") {
        if sql.query_one(&format!("SELECT 1 FROM {table} LIMIT 1"), &[])?.is_some() {
            return Err(not_empty(target));
        }
    }
    // It would go on with the key of the indexes that it has read.
    other_users::require_none(sql, target)?;
    sql.script("DELETE FROM settings")
}

fn copy_tables(
    source: &mut Sql,
    target: &mut Sql,
    report: &mut impl FnMut(Progress<'_>),
) -> Result<RowCounts> {
    // All tables are read as they were at one moment, and no writer has to wait.
    source.script(if source.is_sqlite() {
        "BEGIN"
    } else {
        "BEGIN ISOLATION LEVEL REPEATABLE READ"
    })?;
    let counts = count_rows(source)?;
    let total = counts.iter().map(|(_, count)| count).sum();
    let mut done = 0;
    for name in schema::tables() {
        let table = Table::read(source, name)?;
        let mut after = Vec::new();
        while let Some(count) = table.copy_page(source, target, &mut after)? {
            done += count;
            report(Progress { activity: "copying rows", done, total });
        }
    }
    source.script("COMMIT")?;
    schema::advance_sequences(target)?;
    if count_rows(target)? != counts {
        return Err(damaged(
            "the copy has other numbers of rows than the database; nothing was copied",
        ));
    }
    // Each payment, erasure and revocation adds a row.
    if count_rows(source)? != counts {
        return Err(unavailable("another program has written to the database; nothing was copied")
            .hint("Stop each palisade gateway that uses it, and repeat this command."));
    }
    Ok(counts)
}

fn count_rows(sql: &mut Sql) -> Result<RowCounts> {
    let count = |table| Ok((table, sql.number(&format!("SELECT COUNT(*) FROM {table}"), &[])?));
    schema::tables().into_iter().map(count).collect()
}

fn not_empty(target: &Location) -> Problem {
    Problem::new(ErrorCode::Usage, format!("{target} is not empty; nothing was copied")).hint(
        "Name a new file or an empty database. To add records to this one, use palisade decisions import.",
    )
}

impl Table {
    fn read(sql: &mut Sql, name: &'static str) -> Result<Self> {
        let text = if sql.is_sqlite() { SQLITE_COLUMNS } else { POSTGRES_COLUMNS };
        let mut columns = Vec::new();
        let mut key = Vec::new();
        for row in sql.query(text, &[name.into()])? {
            let kind = match row.get::<String>("type")?.to_ascii_lowercase().as_str() {
                "text" => ColumnKind::Text,
                "blob" | "bytea" => ColumnKind::Bytes,
                _ => ColumnKind::Integer,
            };
            let place: u64 = row.get("pk")?;
            if place > 0 {
                key.push((place, columns.len()));
            }
            columns.push(Column { name: row.get("name")?, kind });
        }
        if key.is_empty() {
            return Err(damaged(format!("the table {name} has no primary key")));
        }
        key.sort_unstable();
        Ok(Self { name, columns, key: key.into_iter().map(|(_, at)| at).collect() })
    }

    /// Copies the rows that follow the key `after`, and advances that. Returns their number, or `None` at
    /// the end.
    fn copy_page(
        &self,
        source: &mut Sql,
        target: &mut Sql,
        after: &mut Vec<SqlValue>,
    ) -> Result<Option<u64>> {
        let name = self.name;
        let key = names(self.key.iter().map(|at| &self.columns[*at]));
        let follows = match after.len() {
            0 => String::new(),
            width => format!("WHERE ({key}) > ({})", vec!["?"; width].join(", ")),
        };
        let rest = format!("FROM {name} {follows} ORDER BY {key} LIMIT ?");
        let with_limit = |limit: usize| [&after[..], &[limit.into()]].concat();

        let long = self.columns.iter().filter(|column| column.kind != ColumnKind::Integer);
        let lengths = long.map(|column| format!(" + COALESCE(length({}), 0)", column.name));
        let sizes = format!("SELECT 0{} AS bytes {rest}", String::from_iter(lengths));
        let mut count = 0;
        let mut bytes = 0;
        for row in source.query(&sizes, &with_limit(PAGE_ROWS))? {
            count += 1;
            bytes += row.get::<usize>("bytes")?;
            if bytes >= PAGE_BYTES {
                break;
            }
        }

        let all = names(&self.columns);
        let rows = source.query(&format!("SELECT {all} {rest}"), &with_limit(count))?;
        let Some(last) = rows.last() else { return Ok(None) };
        *after = self.key.iter().map(|at| self.value(last, *at)).collect::<Result<_>>()?;
        let width = self.columns.len();
        let mut values = Vec::with_capacity(count * width);
        for row in rows {
            for at in 0..width {
                values.push(self.value(&row, at)?);
            }
        }
        let insert = format!("INSERT INTO {name} ({all}) {} VALUES (?*)", schema::own_ids(target));
        target.execute_rows(&insert, &values, width)?;
        Ok(Some(count as u64))
    }

    /// PostgreSQL needs the type even of a NULL.
    fn value(&self, row: &SqlRow, at: usize) -> Result<SqlValue> {
        let Column { name, kind } = &self.columns[at];
        let value = match kind {
            ColumnKind::Integer => row.get(name).map(SqlValue::Integer),
            ColumnKind::Text => row.get(name).map(SqlValue::Text),
            ColumnKind::Bytes => row.get(name).map(SqlValue::Bytes),
        };
        value.map_err(|_| damaged(format!("a value of {}.{name} has the wrong type", self.name)))
    }
}

fn names<'a>(columns: impl IntoIterator<Item = &'a Column>) -> String {
    Vec::from_iter(columns.into_iter().map(|column| column.name.as_str())).join(", ")
}
