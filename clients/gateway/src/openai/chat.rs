//! `POST /v1/chat/completions`. One job generates the whole answer.

mod message;

use std::collections::BTreeMap;

use palisade_constraint::Json;
use palisade_text::Chat;
use serde::Serialize;
use utoipa::ToSchema;

use self::message::ChatMessage;
use super::envelope::{Envelope, FinishReason};
use super::logprobs::{self, TokenLogprob};
use super::parameters::generation_request;
use super::reply::Reply;
use super::tools::{self, Tool, ToolCall, ToolCallDelta, ToolChoice, Tools};
use crate::Gateway;
use crate::error::{Refusal, Result};
use crate::generation::{Generator, Settings};
use crate::json::neutral;
use crate::request::Request;
use crate::response::Response;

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
        parallel_tool_calls: Option<bool>,
        /// Variables for the model's chat template, such as `enable_thinking`.
        #[serde(default)]
        #[schema(value_type = Object)]
        chat_template_kwargs: BTreeMap<String, Json>,
        /// Only `["text"]`.
        modalities: Option<Vec<String>>,
        /// Only `medium`.
        verbosity: Option<String>,
        /// Has no effect.
        #[serde(rename = "service_tier")]
        _service_tier: Option<String>,
        /// Has no effect.
        #[serde(rename = "safety_identifier")]
        _safety_identifier: Option<String>,
        /// Has no effect.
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
}

#[derive(Serialize, ToSchema)]
struct AssistantMessage {
    role: &'static str,
    content: Option<String>,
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
}

#[derive(Default, Serialize, ToSchema)]
struct MessageDelta {
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content: Option<String>,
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
pub(crate) fn chat(
    gateway: &Gateway,
    request: &Request,
    mut body: ChatRequest,
) -> Result<Response> {
    if body.top_logprobs > 0 && !body.logprobs {
        return Err(Refusal::invalid("top_logprobs", "needs `logprobs: true`"));
    }
    neutral("modalities", body.modalities.take(), vec!["text".to_owned()])?;
    neutral("verbosity", body.verbosity.as_deref(), "medium")?;
    let settings = Settings { alternatives: body.top_logprobs, ..body.take_settings()? };
    let tools = Tools::new(body.tools, body.tool_choice, body.parallel_tool_calls)?;
    let chat =
        Chat { variables: body.chat_template_kwargs, ..message::read_all(body.messages)?.into() };
    let model = Generator::open(gateway, &body.model)?;
    let Reply { generated, content, calls } =
        Reply::generate(&model, request, chat, &tools, settings)?;

    let finish_reason = match (generated.is_complete, calls.len()) {
        (false, _) => FinishReason::Length,
        (true, 0) => FinishReason::Stop,
        (true, _) => FinishReason::ToolCalls,
    };
    let logprobs = body.logprobs.then(|| ChatLogprobs {
        content: logprobs::of_message(&model, &generated, body.top_logprobs),
    });
    let message = AssistantMessage { role: "assistant", content, tool_calls: calls };
    let choice = ChatChoice { index: 0, message, logprobs, finish_reason };
    let (job, answers) = (generated.job, [generated]);
    let response = if body.stream {
        Envelope::new("chat.completion.chunk", &model, body.model, &answers, choice.into_chunks())
            .stream(&body.stream_options)
    } else {
        Response::json(&Envelope::new(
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
        let AssistantMessage { role, content, tool_calls } = self.message;
        let delta =
            MessageDelta { role: Some(role), content, tool_calls: tools::deltas(tool_calls) };
        vec![
            ChatChunkChoice { delta, logprobs: self.logprobs, ..ChatChunkChoice::default() },
            ChatChunkChoice {
                finish_reason: Some(self.finish_reason),
                ..ChatChunkChoice::default()
            },
        ]
    }
}
