//! [`Pipeline`]: the steps from text to tokens and back.

mod controls;
mod enclosed;
mod row;
mod split;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use tokenizers::Result;

use self::controls::{Controls, Occurrence};
pub use self::row::{Row, RowLimit, Side, Span};
pub use self::split::ShownToken;
use crate::template::Template;
use crate::{CallSyntax, Chat, Role, TextSettings};

/// A tokenizer and a chat template that run in this process, without limits. For the files of a model
/// that somebody else has published, use a [`Tokenizer`](crate::Tokenizer).
#[derive(Debug)]
pub struct Pipeline {
    tokenizer: tokenizers::Tokenizer,
    template: Option<Template>,
    controls: Controls,
    settings: TextSettings,
}

impl Pipeline {
    /// `file` is the content of `tokenizer.json`.
    pub fn new(file: &[u8], settings: TextSettings) -> Result<Self> {
        let mut tokenizer = tokenizers::Tokenizer::from_bytes(file)
            .map_err(|error| format!("tokenizer.json: {error}"))?;
        // The file may pad and truncate at other lengths than the model's.
        tokenizer.with_padding(None).with_truncation(None)?;
        let template = settings.chat_template.as_deref();
        let template = template.map(|source| Template::new(source, &settings.special_tokens));
        let template = template.transpose()?;
        let written = template.as_ref().map(Template::own_text).unwrap_or_default();
        let controls = Controls::new(&tokenizer, &settings, &written)?;
        Ok(Self { tokenizer, template, controls, settings })
    }

    /// The prompt for the next message of the assistant. It has exactly the control tokens that the
    /// template writes if the caller's strings cannot spell any. A template that ignores tools gets them
    /// as part of the messages.
    pub fn encode_chat(&self, chat: &Chat) -> Result<Vec<u32>> {
        let template = self.template()?;
        let chat = &template.adapt_tools(chat.clone().parse_arguments()?)?;
        let mask = self.controls.mask_for(chat)?;
        let masked = mask.apply(chat, |_| true);
        let mut text = template.render(&masked)?;
        let mut allowed = self.find_controls(&text);
        self.check_not_enclosed(
            &masked,
            mask.tracer,
            allowed.iter().map(|one| &text[one.bytes.clone()]),
        )?;
        // A template may look for what is masked, such as `</think>` to drop the assistant's earlier
        // reasoning. Control tokens in other strings stay masked, so that they cannot replace its own.
        let mut open = mask.apply(chat, |text| !self.find_controls(text).is_empty());
        for (message, original) in open.messages.iter_mut().zip(&chat.messages) {
            if message.role == Role::Assistant {
                message.content.clone_from(&original.content);
            }
        }
        if open != masked
            && let Ok(open_text) = template.render(&open)
        {
            let found = self.find_controls(&open_text);
            if found.iter().map(|one| one.id).eq(allowed.iter().map(|one| one.id)) {
                (text, allowed) = (open_text, found);
            }
        }
        let (text, allowed) = mask.remove(&text, &allowed);
        if let Some(tool) = chat.tools.iter().find(|tool| !text.contains(&tool.function.name)) {
            let name = &tool.function.name;
            return Err(format!("the chat template leaves out the tool {name:?}; check the order of the messages and chat_template_kwargs").into());
        }
        self.tokenize(&text, &allowed)
    }

    /// How the model writes tool calls; `None` if its template has a syntax that is not supported.
    pub fn call_syntax(&self) -> Result<Option<CallSyntax>> {
        Ok(self.template()?.call_syntax().map(|syntax| {
            let text = syntax.write(&[("f", "{}"); 2]);
            let found = self.find_controls(&text).into_iter();
            let tokens = found.map(|one| (one.id, text[one.bytes].to_owned())).collect();
            CallSyntax { tokens, ..syntax }
        }))
    }

    /// The text that `ids` add to the text of `context`, without special tokens. Many decoders drop the
    /// space at the start of a text, so a continuation needs its context.
    pub fn decode(&self, context: &[u32], ids: &[u32]) -> Result<String> {
        let decode = |ids: &[u32]| {
            let kept: Vec<u32> = ids.iter().copied().filter(|id| !self.is_special(*id)).collect();
            self.tokenizer.decode(&kept, true)
        };
        let whole = decode(&[context, ids].concat())?;
        // New bytes that are not UTF-8 can spoil the last character of the context.
        whole.strip_prefix(&decode(context)?).map_or_else(|| decode(ids), |new| Ok(new.to_owned()))
    }

    /// Tries the template with some conversations, and returns the prompt for a simple question.
    ///
    /// # Errors
    /// If it uses something that is not implemented, or does not accept messages of plain text.
    pub fn check_template(&self) -> Result<Vec<u32>> {
        self.encode_chat(&self.template()?.check()?)
    }

    fn template(&self) -> Result<&Template> {
        Ok(self.template.as_ref().ok_or("the model has no chat template; use /v1/completions")?)
    }

    fn fold_case<'a>(&self, text: &'a str) -> Cow<'a, str> {
        if self.settings.lowercase { text.to_lowercase().into() } else { text.into() }
    }

    fn is_special(&self, id: u32) -> bool {
        let added = self.tokenizer.get_added_vocabulary().get_added_tokens_decoder();
        added.get(&id).is_some_and(|token| token.special)
    }

    fn find_controls(&self, text: &str) -> Vec<Occurrence> {
        self.controls.find(&self.tokenizer, text)
    }

    fn tokenize(&self, text: &str, allowed: &[Occurrence]) -> Result<Vec<u32>> {
        self.controls.tokenize(&self.tokenizer, text, allowed)
    }
}
