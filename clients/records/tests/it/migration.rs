//! Goal: a database of release 0.3 gets today's schema whole, whatever happens meanwhile, and loses what it
//! told about erased records.

use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use palisade_api::ErrorCode;
use palisade_protocol::units::TimeMs;
use palisade_records::{DamagedRecords, Database, Filter, Location, Migration, RecordId, Result};

use crate::harness::{Backend, case, code, found, officer, records};
use crate::installation::{CALLER, Installation};
use crate::lender::{DAY_MS, Lender, application};

const OTHER_RELEASE: Option<ErrorCode> = Some(ErrorCode::RecordsSchema);

fn migrate(database: &Database) -> Result<Migration> {
    database.migrate(|_| ())
}

fn without_damage(from: u32) -> Migration {
    Migration { from, to: 2, damaged: DamagedRecords::default() }
}

fn set_version(backend: &Backend, version: u32) {
    backend.sql(&format!("UPDATE settings SET value = '{version}' WHERE name = 'schema'"));
}

fn only_a_migration_changes_the_schema(backend: &mut Backend) {
    assert_eq!(code(migrate(&backend.open())), Some(ErrorCode::RecordsMissing));
    assert!(!backend.open().needs_migration());
    let installation = Installation::restore(backend);
    let database = backend.open();
    assert!(database.needs_migration());
    let lender = Lender::start();
    let payments = lender.chain.lock().payments().count();
    let requests = [application("1", "a loan")];
    assert_eq!(code(lender.run(&database, &lender.models[0], &requests)), OTHER_RELEASE);
    assert_eq!(lender.chain.lock().payments().count(), payments);

    assert_eq!(migrate(&database).unwrap(), without_damage(1));
    assert_eq!(migrate(&database).unwrap(), without_damage(2));
    assert!(!database.needs_migration());
    installation.assert_is_whole(&database);

    set_version(backend, 3);
    assert_eq!(code(backend.open().find(&case("1"), None, 1)), OTHER_RELEASE);
    assert_eq!(code(migrate(&backend.open())), OTHER_RELEASE);
    assert!(!backend.open().needs_migration());
}

fn calls_and_charges_stay_until_their_time(backend: &mut Backend) {
    Installation::restore(backend);
    let database = backend.open();
    migrate(&database).unwrap();
    let last = records(&database, &Filter::default()).pop().unwrap();
    assert!(database.spent_today(&last.chain, &last.wallet).unwrap().0 > 0);

    // The chain's time is that of the last record, so the host's clock alone expires nothing.
    let next_year = last.time.saturating_add(TimeMs(366 * DAY_MS));
    assert!(database.expire(next_year).unwrap().is_zero());
    assert!(backend.holds(CALLER));
    let expired = database.expire_overdue(next_year, &officer()).unwrap();
    assert_eq!([expired.records, expired.calls], [0, 2]);
    assert!(!backend.holds(CALLER));
}

fn nothing_old_stays_behind(backend: &mut Backend) {
    let installation = Installation::restore(backend);
    let reference = installation.reference("17");
    let statistics = "SELECT COUNT(*) FROM pg_stats WHERE attname IN ('reference', 'bytes', 'bare')
                      AND schemaname = 'public'";
    if let Some(server) = backend.postgres() {
        assert_ne!(server.sql(statistics), "0");
    }
    assert!(backend.holds("\"leaf\""));
    let database = backend.open();
    migrate(&database).unwrap();
    // Each old body, and each proof of an erased record, has this.
    assert!(!backend.holds("\"leaf\""));
    assert!(!backend.holds("old_records"));

    backend.sql("ANALYZE");
    assert_eq!(database.erase(&case(&reference), &officer()).unwrap(), 1);
    assert!(!backend.holds(&reference));
    assert_eq!(database.erase(&case(&installation.reference("2041")), &officer()).unwrap(), 1);
    assert!(!backend.holds("trace: 7f3a"));
}

fn an_interrupted_migration_continues(backend: &mut Backend) {
    let installation = Installation::restore(backend);
    let mut seen = BTreeSet::new();
    let migration = loop {
        let database = backend.open();
        let attempt = catch_unwind(AssertUnwindSafe(|| {
            database.migrate(|progress| {
                if seen.insert((progress.activity.to_owned(), progress.done, progress.total)) {
                    resume_unwind(Box::new(()));
                }
            })
        }));
        if let Ok(result) = attempt {
            break result.unwrap();
        }
        assert_eq!(code(database.find(&Filter::default(), None, 1)), OTHER_RELEASE);
        assert!(database.needs_migration());
    };
    assert_eq!(migration, without_damage(1));
    let of_records = seen.iter().filter(|(activity, ..)| activity == "migrating records");
    // The first two batches end within the job of 40 requests.
    let counts = Vec::from_iter(of_records.map(|(_, done, total)| [*done, *total]));
    assert_eq!(counts, [[16, 44], [32, 44], [44, 44]]);
    installation.assert_is_whole(&backend.open());
}

fn several_processes_migrate_at_once(backend: &mut Backend) {
    let installation = Installation::restore(backend);
    let handles = [(); 4].map(|()| backend.open());
    std::thread::scope(|scope| {
        for database in &handles {
            scope.spawn(move || assert_eq!(migrate(database).unwrap().damaged.count, 0));
        }
    });
    installation.assert_is_whole(&handles[0]);
}

fn a_database_in_use_is_not_migrated(backend: &mut Backend) {
    let installation = Installation::restore(backend);
    // Like a gateway of 0.3, this handle has checked the version when it connected.
    let gateway = backend.open();
    set_version(backend, 2);
    gateway.tokens().unwrap();
    set_version(backend, 1);
    let refused = backend.open().migrate(|_| drop(gateway.tokens().unwrap())).unwrap_err();
    assert_eq!(refused.code, ErrorCode::RecordsUnavailable);
    assert!(refused.detail.contains("another program has"), "{refused:?}");
    backend.sql("SELECT bare FROM records");

    drop(gateway);
    assert_eq!(migrate(&backend.open()).unwrap(), without_damage(1));
    // Release 0.3 reconnects without that check. It can neither pay, nor list, erase or expire.
    for statement in [
        "INSERT INTO jobs (id, job, first_job, account, nonce, tx_id, fee, model_root, opened_ms,
            is_rejected, is_stored, input, first_input) VALUES (99, 'a', 'a', 1, 1, 'a', 1, 'a', 1, 0, 1, 1, 1)",
        "SELECT records.bytes FROM records",
    ] {
        assert!(catch_unwind(AssertUnwindSafe(|| backend.sql(statement))).is_err(), "{statement}");
    }
    installation.assert_is_whole(&backend.open());
}

fn damaged_records_are_named_and_spoil_no_other(backend: &mut Backend) {
    let installation = Installation::restore(backend);
    let body = |row: usize| format!("(SELECT body FROM records WHERE id = {row})");
    let altered = match backend {
        Backend::Sqlite(_) => "replace(value, 'months', 'monthz')",
        Backend::Postgres(_) => {
            "convert_to(replace(convert_from(value, 'UTF8'), 'months', 'monthz'), 'UTF8')"
        }
    };
    backend.sql(&format!(
        "UPDATE private SET value = {altered} WHERE id = {};
         UPDATE private SET value = substr(value, 1, 200) WHERE id = {};
         UPDATE records SET bare = 'lost' WHERE id IN (7, 8, 18);
         UPDATE records SET body = body - 1 WHERE id = 12;
         UPDATE jobs SET job_part = substr(job_part, 1, 200) WHERE first_record = 42",
        body(6),
        body(7)
    ));
    // Row 8 has a whole body, and row 18 is erased.
    let damaged_rows = [6, 7, 12, 18, 42];
    let proofs = installation.proofs();
    let id = |row: usize| RecordId::of(&proofs[row - 1]);
    let database = backend.open();
    let damaged = migrate(&database).unwrap().damaged;
    assert_eq!(damaged.first, damaged_rows.map(|row| id(row).to_string()));
    assert_eq!(damaged.count, 5);

    for (row, expected) in (1..).zip(&proofs) {
        match database.proof(id(row)) {
            // Its leaf is lost, so only the statement is left.
            Ok(found) if row == 18 => assert_eq!(found.unwrap().1.index(), None),
            Ok(found) => assert_eq!(&found.unwrap().1, expected),
            Err(problem) => {
                assert_eq!(problem.code, ErrorCode::RecordsDamaged);
                assert!(damaged_rows.contains(&row), "{row}: {problem:?}");
            }
        }
    }
    let altered = case(&installation.reference("04"));
    assert_eq!(found(&database, &altered), [id(6)]);
    assert!(backend.holds("monthz"));
    assert_eq!(database.erase(&altered, &officer()).unwrap(), 1);
    assert!(!backend.holds("monthz"));
    assert!(database.proof(id(6)).unwrap().unwrap().1.request().is_none());
}

fn an_erased_input_is_no_wish_to_store_nothing(backend: &mut Backend) {
    let installation = Installation::restore(backend);
    let job = RecordId::of(&installation.proofs()[43]).job;
    // This is what release 0.3 logs when it removes the input of an abandoned job.
    backend.sql(&format!(
        "INSERT INTO access_log (time_ms, actor, address, action, count, subject)
         VALUES (1, 'olivia', '', 'erase', 1, '{job}:0-0')"
    ));
    migrate(&backend.open()).unwrap();
    assert!(!backend.open().honours_store_false().unwrap());
}

on_both!(
    only_a_migration_changes_the_schema,
    calls_and_charges_stay_until_their_time,
    nothing_old_stays_behind,
    an_interrupted_migration_continues,
    several_processes_migrate_at_once,
    a_database_in_use_is_not_migrated,
    damaged_records_are_named_and_spoil_no_other,
    an_erased_input_is_no_wish_to_store_nothing,
);

#[test]
fn a_damaged_file_is_left_as_it_is() {
    let mut backend = Backend::sqlite();
    Installation::restore(&mut backend);
    let mut file = fs::read(backend.file()).unwrap();
    let middle = file.len() / 2 / 4_096 * 4_096;
    file[middle..middle + 4_096].fill(0xff);
    fs::write(backend.file(), &file).unwrap();
    assert_eq!(code(migrate(&backend.open())), Some(ErrorCode::RecordsDamaged));
    assert!(fs::read(backend.file()).unwrap() == file);
}

#[test]
#[ignore = "needs the programs of PostgreSQL"]
fn roles_keep_their_rights_whoever_migrates_postgres() {
    let mut backend = Backend::start_postgres();
    let installation = Installation::restore(&mut backend);
    let server = backend.postgres().unwrap();
    server.sql(
        "CREATE ROLE gateway; CREATE ROLE analyst; CREATE ROLE keeper;
         GRANT ALL ON ALL TABLES IN SCHEMA public TO gateway;
         GRANT SELECT (time_ms) ON records TO analyst;
         ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO analyst;
         ALTER TABLE tokens OWNER TO keeper;
         CREATE PUBLICATION everything FOR ALL TABLES;
         CREATE PUBLICATION ledger FOR TABLE charges;
         CREATE VIEW own AS SELECT time_ms FROM records",
    );
    let open = |options: &str| {
        let url = server.url("postgres") + options;
        Database::open(Location::parse(&url, Some(&server.password_file())).unwrap())
    };
    let refused = migrate(&open("")).unwrap_err();
    assert!(refused.detail.contains("other objects depend"), "{refused:?}");
    assert_eq!(server.sql("SELECT value FROM settings WHERE name = 'schema'"), "1");

    server.sql("DROP VIEW own");
    migrate(&open("")).unwrap();
    let rights = "SELECT has_column_privilege('analyst', 'records', 'time_ms', 'SELECT'),
                      has_table_privilege('analyst', 'private', 'SELECT'),
                      (SELECT tableowner FROM pg_tables WHERE tablename = 'tokens'),
                      (SELECT tablename FROM pg_publication_tables WHERE pubname = 'ledger')";
    assert_eq!(server.sql(rights), "t|f|keeper|charges");
    installation.assert_is_whole(&open("?options=-c%20role%3Dgateway"));
}
