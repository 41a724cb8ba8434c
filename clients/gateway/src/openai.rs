//! The routes of the OpenAI API. A field that is not supported is refused by its name.

mod embeddings;
mod generation;

use std::collections::BTreeMap;

use palisade_models::Entry;
use palisade_proof::Note;
use palisade_sdk::Input;
use serde_json::{Value, json};

pub(crate) use self::embeddings::embeddings;
pub(crate) use self::generation::{chat, completions};
use crate::Gateway;
use crate::error::{Refusal, Result};
use crate::fields::Fields;
use crate::payer::{Job, Salt};
use crate::server::Response;

/// OpenAI's limits for `metadata`.
const METADATA_ENTRIES_MAX: usize = 16;
const METADATA_KEY_CHARS_MAX: usize = 64;
const METADATA_VALUE_CHARS_MAX: usize = 512;

/// The entries of a [`Note`], each named after the field of the request that it comes from.
type NoteEntries = Vec<(String, String)>;

pub(crate) fn models(gateway: &Gateway) -> Response {
    let data: Vec<Value> = gateway.catalog.list().iter().map(describe).collect();
    Response::json(&json!({ "object": "list", "data": data }))
}

pub(crate) fn model(gateway: &Gateway, name: &str) -> Result<Response> {
    Ok(Response::json(&describe(&gateway.catalog.find(name)?)))
}

fn describe(model: &Entry) -> Value {
    let root = model.root.to_string();
    json!({ "id": model.name, "object": "model", "created": 0, "owned_by": "palisade", "root": root })
}

/// The job with number `part` of a request. Its secret commits to the note.
fn job_of(input: &Input, entries: NoteEntries, salt: &Salt, part: usize) -> Job {
    let note = Note { salt: salt.derive(&format!("job {part}")), entries };
    let input = input.with_secret(&note.job_secret());
    Job { input, outputs: Vec::new(), fuel_limit: None, note: Some(note) }
}

fn read_metadata(fields: &mut Fields) -> Result<NoteEntries> {
    let metadata: BTreeMap<String, String> = fields.optional("metadata")?.unwrap_or_default();
    let fits = |(key, value): (&String, &String)| {
        key.chars().count() <= METADATA_KEY_CHARS_MAX
            && value.chars().count() <= METADATA_VALUE_CHARS_MAX
    };
    if metadata.len() > METADATA_ENTRIES_MAX || !metadata.iter().all(fits) {
        let why = format!(
            "must have at most {METADATA_ENTRIES_MAX} entries, with keys of up to \
             {METADATA_KEY_CHARS_MAX} characters and values of up to {METADATA_VALUE_CHARS_MAX}"
        );
        return Err(Refusal::invalid("metadata", why));
    }
    Ok(metadata.into_iter().map(|(key, value)| (format!("metadata.{key}"), value)).collect())
}

/// One text, or a list of them; `None` for anything else.
fn texts_of(value: Value) -> Option<Vec<String>> {
    match value {
        Value::String(text) => Some(vec![text]),
        list => serde_json::from_value(list).ok(),
    }
}
