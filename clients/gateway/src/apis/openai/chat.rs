//! `POST /v1/chat/completions`. One job generates the whole answer.

mod message;

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_requests::{Chat, Json, Logprobs};
use serde::Serialize;
use utoipa::ToSchema;

use self::message::ChatMessage;
use super::envelope::{Envelope, FinishReason};
use super::logprobs::{self, TokenLogprob};
use super::parameters::{CHAT_NAMES, ReasoningEffort, generation_request};
use super::tools::{self, Tool, ToolCall, ToolCallDelta, ToolChoice};
use crate::apis::gateway::Gateway;
use crate::apis::generation::{GenerationSettings, Generator};
use crate::calls::request::HttpRequest;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::json::neutral;
use crate::shared::response::HttpResponse;
use crate::shared::warning::ProofWarning;

generation_request! {
    struct ChatRequest {
        messages: Vec<ChatMessage>,
        /// Returns the log-probability of each token, before temperature and constraint.
        #[serde(default)]
        logprobs: bool,
        /// Also lists this many of the most likely tokens at each position: 0 to 20.
        #[serde(default)]
        top_logprobs: u32,
        #[serde(default)]
        tools: Vec<Tool>,
        tool_choice: Option<ToolChoice>,
        /// With false, the answer has at most one call.
        parallel_tool_calls: Option<bool>,
        /// Variables for the model's chat template, such as `enable_thinking`.
        #[serde(default)]
        #[schema(value_type = Object)]
        chat_template_kwargs: BTreeMap<String, Json>,
        reasoning_effort: Option<ReasoningEffort>,
        /// Only `["text"]` is supported.
        modalities: Option<Vec<String>>,
        /// Only `medium` is supported.
        verbosity: Option<String>,
        /// Accepted for compatibility, and ignored.
        #[serde(rename = "service_tier")]
        _service_tier: Option<String>,
        /// Accepted for compatibility, and ignored.
        #[serde(rename = "safety_identifier")]
        _safety_identifier: Option<String>,
        /// Accepted for compatibility, and ignored.
        #[serde(rename = "prompt_cache_key")]
        _prompt_cache_key: Option<String>,
    }
}

#[derive(Serialize, ToSchema)]
struct ChatChoice {
    index: usize,
    message: AssistantMessage,
    logprobs: Option<ChatLogprobs>,
    finish_reason: FinishReason,
    /// What its proof warns of. Absent for nearly all answers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<ProofWarning>,
}

#[derive(Serialize, ToSchema)]
struct AssistantMessage {
    role: &'static str,
    content: Option<String>,
    /// What a reasoning model thought before it answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    reasoning_content: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tool_calls: Vec<ToolCall>,
}

#[derive(Serialize, ToSchema)]
struct ChatLogprobs {
    content: Vec<TokenLogprob>,
}

#[derive(Default, Serialize, ToSchema)]
struct ChatChunkChoice {
    index: usize,
    delta: MessageDelta,
    logprobs: Option<ChatLogprobs>,
    finish_reason: Option<FinishReason>,
    /// What the proof warns of, in the chunk with the `finish_reason`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<ProofWarning>,
}

#[derive(Default, Serialize, ToSchema)]
struct MessageDelta {
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content: Option<String>,
    /// What a reasoning model thought before it answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    reasoning_content: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tool_calls: Vec<ToolCallDelta>,
}

/// Answer a chat
#[utoipa::path(
    post, path = "/v1/chat/completions", tag = "OpenAI", request_body = ChatRequest,
    responses((status = 200, description = "The verified answer", content(
        (Envelope<ChatChoice> = "application/json"),
        (Envelope<ChatChunkChoice> = "text/event-stream"),
    )))
)]
pub(crate) async fn chat(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    mut body: ChatRequest,
) -> Result<HttpResponse> {
    if body.top_logprobs > 0 && !body.logprobs {
        return Err(HttpRefusal::invalid("top_logprobs", "needs `logprobs: true`"));
    }
    neutral("modalities", body.modalities.take(), vec!["text".to_owned()])?;
    neutral("verbosity", body.verbosity.as_deref(), "medium")?;
    let settings = GenerationSettings {
        logprobs: body
            .logprobs
            .then_some(Logprobs { alternatives: body.top_logprobs, prompt: false }),
        thinking: body.reasoning_effort.map(|effort| effort != ReasoningEffort::None),
        ..body.take_settings()?
    };
    let chat = Chat {
        tools: tools::read(body.tools, body.tool_choice, body.parallel_tool_calls)?,
        variables: body.chat_template_kwargs,
        ..message::read_all(http, body.messages).await?.into()
    };
    let model = Generator::open(gateway, http, &body.model, CHAT_NAMES).await?;
    let reply = model.chat(chat, &settings).await?;

    let finish_reason = match (reply.is_complete(), reply.generated.tool_calls.len()) {
        (false, _) => FinishReason::Length,
        (true, 0) => FinishReason::Stop,
        (true, _) => FinishReason::ToolCalls,
    };
    let logprobs = logprobs::of_message(&reply.generated).map(|content| ChatLogprobs { content });
    let message = AssistantMessage {
        role: "assistant",
        content: reply.content(),
        reasoning_content: reply.generated.reasoning_content.clone(),
        tool_calls: tools::calls_of(&reply),
    };
    let warnings = reply.warnings.clone();
    let choice = ChatChoice { index: 0, message, logprobs, finish_reason, warnings };
    let job = reply.id.job;
    let answers = [reply];
    let response = if body.stream {
        Envelope::new("chat.completion.chunk", &model, body.model, &answers, choice.into_chunks())
            .stream(&body.stream_options)
    } else {
        HttpResponse::json(&Envelope::new(
            "chat.completion",
            &model,
            body.model,
            &answers,
            vec![choice],
        ))
    };
    Ok(response.of_job(job))
}

impl ChatChoice {
    fn into_chunks(self) -> Vec<ChatChunkChoice> {
        let AssistantMessage { role, content, reasoning_content, tool_calls } = self.message;
        let delta = MessageDelta {
            role: Some(role),
            content,
            reasoning_content,
            tool_calls: tools::deltas(tool_calls),
        };
        vec![
            ChatChunkChoice { delta, logprobs: self.logprobs, ..ChatChunkChoice::default() },
            ChatChunkChoice {
                finish_reason: Some(self.finish_reason),
                warnings: self.warnings,
                ..ChatChunkChoice::default()
            },
        ]
    }
}
