//! Prints the answers of `palisade run` in the order of the input, as text or as CSV.

use anyhow::Result;
use palisade_records::csv::{cell, reason_columns};
use palisade_sdk::requests::Decision;
use palisade_sdk::{Request, Response};
use palisade_terminal::{DIM, Text};
use serde::Serialize;

use super::RunArgs;
use crate::cmd::Context;
use crate::cmd::job::row_name::RowName;
use crate::cmd::job::save::SaveArgs;
use crate::cmd::job::{answer, outputs};

/// Names are aligned up to this length, so that one long reference does not widen every line.
const MARGIN_CHARS_MAX: usize = 40;
const CSV_HEADER: [&str; 6] = ["reference", "answer", "score", "reasons", "error", "id"];

pub(super) struct AnsweredRequest<'a> {
    pub(super) request: &'a Request,
    pub(super) response: &'a Response,
    /// `JOB-INDEX`; `None` for an answer from this machine.
    pub(super) id: Option<String>,
}

/// Prints `document` if JSON is asked for. Otherwise `receipt` is always the last line, so a text that a model
/// writes cannot take its place.
pub(super) fn print(
    context: &Context,
    args: &RunArgs,
    document: &impl Serialize,
    answers: &[AnsweredRequest<'_>],
    receipt: String,
) -> Result<()> {
    if args.csv {
        let table = to_csv(answers, &args.save)?;
        context.output.document(document, || table);
        if !context.output.quiet {
            context.output.notice(&receipt);
        }
    } else {
        let text = || Text::from(to_text(answers, &args.save)).styled(DIM, receipt);
        context.output.styled_document(document, text);
    }
    Ok(())
}

/// Each line of several answers begins with the reference of its request, or else with its number.
fn to_text(answers: &[AnsweredRequest<'_>], save: &SaveArgs) -> String {
    let rows = answers.iter().enumerate();
    let names: Vec<String> =
        rows.map(|(index, one)| RowName::of(Some(one.request), index).to_text()).collect();
    let width =
        names.iter().map(|name| name.chars().count()).max().unwrap_or(0).min(MARGIN_CHARS_MAX);
    let mut text = String::new();
    for (one, name) in answers.iter().zip(&names) {
        let margin = if answers.len() > 1 { format!("{name:>width$}  ") } else { String::new() };
        for line in one.lines(save) {
            text += &format!("{margin}{line}\n");
        }
    }
    text
}

/// Without the line break at its end.
fn to_csv(answers: &[AnsweredRequest<'_>], save: &SaveArgs) -> Result<String> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(CSV_HEADER)?;
    for one in answers {
        let (answer, score) = one.answer_and_score(save);
        let error = match one.response {
            Response::Error(error) => error.to_string(),
            _ => String::new(),
        };
        let cells = [
            one.request.reference.clone().unwrap_or_default(),
            answer,
            score.map(|score| score.to_string()).unwrap_or_default(),
            reason_columns(one.response).join("; "),
            error,
            one.id.clone().unwrap_or_default(),
        ];
        writer.write_record(cells.iter().map(|text| cell(text).into_owned()))?;
    }
    let text = String::from_utf8(writer.into_inner()?)?;
    Ok(text.trim_end_matches('\n').to_owned())
}

impl AnsweredRequest<'_> {
    /// The lines of the answer, with advice on how to get a tensor that is too long to print.
    fn lines(&self, save: &SaveArgs) -> Vec<String> {
        let advice = match (&save.output_dir, &self.id) {
            (Some(dir), _) => format!("see {}", dir.display()),
            (None, Some(id)) => format!("palisade job watch {id:.12} --output-dir DIR saves it"),
            (None, None) => "--output-dir DIR saves it".to_owned(),
        };
        answer::brief(self.request, self.response, |tensor| {
            outputs::to_text_with_advice(tensor, &advice)
        })
    }

    /// The decision with the score that it rests on, else the best label with its score, else the text.
    fn answer_and_score(&self, save: &SaveArgs) -> (String, Option<f32>) {
        match self.response {
            Response::Error(_) => (String::new(), None),
            Response::Classification { decision: Some(Decision { band, score, .. }), .. }
            | Response::Table { decision: Some(Decision { band, score, .. }), .. } => {
                (band.clone(), Some(*score))
            }
            Response::Table { value: Some(value), .. } => (value.to_string(), None),
            Response::Classification { labels, .. } => labels
                .first()
                .map(|best| (best.label.clone(), Some(best.score)))
                .unwrap_or_default(),
            Response::Table { labels, .. } => labels
                .first()
                .map(|best| (best.label.clone(), Some(best.score)))
                .unwrap_or_default(),
            _ => (self.lines(save).join("\n"), None),
        }
    }
}
