//! Goal: a table has each record once, with what its proof says, however its pages fall. It has inputs
//! only on request, and never those of an erased record.

use palisade_records::access_log::AccessAction;
use palisade_records::{Database, ExportFile, ExportFormat, ExportOptions, Filter, RecordId};
use palisade_sdk::{JobEnding, JobOrder};
use palisade_sdk_fixtures::example::genesis;
use serde_json::{Value, json};

use crate::harness::{Backend, case, logged, officer, with_decision};
use crate::lender::{Lender, RISKY, TRAP, application};

const COLUMNS: ExportFormat = ExportFormat::Columns { open_jobs: 0 };

fn open(database: &Database, filter: &Filter, format: ExportFormat, inputs: bool) -> ExportFile {
    let options =
        ExportOptions { format, has_inputs: inputs, words: |_, _| vec!["words".to_owned()] };
    ExportFile::new(database, filter, options, officer()).unwrap()
}

fn text(mut file: ExportFile) -> String {
    let parts = std::iter::from_fn(|| file.next_part().unwrap());
    String::from_utf8(Vec::from_iter(parts).concat()).unwrap()
}

fn json_lines(file: ExportFile) -> Vec<Value> {
    text(file).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn logged_ids(database: &Database, action: AccessAction) -> Vec<RecordId> {
    logged(database, action).into_iter().flat_map(|entry| entry.records).collect()
}

fn a_table_shows_outcomes_and_on_request_inputs(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let requests = [("007", RISKY), ("2", "=1+1"), ("3", TRAP), ("4", "secret")];
    let ids = lender.decide(&database, &requests.map(|(case, text)| application(case, text)));
    database.erase(&case("4"), &officer()).unwrap();
    let all = Filter::default();

    let plain = json_lines(open(&database, &all, COLUMNS, false));
    let columns = &plain[0]["columns"];
    assert_eq!(columns["reference"], json!(["007", "2", "3", null]));
    assert_eq!(columns["decision"], json!(["declined", "approved", null, null]));
    assert_eq!(columns["score"], json!([0.75, 0.25, null, null]));
    assert_eq!(columns["state"], json!(["kept", "kept", "kept", "erased"]));
    assert_eq!(columns["id"], json!(Vec::from_iter(ids.iter().map(RecordId::to_string))));
    assert!(columns["error"][2].is_string() && columns.get("input").is_none());
    assert_eq!(plain[1..], [json!({"open_jobs": 0})]);
    assert_eq!(logged_ids(&database, AccessAction::List), ids);
    assert_eq!(logged_ids(&database, AccessAction::Read), []);

    let with_inputs = json_lines(open(&database, &all, COLUMNS, true));
    assert_eq!(with_inputs[0]["columns"]["input"], json!([RISKY, "=1+1", TRAP, null]));
    assert_eq!(logged_ids(&database, AccessAction::Read), ids);

    let csv = text(open(&database, &all, ExportFormat::Csv, true));
    let lines = Vec::from_iter(csv.lines());
    assert!(lines[0].ends_with(r#""state","id","input""#), "{csv}");
    assert!(lines[1].starts_with(r#""007","#) && lines[1].contains(r#","declined",0.75,"#));
    assert!(lines[2].ends_with(r#","'=1+1""#) && lines[3].contains(r#","words","kept","#));
    assert!(lines[4].ends_with(&format!(r#","erased","{}","#, ids[3])), "{csv}");
    assert_eq!(logged_ids(&database, AccessAction::Export), ids);
}

fn an_unanswered_request_has_its_inputs_and_no_outcome(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let journal = database.journal(&genesis());
    let requests = [application("1", RISKY)];
    let order = JobOrder::new(&lender.models[0], &requests);
    let client = lender.client(journal.clone());
    let job = client.submit(&lender.wallet, &order).unwrap().wait_for_end(|_| {}).unwrap().job();
    journal.close_job(&job, JobEnding::Unanswered(None)).unwrap();

    let columns = &json_lines(open(&database, &case("1"), COLUMNS, true))[0]["columns"];
    let row = ["reference", "state", "input", "decision", "error"].map(|name| &columns[name][0]);
    assert_eq!(json!(row), json!(["1", "unanswered", RISKY, null, null]));
    let totals = database.totals(&Filter::default()).unwrap().all;
    assert_eq!((totals.unanswered, totals.erased), (1, 0));
}

fn large_records_make_short_pages_and_none_is_lost(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    // The response repeats the text, so these have 4 MB together.
    let long = format!("{RISKY} {}", "x".repeat(50_000));
    let mut ids = Vec::new();
    for job in 0..4 {
        let requests = (0..10).map(|index| application(&format!("{job}/{index}"), &long));
        ids.extend(lender.decide(&database, &Vec::from_iter(requests)));
        lender.decide(&database, &[application(&job.to_string(), "fine")]);
    }
    let lines = json_lines(open(&database, &with_decision("declined"), COLUMNS, false));
    let pages = Vec::from_iter(lines.iter().filter_map(|line| line["columns"]["id"].as_array()));
    assert!(pages.len() > 1);
    let listed = pages.into_iter().flatten().map(|id| id.as_str().unwrap().parse().unwrap());
    assert_eq!(listed.collect::<Vec<RecordId>>(), ids);
}

fn inputs_that_came_after_the_header_are_not_dropped_silently(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    lender.decide(&database, &[application("1", "fine")]);
    let mut file = open(&database, &case("2"), ExportFormat::Csv, true);
    lender.decide(&database, &[application("2", "fine")]);
    assert!(file.next_part().unwrap_err().detail.contains("other inputs"));
}

on_both!(
    a_table_shows_outcomes_and_on_request_inputs,
    an_unanswered_request_has_its_inputs_and_no_outcome,
    large_records_make_short_pages_and_none_is_lost,
    inputs_that_came_after_the_header_are_not_dropped_silently,
);
