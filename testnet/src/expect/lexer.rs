//! Lexer of the expression language in [`super`]. It splits an expression into tokens and records
//! their columns for error messages.

use super::ExpectError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ExprToken {
    Name(String),
    Text(String),
    Integer(u64),
    /// An amount in upal.
    Amount(u64),
    /// A duration in milliseconds.
    Duration(u64),
    Symbol(&'static str),
}

/// Operators and punctuation. Longer symbols come first, so that `<=` is not read as `<`.
const SYMBOLS: [&str; 12] = ["||", "&&", "==", "!=", "<=", ">=", "<", ">", "!", "(", ")", ","];

/// Maximum length of an expression.
const EXPRESSION_BYTES_MAX: usize = 4096;

/// Returns the tokens of an expression, each with its column: the position of its first byte, from 1.
pub(super) fn tokens(text: &str) -> Result<Vec<(usize, ExprToken)>, ExpectError> {
    if text.len() > EXPRESSION_BYTES_MAX {
        return Err(ExpectError::at(EXPRESSION_BYTES_MAX, "expression too long"));
    }
    let mut found = Vec::new();
    let mut rest = text;
    loop {
        rest = rest.trim_start();
        let column = text.len() - rest.len() + 1;
        let Some(first) = rest.chars().next() else {
            return Ok(found);
        };
        let (token, used) = match first {
            '"' => quoted(rest, column)?,
            c if c.is_ascii_digit() => number(rest, column)?,
            c if c.is_ascii_alphabetic() || c == '_' => name(rest),
            _ => symbol(rest, column)?,
        };
        found.push((column, token));
        rest = &rest[used..];
    }
}

/// Reads a quoted text, in which `\"` and `\\` are the only escapes. Like the functions below, it
/// returns the token and its length in bytes.
fn quoted(rest: &str, column: usize) -> Result<(ExprToken, usize), ExpectError> {
    let mut text = String::new();
    let mut chars = rest.char_indices().skip(1);
    while let Some((index, character)) = chars.next() {
        match character {
            '"' => return Ok((ExprToken::Text(text), index + 1)),
            '\\' => match chars.next() {
                Some((_, escaped @ ('"' | '\\'))) => text.push(escaped),
                _ => {
                    return Err(ExpectError::at(column + index, "only \\\" and \\\\ are escapes"));
                }
            },
            other => text.push(other),
        }
    }
    Err(ExpectError::at(column, "text without closing quote"))
}

fn name(rest: &str) -> (ExprToken, usize) {
    let end = rest
        .find(|c: char| !(c.is_ascii_alphanumeric() || c == '_' || c == '-'))
        .unwrap_or(rest.len());
    (ExprToken::Name(rest[..end].to_owned()), end)
}

/// Reads an integer, an amount (`5 PAL`, `12 upal`) or a duration (`2s`, `500ms`).
fn number(rest: &str, column: usize) -> Result<(ExprToken, usize), ExpectError> {
    let digits = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
    let too_large = || ExpectError::at(column, "number too large");
    let value: u64 = rest[..digits].parse().map_err(|_| too_large())?;
    let after = &rest[digits..];
    let from_unit = after.trim_start();
    let unit_end = from_unit.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(from_unit.len());
    let used = rest.len() - from_unit.len() + unit_end;
    let scaled = |factor: u64| value.checked_mul(factor).ok_or_else(too_large);
    let token = match &from_unit[..unit_end] {
        "PAL" => ExprToken::Amount(scaled(palisade_protocol::units::UPAL_PER_PAL)?),
        "upal" => ExprToken::Amount(value),
        "ms" => ExprToken::Duration(value),
        "s" => ExprToken::Duration(scaled(1000)?),
        "m" => ExprToken::Duration(scaled(60_000)?),
        "" => return Ok((ExprToken::Integer(value), digits)),
        unit => {
            let problem = format!("unknown unit `{unit}`: PAL, upal, ms, s or m");
            return Err(ExpectError::at(column + used - unit_end, problem));
        }
    };
    Ok((token, used))
}

fn symbol(rest: &str, column: usize) -> Result<(ExprToken, usize), ExpectError> {
    SYMBOLS
        .into_iter()
        .find(|symbol| rest.starts_with(symbol))
        .map(|symbol| (ExprToken::Symbol(symbol), symbol.len()))
        .ok_or_else(|| {
            let first = rest.chars().next().unwrap_or(' ');
            ExpectError::at(column, format!("unexpected `{first}`"))
        })
}
