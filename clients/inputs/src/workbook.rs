//! The sheets of an `.xlsx` workbook, as records.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::{BufRead as _, BufReader, Read as _};
use std::ops::ControlFlow;
use std::sync::mpsc::{Receiver, sync_channel};

use calamine::{DataRef, Reader as _, SheetType, SheetVisible, Style, Xlsx};
use zip::ZipArchive;

use crate::header::{TOP_RECORDS, Top};
use crate::record::{Kind, Record};
use crate::source::{ROW_BYTES_MAX, ROW_TOO_LONG, Seekable};
use crate::{Cause, Damage, Source};

/// A sheet with all of Excel's 1,048,576 rows and 50 columns unpacks to about 2 GiB.
const UNPACKED_BYTES_MAX: u64 = 4 << 30;
/// For the parts that stay in memory, above all the distinct texts. A million references take 30 MiB.
const HELD_BYTES_MAX: u64 = 256 << 20;
/// For the XML between two tags. A cell of Excel has at most 32,767 characters.
const ELEMENT_BYTES_MAX: u64 = 16 << 20;
/// Excel keeps 15 digits of what is typed, and replaces the others by zeros.
const EXACT_MAX: f64 = 1e15;
/// Excel's limits.
const COLUMNS_MAX: usize = 16_384;
const FORMAT_BYTES_MAX: usize = 255;
/// So much of a sheet is handed over at once, because each handover can cost a switch of threads.
const CHUNK_BYTES: usize = 128 << 10;

pub(crate) struct Workbook {
    xlsx: Xlsx<Box<dyn Seekable>>,
    formulas: Formulas,
}

/// A program that writes formulas cannot compute them, and stores no result, a zero or an empty text.
#[derive(Default)]
struct Formulas {
    exist: bool,
    /// The workbook asks to have them computed when it is opened.
    are_stale: bool,
}

impl Workbook {
    pub(crate) fn open(source: &Source) -> Result<Self, Damage> {
        let formulas = inspect(source)?;
        Ok(Self { xlsx: Xlsx::new(source.open()?).map_err(damaged)?, formulas })
    }

    /// The sheet of this name, or else the visible ones.
    pub(crate) fn sheets(&self, name: Option<&str>) -> Result<Vec<String>, Cause> {
        let all = self.xlsx.sheets_metadata().iter().filter(|it| it.typ == SheetType::WorkSheet);
        let Some(name) = name else {
            let visible = all.filter(|sheet| sheet.visible == SheetVisible::Visible);
            return Ok(visible.map(|sheet| sheet.name.clone()).collect());
        };
        let sheets = Vec::from_iter(all.map(|sheet| sheet.name.clone()));
        // Excel allows no two names that differ only in letter case.
        match sheets.iter().find(|sheet| sheet.to_lowercase() == name.to_lowercase()) {
            Some(sheet) => Ok(vec![sheet.clone()]),
            None => Err(Cause::NoSuchSheet { name: name.to_owned(), sheets }),
        }
    }

    pub(crate) fn top(&mut self, sheet: &str) -> Result<Top, Damage> {
        let mut top = Top::default();
        self.each_record(sheet, &BTreeSet::new(), |record| {
            top.records.push(record);
            if top.records.len() < TOP_RECORDS {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        Ok(top)
    }

    /// The rows after this one. A thread reads them, because the reader of a sheet borrows its workbook.
    pub(crate) fn below(mut self, sheet: String, line: u64) -> Result<Sheet, Damage> {
        let uncomputed = self.uncomputed(&sheet)?;
        let (sender, chunks) = sync_channel(2);
        std::thread::Builder::new().name("workbook".to_owned()).spawn(move || {
            let mut chunk = Vec::new();
            let mut bytes = 0;
            let read = self.each_record(&sheet, &uncomputed, |record| {
                if record.line > line {
                    bytes += record.bytes();
                    chunk.push(Ok(Some(record)));
                }
                if bytes < CHUNK_BYTES {
                    return ControlFlow::Continue(());
                }
                bytes = 0;
                match sender.send(std::mem::take(&mut chunk)) {
                    Ok(()) => ControlFlow::Continue(()),
                    Err(_) => ControlFlow::Break(()),
                }
            });
            chunk.push(read.map(|()| None));
            // Without a receiver, nobody wants the rest.
            drop(sender.send(chunk));
        })?;
        Ok(Sheet { chunks, chunk: Vec::new().into_iter() })
    }

    /// The positions of the formulas whose result is not in the file.
    fn uncomputed(&mut self, sheet: &str) -> Result<BTreeSet<(u32, u32)>, Damage> {
        let mut positions = BTreeSet::new();
        if self.formulas.exist {
            let placeholders = [DataRef::Float(0.0), DataRef::String(String::new())];
            let mut cells = self.xlsx.worksheet_cells_reader(sheet).map_err(damaged)?;
            while let Some(cell) = cells.next_cell_with_formula_metadata().map_err(damaged)? {
                let is_placeholder = self.formulas.are_stale && placeholders.contains(&cell.value);
                if cell.formula.is_some() && (cell.value == DataRef::Empty || is_placeholder) {
                    positions.insert(cell.pos);
                }
            }
        }
        Ok(positions)
    }

    /// Passes on each row that is not blank. Hidden rows count, as in the CSV file that Excel would save.
    fn each_record(
        &mut self,
        sheet: &str,
        uncomputed: &BTreeSet<(u32, u32)>,
        mut visit: impl FnMut(Record) -> ControlFlow<()>,
    ) -> Result<(), Damage> {
        let mut cells = self.xlsx.worksheet_cells_reader(sheet).map_err(damaged)?;
        let mut record = Record::default();
        loop {
            let cell = cells.next_cell_with_style_id().map_err(damaged)?;
            let line = cell.as_ref().map(|(cell, _)| u64::from(cell.get_position().0) + 1);
            if line != Some(record.line) {
                let next = Record::with_capacity(record.len(), 0);
                let whole = std::mem::replace(&mut record, next);
                if !whole.is_blank() && visit(whole).is_break() {
                    return Ok(());
                }
            }
            let (Some((cell, style)), Some(line)) = (cell, line) else {
                return Ok(());
            };
            record.line = line;
            let is_uncomputed = uncomputed.contains(&cell.get_position());
            if *cell.get_value() == DataRef::Empty && !is_uncomputed {
                continue;
            }
            let column = cell.get_position().1 as usize;
            if column < record.len() || column >= COLUMNS_MAX {
                return Err(Cause::Workbook("a cell is out of place".to_owned()).at(line));
            }
            if record.bytes() > ROW_BYTES_MAX {
                return Err(ROW_TOO_LONG.at(line));
            }
            (record.len()..column).for_each(|_| record.push(Kind::Text, ""));
            if is_uncomputed {
                record.push(
                    Kind::NoValue,
                    "a formula without a result; open the workbook and save it",
                );
            } else {
                push(&mut record, cell.get_value(), cells.styles().get(style));
            }
        }
    }
}

fn push(record: &mut Record, value: &DataRef, style: Option<&Style>) {
    match value {
        DataRef::Empty => record.push(Kind::Text, ""),
        DataRef::String(text) => record.push(Kind::Text, text),
        DataRef::SharedString(text) => record.push(Kind::Text, text),
        DataRef::Bool(truth) => record.push(Kind::Boolean, if *truth { "true" } else { "false" }),
        DataRef::Int(number) => record.push(Kind::Number, &number.to_string()),
        DataRef::Float(number) => push_number(record, *number, style),
        DataRef::Error(error) => record.push(Kind::NoValue, &format!("the error {error}")),
        DataRef::DateTime(_) | DataRef::DateTimeIso(_) | DataRef::DurationIso(_) => {
            record.push(Kind::NoValue, "a date or a time");
        }
    }
}

/// The format `00000` shows 123 as `00123`, which is then the reference or the category.
fn push_number(record: &mut Record, number: f64, style: Option<&Style>) {
    let format = style.and_then(|style| style.number_format.as_ref());
    let code = format.map_or("", |format| &format.format_code);
    let is_exact = number.fract() == 0.0 && number.abs() < EXACT_MAX;
    let is_plain =
        code.eq_ignore_ascii_case("general") || code.bytes().all(|it| b"@#0,.".contains(&it));
    let width = if is_exact && code.bytes().all(|byte| byte == b'0') { code.len() } else { 0 };
    let kind = if is_exact && is_plain { Kind::Number } else { Kind::AlteredNumber };
    record.push(kind, &format!("{number:0width$}", width = width.min(FORMAT_BYTES_MAX)));
}

/// Unpacks the workbook without keeping it, because the sizes that an archive states can be false.
fn inspect(source: &Source) -> Result<Formulas, Damage> {
    let mut archive = ZipArchive::new(source.open()?).map_err(damaged)?;
    let mut formulas = Formulas::default();
    let mut unpacked = 0;
    let mut held = 0;
    let mut element = Vec::new();
    for index in 0..archive.len() {
        let part = archive.by_index(index).map_err(damaged)?;
        let name = String::from_utf8_lossy(part.name_raw()).to_ascii_lowercase();
        let is_streamed =
            ["worksheets/", "media/", "pivotcache", "calcchain"].iter().any(|it| name.contains(it));
        let is_workbook = name.ends_with("workbook.xml");
        let mut part = BufReader::new(part);
        loop {
            element.clear();
            let read = part.by_ref().take(ELEMENT_BYTES_MAX).read_until(b'<', &mut element);
            let bytes = read.map_err(damaged)? as u64;
            if bytes == 0 {
                break;
            }
            unpacked += bytes;
            held += if is_streamed { 0 } else { bytes };
            check_size("one of its cells has", bytes, ELEMENT_BYTES_MAX)?;
            check_size("its texts and styles have", held, HELD_BYTES_MAX)?;
            check_size("it has", unpacked, UNPACKED_BYTES_MAX)?;
            formulas.exist |=
                matches!(element[..], [b'f', b'>' | b' ', ..] | [_, b':', b'f', b'>' | b' ', ..]);
            formulas.are_stale |=
                is_workbook && asks_to_compute(&String::from_utf8_lossy(&element));
        }
    }
    Ok(formulas)
}

fn asks_to_compute(element: &str) -> bool {
    element.contains("fullCalcOnLoad=\"1\"") || element.contains("fullCalcOnLoad=\"true\"")
}

fn check_size(part: &'static str, bytes: u64, limit: u64) -> Result<(), Cause> {
    if bytes < limit {
        Ok(())
    } else {
        Err(Cause::WorkbookTooLarge { part, mebibytes: limit >> 20 })
    }
}

fn damaged(error: impl Display) -> Damage {
    Cause::Workbook(error.to_string()).into()
}

/// `None` follows the last record, so that a thread which has died is not taken for the end.
type Chunk = Vec<Result<Option<Record>, Damage>>;

pub(crate) struct Sheet {
    chunks: Receiver<Chunk>,
    chunk: <Chunk as IntoIterator>::IntoIter,
}

impl Sheet {
    /// Reads the next record that is not blank. Returns whether there is one.
    pub(crate) fn next(&mut self, record: &mut Record) -> Result<bool, Damage> {
        loop {
            if let Some(next) = self.chunk.next() {
                return Ok(next?.map(|next| *record = next).is_some());
            }
            self.chunk = self.chunks.recv().map_err(damaged)?.into_iter();
        }
    }
}
