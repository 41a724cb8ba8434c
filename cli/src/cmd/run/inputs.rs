//! Decides what an `INPUT` argument is.
//!
//! A wrong guess costs money or discloses a file. So an argument that looks like a file name is never sent
//! as a text, and only a file with a known extension is read.

use std::io::{IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_inputs::{Cases, Damage, Encoding, Format, Reader, Source};
use palisade_protocol::limits::INPUT_BYTES_MAX;
use palisade_sdk::{Result, npy, read_array};

use super::file_options::advice;
use super::snapshot;

const EXTENSIONS: [&str; 7] = ["csv", "json", "jsonl", "npy", "tsv", "txt", "xlsx"];
const STDIN: &str = "standard input";
const NPY_MAGIC: &[u8] = b"\x93NUMPY";

/// The contents of one argument.
pub(super) enum InputContents {
    Text(String),
    Rows(InputFile),
    /// A `.txt` file or standard input: one text, or CSV if the model or an option calls for that.
    TextOrRows(InputFile),
    /// With the name of the model's input, if the user has given one.
    Array(Option<String>, npy::Array),
}

/// Rows, texts or requests that have not been read yet.
pub(super) struct InputFile {
    /// `None` for JSON in an argument.
    pub(super) name: Option<String>,
    source: Source,
    pub(super) format: Format,
}

impl InputContents {
    pub(super) fn read(argument: &str, encoding: Option<Encoding>) -> Result<Self> {
        if argument == "-" {
            return Self::from_stdin(encoding);
        }
        if is_json(argument) {
            // With a byte order mark, the encoding of the files does not apply to it.
            let source = Source::Bytes(format!("\u{feff}{argument}").into_bytes().into());
            return Ok(Self::Rows(InputFile { name: None, source, format: Format::Json }));
        }
        let path = Path::new(argument);
        let format = path.exists().then(|| Format::of_path(path)).transpose();
        let format = format.map_err(|damage| damaged(argument, &damage))?.flatten();
        match (extension(argument).as_deref(), format) {
            (Some("npy"), _) => Self::array(argument),
            (_, Some(format)) => InputFile::copy(path, format).map(Self::Rows),
            (Some("txt"), _) if path.exists() => {
                InputFile::copy(path, Format::Csv).map(Self::TextOrRows)
            }
            _ => check_is_text(argument).map(|()| Self::Text(argument.to_owned())),
        }
    }

    /// Reads `FILE` or `NAME=FILE` as a `.npy` file.
    pub(super) fn array(argument: &str) -> Result<Self> {
        let (name, path) = name_and_path(argument);
        Ok(Self::Array(name, read_array(&path)?))
    }

    fn from_stdin(encoding: Option<Encoding>) -> Result<Self> {
        let mut stdin = stdin();
        let mut bytes = Vec::new();
        let mut read = |bytes: &mut Vec<u8>, length| {
            stdin.by_ref().take(length).read_to_end(bytes).map_err(|it| malformed(STDIN, it))
        };
        read(&mut bytes, NPY_MAGIC.len() as u64)?;
        if bytes == NPY_MAGIC {
            read(&mut bytes, INPUT_BYTES_MAX)?;
            if bytes.len() as u64 > INPUT_BYTES_MAX {
                refuse!(ErrorCode::InputRefused, "{STDIN} is longer than {INPUT_BYTES_MAX} bytes");
            }
            let array = npy::read(&bytes).map_err(|error| malformed(STDIN, error))?;
            return Ok(Self::Array(None, array));
        }
        // A terminal would wait for a second Ctrl-D.
        let rest = if bytes.len() < NPY_MAGIC.len() { 0 } else { u64::MAX };
        let source = snapshot::of_stream(STDIN, bytes.as_slice().chain(stdin.take(rest)))?;
        let format = Format::of_contents(&source, encoding).map_err(|it| damaged(STDIN, &it))?;
        let file = |format| InputFile { name: Some(STDIN.to_owned()), source, format };
        Ok(match format {
            Some(format) => Self::Rows(file(format)),
            None => Self::TextOrRows(file(Format::Csv)),
        })
    }
}

impl InputFile {
    /// Of a file, or of standard input if the path is `-`.
    pub(super) fn copy(path: &Path, format: Format) -> Result<Self> {
        let (name, source) = if path == Path::new("-") {
            (STDIN.to_owned(), snapshot::of_stream(STDIN, stdin())?)
        } else {
            (path.display().to_string(), snapshot::of_file(path)?)
        };
        Ok(Self { name: Some(name), source, format })
    }

    /// Where it comes from, for error messages.
    pub(super) fn location(&self) -> &str {
        self.name.as_deref().unwrap_or("INPUT")
    }

    pub(super) fn open(&self, reader: Reader) -> Result<Cases> {
        reader.open(&self.source, self.format).map_err(|it| damaged(self.location(), &it))
    }

    /// Without the line break at its end, which `verify --text-file` ignores too.
    pub(super) fn text(&self, encoding: Option<Encoding>) -> Result<String> {
        self.source.text(encoding).map_err(|it| damaged(self.location(), &it))
    }
}

/// Whether an argument is a single word that would be sent as a text.
pub(super) fn is_word(argument: &str) -> bool {
    argument != "-"
        && !argument.contains(char::is_whitespace)
        && !is_json(argument)
        && !looks_like_path(argument)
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
        let text = format!(
            "{argument} exists, but is not a .csv, .tsv, .xlsx, .json, .jsonl, .npy or .txt file"
        );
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

fn stdin() -> std::io::Stdin {
    let stdin = std::io::stdin();
    if stdin.is_terminal() {
        palisade_terminal::notice("type the input, and end it with Ctrl-D");
    }
    stdin
}

/// The error for a whole file, with the option that settles it if there is one.
pub(super) fn damaged(location: &str, damage: &Damage) -> Problem {
    let problem = match damage.line {
        Some(line) => malformed(&format!("{location}, line {line}"), &damage.cause),
        None => malformed(location, &damage.cause),
    };
    damage.cause.setting().map(advice).into_iter().fold(problem, Problem::hint)
}

pub(super) fn malformed(location: &str, why: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::InputRefused, printable(&format!("{location}: {why}")))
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
