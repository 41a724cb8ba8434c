//! [`ChatMessage`]: a message as OpenAI's clients send it.

use palisade_requests::{Message, MessageRole};
use serde::Deserialize;
use serde::de::IgnoredAny;
use utoipa::ToSchema;

use crate::apis::openai::join_parts;
use crate::apis::openai::tools::{ToolCall, earlier_call, reserve_arguments};
use crate::calls::request::HttpRequest;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::json::TextOr;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ChatMessage {
    role: ChatRole,
    /// Required, unless the message has tool calls or reasoning.
    #[schema(inline)]
    content: Option<TextOr<Vec<ChatPart>>>,
    /// The model sees it only if its chat template prints names.
    name: Option<String>,
    /// The thinking of an earlier answer. The chat template decides whether the model sees it.
    reasoning_content: Option<String>,
    #[serde(default)]
    tool_calls: Vec<ToolCall>,
    tool_call_id: Option<String>,
    /// The `openai` package sends back its own copy of a structured answer.
    #[serde(rename = "parsed")]
    #[schema(value_type = Option<Object>)]
    _parsed: Option<IgnoredAny>,
    /// Ignored. Clients send it back as part of an earlier answer.
    #[serde(rename = "annotations")]
    #[schema(value_type = Option<Vec<Object>>)]
    _annotations: Option<IgnoredAny>,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ChatRole {
    System,
    Developer,
    User,
    Assistant,
    Tool,
}

/// The parts of a message are joined by line feeds.
#[derive(Deserialize, ToSchema)]
struct ChatPart {
    /// Only `text` is supported.
    r#type: String,
    text: Option<String>,
}

pub(super) async fn read_all(
    http: &HttpRequest,
    messages: Vec<ChatMessage>,
) -> Result<Vec<Message>> {
    if messages.is_empty() {
        return Err(HttpRefusal::invalid("messages", "needs at least one message"));
    }
    for message in &messages {
        for call in &message.tool_calls {
            reserve_arguments(http, &call.function.arguments).await?;
        }
    }
    messages.into_iter().enumerate().map(|(at, message)| message.read(at)).collect()
}

impl ChatMessage {
    fn read(self, at: usize) -> Result<Message> {
        let param = |field: &str| format!("messages[{at}].{field}");
        let role = match self.role {
            ChatRole::System | ChatRole::Developer => MessageRole::System,
            ChatRole::User => MessageRole::User,
            ChatRole::Assistant => MessageRole::Assistant,
            ChatRole::Tool => MessageRole::Tool,
        };
        if role != MessageRole::Assistant && !self.tool_calls.is_empty() {
            return Err(HttpRefusal::invalid(&param("tool_calls"), "needs the role assistant"));
        }
        if role != MessageRole::Assistant && self.reasoning_content.is_some() {
            return Err(HttpRefusal::invalid(
                &param("reasoning_content"),
                "needs the role assistant",
            ));
        }
        if (role == MessageRole::Tool) != self.tool_call_id.is_some() {
            let why = "is required with the role tool, and not allowed with other roles";
            return Err(HttpRefusal::invalid(&param("tool_call_id"), why));
        }
        let text = |part: ChatPart| part.text.filter(|_| part.r#type == "text");
        let content = match self.content {
            Some(TextOr::Text(text)) => Some(text),
            Some(TextOr::Other(parts)) => {
                parts.into_iter().map(text).collect::<Option<Vec<_>>>().as_deref().map(join_parts)
            }
            None => {
                (!self.tool_calls.is_empty() || self.reasoning_content.is_some()).then(String::new)
            }
        };
        let calls = self.tool_calls.into_iter().enumerate();
        let calls = calls.map(|(number, call)| {
            let param = param(&format!("tool_calls[{number}]"));
            earlier_call(&param, call.id, call.function.name, &call.function.arguments)
        });
        Ok(Message {
            role,
            content: content
                .ok_or_else(|| HttpRefusal::unsupported(&param("content"), "must be text"))?,
            name: self.name,
            reasoning_content: self.reasoning_content,
            tool_calls: calls.collect::<Result<_>>()?,
            tool_call_id: self.tool_call_id,
        })
    }
}
