//! Tools and calls as OpenAI's chat completions write them.

use palisade_protocol::digest::sha256;
use palisade_requests::{self as requests, Function, Json, Tools};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::apis::generation::GeneratedReply;
use crate::calls::request::HttpRequest;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::json::{TextOr, decoded_bytes_max};

/// Mistral's templates accept only ids of nine letters and digits.
const ID_CHARS: usize = 9;

/// Only functions are supported.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ToolType {
    #[default]
    Function,
}

/// A function that the model may call.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Tool {
    #[serde(rename = "type")]
    _type: ToolType,
    function: FunctionDefinition,
}

#[derive(Clone, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct FunctionDefinition {
    pub(crate) name: String,
    pub(crate) description: Option<String>,
    /// The JSON schema of an object. Without it, the function takes no arguments.
    #[schema(value_type = Option<Object>)]
    pub(crate) parameters: Option<Json>,
    /// Enforces the schema even if `tool_choice` is `auto`.
    #[serde(default)]
    pub(crate) strict: bool,
}

/// `none`, `auto`, `required`, or the one function to call.
#[derive(Deserialize, ToSchema)]
#[serde(transparent)]
pub(crate) struct ToolChoice(TextOr<NamedTool>);

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NamedTool {
    #[serde(rename = "type")]
    _type: ToolType,
    function: FunctionName,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct FunctionName {
    name: String,
}

/// A call in an answer, or in an earlier message.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ToolCall {
    pub(crate) id: String,
    #[serde(default)]
    r#type: ToolType,
    pub(crate) function: FunctionCall,
    /// Ignored. Clients send it back after a streamed answer.
    #[serde(rename = "index", skip_serializing)]
    _index: Option<u32>,
}

#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct FunctionCall {
    pub(crate) name: String,
    /// A JSON object, exactly as the model wrote it.
    pub(crate) arguments: String,
    /// The `openai` package sends back its own copy of the arguments.
    #[serde(rename = "parsed_arguments", skip_serializing)]
    #[schema(value_type = Option<Object>)]
    _parsed: Option<IgnoredAny>,
}

/// A whole call in a stream.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct ToolCallDelta {
    index: usize,
    #[serde(flatten)]
    call: ToolCall,
}

pub(crate) fn deltas(calls: Vec<ToolCall>) -> Vec<ToolCallDelta> {
    calls.into_iter().enumerate().map(|(index, call)| ToolCallDelta { index, call }).collect()
}

impl From<FunctionDefinition> for Tool {
    fn from(function: FunctionDefinition) -> Self {
        Self { _type: ToolType::Function, function }
    }
}

impl ToolChoice {
    pub(crate) fn mode(mode: &str) -> Self {
        Self(TextOr::Text(mode.to_owned()))
    }

    pub(crate) fn named(name: &str) -> Self {
        let function = FunctionName { name: name.to_owned() };
        Self(TextOr::Other(NamedTool { _type: ToolType::Function, function }))
    }
}

/// Takes the fields `tools`, `tool_choice` and `parallel_tool_calls`. A model that must not call tools is
/// not told about them, because it would still try.
pub(crate) fn read(
    tools: Vec<Tool>,
    choice: Option<ToolChoice>,
    parallel: Option<bool>,
) -> Result<Option<Tools>> {
    let invalid = |why| Err(HttpRefusal::invalid("tool_choice", why));
    let choice = match choice.unwrap_or_else(|| ToolChoice::mode("auto")).0 {
        TextOr::Text(mode) => match (mode.as_str(), tools.len()) {
            ("none", _) | ("auto", 0) => return Ok(None),
            ("auto", _) => requests::ToolChoice::Auto,
            ("required", 0) => return invalid("needs at least one function in `tools`"),
            ("required", _) => requests::ToolChoice::Required,
            _ => return invalid("must be none, auto, required or a function"),
        },
        TextOr::Other(named) => requests::ToolChoice::Function(named.function.name),
    };
    let functions = tools.into_iter().map(|tool| {
        let FunctionDefinition { name, description, parameters, strict } = tool.function;
        Function { name, description, parameters, strict }
    });
    Ok(Some(Tools { functions: functions.collect(), choice, parallel: parallel.unwrap_or(true) }))
}

/// The ids follow from the job, so an application can recognise a call that a retry returns again.
pub(crate) fn calls_of(reply: &GeneratedReply) -> Vec<ToolCall> {
    let calls = reply.generated.tool_calls.iter().cloned().enumerate().map(|(index, call)| {
        let hash = sha256(format!("{} call {index}", reply.id).as_bytes()).0;
        let id =
            hash[..ID_CHARS].iter().filter_map(|byte| char::from_digit(u32::from(byte % 36), 36));
        let function = FunctionCall { name: call.name, arguments: call.arguments, _parsed: None };
        ToolCall { id: id.collect(), r#type: ToolType::Function, function, _index: None }
    });
    calls.collect()
}

/// Call this before [`earlier_call`], because the limits on a body do not count the values inside a string.
pub(crate) async fn reserve_arguments(http: &HttpRequest, arguments: &str) -> Result<()> {
    http.reserve(decoded_bytes_max(arguments.as_bytes(), None)?).await
}

/// A call in an earlier message, whose path in the body is `param`.
pub(crate) fn earlier_call(
    param: &str,
    id: String,
    name: String,
    arguments: &str,
) -> Result<requests::ToolCall> {
    match serde_json::from_str(if arguments.is_empty() { "{}" } else { arguments }) {
        Ok(arguments @ Json::Object(_)) => Ok(requests::ToolCall { id, name, arguments }),
        _ => Err(HttpRefusal::invalid(param, "`arguments` must be a string with a JSON object")),
    }
}
