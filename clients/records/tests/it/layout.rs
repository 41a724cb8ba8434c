//! Goal: a record is small, and its proof is the one that was issued, whatever happens to its neighbours.

use std::collections::BTreeSet;

use palisade_protocol::job_files::RequestLimits;
use palisade_records::{Database, Filter, RecordId};
use palisade_sdk::proof::Proof;
use palisade_sdk::requests::{Card, RequestBody, Row};
use palisade_sdk::{ModelHandle, PushOrder, Request, Response, Wallet};
use palisade_sdk_fixtures::fake_node::example_model;
use serde_json::{Value, json};

use crate::harness::{Backend, case, officer};
use crate::lender::{Lender, TRAP, application};

const LOANS: &str = include_str!("../../../../examples/credit/loans.csv");
/// With all indexes, in SQLite.
const DECISION_BYTES_MAX: u64 = 900;

fn issue(lender: &Lender, database: &Database, requests: &[Request]) -> Vec<Proof> {
    let result = lender.run(database, &lender.models[0], requests).unwrap();
    result.answers().map(|answer| answer.proof().unwrap()).collect()
}

/// Reads all proofs in each way, and compares their bytes.
#[track_caller]
fn assert_has_proofs(database: &Database, expected: &[Proof]) {
    let files = |proofs: Vec<Proof>| Vec::from_iter(proofs.iter().map(Proof::to_bytes));
    let exported = database.export(&Filter::default()).flat_map(Result::unwrap);
    assert!(files(exported.map(|(_, proof)| proof).collect()) == files(expected.to_vec()));

    // This order jumps from job to job.
    let mut mixed = expected.to_vec();
    mixed.sort_by_key(Proof::index);
    let by_ids = database.proofs(&Vec::from_iter(mixed.iter().map(RecordId::of))).unwrap();
    assert!(files(by_ids.into_iter().map(|(_, proof)| proof).collect()) == files(mixed));

    let mut export = database.export(&Filter::default());
    let pages = std::iter::repeat_with(|| export.next_lines().unwrap());
    let pages = pages.take_while(|(records, _)| !records.is_empty());
    let lines = Vec::from_iter(pages.flat_map(|(_, lines)| lines));
    let on_one_line = |file: Vec<u8>| -> String {
        String::from_utf8(file).unwrap().split('\n').map(str::trim_start).chain(["\n"]).collect()
    };
    let expected_lines: String = expected.iter().map(Proof::to_bytes).map(on_one_line).collect();
    assert!(lines == expected_lines.as_bytes());
}

fn a_proof_is_the_one_that_was_issued_also_beside_erased_ones(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let texts = ["a loan", "two  spaces", "M\u{fc}ller \u{200b}\"\\\n", TRAP, &"long ".repeat(900)];
    let mut proofs = Vec::new();
    for count in [1, 2, 3, 7, 64, 65] {
        let request = |at: usize| application(&(at % 3).to_string(), texts[at % texts.len()]);
        proofs.extend(issue(&lender, &database, &Vec::from_iter((0..count).map(request))));
    }
    assert_has_proofs(&database, &proofs);

    database.erase(&case("1"), &officer()).unwrap();
    for proof in proofs.iter_mut().filter(|proof| proof.index().unwrap() % 3 == 1) {
        *proof = proof.clone().without_request().without_response();
    }
    assert_has_proofs(&database, &proofs);
    for proof in &proofs {
        let (_, built) = database.proof(RecordId::of(proof)).unwrap().unwrap();
        assert_eq!(&Proof::parse(&built.to_bytes()).unwrap(), proof);
    }
}

fn large_records_make_short_pages_of_proofs(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    // The response repeats the text, so these have 5 MB together.
    let requests = vec![application("1", &"x".repeat(50_000)); 10];
    let proofs = Vec::from_iter((0..5).flat_map(|_| issue(&lender, &database, &requests)));
    assert!(database.export(&Filter::default()).count() > 1);
    assert_has_proofs(&database, &proofs);
}

fn contents_are_those_of_the_proofs_unless_they_were_erased_since(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let proofs =
        issue(&lender, &database, &[application("1", "a car"), application("2", "a boat")]);
    let listed = database.find_newest(&Filter::default(), None, 2).unwrap();
    database.erase(&case("2"), &officer()).unwrap();

    let [erased, kept] = &database.contents(listed.clone()).unwrap()[..] else { panic!() };
    assert_eq!(kept.record, listed[1]);
    assert_eq!(kept.request.as_deref(), Some(proofs[0].request().unwrap().bytes));
    assert_eq!(kept.response.as_deref(), proofs[0].response());
    assert_eq!(Some(&erased.record), database.record(listed[0].id).unwrap().as_ref());
    assert!(erased.request.is_none() && erased.response.is_none());
}

on_both!(
    a_proof_is_the_one_that_was_issued_also_beside_erased_ones,
    large_records_make_short_pages_of_proofs,
    contents_are_those_of_the_proofs_unless_they_were_erased_since,
);

/// The applications of the credit example, without their outcome.
fn loans(year: usize) -> Vec<Request> {
    let mut lines = LOANS.lines().map(|line| line.split(','));
    let columns = Vec::from_iter(lines.next().unwrap().filter(|name| *name != "risk"));
    let request = |(number, cells): (usize, std::str::Split<'_, char>)| {
        let value = |cell: &str| cell.parse::<u32>().map_or_else(|_| json!(cell), Value::from);
        let row = columns.iter().zip(cells).map(|(name, cell)| ((*name).to_owned(), value(cell)));
        let row: Row = serde_json::from_str(&Value::Object(row.collect()).to_string()).unwrap();
        Request { reference: Some(format!("{year}-{number:06}")), ..row.into() }
    };
    lines.enumerate().map(request).collect()
}

/// Registers a model whose columns take these rows.
fn credit_model(lender: &Lender) -> ModelHandle {
    let rows = loans(0).into_iter().map(|request| serde_json::to_value(request).unwrap());
    let rows = Vec::from_iter(rows.map(|request| request["row"].clone()));
    let column = |(name, first): (&String, &Value)| {
        let values = BTreeSet::from_iter(rows.iter().filter_map(|row| row[name].as_str()));
        match first {
            Value::Number(_) => json!({"name": name, "missing": false, "type": "number"}),
            _ => json!({"name": name, "missing": false, "type": "category", "categories": values}),
        }
    };
    let columns = Vec::from_iter(rows[0].as_object().unwrap().iter().map(column));
    let card = json!({
        "task": "table", "table": {"columns": columns, "labels": ["good", "bad"]},
        "fuel": {"setup": 1_000, "terms": []},
    });
    let card: Card = serde_json::from_str(&card.to_string()).unwrap();
    let model = example_model("demo/echo").with_card(card.to_bytes()).unwrap();
    let author = Wallet::dev("client-0").unwrap();
    lender.plain_client().push_model(&author, &model, PushOrder::default()).unwrap();
    model
}

/// Answers in the shape of the credit example's model, with reasons unless it approves.
fn score(request: &Request, _: RequestLimits) -> Response {
    let RequestBody::Table { row } = &request.body else { panic!("{request:?}") };
    let bad = row["amount"].as_f64().unwrap().sqrt().fract() * 0.6;
    let band = [(0.3, "declined"), (0.15, "referred")].into_iter().find(|(from, _)| bad >= *from);
    let reasons = json!([
        {"column": "checking", "baseline": "unknown"}, {"column": "months", "baseline": 12},
        {"column": "savings", "baseline": "1000 or more"}, {"column": "amount", "baseline": 2000},
    ]);
    let response = json!({
        "type": "table",
        "decision": {
            "band": band.map_or("approved", |(_, name)| name), "label": "bad", "score": bad,
            "favourable": "low",
            "bands": [
                {"name": "approved", "from": null}, {"name": "referred", "from": 0.15},
                {"name": "declined", "from": 0.3},
            ],
        },
        "reasons": band.map(|_| reasons),
        "labels": [{"label": "good", "score": 1.0 - bad}, {"label": "bad", "score": bad}],
        "value": null,
    });
    serde_json::from_str(&response.to_string()).unwrap()
}

#[test]
fn a_credit_decision_takes_under_a_kilobyte() {
    let backend = Backend::sqlite();
    let lender = Lender::start();
    lender.chain.lock().respond = score;
    let model = credit_model(&lender);
    let database = backend.open();
    for year in 2024..2028 {
        for requests in loans(year).chunks(200) {
            lender.run(&database, &model, requests).unwrap();
        }
    }
    let records = database.find(&Filter::default(), None, usize::MAX).unwrap();
    let count = records.len() as u64;
    let payload = records.iter().map(|record| record.bytes as u64).sum::<u64>() / count;
    // Only this moves the log into the file.
    backend.sql("PRAGMA wal_checkpoint(TRUNCATE)");
    let stored = backend.file().metadata().unwrap().len() / count;
    println!(
        "figure: a decision with {payload} bytes of request and response takes {stored} bytes"
    );
    assert!(payload >= 514, "{payload}");
    assert!((100..=DECISION_BYTES_MAX).contains(&stored), "{stored}");
}
