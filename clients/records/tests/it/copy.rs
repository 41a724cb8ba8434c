//! Goal: a copy has every row of every table, or nothing.

use std::collections::BTreeMap;
use std::path::Path;

use palisade_api::ErrorCode;
use palisade_records::access_log::AccessAction;
use palisade_records::{Database, Location, Result, RowCounts};
use rusqlite::{Connection, Row};

use crate::harness::{Backend, code, officer};
use crate::installation::Installation;

/// A SQLite database with rows in all tables, and more than a page of them in one.
fn source() -> (Backend, Installation) {
    let mut backend = Backend::sqlite();
    let installation = Installation::restore(&mut backend);
    backend.open().migrate(|_| ()).unwrap();
    backend.sql(
        "INSERT INTO erasure_notices (id, due_ms) VALUES (1, 1);
         WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 5000)
         INSERT INTO charges (account, nonce, tx, amount) SELECT 8 + n % 2, n, x'00', n FROM numbers",
    );
    (backend, installation)
}

fn copy(source: &Database, target: &Backend) -> Result<RowCounts> {
    source.copy_to(target.open().location(), |_| ())
}

/// The rows of each table that SQLite itself lists.
fn contents(file: &Path) -> BTreeMap<String, Vec<String>> {
    let connection = Connection::open(file).unwrap();
    let texts = |query: &str| -> Vec<String> {
        let mut query = connection.prepare(query).unwrap();
        query.query_map([], |row: &Row<'_>| row.get(0)).unwrap().map(|text| text.unwrap()).collect()
    };
    let rows = |table: String| {
        let columns =
            texts(&format!("SELECT 'quote(' || name || ')' FROM pragma_table_info('{table}')"));
        let rows = texts(&format!("SELECT {} FROM {table} ORDER BY 1", columns.join(" || ")));
        (table, rows)
    };
    texts("SELECT name FROM sqlite_schema WHERE type = 'table'").into_iter().map(rows).collect()
}

fn every_table_goes_there_and_back(target: &mut Backend) {
    let (source, installation) = source();
    copy(&source.open(), target).unwrap();
    let back = Backend::sqlite();
    copy(&target.open(), &back).unwrap();

    let original = contents(&source.file());
    for (table, rows) in &original {
        assert!(!rows.is_empty(), "let `source` put a row into {table}");
    }
    assert!(contents(&back.file()) == original);
    installation.assert_is_whole(&target.open());
}

fn a_target_with_rows_is_refused(target: &mut Backend) {
    let (source, _) = source();
    target.open().log_access(&officer(), AccessAction::Read, &[]).unwrap();
    assert_eq!(code(copy(&source.open(), target)), Some(ErrorCode::Usage));
    assert_eq!(code(copy(&target.open(), target)), Some(ErrorCode::Usage));
    assert_eq!(target.open().status().unwrap().records, 0);
    assert_eq!(target.open().access_log(None, 9).unwrap().len(), 1);
}

fn a_copy_that_would_lack_something_leaves_nothing(target: &mut Backend) {
    let (source, _) = source();
    let database = source.open();
    let write = || database.log_access(&officer(), AccessAction::Read, &[]).unwrap();
    let copied = database.copy_to(target.open().location(), |_| write());
    assert_eq!(code(copied), Some(ErrorCode::RecordsUnavailable));
    assert_eq!(code(target.open().require_existing()), Some(ErrorCode::RecordsMissing));

    source.sql("UPDATE tokens SET created_ms = 'damaged'");
    assert_eq!(code(copy(&database, target)), Some(ErrorCode::RecordsDamaged));
    assert_eq!(code(target.open().require_existing()), Some(ErrorCode::RecordsMissing));
    assert!(!target.holds("sqlite-17"));
}

on_both!(
    every_table_goes_there_and_back,
    a_target_with_rows_is_refused,
    a_copy_that_would_lack_something_leaves_nothing,
);

#[test]
fn an_older_database_is_not_copied() {
    let mut source = Backend::sqlite();
    Installation::restore(&mut source);
    let target = source.file().with_file_name("copy.db");
    let copied = source.open().copy_to(&Location::sqlite(&target), |_| ());
    assert_eq!(code(copied), Some(ErrorCode::RecordsSchema));
    assert!(!target.exists());
}

#[test]
#[ignore = "needs the programs of PostgreSQL"]
fn tables_without_rows_count_as_empty_in_postgres() {
    let (source, installation) = source();
    let target = Backend::start_postgres();
    target.open().check_writable().unwrap();
    copy(&source.open(), &target).unwrap();
    installation.assert_is_whole(&target.open());
}
