//! Tables for spreadsheets. Their cells are other people's text, so none may run as a formula.

use std::borrow::Cow;

use palisade_api::printable;
use palisade_clock::timestamp::rfc3339;
use palisade_proof::Proof;
use palisade_requests::{Request, Response};

use crate::{DecisionRecord, Result, response_of};

/// The columns of [`record_line`].
pub const RECORD_COLUMNS: [&str; 9] =
    ["reference", "time", "model", "decision", "score", "reasons", "answer", "state", "id"];
/// Spreadsheets in East Asian languages also accept the wide forms.
const FORMULA_SIGNS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// Puts a response into words, given its request if that is known.
pub type AnswerWords = fn(Option<&Request>, &Response) -> Vec<String>;

/// A text for a cell. A spreadsheet runs a cell that begins like a formula, so such a text gets an
/// apostrophe before it. Numbers stay numbers. The caller still has to quote the cell.
#[must_use]
pub fn cell(text: &str) -> Cow<'_, str> {
    let is_formula = text.starts_with(['\t', '\r']) || text.trim_start().starts_with(FORMULA_SIGNS);
    if is_formula && !is_number(text) { format!("'{text}").into() } else { text.into() }
}

/// One row, with its line feed. Control characters are escaped, because a table may go to a terminal too.
#[must_use]
pub fn line(cells: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let quoted = |text: &str| {
        if is_number(text) {
            return text.to_owned();
        }
        // Some spreadsheets split an unquoted cell at a semicolon, and would run what follows it.
        format!("\"{}\"", cell(&printable(text)).replace('"', "\"\""))
    };
    let cells: Vec<String> = cells.into_iter().map(|text| quoted(text.as_ref())).collect();
    cells.join(",") + "\n"
}

/// The row of a record. `words` fills the column `answer` if there is no decision.
///
/// # Errors
/// As [`response_of`].
pub fn record_line(record: &DecisionRecord, proof: &Proof, words: AnswerWords) -> Result<String> {
    let response = response_of(proof)?;
    let decision = response.as_ref().and_then(Response::decision);
    let answer = match (&response, decision) {
        (Some(response), None) => {
            let request = proof.request().and_then(|it| Request::from_bytes(it.bytes).ok());
            words(request.as_ref(), response).join(" ")
        }
        _ => String::new(),
    };
    Ok(line([
        record.reference.clone().unwrap_or_default(),
        rfc3339(record.time.0 / 1_000),
        record.model_name.clone().unwrap_or_else(|| record.model.to_string()),
        record.decision.clone().unwrap_or_default(),
        decision.map(|decision| decision.score.to_string()).unwrap_or_default(),
        response.as_ref().map(reason_columns).unwrap_or_default().join("; "),
        answer,
        record.state.name().to_owned(),
        record.id.to_string(),
    ]))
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
    fn no_text_leaves_its_cell() {
        let row = line(["a;=1", "\",=1", "a\n=1", "=1", "-0.5", ""]);
        assert_eq!(row.strip_suffix('\n'), Some(r#""a;=1",""",=1","a\n=1","'=1",-0.5,"""#));
    }
}
