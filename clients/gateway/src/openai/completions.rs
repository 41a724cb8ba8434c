//! `POST /v1/completions`: continues or scores prompts without the chat template.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::envelope::{Envelope, FinishReason};
use super::logprobs::CompletionLogprobs;
use super::parameters::generation_request;
use crate::Gateway;
use crate::error::{Refusal, Result};
use crate::generation::{ALTERNATIVES_MAX, Generated, Generator, Prompt, spelling};
use crate::json::neutral;
use crate::request::Request;
use crate::response::Response;

const PROMPTS_MAX: usize = 256;

generation_request! {
    struct CompletionRequest {
        prompt: Prompts,
        /// Puts the prompt before the answer, with its log-probabilities if `logprobs` is set.
        #[serde(default)]
        echo: bool,
        /// Returns log-probabilities, with this many of the most likely tokens: 0 to 20.
        logprobs: Option<u32>,
        /// Only 1.
        best_of: Option<u32>,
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
    /// The job whose proof has this choice.
    job: String,
    text: String,
    logprobs: Option<CompletionLogprobs>,
    finish_reason: Option<FinishReason>,
}

/// Continue or score prompts
#[utoipa::path(
    post, path = "/v1/completions", tag = "OpenAI", request_body = CompletionRequest,
    responses((status = 200, description = "A verified choice for each prompt", content(
        (Envelope<CompletionChoice> = "application/json"),
        (Envelope<CompletionChoice> = "text/event-stream"),
    )))
)]
pub(crate) fn completions(
    gateway: &Gateway,
    request: &Request,
    mut body: CompletionRequest,
) -> Result<Response> {
    neutral("best_of", body.best_of, 1)?;
    let mut settings = body.take_settings()?;
    settings.scores_prompt =
        body.echo && (body.logprobs.is_some() || settings.max_tokens == Some(0));
    settings.alternatives = body.logprobs.unwrap_or(0);
    if settings.alternatives > ALTERNATIVES_MAX {
        return Err(Refusal::invalid("logprobs", format!("must be at most {ALTERNATIVES_MAX}")));
    }
    if let Some((param, _)) = settings.constraint
        && body.echo
    {
        let why = format!("would return a text that violates {param}; omit one of them");
        return Err(Refusal::unsupported("echo", why));
    }
    let prompts = body.prompt.read()?;
    let model = Generator::open(gateway, &body.model)?;
    let answers = model.generate(request, &prompts, &settings)?;

    let vocabulary = &model.vocabulary;
    let choice = |(index, (prompt, answer)): (usize, (Prompt, &Generated))| {
        let prompt = match prompt {
            Prompt::Text(text) if !answer.is_truncated => text,
            _ => spelling::text(vocabulary, &answer.prompt),
        };
        let logprobs = body.logprobs.map(|top| {
            let echoed =
                body.echo.then(|| CompletionLogprobs::of_prompt(vocabulary, answer, &prompt, top));
            echoed.unwrap_or_default().with_answer(vocabulary, answer, &prompt, top)
        });
        let text = if body.echo { prompt + &answer.text } else { answer.text.clone() };
        let reason = if answer.is_complete { FinishReason::Stop } else { FinishReason::Length };
        CompletionChoice {
            index,
            job: answer.job.to_string(),
            text,
            logprobs,
            finish_reason: Some(reason),
        }
    };
    let choices = prompts.into_iter().zip(&answers).enumerate().map(choice);
    let envelope =
        |choices| Envelope::new("text_completion", &model, body.model, &answers, choices);
    let response = if body.stream {
        envelope(choices.flat_map(CompletionChoice::into_chunks).collect())
            .stream(&body.stream_options)
    } else {
        Response::json(&envelope(choices.collect()))
    };
    Ok(response.of_jobs(answers.iter().map(|answer| answer.job)))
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
        return Err(Refusal::invalid("prompt", format!("must have 1 to {PROMPTS_MAX} prompts")));
    }
    Ok(items.into_iter().map(prompt).collect())
}

impl CompletionChoice {
    fn into_chunks(self) -> [Self; 2] {
        let end = Self { job: self.job.clone(), text: String::new(), logprobs: None, ..self };
        [Self { finish_reason: None, ..self }, end]
    }
}
