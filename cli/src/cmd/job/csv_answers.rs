//! The output of `palisade run --csv`: one line for each request, in the order of the input.

use anyhow::Result;
use palisade_records::csv::{cell, reason_columns};
use palisade_sdk::requests::Decision;
use palisade_sdk::{OrderResult, Request, Response, VerifiedAnswer};

use super::run::brief;
use super::save::SaveArgs;

const HEADER: [&str; 6] = ["reference", "answer", "score", "reasons", "error", "id"];

/// Without the line break at its end.
pub(super) fn to_text(
    requests: &[Request],
    result: &OrderResult,
    save: &SaveArgs,
) -> Result<String> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(HEADER)?;
    for (request, one) in requests.iter().zip(result.answers()) {
        let (answer, score) = answer_and_score(request, one, save);
        let error = match one.response() {
            Response::Error(error) => error.to_string(),
            _ => String::new(),
        };
        let cells = [
            request.reference.clone().unwrap_or_default(),
            answer,
            score.map(|score| score.to_string()).unwrap_or_default(),
            reason_columns(one.response()).join("; "),
            error,
            one.id(),
        ];
        writer.write_record(cells.iter().map(|text| cell(text).into_owned()))?;
    }
    let text = String::from_utf8(writer.into_inner()?)?;
    Ok(text.trim_end_matches('\n').to_owned())
}

/// The decision with the score that it rests on, else the best label with its score, else what `run` prints.
fn answer_and_score(
    request: &Request,
    one: VerifiedAnswer<'_>,
    save: &SaveArgs,
) -> (String, Option<f32>) {
    match one.response() {
        Response::Error(_) => (String::new(), None),
        Response::Classification { decision: Some(Decision { band, score, .. }), .. }
        | Response::Table { decision: Some(Decision { band, score, .. }), .. } => {
            (band.clone(), Some(*score))
        }
        Response::Table { value: Some(value), .. } => (value.to_string(), None),
        Response::Classification { labels, .. } => {
            labels.first().map(|best| (best.label.clone(), Some(best.score))).unwrap_or_default()
        }
        Response::Table { labels, .. } => {
            labels.first().map(|best| (best.label.clone(), Some(best.score))).unwrap_or_default()
        }
        _ => (brief(request, one, save).join("\n"), None),
    }
}
