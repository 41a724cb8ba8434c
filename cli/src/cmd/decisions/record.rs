//! Shows records as text and as JSON.

use std::collections::BTreeMap;

use anyhow::Result;
use palisade_api::printable;
use palisade_clock::timestamp::rfc3339;
use palisade_models::ModelStore;
use palisade_protocol::digest::Digest;
use palisade_protocol::names::ListingName;
use palisade_protocol::units::TimeMs;
use palisade_records::{
    DecisionRecord, InputColumns, Inputs, RecordContent, RecordState, decode_response,
};
use palisade_sdk::requests::{Json, RequestBody};
use palisade_sdk::{Request, Response};
use serde::Serialize;

use super::short_id;
use crate::answers::answer::answer_lines;
use crate::text::columns;

/// What a table shows for a missing value.
pub(super) const NONE: &str = "-";
/// The most characters of a model's name, a decision or an input in a list, so that one cannot widen all rows.
const CELL_CHARS_MAX: usize = 60;

/// A record without its request and response.
#[derive(Serialize)]
pub(super) struct RecordDocument<'a> {
    id: String,
    reference: Option<&'a str>,
    time: String,
    model: String,
    model_name: Option<&'a str>,
    decision: Option<&'a str>,
    is_error: bool,
    state: RecordState,
    expires: Option<String>,
    chain: String,
    wallet: String,
}

impl<'a> From<&'a DecisionRecord> for RecordDocument<'a> {
    fn from(record: &'a DecisionRecord) -> Self {
        Self {
            id: record.id.to_string(),
            reference: record.reference.as_deref(),
            time: timestamp(record.time),
            model: record.model.to_string(),
            model_name: record.model_name.as_deref(),
            decision: record.decision.as_deref(),
            is_error: record.is_error,
            state: record.state,
            expires: record.expires.map(timestamp),
            chain: record.chain.to_string(),
            wallet: record.wallet.to_string(),
        }
    }
}

/// A record with its request and response.
#[derive(Serialize)]
pub(super) struct ShownRecord<'a> {
    #[serde(flatten)]
    document: RecordDocument<'a>,
    request: Option<Request>,
    response: Option<Response>,
    #[serde(skip)]
    record: &'a DecisionRecord,
}

impl<'a> ShownRecord<'a> {
    pub(super) fn new(content: &'a RecordContent) -> Result<Self> {
        let record = &content.record;
        let request = content.request.as_deref().and_then(|it| Request::from_bytes(it).ok());
        let response = content.response.as_deref().map(|it| decode_response(record.id, it));
        Ok(Self { document: record.into(), request, response: response.transpose()?, record })
    }

    /// Texts of other people are indented or follow a label, so that none can pose as a line of this program.
    pub(super) fn to_text(&self, names: &ImportNames) -> String {
        let record = self.record;
        let until = record
            .expires
            .map_or_else(|| "for ever".to_owned(), |at| format!("until {}", clock(at)));
        let state = match record.state {
            RecordState::Kept => format!("kept {until}"),
            RecordState::Unanswered => format!("kept {until}, but its answer was lost"),
            RecordState::Erased => "erased".to_owned(),
            RecordState::Expired => "erased, because its retention period has ended".to_owned(),
            RecordState::Unstored => "never stored, as its sender asked".to_owned(),
        };
        let model = names.of(record).map_or_else(|| record.model.to_string(), printable);
        let head = [
            [
                "Case".to_owned(),
                record.reference.as_deref().map_or_else(|| NONE.to_owned(), printable),
            ],
            ["Decided".to_owned(), clock(record.time)],
            ["Model".to_owned(), model],
            ["Id".to_owned(), record.id.to_string()],
            ["Record".to_owned(), state],
        ];
        let mut lines = vec![columns(&head)];
        if let Some(response) = &self.response {
            lines.push("Answer".to_owned());
            let answer = answer_lines(self.request.as_ref(), response);
            lines.extend(answer.iter().map(|line| format!("  {line}")));
        }
        if let Some(request) = &self.request {
            lines.push("Request".to_owned());
            lines
                .extend(request_lines(request).iter().map(|line| format!("  {}", printable(line))));
        }
        lines.join("\n")
    }
}

/// Not escaped yet.
fn request_lines(request: &Request) -> Vec<String> {
    if let RequestBody::Table { row } = &request.body {
        return row.iter().map(|(column, value)| format!("{column}: {value}")).collect();
    }
    let Ok(serde_json::Value::Object(members)) = serde_json::to_value(&request.body) else {
        return Vec::new();
    };
    let given = members.iter().filter(|(_, value)| !value.is_null());
    given.map(|(name, value)| format!("{name}: {value}")).collect()
}

/// `inputs` is empty, or has those of each record. The reference comes last, so that spaces in it cannot
/// imitate the other columns, and the texts among the inputs are quoted.
pub(super) fn list(
    records: &[DecisionRecord],
    inputs: &[Option<Inputs>],
    names: &ImportNames,
) -> String {
    let mut input_columns = InputColumns::default();
    inputs.iter().flatten().for_each(|inputs| input_columns.add(inputs));
    let cell = |text: &str| format!("{:.CELL_CHARS_MAX$}", printable(text));
    let row = |(position, record): (usize, &DecisionRecord)| {
        let decision = match record.state {
            RecordState::Kept if record.is_error => "(error)".to_owned(),
            RecordState::Kept => cell(record.decision.as_deref().unwrap_or(NONE)),
            state => format!("({})", state.name()),
        };
        let model =
            names.of(record).map_or_else(|| format!("{:.12}", record.model.to_string()), cell);
        let reference = printable(record.reference.as_deref().unwrap_or(NONE));
        let values = input_columns.cells(inputs.get(position).cloned().flatten());
        let values = values.iter().map(|value| match value {
            Json::Null => NONE.to_owned(),
            value => cell(&value.to_string()),
        });
        let own = [short_id(record.id), clock(record.time), model, decision];
        Vec::from_iter(own.into_iter().chain(values).chain([reference]))
    };
    let mut header = Vec::from(["ID", "DECIDED", "MODEL", "DECISION"].map(str::to_owned));
    header.extend(input_columns.names().map(|name| cell(&name)).chain(["CASE".to_owned()]));
    let mut rows = vec![header];
    rows.extend(records.iter().enumerate().map(row));
    columns(&rows)
}

/// The names that `model import` has given to models on this machine. No record has them.
pub(super) struct ImportNames(BTreeMap<Digest, String>);

impl ImportNames {
    pub(super) fn of_user() -> Self {
        let imports = ModelStore::of_user().list().into_iter();
        Self(imports.map(|import| (import.root, import.name)).collect())
    }

    /// What a person calls the model of a record: its listing, else the name of its import, else the name in
    /// its manifest.
    fn of<'a>(&'a self, record: &'a DecisionRecord) -> Option<&'a str> {
        let recorded = record.model_name.as_deref();
        let listing = recorded.filter(|name| name.parse::<ListingName>().is_ok());
        listing.or(self.0.get(&record.model).map(String::as_str)).or(recorded)
    }
}

/// `2027-03-03T09:12:45Z`
pub(super) fn timestamp(time: TimeMs) -> String {
    rfc3339(time.0 / 1_000)
}

/// `2027-03-03 09:12:45 UTC`
pub(super) fn clock(time: TimeMs) -> String {
    timestamp(time).replace('T', " ").replace('Z', " UTC")
}
