//! [`Row`]: the values of a request to a table model.
//!
//! A batch has many thousand rows with the same names, and each is checked, measured and copied several
//! times on its way into a job. So rows share their names, clones share the row, and its JSON is written once.

use std::fmt;
use std::iter::Zip;
use std::ops::Index;
use std::slice::Iter;
use std::sync::{Arc, OnceLock};

use indexmap::IndexMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::encoding::to_json;
use crate::{Json, unique_keys};

/// Values by the names of their columns, in any order. `null` is a missing value.
///
/// Collect it from pairs, or read it from a JSON object, which must not have a column twice.
#[derive(Clone, Default)]
pub struct Row(Arc<Cells>);

#[derive(Default)]
struct Cells {
    names: Arc<Names>,
    /// One for each name.
    values: Vec<Json>,
    json: OnceLock<Box<[u8]>>,
}

#[derive(Default)]
struct Names {
    /// All are different.
    list: Vec<String>,
    /// The positions in `list`, in the order of their names.
    sorted: OnceLock<Vec<usize>>,
}

impl Row {
    /// A row with the same columns, and these values in their order.
    ///
    /// # Panics
    /// Unless there is one value for each column.
    #[must_use]
    pub fn with_values(&self, values: Vec<Json>) -> Self {
        assert_eq!(values.len(), self.len(), "a row has one value for each column");
        Self(Arc::new(Cells { names: self.0.names.clone(), values, json: OnceLock::new() }))
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.0.values.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.values.is_empty()
    }

    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Json> {
        let Cells { names, values, .. } = &*self.0;
        let sorted = names.sorted();
        let rank = sorted.binary_search_by_key(&name, |at| names.list[*at].as_str()).ok()?;
        Some(&values[sorted[rank]])
    }

    pub fn keys(&self) -> Iter<'_, String> {
        self.0.names.list.iter()
    }

    pub fn values(&self) -> Iter<'_, Json> {
        self.0.values.iter()
    }

    /// In the order in which the row was written.
    pub fn iter(&self) -> Zip<Iter<'_, String>, Iter<'_, Json>> {
        self.keys().zip(self.values())
    }

    /// In the order of the names, which is the same for equal rows.
    pub fn sorted(&self) -> impl Iterator<Item = (&String, &Json)> {
        let Cells { names, values, .. } = &*self.0;
        names.sorted().iter().map(|at| (&names.list[*at], &values[*at]))
    }

    pub(crate) fn json(&self) -> &[u8] {
        self.0.json.get_or_init(|| to_json(self).into())
    }
}

impl Names {
    fn sorted(&self) -> &[usize] {
        self.sorted.get_or_init(|| {
            let mut positions = Vec::from_iter(0..self.list.len());
            positions.sort_unstable_by_key(|at| &self.list[*at]);
            positions
        })
    }
}

impl From<IndexMap<String, Json>> for Row {
    fn from(entries: IndexMap<String, Json>) -> Self {
        let (list, values) = entries.into_iter().unzip();
        let names = Arc::new(Names { list, sorted: OnceLock::new() });
        Self(Arc::new(Cells { names, values, json: OnceLock::new() }))
    }
}

/// A name that is repeated keeps its last value.
impl FromIterator<(String, Json)> for Row {
    fn from_iter<T: IntoIterator<Item = (String, Json)>>(entries: T) -> Self {
        entries.into_iter().collect::<IndexMap<_, _>>().into()
    }
}

impl<'a> IntoIterator for &'a Row {
    type Item = (&'a String, &'a Json);
    type IntoIter = Zip<Iter<'a, String>, Iter<'a, Json>>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Panics if the row has no such column.
impl Index<&str> for Row {
    type Output = Json;

    fn index(&self, name: &str) -> &Json {
        self.get(name).expect("the row has this column")
    }
}

/// The order of the columns does not count.
impl PartialEq for Row {
    fn eq(&self, other: &Self) -> bool {
        self.sorted().eq(other.sorted())
    }
}

impl Eq for Row {}

impl fmt::Debug for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl Serialize for Row {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self)
    }
}

impl<'de> Deserialize<'de> for Row {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        unique_keys::<_, Json>(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(json: &str) -> Row {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn a_row_keeps_its_order_but_is_found_and_compared_by_names() {
        let written = row(r#"{"b": 1, "c": null, "a": "x"}"#);
        assert_eq!(written.json(), br#"{"b":1,"c":null,"a":"x"}"#);
        assert_eq!(written, row(r#"{"a": "x", "b": 1, "c": null}"#));
        assert_ne!(written, row(r#"{"a": 1, "b": "x", "c": null}"#));
        assert_eq!(written["a"].as_str(), Some("x"));
        assert_eq!(written.get("d"), None);

        let next = written.with_values(vec![Json::Bool(true), Json::Null, Json::Null]);
        assert_eq!(next.json(), br#"{"b":true,"c":null,"a":null}"#);
    }
}
