//! Finds out how a template handles tools, by rendering conversations with recognisable strings.
//!
//! A model was trained on what its template writes for a call, so that is also what it will generate.

use minijinja::Error;
use palisade_constraint::Json;

use super::{QUESTION, Template, generic_tools, variables_of};
use crate::{CallSyntax, Chat, Function, FunctionCall, Message, Role, Tool, ToolCall};

const NAME: &str = "probe_function";
/// Mistral's templates insist on nine characters.
const ID: &str = "probe0id0";
const SCHEMA: &str = r#"{"type": "object", "properties": {"city": {"type": "string", "description": "A city"}}, "required": ["city"]}"#;
const ARGUMENTS: &str = r#"{"city": "probe_value"}"#;
const TEXT: &str = "probe_text";
/// Published templates write less than 200 bytes around two calls.
const CALLS_BYTES_MAX: usize = 1024;

impl Template {
    /// The chat in a form from which this template drops nothing about tools.
    pub(crate) fn adapt_tools(&self, chat: Chat) -> Result<Chat, Error> {
        let is_plain = |one: &Message| one.role != Role::Tool && one.tool_calls.is_empty();
        if (chat.tools.is_empty() && chat.messages.iter().all(is_plain)) || self.handles_tools() {
            return Ok(chat);
        }
        let probe = vec![Message::new(Role::System, TEXT), Message::new(Role::User, QUESTION)];
        let has_system = self.render(&probe.into()).is_ok_and(|text| text.contains(TEXT));
        generic_tools::rewrite(&chat, if has_system { Role::System } else { Role::User })
    }

    /// Without [`CallSyntax::tokens`].
    pub(crate) fn call_syntax(&self) -> Option<CallSyntax> {
        if !self.handles_tools() {
            return Some(CallSyntax::hermes());
        }
        let one = self.write_calls(1)?;
        let (head, rest) = one.split_once(NAME)?;
        let (before_arguments, tail) = rest.split_once(ARGUMENTS)?;
        let (start, before_name) = head.split_at(head.find('{').unwrap_or(head.len()));
        let compact = [before_name, before_arguments].concat().replace([' ', '\n'], "");
        let after_arguments = match compact.as_str() {
            r#"{"name":"","arguments":"# | r#"{"name":"","parameters":"# => "}",
            _ if before_name.is_empty() && !before_arguments.is_empty() => "",
            _ => return None,
        };
        let end = tail.trim_start_matches(' ').strip_prefix(after_arguments)?;
        let call = &one[start.len()..one.len() - end.len()];
        let separator = self.write_calls(2).and_then(|two| {
            let inner = two.strip_prefix(start)?.strip_suffix(end)?;
            Some(inner.strip_prefix(call)?.strip_suffix(call)?.to_owned())
        });
        let syntax = CallSyntax {
            start: start.to_owned(),
            before_name: before_name.to_owned(),
            before_arguments: before_arguments.to_owned(),
            after_arguments: after_arguments.to_owned(),
            separator,
            end: end.to_owned(),
            ..CallSyntax::default()
        };
        let is_recognisable = !before_name.is_empty() || !syntax.marker().is_empty();
        (is_recognisable && !rest.contains(NAME) && !one.contains(ID)).then_some(syntax)
    }

    /// A template that fails on a call drops nothing silently, so it is left to fail.
    fn handles_tools(&self) -> bool {
        let is_incomplete = |text: String| !text.contains("probe_value") || !text.contains(TEXT);
        self.render(&probe([])).is_ok_and(|text| text.contains(NAME))
            && !self.render(&round_trip()).is_ok_and(is_incomplete)
    }

    /// What the template writes for calls where it would otherwise write the assistant's text.
    fn write_calls(&self, count: usize) -> Option<String> {
        let [plain, called] = [Message::new(Role::Assistant, TEXT), calls(count)].map(|answer| {
            let chat = probe([answer]);
            let mut variables = variables_of(&chat);
            variables.insert("add_generation_prompt", false.into());
            self.evaluate(variables).ok()
        });
        let (before, after) = plain.as_ref()?.split_once(TEXT)?;
        let written = called.as_ref()?.strip_prefix(before.trim_end())?;
        let written = written.trim_end().strip_suffix(after.trim())?.trim();
        // The server assigns the id, not the model.
        (written.len() <= CALLS_BYTES_MAX)
            .then(|| written.replace(&format!(r#", "id": "{ID}""#), ""))
    }
}

/// A question, a call and its result.
pub(super) fn round_trip() -> Chat {
    probe([
        calls(1),
        Message { tool_call_id: Some(ID.to_owned()), ..Message::new(Role::Tool, TEXT) },
    ])
}

fn probe(later: impl IntoIterator<Item = Message>) -> Chat {
    let function = Function {
        name: NAME.to_owned(),
        description: Some("Looks up a city".to_owned()),
        parameters: Some(parse(SCHEMA)),
    };
    let messages = [Message::new(Role::User, QUESTION)].into_iter().chain(later).collect();
    Chat { messages, tools: vec![Tool { function }], ..Chat::default() }
}

fn calls(count: usize) -> Message {
    let function = FunctionCall { name: NAME.to_owned(), arguments: parse(ARGUMENTS) };
    let tool_calls = vec![ToolCall { id: ID.to_owned(), function }; count];
    Message { tool_calls, ..Message::new(Role::Assistant, "") }
}

fn parse(constant: &str) -> Json {
    serde_json::from_str(constant).unwrap_or_default()
}
