//! [`Record`]: the cells of one row, in the same form for every format.

use std::fmt::Write as _;

use serde_json::Number;

use crate::Cause;

/// What the format says about a cell.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Every cell of a CSV file is one.
    Text,
    /// Its text has a decimal point, and the digits that the user sees.
    Number,
    /// A spreadsheet's number that the user sees, or has typed, with other digits than it has.
    AlteredNumber,
    /// Its text is `true` or `false`.
    Boolean,
    /// JSON's `null`. Its text is empty.
    Null,
    /// Its text says what it is instead, such as `a date`.
    NoValue,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Cell<'a> {
    pub(crate) kind: Kind,
    pub(crate) text: &'a str,
}

impl Cell<'_> {
    pub(crate) fn is_blank(self) -> bool {
        trim(self.text).is_empty()
    }
}

/// The texts share one buffer, which the next row reuses.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Record {
    pub(crate) line: u64,
    /// Why the cells may not be those that the author meant.
    pub(crate) flaw: Option<Cause>,
    texts: String,
    ends: Vec<(Kind, usize)>,
}

impl Record {
    pub(crate) fn with_capacity(cells: usize, bytes: usize) -> Self {
        let texts = String::with_capacity(bytes);
        Self { texts, ends: Vec::with_capacity(cells), ..Self::default() }
    }

    pub(crate) fn clear(&mut self) {
        self.flaw = None;
        self.texts.clear();
        self.ends.clear();
    }

    /// Adds to the text of the cell that the next [`Record::push`] completes.
    pub(crate) fn append(&mut self, text: &str) {
        self.texts.push_str(text);
    }

    pub(crate) fn push(&mut self, kind: Kind, text: &str) {
        self.append(text);
        self.ends.push((kind, self.texts.len()));
    }

    pub(crate) fn push_number(&mut self, number: &Number) {
        write!(self.texts, "{number}").expect("a string takes any text");
        self.push(Kind::Number, "");
    }

    /// Replaces the text of the last cell by a part of it.
    pub(crate) fn strip_from_last(&mut self, strip: fn(&str) -> &str) {
        let last = self.cell(self.len() - 1);
        let part = strip(last.text);
        if part.len() < last.text.len() {
            let part = part.to_owned();
            let kind = last.kind;
            self.texts.truncate(self.texts.len() - last.text.len());
            self.ends.pop();
            self.push(kind, &part);
        }
    }

    /// The memory that its cells take.
    pub(crate) fn bytes(&self) -> usize {
        self.texts.len() + size_of_val(&self.ends[..])
    }

    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    /// A cell beyond the last one is empty.
    pub(crate) fn cell(&self, position: usize) -> Cell<'_> {
        let Some(&(kind, end)) = self.ends.get(position) else {
            return Cell { kind: Kind::Text, text: "" };
        };
        let start = position.checked_sub(1).map_or(0, |previous| self.ends[previous].1);
        Cell { kind, text: &self.texts[start..end] }
    }

    pub(crate) fn cells(&self) -> impl Iterator<Item = Cell<'_>> {
        (0..self.len()).map(|position| self.cell(position))
    }

    pub(crate) fn is_blank(&self) -> bool {
        trim(&self.texts).is_empty()
    }

    /// The cells that are not blank, without the spaces around them.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.cells().map(|cell| trim(cell.text)).filter(|name| !name.is_empty())
    }
}

/// Also removes the invisible marks that come with pasted text and with files that were joined.
pub(crate) fn trim(text: &str) -> &str {
    // Most cells have nothing to remove, which their bytes show without decoding.
    let ends = [text.as_bytes().first(), text.as_bytes().last()];
    if ends.iter().flatten().all(|byte| byte.is_ascii_graphic()) {
        return text;
    }
    text.trim_matches(|c: char| {
        c.is_whitespace()
            || matches!(
                c,
                '\u{feff}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202c}'
            )
    })
}
