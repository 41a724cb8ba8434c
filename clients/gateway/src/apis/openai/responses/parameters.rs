//! [`ResponsesRequest`]: the parameters of a response, which it also repeats in its body.

use std::collections::BTreeMap;

use palisade_requests::{Json, Logprobs, Tools};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::input::InputItem;
use crate::apis::generation::{GenerationSettings, Truncation};
use crate::apis::metadata::Metadata;
use crate::apis::openai::format::ResponseFormatType;
use crate::apis::openai::parameters::ReasoningEffort;
use crate::apis::openai::tools::{self, FunctionDefinition, ToolChoice, ToolType};
use crate::apis::references::References;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::json::{TextOr, neutral};

#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ResponsesRequest {
    /// The name or the root of a served model.
    pub(super) model: String,
    /// A user's message, or the whole conversation. A request must have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(inline)]
    pub(super) input: Option<TextOr<Vec<InputItem>>>,
    /// The system message.
    pub(super) instructions: Option<String>,
    /// The maximum number of tokens to generate. The default is up to 512.
    max_output_tokens: Option<u32>,
    /// The sampling temperature, from 0 to 2. The default is 0, which takes the most likely token.
    #[serde(default)]
    temperature: f64,
    /// Samples only from the most likely tokens that together have this probability, after `top_k`.
    top_p: Option<f64>,
    /// Samples only from this many of the most likely tokens. 0 and -1 allow all.
    top_k: Option<i64>,
    /// The same seed gives the same sample. Its lowest 32 bits count. By default it is random.
    seed: Option<i64>,
    #[serde(default)]
    text: TextOptions,
    reasoning: Option<ReasoningOptions>,
    #[serde(default)]
    tools: Vec<FunctionTool>,
    /// `none`, `auto`, `required`, or the one function to call.
    #[serde(default = "auto")]
    #[schema(inline)]
    tool_choice: TextOr<FunctionChoice>,
    /// With false, the answer has at most one call.
    #[serde(default = "enabled")]
    parallel_tool_calls: bool,
    /// Variables for the model's chat template, such as `enable_thinking`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = Object)]
    pub(super) chat_template_kwargs: BTreeMap<String, Json>,
    #[serde(default)]
    include: Vec<Include>,
    /// Lists this many of the most likely tokens at each position: 0 to 20.
    #[serde(default)]
    top_logprobs: u32,
    #[serde(default)]
    truncation: TruncationMode,
    #[serde(default)]
    metadata: Metadata,
    /// Whether the database keeps the text and its answer.
    pub(super) store: Option<bool>,
    /// Sends the answer as server-sent events. They begin only when the whole answer has been
    /// verified.
    #[serde(default)]
    pub(super) stream: bool,
    /// Only false is supported.
    background: Option<bool>,
    /// Only null is supported.
    previous_response_id: Option<String>,
    /// Only null is supported.
    #[schema(value_type = Option<Value>)]
    conversation: Option<Json>,
    /// Accepted for compatibility, and ignored.
    user: Option<String>,
    /// Accepted for compatibility, and ignored.
    service_tier: Option<String>,
    /// Accepted for compatibility, and ignored.
    safety_identifier: Option<String>,
    /// Accepted for compatibility, and ignored.
    prompt_cache_key: Option<String>,
}

#[derive(Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TextOptions {
    #[serde(default)]
    format: TextFormat,
}

#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ReasoningOptions {
    effort: Option<ReasoningEffort>,
    /// Has no effect. The response always contains the model's whole reasoning.
    summary: Option<String>,
}

/// The schema is always enforced. The model does not read it, so the prompt should say what is wanted.
#[derive(Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TextFormat {
    r#type: ResponseFormatType,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    schema: Option<Json>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    strict: Option<bool>,
}

/// A function that the model may call.
#[derive(Clone, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct FunctionTool {
    r#type: ToolType,
    name: String,
    description: Option<String>,
    #[schema(value_type = Option<Object>)]
    parameters: Option<Json>,
    /// Enforces the schema even if `tool_choice` is `auto`.
    #[serde(default)]
    strict: bool,
}

#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct FunctionChoice {
    r#type: ToolType,
    name: String,
}

#[derive(PartialEq, Deserialize, Serialize, ToSchema)]
enum Include {
    #[serde(rename = "message.output_text.logprobs")]
    Logprobs,
    /// Clients ask for it together with `store: false`. Reasoning is returned as plain text instead.
    #[serde(rename = "reasoning.encrypted_content")]
    Reasoning,
}

/// `auto` keeps as many of the prompt's last tokens as fit.
#[derive(Default, PartialEq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum TruncationMode {
    #[default]
    Disabled,
    Auto,
}

fn auto() -> TextOr<FunctionChoice> {
    TextOr::Text("auto".to_owned())
}

fn enabled() -> bool {
    true
}

impl ResponsesRequest {
    pub(super) fn settings(&self) -> Result<GenerationSettings> {
        neutral("background", self.background, false)?;
        let previous = self.previous_response_id.as_ref().map(|_| "previous_response_id");
        if let Some(param) = previous.or(self.conversation.as_ref().map(|_| "conversation")) {
            let why = "conversations are not stored; send the earlier items in `input`";
            return Err(HttpRefusal::unsupported(param, why));
        }
        let format = &self.text.format;
        let constraint = format.r#type.constraint("text.format.schema", format.schema.clone())?;
        let wants_logprobs = self.top_logprobs > 0 || self.include.contains(&Include::Logprobs);
        let effort = self.reasoning.as_ref().and_then(|reasoning| reasoning.effort);
        Ok(GenerationSettings {
            max_tokens: self.max_output_tokens,
            temperature: Some(self.temperature),
            top_p: self.top_p,
            top_k: crate::apis::openai::parameters::top_k(self.top_k)?,
            seed: self.seed,
            logprobs: wants_logprobs
                .then_some(Logprobs { alternatives: self.top_logprobs, prompt: false }),
            thinking: effort.map(|effort| effort != ReasoningEffort::None),
            format: constraint.map(|one| ("text.format", one)),
            truncation: (self.truncation == TruncationMode::Auto).then_some(Truncation::ToFit),
            references: References::new(self.metadata.clone(), None),
            store: self.store,
            ..GenerationSettings::default()
        })
    }

    pub(super) fn tools(&self) -> Result<Option<Tools>> {
        let tools = self.tools.iter().cloned().map(|tool| {
            let FunctionTool { name, description, parameters, strict, .. } = tool;
            FunctionDefinition { name, description, parameters, strict }.into()
        });
        let choice = match &self.tool_choice {
            TextOr::Text(mode) => ToolChoice::mode(mode),
            TextOr::Other(function) => ToolChoice::named(&function.name),
        };
        tools::read(tools.collect(), Some(choice), Some(self.parallel_tool_calls))
    }
}
