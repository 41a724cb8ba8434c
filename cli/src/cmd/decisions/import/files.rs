//! [`ImportFile`]: the files that the arguments of an import stand for.

use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Read};
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem, printable};

const STDIN: &str = "-";
/// Of the files in a folder, only these are read.
const EXTENSIONS: [&str; 3] = ["json", "jsonl", "ndjson"];

pub(super) struct ImportFile {
    path: PathBuf,
    /// 0 for a pipe.
    pub(super) bytes: u64,
    /// A folder may have other JSON files too.
    pub(super) is_in_folder: bool,
}

impl ImportFile {
    /// Fails for a path that is missing, so that a typing error is found before anything is written.
    pub(super) fn list(paths: &[PathBuf]) -> Result<Vec<Self>, Problem> {
        let mut files = Vec::new();
        for path in paths {
            if path.as_os_str() == STDIN {
                if io::stdin().is_terminal() {
                    return Err(Problem::new(ErrorCode::Usage, "- is stdin, which is a terminal")
                        .hint("Name a file: palisade decisions import FILE."));
                }
                files.push(Self { path: path.clone(), bytes: 0, is_in_folder: false });
                continue;
            }
            let metadata = path.metadata().map_err(|error| unreadable(path, &error))?;
            if metadata.is_dir() {
                add_folder(path, &mut files)?;
            } else {
                files.push(Self { path: path.clone(), bytes: metadata.len(), is_in_folder: false });
            }
        }
        Ok(files)
    }

    pub(super) fn open(&self) -> io::Result<Box<dyn Read>> {
        if self.path.as_os_str() == STDIN {
            return Ok(Box::new(io::stdin()));
        }
        Ok(Box::new(File::open(&self.path)?))
    }

    /// Safe to print.
    pub(super) fn name(&self) -> String {
        if self.path.as_os_str() == STDIN {
            return "stdin".to_owned();
        }
        printable(&self.path.to_string_lossy())
    }
}

/// Links to folders are not followed, because they can form a loop.
fn add_folder(folder: &Path, files: &mut Vec<ImportFile>) -> Result<(), Problem> {
    let entries = fs::read_dir(folder).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let mut entries = entries.map_err(|error| unreadable(folder, &error))?;
    entries.sort_by_cached_key(fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        let failed = |error| unreadable(&path, &error);
        let extension = path.extension().unwrap_or_default();
        if entry.file_type().map_err(failed)?.is_dir() {
            add_folder(&path, files)?;
        } else if EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known)) {
            let metadata = path.metadata().map_err(failed)?;
            if metadata.is_file() {
                files.push(ImportFile { path, bytes: metadata.len(), is_in_folder: true });
            }
        }
    }
    Ok(())
}

fn unreadable(path: &Path, error: &io::Error) -> Problem {
    let path = printable(&path.to_string_lossy());
    Problem::new(ErrorCode::FileUnreadable, format!("cannot read \"{path}\": {error}"))
}
