//! Matches the names in a header, or the keys of an object, with those that are wanted.

use std::collections::HashMap;

use palisade_requests::Table;

use crate::record::{Record, trim};
use crate::spelling::{fold_name, is_equivalent};
use crate::{Cause, ExtraColumns, Options, References, references};

const REFERENCE: &str = "reference";
const TEXT: &str = "text";

/// Where a record has what is read.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    /// The position of each column of the card, or that of the text.
    pub(crate) inputs: Vec<usize>,
    pub(crate) reference: Option<usize>,
}

impl Layout {
    pub(crate) fn reference_of(&self, record: &Record) -> Result<Option<String>, Cause> {
        self.reference.map_or(Ok(None), |position| references::read(record.cell(position)))
    }
}

/// The names that the card and the options give.
#[derive(Debug)]
pub(crate) struct Wanted {
    /// The inputs, then the references unless they are one of those, then the card's `ignored`.
    names: Vec<String>,
    exact: HashMap<String, usize>,
    folded: HashMap<String, Vec<usize>>,
    inputs: Inputs,
    /// An index of `names`.
    reference: Option<usize>,
    is_reference_named: bool,
    references: References,
    extra_columns: ExtraColumns,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Inputs {
    Columns(usize),
    NamedText,
    /// The column `text`, or else the only one beside the references.
    AnyText,
}

impl Wanted {
    pub(crate) fn new(table: Option<&Table>, options: &Options) -> Self {
        let (inputs, mut names) = match (table, &options.text_column) {
            (Some(table), _) => {
                let names = table.columns.iter().map(|column| column.name.clone());
                (Inputs::Columns(names.len()), names.collect())
            }
            (None, Some(name)) => (Inputs::NamedText, vec![name.clone()]),
            (None, None) => (Inputs::AnyText, vec![TEXT.to_owned()]),
        };
        let is_reference_named = options.reference_column.is_some();
        let name = options.reference_column.as_deref().unwrap_or(REFERENCE);
        let input = match inputs {
            Inputs::Columns(_) if !is_reference_named => names.iter().position(|it| it == name),
            _ => names.iter().position(|it| fold_name(it) == fold_name(name)),
        };
        let reference = input.filter(|_| is_reference_named).or_else(|| {
            input.is_none().then(|| {
                names.push(name.to_owned());
                names.len() - 1
            })
        });
        names.extend(table.iter().flat_map(|table| table.ignored.iter().cloned()));

        let mut exact = HashMap::new();
        let mut folded = HashMap::<_, Vec<_>>::new();
        for (index, name) in names.iter().enumerate() {
            exact.entry(name.clone()).or_insert(index);
            folded.entry(fold_name(name)).or_default().push(index);
        }
        let Options { references, extra_columns, .. } = *options;
        Self {
            names,
            exact,
            folded,
            inputs,
            reference,
            is_reference_named,
            references,
            extra_columns,
        }
    }

    pub(crate) fn text_name(&self) -> &str {
        &self.names[0]
    }

    /// Whether the texts may be in a column of any name.
    pub(crate) fn takes_any_text(&self) -> bool {
        self.inputs == Inputs::AnyText
    }

    pub(crate) fn input_count(&self) -> usize {
        if let Inputs::Columns(count) = self.inputs { count } else { 1 }
    }

    /// The wanted name that this one spells, if exactly one fits.
    fn index_of(&self, name: &str) -> Option<usize> {
        let is_read = |index: &usize| *index < self.input_count() || Some(*index) == self.reference;
        let exact = self.exact.get(name).or_else(|| self.exact.get(trim(name))).copied();
        if exact.as_ref().is_some_and(is_read) {
            return exact;
        }
        let alike = self.folded.get(&fold_name(name))?;
        // The card may list the references as ignored, in any spelling.
        if let Some(reference) = self.reference.filter(|index| alike.contains(index))
            && alike.iter().all(|index| *index == reference || !is_read(index))
        {
            return Some(reference);
        }
        let mut same = alike.iter().filter(|index| is_equivalent(&self.names[**index], trim(name)));
        exact.or(same.next().or(alike.first().filter(|_| alike.len() == 1)).copied())
    }

    /// How many of the inputs a record names.
    pub(crate) fn inputs_in(&self, names: &Record) -> usize {
        let mut is_named = vec![false; self.input_count()];
        for index in names.names().filter_map(|name| self.index_of(name)) {
            if let Some(is_named) = is_named.get_mut(index) {
                *is_named = true;
            }
        }
        is_named.into_iter().filter(|is_named| *is_named).count()
    }

    /// Whether a record names the column that has the references, or would have them.
    pub(crate) fn has_reference_column(&self, names: &Record) -> bool {
        self.reference_column(names).is_some()
    }

    fn reference_column(&self, names: &Record) -> Option<usize> {
        let reference = self.reference?;
        names.cells().position(|name| self.index_of(name.text) == Some(reference))
    }

    pub(crate) fn reference_position(&self, names: &Record) -> Option<usize> {
        self.reference_column(names).filter(|_| self.references != References::Absent)
    }

    /// For a record without references.
    pub(crate) fn check_no_reference_is_named(&self, names: &Record) -> Result<(), Cause> {
        match self.reference {
            Some(index) if self.is_reference_named && self.references != References::Absent => {
                let name = self.names[index].clone();
                Err(Cause::NoReferenceColumn { name, found: found(names) })
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn layout(&self, names: &Record) -> Result<Layout, Cause> {
        let count = self.input_count();
        let mut inputs = vec![None; count];
        let mut reference = None;
        let mut extra = Vec::new();
        for (position, name) in names.cells().enumerate() {
            let Some(index) = self.index_of(name.text) else {
                extra.extend((!name.is_blank()).then_some(position));
                continue;
            };
            let input = inputs.get_mut(index);
            let places =
                input.into_iter().chain((Some(index) == self.reference).then_some(&mut reference));
            for place in places {
                if place.replace(position).is_some() {
                    return Err(Cause::ColumnTwice { column: self.names[index].clone() });
                }
            }
        }
        if self.takes_any_text() && inputs[0].is_none() && extra.len() == 1 {
            inputs[0] = extra.pop();
        }
        let missing = inputs.iter().zip(&self.names).filter(|(position, _)| position.is_none());
        let mut missing = Vec::from_iter(missing.map(|(_, name)| name.clone()));
        match (self.inputs, extra.first()) {
            (Inputs::Columns(_), _) if !missing.is_empty() => {
                Err(Cause::MissingColumns { names: missing, found: found(names) })
            }
            _ if !missing.is_empty() => {
                Err(Cause::NoTextColumn { name: missing.remove(0), found: found(names) })
            }
            (_, Some(position)) if self.extra_columns == ExtraColumns::Refuse => {
                Err(Cause::ExtraColumn { column: names.cell(*position).text.to_owned() })
            }
            _ => Ok(Layout {
                inputs: inputs.into_iter().flatten().collect(),
                reference: reference.filter(|_| self.references != References::Absent),
            }),
        }
    }
}

fn found(names: &Record) -> Vec<String> {
    names.names().map(str::to_owned).collect()
}
