//! Tools and calls as OpenAI's chat completions write them.

use palisade_constraint::Json;
use palisade_protocol::digest::{JobId, sha256};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::error::{Refusal, Result};
use crate::json::TextOr;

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
    pub(super) function: FunctionDefinition,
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
pub(crate) struct ToolChoice(pub(super) TextOr<NamedTool>);

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NamedTool {
    #[serde(rename = "type")]
    _type: ToolType,
    pub(super) function: FunctionName,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct FunctionName {
    pub(super) name: String,
}

/// A call in an answer, or in an earlier message.
#[derive(Clone, Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ToolCall {
    pub(crate) id: String,
    #[serde(default)]
    r#type: ToolType,
    pub(crate) function: FunctionCall,
    /// Clients send it back after a stream.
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

impl ToolCall {
    /// The id follows from the job, so an application can recognise a call that a retry returns again.
    pub(super) fn new(job: JobId, index: usize, (name, arguments): (&str, &str)) -> Self {
        let hash = sha256(format!("{job} call {index}").as_bytes()).0;
        let id =
            hash[..ID_CHARS].iter().filter_map(|byte| char::from_digit(u32::from(byte % 36), 36));
        let function =
            FunctionCall { name: name.to_owned(), arguments: arguments.to_owned(), _parsed: None };
        Self { id: id.collect(), r#type: ToolType::Function, function, _index: None }
    }

    /// The call for a chat template. `param` is its path in the request.
    pub(crate) fn read(self, param: &str) -> Result<palisade_text::ToolCall> {
        earlier_call(param, self.id, self.function.name, self.function.arguments)
    }
}

/// The arguments stay a string until they reach the tokenizer's process, because the limit on the number
/// of a request's values does not look into strings.
pub(crate) fn earlier_call(
    param: &str,
    id: String,
    name: String,
    arguments: String,
) -> Result<palisade_text::ToolCall> {
    let arguments = if arguments.is_empty() { "{}".to_owned() } else { arguments };
    if !serde_json::from_str(&arguments).is_ok_and(is_object) {
        return Err(Refusal::invalid(param, "`arguments` must be a string with a JSON object"));
    }
    let function = palisade_text::FunctionCall { name, arguments: Json::String(arguments) };
    Ok(palisade_text::ToolCall { id, function })
}

pub(super) fn is_object(value: &RawValue) -> bool {
    value.get().starts_with('{')
}
