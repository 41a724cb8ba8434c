//! Files and rows as people save them, each with the cases that it must give.

mod csv_files;
mod json_rows;
mod round_trips;
mod texts;
mod workbooks;

use palisade_inputs::{Case, Format, Input, Options, Reader, Source};
use palisade_requests::{Card, RequestBody};

const POLICY: &str = r#""policy": {"bands": [{"name": "yes"}, {"name": "no", "from": 1}]},"#;
const COLUMNS: &str = r#"
    {"name": "income", "type": "number", "missing": false},
    {"name": "late_payments", "type": "number", "missing": false},
    {"name": "job", "type": "category", "categories": ["clerk", "Bäcker"], "missing": true}"#;
/// What the files about `loans` have, unless they say otherwise.
const CLEAN: [&str; 2] = [r#"A-1: 52000 4 "clerk""#, r#"A-2: 61000.5 0 "Bäcker""#];

fn card(members: &str) -> Card {
    serde_json::from_str(&format!(r#"{{{members} "fuel": {{"setup": 0, "terms": []}}}}"#)).unwrap()
}

fn table(columns: &str) -> Card {
    card(&format!(r#""task": "table", "table": {{"labels": [], "columns": [{columns}]}},"#))
}

/// A model with a policy and a range.
fn loans() -> Card {
    card(&format!(
        r#""task": "table", {POLICY} "table": {{"labels": [], "columns": [{COLUMNS}],
        "ignored": ["customer"], "ranges": {{"late_payments": {{"min": 0, "max": 50}}}}}},"#
    ))
}

fn classifier() -> Card {
    card(r#""task": "classification","#)
}

fn source(file: impl AsRef<[u8]>) -> Source {
    Source::Bytes(file.as_ref().into())
}

fn show(case: &Case) -> String {
    let input = match &case.input {
        Input::Text(text) => text.clone(),
        Input::Request(RequestBody::Table { row }) => {
            Vec::from_iter(row.values().map(ToString::to_string)).join(" ")
        }
        Input::Request(body) => serde_json::to_string(body).unwrap(),
    };
    case.reference.as_ref().map_or(input.clone(), |reference| format!("{reference}: {input}"))
}

/// A line for each case, refusal and damage. One that an option can settle ends with that in brackets.
fn read(card: &Card, format: Format, options: Options, file: impl AsRef<[u8]>) -> Vec<String> {
    let with_setting = |text: String, cause: &palisade_inputs::Cause| match cause.setting() {
        Some(setting) => format!("{text} [{setting:?}]"),
        None => text,
    };
    let items = match Reader::new(card, options).open(&source(file), format) {
        Ok(cases) => cases.collect(),
        Err(damage) => vec![Err(damage)],
    };
    let line = |item| match item {
        Ok(Ok(case)) => show(&case),
        Ok(Err::<_, palisade_inputs::Refusal>(it)) => with_setting(it.to_string(), &it.cause),
        Err::<_, palisade_inputs::Damage>(it) => with_setting(format!("damage: {it}"), &it.cause),
    };
    items.into_iter().map(line).collect()
}

fn utf16(text: &str) -> Vec<u8> {
    "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
}
