//! [`RowReader`]: reads the bytes of a request straight into the input of a table model's graph.
//!
//! It is a shortcut for the requests that clients write, and has no errors of its own. What it does not take
//! goes through [`Request::from_bytes`](crate::Request::from_bytes) and [`Request::check`](crate::Request::check).

use serde::Deserialize;

use crate::encoding::{AFTER_ROW, BEFORE_ROW, to_json};
use crate::{Column, JSON_BYTES_MAX, Json, REFERENCE_BYTES_MAX, Range, Table};

/// A request that a table takes.
#[derive(Debug)]
pub struct CodedRow {
    /// As [`Table::encode`] gives them.
    pub numbers: Vec<f64>,
    pub reference: Option<String>,
}

/// Reads the requests for one table.
#[derive(Debug)]
pub struct RowReader<'a>(Vec<ExpectedColumn<'a>>);

#[derive(Debug)]
struct ExpectedColumn<'a> {
    /// The bytes between the previous value and its own.
    before: Vec<u8>,
    column: &'a Column,
    range: Option<&'a Range>,
}

/// Reads bytes only as far as they are written in the one encoding of a request.
struct CanonicalReader<'a> {
    rest: &'a [u8],
    written: Vec<u8>,
}

impl<'a> RowReader<'a> {
    #[must_use]
    pub fn new(table: &'a Table) -> Self {
        let columns = table.columns_with_ranges().enumerate().map(|(at, (column, range))| {
            let separator: &[u8] = if at == 0 { b"{" } else { b"," };
            let before = [separator, &to_json(&column.name), b":"].concat();
            ExpectedColumn { before, column, range }
        });
        Self(columns.collect())
    }

    /// `None` unless the bytes are a valid request whose columns are in the order of the table.
    #[must_use]
    pub fn read(&self, request: &[u8]) -> Option<CodedRow> {
        if request.len() > JSON_BYTES_MAX || self.0.is_empty() {
            return None;
        }
        let mut reader = CanonicalReader { rest: request, written: Vec::with_capacity(64) };
        let mut numbers = Vec::with_capacity(self.0.len());
        reader.skip(BEFORE_ROW)?;
        for ExpectedColumn { before, column, range } in &self.0 {
            reader.skip(before)?;
            numbers.push(column.encode_within(*range, &reader.scalar()?).ok()?);
        }
        reader.skip(b"}")?;
        reader.skip(AFTER_ROW)?;
        let reference = match reader.scalar()? {
            Json::Null => None,
            Json::String(text) if text.len() <= REFERENCE_BYTES_MAX => Some(text),
            _ => return None,
        };
        (reader.rest == b"}").then_some(CodedRow { numbers, reference })
    }
}

impl CanonicalReader<'_> {
    fn skip(&mut self, expected: &[u8]) -> Option<()> {
        self.rest = self.rest.strip_prefix(expected)?;
        Some(())
    }

    /// No column takes a list or an object, and the request's fuel pays for parsing those only once.
    fn scalar(&mut self) -> Option<Json> {
        if !matches!(self.rest.first()?, b'"' | b'-' | b'0'..=b'9' | b't' | b'f' | b'n') {
            return None;
        }
        let value = Json::deserialize(&mut serde_json::Deserializer::from_slice(self.rest)).ok()?;
        self.written.clear();
        serde_json::to_writer(&mut self.written, &value).ok()?;
        self.rest = self.rest.strip_prefix(self.written.as_slice())?;
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Request, RequestBody};

    const TABLE: &str = r#"{"labels": [], "ranges": {"n": {"max": 1e20}, "a\"": {"min": -5}}, "columns": [
        {"name": "a\"", "type": "number", "missing": true},
        {"name": "b", "type": "boolean", "missing": false},
        {"name": "c", "type": "category", "categories": ["é\n", 3, true], "missing": false},
        {"name": "n", "type": "number", "missing": false}]}"#;
    const REQUESTS: [&str; 3] = [
        r#"{"task":"table","row":{"a\"":-0.0,"b":true,"c":"é\n","n":1e-7},"reference":"A\"1"}"#,
        r#"{"task":"table","row":{"a\"":null,"b":false,"c":3.0,"n":18446744073709551615},"reference":null}"#,
        r#"{"task":"table","row":{"a\"":-4,"b":true,"c":true,"n":0.30000000000000004},"reference":""}"#,
    ];
    type Reading = Option<(Vec<u64>, Option<String>)>;

    fn bits(numbers: &[f64]) -> Vec<u64> {
        numbers.iter().map(|number| number.to_bits()).collect()
    }

    fn by_shortcut(table: &Table, bytes: &[u8]) -> Reading {
        RowReader::new(table).read(bytes).map(|row| (bits(&row.numbers), row.reference))
    }

    fn by_request(table: &Table, bytes: &[u8]) -> Reading {
        let Request { body, reference } = Request::from_bytes(bytes).ok()?;
        let RequestBody::Table { row } = body else { return None };
        Some((bits(&table.encode(&row).ok()?), reference))
    }

    /// Method: each byte of some requests is removed, replaced, and has another put before it.
    #[test]
    fn it_takes_the_same_bytes_and_gives_the_same_numbers_as_a_request() {
        let table = serde_json::from_str(TABLE).unwrap();
        for request in REQUESTS.map(str::as_bytes) {
            assert!(by_shortcut(&table, request).is_some());
            assert_eq!(Request::from_bytes(request).unwrap().to_bytes(), request);
            let decoded = Request::from_bytes(request).unwrap();
            assert_eq!(decoded.encoded_len(), request.len());
            assert_eq!(Request::reference_of_row(request), decoded.reference);
            for at in 0..=request.len() {
                let (before, after) = request.split_at(at);
                let later = after.get(1..).unwrap_or_default();
                let others = b"019.-+eE\" \n\\,:{}[]nu\xff".chunks(1).chain([&[][..]]);
                let changed = |other| [[before, other, after], [before, other, later]];
                for bytes in others.flat_map(changed).map(|parts| parts.concat()) {
                    let shown = String::from_utf8_lossy(&bytes);
                    assert_eq!(by_shortcut(&table, &bytes), by_request(&table, &bytes), "{shown}");
                }
            }
        }
    }

    #[test]
    fn a_reference_that_is_too_long_is_left_to_the_check() {
        let table = serde_json::from_str(TABLE).unwrap();
        for (length, is_taken) in [(REFERENCE_BYTES_MAX, true), (REFERENCE_BYTES_MAX + 1, false)] {
            let request = REQUESTS[2].replace(r#":"""#, &format!(r#":"{}""#, "7".repeat(length)));
            assert_eq!(RowReader::new(&table).read(request.as_bytes()).is_some(), is_taken);
        }
    }
}
