//! A table as lines of JSON with a list for each column, from which a program builds a data frame
//! without making an object for each row.

use std::borrow::Cow;

use indexmap::IndexMap;
use palisade_requests::Json;
use serde::Serialize;

use super::InputColumns;
use super::scan::{IdTexts, TableRow};
use crate::Result;

#[derive(Serialize)]
struct Line<'a> {
    columns: Columns<'a>,
}

#[derive(Default, Serialize)]
struct Columns<'a> {
    reference: Vec<Option<&'a str>>,
    /// Unix time in seconds.
    time: Vec<u64>,
    model: Vec<&'a str>,
    decision: Vec<Option<Cow<'a, str>>>,
    score: Vec<Option<f32>>,
    reasons: Vec<Vec<Cow<'a, str>>>,
    error: Vec<Option<String>>,
    state: Vec<&'static str>,
    id: Vec<String>,
    #[serde(flatten)]
    inputs: IndexMap<String, Json>,
}

pub(super) fn line(rows: &[TableRow], inputs: Option<&InputColumns>) -> Result<Vec<u8>> {
    let mut columns = Columns::default();
    let mut ids = IdTexts::default();
    for row in rows {
        let outcome = row.outcome()?;
        columns.reference.push(row.reference.as_deref());
        columns.time.push(row.time.0 / 1_000);
        columns.model.push(&row.model);
        columns.decision.push(outcome.decision);
        columns.score.push(outcome.score);
        columns.reasons.push(outcome.reasons);
        columns.error.push(outcome.error);
        columns.state.push(row.state.name());
        columns.id.push(ids.of(row.id));
    }
    if let Some(inputs) = inputs {
        let mut lists = Vec::from_iter(inputs.names().map(|_| Vec::with_capacity(rows.len())));
        for row in rows {
            for (list, cell) in lists.iter_mut().zip(inputs.cells_of(row)?) {
                list.push(cell);
            }
        }
        columns.inputs = inputs.names().zip(lists.into_iter().map(Json::Array)).collect();
    }
    let mut line = serde_json::to_vec(&Line { columns }).expect("all keys are strings");
    line.push(b'\n');
    Ok(line)
}

/// It also tells a reader that the table is complete.
pub(super) fn last_line(open_jobs: usize) -> Vec<u8> {
    format!("{{\"open_jobs\":{open_jobs}}}\n").into()
}
