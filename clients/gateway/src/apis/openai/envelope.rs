//! [`Envelope`]: what surrounds the choices of a chat or a completion, whole or as a stream.
//!
//! A stream begins only when all jobs are verified, so that its status says whether there is an answer.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::apis::generation::{GeneratedReply, Generator};
use crate::shared::response::HttpResponse;

#[derive(Serialize, ToSchema)]
pub(super) struct Envelope<C> {
    /// The id of the job, or of the first one if there are several.
    id: String,
    object: &'static str,
    created: u64,
    model: String,
    /// The model's root, which is the hash that identifies it.
    system_fingerprint: String,
    choices: Vec<C>,
    usage: Option<CompletionUsage>,
}

/// The tokens that were paid for, including an end token or a stop text.
#[derive(Serialize, ToSchema)]
struct CompletionUsage {
    prompt_tokens: u64,
    completion_tokens: u64,
    total_tokens: u64,
}

#[derive(Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum FinishReason {
    Stop,
    Length,
    ToolCalls,
}

#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct StreamOptions {
    /// Adds a last chunk with the usage and no choices.
    #[serde(default)]
    include_usage: bool,
    /// Only false is supported.
    pub(super) include_obfuscation: Option<bool>,
}

impl<C: Serialize> Envelope<C> {
    /// `name` is what the request calls the model. There must be at least one answer.
    pub(super) fn new(
        object: &'static str,
        model: &Generator<'_>,
        name: String,
        answers: &[GeneratedReply],
        choices: Vec<C>,
    ) -> Self {
        let prompt_tokens =
            answers.iter().map(|answer| u64::from(answer.generated.input.tokens)).sum();
        let completion_tokens =
            answers.iter().map(|answer| u64::from(answer.generated.tokens)).sum();
        let total_tokens = prompt_tokens + completion_tokens;
        Self {
            id: answers[0].id.job.to_string(),
            object,
            created: palisade_clock::unix_seconds(),
            model: name,
            system_fingerprint: model.root().to_string(),
            choices,
            usage: Some(CompletionUsage { prompt_tokens, completion_tokens, total_tokens }),
        }
    }

    /// Server-sent events, with one of the choices in each.
    pub(super) fn stream(mut self, options: &StreamOptions) -> HttpResponse {
        let last = options.include_usage.then_some((Vec::new(), self.usage.take()));
        let chunks = std::mem::take(&mut self.choices).into_iter().map(|one| (vec![one], None));
        let mut events = Vec::new();
        for chunk in chunks.chain(last) {
            (self.choices, self.usage) = chunk;
            events.extend(b"data: ");
            serde_json::to_writer(&mut events, &self).expect("all keys are strings");
            events.extend(b"\n\n");
        }
        events.extend(b"data: [DONE]\n\n");
        HttpResponse::new("text/event-stream", events)
    }
}
