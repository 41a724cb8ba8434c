//! [`Template`]: a chat template, with the settings, variables and functions that `transformers` gives it
//! in `utils/chat_template_utils.py`.

mod generic_tools;
mod json;
mod python;
#[cfg(test)]
mod tests;
mod tools;

use std::collections::BTreeMap;
use std::error::Error as _;
use std::fmt;

use minijinja::machinery::{self, CodeGenerator, Instruction, Token};
use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{AutoEscape, Environment, Error, ErrorKind, Value, context};
use time::OffsetDateTime;
use time::format_description::parse_strftime_borrowed;

use crate::{Chat, Message, Role};

/// Errors name it, with a line number.
const NAME: &str = "chat template";
const QUESTION: &str = "What is the capital of France?";
/// The variables of each rendering, and the arguments that `apply_chat_template` acts on itself.
const RESERVED: [&str; 9] = [
    "messages",
    "tools",
    "documents",
    "add_generation_prompt",
    "strftime_now",
    "chat_template",
    "continue_final_message",
    "truncation",
    "max_length",
];

#[derive(Debug)]
pub(crate) struct Template {
    source: String,
    syntax: SyntaxConfig,
    jinja: Environment<'static>,
}

/// The source of an error with which a template rejects a conversation on purpose.
#[derive(Debug)]
struct Raised;

impl fmt::Display for Raised {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("raise_exception")
    }
}

impl std::error::Error for Raised {}

impl Template {
    pub(crate) fn new(
        source: &str,
        special_tokens: &BTreeMap<String, String>,
    ) -> Result<Self, Error> {
        let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build()?;
        // Jinja reads every kind of line break as `\n`.
        let source =
            replace_generation_tags(&source.replace("\r\n", "\n").replace('\r', "\n"), &syntax);
        let mut jinja = Environment::new();
        python::add_to(&mut jinja);
        jinja.add_filter("tojson", json::tojson);
        jinja.add_function("raise_exception", |why: &Value| -> Result<Value, Error> {
            Err(invalid(why).with_source(Raised))
        });
        for (name, token) in special_tokens {
            jinja.add_global(name.clone(), token.clone());
        }
        Ok(Self { source, syntax, jinja })
    }

    pub(crate) fn render(&self, chat: &Chat) -> Result<String, Error> {
        let is_reserved = |name: &&String| {
            RESERVED.contains(&name.as_str())
                || name.ends_with("_token")
                || self.jinja.globals().any(|(global, _)| global == *name)
        };
        if let Some(name) = chat.variables.keys().find(is_reserved) {
            return Err(invalid(format!("chat_template_kwargs cannot set {name:?}; remove it")));
        }
        self.evaluate(variables_of(chat))
    }

    /// Tries the sample conversations, and returns the first that the template accepts.
    pub(crate) fn check(&self) -> Result<Chat, Error> {
        let results = samples().map(|chat| self.render(&chat).map(|text| (chat, text)));
        let is_raised = |error: &Error| error.source().is_some_and(|source| source.is::<Raised>());
        let (mut accepted, mut rejection) = (None, invalid("no conversation is accepted"));
        for result in results.into_iter().rev() {
            match result {
                Ok(sample) => accepted = Some(sample),
                Err(error) if is_raised(&error) => rejection = error,
                Err(error) => return Err(error),
            }
        }
        let (chat, text) = accepted.ok_or(rejection)?;
        // Some templates for images and text silently drop a message that is a string.
        let parts = vec![Value::from_pairs([("type", "text"), ("text", QUESTION)])];
        let mut variables = variables_of(&chat);
        variables.insert("messages", vec![context! { role => "user", content => parts }].into());
        let with_parts = self.evaluate(variables);
        if !text.contains(QUESTION) && with_parts.is_ok_and(|text| text.contains(QUESTION)) {
            return Err(invalid("the chat template drops messages of plain text"));
        }
        Ok(chat)
    }

    /// Its literals, and what it writes for the sample conversations.
    pub(crate) fn own_text(&self) -> String {
        let tokens = machinery::tokenize(&self.source, false, self.syntax.clone());
        let literals = tokens.map_while(Result::ok).filter_map(|(token, _)| match token {
            Token::TemplateData(text) | Token::Str(text) => Some(text.to_owned()),
            Token::String(text) => Some(text.into()),
            _ => None,
        });
        let written =
            samples().into_iter().chain([tools::round_trip()]).flat_map(|chat| self.render(&chat));
        literals.chain(written).collect::<Vec<_>>().join("\n")
    }

    fn evaluate(&self, variables: BTreeMap<&str, Value>) -> Result<String, Error> {
        let variables = Value::from_pairs(variables);
        let mut compiler = CodeGenerator::new(NAME, &self.source);
        compiler.compile_stmt(&machinery::parse(&self.source, NAME, self.syntax.clone())?);
        let (mut code, blocks) = compiler.finish();
        // MiniJinja's `%` cannot format strings, and it has no hook for operators.
        let mut at = 0;
        while let Some(instruction) = code.get_mut(at) {
            if matches!(instruction, Instruction::Rem) {
                *instruction = Instruction::CallFunction(python::PERCENT, Some(2));
            }
            at += 1;
        }
        let mut text = String::new();
        let output = &mut machinery::make_string_output(&mut text);
        machinery::eval(&self.jinja, &code, variables, &blocks, output, AutoEscape::None)?;
        Ok(text)
    }
}

fn variables_of(chat: &Chat) -> BTreeMap<&str, Value> {
    let unix_seconds = chat.unix_seconds;
    let own = [
        ("messages", Serde(&chat.messages).into()),
        ("tools", Serde(Some(&chat.tools).filter(|tools| !tools.is_empty())).into()),
        ("documents", ().into()),
        ("add_generation_prompt", true.into()),
        ("strftime_now", Value::from_function(move |format: &str| strftime(format, unix_seconds))),
    ];
    let given = chat.variables.iter().map(|(name, value)| (name.as_str(), Serde(value).into()));
    given.chain(own).collect()
}

/// `{% generation %}` marks the assistant's text for training. Like `{% with %}`, it writes its body in a
/// scope of its own.
fn replace_generation_tags(source: &str, syntax: &SyntaxConfig) -> String {
    let (mut replaced, mut done, mut is_tag) = (String::new(), 0, false);
    // The parser reports errors later.
    for (token, span) in machinery::tokenize(source, false, syntax.clone()).map_while(Result::ok) {
        if is_tag && let Token::Ident(tag @ ("generation" | "endgeneration")) = token {
            replaced.push_str(&source[done..span.start_offset as usize]);
            replaced.push_str(&tag.replace("generation", "with"));
            done = span.end_offset as usize;
        }
        is_tag = matches!(token, Token::BlockStart);
    }
    replaced + &source[done..]
}

fn samples() -> [Chat; 4] {
    let (system, user) = ((Role::System, "Be brief"), (Role::User, QUESTION));
    let assistant = (Role::Assistant, "Paris");
    [&[user][..], &[system, user], &[user, assistant, user], &[system, user, assistant, user]].map(
        |turns| Vec::from_iter(turns.iter().map(|&(role, text)| Message::new(role, text))).into(),
    )
}

fn strftime(format: &str, unix_seconds: u64) -> Result<String, Error> {
    let time = OffsetDateTime::from_unix_timestamp(unix_seconds.cast_signed()).map_err(invalid)?;
    // In `transformers` the time has no zone, and ours has no fraction.
    let simplify = |part: &str| part.replace("%Z", "").replace("%z", "").replace("%f", "000000");
    let format = format.split("%%").map(simplify).collect::<Vec<_>>().join("%%");
    time.format(&parse_strftime_borrowed(&format).map_err(invalid)?).map_err(invalid)
}

fn invalid(why: impl fmt::Display) -> Error {
    Error::new(ErrorKind::InvalidOperation, why.to_string())
}
