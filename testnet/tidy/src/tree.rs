//! The input and output of the style rules: an in-memory copy of the repository's text files
//! ([`Tree`]), and a rule's finding ([`Violation`]).

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

/// Folders with generated or third-party files.
const SKIPPED_FOLDERS: [&str; 5] = ["target", ".git", ".venv", "palisade-testnet", "node_modules"];
const EXTENSIONS: [&str; 7] = ["rs", "toml", "md", "json", "yml", "py", "txt"];

/// A violation of a rule. `line` starts at 1, and is 0 for a missing file.
#[derive(Debug)]
pub(crate) struct Violation {
    pub(crate) path: String,
    pub(crate) line: usize,
    pub(crate) reason: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.path, self.line, self.reason)
    }
}

pub(crate) fn violation(path: &str, line: usize, reason: impl Into<String>) -> Violation {
    Violation { path: path.to_owned(), line, reason: reason.into() }
}

/// File contents by path. Paths are relative to the repository root and use forward slashes.
pub(crate) struct Tree {
    files: BTreeMap<String, String>,
}

impl Tree {
    pub(crate) fn of_repository() -> Self {
        let root = root();
        let mut files = BTreeMap::new();
        collect(&root, &root, &mut files);
        Self { files }
    }

    pub(crate) fn of_files<'a>(files: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let owned = |(path, text): (&str, &str)| (path.to_owned(), text.to_owned());
        Self { files: files.into_iter().map(owned).collect() }
    }

    /// All files, by path.
    pub(crate) fn files(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files.iter().map(|(path, text)| (path.as_str(), text.as_str()))
    }

    pub(crate) fn rust(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files().filter(|(path, _)| path.ends_with(".rs"))
    }

    pub(crate) fn text(&self, path: &str) -> Option<&str> {
        self.files.get(path).map(String::as_str)
    }
}

/// The lines of `text` with their numbers, starting at 1.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines().enumerate().map(|(index, line)| (index + 1, line))
}

/// Whether a line is a comment.
pub(crate) fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with("//")
}

/// The folder of the package `palisade-{name}`, relative to the repository root.
pub(crate) fn folder(name: &str) -> String {
    match name {
        "primitives" | "proof" | "protocol" | "ledger" | "consensus" => format!("chain/{name}"),
        "onnx" | "onnx-format" | "onnx-fixtures" | "model-files" | "runner" | "text"
        | "constraint" | "executor" => {
            format!("engine/{name}")
        }
        "api" | "keystore" | "metrics" | "clock" | "fs" | "heap" | "home" | "http"
        | "signer-link" => {
            format!("common/{name}")
        }
        "operating" | "signer" => format!("node/{name}"),
        "gateway" | "inputs" | "membership" | "models" | "records" => format!("clients/{name}"),
        "fixtures" => "testnet/e2e/fixtures".to_owned(),
        "net-fixtures" => "net/fixtures".to_owned(),
        "sdk-fixtures" => "clients/rust/fixtures".to_owned(),
        "sdk" => "clients/rust".to_owned(),
        "simulator" | "e2e" | "tidy" => format!("testnet/{name}"),
        _ => name.to_owned(),
    }
}

/// The root folder of the repository.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("a workspace").to_path_buf()
}

fn collect(root: &Path, dir: &Path, files: &mut BTreeMap<String, String>) {
    for entry in std::fs::read_dir(dir).expect("a readable folder").flatten() {
        let path = entry.path();
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if path.is_dir() && !path.is_symlink() {
            if !SKIPPED_FOLDERS.contains(&name.as_ref()) {
                collect(root, &path, files);
            }
        } else if path.extension().is_some_and(|e| EXTENSIONS.iter().any(|known| e == *known)) {
            let relative = path.strip_prefix(root).expect("below the root");
            let text = std::fs::read_to_string(&path)
                .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            files.insert(relative.to_string_lossy().replace('\\', "/"), text);
        }
    }
}
