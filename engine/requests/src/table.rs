//! [`Table`]: the columns of a model that decides about one row, such as a loan application.
//!
//! A request names each value, and validators turn the row into numbers. So a proof shows
//! `"housing":"rent"`, and nobody but the model's author chooses the code that stands for it.

use std::collections::BTreeSet;

use indexmap::IndexMap;
use serde::de::{Error as _, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};

use crate::{Json, Range, RequestRefusal, Row, unique_keys};

/// Maximum number of columns of a table.
pub const COLUMNS_MAX: usize = 1_024;
/// So many names or categories are listed in an error.
const LISTED_MAX: usize = 12;

/// The part of a card that describes the rows of a model, and its answers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Table {
    /// In the order of the graph's input [`ports::ROW`](crate::ports::ROW).
    pub columns: Vec<Column>,
    /// The name of each class. A model without any gives a number.
    pub labels: Vec<String>,
    /// Columns of the author's data that the model does not read, such as ids. A client may drop them from
    /// its rows. No request has them, so no proof suggests that they have counted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignored: Vec<String>,
    /// A row that the card's policy decides most favourably. The reasons for a decision are the columns in
    /// which a request does worse than this row, so another baseline gives other reasons.
    #[serde(default, deserialize_with = "read_baseline", skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Row>,
    /// The numbers that a column takes, by its name. A column without a range takes any. They are not in
    /// [`Column`], because validators of protocol 1 would overlook them there and decide what others
    /// refuse. Here they refuse the card.
    #[serde(default, deserialize_with = "read_ranges", skip_serializing_if = "IndexMap::is_empty")]
    pub ranges: IndexMap<String, Range>,
}

/// Validators of protocol 1 take the last value of a repeated key in a baseline, whatever the first is.
fn read_baseline<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Row>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Value {
        Json(Json),
        WithRepeatedKey(IgnoredAny),
    }
    let entry = |(name, value)| match value {
        Value::Json(value) => (name, value),
        Value::WithRepeatedKey(_) => (name, Json::Object(IndexMap::new())),
    };
    let values = Option::<IndexMap<String, Value>>::deserialize(json)?;
    Ok(values.map(|values| values.into_iter().map(entry).collect()))
}

/// A card with empty ranges would count as one of protocol 1, whose validators refuse it.
fn read_ranges<'de, D: Deserializer<'de>>(json: D) -> Result<IndexMap<String, Range>, D::Error> {
    let ranges = unique_keys(json)?;
    if ranges.is_empty() {
        return Err(D::Error::custom("a table without ranges leaves out \"ranges\""));
    }
    Ok(ranges)
}

/// One value of a row.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Column {
    pub name: String,
    #[serde(flatten)]
    pub kind: ColumnKind,
    /// Whether the value may be `null`, which the graph gets as NaN.
    pub missing: bool,
}

/// Which values a column has, and the number that the graph gets for each.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ColumnKind {
    Number,
    /// 0 or 1.
    Boolean,
    /// The position of the value in this list of strings, numbers or booleans.
    Category {
        categories: Vec<Json>,
    },
}

impl Table {
    /// The input of the graph for a row: one number for each column. This is the only check of a row,
    /// for validators and all clients.
    ///
    /// # Errors
    /// For the first column that is unknown or absent, or does not have such a value.
    pub fn encode(&self, row: &Row) -> Result<Vec<f64>, RequestRefusal> {
        let names = || self.columns.iter().map(|column| &column.name);
        let is_in_order = row.keys().eq(names());
        // A misspelt name is also an absent one, and is the more helpful of the two.
        if !is_in_order {
            let known = BTreeSet::from_iter(names());
            if let Some(name) = row.keys().find(|name| !known.contains(name)) {
                return Err(refusal(name, &format!("is unknown; the model has {}", list(names()))));
            }
        }
        let mut in_order = row.values();
        let mut numbers = Vec::with_capacity(self.columns.len());
        for (column, range) in self.columns_with_ranges() {
            let value = if is_in_order { in_order.next() } else { row.get(&column.name) };
            let value = value.ok_or_else(|| refusal(&column.name, "is absent"))?;
            numbers.push(column.encode_within(range, value)?);
        }
        Ok(numbers)
    }

    /// Each column with its range, if it has one.
    pub fn columns_with_ranges(&self) -> impl Iterator<Item = (&Column, Option<&Range>)> {
        // An import lists the ranges in the order of the columns, which spares hashing their names.
        let mut listed = self.ranges.iter().peekable();
        self.columns.iter().map(move |column| {
            let next = listed.next_if(|(name, _)| **name == column.name).map(|(_, range)| range);
            (column, next.or_else(|| self.ranges.get(&column.name)))
        })
    }

    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let names = BTreeSet::from_iter(self.columns.iter().map(|column| &column.name));
        if names.len() != self.columns.len() || !(1..=COLUMNS_MAX).contains(&names.len()) {
            return Err("a table has 1 to 1,024 columns with different names");
        }
        let is_nested = |value: &Json| matches!(value, Json::Array(_) | Json::Object(_));
        if self.columns.iter().flat_map(Column::categories).any(is_nested) {
            return Err("a category is a string, a number or a boolean");
        }
        let has_range = |column: &&Column| {
            column.kind == ColumnKind::Number && self.ranges.contains_key(&column.name)
        };
        if self.columns.iter().filter(has_range).count() != self.ranges.len() {
            return Err("a range is for a column of numbers");
        }
        self.ranges.values().try_for_each(Range::check)?;
        if self.baseline.as_ref().is_some_and(|row| self.encode(row).is_err()) {
            return Err("the baseline is not a row that the model takes");
        }
        Ok(())
    }
}

impl Column {
    /// Empty unless it is a column of categories.
    #[must_use]
    pub fn categories(&self) -> &[Json] {
        if let ColumnKind::Category { categories } = &self.kind { categories } else { &[] }
    }

    /// The part of [`Table::encode`] for this column.
    ///
    /// # Errors
    /// If the column does not take the value.
    #[inline]
    pub fn encode_within(
        &self,
        range: Option<&Range>,
        value: &Json,
    ) -> Result<f64, RequestRefusal> {
        // Most cells of a batch are such numbers, and each is checked several times on its way.
        if let (ColumnKind::Number, Json::Number(number)) = (&self.kind, value)
            && let Some(number) = number.as_f64()
            && range.is_none_or(|range| range.contains(number))
        {
            return Ok(number);
        }
        self.encode_any(range, value)
    }

    fn encode_any(&self, range: Option<&Range>, value: &Json) -> Result<f64, RequestRefusal> {
        let number = self.encode(value).map_err(|why| refusal(&self.name, &why))?;
        match range {
            Some(range) if *value != Json::Null && !range.contains(number) => {
                Err(refusal(&self.name, &format!("takes {range}, not {value}")))
            }
            _ => Ok(number),
        }
    }

    /// The error completes a sentence about the column.
    fn encode(&self, value: &Json) -> Result<f64, String> {
        let shown = || format!("{:.80}", value.to_string());
        match (&self.kind, value) {
            (_, Json::Null) if self.missing => Ok(f64::NAN),
            (_, Json::Null) => {
                Err("needs a value; it was never missing in the model's data".to_owned())
            }
            (ColumnKind::Number, _) => {
                value.as_f64().ok_or_else(|| format!("takes a number, not {}", shown()))
            }
            (ColumnKind::Boolean, Json::Bool(truth)) => Ok(f64::from(*truth)),
            (ColumnKind::Boolean, _) => Err(format!("takes true or false, not {}", shown())),
            (ColumnKind::Category { categories }, _) => {
                // 3 and 3.0 are one category.
                let is_equal = |known: &Json| match (known, value) {
                    (Json::Number(one), Json::Number(other)) if one.is_f64() || other.is_f64() => {
                        one.as_f64() == other.as_f64()
                    }
                    _ => known == value,
                };
                let found = (0_u32..).zip(categories).find(|(_, known)| is_equal(known));
                found.map(|(code, _)| f64::from(code)).ok_or_else(|| {
                    format!("has no category {}; it has {}", shown(), list(categories.iter()))
                })
            }
        }
    }
}

fn refusal(column: &str, why: &str) -> RequestRefusal {
    let member = format!("/row/{}", column.replace('~', "~0").replace('/', "~1"));
    RequestRefusal::invalid(&member, format_args!("the column \"{column:.80}\" {why}"))
}

pub(crate) fn list(items: impl ExactSizeIterator<Item = impl ToString>) -> String {
    let more = items.len().checked_sub(LISTED_MAX).filter(|more| *more > 0);
    let listed = items.take(LISTED_MAX).map(|item| format!("{:.80}", item.to_string()));
    Vec::from_iter(listed.chain(more.map(|more| format!("and {more} more")))).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Card;

    fn encode(row: &str) -> Result<String, String> {
        let table = r#"{"labels": [], "columns": [
            {"name": "age", "type": "number", "missing": false},
            {"name": "a/b", "type": "boolean", "missing": true},
            {"name": "home", "type": "category", "categories": ["own", 3, true], "missing": true}]}"#;
        let table: Table = serde_json::from_str(table).unwrap();
        match table.encode(&serde_json::from_str(row).unwrap()) {
            Ok(numbers) => Ok(format!("{numbers:?}")),
            Err(refusal) => Err(format!("{} {refusal}", refusal.member().unwrap())),
        }
    }

    #[test]
    fn values_become_numbers_in_the_order_of_the_card() {
        for (row, expected) in [
            (r#"{"home": "own", "a/b": true, "age": 41}"#, "[41.0, 1.0, 0.0]"),
            (r#"{"age": -0.1, "a/b": false, "home": 3.0}"#, "[-0.1, 0.0, 1.0]"),
            (r#"{"age": 1e300, "a/b": null, "home": true}"#, "[1e300, NaN, 2.0]"),
        ] {
            assert_eq!(encode(row).unwrap(), expected);
        }
    }

    #[test]
    fn an_error_names_its_column() {
        for (row, expected) in [
            (r#"{"Age": 1, "a/b": null, "home": 3}"#, r#"/row/Age the column "Age" is unknown;"#),
            (r#"{"age": 1, "home": 3}"#, r#"/row/a~1b the column "a/b" is absent"#),
            (r#"{"age": null, "a/b": null, "home": 3}"#, r#"/row/age the column "age" needs a"#),
            (r#"{"age": "1", "a/b": null, "home": 3}"#, r#"/row/age the column "age" takes a num"#),
            (r#"{"age": 1, "a/b": 1, "home": 3}"#, r#"/row/a~1b the column "a/b" takes true or"#),
            (
                r#"{"age": 1, "a/b": null, "home": "3"}"#,
                r#"/row/home the column "home" has no cat"#,
            ),
        ] {
            let found = encode(row).unwrap_err();
            assert!(found.starts_with(expected), "{found}");
        }
    }

    /// `more` follows the columns.
    fn card(more: &str) -> Option<Card> {
        let card = format!(
            r#"{{"task": "table", "fuel": {{"setup": 0, "terms": []}},
            "policy": {{"bands": [{{"name": "yes"}}, {{"name": "no", "from": 1}}]}},
            "table": {{"labels": [], "columns": [
                {{"name": "age", "type": "number", "missing": true, "min": 50}},
                {{"name": "owner", "type": "boolean", "missing": false}}] {more} }}}}"#
        );
        Card::from_bytes(card.as_bytes()).filter(|card| card.check().is_ok())
    }

    #[test]
    fn a_range_takes_its_limits_and_its_codes() {
        let refused = |range: &str, value: &str| {
            let table = card(&format!(r#", "ranges": {{"age": {range}}}"#)).unwrap().table.unwrap();
            let row = serde_json::from_str(&format!(r#"{{"age": {value}, "owner": true}}"#));
            table.encode(&row.unwrap()).err().map(|refusal| refusal.message)
        };
        let range = r#"{"min": 0, "max": 800, "codes": [-999]}"#;
        for value in ["0", "-0.0", "41.5", "800.0", "-999", "-999.0", "null"] {
            assert_eq!(refused(range, value), None, "{value}");
        }
        for (range, value, takes) in [
            (range, "1994", "a number from 0 to 800, or the code -999"),
            (range, "-998", "a number from 0 to 800, or the code -999"),
            (r#"{"min": 0}"#, "-1e-300", "a number of at least 0"),
            (
                r#"{"max": 0.5, "codes": [9, 99]}"#,
                "1",
                "a number of at most 0.5, or the codes 9, 99",
            ),
        ] {
            let expected = format!(r#"the column "age" takes {takes}, not {value}"#);
            assert_eq!(refused(range, value), Some(expected));
        }
    }

    #[test]
    fn a_card_with_an_impossible_range_is_refused() {
        for ranges in [
            "null",
            "{}",
            r#"{"Age": {"min": 0}}"#,
            r#"{"owner": {"min": 0}}"#,
            r#"{"age": {"min": 2, "max": 1}}"#,
            r#"{"age": {"codes": [1]}}"#,
            r#"{"age": {"min": 0, "maximum": 1}}"#,
            r#"{"age": {"min": 0}, "age": {"max": 1}}"#,
            r#"{"age": {"max": 40}}, "baseline": {"age": 41, "owner": true}"#,
        ] {
            assert_eq!(card(&format!(r#", "ranges": {ranges}"#)), None, "{ranges}");
        }
    }

    #[test]
    fn only_a_card_with_ranges_needs_protocol_2() {
        assert_eq!(card(r#", "ranges": {"age": {"min": 0}}"#).unwrap().protocol(), 2);
        // Protocol 1 takes a repeated key here, and overlooks the `min` of the column.
        let card = card(r#", "baseline": {"age": {"a": 1, "a": 2}, "age": 41, "owner": true}"#);
        let card = card.unwrap();
        assert_eq!(card.protocol(), 1);
        assert!(!String::from_utf8(card.to_bytes()).unwrap().contains("ranges"));
    }
}
