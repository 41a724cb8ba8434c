//! [`ExportEncoder`]: turns the pages of an [`Export`](crate::Export) into the bytes of a file.

mod xlsx;

use palisade_clock::timestamp::rfc3339;
use palisade_proof::Proof;
use palisade_requests::{Request, Response};

use self::xlsx::StreamingWorkbook;
use crate::{DecisionRecord, Result, csv, json_line, response_of};

const COLUMNS: [&str; 9] =
    ["reference", "time", "model", "decision", "score", "reasons", "answer", "state", "id"];

type Cells = [String; COLUMNS.len()];

/// Puts a response into words, given its request if that is known.
pub type AnswerWords = fn(Option<&Request>, &Response) -> Vec<String>;

/// The format of an exported file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportFormat {
    /// One proof a line, for an auditor.
    Jsonl,
    /// A table with a row for each record.
    Csv,
    /// The same table with text cells, which a spreadsheet does not turn into numbers or dates.
    Xlsx,
}

/// The file is what [`Self::page`] and [`Self::finish`] return, in that order. No record stays in memory
/// or goes into a temporary file.
#[expect(missing_debug_implementations, reason = "it holds applicants' data")]
pub struct ExportEncoder {
    encoding: Encoding,
    words: AnswerWords,
}

enum Encoding {
    Jsonl,
    /// The header is empty once it has been returned.
    Csv {
        header: String,
    },
    Xlsx(Box<StreamingWorkbook>),
}

impl ExportEncoder {
    /// `words` fills the column `answer` of a record without a decision.
    ///
    /// # Errors
    /// If a workbook cannot be encoded.
    pub fn new(format: ExportFormat, words: AnswerWords) -> Result<Self> {
        let encoding = match format {
            ExportFormat::Jsonl => Encoding::Jsonl,
            ExportFormat::Csv => Encoding::Csv { header: csv::line(COLUMNS) },
            ExportFormat::Xlsx => Encoding::Xlsx(Box::new(StreamingWorkbook::new()?)),
        };
        Ok(Self { encoding, words })
    }

    /// The next bytes of the file. There may be none, because a workbook is compressed.
    ///
    /// # Errors
    /// As [`Self::new`] and [`response_of`].
    pub fn page(&mut self, page: &[(DecisionRecord, Proof)]) -> Result<Vec<u8>> {
        let words = self.words;
        let mut rows = page.iter().map(|(record, proof)| cells(record, proof, words));
        match &mut self.encoding {
            Encoding::Jsonl => {
                Ok(page.iter().map(|(_, proof)| json_line(proof)).collect::<String>().into())
            }
            Encoding::Csv { header } => {
                let lines = rows.map(|row| row.map(csv::line)).collect::<Result<String>>()?;
                Ok((std::mem::take(header) + &lines).into())
            }
            Encoding::Xlsx(workbook) => {
                rows.try_for_each(|row| workbook.push(&row?))?;
                Ok(workbook.take_bytes())
            }
        }
    }

    /// The end of the file.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn finish(self) -> Result<Vec<u8>> {
        match self.encoding {
            Encoding::Jsonl => Ok(Vec::new()),
            Encoding::Csv { header } => Ok(header.into()),
            Encoding::Xlsx(workbook) => workbook.finish(),
        }
    }
}

fn cells(record: &DecisionRecord, proof: &Proof, words: AnswerWords) -> Result<Cells> {
    let response = response_of(proof)?;
    let decision = response.as_ref().and_then(Response::decision);
    let answer = match (&response, decision) {
        (Some(response), None) => {
            let request = proof.request().and_then(|it| Request::from_bytes(it.bytes).ok());
            words(request.as_ref(), response).join(" ")
        }
        _ => String::new(),
    };
    Ok([
        record.reference.clone().unwrap_or_default(),
        rfc3339(record.time.0 / 1_000),
        record.model_name.clone().unwrap_or_else(|| record.model.to_string()),
        record.decision.clone().unwrap_or_default(),
        decision.map(|decision| decision.score.to_string()).unwrap_or_default(),
        response.as_ref().map(csv::reason_columns).unwrap_or_default().join("; "),
        answer,
        record.state.name().to_owned(),
        record.id.to_string(),
    ])
}
