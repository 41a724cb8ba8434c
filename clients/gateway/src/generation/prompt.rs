//! [`Prompt`]: what a model continues, and how it becomes tokens.

use palisade_models::TextCodec;
use palisade_proof::Note;
use palisade_text::Chat;

use super::{Settings, Truncation};
use crate::error::{Refusal, Result};
use crate::metadata::NoteEntries;
use crate::openai::{TEXT_BYTES_MAX, check_length};

/// The most tokens of an answer if a request does not say. That for completions is OpenAI's.
const CHAT_TOKENS: u32 = 512;
const COMPLETION_TOKENS: u32 = 16;

pub(crate) enum Prompt {
    Chat(Chat),
    Text(String),
    /// Taken as they are, including control tokens.
    Tokens(Vec<u32>),
}

pub(super) struct Encoded {
    /// Never empty.
    pub(super) ids: Vec<u32>,
    /// The number of tokens that truncation has removed from the start.
    pub(super) dropped: usize,
}

impl Prompt {
    pub(super) fn param(&self) -> &'static str {
        if matches!(self, Self::Chat(_)) { "messages" } else { "prompt" }
    }

    pub(super) fn default_max_tokens(&self) -> u32 {
        if matches!(self, Self::Chat(_)) { CHAT_TOKENS } else { COMPLETION_TOKENS }
    }

    pub(super) fn encode(
        &self,
        codec: &TextCodec,
        settings: &Settings,
        unix_seconds: u64,
    ) -> Result<Encoded> {
        let check = |bytes| match settings.truncation {
            Some(_) if bytes <= TEXT_BYTES_MAX => Ok(()),
            _ => check_length(codec, self.param(), bytes),
        };
        let ids = match self {
            Self::Chat(chat) => {
                check(chat.text_bytes())?;
                codec.tokenizer.encode_chat(Chat { unix_seconds, ..chat.clone() })?
            }
            Self::Text(text) => {
                check(text.len())?;
                codec.tokenizer.encode(text)?
            }
            Self::Tokens(ids) => ids.clone(),
        };
        if ids.is_empty() {
            return Err(Refusal::invalid(self.param(), "must have at least one token"));
        }
        let size = codec.card.vocabulary_size;
        if let Some(id) = ids.iter().find(|id| **id >= size) {
            let why = format!("token {id} is not among the model's {size}; use its own tokenizer");
            return Err(Refusal::invalid(self.param(), why));
        }
        let context = codec.config.tokens_max;
        let answer = settings.max_tokens.unwrap_or(self.default_max_tokens().min(context / 2));
        let kept = match settings.truncation {
            None => u32::MAX,
            Some(Truncation::Last(count)) => count,
            Some(Truncation::ToFit) => context.saturating_sub(answer),
        };
        let dropped = ids.len().saturating_sub(kept.max(1) as usize);
        Ok(Encoded { ids: ids[dropped..].to_vec(), dropped })
    }

    /// The prompt as the caller wrote it.
    pub(super) fn note_entries(&self, encoded: &Encoded) -> NoteEntries {
        let mut entries = match self {
            Self::Chat(chat) => chat_entries(chat),
            Self::Text(text) => vec![(self.param().to_owned(), text.clone())],
            Self::Tokens(_) => Vec::new(),
        };
        if encoded.dropped > 0 {
            let (param, kept) = (self.param(), encoded.ids.len());
            let what = format!("{param}: {} tokens cut to the last {kept}", encoded.dropped + kept);
            entries.push((Note::TRUNCATED.to_owned(), what));
        }
        entries
    }
}

fn chat_entries(chat: &Chat) -> NoteEntries {
    let mut entries = Vec::new();
    for (at, message) in chat.messages.iter().enumerate() {
        entries.push((format!("messages[{at}] ({})", message.role), message.content.clone()));
        entries.extend(message.name.clone().map(|name| (format!("messages[{at}].name"), name)));
        for (number, call) in message.tool_calls.iter().enumerate() {
            let arguments = call.function.arguments.as_str().unwrap_or_default();
            let call = format!("{}({})", call.function.name, arguments);
            entries.push((format!("messages[{at}].tool_calls[{number}]"), call));
        }
    }
    for (name, value) in &chat.variables {
        entries.push((format!("chat_template_kwargs.{name}"), value.to_string()));
    }
    entries
}
