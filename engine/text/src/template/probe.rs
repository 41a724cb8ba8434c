//! Finds out what a template can do, by rendering conversations with recognisable strings.
//!
//! A model was trained on what its template writes for a call, so that is also what it will generate.

use std::collections::BTreeMap;

use palisade_requests::{
    Chat, ChatFeatures, Function, Json, Message, MessageRole, RequestError, ToolCall, ToolChoice,
    Tools,
};

use super::{ChatSettings, Ending, LocatedError, Template, prepare};
use crate::image::ImageTable;
use crate::origin::plain;
use crate::{CallSyntax, Meter};

const QUESTION: &str = "What is the capital of France?";
const NAME: &str = "probe_function";
/// Mistral's templates insist on nine characters.
const ID: &str = "probe0id0";
const SCHEMA: &str = r#"{"type": "object", "properties": {"city": {"type": "string", "description": "A city"}}, "required": ["city"]}"#;
const ARGUMENTS: &str = r#"{"city": "probe_value"}"#;
const TEXT: &str = "probe_text";
/// Published templates write less than 200 bytes around two calls.
const CALLS_BYTES_MAX: usize = 1024;
/// The limits of one rendering. All of them together fit the loader's time for the smallest file.
const FUEL: u64 = 4_000_000;
const MEMORY_BYTES: u64 = 1 << 20;

impl ChatSettings {
    /// Also returns the template's literals, and what it writes for the sample conversations.
    pub(crate) fn compile(
        source: &str,
        special_tokens: &BTreeMap<String, String>,
        image: &mut Vec<u8>,
    ) -> Result<(Self, String), String> {
        let (source, literals) = prepare(source)?;
        let settings = Self { special_tokens: special_tokens.clone(), ..Self::default() };
        let prober = Prober { template: Template::parse(&source)?, settings };
        let written = prober.check_samples()? + &prober.prompt(round_trip()).unwrap_or_default();
        let (describes_tools_as, call_syntax) = if prober.handles_tools() {
            (None, prober.call_syntax())
        } else {
            let chat = vec![
                Message::new(MessageRole::System, TEXT),
                Message::new(MessageRole::User, QUESTION),
            ];
            let has_system = prober.prompt(chat.into()).is_ok_and(|text| text.contains(TEXT));
            (
                Some(if has_system { MessageRole::System } else { MessageRole::User }),
                Some(CallSyntax::hermes()),
            )
        };
        let features = ChatFeatures {
            thinks: literals.contains("<think>") || literals.contains("</think>"),
            calls_tools: call_syntax.is_some(),
            reads_date: source.contains("strftime_now"),
        };
        let source = ImageTable::write_bytes(image, source.as_bytes());
        let settings =
            Self { source, describes_tools_as, call_syntax, features, ..prober.settings };
        // The runner opens and closes a thought, even if the template has only one of the two tags.
        let tags = if features.thinks { "<think>\n</think>" } else { "" };
        Ok((settings, literals + &written + tags))
    }
}

struct Prober<'a> {
    template: Template<'a>,
    settings: ChatSettings,
}

impl Prober<'_> {
    fn render(&self, chat: Chat, ending: Ending) -> Result<String, LocatedError> {
        let chat = Chat { date: Some("2000-01-01".to_owned()), ..chat };
        let meter = Meter::new(FUEL, MEMORY_BYTES);
        let (_, prompt) = self.template.render(&self.settings, &chat, ending, &meter)?;
        Ok(plain(&prompt))
    }

    fn prompt(&self, chat: Chat) -> Result<String, LocatedError> {
        self.render(chat, Ending::GenerationPrompt)
    }

    /// A template may reject some simple conversations on purpose, but may not fail on any.
    fn check_samples(&self) -> Result<String, String> {
        let system = (MessageRole::System, "Be brief");
        let user = (MessageRole::User, QUESTION);
        let assistant = (MessageRole::Assistant, "Paris");
        let mut written = String::new();
        let mut rejection = None;
        for turns in [
            &[user][..],
            &[system, user],
            &[user, assistant, user],
            &[system, user, assistant, user],
        ] {
            let messages = turns.iter().map(|&(role, text)| Message::new(role, text));
            match self.prompt(Vec::from_iter(messages).into()) {
                Ok(text) => written.extend([&text, "\n"]),
                Err(LocatedError { error: RequestError::ChatRefused { message }, .. }) => {
                    rejection.get_or_insert(message);
                }
                Err(LocatedError { error: RequestError::TemplateFailed, offset }) => {
                    let place = offset.and_then(|at| self.template.source.get(at as usize..));
                    let place = place.unwrap_or("a statement");
                    return Err(format!("it fails, or is not supported, at {place:.60}"));
                }
                Err(_) => return Err("a short chat needs too much time or memory".to_owned()),
            }
        }
        // Some templates for images read only the `text` of a message's parts.
        let reads_parts =
            [".text", "'text'", "\"text\""].iter().any(|key| self.template.source.contains(key));
        match rejection {
            Some(message) if written.is_empty() => Err(format!("it accepts no chat: {message}")),
            _ if reads_parts && !written.contains(QUESTION) => {
                Err("it drops messages of plain text".to_owned())
            }
            _ => Ok(written),
        }
    }

    /// Without [`CallSyntax::tokens`].
    fn call_syntax(&self) -> Option<CallSyntax> {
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
        self.prompt(probe([])).is_ok_and(|text| text.contains(NAME))
            && !self.prompt(round_trip()).is_ok_and(is_incomplete)
    }

    /// What the template writes for calls where it would otherwise write the assistant's text.
    fn write_calls(&self, count: usize) -> Option<String> {
        let [plain, called] = [Message::new(MessageRole::Assistant, TEXT), calls(count)]
            .map(|answer| self.render(probe([answer]), Ending::Nothing).ok());
        let (before, after) = plain.as_ref()?.split_once(TEXT)?;
        let written = called.as_ref()?.strip_prefix(before.trim_end())?;
        let written = written.trim_end().strip_suffix(after.trim())?.trim();
        // The server assigns the id, not the model.
        (written.len() <= CALLS_BYTES_MAX)
            .then(|| written.replace(&format!(r#", "id": "{ID}""#), ""))
    }
}

/// A question, a call and its result.
fn round_trip() -> Chat {
    probe([
        calls(1),
        Message { tool_call_id: Some(ID.to_owned()), ..Message::new(MessageRole::Tool, TEXT) },
    ])
}

fn probe(later: impl IntoIterator<Item = Message>) -> Chat {
    let function = Function {
        name: NAME.to_owned(),
        description: Some("Looks up a city".to_owned()),
        parameters: Some(parse(SCHEMA)),
        strict: false,
    };
    let tools = Tools { functions: vec![function], choice: ToolChoice::Auto, parallel: true };
    let messages = [Message::new(MessageRole::User, QUESTION)].into_iter().chain(later).collect();
    Chat { messages, tools: Some(tools), ..Chat::default() }
}

fn calls(count: usize) -> Message {
    let call = ToolCall { id: ID.to_owned(), name: NAME.to_owned(), arguments: parse(ARGUMENTS) };
    Message { tool_calls: vec![call; count], ..Message::new(MessageRole::Assistant, "") }
}

fn parse(constant: &str) -> Json {
    serde_json::from_str(constant).unwrap_or_default()
}
