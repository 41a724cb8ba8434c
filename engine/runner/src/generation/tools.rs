//! Tool calls in a model's own [`CallSyntax`]: the constraint that enforces a request's guarantees, and
//! the parser that finds calls in an answer.

#[cfg(test)]
mod tests;

use std::ops::Range;

use palisade_constraint::Constraint::{
    self, AnyOf, List, Mark, Regex, Sequence, Text, TextWithout, Token,
};
use palisade_constraint::{ConstraintError, is_name_byte};
use palisade_requests::{Generation, ToolChoice, Tools};
use palisade_text::CallSyntax;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

/// Llama 3 may write this control token before a call, although its template does not.
const LLAMA_CALL_TOKEN: &str = "<|python_tag|>";

/// The positions of a call's parts in the text of an answer.
pub(super) struct CallRanges {
    pub(super) name: Range<usize>,
    pub(super) arguments: Range<usize>,
}

/// A function's name and its arguments.
type NameAndArguments<'a> = (&'a str, &'a str);

/// With any other member it is no call, because the response would not show that member.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CallObject<'a> {
    name: &'a str,
    #[serde(borrow, alias = "parameters")]
    arguments: &'a RawValue,
    #[serde(default, rename = "id")]
    _id: IgnoredAny,
    #[serde(default, rename = "type")]
    _type: IgnoredAny,
}

/// Whether the answer is either calls, which end in a [`Mark`], or text in the request's format.
pub(super) fn has_format(tools: &Tools, generation: &Generation) -> bool {
    tools.choice == ToolChoice::Auto && generation.format.is_some()
}

/// `format` applies to an answer without calls.
pub(super) fn constraint(
    tools: &Tools,
    syntax: &CallSyntax,
    format: Option<Constraint>,
) -> Result<Constraint, ConstraintError> {
    let literal = |text: &str| literal(text, syntax);
    let call = Constraint::of_call(tools, &literal(&syntax.before_arguments))?;
    let call = Sequence(vec![literal(&syntax.before_name), call, literal(&syntax.after_arguments)]);
    let is_parallel = tools.parallel && !matches!(tools.choice, ToolChoice::Function(_));
    let calls = match syntax.separator.as_ref().filter(|_| is_parallel) {
        Some(text) => List { item: call.into(), separator: literal(text).into() },
        None => call,
    };
    let calls = Sequence(vec![literal(&syntax.start), calls, literal(&syntax.end), Mark]);
    let calls = calls.after_optional_space();
    Ok(match (&tools.choice, format) {
        (ToolChoice::Auto, Some(format)) => AnyOf(vec![calls, format]),
        (ToolChoice::Auto, None) => after_or_instead_of_text(calls, syntax),
        _ => calls,
    })
}

/// A part of the syntax, with its control tokens.
fn literal(text: &str, syntax: &CallSyntax) -> Constraint {
    let found = syntax.tokens.iter().find_map(|(id, name)| Some((*id, text.split_once(name)?)));
    let Some((id, (before, after))) = found else {
        return Text(text.to_owned());
    };
    // Some tokenizers put a space after a control token.
    Sequence(vec![
        literal(before, syntax),
        Token(id),
        literal(after, syntax).after_optional_space(),
    ])
}

/// The text is any in which the parser finds no call.
fn after_or_instead_of_text(calls: Constraint, syntax: &CallSyntax) -> Constraint {
    if syntax.marker().is_empty() {
        let opening = if syntax.start.contains('[') { r"\[" } else { "{" };
        return AnyOf(vec![calls, Regex(format!(r"[ \t\n\f\r]*([^ \t\n\f\r{opening}][\s\S]*)?"))]);
    }
    Sequence(vec![TextWithout(syntax.marker().to_owned()), AnyOf(vec![calls, Text(String::new())])])
}

/// Separates the calls from the text around them, whose parts are joined by line breaks. Models vary the
/// white space and the order of keys, so neither matters.
///
/// From the first call that is malformed or names an unknown function, all is text. Otherwise a string
/// in the arguments of a call that was cut off could pass for another call.
pub(super) fn split(syntax: &CallSyntax, tools: &Tools, text: &str) -> (String, Vec<CallRanges>) {
    let mut around = Vec::new();
    let mut calls = Vec::new();
    let mut rest = text.strip_prefix(LLAMA_CALL_TOKEN).unwrap_or(text);
    while let Some(at) = rest.find(syntax.marker())
        && let Some((found, after)) = group(syntax, tools, &rest[at..])
    {
        around.push(rest[..at].trim_ascii());
        calls.extend(found);
        rest = after;
    }
    if calls.is_empty() {
        return (text.to_owned(), Vec::new());
    }
    around.push(rest.trim_ascii());
    around.retain(|part| !part.is_empty());
    let range = |part: &str| {
        let start = part.as_ptr().addr() - text.as_ptr().addr();
        start..start + part.len()
    };
    let call = |(name, arguments)| CallRanges { name: range(name), arguments: range(arguments) };
    (around.join("\n"), calls.into_iter().map(call).collect())
}

/// Like the functions below, it reads from the start of `text` and also returns the rest.
fn group<'a>(
    syntax: &CallSyntax,
    tools: &Tools,
    text: &'a str,
) -> Option<(Vec<NameAndArguments<'a>>, &'a str)> {
    let call_after = |literal: &str, text| {
        call(syntax, skip(literal, text)?)
            .filter(|((name, _), _)| tools.functions.iter().any(|known| known.name == *name))
    };
    let (first, mut rest) = call_after(&syntax.start, text)?;
    let mut calls = vec![first];
    while let Some((next, after)) = syntax.separator.as_ref().and_then(|one| call_after(one, rest))
    {
        calls.push(next);
        rest = after;
    }
    // Models often end their answer without the closing tag.
    Some((calls, if rest.trim_ascii().is_empty() { "" } else { skip(&syntax.end, rest)? }))
}

fn call<'a>(syntax: &CallSyntax, text: &'a str) -> Option<(NameAndArguments<'a>, &'a str)> {
    if syntax.before_name.is_empty() {
        let text = text.trim_ascii_start();
        let (name, rest) = text.split_at(text.bytes().position(|byte| !is_name_byte(byte))?);
        let (arguments, rest) = object(skip(&syntax.before_arguments, rest)?)?;
        return Some(((name, arguments), rest));
    }
    let (whole, rest) = object(text)?;
    let CallObject { name, arguments, .. } = serde_json::from_str(whole).ok()?;
    arguments.get().starts_with('{').then(|| ((name, arguments.get()), rest))
}

fn object(text: &str) -> Option<(&str, &str)> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<&RawValue>();
    let value = values.next()?.ok().filter(|value| value.get().starts_with('{'))?;
    Some((value.get(), &text[values.byte_offset()..]))
}

fn skip<'a>(literal: &str, text: &'a str) -> Option<&'a str> {
    let mut characters = literal.chars().filter(|one| !one.is_ascii_whitespace());
    characters.try_fold(text, |rest, one| rest.trim_ascii_start().strip_prefix(one))
}
