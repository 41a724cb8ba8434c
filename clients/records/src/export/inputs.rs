//! [`Inputs`]: what a model was given, and the [`InputColumns`] in which a table shows it.

use std::collections::BTreeSet;

use indexmap::{IndexMap, IndexSet};
use palisade_api::{ErrorCode, Problem};
use palisade_requests::{Json, Request, RequestError};
use serde::{Deserialize, Serialize};

use super::scan::{TableRow, TableScan};
use crate::{Database, Filter, Result};

/// The name of the column for models that take no row, and the beginning of all other names. No column of
/// our own begins so, and neither does a formula.
const INPUT: &str = "input";

/// What a request gives its model, without the settings.
#[derive(Clone, Serialize)]
#[serde(untagged)]
#[expect(missing_debug_implementations, reason = "it holds applicants' data")]
pub enum Inputs {
    /// Of a table model.
    Row(IndexMap<String, Json>),
    /// Of any other: its only text, or else its texts or its chat as JSON. `None` for tensors.
    Text(Option<String>),
}

/// The members of a [`Request`] that its model reads.
#[derive(Deserialize, Serialize)]
struct GivenMembers {
    #[serde(skip_serializing)]
    row: Option<IndexMap<String, Json>>,
    #[serde(skip_serializing)]
    prompt: Option<Json>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pair: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    query: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    documents: Option<Vec<String>>,
}

impl Inputs {
    /// `None` if the bytes are no request, which a sender can pay for all the same.
    #[must_use]
    pub fn of(request: &[u8]) -> Option<Self> {
        let json = request.get(..Request::json_len(request))?;
        Some(match serde_json::from_slice::<GivenMembers>(json).ok()? {
            GivenMembers { row: Some(row), .. } => Self::Row(row),
            GivenMembers { prompt: Some(prompt), .. } => {
                let text = prompt.get("text").and_then(Json::as_str);
                Self::Text(Some(text.map_or_else(|| prompt.to_string(), str::to_owned)))
            }
            GivenMembers { text, pair: None, query: None, .. } => Self::Text(text),
            several => Self::Text(serde_json::to_string(&several).ok()),
        })
    }
}

/// `input` if a model takes no row, and then `input.NAME` for each column of the table models. Models share
/// the columns that have the same name.
#[derive(Debug, Default)]
pub struct InputColumns {
    has_text: bool,
    /// In the order of their appearance.
    row: IndexSet<String>,
}

impl InputColumns {
    /// Adds the columns that these inputs need.
    pub fn add(&mut self, inputs: &Inputs) {
        match inputs {
            Inputs::Row(row) => self.row.extend(row.keys().cloned()),
            Inputs::Text(_) => self.has_text = true,
        }
    }

    pub fn names(&self) -> impl Iterator<Item = String> {
        let of_rows = self.row.iter().map(|name| format!("{INPUT}.{name}"));
        self.has_text.then(|| INPUT.to_owned()).into_iter().chain(of_rows)
    }

    /// A value for each of [`Self::names`], which is null where the inputs have none.
    #[must_use]
    pub fn cells(&self, inputs: Option<Inputs>) -> Vec<Json> {
        let first = usize::from(self.has_text);
        let mut cells = vec![Json::Null; first + self.row.len()];
        match inputs {
            Some(Inputs::Text(Some(text))) if self.has_text => cells[0] = Json::String(text),
            Some(Inputs::Row(row)) => {
                for (name, value) in row {
                    if let Some(position) = self.row.get_index_of(&name) {
                        cells[first + position] = value;
                    }
                }
            }
            _ => {}
        }
        cells
    }

    /// Validators answer only rows with exactly the model's columns, so one answered request tells those
    /// of a model. Its first other request counts too, because there may be no answered one.
    pub(super) fn of_records(database: &Database, filter: &Filter) -> Result<Self> {
        let mut columns = Self::default();
        let mut scan = TableScan::new(database, filter, 0);
        let mut sampled = BTreeSet::new();
        loop {
            let rows = scan.next_page()?;
            if rows.is_empty() {
                return Ok(columns);
            }
            for row in &rows {
                let kind = (row.model_row, is_answered(row));
                if scan.skipped_models.contains(&row.model_row) || sampled.contains(&kind) {
                    continue;
                }
                let Some(inputs) = row.inputs() else { continue };
                columns.add(&inputs);
                sampled.insert(kind);
                if is_answered(row) {
                    scan.skipped_models.insert(row.model_row);
                }
            }
        }
    }

    /// As [`Self::cells`], for columns that come from [`Self::of_records`].
    ///
    /// # Errors
    /// If the record is of a model that had none then. Empty cells would pass for missing values.
    pub(super) fn cells_of(&self, row: &TableRow) -> Result<Vec<Json>> {
        let inputs = row.inputs();
        let has_columns = match &inputs {
            Some(Inputs::Row(values)) => values.keys().all(|name| self.row.contains(name)),
            Some(Inputs::Text(_)) => self.has_text,
            None => true,
        };
        if !has_columns && is_answered(row) {
            let text = "a model with other inputs got its first record while the table was written";
            return Err(Problem::new(ErrorCode::RecordsUnavailable, text).hint("Try again."));
        }
        Ok(self.cells(inputs))
    }
}

fn is_answered(row: &TableRow) -> bool {
    row.response().is_some_and(|response| RequestError::code_of(response).is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_task_shows_what_its_model_has_read() {
        for (request, shown) in [
            (r#"{"task":"table","row":{"b":1,"a":null},"reference":"7"}"#, r#"{"b":1,"a":null}"#),
            (r#"{"task":"classification","text":"a","pair":null,"truncate":null}"#, r#""a""#),
            (r#"{"text":"a","pair":"b"}"#, r#""{\"text\":\"a\",\"pair\":\"b\"}""#),
            (r#"{"query":"a","documents":["b"]}"#, r#""{\"query\":\"a\",\"documents\":[\"b\"]}""#),
            (r#"{"task":"generation","prompt":{"text":"a"},"max_tokens":9}"#, r#""a""#),
            (r#"{"task":"generation","prompt":{"tokens":[1]}}"#, r#""{\"tokens\":[1]}""#),
            ("{\"task\":\"tensors\",\"tensors\":[]}\n\0\0", "null"),
        ] {
            let inputs = Inputs::of(request.as_bytes()).unwrap();
            assert_eq!(serde_json::to_string(&inputs).unwrap(), shown);
        }
        assert!(Inputs::of(b"\xff").is_none());
    }
}
