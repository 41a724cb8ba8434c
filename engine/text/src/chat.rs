//! [`Chat`]: the arguments of `apply_chat_template` in `transformers`.

use std::collections::BTreeMap;
use std::fmt;

use palisade_constraint::Json;
use serde::{Deserialize, Serialize};

/// What a chat template is applied to.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Chat {
    pub messages: Vec<Message>,
    pub tools: Vec<Tool>,
    /// Further variables of the template, such as `enable_thinking`. They cannot replace any other.
    pub variables: BTreeMap<String, Json>,
    /// The time that `strftime_now` shows, in UTC.
    pub unix_seconds: u64,
}

/// One turn of a chat. Templates test for members with `in`, so empty ones are left out.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Message {
    pub role: Role,
    pub content: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tool_calls: Vec<ToolCall>,
    /// The call whose result this message is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tool_call_id: Option<String>,
}

/// Not a free text, because templates build control tokens from it: `'<|' + role + '|>'`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    System,
    User,
    Assistant,
    Tool,
}

/// A function that the model may call.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename = "function")]
pub struct Tool {
    pub function: Function,
}

/// What the model is told about a [`Tool`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Function {
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// A JSON schema.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parameters: Option<Json>,
}

/// A call in an earlier message of the assistant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename = "function")]
pub struct ToolCall {
    pub id: String,
    pub function: FunctionCall,
}

/// What a [`ToolCall`] asks for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FunctionCall {
    pub name: String,
    /// An object, or a string with its JSON.
    pub arguments: Json,
}

impl Chat {
    /// The total length of the caller's strings.
    #[must_use]
    pub fn text_bytes(&self) -> usize {
        let mut bytes = 0;
        self.for_each_text(|text| bytes += text.len());
        bytes
    }

    /// Templates take arguments as objects.
    pub(crate) fn parse_arguments(mut self) -> serde_json::Result<Self> {
        for call in self.messages.iter_mut().flat_map(|message| &mut message.tool_calls) {
            if let Json::String(text) = &call.function.arguments {
                call.function.arguments = serde_json::from_str(text)?;
            }
        }
        Ok(self)
    }

    pub(crate) fn for_each_text(&self, mut visit: impl FnMut(&str)) {
        self.map_texts(&mut |text| {
            visit(text);
            String::new()
        });
    }

    /// Replaces every string that a template can print, including the keys of objects.
    pub(crate) fn map_texts(&self, map: &mut impl FnMut(&str) -> String) -> Self {
        let messages = self.messages.iter().map(|message| message.map_texts(map)).collect();
        let tools = self.tools.iter().map(|Tool { function }| Tool {
            function: Function {
                name: map(&function.name),
                description: function.description.as_deref().map(&mut *map),
                parameters: function.parameters.as_ref().map(|schema| map_json(schema, map)),
            },
        });
        let tools = tools.collect();
        let variables =
            self.variables.iter().map(|(name, value)| (name.clone(), map_json(value, map)));
        Self { messages, tools, variables: variables.collect(), unix_seconds: self.unix_seconds }
    }
}

impl From<Vec<Message>> for Chat {
    fn from(messages: Vec<Message>) -> Self {
        Self { messages, ..Self::default() }
    }
}

impl Message {
    /// A message of plain text.
    pub fn new(role: Role, content: impl Into<String>) -> Self {
        let content = content.into();
        Self { role, content, name: None, tool_calls: Vec::new(), tool_call_id: None }
    }

    fn map_texts(&self, map: &mut impl FnMut(&str) -> String) -> Self {
        let calls = self.tool_calls.iter().map(|ToolCall { id, function }| ToolCall {
            id: map(id),
            function: FunctionCall {
                name: map(&function.name),
                arguments: map_json(&function.arguments, map),
            },
        });
        Self {
            role: self.role,
            tool_calls: calls.collect(),
            content: map(&self.content),
            name: self.name.as_deref().map(&mut *map),
            tool_call_id: self.tool_call_id.as_deref().map(map),
        }
    }
}

fn map_json(value: &Json, map: &mut impl FnMut(&str) -> String) -> Json {
    match value {
        Json::String(text) => Json::String(map(text)),
        Json::Array(items) => Json::Array(items.iter().map(|item| map_json(item, map)).collect()),
        Json::Object(members) => {
            Json::Object(members.iter().map(|(key, one)| (map(key), map_json(one, map))).collect())
        }
        Json::Null | Json::Bool(_) | Json::Number(_) => value.clone(),
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
