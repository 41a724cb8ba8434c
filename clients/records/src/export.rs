//! [`ExportFile`]: the records of a filter as the bytes of a file, part by part.

mod columns;
mod inputs;
mod outcome;
mod scan;
mod sheet;
mod xlsx;

use palisade_requests::{Request, Response};

pub use self::inputs::{InputColumns, Inputs};
pub use self::outcome::Outcome;
use self::scan::{TableRow, TableScan};
use self::sheet::Sheet;
use crate::access_log::{AccessAction, Principal};
use crate::{Database, Export, Filter, RecordId, Result};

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
    /// A table for a data frame: lines of JSON that each have a list for each column, and a last line
    /// with this number.
    Columns { open_jobs: usize },
}

/// What an exported file has.
#[derive(Clone, Copy, Debug)]
pub struct ExportOptions {
    pub format: ExportFormat,
    /// Whether a table has [`InputColumns`] after its own. A proof always has its request.
    pub has_inputs: bool,
    /// Fills the column `answer` of a record without a decision.
    pub words: AnswerWords,
}

/// The file is what [`Self::next_part`] returns, with the oldest record first. No record stays in memory
/// or goes into a temporary file, and no connection is held between parts.
#[expect(missing_debug_implementations, reason = "it holds applicants' data")]
pub struct ExportFile {
    database: Database,
    by: Principal,
    action: AccessAction,
    /// `None` once the file is complete, or has failed.
    source: Option<Source>,
    records: u64,
}

enum Source {
    Proofs(Box<Export>),
    Table(Box<TableScan>, Table),
}

enum Table {
    Sheet(Sheet),
    Columns { inputs: Option<InputColumns>, open_jobs: usize },
}

impl ExportFile {
    /// For a table with inputs, this reads the database, because the header comes before the rows.
    pub fn new(
        database: &Database,
        filter: &Filter,
        ExportOptions { format, has_inputs, words }: ExportOptions,
        by: Principal,
    ) -> Result<Self> {
        let inputs = (has_inputs && format != ExportFormat::Jsonl)
            .then(|| InputColumns::of_records(database, filter))
            .transpose()?;
        let width = inputs.as_ref().map_or(0, |inputs| inputs.names().count());
        let table = |table| Source::Table(Box::new(TableScan::new(database, filter, width)), table);
        let source = match format {
            ExportFormat::Jsonl => Source::Proofs(Box::new(database.export(filter))),
            ExportFormat::Csv => table(Table::Sheet(Sheet::csv(inputs, words))),
            ExportFormat::Xlsx => table(Table::Sheet(Sheet::xlsx(inputs, words)?)),
            ExportFormat::Columns { open_jobs } => table(Table::Columns { inputs, open_jobs }),
        };
        let action = match format {
            ExportFormat::Columns { .. } if has_inputs => AccessAction::Read,
            ExportFormat::Columns { .. } => AccessAction::List,
            _ => AccessAction::Export,
        };
        Ok(Self { database: database.clone(), by, action, source: Some(source), records: 0 })
    }

    /// The next bytes, whose records are in the access log by then. `None` at the end of the file.
    ///
    /// # Errors
    /// After any error, the file is incomplete.
    pub fn next_part(&mut self) -> Result<Option<Vec<u8>>> {
        while let Some(mut source) = self.source.take() {
            let (ids, mut bytes) = source.next_page()?;
            // A search that finds nothing is logged too.
            if !ids.is_empty() || (self.records == 0 && self.action != AccessAction::Export) {
                self.database.log_access(&self.by, self.action, &ids)?;
            }
            self.records += ids.len() as u64;
            match source {
                _ if !ids.is_empty() => self.source = Some(source),
                Source::Table(_, table) => bytes = table.finish()?,
                Source::Proofs(_) => {}
            }
            // A workbook is compressed, so a page may add nothing.
            if !bytes.is_empty() {
                return Ok(Some(bytes));
            }
        }
        Ok(None)
    }

    /// The number of records in the parts so far.
    #[must_use]
    pub const fn records(&self) -> u64 {
        self.records
    }
}

impl Source {
    /// The records of the next page, and its bytes. Both are empty at the end.
    fn next_page(&mut self) -> Result<(Vec<RecordId>, Vec<u8>)> {
        match self {
            Self::Proofs(export) => {
                let (records, lines) = export.next_lines()?;
                Ok((records.iter().map(|record| record.id).collect(), lines))
            }
            Self::Table(scan, table) => {
                let rows = scan.next_page()?;
                let bytes = if rows.is_empty() { Vec::new() } else { table.page(&rows)? };
                Ok((rows.iter().map(|row| row.id).collect(), bytes))
            }
        }
    }
}

impl Table {
    fn page(&mut self, rows: &[TableRow]) -> Result<Vec<u8>> {
        match self {
            Self::Sheet(sheet) => sheet.page(rows),
            Self::Columns { inputs, .. } => columns::line(rows, inputs.as_ref()),
        }
    }

    fn finish(self) -> Result<Vec<u8>> {
        match self {
            Self::Sheet(sheet) => sheet.finish(),
            Self::Columns { open_jobs, .. } => Ok(columns::last_line(open_jobs)),
        }
    }
}
