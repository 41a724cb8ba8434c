//! [`Sheet`]: the table that people open in a spreadsheet, as CSV or as a workbook.

use std::borrow::Cow;

use palisade_clock::timestamp::rfc3339;
use palisade_requests::{Json, Request};

use super::scan::{IdTexts, TableRow};
use super::xlsx::StreamingWorkbook;
use super::{AnswerWords, InputColumns};
use crate::record::decode_response;
use crate::{Result, csv};

pub(super) const COLUMNS: [&str; 9] =
    ["reference", "time", "model", "decision", "score", "reasons", "answer", "state", "id"];

pub(super) type Cells<'a> = [Cow<'a, str>; COLUMNS.len()];

pub(super) struct Sheet {
    encoding: Encoding,
    inputs: Option<InputColumns>,
    words: AnswerWords,
}

enum Encoding {
    /// What has not been returned yet.
    Csv(String),
    Xlsx(Box<StreamingWorkbook>),
}

impl Sheet {
    pub(super) fn csv(inputs: Option<InputColumns>, words: AnswerWords) -> Self {
        Self { encoding: Encoding::Csv(csv::line(header(inputs.as_ref()))), inputs, words }
    }

    pub(super) fn xlsx(inputs: Option<InputColumns>, words: AnswerWords) -> Result<Self> {
        let workbook = StreamingWorkbook::new(header(inputs.as_ref()))?;
        Ok(Self { encoding: Encoding::Xlsx(Box::new(workbook)), inputs, words })
    }

    pub(super) fn page(&mut self, rows: &[TableRow]) -> Result<Vec<u8>> {
        let mut ids = IdTexts::default();
        for run in rows.chunk_by(|row, next| row.time == next.time) {
            let time = rfc3339(run[0].time.0 / 1_000);
            for row in run {
                let cells = cells(row, &time, ids.of(row.id), self.words)?;
                let inputs = self.inputs.as_ref().map(|inputs| inputs.cells_of(row)).transpose()?;
                self.encoding.push(&cells, &inputs.unwrap_or_default())?;
            }
        }
        Ok(match &mut self.encoding {
            Encoding::Csv(text) => std::mem::take(text).into(),
            Encoding::Xlsx(workbook) => workbook.take_bytes(),
        })
    }

    pub(super) fn finish(self) -> Result<Vec<u8>> {
        match self.encoding {
            Encoding::Csv(text) => Ok(text.into()),
            Encoding::Xlsx(workbook) => workbook.finish(),
        }
    }
}

impl Encoding {
    fn push(&mut self, cells: &Cells<'_>, inputs: &[Json]) -> Result<()> {
        match self {
            Self::Csv(text) => {
                csv::push_line(text, cells, inputs);
                Ok(())
            }
            Self::Xlsx(workbook) => workbook.push(cells, inputs),
        }
    }
}

fn header(inputs: Option<&InputColumns>) -> Vec<String> {
    let own = COLUMNS.into_iter().map(str::to_owned);
    own.chain(inputs.into_iter().flat_map(InputColumns::names)).collect()
}

fn cells<'a>(
    row: &'a TableRow,
    time: &'a str,
    id: String,
    words: AnswerWords,
) -> Result<Cells<'a>> {
    let outcome = row.outcome()?;
    let answer = match row.response() {
        Some(response) if outcome.decision.is_none() => {
            let request = row.request().and_then(|bytes| Request::from_bytes(bytes).ok());
            words(request.as_ref(), &decode_response(row.id, response)?).join(" ")
        }
        _ => String::new(),
    };
    Ok([
        row.reference.as_deref().unwrap_or_default().into(),
        time.into(),
        Cow::Borrowed(&*row.model),
        outcome.decision.unwrap_or_default(),
        outcome.score.map(|score| score.to_string()).unwrap_or_default().into(),
        outcome.reasons.join("; ").into(),
        answer.into(),
        row.state.name().into(),
        id.into(),
    ])
}
