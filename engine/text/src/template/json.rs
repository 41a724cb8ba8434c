//! The filter `tojson` of `transformers`, which is Python's `json.dumps`: keys keep their order, a space
//! follows each separator, and HTML is not escaped.

use minijinja::value::{Kwargs, Serde, ValueKind};
use minijinja::{Error, Value};
use serde::Serialize;

use super::invalid;
use super::python::float_repr;

struct Style {
    ensure_ascii: bool,
    indent: Option<String>,
    item_separator: String,
    key_separator: String,
    sort_keys: bool,
}

pub(super) fn tojson(
    value: &Value,
    ensure_ascii: Option<Value>,
    indent: Option<Value>,
    options: Kwargs,
) -> Result<String, Error> {
    let indent = match indent.or(options.get("indent")?) {
        Some(width) if width.is_integer() => Some(" ".repeat(width.as_usize().unwrap_or(0))),
        text => text.map(|text| text.to_string()),
    };
    let (item_separator, key_separator) = match options.get::<Option<Value>>("separators")? {
        Some(pair) => {
            (pair.get_item_by_index(0)?.to_string(), pair.get_item_by_index(1)?.to_string())
        }
        None => (if indent.is_some() { "," } else { ", " }.to_owned(), ": ".to_owned()),
    };
    let [ensure_ascii, sort_keys] =
        [ensure_ascii.or(options.get("ensure_ascii")?), options.get("sort_keys")?]
            .map(|flag| flag.is_some_and(|flag| flag.is_true()));
    options.assert_all_used()?;
    Style { ensure_ascii, indent, item_separator, key_separator, sort_keys }.value(value, 0)
}

/// `value | tojson`.
pub(super) fn dumps(value: &impl Serialize) -> Result<String, Error> {
    tojson(&Serde(value).into(), None, None, Kwargs::from_iter::<[(&str, Value); 0]>([]))
}

impl Style {
    fn value(&self, value: &Value, depth: usize) -> Result<String, Error> {
        Ok(match value.kind() {
            ValueKind::None => "null".to_owned(),
            ValueKind::Bool => value.is_true().to_string(),
            ValueKind::Number if value.is_integer() => value.to_string(),
            ValueKind::Number => float_repr(value.clone().try_into()?)
                .replace("inf", "Infinity")
                .replace("nan", "NaN"),
            ValueKind::String => self.string(&value.to_string())?,
            ValueKind::Seq | ValueKind::Iterable => {
                let items = value.try_iter()?.map(|item| self.value(&item, depth + 1));
                format!("[{}]", self.join(&items.collect::<Result<Vec<_>, _>>()?, depth))
            }
            ValueKind::Map => {
                let mut keys: Vec<Value> = value.try_iter()?.collect();
                if self.sort_keys {
                    keys.sort();
                }
                let members =
                    keys.iter().map(|key| self.member(key, &value.get_item(key)?, depth + 1));
                format!("{{{}}}", self.join(&members.collect::<Result<Vec<_>, _>>()?, depth))
            }
            kind => return Err(invalid(format!("{kind} cannot be written as JSON"))),
        })
    }

    fn member(&self, key: &Value, value: &Value, depth: usize) -> Result<String, Error> {
        let name = self.value(key, depth)?;
        let name = if key.kind() == ValueKind::String { name } else { self.string(&name)? };
        Ok(name + &self.key_separator + &self.value(value, depth)?)
    }

    fn join(&self, items: &[String], depth: usize) -> String {
        let indent = self.indent.as_ref().filter(|_| !items.is_empty());
        let [inner, outer] = [depth + 1, depth].map(|depth| {
            indent.map(|step| format!("\n{}", step.repeat(depth))).unwrap_or_default()
        });
        format!("{inner}{}{outer}", items.join(&format!("{}{inner}", self.item_separator)))
    }

    fn string(&self, text: &str) -> Result<String, Error> {
        let quoted = serde_json::to_string(text).map_err(invalid)?;
        let escape = |unit: u16| match u8::try_from(unit) {
            Ok(byte @ ..0x7f) => char::from(byte).to_string(),
            _ => format!("\\u{unit:04x}"),
        };
        Ok(if self.ensure_ascii { quoted.encode_utf16().map(escape).collect() } else { quoted })
    }
}
