//! Tables for spreadsheets. Their cells are other people's text, so none may run as a formula.
//!
//! The `csv` crate cannot choose quotes cell by cell, which tells the text `007` from a number, and null from
//! an empty text.

use std::borrow::Cow;

use palisade_api::printable;
use palisade_requests::{Json, Response};

/// Spreadsheets in East Asian languages also accept the wide forms.
const FORMULA_SIGNS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
/// A reader rounds a longer number, so it is more likely a reference.
const WHOLE_DIGITS_MAX: usize = 15;

/// A text for a cell. A spreadsheet runs a cell that begins like a formula, so such a text gets an
/// apostrophe before it. Numbers stay numbers.
fn cell(text: &str) -> Cow<'_, str> {
    let is_formula = text.starts_with(['\t', '\r']) || text.trim_start().starts_with(FORMULA_SIGNS);
    if is_formula && !is_number(text) { format!("'{text}").into() } else { text.into() }
}

/// One row, with its line feed. All CSV is written with this function or `push_line`.
///
/// Everything but a plain number is quoted. Control characters are escaped, because a table may go to a
/// terminal too.
#[must_use]
pub fn line(cells: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut line = String::new();
    push_line(&mut line, cells, &[]);
    line
}

/// Appends a [`line()`] that goes on with `values`, whose types are known. Their texts are always quoted,
/// and null is nothing at all, unlike an empty text.
pub(crate) fn push_line(
    out: &mut String,
    cells: impl IntoIterator<Item = impl AsRef<str>>,
    values: &[Json],
) {
    for (position, text) in cells.into_iter().enumerate() {
        if position > 0 {
            out.push(',');
        }
        match text.as_ref() {
            number if is_plain_number(number) => out.push_str(number),
            text => push_quoted(out, text),
        }
    }
    for value in values {
        out.push(',');
        match value {
            Json::Null => {}
            Json::Bool(_) | Json::Number(_) => out.push_str(&value.to_string()),
            Json::String(text) => push_quoted(out, text),
            Json::Array(_) | Json::Object(_) => push_quoted(out, &value.to_string()),
        }
    }
    out.push('\n');
}

/// Some spreadsheets split an unquoted cell at a semicolon, and would run what follows it.
fn push_quoted(out: &mut String, text: &str) {
    out.push('"');
    // Most cells need no escape, and are not copied twice to find that out.
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~') && byte != b'"') {
        out.push_str(&cell(text));
    } else {
        out.push_str(&cell(&printable(text)).replace('"', "\"\""));
    }
    out.push('"');
}

/// The columns of a table's row that have counted against it, the strongest first.
#[must_use]
pub fn reason_columns(response: &Response) -> Vec<String> {
    let Response::Table { reasons: Some(reasons), .. } = response else { return Vec::new() };
    reasons.iter().map(|reason| reason.column.clone()).collect()
}

fn is_number(text: &str) -> bool {
    text.parse::<f64>().is_ok_and(f64::is_finite)
}

/// Whether it is written as we write numbers, unlike the references `00123`, `1E5` and `+49301234`.
fn is_plain_number(text: &str) -> bool {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    if !unsigned.starts_with(|first: char| first.is_ascii_digit()) {
        return false;
    }
    let (whole, decimals) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_padded = whole.len() > 1 && whole.starts_with('0');
    is_digits(whole) && is_digits(decimals) && !is_padded && whole.len() <= WHOLE_DIGITS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_is_a_formula() {
        for formula in ["=1+1", "+A1", "-2+3", "@SUM(A1)", " =1", "\tx", "\rx", "-inf", "＝1"] {
            assert_eq!(cell(formula), format!("'{formula}"));
        }
        for text in ["", "2027-114", "-0.5", "a=b"] {
            assert_eq!(cell(text), text);
        }
    }

    #[test]
    fn a_reference_that_resembles_a_number_is_quoted() {
        let row = line(["00123", "1E5", "+49", "20270000000000000000001", "7", "0.25"]);
        assert_eq!(row.trim_end(), r#""00123","1E5","+49","20270000000000000000001",7,0.25"#);
    }

    #[test]
    fn a_value_keeps_its_type() {
        let values = r#"[-3, 1e-7, true, null, "", "7", "=1", ["a"]]"#;
        let mut row = String::new();
        push_line(&mut row, ["case"], &serde_json::from_str::<Vec<Json>>(values).unwrap());
        assert_eq!(row.trim_end(), r#""case",-3,1e-7,true,,"","7","'=1","[""a""]""#);
    }

    #[test]
    fn no_text_leaves_its_cell() {
        let row = line(["a;=1", "\",=1", "a\n=1", "=1", "-0.5", ""]);
        assert_eq!(row.strip_suffix('\n'), Some(r#""a;=1",""",=1","a\n=1","'=1",-0.5,"""#));
    }
}
