//! Splits text into records, as RFC 4180 does with commas.
//!
//! The crate `csv` accepts any use of quotes, so one that is never closed takes the rest of the file
//! with it in silence. It also does not see a quote after a space, or count lines that end in CR.

use crate::record::{Kind, Record};
use crate::source::{ROW_BYTES_MAX, Text, without_line_end};
use crate::{Cause, Damage, Separator};

/// From this length, two codes are alike if they are equally long, as hashes and UUIDs are.
const LONG_CODE_BYTES: usize = 8;

pub(crate) struct Delimited {
    text: Text,
    /// `None` if the file has one column.
    separator: Option<char>,
    /// The lines of a record that has several.
    lines: String,
    /// Whether the last record began with a quote.
    is_quoted: bool,
}

/// Where a line ends.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    BetweenCells,
    InQuotes,
}

/// Something other than a separator follows a closing quote.
struct TextAfterQuote;

impl Delimited {
    pub(crate) fn new(text: Text, separator: Option<Separator>) -> Self {
        Self {
            text,
            separator: separator.map(|it| char::from(it.0)),
            lines: String::new(),
            is_quoted: false,
        }
    }

    /// Reads the next record that is not blank. Returns whether there is one.
    pub(crate) fn next(&mut self, record: &mut Record) -> Result<bool, Damage> {
        while self.read(record)? {
            // In a single column, `""` is how programs tell an empty cell from a blank line.
            if !record.is_blank() || (self.separator.is_none() && self.is_quoted) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn read(&mut self, record: &mut Record) -> Result<bool, Damage> {
        record.clear();
        record.line = self.text.line + 1;
        let Some(line) = self.text.next_line()? else {
            return Ok(false);
        };
        self.is_quoted = line.starts_with('"');
        let mut place = split(line, Place::BetweenCells, self.separator, record);
        if let Ok(Place::InQuotes) = place {
            line.clone_into(&mut self.lines);
            let mut opened = record.line;
            while let Ok(Place::InQuotes) = place {
                let line = self.text.next_line()?.filter(|_| self.lines.len() <= ROW_BYTES_MAX);
                let line = line.ok_or(Cause::OpenQuote.at(opened))?;
                self.lines.push_str(line);
                let cells = record.len();
                place = split(line, Place::InQuotes, self.separator, record);
                if place.is_err() {
                    // The quote that ends this cell was meant to begin another.
                    return Err(Cause::SwallowedRows { to: self.text.line }.at(opened));
                }
                if record.len() > cells {
                    opened = self.text.line;
                }
            }
            if self.separator.is_some_and(|it| has_several_rows(&self.lines, it, record.len())) {
                record.flaw = Some(Cause::SwallowedRows { to: self.text.line });
            }
        }
        Ok(true)
    }
}

/// Adds the cells of a line to `record`. Text after a closing quote is an error in a cell that began in
/// an earlier line, and only a flaw of the record in any other.
fn split(
    line: &str,
    start: Place,
    separator: Option<char>,
    record: &mut Record,
) -> Result<Place, TextAfterQuote> {
    let content = without_line_end(line);
    let mut is_continued = start == Place::InQuotes;
    let mut rest = Some(content);
    while let Some(text) = rest {
        let quoted = if is_continued { Some(text) } else { after_opening_quote(text) };
        let Some(quoted) = quoted else {
            let (cell, next) = until(text, separator);
            record.push(Kind::Text, without_formula(cell));
            rest = next;
            continue;
        };
        let Some(after) = read_quoted(quoted, record) else {
            record.append(&line[content.len()..]);
            return Ok(Place::InQuotes);
        };
        let (stray, next) = until(after, separator);
        if !stray.trim().is_empty() {
            if is_continued {
                return Err(TextAfterQuote);
            }
            record.flaw = Some(Cause::StrayQuote);
        }
        record.push(Kind::Text, "");
        record.strip_from_last(without_formula);
        is_continued = false;
        rest = next;
    }
    Ok(Place::BetweenCells)
}

fn after_opening_quote(text: &str) -> Option<&str> {
    text.trim_start_matches(' ').strip_prefix('"')
}

/// The text before the next separator, and that after it.
fn until(text: &str, separator: Option<char>) -> (&str, Option<&str>) {
    match separator.and_then(|it| text.bytes().position(|byte| char::from(byte) == it)) {
        Some(end) => (&text[..end], Some(&text[end + 1..])),
        None => (text, None),
    }
}

/// Appends what is in quotes to `record`, and returns what follows them if they end in `text`.
fn read_quoted<'a>(mut text: &'a str, record: &mut Record) -> Option<&'a str> {
    while let Some((inside, after)) = text.split_once('"') {
        record.append(inside);
        let Some(after_second) = after.strip_prefix('"') else {
            return Some(after);
        };
        record.append("\"");
        text = after_second;
    }
    record.append(text);
    None
}

/// `="00123"` is how an export keeps a spreadsheet from making a number of a text.
fn without_formula(cell: &str) -> &str {
    let inner = cell.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"'));
    inner.filter(|inner| !inner.contains('"')).unwrap_or(cell)
}

/// Whether the lines of a record are rows, which a forgotten quote and a later one, as in `12"`, have
/// joined into valid CSV. They are if the first and another each have all cells, and have a similar
/// number or case number in the same column. A real text with line breaks has no such first line, or
/// goes on in words.
fn has_several_rows(lines: &str, separator: char, width: usize) -> bool {
    let mut lines = lines.split(['\n', '\r']);
    let first = lines.next().unwrap_or_default().split(separator);
    first.clone().count() >= width
        && width > 1
        && lines.map(|line| line.split(separator)).any(|cells| {
            cells.clone().count() == width
                && cells.zip(first.clone()).any(|(one, other)| are_similar_codes(one, other))
        })
}

pub(crate) fn are_similar_codes(one: &str, other: &str) -> bool {
    let codes = [one, other].map(|cell| cell.trim_matches([' ', '"']));
    let is_code = |code: &&str| code.contains(|c: char| c.is_ascii_digit()) && !code.contains(' ');
    let [one_frame, other_frame] = codes.map(|code| code.bytes().filter(|it| !it.is_ascii_digit()));
    let difference = codes[0].len().abs_diff(codes[1].len());
    codes.iter().all(is_code)
        && ((difference <= 1 && one_frame.eq(other_frame))
            || (difference == 0 && codes[0].len() >= LONG_CODE_BYTES))
}
