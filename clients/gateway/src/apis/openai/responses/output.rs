//! [`ResponseObject`]: the body of a response.

use palisade_protocol::digest::JobId;
use serde::Serialize;
use utoipa::ToSchema;

use super::parameters::ResponsesRequest;
use crate::apis::generation::GeneratedReply;
use crate::apis::openai::logprobs::{self, TokenLogprob};
use crate::apis::openai::tools::calls_of;
use crate::shared::warning::ProofWarning;

#[derive(Serialize, ToSchema)]
pub(super) struct ResponseObject {
    /// The job, whose proof is at `/v1/proofs/{id}`.
    id: String,
    object: &'static str,
    created_at: u64,
    /// Always null, because a failure has an HTTP status.
    error: Option<String>,
    #[serde(flatten)]
    #[schema(inline)]
    pub(super) outcome: ResponseOutcome,
    /// The request's parameters. Their schema forbids further members, so it cannot be part of this one.
    #[serde(flatten)]
    #[schema(value_type = Object)]
    parameters: ResponsesRequest,
}

/// The members that the first events of a stream do not have yet.
#[derive(Default, Serialize, ToSchema)]
#[schema(as = Outcome)]
pub(super) struct ResponseOutcome {
    pub(super) status: ResponseStatus,
    incomplete_details: Option<IncompleteDetails>,
    pub(super) output: Vec<OutputItem>,
    usage: Option<ResponseUsage>,
    /// What its proof warns of. Absent for nearly all answers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<ProofWarning>,
}

#[derive(Clone, Copy, Default, PartialEq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ResponseStatus {
    #[default]
    InProgress,
    Completed,
    Incomplete,
}

#[derive(Serialize, ToSchema)]
struct IncompleteDetails {
    reason: &'static str,
}

#[derive(Serialize, ToSchema)]
pub(super) struct OutputItem {
    pub(super) id: String,
    status: ResponseStatus,
    #[serde(flatten)]
    pub(super) body: ItemBody,
}

#[derive(Serialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum ItemBody {
    Message { role: &'static str, content: Vec<OutputText> },
    FunctionCall { call_id: String, name: String, arguments: String },
    Reasoning { summary: [String; 0], content: Vec<ReasoningText> },
}

#[derive(Serialize, ToSchema)]
pub(super) struct ReasoningText {
    r#type: &'static str,
    pub(super) text: String,
}

#[derive(Serialize, ToSchema)]
pub(super) struct OutputText {
    r#type: &'static str,
    pub(super) text: String,
    pub(super) logprobs: Vec<TokenLogprob>,
    annotations: [String; 0],
}

#[derive(Default, Serialize, ToSchema)]
struct ResponseUsage {
    input_tokens: usize,
    output_tokens: usize,
    total_tokens: usize,
    input_tokens_details: InputTokensDetails,
    output_tokens_details: OutputTokensDetails,
}

/// Always zero, but clients require it.
#[derive(Default, Serialize, ToSchema)]
struct InputTokensDetails {
    cached_tokens: usize,
    cache_write_tokens: usize,
}

/// Always zero, but clients require it.
#[derive(Default, Serialize, ToSchema)]
struct OutputTokensDetails {
    reasoning_tokens: usize,
}

impl ResponseObject {
    pub(super) fn new(job: JobId, parameters: ResponsesRequest, outcome: ResponseOutcome) -> Self {
        let created_at = palisade_clock::unix_seconds();
        Self {
            id: job.to_string(),
            object: "response",
            created_at,
            error: None,
            outcome,
            parameters,
        }
    }
}

impl ResponseOutcome {
    pub(super) fn of(reply: &GeneratedReply) -> Self {
        let GeneratedReply { id, generated, warnings, .. } = reply;
        let (status, incomplete_details) = if reply.is_complete() {
            (ResponseStatus::Completed, None)
        } else {
            (ResponseStatus::Incomplete, Some(IncompleteDetails { reason: "max_output_tokens" }))
        };
        let reasoning = generated.reasoning_content.clone().map(|text| OutputItem {
            id: format!("rs_{}", id.job),
            status,
            body: ItemBody::Reasoning {
                summary: [],
                content: vec![ReasoningText { r#type: "reasoning_text", text }],
            },
        });
        let logprobs = logprobs::of_message(generated).unwrap_or_default();
        let message = reply.content().map(|text| OutputItem {
            id: format!("msg_{}", id.job),
            status,
            body: ItemBody::Message {
                role: "assistant",
                content: vec![OutputText::new(text, logprobs)],
            },
        });
        let calls = calls_of(reply).into_iter().map(|call| OutputItem {
            id: format!("fc_{}", call.id),
            status: ResponseStatus::Completed,
            body: ItemBody::FunctionCall {
                call_id: call.id,
                name: call.function.name,
                arguments: call.function.arguments,
            },
        });
        let input_tokens = generated.input.tokens as usize;
        let output_tokens = generated.tokens as usize;
        let usage = Some(ResponseUsage {
            input_tokens,
            output_tokens,
            total_tokens: input_tokens + output_tokens,
            ..ResponseUsage::default()
        });
        Self {
            status,
            incomplete_details,
            output: reasoning.into_iter().chain(message).chain(calls).collect(),
            usage,
            warnings: warnings.clone(),
        }
    }
}

impl OutputItem {
    /// The item as a stream announces it.
    pub(super) fn to_empty(&self) -> Self {
        let body = match &self.body {
            ItemBody::Reasoning { .. } => ItemBody::Reasoning { summary: [], content: Vec::new() },
            ItemBody::Message { role, .. } => ItemBody::Message { role, content: Vec::new() },
            ItemBody::FunctionCall { call_id, name, .. } => ItemBody::FunctionCall {
                call_id: call_id.clone(),
                name: name.clone(),
                arguments: String::new(),
            },
        };
        Self { id: self.id.clone(), status: ResponseStatus::InProgress, body }
    }
}

impl OutputText {
    pub(super) fn new(text: String, logprobs: Vec<TokenLogprob>) -> Self {
        Self { r#type: "output_text", text, logprobs, annotations: [] }
    }
}
