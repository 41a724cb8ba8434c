//! Goal: nothing that stays of an erased record depends on what was erased.
//! Method: a learner gets each column of each row that belongs to a record, in whichever table, and its
//! difference from that of the record before. It predicts decisions from one such feature at a time, by the
//! nearest examples. Before the erasure it is always right; afterwards no feature may beat chance.

use std::collections::BTreeMap;

use palisade_protocol::digest::sha256;
use palisade_protocol::units::Amount;
use palisade_records::{Call, CallPart, Database, Filter, NewCases, Persistence};
use palisade_sdk::JobOrder;
use palisade_sdk_fixtures::example::genesis;
use serde_json::{Map, Value, json};

use crate::erasure::{GONE, STAYS};
use crate::harness::{Backend, case, officer};
use crate::lender::{Lender, RISKY, application};

const JOBS: usize = 8;
const JOB_REQUESTS: usize = 40;
const RECORDS: usize = JOBS * JOB_REQUESTS;
/// Over five standard deviations above chance for half of the records, since there are many features.
const ACCURACY_MAX: f64 = 0.72;

type TableRow = Map<String, Value>;
/// By the name of a feature, its value for each record.
type Features = BTreeMap<String, Vec<f64>>;

fn coin(what: &str, number: usize) -> bool {
    sha256(format!("{what} {number}").as_bytes()).0[0].is_multiple_of(2)
}

fn is_declined(number: usize) -> bool {
    coin("decision", number)
}

fn is_erased(number: usize) -> bool {
    coin("erasure", number)
}

fn reference(number: usize) -> String {
    format!("{}{number:04}", if is_erased(number) { GONE } else { STAYS })
}

/// Each request is a call of its own, as those of a gateway are. Half of them have an idempotency key.
fn decide(lender: &Lender, database: &Database, numbers: std::ops::Range<usize>) {
    let part = |number: usize| {
        let hash = |what: &str| sha256(format!("{what} {number}").as_bytes()).0;
        let call = Call {
            key: hash("key"),
            is_idempotent: coin("keyed", number),
            fingerprint: hash("fingerprint"),
            salt: hash("salt"),
            created: palisade_clock::wall(),
        };
        CallPart { call, requests: 0..1, known_jobs: Vec::new() }
    };
    let request = |number| {
        let risk = if is_declined(number) { RISKY } else { "fine" };
        application(&reference(number), &format!("{} {risk}", reference(number)))
    };
    let parts = numbers.clone().map(part).collect();
    let new = NewCases::default();
    let journal = database.journal_for(&genesis(), parts, new, Persistence::Stored, Amount::MAX);
    let requests = Vec::from_iter(numbers.map(request));
    let order = JobOrder::new(&lender.models[0], &requests);
    lender.client(journal).run(&lender.wallet, &order).unwrap();
}

/// Runs a query that gives one text, which is JSON.
fn query(backend: &Backend, text: &str) -> Value {
    let json = match backend {
        Backend::Postgres(server) => server.sql(text),
        Backend::Sqlite(_) => {
            backend.connect_to_file().query_row(text, [], |row| row.get(0)).unwrap()
        }
    };
    serde_json::from_str(&json).unwrap()
}

/// All rows of all tables, with the planner's statistics. Bytes are in hexadecimal.
fn read_all(backend: &Backend) -> BTreeMap<String, Vec<TableRow>> {
    let names =
        |text: &str| -> Vec<String> { serde_json::from_value(query(backend, text)).unwrap() };
    let mut selects = BTreeMap::new();
    if let Backend::Postgres(_) = backend {
        let tables =
            "SELECT json_agg(tablename) FROM pg_tables WHERE schemaname = current_schema()";
        for table in names(tables) {
            // The place of a row depends on the sizes of those before it.
            let rows = format!(
                "SELECT *, (ctid::text::point)[0] AS page, (ctid::text::point)[1] AS slot FROM {table}"
            );
            selects.insert(table, rows);
        }
        let statistics = "SELECT * FROM pg_stats WHERE schemaname = current_schema()";
        selects.insert("pg_stats".to_owned(), statistics.to_owned());
        for rows in selects.values_mut() {
            *rows = format!("SELECT COALESCE(json_agg(found), '[]') FROM ({rows}) AS found");
        }
    } else {
        for table in names("SELECT json_group_array(name) FROM sqlite_schema WHERE type = 'table'")
        {
            let columns =
                names(&format!("SELECT json_group_array(name) FROM pragma_table_info('{table}')"));
            let member = |name| {
                format!("'{name}', iif(typeof({name}) = 'blob', lower(hex({name})), {name})")
            };
            let members = Vec::from_iter(columns.iter().map(member)).join(", ");
            let rows = format!("SELECT json_group_array(json_object({members})) FROM {table}");
            selects.insert(table, rows);
        }
    }
    let read = |(table, text): (String, String)| {
        (table, serde_json::from_value(query(backend, &text)).unwrap())
    };
    selects.into_iter().map(read).collect()
}

/// `bodies` has the row of `private` that each record has had, which its neighbours give away.
fn features(tables: &BTreeMap<String, Vec<TableRow>>, bodies: &[Value]) -> Features {
    let find = |table: &str, column: &str, value: &Value| {
        tables[table].iter().find(|row| row[column] == *value)
    };
    let mut features = Features::new();
    for (number, body) in bodies.iter().enumerate() {
        let record = find("records", "id", &json!(number + 1)).unwrap();
        let job = find("jobs", "id", &record["job"]).unwrap();
        for (kind, row) in [
            ("record", Some(record)),
            ("body", find("private", "id", body)),
            ("job", Some(job)),
            ("input", find("private", "id", &job["input"])),
            ("leaves", find("leaves", "job", &job["id"])),
            ("charge", find("charges", "nonce", &job["nonce"])),
            ("model", find("models", "id", &record["model"])),
            ("call", find("calls", "id", &record["call"])),
            ("salt", find("private", "id", &record["call"])),
            ("claim", find("claims", "call", &record["call"])),
        ] {
            for (column, value) in row.into_iter().flatten() {
                let values = features.entry(format!("{kind}.{column}"));
                let length = value.as_str().map(|text| text.len() as f64);
                values.or_insert_with(|| vec![-1.0; RECORDS])[number] =
                    value.as_f64().or(length).unwrap_or(-1.0);
            }
        }
    }
    let steps = features.iter().map(|(name, values)| {
        let steps = values.windows(2).map(|pair| pair[1] - pair[0]);
        (format!("step of {name}"), [0.0].into_iter().chain(steps).collect())
    });
    let steps: Features = steps.collect();
    features.into_iter().chain(steps).collect()
}

/// The feature that best predicts the decisions of the erased records from those of the other examples.
fn best_feature(features: &Features, is_example: fn(usize) -> bool) -> (&str, f64) {
    let examples = Vec::from_iter((0..RECORDS).filter(|number| is_example(*number)));
    let erased = Vec::from_iter((0..RECORDS).filter(|number| is_erased(*number)));
    let accuracy = |values: &[f64]| {
        let is_right = |asked: &&usize| {
            let others = || examples.iter().filter(|example| example != asked);
            let distance = |example: &usize| (values[*example] - values[**asked]).abs();
            let least = others().map(distance).fold(f64::INFINITY, f64::min);
            let nearest = others().filter(|example| distance(example) <= least);
            let vote: i32 = nearest.map(|example| if is_declined(*example) { 1 } else { -1 }).sum();
            (vote > 0) == is_declined(**asked)
        };
        erased.iter().filter(is_right).count() as f64 / erased.len() as f64
    };
    let all = features.iter().map(|(name, values)| (name.as_str(), accuracy(values)));
    all.max_by(|one, other| one.1.total_cmp(&other.1)).unwrap()
}

fn a_learner_does_no_better_than_chance_on_erased_decisions(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    for job in 0..JOBS {
        decide(&lender, &database, job * JOB_REQUESTS..(job + 1) * JOB_REQUESTS);
    }
    // The statistics are taken while all is there, as a server takes them by itself.
    if let Some(server) = backend.postgres() {
        server.sql("ANALYZE");
    }
    let before = read_all(backend);
    let mut records = before["records"].clone();
    records.sort_by_key(|record| record["id"].as_u64());
    let bodies = Vec::from_iter(records.iter().map(|record| record["body"].clone()));
    let is_kept = |number| !is_erased(number);
    let mut control = features(&before, &bodies);
    control.retain(|name, _| name == "record.body_bytes");
    assert!(best_feature(&control, is_kept).1 > 0.99);

    for number in (0..RECORDS).filter(|number| is_erased(*number)) {
        assert_eq!(database.erase(&case(&reference(number)), &officer()).unwrap(), 1);
    }
    let after = read_all(backend);
    let features = features(&after, &bodies);
    // Somebody may know the decisions of other erased records too.
    for examples in [is_kept, is_erased] {
        let (feature, accuracy) = best_feature(&features, examples);
        assert!(accuracy < ACCURACY_MAX, "{feature} tells {accuracy} of the erased decisions");
    }

    let text = serde_json::to_string(&after).unwrap();
    assert!(text.contains(&hex::encode(STAYS)));
    assert!(!text.contains(GONE) && !text.contains(&hex::encode(GONE)));
    for (_, record) in records.iter().enumerate().filter(|(number, _)| is_erased(*number)) {
        assert!(!text.contains(&record["reference_hash"].to_string()));
    }
    // The frequency of a decision, less that among the kept records, would be that among the erased ones.
    for statistic in after.get("pg_stats").into_iter().flatten() {
        let column = statistic["attname"].as_str().unwrap();
        let is_private = statistic["tablename"] == "private" && column != "id";
        let erasable = ["reference_hash", "decision_hash", "is_error", "body_bytes"];
        assert!(!is_private && !erasable.contains(&column), "{statistic:?}");
    }
    // Bodies are compressed, so a search of their bytes is not enough.
    let proofs = database.export(&Filter::default()).flat_map(Result::unwrap);
    let lines: String = proofs.map(|(_, proof)| proof.to_line()).collect();
    assert!(lines.contains(STAYS) && !lines.contains(GONE));
}

on_both!(a_learner_does_no_better_than_chance_on_erased_decisions);
