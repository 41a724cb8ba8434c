//! Goal: the database's own machinery keeps no copy of what was erased, and does not stop an erasure.
//! Method: marked texts, which are searched in the statistics and in every byte of the tables' files.

use palisade_records::{Database, Location};

use crate::erasure::{GONE, STAYS, decide_mixed};
use crate::harness::{Backend, case, found, officer, with_decision};
use crate::lender::Lender;
use crate::server::{PASSWORD, Postgres, USER};

/// The columns of which PostgreSQL has statistics, and which tell something about a request.
const TELLING_STATISTICS: &str = "
    SELECT COUNT(*) FROM pg_stats WHERE schemaname = 'public' AND (
        tablename = 'private' AND attname <> 'id'
        OR attname IN ('reference_hash', 'decision_hash', 'key_hash', 'bytes', 'is_error', 'address', 'subject'))";

fn erase_the_marked(database: &Database) {
    database.erase(&with_decision("declined"), &officer()).unwrap();
}

fn a_vacuum_leaves_no_erased_byte_and_every_other_record(backend: &mut Backend) {
    let database = backend.open();
    let ids = decide_mixed(&Lender::start(), &database, 0..30);
    backend.sql("ANALYZE");
    assert!(backend.files_hold(GONE));
    erase_the_marked(&database);
    assert!(!backend.holds(GONE));

    let vacuum = database.vacuum().unwrap();
    assert_eq!(vacuum.obstacles, [""; 0]);
    assert!(vacuum.copies.iter().any(|place| place.contains("backups")));
    assert!(!backend.files_hold(GONE) && backend.files_hold(STAYS));
    assert_eq!(found(&database, &case(&format!("{STAYS}1"))), [ids[1]]);
    // The rewritten rows can be erased as thoroughly.
    database.erase(&with_decision("approved"), &officer()).unwrap();
    assert!(!backend.holds(STAYS));
}

on_both!(a_vacuum_leaves_no_erased_byte_and_every_other_record);

/// Opens the database `lending` as a user who is no superuser, and who may create tables in it.
fn open_as_clerk(server: &Postgres, owner: &str) -> Database {
    server.sql(&format!("CREATE USER clerk PASSWORD '{PASSWORD}'"));
    server.sql(&format!("CREATE DATABASE lending OWNER {owner}"));
    server.sql_in("lending", "GRANT ALL ON SCHEMA public TO clerk");
    let url = format!("{}?user=clerk", server.url("lending"));
    Database::open(Location::parse(&url, Some(&server.password_file())).unwrap())
}

#[test]
#[ignore = "needs the programs of PostgreSQL"]
fn statistics_have_nothing_private_and_an_owner_clears_old_ones_in_postgres() {
    let mut backend = Backend::start_postgres();
    let server = backend.postgres().unwrap();
    let database = open_as_clerk(server, "clerk");
    decide_mixed(&Lender::start(), &database, 0..30);
    server.sql_in("lending", "ANALYZE");
    assert_eq!(server.sql_in("lending", TELLING_STATISTICS), "0");

    server.sql_in("lending", "ALTER TABLE private ALTER reference SET STATISTICS -1; ANALYZE");
    assert_eq!(server.sql_in("lending", TELLING_STATISTICS), "1");
    erase_the_marked(&database);
    assert_eq!(database.vacuum().unwrap().obstacles, [""; 0]);
    server.sql_in("lending", "ANALYZE");
    assert_eq!(server.sql_in("lending", TELLING_STATISTICS), "0");
    assert!(!backend.files_hold(GONE));
}

#[test]
#[ignore = "needs the programs of PostgreSQL"]
fn a_vacuum_names_the_table_of_postgres_that_its_user_may_not_rewrite() {
    let server = Postgres::start();
    let database = open_as_clerk(&server, USER);
    database.check_writable().unwrap();
    let obstacles = database.vacuum().unwrap().obstacles;
    assert!(matches!(&obstacles[..], [one] if one.contains("pg_statistic")), "{obstacles:?}");
}

#[test]
#[ignore = "needs the programs of PostgreSQL"]
fn a_vacuum_names_the_transaction_and_the_slot_that_keep_old_rows_in_postgres() {
    let mut backend = Backend::start_postgres();
    let database = backend.open();
    decide_mixed(&Lender::start(), &database, 0..3);
    let server = backend.postgres().unwrap();
    server.sql("SELECT pg_create_physical_replication_slot('standby', true)");
    let end_transaction = server.hold_snapshot();
    erase_the_marked(&database);

    let vacuum = database.vacuum().unwrap();
    assert!(
        matches!(&vacuum.obstacles[..], [one] if one.contains("old transaction")),
        "{vacuum:?}"
    );
    assert!(vacuum.copies.iter().any(|place| place.contains("slot standby")), "{vacuum:?}");
    assert!(backend.files_hold(GONE));
    end_transaction();
    assert_eq!(database.vacuum().unwrap().obstacles, [""; 0]);
    assert!(!backend.files_hold(GONE));
}

/// The server refuses to update or delete in a published table that has no primary key, whatever the rows.
#[test]
#[ignore = "needs the programs of PostgreSQL"]
fn a_publication_of_all_tables_stops_no_erasure_or_expiry_in_postgres() {
    let backend = Backend::start_postgres();
    let database = backend.open();
    backend.sql("CREATE PUBLICATION everything FOR ALL TABLES");
    decide_mixed(&Lender::start(), &database, 0..3);
    erase_the_marked(&database);
    assert!(!backend.holds(GONE));
    backend.sql(
        "DO $$ DECLARE name text; BEGIN
             FOR name IN SELECT tablename FROM pg_publication_tables LOOP
                 EXECUTE format('DELETE FROM %I WHERE false', name);
             END LOOP;
         END $$",
    );
}
