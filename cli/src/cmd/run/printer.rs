//! Prints the answers of `palisade run` as they come, and at the end what holds for all of them.

use anyhow::Result;
use palisade_records::csv;
use palisade_sdk::Response;
use palisade_terminal::{DIM, Task, Text};
use serde::Serialize;

use super::answers::{Answer, CSV_HEADER};
use crate::answers::warnings::WarningCounts;
use crate::output::Output;

/// A JSON document is one line. It is printed in parts only if it is long, because a progress bar would erase
/// an unfinished line.
const JSON_PART_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    Text,
    Csv,
    Json,
}

/// The printed form of consecutive rows.
#[derive(Default)]
pub(super) struct Page {
    text: String,
    rows: usize,
    pub(super) tally: Tally,
}

#[derive(Default)]
pub(super) struct Tally {
    /// The requests with a response, which may be an error.
    pub(super) answers: usize,
    pub(super) errors: usize,
    /// The answers that this command has not paid for.
    pub(super) earlier: usize,
    pub(super) warnings: WarningCounts,
}

pub(super) struct Printer {
    output: Output,
    style: Style,
    /// `None` for a single batch, whose job has its own progress.
    progress: Option<Task>,
    rows: usize,
    tally: Tally,
    unprinted_json: String,
}

impl Page {
    pub(super) fn push(&mut self, style: Style, entry: &str) {
        if style == Style::Json && self.rows > 0 {
            self.text.push(',');
        }
        self.text += entry;
        self.rows += 1;
    }
}

impl Tally {
    pub(super) fn count(&mut self, answer: &Answer<'_>) {
        self.answers += 1;
        self.errors += usize::from(matches!(*answer.response, Response::Error(_)));
        self.earlier += usize::from(answer.earlier.is_some());
    }
}

impl Printer {
    pub(super) fn new(output: Output, style: Style, progress: Option<Task>) -> Self {
        let unprinted_json = r#"{"results":["#.to_owned();
        Self { output, style, progress, rows: 0, tally: Tally::default(), unprinted_json }
    }

    pub(super) fn tally(&self) -> &Tally {
        &self.tally
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    pub(super) fn print(&mut self, page: Page) {
        match self.style {
            _ if page.rows == 0 => {}
            Style::Csv if self.is_empty() => {
                self.output.print_line(csv::line(CSV_HEADER) + &page.text)
            }
            Style::Text | Style::Csv => self.output.print_line(page.text),
            Style::Json => {
                if !self.is_empty() {
                    self.unprinted_json.push(',');
                }
                self.unprinted_json += &page.text;
                if self.unprinted_json.len() > JSON_PART_BYTES {
                    self.output.print_part(std::mem::take(&mut self.unprinted_json));
                }
            }
        }
        self.rows += page.rows;
        self.tally.answers += page.tally.answers;
        self.tally.errors += page.tally.errors;
        self.tally.earlier += page.tally.earlier;
        self.tally.warnings.merge(page.tally.warnings);
        if let Some(progress) = &self.progress {
            progress.set(self.rows as u64);
        }
    }

    /// In JSON, the members of `document` follow `results`. Otherwise `receipt` is always the last line, so a
    /// text that a model writes cannot take its place.
    pub(super) fn finish(self, document: &impl Serialize, receipt: &str) -> Result<()> {
        let Self { output, style, progress, rows, tally, unprinted_json } = self;
        drop(progress);
        tally.warnings.print(output, rows);
        match style {
            Style::Text => output.print_line(Text::default().styled(DIM, receipt)),
            Style::Csv if output.quiet => {}
            Style::Csv => output.notice(receipt),
            Style::Json => {
                let object = serde_json::to_value(document)?.to_string();
                output.print_line(unprinted_json + &object.replacen('{', "],", 1));
            }
        }
        Ok(())
    }
}
