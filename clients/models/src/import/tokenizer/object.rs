//! [`Object`]: replaces some members of a JSON object, and leaves the others as they are written.
//!
//! A tree of values would take several times the memory of a large vocabulary, and writing it again
//! could change the last digit of a score.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use palisade_sdk::Result;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Deserializer, Value};

use super::refused;

/// The JSON text of each member.
#[derive(Default)]
pub(super) struct Object<'a>(BTreeMap<String, Cow<'a, str>>);

impl<'a> Object<'a> {
    pub(super) fn parse(mut text: &'a str) -> Result<Self> {
        // This checks the syntax, so only the punctuation between values is left to skip.
        serde_json::from_str::<BTreeMap<String, IgnoredAny>>(text).map_err(refused)?;
        let mut value_after = |marks: &[char]| {
            let start = text.trim_start().strip_prefix(marks)?.trim_start();
            let mut values = Deserializer::from_str(start).into_iter::<IgnoredAny>();
            values.next()?.ok()?;
            let value;
            (value, text) = start.split_at(values.byte_offset());
            Some(value)
        };
        let mut members = BTreeMap::new();
        while let Some((name, value)) = value_after(&['{', ',']).zip(value_after(&[':'])) {
            members.insert(serde_json::from_str(name).map_err(refused)?, value.into());
        }
        Ok(Self(members))
    }

    /// The JSON text of a member; `null` if it is absent.
    pub(super) fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("null", Cow::as_ref)
    }

    pub(super) fn get<'s, T: Deserialize<'s>>(&'s self, name: &str) -> Result<Option<T>> {
        serde_json::from_str(self.text(name)).map_err(|error| refused(format!("{name}: {error}")))
    }

    pub(super) fn object(&self, name: &str) -> Result<Object<'_>> {
        Object::parse(self.0.get(name).ok_or_else(|| refused(format!("it has no {name}")))?)
    }

    pub(super) fn set(&mut self, name: &str, value: &impl Serialize) -> Result<()> {
        self.0.insert(name.to_owned(), serde_json::to_string(value).map_err(refused)?.into());
        Ok(())
    }
}

impl fmt::Display for Object<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (at, (name, value)) in self.0.iter().enumerate() {
            let comma = if at == 0 { "" } else { "," };
            write!(f, "{comma}{}:{value}", Value::from(name.as_str()))?;
        }
        f.write_str("}")
    }
}
