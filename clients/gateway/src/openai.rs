//! The routes of the OpenAI API. A field that is not supported is refused by its name.

mod embeddings;
mod generation;

use std::collections::BTreeMap;

use palisade_models::{Entry, TextCodec};
use palisade_proof::{Card, Note};
use palisade_sdk::Input;
use serde::Serialize;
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
/// Far more than the average bytes of a token in any real text.
const TOKEN_BYTES_MAX: usize = 128;

/// The entries of a [`Note`], each named after the field of the request that it comes from.
type NoteEntries = Vec<(String, String)>;

/// OpenAI's model object, with three fields of our own.
#[derive(Serialize)]
struct ModelObject {
    id: String,
    object: &'static str,
    created: u64,
    owned_by: &'static str,
    root: String,
    /// `None` for a model that takes only tensors.
    task: Option<&'static str>,
    /// `None` for a model that was imported from an ONNX file.
    precision: Option<&'static str>,
}

pub(crate) fn models(gateway: &Gateway) -> Response {
    let data: Vec<_> =
        gateway.catalog.list().into_iter().map(|model| describe(gateway, model)).collect();
    Response::json(&json!({ "object": "list", "data": data }))
}

pub(crate) fn model(gateway: &Gateway, name: &str) -> Result<Response> {
    Ok(Response::json(&json!(describe(gateway, gateway.catalog.find(name)?))))
}

fn describe(gateway: &Gateway, model: Entry) -> ModelObject {
    let manifest = gateway.catalog.manifest(&model.name).ok();
    let card = manifest.and_then(|manifest| Card::from_bytes(&manifest.card));
    ModelObject {
        id: model.name,
        object: "model",
        created: 0,
        owned_by: "palisade",
        root: model.root.to_string(),
        task: card.as_ref().map(|card| card.task.name()),
        precision: card.and_then(|card| card.origin).map(|origin| origin.precision.name()),
    }
}

/// Refuses a text that is far too long, before the tokenizer spends time and memory on it.
fn check_length(codec: &TextCodec, param: &str, bytes: usize) -> Result<()> {
    let max = codec.config.tokens_max;
    if bytes / TOKEN_BYTES_MAX > max as usize {
        return Err(Refusal::too_long(
            param,
            format!("{bytes} bytes; the model takes {max} tokens"),
        ));
    }
    Ok(())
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
