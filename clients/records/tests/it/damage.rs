//! Goal: a database that is damaged, lost, down or of another release gives an error, and never the answer
//! that a record does not exist.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use palisade_api::ErrorCode;
use palisade_records::tokens::TokenRole;
use palisade_records::{Database, Filter, Location};

use crate::erasure::{GONE, decide_mixed};
use crate::harness::{Backend, case, code, found, officer};
use crate::lender::{Lender, application};

const DAMAGED: Option<ErrorCode> = Some(ErrorCode::RecordsDamaged);
const PAGE_BYTES: usize = 4_096;

fn a_damaged_row_is_an_error(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let newest = "(SELECT MAX(id) FROM records)";
    let newest_body = "(SELECT MAX(body) FROM records)";
    let newest_job = "(SELECT MAX(job) FROM records)";
    let intact = lender.decide(&database, &[application("intact", "a loan")]);
    let damages = [
        format!("UPDATE private SET value = substr(value, 1, 100) WHERE id = {newest_body}"),
        format!("UPDATE private SET value = NULL WHERE id = {newest_body}"),
        format!("UPDATE private SET id = -id WHERE id = {newest_body}"),
        format!("UPDATE jobs SET job_part = substr(job_part, 1, 200) WHERE id = {newest_job}"),
        format!("UPDATE leaves SET hashes = substr(hashes, 1, 100) WHERE job = {newest_job}"),
        format!("DELETE FROM leaves WHERE job = {newest_job}"),
        format!(
            "UPDATE leaves SET hashes = (SELECT hashes FROM leaves WHERE job = 1) WHERE job = {newest_job}"
        ),
        format!("UPDATE records SET state = 9 WHERE id = {newest}"),
        // Now it leads to the request of another applicant in the same job.
        format!("UPDATE records SET body = body - 1 WHERE id = {newest}"),
        format!("DELETE FROM records WHERE id = {newest}"),
    ];
    for damage in damages {
        let id =
            lender.decide(&database, &[application("1", "a car"), application("2", "a house")])[1];
        backend.sql(&damage);
        assert_eq!(code(database.proof(id)), DAMAGED, "{damage}");
    }
    assert_eq!(code(database.export(&Filter::default()).last().unwrap()), DAMAGED);
    assert!(database.proof(intact[0]).unwrap().is_some());
}

fn processes_that_start_together_create_one_database(backend: &mut Backend) {
    assert_eq!(code(backend.open().require_existing()), Some(ErrorCode::RecordsMissing));
    let handles = [(); 8].map(|()| backend.open());
    std::thread::scope(|scope| {
        for (number, database) in handles.iter().enumerate() {
            let name = format!("token-{number}");
            scope.spawn(move || database.create_token(&name, TokenRole::Read, &officer()).unwrap());
        }
    });
    assert_eq!(backend.open().tokens().unwrap().len(), handles.len());
}

on_both!(a_damaged_row_is_an_error, processes_that_start_together_create_one_database,);

#[test]
fn a_damaged_file_is_never_taken_for_an_empty_database() {
    let backend = Backend::sqlite();
    let id = decide_mixed(&Lender::start(), &backend.open(), 0..40)[3];
    let backup = backend.file().with_file_name("backup.db");
    backend.open().backup(&backup).unwrap();
    let intact = fs::read(backup).unwrap();
    // Whether the case is read as it was written. Any error must say that the database is damaged.
    let is_readable = |bytes: &[u8]| {
        let damaged = Backend::sqlite();
        fs::write(damaged.file(), bytes).unwrap();
        let database = damaged.open();
        let found = database.find(&case(&format!("{GONE}3")), None, 2);
        let result = found.and_then(|found| {
            assert_eq!(Vec::from_iter(found.iter().map(|record| record.id)), [id]);
            database.proof(id).map(Option::unwrap)
        });
        result.map_err(|problem| assert_eq!(Some(problem.code), DAMAGED, "{problem}")).is_ok()
    };
    assert!(is_readable(&intact));
    for bytes in [&[][..], b"not a database", &intact[..PAGE_BYTES], &intact[..intact.len() / 2]] {
        assert!(!is_readable(bytes), "{} bytes", bytes.len());
    }
    let without_page = |page: usize| {
        let mut bytes = intact.clone();
        bytes[page * PAGE_BYTES..][..PAGE_BYTES].fill(0);
        bytes
    };
    let needed = (0..intact.len() / PAGE_BYTES).filter(|page| !is_readable(&without_page(*page)));
    assert!(needed.count() > 5);
}

#[test]
fn a_file_that_disappears_is_not_replaced_by_an_empty_one() {
    let backend = Backend::sqlite();
    let database = backend.open();
    database.check_writable().unwrap();
    fs::remove_file(backend.file()).unwrap();
    assert_eq!(code(database.find(&case("1"), None, 1)), DAMAGED);
    assert!(!backend.file().exists());
}

#[test]
#[ignore = "needs the programs of PostgreSQL"]
fn records_outlast_a_crash_of_postgres() {
    let mut backend = Backend::start_postgres();
    let lender = Lender::start();
    let database = backend.open();
    let ids = lender.decide(&database, &[application("1", "a loan")]);
    backend.postgres().unwrap().crash();
    assert_eq!(code(database.find(&case("1"), None, 1)), Some(ErrorCode::RecordsUnavailable));
    let payments = lender.chain.lock().payments().count();
    assert!(lender.run(&database, &lender.models[0], &[application("2", "a loan")]).is_err());
    assert_eq!(lender.chain.lock().payments().count(), payments);

    backend.postgres().unwrap().restart();
    assert_eq!(found(&database, &case("1")), ids);
    lender.decide(&database, &[application("2", "a loan")]);
}

#[test]
#[ignore = "needs the programs of PostgreSQL"]
fn a_wrong_password_for_postgres_is_an_error_that_does_not_repeat_it() {
    let mut backend = Backend::start_postgres();
    let server = backend.postgres().unwrap();
    let file = server.path("wrong");
    fs::write(&file, "tr0ub4dor").unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    let database = Database::open(Location::parse(&server.url("postgres"), Some(&file)).unwrap());
    let problem = database.status().unwrap_err();
    assert_eq!(problem.code, ErrorCode::RecordsUnavailable);
    assert!(problem.detail.contains("password"), "{problem}");
    assert!(!format!("{problem:?} {database:?}").contains("tr0ub4dor"));
}
