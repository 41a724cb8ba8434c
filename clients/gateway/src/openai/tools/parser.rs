//! Finds the calls in an answer. Models vary the white space and the order of keys, so neither matters.

use palisade_text::CallSyntax;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::is_name_character;
use super::wire::is_object;

/// A function's name and its arguments.
type Call<'a> = (&'a str, &'a str);

#[derive(Deserialize)]
struct CallObject<'a> {
    name: &'a str,
    #[serde(borrow, alias = "parameters")]
    arguments: &'a RawValue,
}

/// Separates the calls of the functions `names` from the text around them.
pub(super) fn split<'a>(
    syntax: &CallSyntax,
    names: &[String],
    mut text: &'a str,
) -> (String, Vec<Call<'a>>) {
    let (marker, mut content, mut calls) = (syntax.marker(), String::new(), Vec::new());
    while let Some(at) = text.find(marker) {
        if let Some((found, rest)) = group(syntax, names, &text[at..]) {
            content.push_str(&text[..at]);
            calls.extend(found);
            text = rest;
        } else if marker.is_empty() {
            break;
        } else {
            content.push_str(&text[..at + marker.len()]);
            text = &text[at + marker.len()..];
        }
    }
    ((content + text).trim().to_owned(), calls)
}

/// Like the functions below, it reads from the start of `text` and also returns the rest.
fn group<'a>(
    syntax: &CallSyntax,
    names: &[String],
    text: &'a str,
) -> Option<(Vec<Call<'a>>, &'a str)> {
    let call_after = |literal: &str, text| {
        call(syntax, skip(literal, text)?)
            .filter(|((name, _), _)| names.iter().any(|known| known == name))
    };
    let (first, mut rest) = call_after(&syntax.start, text)?;
    let mut calls = vec![first];
    while let Some((next, after)) = syntax.separator.as_ref().and_then(|one| call_after(one, rest))
    {
        calls.push(next);
        rest = after;
    }
    // Models often end their answer without the closing tag.
    Some((calls, if rest.trim().is_empty() { "" } else { skip(&syntax.end, rest)? }))
}

fn call<'a>(syntax: &CallSyntax, text: &'a str) -> Option<(Call<'a>, &'a str)> {
    if syntax.before_name.is_empty() {
        let text = text.trim_ascii_start();
        let (name, rest) = text.split_at(text.find(|one| !is_name_character(one))?);
        let (arguments, rest) = object(skip(&syntax.before_arguments, rest)?)?;
        return Some(((name, arguments), rest));
    }
    let (whole, rest) = object(text)?;
    let CallObject { name, arguments } = serde_json::from_str(whole).ok()?;
    is_object(arguments).then(|| ((name, arguments.get()), rest))
}

fn object(text: &str) -> Option<(&str, &str)> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<&RawValue>();
    let value = values.next()?.ok().filter(|value| is_object(value))?;
    Some((value.get(), &text[values.byte_offset()..]))
}

fn skip<'a>(literal: &str, text: &'a str) -> Option<&'a str> {
    let mut characters = literal.chars().filter(|one| !one.is_ascii_whitespace());
    characters.try_fold(text, |rest, one| rest.trim_ascii_start().strip_prefix(one))
}
