//! Rows and requests as JSON.

use std::borrow::Cow;
use std::fmt;
use std::io::{BufRead as _, Read as _};

use palisade_requests::{Json, RequestBody};
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::record::{Cell, Kind, Record};
use crate::source::{ROW_BYTES_MAX, ROW_TOO_LONG, Text};
use crate::{Cause, Damage};

const AN_OBJECT: &str = "an object";
const A_LIST: &str = "a list";
/// So much of invalid JSON is shown.
const EXCERPT_LENGTH: usize = 24;

/// The values of one row with their names, before any check.
///
/// Make it from the row's own JSON with [`NamedValues::parse`], or collect it from `(&str, &Json)`.
/// Only the first keeps a key that is there twice, and the digits of a long number.
#[derive(Clone, Debug, Default)]
pub struct NamedValues {
    pub(crate) names: Record,
    pub(crate) values: Record,
}

impl NamedValues {
    /// Reads the text of a JSON object, such as that of a [`RawValue`].
    ///
    /// # Errors
    /// If it is no such text.
    pub fn parse(object: &str) -> Result<Self, Cause> {
        let Members(members) = parse(object)?;
        let mut row = Self {
            names: Record::with_capacity(members.len(), object.len()),
            values: Record::with_capacity(members.len(), object.len()),
        };
        for (name, value) in members {
            row.names.push(Kind::Text, &name.0);
            push_value(&mut row.values, value)?;
        }
        Ok(row)
    }

    pub(crate) fn get(&self, name: &str) -> Option<Cell<'_>> {
        self.names.cells().position(|cell| cell.text == name).map(|at| self.values.cell(at))
    }

    pub(crate) fn has_object(&self, name: &str) -> bool {
        self.get(name) == Some(Cell { kind: Kind::NoValue, text: AN_OBJECT })
    }
}

impl<'a> FromIterator<(&'a str, &'a Json)> for NamedValues {
    fn from_iter<T: IntoIterator<Item = (&'a str, &'a Json)>>(members: T) -> Self {
        let mut row = Self::default();
        for (name, value) in members {
            row.names.push(Kind::Text, name);
            match value {
                Json::String(text) => row.values.push(Kind::Text, text),
                Json::Null => row.values.push(Kind::Null, ""),
                Json::Bool(truth) => row.values.push(Kind::Boolean, &truth.to_string()),
                Json::Object(_) => row.values.push(Kind::NoValue, AN_OBJECT),
                Json::Array(_) => row.values.push(Kind::NoValue, A_LIST),
                Json::Number(number) => row.values.push_number(number),
            }
        }
        row
    }
}

pub(crate) fn push_value(record: &mut Record, value: &RawValue) -> Result<(), Cause> {
    let json = value.get();
    match json.as_bytes().first() {
        Some(b'"') => record.push(Kind::Text, &parse::<JsonString>(json)?.0),
        Some(b'n') => record.push(Kind::Null, ""),
        Some(b't' | b'f') => record.push(Kind::Boolean, json),
        Some(b'{') => record.push(Kind::NoValue, AN_OBJECT),
        Some(b'[') => record.push(Kind::NoValue, A_LIST),
        _ => record.push(Kind::Number, json),
    }
    Ok(())
}

/// A whole request, without `reference` and without the member from which its reference was read.
pub(crate) fn request(object: &str, reference: Option<&str>) -> Result<RequestBody, Cause> {
    let mut request: Json = parse(object)?;
    if let Json::Object(members) = &mut request {
        members.retain(|name, _| name != "reference" && Some(name.as_str()) != reference);
    }
    serde_json::from_str(&request.to_string())
        .map_err(|error| Cause::Request(without_position(&error)))
}

fn parse<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T, Cause> {
    serde_json::from_str(json).map_err(|error| {
        let line = json.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
        let rest = line.get(error.column().saturating_sub(1)..).unwrap_or_default();
        let why = without_position(&error);
        Cause::Json(if rest.is_empty() {
            why
        } else {
            format!("{why} at `{rest:.EXCERPT_LENGTH$}`")
        })
    })
}

/// The position is that within one object, and would be mistaken for a line of the file.
fn without_position(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.rsplit_once(" at line ").map_or(text.as_str(), |(why, _)| why).to_owned()
}

#[derive(Deserialize)]
struct JsonString<'a>(#[serde(borrow)] Cow<'a, str>);

/// All members of an object, as they are written.
struct Members<'a>(Vec<(JsonString<'a>, &'a RawValue)>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::with_capacity(16)))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(AN_OBJECT)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut access: A) -> Result<Self, A::Error> {
        while let Some(member) = access.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

/// Finds the objects of a file and their lines. `serde_json` parses each, but cannot yield the items of a
/// list one by one, or go on after an invalid one.
pub(crate) struct Objects {
    text: Text,
    lines: LineCounter,
    /// The line in which the list began that is still open.
    list: Option<u64>,
    object: Vec<u8>,
}

#[derive(Default)]
struct LineCounter {
    ends: u64,
    previous: u8,
}

impl LineCounter {
    fn pass(&mut self, byte: u8) {
        self.ends += u64::from(byte == b'\r' || (byte == b'\n' && self.previous != b'\r'));
        self.previous = byte;
    }

    fn line(&self) -> u64 {
        self.ends + 1
    }
}

impl Objects {
    pub(crate) fn new(text: Text) -> Self {
        Self { text, lines: LineCounter::default(), list: None, object: Vec::new() }
    }

    pub(crate) fn next(&mut self) -> Result<Option<(u64, &str)>, Damage> {
        loop {
            let line = self.lines.line();
            let available = self.text.bytes.fill_buf()?;
            match (available.first(), self.list) {
                (None, None) => return Ok(None),
                (None, Some(start)) => return Err(Cause::OpenJson.at(start)),
                (Some(b'{'), _) => break,
                (Some(b'['), None) => self.list = Some(line),
                (Some(b']'), Some(_)) => self.list = None,
                (Some(b',' | b' ' | b'\t' | b'\r' | b'\n'), _) => {}
                (Some(_), _) => {
                    let mut rest = Vec::new();
                    self.text.bytes.by_ref().take(EXCERPT_LENGTH as u64).read_to_end(&mut rest)?;
                    let rest = String::from_utf8_lossy(&rest);
                    let found = rest.lines().next().unwrap_or_default();
                    return Err(Cause::Json(format!("expected an object at `{found}`")).at(line));
                }
            }
            self.lines.pass(available[0]);
            self.text.bytes.consume(1);
        }
        let line = self.lines.line();
        self.read_object(line)?;
        let object = self.text.validate(&self.object).map_err(|cause| cause.at(line))?;
        Ok(Some((line, object)))
    }

    /// Reads up to the brace that closes the one at hand.
    fn read_object(&mut self, line: u64) -> Result<(), Damage> {
        self.object.clear();
        let mut depth = 0_usize;
        let mut is_in_string = false;
        let mut is_escaped = false;
        loop {
            let available = self.text.bytes.fill_buf()?;
            if available.is_empty() {
                return Err(Cause::OpenJson.at(line));
            }
            let mut length = 0;
            for &byte in available {
                match byte {
                    b'\n' | b'\r' if is_in_string => {
                        return Err(Cause::OpenQuote.at(self.lines.line()));
                    }
                    _ if is_escaped => is_escaped = false,
                    b'\\' => is_escaped = is_in_string,
                    b'"' => is_in_string = !is_in_string,
                    b'{' if !is_in_string => depth += 1,
                    b'}' if !is_in_string => depth -= 1,
                    _ => {}
                }
                self.lines.pass(byte);
                length += 1;
                if depth == 0 {
                    break;
                }
            }
            self.object.extend_from_slice(&available[..length]);
            self.text.bytes.consume(length);
            if self.object.len() > ROW_BYTES_MAX {
                return Err(ROW_TOO_LONG.at(line));
            }
            if depth == 0 {
                return Ok(());
            }
        }
    }
}
