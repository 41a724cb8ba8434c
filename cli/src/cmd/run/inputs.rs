//! Decides what an `INPUT` argument is, and reads it.
//!
//! A wrong guess costs money or discloses a file. So an argument that looks like a file name is never sent
//! as a text, and only a file with a known extension is read.

use std::io::{IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_keystore::file::read_user_file;
use palisade_protocol::limits::INPUT_BYTES_MAX;
use palisade_sdk::requests::{Column, ColumnKind, Json, Row, Table};
use palisade_sdk::{Request, Result, npy, read_array};

const EXTENSIONS: [&str; 5] = ["csv", "json", "jsonl", "npy", "txt"];
const STDIN: &str = "standard input";
/// The column that gives each row its reference, unless the model reads a column of this name.
pub(super) const REFERENCE: &str = "reference";

/// A text or a row, with the reference that its file gives it.
pub(super) type Referenced<T> = (T, Option<String>);

/// The contents of one argument.
pub(super) enum InputContents {
    Text(String),
    Json(JsonInput),
    Csv(JsonInput),
    /// From standard input: a text, or CSV if the model or `--column` calls for that.
    Piped(JsonInput),
    /// With the name of the model's input, if the user has given one.
    Array(Option<String>, npy::Array),
}

pub(super) struct JsonInput {
    /// Where it comes from, for error messages.
    pub(super) location: String,
    pub(super) text: String,
}

impl InputContents {
    pub(super) fn read(argument: &str) -> Result<Self> {
        if argument == "-" {
            return Self::from_stdin();
        }
        if is_json(argument) {
            return JsonInput::new("INPUT", argument.into()).map(Self::Json);
        }
        let path = Path::new(argument);
        let file = || JsonInput::read(argument, path);
        match extension(argument).as_deref() {
            Some("npy") => Self::array(argument),
            Some("csv") if path.exists() => file().map(Self::Csv),
            Some("json" | "jsonl") if path.exists() => file().map(Self::Json),
            Some("txt") if path.exists() => Ok(Self::Text(file()?.into_text())),
            _ => check_is_text(argument).map(|()| Self::Text(argument.to_owned())),
        }
    }

    /// Reads `FILE` or `NAME=FILE` as a `.npy` file.
    pub(super) fn array(argument: &str) -> Result<Self> {
        let (name, path) = name_and_path(argument);
        Ok(Self::Array(name, read_array(&path)?))
    }

    fn from_stdin() -> Result<Self> {
        let bytes = read_stdin()?;
        if bytes.starts_with(b"\x93NUMPY") {
            let array = npy::read(&bytes).map_err(|error| malformed(STDIN, error))?;
            return Ok(Self::Array(None, array));
        }
        let document = JsonInput::new(STDIN, bytes)?;
        Ok(if is_json(&document.text) { Self::Json(document) } else { Self::Piped(document) })
    }
}

impl JsonInput {
    /// Reads a file, or standard input if the path is `-`.
    pub(super) fn read(location: &str, path: &Path) -> Result<Self> {
        if path == Path::new("-") {
            return Self::new(location, read_stdin()?);
        }
        Self::new(location, read_user_file(path, INPUT_BYTES_MAX, ErrorCode::InputRefused)?)
    }

    fn new(location: &str, bytes: Vec<u8>) -> Result<Self> {
        let text =
            String::from_utf8(bytes).map_err(|_| malformed(location, "it is not UTF-8 text"))?;
        // Spreadsheets begin their files with a byte order mark.
        let text = text.trim_start_matches('\u{feff}').to_owned();
        if text.trim().is_empty() {
            return Err(malformed(location, "it is empty"));
        }
        Ok(Self { location: location.to_owned(), text })
    }

    /// Without the line break at its end, which `verify --text-file` ignores too.
    pub(super) fn into_text(self) -> String {
        let text = self.text.strip_suffix('\n').unwrap_or(&self.text);
        text.strip_suffix('\r').unwrap_or(text).to_owned()
    }

    /// The texts of a CSV file: those in `column`, or else in the one named `text`, or in the only one beside
    /// the references.
    pub(super) fn texts(&self, column: Option<&str>) -> Result<Vec<Referenced<String>>> {
        let (header, records) = self.records()?;
        let others: Vec<_> = (0..header.len()).filter(|at| !is_reference(&header[*at])).collect();
        let position = match (column, &others[..]) {
            (None, [only]) => *only,
            _ => self.position(&header, column.unwrap_or("text")).map_err(|problem| {
                problem.hint("Name the column that has the texts: --column NAME")
            })?,
        };
        let references = reference_position(&header, &[position]);
        let text = |record: &csv::StringRecord| {
            (record[position].to_owned(), references.map(|at| record[at].trim().to_owned()))
        };
        Ok(records.iter().map(text).collect())
    }

    /// A request for each row of a CSV file. Other columns than the model's and the references are not sent.
    pub(super) fn rows(&self, table: &Table) -> Result<Vec<Request>> {
        let (header, records) = self.records()?;
        let positions = table.columns.iter().map(|column| self.position(&header, &column.name));
        let positions = positions.collect::<Result<Vec<_>>>()?;
        let references = reference_position(&header, &positions);
        let request = |(record, number): (&csv::StringRecord, u32)| {
            let cells = table.columns.iter().zip(&positions);
            let row: Row = cells
                .map(|(column, at)| (column.name.clone(), cell(column, &record[*at])))
                .collect();
            let reference = references.map(|at| record[at].trim().to_owned());
            match table.encode(&row) {
                Ok(_) => Ok(Request { reference, ..row.into() }),
                Err(why) => Err(malformed(&format!("row {number} of {}", self.location), why)),
            }
        };
        records.iter().zip(1..).map(request).collect()
    }

    /// The header and the other records, which all have its length.
    fn records(&self) -> Result<(csv::StringRecord, Vec<csv::StringRecord>)> {
        let mut reader = csv::Reader::from_reader(self.text.as_bytes());
        let failed = |error| malformed(&self.location, error);
        let header = reader.headers().map_err(failed)?.clone();
        let records = reader.records().collect::<Result<Vec<_>, _>>().map_err(failed)?;
        if records.is_empty() {
            return Err(malformed(
                &self.location,
                "no row follows the line that names the columns",
            ));
        }
        Ok((header, records))
    }

    fn position(&self, header: &csv::StringRecord, name: &str) -> Result<usize> {
        header.iter().position(|column| column.trim() == name).ok_or_else(|| {
            let location = &self.location;
            let found = format!("{:?}", Vec::from_iter(header));
            let text = format!("{location} has no column {name:?}, only {found:.400}");
            Problem::new(ErrorCode::InputRefused, text).hint(
                "Its first line must name the columns, separated by commas. palisade model show \
                 MODEL lists them.",
            )
        })
    }
}

fn is_reference(column: &str) -> bool {
    column.trim().eq_ignore_ascii_case(REFERENCE)
}

/// The column with the references. `read` are the positions of those that the model reads.
fn reference_position(header: &csv::StringRecord, read: &[usize]) -> Option<usize> {
    (0..header.len()).find(|at| is_reference(&header[*at]) && !read.contains(at))
}

/// Whether an argument is a single word that would be sent as a text.
pub(super) fn is_word(argument: &str) -> bool {
    argument != "-"
        && !argument.contains(char::is_whitespace)
        && !is_json(argument)
        && !looks_like_path(argument)
}

/// CSV has no types, so the column decides whether `3` is a number or the name of a category.
fn cell(column: &Column, text: &str) -> Json {
    let mut categories = column.categories().iter();
    let is_named = |it: &&Json| it.as_str().is_some_and(|name| name == text || name == text.trim());
    if let Some(category) = categories.find(is_named) {
        return category.clone();
    }
    match (text.trim().to_ascii_lowercase().as_str(), &column.kind) {
        ("", _) => Json::Null,
        ("true", _) | ("1", ColumnKind::Boolean) => Json::Bool(true),
        ("false", _) | ("0", ColumnKind::Boolean) => Json::Bool(false),
        (number, _) => number.parse().map_or_else(|_| Json::String(text.to_owned()), Json::Number),
    }
}

/// Whether a text begins as an object or a list of objects does.
fn is_json(text: &str) -> bool {
    text.trim_start().trim_start_matches('[').trim_start().starts_with('{')
}

fn extension(argument: &str) -> Option<String> {
    let extension = Path::new(argument).extension()?.to_str()?;
    let is_plausible = extension.starts_with(|c: char| c.is_ascii_alphabetic())
        && extension.bytes().all(|byte| byte.is_ascii_alphanumeric());
    is_plausible.then(|| extension.to_ascii_lowercase())
}

fn check_is_text(argument: &str) -> Result<()> {
    const OR_TEXT: &str = "To send these very words, put --text before them.";
    if argument.trim().is_empty() {
        return Err(malformed("INPUT", "it is empty"));
    }
    if Path::new(argument).exists() {
        let text =
            format!("{argument} exists, but is not a .csv, .json, .jsonl, .npy or .txt file");
        let hint = format!("To send the text in a file, write - < FILE. {OR_TEXT}");
        return Err(Problem::new(ErrorCode::InputRefused, text).hint(hint));
    }
    let mut completed = EXTENSIONS.iter().map(|extension| format!("{argument}.{extension}"));
    let advice = match completed.find(|file| Path::new(file).exists()) {
        Some(file) => format!("Did you mean {}?", printable(&file)),
        None if looks_like_path(argument) => "Check the path.".to_owned(),
        None => return Ok(()),
    };
    let text = format!("{argument:.200} looks like the name of a file, but does not exist");
    Err(Problem::new(ErrorCode::FileUnreadable, text).hint(format!("{advice} {OR_TEXT}")))
}

fn looks_like_path(argument: &str) -> bool {
    let extension = extension(argument);
    if argument.contains(char::is_whitespace) {
        return ["./", "../", "~/"].iter().any(|start| argument.starts_with(start))
            || extension.is_some_and(|extension| EXTENSIONS.contains(&extension.as_str()));
    }
    argument.contains('/') || extension.is_some()
}

fn read_stdin() -> Result<Vec<u8>> {
    let stdin = std::io::stdin();
    let mut bytes = Vec::new();
    if stdin.is_terminal() {
        palisade_terminal::notice("type the input, and end it with Ctrl-D");
    }
    let read = stdin.take(INPUT_BYTES_MAX + 1).read_to_end(&mut bytes);
    if read.map_err(|error| malformed(STDIN, error))? as u64 > INPUT_BYTES_MAX {
        refuse!(ErrorCode::InputRefused, "{STDIN} is longer than {INPUT_BYTES_MAX} bytes");
    }
    Ok(bytes)
}

pub(super) fn malformed(location: &str, why: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::InputRefused, format!("{location}: {why}"))
        .hint("Correct it. palisade run --help describes the kinds of input.")
}

/// Parses `FILE` or `NAME=FILE`. Both parts can contain `=`, so the file system decides: a text
/// that is an existing path has no name. Any other is split at the first `=` that is followed by
/// an existing path, or else at the first `=`.
fn name_and_path(text: &str) -> (Option<String>, PathBuf) {
    let whole = PathBuf::from(text);
    if whole.exists() {
        return (None, whole);
    }
    let mut splits = text.match_indices('=').map(|(at, _)| (&text[..at], &text[at + 1..]));
    let named = splits.find(|(_, path)| Path::new(path).exists());
    match named.or_else(|| text.split_once('=')) {
        Some((name, path)) => (Some(name.to_owned()), PathBuf::from(path)),
        None => (None, whole),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_told_from_texts() {
        for text in ["Great", "Great.", "3.5", "Good...", "It is 50/50, see example.org", "很好。"]
        {
            assert!(!looks_like_path(text), "{text}");
        }
        for path in ["a.csv", "a.cvs", "data/a", "my reviews.CSV", "./my reviews", "x.parquet"] {
            assert!(looks_like_path(path), "{path}");
        }
    }

    #[test]
    fn the_column_decides_the_type_of_a_cell() {
        let table = r#"{"labels": [], "columns": [
            {"name": "n", "type": "number", "missing": true},
            {"name": "b", "type": "boolean", "missing": false},
            {"name": "c", "type": "category", "categories": ["1", 2, "a, b"], "missing": false}]}"#;
        let file = "\u{feff}c,id,b,n\r\n1,7,1,1\r\n2,8,False,\r\n\"a, b\",9,TRUE, -0.5\r\n";
        let rows =
            JsonInput::new("", file.into()).unwrap().rows(&serde_json::from_str(table).unwrap());
        let expected = r#"[{"n":1,"b":true,"c":"1"},{"n":null,"b":false,"c":2},{"n":-0.5,"b":true,"c":"a, b"}]"#;
        let expected: Vec<Row> = serde_json::from_str(expected).unwrap();
        assert_eq!(rows.unwrap(), Vec::from_iter(expected.into_iter().map(Request::from)));
    }

    #[test]
    fn a_column_that_the_model_reads_is_no_reference() {
        let file = JsonInput::new("", "Reference,body\n 2027-114 ,hello\n".into()).unwrap();
        assert_eq!(file.texts(None).unwrap(), [("hello".to_owned(), Some("2027-114".to_owned()))]);
        assert_eq!(file.texts(Some("Reference")).unwrap(), [(" 2027-114 ".to_owned(), None)]);
    }

    #[test]
    fn names_and_paths_may_contain_an_equals_sign() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name).display().to_string();
        for name in ["a.npy", "b=c.npy"] {
            std::fs::write(path(name), b"").unwrap();
        }
        let parse = |text: String| {
            let (name, path) = name_and_path(&text);
            (name.unwrap_or_default(), path.display().to_string())
        };
        let plain = |text: &str| (String::new(), text.to_owned());
        let named = |name: &str, path: String| (name.to_owned(), path);
        assert_eq!(parse(path("a.npy")), plain(&path("a.npy")));
        assert_eq!(parse(path("b=c.npy")), plain(&path("b=c.npy")));
        assert_eq!(parse(format!("x={}", path("a.npy"))), named("x", path("a.npy")));
        assert_eq!(parse(format!("x=1={}", path("b=c.npy"))), named("x=1", path("b=c.npy")));
        assert_eq!(parse("x=missing".to_owned()), named("x", "missing".to_owned()));
        assert_eq!(parse("missing".to_owned()), plain("missing"));
    }
}
