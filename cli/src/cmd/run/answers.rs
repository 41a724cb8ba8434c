//! Puts the answers of a batch into words, CSV or JSON, in the order of the input.

use std::borrow::Cow;

use anyhow::{Result, ensure};
use palisade_api::{Problem, printable};
use palisade_clock::timestamp::rfc3339;
use palisade_protocol::units::TimeMs;
use palisade_records::RecordId;
use palisade_records::csv::{self, reason_columns};
use palisade_sdk::proof::report::Warning;
use palisade_sdk::requests::Decision;
use palisade_sdk::{Request, Response};
use serde::Serialize;
use serde_json::json;

use super::batch::Batch;
use super::check::BadRow;
use super::printer::{Page, Style};
use crate::answers::answer::{self, AnswerDocument, Position};
use crate::answers::row_name::RowName;
use crate::answers::save::SaveArgs;
use crate::answers::{outputs, warnings};

pub(super) const CSV_HEADER: [&str; 8] =
    ["reference", "answer", "score", "reasons", "error", "id", "earlier", "warnings"];
/// Names are aligned up to this length, so that one long reference does not widen every line.
const MARGIN_CHARS_MAX: usize = 40;

/// The response to a request, and where it is kept.
pub(super) struct Answer<'a> {
    pub(super) response: Cow<'a, Response>,
    /// `None` for an answer from this machine.
    pub(super) id: Option<RecordId>,
    /// When it was decided, if this command has not paid for it.
    pub(super) earlier: Option<TimeMs>,
    /// The file in which its proof was saved.
    pub(super) proof: Option<String>,
}

/// An entry of `results`.
#[derive(Serialize)]
struct ResultDocument<'a> {
    id: Option<String>,
    earlier: bool,
    #[serde(flatten)]
    answer: AnswerDocument,
    warnings: &'a [Warning],
    proof: Option<String>,
}

/// What is the same for all rows of a command.
pub(super) struct Layout<'a> {
    pub(super) style: Style,
    pub(super) save: &'a SaveArgs,
    pub(super) rows: usize,
    /// The length of the longest name of a row.
    pub(super) name_chars: usize,
}

/// A request with its answer.
struct AnsweredRow<'a> {
    index: usize,
    request: &'a Request,
    answer: Answer<'a>,
    warnings: Vec<Warning>,
}

impl Layout<'_> {
    /// `answers` has one for each request of the batch. Tensors are saved here, if the user asks for that.
    pub(super) fn page<'a>(&self, batch: &'a Batch, answers: Vec<Answer<'a>>) -> Result<Page> {
        ensure!(answers.len() == batch.requests.len(), "a request has no answer");
        let mut answers = answers.into_iter();
        let mut page = Page::default();
        for (index, row) in batch.rows() {
            let entry = match row {
                Ok(request) => {
                    let Some(answer) = answers.next() else { break };
                    let warnings = warnings::of(Some(request), &answer.response);
                    page.tally.count(&answer);
                    page.tally.warnings.add(&warnings, &RowName::of(Some(request), index));
                    self.answered(AnsweredRow { index, request, answer, warnings })?
                }
                Err(bad) => self.refused(index, bad),
            };
            page.push(self.style, &entry);
        }
        Ok(page)
    }

    /// For a batch whose job has failed, or whose end is not known. It keeps later answers at their rows.
    pub(super) fn page_without_answers(&self, batch: &Batch, problem: &Problem) -> Page {
        let mut page = Page::default();
        for (index, row) in batch.rows() {
            let entry = match row {
                Ok(request) => self.unanswered(index, request, &problem.detail),
                Err(bad) => self.refused(index, bad),
            };
            page.push(self.style, &entry);
        }
        page
    }

    fn answered(&self, row: AnsweredRow<'_>) -> Result<String> {
        let AnsweredRow { index, request, answer, warnings } = &row;
        let save = || {
            AnswerDocument::save(
                Some(request),
                &answer.response,
                Position { index: *index, count: self.rows },
                self.save.output_dir.as_deref(),
                answer.id.map(|id| id.job),
            )
        };
        if self.style != Style::Json && self.save.output_dir.is_some() {
            save()?;
        }
        Ok(match self.style {
            Style::Json => serde_json::to_string(&ResultDocument {
                id: answer.id.map(|id| id.to_string()),
                earlier: answer.earlier.is_some(),
                answer: save()?,
                warnings,
                proof: answer.proof.clone(),
            })?,
            Style::Csv => csv::line(row.cells(self.save)),
            Style::Text => {
                let remark =
                    answer.earlier.map(|time| format!("(decided earlier, at {})", date(time)));
                let lines = row.lines(self.save).into_iter().chain(remark);
                self.with_margin(&RowName::of(Some(request), *index), lines)
            }
        })
    }

    fn refused(&self, index: usize, row: &BadRow) -> String {
        let reference = row.reference.as_deref();
        match self.style {
            Style::Json => {
                json!({"reference": reference, "response": null, "refused": row}).to_string()
            }
            _ => self.error(index, reference, &row.remark()),
        }
    }

    fn unanswered(&self, index: usize, request: &Request, why: &str) -> String {
        let reference = request.reference.as_deref();
        match self.style {
            Style::Json => {
                json!({"reference": reference, "response": null, "unanswered": why}).to_string()
            }
            _ => self.error(index, reference, &format!("no answer: {why}")),
        }
    }

    fn error(&self, index: usize, reference: Option<&str>, text: &str) -> String {
        match self.style {
            Style::Csv => csv::line([reference.unwrap_or_default(), "", "", "", text, "", "", ""]),
            _ => self.with_margin(&RowName::new(reference, index), [printable(text)]),
        }
    }

    /// Each line of several answers begins with the name of its row.
    fn with_margin(&self, name: &RowName<'_>, lines: impl IntoIterator<Item = String>) -> String {
        let width = self.name_chars.min(MARGIN_CHARS_MAX);
        let margin =
            if self.rows > 1 { format!("{:>width$}  ", name.to_text()) } else { String::new() };
        lines.into_iter().map(|line| format!("{margin}{line}\n")).collect()
    }
}

fn date(time: TimeMs) -> String {
    rfc3339(time.0 / 1_000)
}

impl AnsweredRow<'_> {
    /// The lines of the answer, with advice on how to get a tensor that is too long to print.
    fn lines(&self, save: &SaveArgs) -> Vec<String> {
        answer::brief(self.request, &self.answer.response, |tensor| {
            let advice = match (&save.output_dir, self.answer.id) {
                (Some(dir), _) => format!("see {}", dir.display()),
                (None, Some(id)) => {
                    format!("palisade job watch {:.12} --output-dir DIR saves it", id.to_string())
                }
                (None, None) => "--output-dir DIR saves it".to_owned(),
            };
            outputs::to_text_with_advice(tensor, &advice)
        })
    }

    /// One for each column of [`CSV_HEADER`].
    fn cells(&self, save: &SaveArgs) -> [String; CSV_HEADER.len()] {
        let response = &*self.answer.response;
        let (answer, score) = self.answer_and_score(save);
        let error = answer::first_error([response]);
        [
            self.request.reference.clone().unwrap_or_default(),
            answer,
            score.map(|score| score.to_string()).unwrap_or_default(),
            reason_columns(response).join("; "),
            error.map(ToString::to_string).unwrap_or_default(),
            self.answer.id.map(|id| id.to_string()).unwrap_or_default(),
            self.answer.earlier.map(date).unwrap_or_default(),
            Vec::from_iter(self.warnings.iter().map(|warning| warning.code())).join("; "),
        ]
    }

    /// The decision with the score that it rests on, else the best label with its score, else the text.
    fn answer_and_score(&self, save: &SaveArgs) -> (String, Option<f32>) {
        match &*self.answer.response {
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
