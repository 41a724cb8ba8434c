//! [`FileList`]: the files that the arguments of an import stand for.

use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Read};
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem, printable};
use palisade_protocol::digest::JobId;

const STDIN: &str = "-";
const EXTENSIONS: [&str; 3] = ["json", "jsonl", "ndjson"];

pub(super) struct ImportFile {
    path: PathBuf,
    /// 0 for a pipe.
    pub(super) bytes: u64,
    /// A folder may have other JSON files too.
    pub(super) is_in_folder: bool,
}

#[derive(Default)]
pub(super) struct FileList {
    pub(super) files: Vec<ImportFile>,
    /// The number of entries in folders that are not read.
    pub(super) passed_over: u64,
}

impl FileList {
    /// Fails for a path that is missing, so that a typing error is found before anything is written.
    pub(super) fn new(paths: &[PathBuf]) -> Result<Self, Problem> {
        let mut list = Self::default();
        for path in paths {
            let mut bytes = 0;
            if path.as_os_str() != STDIN {
                let metadata = path.metadata().map_err(|error| unreadable(path, &error))?;
                if metadata.is_dir() {
                    list.add_folder(path)?;
                    continue;
                }
                bytes = metadata.len();
            } else if io::stdin().is_terminal() {
                return Err(Problem::new(ErrorCode::Usage, "- is stdin, which is a terminal")
                    .hint("Name a file: palisade decisions import FILE."));
            }
            list.files.push(ImportFile { path: path.clone(), bytes, is_in_folder: false });
        }
        Ok(list)
    }

    /// Links to folders are not followed, because they can form a loop.
    fn add_folder(&mut self, folder: &Path) -> Result<(), Problem> {
        let entries = fs::read_dir(folder).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let mut entries = entries.map_err(|error| unreadable(folder, &error))?;
        entries.sort_by_cached_key(fs::DirEntry::file_name);
        for entry in entries {
            let path = entry.path();
            let failed = |error| unreadable(&path, &error);
            if entry.file_type().map_err(failed)?.is_dir() {
                self.add_folder(&path)?;
                continue;
            }
            let metadata = is_named_as_proof(&path).then(|| path.metadata());
            match metadata.transpose().map_err(failed)?.filter(fs::Metadata::is_file) {
                Some(file) => {
                    self.files.push(ImportFile { path, bytes: file.len(), is_in_folder: true });
                }
                None => self.passed_over += 1,
            }
        }
        Ok(())
    }
}

impl ImportFile {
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

/// A download from a gateway is named by its id, as were the proofs that the gateway of 0.2 stored.
fn is_named_as_proof(path: &Path) -> bool {
    if let Some(extension) = path.extension() {
        return EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known));
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.split('-').next().is_some_and(|job| job.parse::<JobId>().is_ok())
}

fn unreadable(path: &Path, error: &io::Error) -> Problem {
    let path = printable(&path.to_string_lossy());
    Problem::new(ErrorCode::FileUnreadable, format!("cannot read \"{path}\": {error}"))
}
