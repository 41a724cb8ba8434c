//! [`Rows`]: the records below the header of a CSV file or a sheet.

use std::cmp::Reverse;

use palisade_requests::ColumnKind;

use crate::delimited::{Delimited, are_similar_codes};
use crate::header::{Fit, TOP_RECORDS, Top};
use crate::layout::Layout;
use crate::numbers::Readings;
use crate::record::{Record, trim};
use crate::spelling::{has_digit, is_reference_of_total, is_total, mentions_total};
use crate::values::Notation;
use crate::workbook::{Sheet, Workbook};
use crate::{
    Case, Cause, Damage, DecimalMark, Encoding, Input, Reader, Refusal, Separator, Source,
};

const COMMA: Separator = Separator(b',');
const SEPARATORS: [Separator; 4] = [COMMA, Separator(b';'), Separator(b'\t'), Separator(b'|')];

pub(crate) struct Rows {
    records: Records,
    header: Record,
    layout: Layout,
    record: Record,
}

enum Records {
    Csv(Box<Csv>),
    Sheet(Sheet),
}

struct Csv {
    file: CsvFile,
    records: Delimited,
    /// Made when a row first needs it.
    survey: Option<Survey>,
}

struct CsvFile {
    source: Source,
    encoding: Option<Encoding>,
    separator: Option<Separator>,
}

/// What only all rows together can tell.
#[derive(Clone, Copy)]
struct Survey {
    notation: Notation,
    has_one_width: bool,
}

impl Rows {
    pub(crate) fn of_text(reader: &Reader, source: &Source) -> Result<Self, Damage> {
        let encoding = reader.options.encoding;
        let file = |separator| CsvFile { source: source.clone(), encoding, separator };
        let given = reader.options.separator.or(file(None).declared_separator()?);
        let mut tops = Vec::new();
        for separator in given.as_ref().map_or(&SEPARATORS[..], std::slice::from_ref) {
            tops.push((*separator, file(Some(*separator)).top()?));
        }
        let is_titled = tops.iter().any(|(_, top)| top.is_title_of_table());
        let ranked = tops.iter().enumerate().filter_map(|(order, (_, top))| {
            let (index, fit) = top.header(&reader.wanted)?;
            // With a wrong separator, every line is a single cell.
            let is_split = |(_, top): &(_, Top)| top.records.first().is_some_and(|it| it.len() > 1);
            let is_doubtful = fit == Fit::OnlyColumn && (is_titled || tops.iter().any(is_split));
            let fit = if is_doubtful { Fit::Partial(0) } else { fit };
            let header = &top.records[index];
            let line = if fit == Fit::Complete { header.line } else { 0 };
            Some((fit, Reverse(line), header.len(), Reverse(order), index))
        });
        let Some((fit, _, width, Reverse(order), index)) = ranked.max() else {
            return Err(tops.swap_remove(0).1.into_damage());
        };
        let (separator, mut top) = tops.swap_remove(order);
        if let (Fit::Partial(0), Some(damage)) = (fit, top.damage.take()) {
            return Err(damage);
        }
        let layout = layout(reader, &top, index)?;
        let header = top.records.swap_remove(index);
        // In a single column, a comma is part of the text or the number.
        let file = file(given.or(Some(separator).filter(|_| width > 1)));
        let records = file.below(header.line)?;
        let records = Records::Csv(Box::new(Csv { file, records, survey: None }));
        Ok(Self { records, header, layout, record: Record::default() })
    }

    pub(crate) fn of_workbook(reader: &Reader, source: &Source) -> Result<Self, Damage> {
        let mut workbook = Workbook::open(source)?;
        let mut sheets = Vec::new();
        for name in workbook.sheets(reader.options.sheet.as_deref())? {
            let top = workbook.top(&name)?;
            sheets.extend(top.header(&reader.wanted).map(|(index, fit)| (fit, name, top, index)));
        }
        let best = sheets.iter().map(|(fit, ..)| *fit).max().ok_or(Cause::Empty)?;
        sheets.retain(|(fit, ..)| *fit == best);
        if sheets.len() > 1 && best >= Fit::OnlyColumn {
            let names = sheets.into_iter().map(|(_, name, ..)| name);
            return Err(Cause::SeveralSheets(names.collect()).into());
        }
        let (_, name, mut top, index) = sheets.swap_remove(0);
        let layout = layout(reader, &top, index)?;
        let header = top.records.swap_remove(index);
        let records = Records::Sheet(workbook.below(name, header.line)?);
        Ok(Self { records, header, layout, record: Record::default() })
    }

    pub(crate) fn next(
        &mut self,
        reader: &mut Reader,
    ) -> Result<Option<Result<Case, Refusal>>, Damage> {
        let above = trim(self.record.cell(0).text);
        let is_below_code = has_digit(above) && !above.contains(' ');
        loop {
            let has_record = match &mut self.records {
                Records::Csv(csv) => csv.records.next(&mut self.record)?,
                Records::Sheet(sheet) => sheet.next(&mut self.record)?,
            };
            if !has_record {
                return Ok(None);
            }
            // Files that were joined repeat their header.
            if self.header.len() == 1 || !self.repeats_header()? {
                break;
            }
        }
        let input = match self.flaw(reader)? {
            Some(cause) => Err(cause),
            None => self.input(reader)?.map(|input| self.without_padding(input)),
        };
        let is_total = self.is_total() || (is_below_code && self.begins_as_total());
        let input = input.and_then(|input| if is_total { Err(Cause::Total) } else { Ok(input) });
        Ok(Some(reader.case(self.record.line, self.layout.reference_of(&self.record), input)))
    }

    /// # Errors
    /// If it has the names in other places, because the rows below it would be misread.
    fn repeats_header(&self) -> Result<bool, Damage> {
        let Self { header, record, .. } = self;
        if !header.names().all(|name| record.names().any(|it| it.eq_ignore_ascii_case(name))) {
            return Ok(false);
        }
        let is_in_place =
            |at| trim(record.cell(at).text).eq_ignore_ascii_case(trim(header.cell(at).text));
        if (0..header.len().max(record.len())).all(is_in_place) {
            return Ok(true);
        }
        // A row can happen to have one name, or names such as `0` and `1`.
        if header.names().filter(|name| name.contains(char::is_alphabetic)).count() < 2 {
            return Ok(false);
        }
        Err(Cause::OtherHeader.at(record.line))
    }

    /// Why the cells may not stand under their names.
    fn flaw(&mut self, reader: &Reader) -> Result<Option<Cause>, Damage> {
        let found = self.record.len();
        let expected = self.header.len();
        let Records::Csv(csv) = &mut self.records else {
            return Ok(None);
        };
        if self.record.flaw.is_some() || found == expected {
            return Ok(self.record.flaw.take());
        }
        let last = (0..expected).rfind(|at| !self.header.cell(*at).is_blank()).unwrap_or(0);
        let has_only_separators_after_last =
            found > last && self.record.cells().skip(last + 1).all(|cell| cell.is_blank());
        // The row `52,000,4,` also ends in a separator, if the column after its 4 was left empty.
        let is_aligned = has_only_separators_after_last
            && (shows_a_shift(reader, &self.layout, last)
                || csv.survey(reader, &self.header, &self.layout)?.has_one_width);
        Ok((!is_aligned).then_some(Cause::Ragged { found, expected }))
    }

    fn input(&mut self, reader: &Reader) -> Result<Result<Input, Cause>, Damage> {
        let Self { records, header, layout, record } = self;
        let input = |notation| reader.input(layout, record, notation);
        let csv = match (reader.options.decimal, records) {
            (Some(mark), _) => return Ok(input(Notation::Given(mark))),
            (None, Records::Sheet(_)) => return Ok(input(Notation::Unknown)),
            (None, Records::Csv(csv)) => csv,
        };
        if csv.survey.is_none() {
            match input(Notation::Unknown) {
                Err(Cause::AmbiguousNumber { .. }) => {}
                certain => return Ok(certain),
            }
        }
        let notation = csv.survey(reader, header, layout)?.notation;
        // Between commas, `1.234` is the usual way to write a fraction, but `"1,234"` is not.
        let is_usual =
            |text: &str| text.contains('.') && csv.file.separator.is_none_or(|it| it == COMMA);
        Ok(match input(notation) {
            Err(Cause::AmbiguousNumber { text, .. }) if is_usual(&text) => {
                input(Notation::Suggested(DecimalMark::Point))
            }
            result => result,
        })
    }

    /// A space after each separator, which the header shows, is not part of a text.
    fn without_padding(&self, mut input: Input) -> Input {
        let name = self.header.cell(self.layout.inputs[0]).text;
        if let Input::Text(text) = &mut input
            && name.starts_with(' ')
            && text.starts_with(' ')
        {
            text.remove(0);
        }
        input
    }

    /// A row of sums can have values that the model takes.
    fn is_total(&self) -> bool {
        match self.layout.reference {
            Some(position) => {
                is_reference_of_total(trim(self.record.cell(position).text), &self.record)
            }
            None => {
                is_total(self.record.cell(0).text)
                    && !self.layout.inputs.contains(&0)
                    && (0..self.header.len()).any(|at| self.record.cell(at).is_blank())
            }
        }
    }

    /// Below a case number or a date, a first cell that is not read needs no other sign.
    fn begins_as_total(&self) -> bool {
        let first = trim(self.record.cell(0).text);
        !self.layout.inputs.contains(&0) && (is_total(first) || mentions_total(first))
    }
}

/// The meaning of the header, which is the record at `index`.
fn layout(reader: &Reader, top: &Top, index: usize) -> Result<Layout, Damage> {
    let header = &top.records[index];
    let at_header = |cause: Cause| cause.at(header.line);
    let layout = reader.wanted.layout(header).map_err(at_header)?;
    if layout.reference.is_none() {
        reader.wanted.check_no_reference_is_named(header).map_err(at_header)?;
        if reader.references.is_required() {
            return Err(Cause::NoReferences.into());
        }
    }
    // A sort that included the header has moved it between the rows.
    let is_row = |record: &&Record| {
        let notation = Notation::Suggested(DecimalMark::Point);
        let is_as_full = record.names().count() > header.names().count() / 2;
        let fits = reader.columns.is_some() && reader.input(&layout, record, notation).is_ok();
        // Any title is a valid text, so a row of texts is known only by its case number.
        let position = layout.reference.or((!layout.inputs.contains(&0)).then_some(0));
        let is_like_next = position
            .zip(top.records.get(index + 1))
            .is_some_and(|(at, next)| are_similar_codes(record.cell(at).text, next.cell(at).text));
        is_as_full && (fits || is_like_next)
    };
    match top.records[..index].iter().find(is_row) {
        Some(row) => Err(Cause::RowAboveHeader.at(row.line)),
        None => Ok(layout),
    }
}

/// Whether the column at `position` would be refused if the cells of a row had moved by one.
fn shows_a_shift(reader: &Reader, layout: &Layout, position: usize) -> bool {
    let index = layout.inputs.iter().position(|at| *at == position);
    match (&reader.columns, index) {
        (Some(columns), Some(index)) => {
            let column = &columns.all()[index];
            !column.missing || column.kind != ColumnKind::Number
        }
        (None, Some(_)) => true,
        (_, None) => layout.reference == Some(position),
    }
}

impl Csv {
    fn survey(
        &mut self,
        reader: &Reader,
        header: &Record,
        layout: &Layout,
    ) -> Result<Survey, Damage> {
        if let Some(survey) = self.survey {
            return Ok(survey);
        }
        let columns = reader.columns.iter().flat_map(|columns| columns.all()).zip(&layout.inputs);
        let numbers = columns.filter(|(column, _)| column.kind == ColumnKind::Number);
        let positions = Vec::from_iter(numbers.map(|(_, position)| *position));

        let mut marks = Vec::new();
        let mut width = None;
        let mut has_one_width = true;
        let mut records = self.file.below(header.line)?;
        let mut record = Record::default();
        while records.next(&mut record)? {
            has_one_width &= record.len() == *width.get_or_insert(record.len());
            for position in &positions {
                let mark = Readings::of(trim(record.cell(*position).text)).evidence();
                marks.extend(mark.filter(|mark| !marks.contains(mark)));
            }
        }
        let notation =
            if let [mark] = marks[..] { Notation::Suggested(mark) } else { Notation::Unknown };
        Ok(*self.survey.insert(Survey { notation, has_one_width }))
    }
}

impl CsvFile {
    /// Excel reads a first line such as `sep=;`.
    fn declared_separator(&self) -> Result<Option<Separator>, Damage> {
        let mut text = self.source.decode(self.encoding)?;
        let line = text.next_line()?.unwrap_or_default().trim_start_matches('"');
        let separator = line.strip_prefix("sep=").and_then(|rest| rest.get(..1));
        Ok(separator.and_then(|separator| separator.parse().ok()))
    }

    fn top(&self) -> Result<Top, Damage> {
        let mut records = self.below(u64::from(self.declared_separator()?.is_some()))?;
        let mut top = Top::default();
        while top.records.len() < TOP_RECORDS {
            let mut record = Record::default();
            match records.next(&mut record) {
                Ok(true) => top.records.push(record),
                Ok(false) => break,
                Err(damage) => return Ok(Top { damage: Some(damage), ..top }),
            }
        }
        Ok(top)
    }

    /// The records after the one that begins in this line, or all for line 0.
    fn below(&self, line: u64) -> Result<Delimited, Damage> {
        let mut text = self.source.decode(self.encoding)?;
        while text.line + 1 < line && text.next_line()?.is_some() {}
        let mut records = Delimited::new(text, self.separator);
        if line > 0 {
            records.next(&mut Record::default())?;
        }
        Ok(records)
    }
}
