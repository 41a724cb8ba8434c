//! [`RawJson`]: reads JSON one level at a time, so that nothing is rounded, reordered or nested deeply.

use std::collections::BTreeSet;
use std::fmt;

use serde::Deserializer as _;
use serde::de::{Error as _, MapAccess, Visitor};
use serde_json::value::RawValue;

/// Larger objects and lists are shown as they are written, which bounds the rows of a report.
const MEMBERS_MAX: usize = 1_024;
const ITEMS_MAX: usize = 4_096;

/// A value as it is written. An absent value has no characters.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RawJson<'a>(pub(crate) &'a str);

impl<'a> RawJson<'a> {
    /// The members in their order; `None` also if a name is repeated.
    pub(crate) fn object(self) -> Option<Vec<(String, Self)>> {
        let mut reader = serde_json::Deserializer::from_str(self.0);
        reader.deserialize_map(ObjectVisitor).ok().filter(|_| reader.end().is_ok())
    }

    pub(crate) fn array(self) -> Option<Vec<Self>> {
        let items: Vec<&RawValue> = serde_json::from_str(self.0).ok()?;
        Some(items.into_iter().map(|item| Self(item.get())).collect())
    }

    /// An array that is short enough for a row for each item.
    pub(crate) fn list(self) -> Option<Vec<Self>> {
        self.array().filter(|items| items.len() <= ITEMS_MAX)
    }

    /// No items unless this is an array.
    pub(crate) fn items(self) -> impl Iterator<Item = Self> {
        self.array().into_iter().flatten()
    }

    pub(crate) fn first(self) -> Self {
        self.items().next().unwrap_or_default()
    }

    /// The value at a path of names, such as `input/unread`.
    pub(crate) fn get(self, path: &str) -> Self {
        let member = |value: Self, name| Some(value.object()?.iter().find(|one| one.0 == name)?.1);
        path.split('/').try_fold(self, member).unwrap_or_default()
    }

    pub(crate) fn string(self) -> Option<String> {
        serde_json::from_str(self.0).ok()
    }

    pub(crate) fn is(self, string: &str) -> bool {
        self.string().is_some_and(|own| own == string)
    }

    /// A string's characters, and any other value as it is written.
    pub(crate) fn text(self) -> String {
        self.string().unwrap_or_else(|| self.0.to_owned())
    }

    pub(crate) fn integer(self) -> Option<u64> {
        self.0.parse().ok()
    }

    pub(crate) const fn is_present(self) -> bool {
        !self.0.is_empty()
    }

    pub(crate) fn is_empty(self) -> bool {
        matches!(self.0, "" | "null" | "false" | "[]" | "{}")
    }
}

struct ObjectVisitor;

impl<'a> Visitor<'a> for ObjectVisitor {
    type Value = Vec<(String, RawJson<'a>)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = Self::Value::new();
        let mut names = BTreeSet::new();
        while let Some((name, value)) = map.next_entry::<String, &RawValue>()? {
            // Readers differ in which value of a repeated name they take, so it could show one text
            // and hide another.
            if members.len() == MEMBERS_MAX || !names.insert(name.clone()) {
                return Err(A::Error::custom("too many members, or a repeated one"));
            }
            members.push((name, RawJson(value.get())));
        }
        Ok(members)
    }
}
