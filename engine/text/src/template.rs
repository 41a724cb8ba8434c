//! [`Template`]: a chat template, with the variables and functions that `transformers` gives it.
//!
//! MiniJinja parses it. The tree is evaluated here, so that each character keeps its origin and each
//! step costs fuel. Anything that is not implemented is an error, and so is arithmetic on floats.

mod filters;
mod methods;
mod operators;
mod print;
mod probe;
mod render;
mod value;
mod variables;

use std::collections::BTreeMap;

use minijinja::machinery::ast::Stmt;
use minijinja::machinery::{self, Token};
use minijinja::syntax::SyntaxConfig;
use palisade_requests::{Chat, ChatFeatures, MessageRole, RequestError};
use serde::{Deserialize, Serialize};

pub(crate) use self::filters::{FILTERS, TESTS};
use self::render::Renderer;
use crate::image::ImageTable;
use crate::meter::TextError;
use crate::origin::{Chars, Sources};
use crate::{CallSyntax, Meter};

/// Published templates have up to some 20 kB.
pub const TEMPLATE_BYTES_MAX: usize = 128 << 10;
/// The parser limits its recursion, except for chains such as `not not a` and `elif`.
const TAG_TOKENS_MAX: usize = 512;
const ELIFS_MAX: usize = 256;

/// What the loader has found out about a template.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ChatSettings {
    pub(crate) source: ImageTable,
    special_tokens: BTreeMap<String, String>,
    /// The names of the control tokens that the template contains or writes.
    controls: Vec<String>,
    /// For a template that would drop tools: the role of the message that describes them instead.
    describes_tools_as: Option<MessageRole>,
    pub(crate) call_syntax: Option<CallSyntax>,
    pub(crate) features: ChatFeatures,
}

impl ChatSettings {
    pub(crate) fn with_controls(self, controls: Vec<String>) -> Self {
        Self { controls, ..self }
    }
}

#[derive(Debug)]
pub(crate) struct Template<'a> {
    source: &'a str,
    tree: Stmt<'a>,
}

/// What follows the last message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    GenerationPrompt,
    Nothing,
}

/// An error, with the place in the source at which it has happened.
struct LocatedError {
    error: RequestError,
    offset: Option<u32>,
}

impl<'a> Template<'a> {
    /// `source` has passed [`prepare`].
    pub(crate) fn parse(source: &'a str) -> Result<Self, String> {
        let tree = machinery::parse(source, "line", syntax()).map_err(|error| error.to_string())?;
        Ok(Self { source, tree })
    }

    /// The prompt for the next message of the assistant.
    pub(crate) fn prompt(
        &'a self,
        settings: &'a ChatSettings,
        chat: &'a Chat,
        meter: &'a Meter,
    ) -> Result<(Sources<'a>, Chars<'a>), RequestError> {
        self.render(settings, chat, Ending::GenerationPrompt, meter)
            .map_err(|failure| failure.error)
    }

    fn render(
        &'a self,
        settings: &'a ChatSettings,
        chat: &'a Chat,
        ending: Ending,
        meter: &'a Meter,
    ) -> Result<(Sources<'a>, Chars<'a>), LocatedError> {
        let mut renderer = Renderer::new(meter, &settings.controls);
        let mut prompt = Chars::new(meter);
        let defined = renderer.define_variables(settings, chat, ending);
        let error = match defined
            .and_then(|()| renderer.run(std::slice::from_ref(&self.tree), &mut prompt))
        {
            Ok(_) => return Ok((renderer.sources, prompt)),
            Err(TextError::Failed) => renderer.refusal.unwrap_or(RequestError::TemplateFailed),
            Err(stop) => stop.into(),
        };
        Err(LocatedError { error, offset: renderer.failed_at })
    }
}

fn syntax() -> SyntaxConfig {
    let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build();
    syntax.expect("the delimiters are the usual ones")
}

/// Refuses what is not supported, and returns the source for the parser and all its literals.
fn prepare(source: &str) -> Result<(String, String), String> {
    if source.len() > TEMPLATE_BYTES_MAX {
        return Err(format!("it has more than {TEMPLATE_BYTES_MAX} bytes"));
    }
    // Jinja reads every kind of line break as `\n`.
    let source = source.replace("\r\n", "\n").replace('\r', "\n");
    let mut prepared = String::new();
    let mut literals = String::new();
    let mut tag = Vec::new();
    let mut elifs = 0;
    let mut done = 0;
    for token in machinery::tokenize(&source, false, syntax()) {
        let (token, span) = token.map_err(|error| error.to_string())?;
        match (&tag[..], &token) {
            (_, Token::BlockStart | Token::VariableStart) => tag.clear(),
            (_, Token::TemplateData(text) | Token::Str(text)) => literals.extend([text, "\n"]),
            (_, Token::String(text)) => literals.extend([text, "\n"]),
            ([.., Token::Comma | Token::ParenOpen], Token::Pow) => {}
            (_, Token::Div | Token::Pow) => return Err(format!("{token} is not supported")),
            ([Token::BlockStart], Token::Ident("elif")) => elifs += 1,
            (
                [Token::BlockStart],
                Token::Ident(name @ ("autoescape" | "call" | "do" | "filter")),
            ) => {
                return Err(format!("the statement `{name}` is not supported"));
            }
            // It marks the assistant's text for training. Like `with`, it has a scope of its own.
            ([Token::BlockStart], Token::Ident(name @ ("generation" | "endgeneration"))) => {
                let before = &source[done..span.start_offset as usize];
                prepared.extend([before, &name.replace("generation", "with")]);
                done = span.end_offset as usize;
            }
            ([.., Token::Pipe], Token::Ident(name)) if !FILTERS.contains(name) => {
                return Err(format!("the filter `{name}` is not supported"));
            }
            (
                [.., Token::Ident("is")] | [.., Token::Ident("is"), Token::Ident("not")],
                Token::Ident(name),
            ) if *name != "not" && !TESTS.contains(name) => {
                return Err(format!("the test `{name}` is not supported"));
            }
            _ => {}
        }
        tag.push(token);
        if tag.len() > TAG_TOKENS_MAX || elifs > ELIFS_MAX {
            return Err("it has too long a tag, or too many `elif`".to_owned());
        }
    }
    Ok((prepared + &source[done..], literals))
}
