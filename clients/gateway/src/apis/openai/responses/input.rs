//! Turns the items of a request into the messages of a chat.

use palisade_requests::{Json, Message, MessageRole};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::apis::openai::join_parts;
use crate::apis::openai::tools::{earlier_call, reserve_arguments};
use crate::calls::request::HttpRequest;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::json::TextOr;

/// A `message` has `role` and `content`; a `function_call` has `call_id`, `name` and `arguments`; a
/// `function_call_output` has `call_id` and `output`; and `reasoning` has `content`.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct InputItem {
    #[serde(default)]
    r#type: InputType,
    role: Option<InputRole>,
    #[schema(inline)]
    content: Option<TextOr<Vec<InputPart>>>,
    call_id: Option<String>,
    name: Option<String>,
    arguments: Option<String>,
    #[schema(inline)]
    output: Option<TextOr<Vec<InputPart>>>,
    /// Ignored. Clients send it back as part of an earlier output.
    id: Option<String>,
    /// Ignored. Clients send it back as part of an earlier output.
    status: Option<String>,
    /// Ignored. Clients send it back as part of an earlier output.
    summary: Option<Vec<InputPart>>,
    /// The `openai` package sends back its own copy of the arguments.
    #[schema(value_type = Option<Object>)]
    parsed_arguments: Option<Json>,
}

#[derive(Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum InputType {
    #[default]
    Message,
    FunctionCall,
    FunctionCallOutput,
    Reasoning,
}

#[derive(Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum InputRole {
    System,
    Developer,
    User,
    Assistant,
}

/// The parts of a message are joined by line feeds.
#[derive(Deserialize, Serialize, ToSchema)]
struct InputPart {
    /// `input_text`, `output_text` or `reasoning_text`.
    r#type: String,
    text: Option<String>,
}

pub(super) async fn read(
    http: &HttpRequest,
    instructions: Option<String>,
    input: Option<TextOr<Vec<InputItem>>>,
) -> Result<Vec<Message>> {
    let mut messages =
        Vec::from_iter(instructions.map(|text| Message::new(MessageRole::System, text)));
    match input {
        Some(TextOr::Text(text)) => messages.push(Message::new(MessageRole::User, text)),
        Some(TextOr::Other(items)) if !items.is_empty() => {
            for (at, item) in items.into_iter().enumerate() {
                if let Some(arguments) = &item.arguments {
                    reserve_arguments(http, arguments).await?;
                }
                append(&mut messages, item.read(&format!("input[{at}]"))?);
            }
        }
        _ => {
            return Err(HttpRefusal::invalid(
                "input",
                "must be a string or a non-empty array of items",
            ));
        }
    }
    Ok(messages)
}

/// The reasoning, the text and the calls of one answer are separate items, but one message.
fn append(messages: &mut Vec<Message>, next: Message) {
    match messages.last_mut() {
        Some(last) if last.role == MessageRole::Assistant && !next.tool_calls.is_empty() => {
            last.tool_calls.extend(next.tool_calls);
        }
        Some(last)
            if next.role == MessageRole::Assistant
                && next.reasoning_content.is_none()
                && last.reasoning_content.is_some()
                && last.content.is_empty()
                && last.tool_calls.is_empty() =>
        {
            *last = Message { reasoning_content: last.reasoning_content.take(), ..next };
        }
        _ => messages.push(next),
    }
}

impl InputItem {
    fn read(self, param: &str) -> Result<Message> {
        let Self { r#type, role, content, call_id, name, arguments, output, .. } = self;
        let wrong = |fields| {
            HttpRefusal::invalid(param, format!("an item of this type must have exactly {fields}"))
        };
        match (r#type, (role, content), call_id, (name, arguments), output) {
            (InputType::Message, (Some(role), Some(content)), None, (name, None), None) => {
                let role = match role {
                    InputRole::System | InputRole::Developer => MessageRole::System,
                    InputRole::User => MessageRole::User,
                    InputRole::Assistant => MessageRole::Assistant,
                };
                Ok(Message { name, ..Message::new(role, text_of(param, content)?) })
            }
            (
                InputType::FunctionCall,
                (None, None),
                Some(id),
                (Some(name), Some(arguments)),
                None,
            ) => {
                let tool_calls = vec![earlier_call(param, id, name, &arguments)?];
                Ok(Message { tool_calls, ..Message::new(MessageRole::Assistant, "") })
            }
            (InputType::FunctionCallOutput, (None, None), Some(id), (name, None), Some(output)) => {
                Ok(Message {
                    name,
                    tool_call_id: Some(id),
                    ..Message::new(MessageRole::Tool, text_of(param, output)?)
                })
            }
            (InputType::Reasoning, (None, content), None, (None, None), None) => {
                let text = content.map(|content| text_of(param, content)).transpose()?;
                let reasoning_content = Some(text.unwrap_or_default());
                Ok(Message { reasoning_content, ..Message::new(MessageRole::Assistant, "") })
            }
            (InputType::Reasoning, ..) => Err(wrong("`content`")),
            (InputType::Message, ..) => Err(wrong("`role` and `content`")),
            (InputType::FunctionCall, ..) => Err(wrong("`call_id`, `name` and `arguments`")),
            (InputType::FunctionCallOutput, ..) => Err(wrong("`call_id` and `output`")),
        }
    }
}

fn text_of(param: &str, content: TextOr<Vec<InputPart>>) -> Result<String> {
    let text = |part: InputPart| {
        let types = ["input_text", "output_text", "reasoning_text"];
        let text = part.text.filter(|_| types.contains(&&*part.r#type));
        text.ok_or_else(|| {
            HttpRefusal::unsupported(param, "parts must be input_text or output_text")
        })
    };
    match content {
        TextOr::Text(text) => Ok(text),
        TextOr::Other(parts) => {
            Ok(join_parts(&parts.into_iter().map(text).collect::<Result<Vec<_>>>()?))
        }
    }
}
