//! Validates a request against the model's manifest, so that an invalid one is refused before it is
//! paid for.

use std::collections::BTreeSet;

use palisade_protocol::digest::{Digest, sha256};
use palisade_requests::{Card, Generation, JSON_BYTES_MAX, Prompt, Request, RequestBody, Task};
use parking_lot::Mutex;

use crate::models::catalog::ServedModel;
use crate::shared::blocking::on_cpu;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::fields::Fields;

/// Far more than the average bytes of a token in any real text.
const TOKEN_BYTES_MAX: usize = 32;
/// Where the context is tiny, a few long words could exceed that average.
const REFUSED_BYTES_MIN: usize = 4 << 10;
const CONSTRAINTS_MAX: usize = 4_096;

#[derive(Default)]
pub(crate) struct Checks {
    /// Hashes of the constraints that have passed. Applications send the same schema with every call.
    supported: Mutex<BTreeSet<Digest>>,
    /// Checking one can take tens of megabytes, so only one is checked at a time.
    compiling: tokio::sync::Mutex<()>,
}

impl Checks {
    pub(crate) async fn check_all(
        &self,
        served: &ServedModel,
        requests: &[Request],
        fields: Fields<'_>,
    ) -> Result<()> {
        for (at, request) in requests.iter().enumerate() {
            check_request(served, request, at, fields)?;
            if let RequestBody::Generation(generation) = &request.body {
                Box::pin(self.check_constraint(generation, at, fields)).await?;
            }
        }
        Ok(())
    }

    async fn check_constraint(
        &self,
        generation: &Generation,
        at: usize,
        fields: Fields<'_>,
    ) -> Result<()> {
        if !generation.is_constrained() {
            return Ok(());
        }
        let tools = if let Prompt::Chat(chat) = &generation.prompt { &chat.tools } else { &None };
        let constraint = serde_json::to_vec(&(&generation.format, tools));
        let key = sha256(&constraint.expect("all keys are strings"));
        if self.supported.lock().contains(&key) {
            return Ok(());
        }
        let _turn = self.compiling.lock().await;
        let generation = generation.clone();
        if let Err((member, error)) = on_cpu(move || compile(generation)).await? {
            return Err(HttpRefusal::unsupported(&(fields.name)(at, member), error));
        }
        let mut supported = self.supported.lock();
        if supported.len() == CONSTRAINTS_MAX {
            supported.clear();
        }
        supported.insert(key);
        Ok(())
    }
}

/// Checks the request at position `at` of a call.
fn check_request(
    served: &ServedModel,
    request: &Request,
    at: usize,
    fields: Fields<'_>,
) -> Result<()> {
    let card = served.card.as_ref();
    let checked = request.check(&served.model.manifest, card);
    checked.map_err(|refusal| fields.refuse(at, &refusal.error, &refusal.message))?;
    match card.filter(|_| ![Task::Tensors, Task::Table].contains(&request.body.task())) {
        Some(card) => check_length(card, request, at, fields),
        None => Ok(()),
    }
}

/// The error has the member of the request that is not supported, and the reason.
fn compile(generation: Generation) -> Result<(), (&'static str, String)> {
    let Err(error) = palisade_constraint::check(&generation) else { return Ok(()) };
    match palisade_constraint::check(&Generation { format: None, ..generation }) {
        Ok(()) => Err(("/format", error.to_string())),
        Err(error) => Err(("/prompt/chat/tools", error.to_string())),
    }
}

/// Only validators can count tokens, but a text that is far too long is refused for free.
fn check_length(card: &Card, request: &Request, at: usize, fields: Fields<'_>) -> Result<()> {
    let bytes_max = (card.tokens_max as usize * TOKEN_BYTES_MAX).max(REFUSED_BYTES_MIN);
    let (member, bytes) = longest_input(&request.body);
    if bytes > bytes_max && request.body.truncate().is_none() {
        return Err(fields.too_long(at, &member, &format!("{bytes} bytes"), card.tokens_max));
    }
    let bytes = request.to_bytes().len();
    if bytes > JSON_BYTES_MAX {
        let why = format!("{bytes} bytes; a request may have {JSON_BYTES_MAX}, so shorten it");
        return Err(HttpRefusal::too_long(&(fields.name)(at, &member), why));
    }
    Ok(())
}

/// The most bytes of text that the model has to read at once, and the member to blame for them.
fn longest_input(body: &RequestBody) -> (String, usize) {
    let bytes = match body {
        RequestBody::Tensors { .. } | RequestBody::Table { .. } => 0,
        RequestBody::Embedding { text, .. } | RequestBody::TokenClassification { text, .. } => {
            text.len()
        }
        RequestBody::Classification { text, pair, .. } => {
            text.len() + pair.as_ref().map_or(0, String::len)
        }
        RequestBody::Reranking { query, document_tokens: Some(_), .. } => query.len(),
        RequestBody::Reranking { query, documents, .. } => {
            let (bytes, at) = documents.iter().map(String::len).zip(0..).max().unwrap_or((0, 0));
            return (format!("/documents/{at}"), query.len() + bytes);
        }
        RequestBody::Generation(generation) => match &generation.prompt {
            Prompt::Chat(chat) => chat.messages.iter().map(|message| message.content.len()).sum(),
            Prompt::Text(text) => text.len(),
            Prompt::Tokens(_) => 0,
        },
    };
    (String::new(), bytes)
}
