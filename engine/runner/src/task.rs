//! Answers one request: decodes and checks it, and passes it to the code of its task.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::task::Poll;

use palisade_protocol::job_files::RESPONSE_BYTES_MIN;
use palisade_protocol::manifest::ModelManifest;
use palisade_requests::cost::{JSON_BYTE_FUEL, REQUEST_BYTE_FUEL, padded_row_bytes};
use palisade_requests::{
    Card, CodedRow, JSON_BYTES_MAX, OUTPUTS_MAX, Request, RequestBody, RequestError, Response, Task,
};
use palisade_text::Text;

use crate::context::{RequestContext, RequestFailure, TextModel};
use crate::encoder::Encoder;
use crate::row_runs::RowRuns;
use crate::table::TableModel;
use crate::{generation, tensor};

/// Memory for parsing a byte of JSON. The parser buffers all values twice, and a list takes two bytes.
const JSON_BYTE_MEMORY: u64 = 256;
/// Fuel for each list or object below [`PLAIN_DEPTH`]. It takes two bytes, but three allocations.
const NESTED_FUEL: u64 = 800;
/// Only chats and formats are deeper, and their fuel limits allow for it.
const PLAIN_DEPTH: u32 = 4;
/// Fuel for comparing two names of outputs.
const NAME_FUEL: u64 = 20;

/// The parts of a model besides its graph.
pub(crate) struct Description<'a> {
    pub(crate) manifest: &'a ModelManifest,
    pub(crate) card: Option<&'a Card>,
    pub(crate) text: Option<&'a Text<'a>>,
    pub(crate) table: Option<&'a TableModel<'a>>,
}

impl Description<'_> {
    fn task(&self) -> Task {
        self.card.map_or(Task::Tensors, |card| card.task)
    }
}

/// How far a request gets without waiting for others.
pub(crate) enum Progress {
    /// The bytes of its answer.
    Answered(Vec<u8>),
    /// It has passed its check, and is neither for a row nor for tensors.
    Text(Box<Request>),
}

/// Begins with an encoded request. `coded` is what the table's reader has made of it.
pub(crate) fn begin(
    context: &mut RequestContext<'_>,
    model: &Description<'_>,
    runs: &mut RowRuns<'_>,
    bytes: &[u8],
    coded: Option<&CodedRow>,
) -> Result<Progress, RequestFailure> {
    let &Description { manifest, card, table, .. } = model;
    // Longer JSON is not parsed.
    let json = Some(Request::json_len(bytes)).filter(|json| *json <= JSON_BYTES_MAX).unwrap_or(0);
    // Parsing has no meter of its own, so its fuel and memory are taken before it begins.
    context.charge(json as u64 * JSON_BYTE_FUEL)?;
    let nested = if coded.is_some() { 0 } else { count_nested(&bytes[..json]) };
    context.charge(nested * NESTED_FUEL)?;
    context.reserve(json as u64 * JSON_BYTE_MEMORY)?;
    context.require_memory(bytes.len() as u64)?;
    if let Some((table, CodedRow { numbers, reference })) = table.zip(coded) {
        charge_padding(context, card, reference.as_deref(), json)?;
        let response = table.respond(context, runs, numbers)?;
        return encode_answer(context, card, &response).map(Progress::Answered);
    }
    let request = Request::from_bytes(bytes)
        .map_err(|error| RequestFailure::new(RequestError::Malformed, error))?;
    if let RequestBody::Tensors { outputs, .. } = &request.body {
        // `check` looks each requested name up among the outputs, and refuses more names than this.
        let comparisons = outputs.len().min(OUTPUTS_MAX) * manifest.outputs.len();
        context.charge(comparisons as u64 * NAME_FUEL)?;
    }
    request.check(manifest, card)?;
    if let RequestBody::Tensors { tensors, outputs } = request.body {
        return tensor::respond(context, tensors, &outputs, model.task()).map(Progress::Answered);
    }
    charge_padding(context, card, request.reference.as_deref(), json)?;
    let (RequestBody::Table { row }, Some(table)) = (&request.body, table) else {
        return Ok(Progress::Text(Box::new(request)));
    };
    let response = table.respond(context, runs, &table.table.encode(row)?)?;
    encode_answer(context, card, &response).map(Progress::Answered)
}

/// The bytes of the answer.
pub(crate) async fn finish(
    context: &mut RequestContext<'_>,
    model: &Description<'_>,
    progress: Progress,
) -> Result<Vec<u8>, RequestFailure> {
    let request = match progress {
        Progress::Answered(bytes) => return Ok(bytes),
        Progress::Text(request) => request,
    };
    let wrong_task = RequestError::WrongTask { model_task: model.task() };
    let (card, text) = model.card.zip(model.text).ok_or(wrong_task)?;
    let response =
        catching_panics(respond_to_text(context, TextModel { card, text }, &request)).await?;
    encode_answer(context, model.card, &response)
}

/// A short row pays as much as a long one, so that the job's public fuel says nothing about it.
fn charge_padding(
    context: &mut RequestContext<'_>,
    card: Option<&Card>,
    reference: Option<&str>,
    json_bytes: usize,
) -> Result<(), RequestError> {
    let padded_bytes = card.map_or(0, |card| padded_row_bytes(card, reference));
    let padding = padded_bytes.saturating_sub(json_bytes as u64);
    context.charge(padding * (REQUEST_BYTE_FUEL + JSON_BYTE_FUEL))
}

fn encode_answer(
    context: &mut RequestContext<'_>,
    card: Option<&Card>,
    response: &Response,
) -> Result<Vec<u8>, RequestFailure> {
    let bytes = response.to_bytes();
    context.charge_response(bytes.len() as u64)?;
    context.pad_response(bytes.len() as u64, card.map_or(0, |card| response.padded_bytes(card)))?;
    Ok(bytes)
}

/// Text code computes on one thread and cannot change the model. So its panic is the same on every host,
/// and leaves nothing behind. That of the engine may have been caused by the host, and is not caught here: the
/// graph runs while the request waits.
async fn catching_panics(
    response: impl Future<Output = Result<Response, RequestFailure>>,
) -> Result<Response, RequestFailure> {
    let mut response = pin!(response);
    let panicked = |_| {
        Poll::Ready(Err(RequestFailure::new(
            RequestError::TokenizerFailed,
            "text code has panicked",
        )))
    };
    poll_fn(|waker| {
        catch_unwind(AssertUnwindSafe(|| response.as_mut().poll(waker))).unwrap_or_else(panicked)
    })
    .await
}

async fn respond_to_text(
    context: &mut RequestContext<'_>,
    model: TextModel<'_>,
    request: &Request,
) -> Result<Response, RequestFailure> {
    let encoder = Encoder { model, request };
    match &request.body {
        RequestBody::Embedding { text, .. } => encoder.embed(context, text).await,
        RequestBody::Classification { text, pair, .. } => {
            encoder.classify(context, text, pair.as_deref()).await
        }
        RequestBody::TokenClassification { text, aggregation, .. } => {
            encoder.find_entities(context, text, *aggregation).await
        }
        RequestBody::Reranking { query, documents, document_tokens, .. } => {
            encoder.rank(context, query, documents, *document_tokens).await
        }
        RequestBody::Generation(body) => Ok(Response::Generation(
            generation::respond(context, model, request, body).await?.into(),
        )),
        RequestBody::Tensors { .. } | RequestBody::Table { .. } => {
            Err(RequestError::WrongTask { model_task: model.card.task }.into())
        }
    }
}

/// The number of lists and objects below [`PLAIN_DEPTH`].
fn count_nested(json: &[u8]) -> u64 {
    let mut count = 0;
    let mut depth = 0_u32;
    let mut is_in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => _ = bytes.next(),
            b'[' | b'{' if !is_in_string => {
                depth += 1;
                count += u64::from(depth > PLAIN_DEPTH);
            }
            b']' | b'}' if !is_in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    count
}

/// The response for an error. Its text is shortened until it fits the lowest limit of a request.
pub(crate) fn encode_error(mut error: RequestError) -> Vec<u8> {
    loop {
        let bytes = Response::Error(error.clone()).to_bytes();
        match &mut error {
            RequestError::Invalid { member: text }
            | RequestError::TooLong { member: text, .. }
            | RequestError::ChatRefused { message: text }
                if bytes.len() as u64 > RESPONSE_BYTES_MIN =>
            {
                text.truncate(text.floor_char_boundary(text.len() / 2));
            }
            _ => return bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_in_strings_are_not_nesting() {
        assert_eq!(count_nested(br#"[[[["]]]]\"]\\",[{}],"[[",[]]],[]]]"#), 3);
    }

    #[test]
    fn every_error_fits_the_lowest_limit() {
        // JSON writes a control character as six bytes.
        for text in ["\u{1}", "é", "a"].map(|one| one.repeat(1_001)) {
            for error in [
                RequestError::Invalid { member: text.clone() },
                RequestError::TooLong {
                    member: text.clone(),
                    tokens: u32::MAX,
                    tokens_max: u32::MAX,
                },
                RequestError::ChatRefused { message: text },
            ] {
                let bytes = encode_error(error).len() as u64;
                assert!((RESPONSE_BYTES_MIN / 2..=RESPONSE_BYTES_MIN).contains(&bytes), "{bytes}");
            }
        }
    }
}
