//! Finds the record that names the columns, below any title.

use crate::layout::Wanted;
use crate::record::Record;
use crate::{Cause, Damage};

/// The header is among so many records at the top that are not blank.
pub(crate) const TOP_RECORDS: usize = 50;

/// The first records of a file with one separator, or those of one sheet.
#[derive(Default)]
pub(crate) struct Top {
    pub(crate) records: Vec<Record>,
    /// What ended the reading. With a wrong separator, that need not be a fault of the file.
    pub(crate) damage: Option<Damage>,
}

/// How well a record serves as the header. The better one is the greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Fit {
    /// It names so many of the model's columns, and serves only to say which are absent.
    Partial(usize),
    /// It is the first and has one cell, so it may name a column of texts.
    OnlyColumn,
    Complete,
}

impl Top {
    /// The index of the record that fits best, the first of equals. `None` if there is no record.
    pub(crate) fn header(&self, wanted: &Wanted) -> Option<(usize, Fit)> {
        let mut best: Option<(usize, Fit)> = None;
        for (index, record) in self.records.iter().enumerate() {
            let fit = self.fit(index, wanted);
            // A title has fewer cells than a header with the wrong names.
            let is_better = best.is_none_or(|(at, best)| {
                let is_wider = || record.names().count() > self.records[at].names().count();
                fit > best || (fit == best && is_wider())
            });
            if is_better {
                best = Some((index, fit));
            }
            if fit == Fit::Complete {
                break;
            }
        }
        best
    }

    fn fit(&self, index: usize, wanted: &Wanted) -> Fit {
        let record = &self.records[index];
        let width = record.names().count();
        let named = wanted.inputs_in(record);
        if !wanted.takes_any_text() {
            return if named == wanted.input_count() { Fit::Complete } else { Fit::Partial(named) };
        }
        let has_references = wanted.has_reference_column(record);
        match width {
            1 if named == 1 && self.is_below_title(index) => Fit::Complete,
            1 if index == 0 && !has_references && !self.is_title_of_table() => Fit::OnlyColumn,
            2 if has_references => Fit::Complete,
            2.. if named == 1 => Fit::Complete,
            _ => Fit::Partial(0),
        }
    }

    /// In a single column, the word `text` further down is one of the texts.
    fn is_below_title(&self, index: usize) -> bool {
        let above = &self.records[..index];
        index <= 1 || above.iter().all(|record| record.names().all(|it| it.starts_with('#')))
    }

    /// Whether most records below the first have several cells.
    pub(crate) fn is_title_of_table(&self) -> bool {
        let below = self.records.iter().skip(1);
        below.clone().filter(|record| record.names().count() > 1).count() > below.count() / 2
    }

    /// For a top without any record.
    pub(crate) fn into_damage(self) -> Damage {
        self.damage.unwrap_or(Cause::Empty.into())
    }
}
