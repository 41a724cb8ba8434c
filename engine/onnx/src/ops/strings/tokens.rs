//! Operators that split text: `StringSplit` and `Tokenizer`.
//!
//! `Tokenizer` is specified with regular expressions, but this crate has no regex engine. It
//! supports the expressions that reduce to a repeated character class ([`CharSet`]).

use std::sync::Arc;

use super::char_set::CharSet;
use crate::call::{BYTE_MILLIFUEL, Call, TEXT_MILLIFUEL, to_i64, to_usize};
use crate::dtype::STRING;
use crate::error::{Result, bad_model, unsupported};
use crate::graph::GraphNode;
use crate::operator::{Kind, Operator, Prepared, attribute, operator};
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("StringSplit", split)
        .since(20)
        .types(STRING)
        .outputs(2)
        .attributes(&[attribute("delimiter", Kind::String), attribute("maxsplit", Kind::Int)]),
    operator("Tokenizer", tokenize)
        .microsoft()
        .types(STRING)
        .attributes(&[
            attribute("mark", Kind::Int),
            attribute("mincharnum", Kind::Int),
            attribute("pad_value", Kind::String),
            attribute("separators", Kind::Strings),
            attribute("tokenexp", Kind::String),
        ])
        .prepare(prepare_tokenizer),
];

/// Price of reading a byte of text.
pub(crate) const READ_BYTE_MILLIFUEL: u64 = 5_000;

/// Splits each text with `cut`, which appends the parts of one text to a list. Returns the parts
/// along a new last axis, padded with `filler` to equal length, and each text's number of parts.
fn split_texts<'t>(
    call: &Call<'_>,
    input: &'t Tensor,
    filler: &str,
    cut: impl Fn(&'t str, &mut Vec<&'t str>),
) -> Result<(Tensor, Vec<i64>)> {
    let texts = input.elements::<String>()?;
    let bytes = texts.iter().map(String::len).sum::<usize>();
    // A text of n bytes has at most n + 1 parts.
    let parts_max = bytes + texts.len();
    call.charge(parts_max, READ_BYTE_MILLIFUEL)?;
    // Each part is a `&str` of 16 bytes, and each count takes 8.
    call.reserve_scratch(2 * parts_max + texts.len(), Dtype::I64)?;
    let mut parts = Vec::with_capacity(parts_max);
    let mut counts = Vec::with_capacity(texts.len());
    for text in texts {
        let before = parts.len();
        cut(text, &mut parts);
        counts.push(parts.len() - before);
    }
    let width = counts.iter().copied().max().unwrap_or(0);
    let mut dims = input.dims().to_vec();
    dims.push(width);
    let len = call.reserve_output(&dims, Dtype::String)?;
    call.reserve_scratch(bytes, Dtype::U8)?;
    let fillers = len - parts.len();
    let filler_bytes = fillers.saturating_mul(filler.len());
    call.reserve_scratch(filler_bytes, Dtype::U8)?;
    call.charge(fillers, TEXT_MILLIFUEL)?;
    call.charge(filler_bytes, BYTE_MILLIFUEL)?;
    let mut out = Vec::with_capacity(len);
    let mut parts = parts.into_iter();
    for count in &counts {
        out.extend(parts.by_ref().take(*count).map(str::to_owned));
        out.resize_with(out.len() + width - count, || filler.to_owned());
    }
    let counts = counts.into_iter().map(to_i64).collect::<Result<_>>()?;
    Ok((Tensor::new(dims, out)?, counts))
}

/// `StringSplit`: splits each text at ASCII white space or at a delimiter, and counts the parts.
/// An empty text has no parts, even with a delimiter.
fn split(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let max_parts = match call.int("maxsplit") {
        Some(splits) => to_usize(splits)?.saturating_add(1),
        None => usize::MAX,
    };
    let (parts, counts) = match call.text("delimiter").unwrap_or_default() {
        "" => split_texts(call, input, "", |text, parts| {
            split_words(text, max_parts, parts);
        })?,
        delimiter => split_texts(call, input, "", |text, parts| {
            // A search first reads the whole delimiter, but fuel covers only the text's bytes. A
            // text that is shorter than the delimiter therefore skips the search.
            if text.len() >= delimiter.len() {
                parts.extend(text.splitn(max_parts, delimiter));
            } else if !text.is_empty() {
                parts.push(text);
            }
        })?,
    };
    call.reserve_output(input.dims(), Dtype::I64)?;
    Ok(vec![parts, Tensor::new(input.dims(), counts)?])
}

/// Appends at most `max_parts` words of a text to `parts`. If the text has more words, the last
/// part holds the rest of the text.
fn split_words<'t>(text: &'t str, max_parts: usize, parts: &mut Vec<&'t str>) {
    let is_space = |letter: char| matches!(letter, '\t'..='\r' | ' ');
    let mut rest = text.trim_matches(is_space);
    for _ in 1..max_parts {
        let Some((word, after)) = rest.split_once(is_space) else {
            break;
        };
        parts.push(word);
        rest = after.trim_start_matches(is_space);
    }
    if !rest.is_empty() {
        parts.push(rest);
    }
}

/// The settings of a `Tokenizer`.
struct TokenizerSettings {
    /// The characters that can be in a token. All other characters separate tokens.
    letters: CharSet,
    /// A maximal run of `letters` is a token only if all its characters are also in this set. This
    /// implements word boundaries: for `\b[a-z]+\b`, `letters` is `\w` and `allowed` is `[a-z]`.
    allowed: CharSet,
    /// Whether a run of `letters` is one token. Otherwise each character is a token of its own.
    joins_runs: bool,
    /// Minimum number of characters of a token.
    min_chars: usize,
    /// The attribute `pad_value`, which pads the token lists of all texts to equal length.
    filler: String,
}

/// Parses the attribute `tokenexp` or `separators` into [`TokenizerSettings`] at load time.
fn prepare_tokenizer(node: &GraphNode) -> Result<Prepared> {
    let attributes = &node.attributes;
    let separators = attributes.text_list("separators").unwrap_or_default();
    let all = CharSet::all;
    // `min_repeats` is `None` if the expression matches single characters.
    let (letters, allowed, min_repeats) = match (attributes.text("tokenexp"), separators) {
        // As in onnxruntime, the expression `.` and the empty separator make every character a
        // token, even a line break.
        (Some("."), []) => (all(), all(), None),
        (None, [empty]) if empty.is_empty() => (all(), all(), None),
        (Some(token), []) => {
            if let Some((allowed, min_chars)) = parse_word(token) {
                (CharSet::parse([r"\w"])?, allowed, Some(min_chars))
            } else if let Some((letters, min_chars)) = parse_repetition(token) {
                (CharSet::parse([letters])?, all(), Some(min_chars))
            } else {
                (CharSet::parse([token])?, all(), None)
            }
        }
        (None, [_, ..]) => {
            let separators = separators.iter().map(String::as_str);
            (CharSet::parse(separators)?.negated(), all(), Some(1))
        }
        _ => return Err(bad_model("either tokenexp or separators is needed")),
    };
    if attributes.int("mark").is_some_and(|mark| mark != 0) {
        return Err(unsupported("mark"));
    }
    let min_chars = to_usize(attributes.int("mincharnum").unwrap_or(1))?;
    Ok(Some(Arc::new(TokenizerSettings {
        letters,
        allowed,
        joins_runs: min_repeats.is_some(),
        min_chars: min_chars.max(min_repeats.unwrap_or(1)),
        filler: attributes.text("pad_value").unwrap_or_default().to_owned(),
    })))
}

/// Parses `X+`, `X{n,}` or `\w\w+` into the character class and its minimum count; `None` for other expressions.
fn parse_repetition(expression: &str) -> Option<(&str, usize)> {
    if expression == r"\w\w+" {
        return Some((r"\w", 2));
    }
    if let Some(letters) = expression.strip_suffix('+') {
        return Some((letters, 1));
    }
    let (letters, min_chars) = expression.strip_suffix(",}")?.rsplit_once('{')?;
    let min_chars = min_chars.parse::<usize>().ok().filter(|min_chars| *min_chars > 0)?;
    Some((letters, min_chars))
}

/// Parses a repetition between word boundaries, such as `\b[a-z]+\b`, into its character class and minimum count.
/// `None` for other expressions, and if the class contains characters outside `\w`.
fn parse_word(expression: &str) -> Option<(CharSet, usize)> {
    let inside = expression.strip_prefix(r"\b")?.strip_suffix(r"\b")?;
    let (letters, min_chars) = parse_repetition(inside)?;
    let allowed = CharSet::parse([letters]).ok()?;
    allowed.has_only_word_chars().then_some((allowed, min_chars))
}

/// `Tokenizer` of `com.microsoft`, to which scikit-learn's vectorisers are exported.
fn tokenize(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let settings = call.prepared::<TokenizerSettings>()?;
    let input = call.input(0)?;
    let (parts, _) = split_texts(call, input, &settings.filler, |text, parts| {
        let outside = |letter: char| !settings.letters.contains(letter);
        for run in text.split(outside).filter(|run| !run.is_empty()) {
            if settings.joins_runs {
                let is_long = run.chars().count() >= settings.min_chars;
                let fits = is_long && run.chars().all(|letter| settings.allowed.contains(letter));
                parts.extend(fits.then_some(run));
            } else if settings.min_chars <= 1 {
                let characters =
                    run.char_indices().map(|(at, letter)| &run[at..at + letter.len_utf8()]);
                parts.extend(characters);
            }
        }
    })?;
    Ok(vec![parts])
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{TestNode, node, tensor};

    fn parts(case: TestNode, texts: &[&str]) -> Result<Vec<String>, ErrorKind> {
        let texts: Vec<String> = texts.iter().map(|text| (*text).to_owned()).collect();
        let outputs =
            case.run(vec![Some(tensor(&[texts.len()], texts))]).map_err(|error| error.kind)?;
        Ok(outputs[0].elements::<String>().unwrap().to_vec())
    }

    #[test]
    fn maxsplit_limits_the_number_of_parts() {
        let split = || node("StringSplit").outputs(2);
        assert_eq!(parts(split().int("maxsplit", 1), &[" a  b c "]).unwrap(), ["a", "b c"]);
        assert_eq!(parts(split().int("maxsplit", 0), &[" a b "]).unwrap(), ["a b"]);
        let pairs = split().text("delimiter", "--");
        assert_eq!(parts(pairs, &["", "a---b"]).unwrap(), ["", "", "a", "-b"]);
        assert_eq!(parts(split().int("maxsplit", -1), &["a"]), Err(ErrorKind::Trap));
    }

    #[test]
    fn tokens_are_runs_of_letters_or_single_characters() {
        let tokenizer = || node("Tokenizer").domain("com.microsoft").text("pad_value", "#");
        let words = tokenizer().text("tokenexp", "[a-z]+").int("mincharnum", 2);
        assert_eq!(
            parts(words, &["an ox, a fly", "é"]).unwrap(),
            ["an", "ox", "fly", "#", "#", "#"]
        );
        assert_eq!(parts(tokenizer().text("tokenexp", "."), &["é\n"]).unwrap(), ["é", "\n"]);
        let too_short = tokenizer().text("tokenexp", "[a-z]").int("mincharnum", 2);
        assert!(parts(too_short, &["ab"]).unwrap().is_empty());
        let tokens = |expression: &str| {
            let case = tokenizer().text("tokenexp", expression);
            parts(case, &["ab a-b ab1 éab"]).unwrap()
        };
        assert_eq!(tokens(r"\w{2,}"), ["ab", "ab1", "ab"]);
        assert_eq!(tokens(r"\b\w\w+\b"), ["ab", "ab1", "ab"]);
        assert_eq!(tokens(r"\b[a-z]{1,}\b"), ["ab", "a", "b", "ab"]);
        let spaces = tokenizer().texts("separators", &[" ", "\\."]);
        assert_eq!(parts(spaces, &["a. b c"]).unwrap(), ["a", "b", "c"]);
        for other in ["(a|b)+", r"\b[\w-]+\b", r"\b\w\b", r"\w{0,}", r"\w{2}"] {
            let other = tokenizer().text("tokenexp", other);
            assert_eq!(parts(other, &["a"]), Err(ErrorKind::UnsupportedOperator));
        }
    }
}
