//! `POST /v1/completions`: continues or scores prompts without the chat template.

use std::sync::Arc;

use palisade_requests::{Generated, Logprobs, Prompt};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::envelope::{Envelope, FinishReason};
use super::logprobs::{CompletionLogprobs, text_of};
use super::parameters::{CHAT_NAMES, generation_request};
use crate::apis::gateway::Gateway;
use crate::apis::generation::{GeneratedReply, Generator, ParameterNames};
use crate::apis::references::Reference;
use crate::calls::request::HttpRequest;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::json::neutral;
use crate::shared::response::HttpResponse;
use crate::shared::warning::ProofWarning;

const PROMPTS_MAX: usize = 256;
const NAMES: ParameterNames =
    ParameterNames { prompt: "prompt", alternatives: "logprobs", ..CHAT_NAMES };

generation_request! {
    struct CompletionRequest {
        prompt: Prompts,
        /// Puts the prompt before the answer, with its log-probabilities if `logprobs` is set.
        #[serde(default)]
        echo: bool,
        /// Returns log-probabilities, with this many of the most likely tokens: 0 to 20.
        logprobs: Option<u32>,
        /// Only 1 is supported.
        best_of: Option<u32>,
        /// A reference for each prompt, in place of `metadata`.
        references: Option<Vec<Reference>>,
    }
}

/// Up to 256 prompts, each of which becomes a job.
#[derive(Deserialize, ToSchema)]
#[serde(untagged, expecting = "must be a string, an array of token ids, or an array of either")]
enum Prompts {
    Text(String),
    Tokens(Vec<u32>),
    Texts(Vec<String>),
    TokenLists(Vec<Vec<u32>>),
}

#[derive(Serialize, ToSchema)]
struct CompletionChoice {
    /// The position of its prompt in the request.
    index: usize,
    /// The id of the proof for this choice.
    id: String,
    text: String,
    logprobs: Option<CompletionLogprobs>,
    finish_reason: Option<FinishReason>,
    /// What its proof warns of. Absent for nearly all answers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<ProofWarning>,
}

/// Continue or score prompts
#[utoipa::path(
    post, path = "/v1/completions", tag = "OpenAI", request_body = CompletionRequest,
    responses((status = 200, description = "A verified choice for each prompt", content(
        (Envelope<CompletionChoice> = "application/json"),
        (Envelope<CompletionChoice> = "text/event-stream"),
    )))
)]
pub(crate) async fn completions(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    mut body: CompletionRequest,
) -> Result<HttpResponse> {
    neutral("best_of", body.best_of, 1)?;
    let mut settings = body.take_settings()?;
    settings.references.list = body.references;
    if let Some((param, _)) = settings.format
        && body.echo
    {
        let why = format!("would return a text that violates {param}; omit one of them");
        return Err(HttpRefusal::unsupported("echo", why));
    }
    let prompts = body.prompt.read()?;
    // The text of token ids, or of a truncated prompt, is known only from its scored tokens.
    let needs_tokens = settings.truncation.is_some() || matches!(prompts[0], Prompt::Tokens(_));
    let prompt =
        body.echo && (body.logprobs.is_some() || settings.max_tokens == Some(0) || needs_tokens);
    settings.logprobs =
        body.logprobs.or(prompt.then_some(0)).map(|alternatives| Logprobs { alternatives, prompt });
    let model = Generator::open(gateway, http, &body.model, NAMES).await?;
    let answers = model.generate(prompts.clone(), &settings).await?;

    let choice = |(index, (prompt, answer)): (usize, (Prompt, &GeneratedReply))| {
        let Generated { text, input, logprobs: scored, .. } = &answer.generated;
        let prompt = match prompt {
            Prompt::Text(text) if !input.truncated => text,
            _ => scored.as_ref().map(|scored| text_of(&scored.prompt)).unwrap_or_default(),
        };
        let logprobs = body.logprobs.and(scored.as_ref()).map(|scored| {
            let echoed = CompletionLogprobs::default().with(&scored.prompt, 0);
            echoed.with(&scored.answer, prompt.chars().count())
        });
        let text = if body.echo { prompt + text } else { text.clone() };
        let finish_reason =
            Some(if answer.is_complete() { FinishReason::Stop } else { FinishReason::Length });
        CompletionChoice {
            index,
            id: answer.id.to_string(),
            text,
            logprobs,
            finish_reason,
            warnings: answer.warnings.clone(),
        }
    };
    let choices = prompts.into_iter().zip(&answers).enumerate().map(choice);
    let envelope =
        |choices| Envelope::new("text_completion", &model, body.model, &answers, choices);
    let response = if body.stream {
        envelope(choices.flat_map(CompletionChoice::into_chunks).collect())
            .stream(&body.stream_options)
    } else {
        HttpResponse::json(&envelope(choices.collect()))
    };
    Ok(response.of_requests(answers.iter().map(|answer| answer.id)))
}

impl Prompts {
    fn read(self) -> Result<Vec<Prompt>> {
        match self {
            Self::Text(text) => Ok(vec![Prompt::Text(text)]),
            Self::Tokens(ids) => Ok(vec![Prompt::Tokens(ids)]),
            Self::Texts(texts) => batch(texts, Prompt::Text),
            Self::TokenLists(lists) => batch(lists, Prompt::Tokens),
        }
    }
}

fn batch<T>(items: Vec<T>, prompt: fn(T) -> Prompt) -> Result<Vec<Prompt>> {
    if !(1..=PROMPTS_MAX).contains(&items.len()) {
        return Err(HttpRefusal::invalid(
            "prompt",
            format!("must have 1 to {PROMPTS_MAX} prompts"),
        ));
    }
    Ok(items.into_iter().map(prompt).collect())
}

impl CompletionChoice {
    fn into_chunks(mut self) -> [Self; 2] {
        let end = Self {
            id: self.id.clone(),
            text: String::new(),
            logprobs: None,
            warnings: std::mem::take(&mut self.warnings),
            ..self
        };
        [Self { finish_reason: None, ..self }, end]
    }
}
