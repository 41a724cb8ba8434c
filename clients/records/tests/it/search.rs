//! Goal: a decision is found by its case, day, model and outcome, whichever wallet has paid for it and
//! wherever the database was copied to. What is found proves what was answered.

use std::os::unix::fs::PermissionsExt as _;

use palisade_clock::timestamp::rfc3339;
use palisade_protocol::units::TimeMs;
use palisade_records::{Database, Filter, Location, RecordId, json_line};
use palisade_sdk::proof::Proof;
use palisade_sdk::{Request, Wallet};

use crate::harness::{Backend, case, found, officer, records, with_decision};
use crate::lender::{DAY_MS, Lender, RISKY, TRAP, application, ids};

fn day_of(time: TimeMs) -> Filter {
    let day = &rfc3339(time.0 / 1_000)[.."YYYY-MM-DD".len()];
    Filter::default().with_days(Some(day), Some(day)).unwrap()
}

fn exported(database: &Database, filter: &Filter) -> Vec<Proof> {
    database.export(filter).flat_map(Result::unwrap).map(|(_, proof)| proof).collect()
}

fn each_filter_selects_its_records(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let monday = lender.time();
    let requests = [application("1", RISKY), application("2", "fine"), application("3", TRAP)];
    let first = lender.decide(&database, &requests);
    let tuesday = TimeMs((monday.0 / DAY_MS + 1) * DAY_MS);
    lender.advance_to(tuesday);
    let requests = [application("1", "fine"), application("4", RISKY)];
    let second = ids(&lender.run(&database, &lender.models[1], &requests).unwrap());

    let model = records(&database, &case("4"))[0].model;
    let of_model = Filter { model: Some(model.to_string()), ..Filter::default() };
    assert_eq!(found(&database, &case("1")), [first[0], second[0]]);
    assert_eq!(found(&database, &with_decision("declined")), [first[0], second[1]]);
    assert_eq!(found(&database, &day_of(monday)), first);
    assert_eq!(found(&database, &day_of(tuesday)), second);
    assert_eq!(found(&database, &of_model), second);
    let combined = Filter { decision: Some("approved".to_owned()), ..day_of(monday) };
    assert_eq!(found(&database, &combined), [first[1]]);
    assert_eq!(database.count(&combined).unwrap(), 1);
    // An error is a record too, and has no decision.
    assert_eq!(records(&database, &case("3"))[0].decision, None);
    assert!(records(&database, &case("3"))[0].is_error);
    assert!(!records(&database, &case("2"))[0].is_error);
    assert_eq!(found(&database, &Filter { model: Some("other".to_owned()), ..case("1") }), []);
}

fn a_reference_matches_only_itself(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let references = ["a", "A", "a b", "%", "_", "?", "$1", "' OR ''='", "\u{e9}", "e", "a\0b"];
    let ids =
        lender.decide(&database, &references.map(|reference| application(reference, "a loan")));
    for (reference, id) in references.into_iter().zip(ids) {
        assert_eq!(found(&database, &case(reference)), [id], "{reference:?}");
        assert_eq!(database.record(id).unwrap().unwrap().reference.unwrap(), reference);
    }
}

fn each_spelling_of_a_case_finds_and_erases_all_others(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let spellings =
        ["\u{e9}2041", " \u{e9}2041\n", "e\u{301}20\u{200b}41", "case: \u{e9}2041\ntrace: x"];
    for spelling in spellings {
        let ids = lender.decide(&database, &spellings.map(|it| application(it, "a loan")));
        let other = lender.decide(&database, &[application("order: \u{e9}2041", "a loan")])[0];
        assert_eq!(found(&database, &case(spelling)), ids, "{spelling:?}");
        let proofs = database.proofs(&ids).unwrap();
        assert!(proofs.iter().all(|(_, proof)| case(spelling).matches(proof)));
        assert_eq!(proofs[3].0.reference.as_deref(), Some(spellings[0]));
        assert_eq!(database.erase(&case(spelling), &officer()).unwrap(), 4, "{spelling:?}");
        assert!(database.record(other).unwrap().unwrap().state.is_stored());
    }
}

fn a_local_name_selects_each_import_that_has_had_it(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let run = |model| ids(&lender.run(&database, model, &[application("1", "a loan")]).unwrap())[0];
    let both = lender.models.each_ref().map(run);
    let roots = lender.models.each_ref().map(|model| model.root());
    let named = |roots: &[_]| Filter {
        model: Some("scoring".to_owned()),
        model_roots: roots.to_vec(),
        ..Filter::default()
    };
    assert_eq!(found(&database, &named(&roots)), both);
    assert_eq!(database.totals(&named(&roots)).unwrap().all.total(), 2);

    // An import that has lost its name unnoticed may be one of them.
    assert_eq!(found(&database, &named(&roots[1..])), both[1..]);
    assert!(database.require_no_nameless_match(&named(&roots[1..]), &roots[..1]).is_err());
    database.require_no_nameless_match(&named(&roots), &roots[..1]).unwrap();
    assert_eq!(database.erase(&named(&roots), &officer()).unwrap(), 2);
    database.require_no_nameless_match(&named(&roots[1..]), &roots[..1]).unwrap();
}

fn pages_and_exports_have_each_record_once(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let requests: Vec<Request> =
        (0..700).map(|at| application(&format!("{at}"), "a\nloan")).collect();
    let results = [(); 3].map(|()| lender.run(&database, &lender.models[0], &requests).unwrap());
    let answers = results.iter().flat_map(|result| result.answers());
    let proofs: Vec<Proof> = answers.map(|answer| answer.proof().unwrap()).collect();

    let mut listed: Vec<RecordId> = Vec::new();
    loop {
        let page = database.find(&Filter::default(), listed.last().copied(), 333).unwrap();
        if page.is_empty() {
            break;
        }
        listed.extend(page.iter().map(|record| record.id));
    }
    assert_eq!(listed, results.iter().flat_map(ids).collect::<Vec<_>>());
    assert!(exported(&database, &Filter::default()) == proofs);
    let line = json_line(&proofs[1]);
    assert_eq!(line.find('\n'), Some(line.len() - 1));
    assert_eq!(Proof::parse(line.as_bytes()).unwrap(), proofs[1]);
}

fn records_of_an_earlier_wallet_are_found_and_erased(backend: &mut Backend) {
    let mut lender = Lender::start();
    let old = lender.decide(&backend.open(), &[application("2027-114", "Erika Mustermann")]);
    lender.wallet = Wallet::dev("client-2").unwrap();
    let database = backend.open();
    let new = lender.decide(&database, &[application("2027-114", "Erika Mustermann, again")]);

    let both = records(&database, &case("2027-114"));
    assert_eq!([both[0].id, both[1].id], [old[0], new[0]]);
    assert_ne!(both[0].wallet, both[1].wallet);
    assert!(backend.holds("Mustermann"));
    assert_eq!(database.erase(&case("2027-114"), &officer()).unwrap(), 2);
    assert!(!backend.holds("Mustermann"));
}

fn a_copy_has_the_dates_of_the_blocks(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let result = lender.run(&database, &lender.models[0], &[application("1", "a loan")]).unwrap();
    let proof = result.answer().unwrap().proof().unwrap();
    let decided = proof.statement().time_ms;
    let today = palisade_clock::wall();
    assert!(decided.0 + DAY_MS < today.0, "the example chain is older than a day");

    let copy = backend.copy();
    assert_eq!(records(&copy, &case("1"))[0].time, decided);
    assert_eq!(exported(&copy, &day_of(decided)), [proof]);
    assert_eq!(found(&copy, &day_of(today)), []);
    // The copy goes on where the original has stopped.
    assert_eq!(lender.decide(&copy, &[application("2", "a loan")]), found(&copy, &case("2")));
}

#[test]
fn a_backup_is_one_private_file_and_replaces_none() {
    let backend = Backend::sqlite();
    let database = backend.open();
    let ids = Lender::start().decide(&database, &[application("1", "a loan")]);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("it's a backup.db");
    database.backup(&file).unwrap();
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    for file in [&file, &backend.file()] {
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
    database.erase(&case("1"), &officer()).unwrap();
    assert!(database.backup(&file).is_err());
    assert_eq!(found(&Database::open(Location::sqlite(file)), &case("1")), ids);
}

on_both!(
    each_filter_selects_its_records,
    a_reference_matches_only_itself,
    each_spelling_of_a_case_finds_and_erases_all_others,
    a_local_name_selects_each_import_that_has_had_it,
    pages_and_exports_have_each_record_once,
    records_of_an_earlier_wallet_are_found_and_erased,
    a_copy_has_the_dates_of_the_blocks,
);

#[test]
#[ignore = "needs the programs of PostgreSQL"]
fn a_page_of_a_frequent_decision_reads_only_its_own_records_in_postgres() {
    let mut backend = Backend::start_postgres();
    let database = backend.open();
    Lender::start().decide(&database, &[application("1", "a loan")]);
    backend.sql(
        "INSERT INTO records SELECT id + n, job, time_ms + n, model, state, call, position + n, NULL,
             decision_hash, is_error, body, body_bytes
         FROM records, generate_series(1, 20000) AS n;
         ANALYZE",
    );
    let filter = Filter { from: Some(TimeMs(1)), ..with_decision("approved") };
    assert_eq!(database.find(&filter, None, 1_000).unwrap().len(), 1_000);
    // A session reports what it has read when it ends.
    drop(database);
    let server = backend.postgres().unwrap();
    let read = "SELECT SUM(idx_tup_read) FROM pg_stat_user_indexes WHERE relname = 'records'";
    let reported = || server.sql(read).parse::<u64>().ok().filter(|rows| *rows >= 1_000);
    let rows = palisade_clock::poll(crate::server::START_TIMEOUT, reported).unwrap();
    assert!(rows < 2_000, "{rows}");
}
