//! References: the labels, such as case numbers, by which users know their decisions.
//!
//! A reference says whose answer and whose proof something is. So whatever could put one person's
//! data under the reference of another is refused, and none is folded or read as a number.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::hash::{DefaultHasher, Hasher as _};

use palisade_proof::CaseName;

use crate::Cause;
use crate::record::{Cell, Kind, trim};

/// Without the spaces around it. An empty one stays empty, for [`SeenReferences`] to refuse.
pub(crate) fn read(cell: Cell) -> Result<Option<String>, Cause> {
    read_exactly(Cell { text: trim(cell.text), ..cell })
}

/// For a whole request, which a program has written as its proof is to show it.
pub(crate) fn read_exactly(cell: Cell) -> Result<Option<String>, Cause> {
    let what = match cell.kind {
        Kind::Text | Kind::Number => return Ok(Some(cell.text.to_owned())),
        Kind::Null => return Ok(None),
        Kind::AlteredNumber => {
            format!("the number {:.40}, which the spreadsheet may have changed", cell.text)
        }
        Kind::Boolean | Kind::NoValue => cell.text.to_owned(),
    };
    Err(Cause::UnusableReference(what))
}

/// The reference of a row that may have its own, and may be given one.
pub(crate) fn merge(own: Option<String>, given: Option<&str>) -> Result<Option<String>, Cause> {
    match (own, given) {
        (Some(own), Some(given)) if own != trim(given) => {
            Err(Cause::TwoReferences { own, given: given.to_owned() })
        }
        (own, given) => Ok(own.or(given.map(str::to_owned))),
    }
}

/// Holds a batch to the rule that each case has a reference of its own, or that none has any.
#[derive(Clone, Debug, Default)]
pub(crate) struct SeenReferences {
    is_required: bool,
    first_line_without: Option<u64>,
    /// The line of each case, by the hash of its name. Among a million, two hashes are equal in
    /// one of 37 million batches, and that refuses a row, but never lets one pass. A tree does not
    /// double its memory while it grows.
    lines: BTreeMap<u64, u32>,
}

impl SeenReferences {
    pub(crate) fn required() -> Self {
        Self { is_required: true, ..Self::default() }
    }

    pub(crate) fn is_required(&self) -> bool {
        self.is_required
    }

    pub(crate) fn check(&mut self, line: u64, reference: Option<&str>) -> Result<(), Cause> {
        match (reference.map(trim), self.first_line_without) {
            (Some(""), _) => Err(Cause::MissingReference),
            (None, _) if !self.lines.is_empty() => Err(Cause::MissingReference),
            (None, _) if self.is_required => Err(Cause::NoReferences),
            (None, first) => {
                self.first_line_without = first.or(Some(line));
                Ok(())
            }
            (Some(_), Some(first)) => Err(Cause::UnexpectedReference { first }),
            (Some(reference), None) => self.insert(line, reference),
        }
    }

    fn insert(&mut self, line: u64, reference: &str) -> Result<(), Cause> {
        // Its keys are fixed, so a second reading of a batch refuses the same rows.
        let mut hasher = DefaultHasher::new();
        hasher.write(CaseName::of(reference).as_str().as_bytes());
        match self.lines.entry(hasher.finish()) {
            Entry::Occupied(first) => {
                Err(Cause::RepeatedReference { first: (*first.get()).into() })
            }
            Entry::Vacant(entry) => {
                entry.insert(u32::try_from(line).unwrap_or(u32::MAX));
                Ok(())
            }
        }
    }
}
