//! What a cell means in its column. Whether the model takes that is up to [`Column::encode_within`].

use std::sync::OnceLock;

use palisade_requests::{Column, ColumnKind, Json, Row, Table};
use serde_json::Number;

use crate::layout::Layout;
use crate::numbers::{self, Readings};
use crate::record::{Cell, Kind, Record, trim};
use crate::spelling::{self, fold, is_equivalent, is_gap};
use crate::{Cause, DecimalMark, Input};

/// How the cells of a record write their values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Notation {
    /// A string is never a number, a boolean or a gap.
    Json,
    /// The user has named the decimal mark, and every number must have it.
    Given(DecimalMark),
    /// The rest of the file suggests a mark, which decides where a number has two readings.
    Suggested(DecimalMark),
    Unknown,
}

/// Reads the rows of one model.
#[derive(Debug)]
pub(crate) struct Columns {
    table: Table,
    /// All rows share its names.
    empty_row: Row,
    /// For each column, what [`fold`] makes of its categories. Most batches never need it.
    folded: Vec<OnceLock<Vec<Option<String>>>>,
}

impl Columns {
    pub(crate) fn new(table: &Table) -> Self {
        Self {
            table: table.clone(),
            empty_row: table.columns.iter().map(|it| (it.name.clone(), Json::Null)).collect(),
            folded: table.columns.iter().map(|_| OnceLock::new()).collect(),
        }
    }

    pub(crate) fn all(&self) -> &[Column] {
        &self.table.columns
    }

    pub(crate) fn row(
        &self,
        layout: &Layout,
        record: &Record,
        notation: Notation,
    ) -> Result<Row, Cause> {
        let mut values = Vec::with_capacity(self.empty_row.len());
        // A card that has a column twice, which validators refuse, has fewer names than inputs.
        let columns = self.table.columns_with_ranges().zip(&layout.inputs);
        for (index, ((column, range), position)) in columns.take(self.empty_row.len()).enumerate() {
            let value = self.value(index, record.cell(*position), notation)?;
            let refused = |refusal| Cause::Value { column: column.name.clone(), refusal };
            column.encode_within(range, &value).map_err(refused)?;
            values.push(value);
        }
        Ok(self.empty_row.with_values(values))
    }

    /// A cell that has no meaning in its column stays what it is, for the model to refuse.
    fn value(&self, index: usize, cell: Cell, notation: Notation) -> Result<Json, Cause> {
        let column = &self.table.columns[index];
        let meaning = match (&column.kind, cell.kind) {
            (_, Kind::NoValue) => return Err(no_value(&column.name, cell)),
            (_, Kind::Null) => Some(Json::Null),
            (ColumnKind::Category { .. }, _) => self.category(index, cell, notation)?,
            _ if notation == Notation::Json => None,
            (_, Kind::Text) if is_gap(trim(cell.text)) => Some(Json::Null),
            (ColumnKind::Number, _) => number(column, cell, notation)?.map(Json::Number),
            (ColumnKind::Boolean, _) => truth(cell).map(Json::Bool),
        };
        Ok(meaning.unwrap_or_else(|| as_written(cell)))
    }

    fn category(
        &self,
        index: usize,
        cell: Cell,
        notation: Notation,
    ) -> Result<Option<Json>, Cause> {
        let column = &self.table.columns[index];
        let categories = column.categories();
        let text = trim(cell.text);
        let named = |name: &str| categories.iter().find(|it| it.as_str() == Some(name));
        let exact = if cell.kind == Kind::Text {
            named(cell.text).or_else(|| named(text))
        } else {
            let written = as_written(cell);
            categories.iter().find(|it| **it == written).or_else(|| named(text))
        };
        if let Some(category) = exact {
            return Ok(Some(category.clone()));
        }

        let mut meanings = self.named_alike(index, text);
        if meanings.is_empty() {
            meanings = of_same_value(column, cell, notation)?;
        }
        // `None` is a gap, but `none` may be a category too.
        if notation != Notation::Json && is_gap(text) && (column.missing || meanings.is_empty()) {
            meanings.push(&Json::Null);
        }
        match meanings[..] {
            [] => Ok(None),
            [only] => Ok(Some(only.clone())),
            _ => Err(Cause::AmbiguousCategory {
                column: column.name.clone(),
                text: text.to_owned(),
                meanings: meanings.iter().map(|it| format!("{:.80}", it.to_string())).collect(),
            }),
        }
    }

    /// The categories that `text` spells. One in the same letter case excludes the others.
    fn named_alike(&self, index: usize, text: &str) -> Vec<&Json> {
        let categories = self.table.columns[index].categories();
        let names = self.folded[index]
            .get_or_init(|| categories.iter().map(|it| it.as_str().map(fold)).collect());
        let folded = Some(fold(text));
        let alike = categories.iter().zip(names).filter(|(_, name)| **name == folded);
        let mut alike = Vec::from_iter(alike.map(|(category, _)| category));
        let is_same = |it: &&Json| it.as_str().is_some_and(|name| is_equivalent(name, text));
        if alike.iter().any(is_same) {
            alike.retain(is_same);
        }
        alike
    }
}

/// The categories that are the same number or boolean as the cell.
fn of_same_value<'a>(
    column: &'a Column,
    cell: Cell,
    notation: Notation,
) -> Result<Vec<&'a Json>, Cause> {
    let categories = column.categories().iter();
    let number = number(column, cell, notation)?;
    let is_equal = |category: &&Json| match (category, &number) {
        (Json::Number(known), _) => is_same_number(known, number.as_ref()),
        // A spreadsheet makes 1 of `01`. Names such as `1.1` and `1.10` are no numbers.
        (Json::String(name), Some(number)) => {
            name.parse::<i64>().is_ok_and(|known| Some(known) == number.as_i64())
        }
        _ => false,
    };
    let equal = Vec::from_iter(categories.clone().filter(is_equal));
    let truth = truth(cell).filter(|_| equal.is_empty() && notation != Notation::Json);
    Ok(match truth {
        Some(truth) => categories.filter(|it| **it == Json::Bool(truth)).collect(),
        None => equal,
    })
}

fn is_same_number(known: &Number, number: Option<&Number>) -> bool {
    number.is_some_and(|it| it == known || (known.is_f64() && it.as_f64() == known.as_f64()))
}

fn number(column: &Column, cell: Cell, notation: Notation) -> Result<Option<Number>, Cause> {
    if cell.kind != Kind::Text {
        return Ok(numbers::plain(cell.text));
    }
    let text = trim(cell.text);
    if let Ok(whole) = text.parse::<i64>() {
        return Ok(Some(whole.into()));
    }
    if let Notation::Given(mark) | Notation::Suggested(mark) = notation
        && let Some(number) = numbers::read(text, mark)
    {
        return Ok(Some(number));
    }
    let column = || column.name.clone();
    match (Readings::of(text), notation) {
        (Readings { point: None, comma: None }, _) => Ok(None),
        (_, Notation::Given(_)) => {
            Err(Cause::OtherDecimalMark { column: column(), text: text.to_owned() })
        }
        (readings, Notation::Json) => Ok(readings.point),
        (Readings { point: Some(point), comma: Some(comma) }, _) if point != comma => {
            Err(Cause::AmbiguousNumber {
                column: column(),
                text: text.to_owned(),
                point: point.to_string(),
                comma: comma.to_string(),
            })
        }
        (readings, _) => Ok(readings.point.or(readings.comma)),
    }
}

fn truth(cell: Cell) -> Option<bool> {
    match trim(cell.text) {
        "1" | "1.0" | "1,0" | "1.00" | "1,00" => Some(true),
        "0" | "0.0" | "0,0" | "0.00" | "0,00" => Some(false),
        word => spelling::truth(word),
    }
}

fn as_written(cell: Cell) -> Json {
    let value = match cell.kind {
        Kind::Number | Kind::AlteredNumber => numbers::plain(cell.text).map(Json::Number),
        Kind::Boolean => Some(Json::Bool(cell.text == "true")),
        Kind::Text | Kind::Null | Kind::NoValue => None,
    };
    value.unwrap_or_else(|| Json::String(cell.text.to_owned()))
}

/// A text is passed on as it is, because the proof shows it.
pub(crate) fn text(column: &str, cell: Cell) -> Result<Input, Cause> {
    match cell.kind {
        Kind::NoValue => Err(no_value(column, cell)),
        _ if cell.is_blank() => Err(Cause::EmptyText),
        _ => Ok(Input::Text(cell.text.to_owned())),
    }
}

fn no_value(column: &str, cell: Cell) -> Cause {
    Cause::NoValue { column: column.to_owned(), what: cell.text.to_owned() }
}
