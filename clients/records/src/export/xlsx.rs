//! [`StreamingWorkbook`]: the table of an export as an Excel workbook, row by row.

use std::io::{self, Write};
use std::sync::mpsc::{Receiver, Sender, channel};

use palisade_api::{ErrorCode, Problem, printable};
use palisade_requests::Json;
use rust_xlsxwriter::{Workbook, XlsxError};

use super::sheet::{COLUMNS, Cells};
use crate::Result;

/// Excel's limits. Further rows go on the next sheet, and a longer text is cut.
const SHEET_ROWS_MAX: u32 = 1 << 20;
const CELL_UTF16_UNITS_MAX: usize = 32_767;
const CUT_NOTICE: &str = " [cut here; the proof has the whole text]";
/// In characters, and in the order of [`COLUMNS`].
const WIDTHS: [u16; COLUMNS.len()] = [26, 21, 26, 14, 12, 36, 36, 10, 70];
const INPUT_WIDTH: u16 = 18;

pub(super) struct StreamingWorkbook {
    workbook: Workbook,
    header: Vec<String>,
    /// What the workbook has written so far.
    written: Receiver<Vec<u8>>,
    sheets: usize,
    sheet_rows_max: u32,
    next_row: u32,
}

/// The workbook keeps its writer, so its bytes come back through a channel.
struct ChannelWriter(Sender<Vec<u8>>);

impl Write for ChannelWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send(bytes.to_vec()).map_err(io::Error::other)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl StreamingWorkbook {
    pub(super) fn new(header: Vec<String>) -> Result<Self> {
        let (sender, written) = channel();
        let mut workbook = Workbook::new();
        workbook.save_to_writer_start(ChannelWriter(sender)).map_err(problem)?;
        let mut new = Self {
            workbook,
            header,
            written,
            sheets: 0,
            sheet_rows_max: SHEET_ROWS_MAX,
            next_row: 0,
        };
        new.add_sheet().map_err(problem)?;
        Ok(new)
    }

    pub(super) fn push(&mut self, cells: &Cells<'_>, inputs: &[Json]) -> Result<()> {
        if self.next_row == self.sheet_rows_max {
            self.add_sheet().map_err(problem)?;
        }
        self.write_row(cells, inputs).map_err(problem)
    }

    pub(super) fn take_bytes(&self) -> Vec<u8> {
        Vec::from_iter(self.written.try_iter()).concat()
    }

    pub(super) fn finish(mut self) -> Result<Vec<u8>> {
        self.workbook.save_to_writer_finish().map_err(problem)?;
        Ok(self.take_bytes())
    }

    fn add_sheet(&mut self) -> Result<(), XlsxError> {
        self.sheets += 1;
        self.next_row = 1;
        let sheet = self.workbook.add_worksheet_with_streaming()?;
        sheet.set_name(match self.sheets {
            1 => "Decisions".to_owned(),
            number => format!("Decisions {number}"),
        })?;
        sheet.set_freeze_panes(1, 0)?;
        let widths = WIDTHS.into_iter().chain(std::iter::repeat(INPUT_WIDTH));
        for (column, width) in (0..).zip(widths.take(self.header.len())) {
            sheet.set_column_width(column, width)?;
        }
        sheet.write_row(0, 0, self.header.iter().map(|name| fitted(printable(name))))?;
        Ok(())
    }

    /// Of `cells`, only the score is a number. A text cell is never a formula, so it needs no apostrophe.
    fn write_row(&mut self, cells: &Cells<'_>, inputs: &[Json]) -> Result<(), XlsxError> {
        let sheet = self.workbook.worksheet_from_index(self.sheets - 1)?;
        for (column, (name, text)) in (0..).zip(COLUMNS.into_iter().zip(cells)) {
            match text.parse::<f64>() {
                Ok(score) if name == "score" => sheet.write_number(self.next_row, column, score)?,
                _ => sheet.write_string(self.next_row, column, fitted(printable(text)))?,
            };
        }
        let row = self.next_row;
        for (column, value) in (0..).skip(COLUMNS.len()).zip(inputs) {
            match (value, value.as_f64()) {
                (Json::Null, _) => continue,
                (_, Some(number)) => sheet.write_number(row, column, number)?,
                (Json::Bool(truth), _) => sheet.write_boolean(row, column, *truth)?,
                (Json::String(text), _) => {
                    sheet.write_string(row, column, fitted(printable(text)))?
                }
                _ => sheet.write_string(row, column, fitted(printable(&value.to_string())))?,
            };
        }
        self.next_row += 1;
        Ok(())
    }
}

fn fitted(text: String) -> String {
    if text.encode_utf16().count() <= CELL_UTF16_UNITS_MAX {
        return text;
    }
    let mut units = CUT_NOTICE.len();
    let fits = |character: &char| {
        units += character.len_utf16();
        units <= CELL_UTF16_UNITS_MAX
    };
    text.chars().take_while(fits).chain(CUT_NOTICE.chars()).collect()
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn problem(error: XlsxError) -> Problem {
    Problem::new(ErrorCode::Internal, format!("cannot write the workbook: {error}"))
        .hint("Export a shorter period, or CSV.")
}

#[cfg(test)]
mod tests {
    use calamine::{Data, Reader as _, Xlsx};

    use super::*;

    /// The rows of each sheet, for records with these references.
    fn read_back(references: &[&str], sheet_rows_max: u32) -> Vec<Vec<Vec<Data>>> {
        let header = COLUMNS.map(str::to_owned).to_vec();
        let mut workbook =
            StreamingWorkbook { sheet_rows_max, ..StreamingWorkbook::new(header).unwrap() };
        let mut file = Vec::new();
        for reference in references {
            let cells = [*reference, "", "", "", "0.25", "", "", "", "id"];
            workbook.push(&cells.map(Into::into), &[]).unwrap();
            file.extend(workbook.take_bytes());
        }
        file.extend(workbook.finish().unwrap());
        let sheets = Xlsx::new(io::Cursor::new(file)).unwrap().worksheets();
        sheets.iter().map(|(_, range)| range.rows().map(<[Data]>::to_vec).collect()).collect()
    }

    #[test]
    fn references_stay_text_and_scores_are_numbers() {
        let references = ["00123", "1E5", "20270000000000000000001", "=1+1", "A;=1+1;", " <ä> "];
        let sheets = read_back(&references, SHEET_ROWS_MAX);
        assert_eq!(sheets[0].len(), 1 + references.len());
        for (row, reference) in sheets[0][1..].iter().zip(references) {
            assert_eq!([&row[0], &row[4]], [&Data::String(reference.into()), &Data::Float(0.25)]);
        }
    }

    #[test]
    fn a_full_sheet_is_continued_on_the_next() {
        let first_cells =
            |rows: Vec<Vec<Data>>| Vec::from_iter(rows.iter().map(|row| row[0].to_string()));
        let sheets = Vec::from_iter(read_back(&["a", "b", "c"], 3).into_iter().map(first_cells));
        assert_eq!(sheets, [vec!["reference", "a", "b"], vec!["reference", "c"]]);
    }

    #[test]
    fn a_text_beyond_the_limit_of_a_cell_says_that_it_is_cut() {
        let sheets = read_back(&[&"🦀".repeat(20_000)], SHEET_ROWS_MAX);
        let text = sheets[0][1][0].to_string();
        assert_eq!(text.strip_suffix(CUT_NOTICE), Some(&*"🦀".repeat(16_363)));
    }
}
