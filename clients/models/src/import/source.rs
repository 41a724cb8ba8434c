//! [`ImportSource`]: the files of a model, in a folder or on Hugging Face.
//!
//! An import opens files only through this type. What it reads becomes public, so it reads nothing
//! outside the source (see [`Folder`]), and records every file with its hash.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use palisade_api::{ErrorCode, Problem, printable};
use palisade_model_files::external::{ExternalDataError, inline_external_data};
use palisade_model_files::folder::{Folder, FolderError, Links, open_named};
use palisade_model_files::{FileKind, ModelFile};
use palisade_protocol::digest::Digest;
use palisade_protocol::limits::MODEL_BYTES_MAX;
use palisade_sdk::{ProgressCallback, Result};
use palisade_terminal::Task;
use serde::de::DeserializeOwned;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::TEXT_FILE_BYTES_MAX;
use super::hub::{self, Hub, Repository};
use super::json::{self, SETTINGS_MEMORY_MAX};

const MAIN: &str = "main";
/// Quantisation can make 4 bits of the 32 that a weight has in its file.
const WEIGHT_FILE_BYTES_MAX: u64 = 8 * MODEL_BYTES_MAX;
/// Bytes that are hashed at a time.
const BLOCK_BYTES: usize = 1 << 20;

/// Where a model comes from.
pub struct ImportSource {
    place: SourceLocation,
    /// Relative paths, separated by slashes.
    files: BTreeSet<String>,
    /// They stay open, so a file that is replaced later is still the one that was hashed.
    opened: RefCell<BTreeMap<String, HashedFile>>,
}

/// A file that an import has read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceFile {
    /// Its path within the source.
    pub name: String,
    pub bytes: u64,
    pub sha256: Digest,
}

enum SourceLocation {
    Folder(PathBuf),
    /// An ONNX file, with only its external data of the other files in its folder.
    File(PathBuf),
    Hub(Repository),
}

impl ImportSource {
    /// Opens an existing folder or ONNX file, or else the repository `OWNER/NAME` on Hugging Face.
    /// A branch or tag as `revision` is resolved to a commit once; the default is `main`.
    pub fn open(text: &str, revision: Option<&str>, progress: &ProgressCallback) -> Result<Self> {
        let path = Path::new(text);
        let refused = |code, why: &str| {
            Err(Problem::new(code, format!("{text} {why}")).hint("palisade model import --help"))
        };
        if path.exists() && revision.is_some() {
            refused(ErrorCode::Usage, "is on this machine, and so has no --revision")
        } else if path.is_dir() {
            Ok(Self::new(SourceLocation::Folder(path.to_owned()), files_of(path)))
        } else if let Some(name) = path.file_name().filter(|_| path.exists()) {
            let files = [name.to_string_lossy().into_owned()].into();
            Ok(Self::new(SourceLocation::File(path.to_owned()), files))
        } else if hub::is_repository(text) && !text.ends_with(".onnx") {
            let hub = Hub::from_environment()?;
            let revision = revision.unwrap_or(MAIN);
            Ok(Self::of(Repository::open(hub, text, revision)?, progress))
        } else {
            refused(
                ErrorCode::ModelUnknown,
                "is neither a file, nor a folder, nor a name on Hugging Face (OWNER/NAME)",
            )
        }
    }

    /// Opens a repository that a file names, and not the user. It must not be one of the user's private
    /// repositories, so no token is sent.
    pub(super) fn public(name: &str, progress: &ProgressCallback) -> Result<Self> {
        Ok(Self::of(Repository::open(Hub::from_environment()?.anonymous(), name, MAIN)?, progress))
    }

    pub(super) fn of(repository: Repository, progress: &ProgressCallback) -> Self {
        progress(&format!("{} is at commit {}", repository.name, repository.commit));
        let files = repository.files.keys().cloned().collect();
        Self::new(SourceLocation::Hub(repository), files)
    }

    fn new(place: SourceLocation, files: BTreeSet<String>) -> Self {
        Self { place, files, opened: RefCell::default() }
    }

    /// The name of the repository, folder or file.
    #[must_use]
    pub fn default_name(&self) -> String {
        let name = match &self.place {
            SourceLocation::Hub(repository) => return repository.name.clone(),
            SourceLocation::File(path) => path.file_stem().map(ToOwned::to_owned),
            SourceLocation::Folder(path) => {
                path.canonicalize().ok().and_then(|path| path.file_name().map(ToOwned::to_owned))
            }
        };
        name.unwrap_or_default().to_string_lossy().into_owned()
    }

    /// The commit of a repository.
    #[must_use]
    pub fn commit(&self) -> Option<&str> {
        match &self.place {
            SourceLocation::Hub(repository) => Some(&repository.commit),
            _ => None,
        }
    }

    /// `OWNER/NAME` of a repository.
    #[must_use]
    pub fn repository(&self) -> Option<&str> {
        match &self.place {
            SourceLocation::Hub(repository) => Some(&repository.name),
            _ => None,
        }
    }

    /// All files that have been opened so far, sorted by name.
    #[must_use]
    pub fn files_read(&self) -> Vec<SourceFile> {
        let describe = |(name, HashedFile { file, sha256 }): (&String, &HashedFile)| SourceFile {
            name: name.clone(),
            bytes: file.len(),
            sha256: *sha256,
        };
        self.opened.borrow().iter().map(describe).collect()
    }

    /// The paths of its files, whether an import needs them or not.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(String::as_str)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.files.contains(name)
    }

    /// Opens a file, which is downloaded if necessary. `name` need not be trusted.
    pub(crate) fn file(&self, name: &str) -> Result<ModelFile> {
        self.open_file(name, Links::Inside, WEIGHT_FILE_BYTES_MAX)
    }

    /// An ONNX file with its external data inlined.
    pub(crate) fn onnx(&self, name: &str) -> Result<ModelFile> {
        let (folder, model) = name.split_at(name.rfind('/').map_or(0, |slash| slash + 1));
        let inlined = inline_external_data(
            self.open_file(name, Links::Inside, MODEL_BYTES_MAX)?,
            model,
            |data| {
                self.open_file(&format!("{folder}{data}"), Links::None, MODEL_BYTES_MAX)
                    .map_err(InlineError)
            },
        );
        inlined.map_err(|InlineError(problem)| problem)
    }

    /// A tokenizer, template or configuration; `None` if the source has no such file.
    pub(crate) fn read(&self, name: &str) -> Result<Option<Vec<u8>>> {
        if Folder::admits(name) && !self.has(name) {
            return Ok(None);
        }
        let file = self.open_file(name, Links::Inside, TEXT_FILE_BYTES_MAX)?;
        file.to_vec().map(Some).map_err(|error| self.unreadable(name, &error.into()))
    }

    /// A JSON file; `None` if the source has no such file.
    pub(crate) fn parse<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let parsed = self.read(name)?.map(|bytes| json::parse(&bytes, SETTINGS_MEMORY_MAX));
        parsed.transpose().map_err(|error| {
            let text = printable(&format!("{name} of {self}: {:.400}", error.to_string()));
            Problem::new(ErrorCode::ModelRefused, text)
                .hint("Correct the file; it must be JSON as transformers writes it.")
        })
    }

    /// A configuration file; null if there is none.
    pub(crate) fn json(&self, name: &str) -> Result<Value> {
        Ok(self.parse(name)?.unwrap_or_default())
    }

    fn open_file(&self, name: &str, links: Links, bytes_max: u64) -> Result<ModelFile> {
        if let Some(HashedFile { file, .. }) = self.opened.borrow().get(name) {
            return HashedFile::check_length(name, file.len(), bytes_max).map(|()| file.clone());
        }
        let failed = |error: io::Error| self.unreadable(name, &error.into());
        let hash = |file: Result<File, FolderError>| {
            let file = file.map_err(|error| self.unreadable(name, &error))?;
            HashedFile::check_length(name, file.metadata().map_err(failed)?.len(), bytes_max)?;
            HashedFile::new(file, name, |_| ()).map_err(failed)
        };
        let hashed = match &self.place {
            SourceLocation::Folder(path) => {
                hash(Folder::new(path).map_err(failed)?.open(name, links))
            }
            SourceLocation::File(path) if self.has(name) => hash(open_named(path)),
            SourceLocation::File(path) => {
                hash(Folder::around(path).map_err(failed)?.open(name, links))
            }
            SourceLocation::Hub(repository) => match repository.files.get(name) {
                Some(listed) => repository.fetch(listed, bytes_max),
                None => Err(failed(io::Error::other("the commit has no such file"))),
            },
        }?;
        self.check_kind(name, FileKind::of(&hashed.file).map_err(failed)?)?;
        Ok(self.opened.borrow_mut().entry(name.to_owned()).or_insert(hashed).file.clone())
    }

    /// Refuses a file that is evidently not what its name says.
    fn check_kind(&self, name: &str, kind: Option<FileKind>) -> Result<()> {
        let expected = match name.rsplit_once('.') {
            Some((_, "json")) => FileKind::Json,
            Some((_, "safetensors")) => FileKind::Safetensors,
            // A template, a vocabulary or external data can start with almost anything.
            _ if kind != Some(FileKind::LfsPointer) => return Ok(()),
            _ => return Err(self.misnamed(name, FileKind::LfsPointer)),
        };
        kind.filter(|kind| *kind != expected).map_or(Ok(()), |kind| Err(self.misnamed(name, kind)))
    }

    fn misnamed(&self, name: &str, kind: FileKind) -> Problem {
        let text = printable(&format!("{name:.200} of {self} is {kind}"));
        Problem::new(ErrorCode::ModelRefused, text).hint(kind.hint())
    }

    fn unreadable(&self, name: &str, error: &FolderError) -> Problem {
        let text = printable(&format!("{name:.200} of {self}: {error}"));
        match error {
            FolderError::Io(_) => Problem::new(ErrorCode::FileUnreadable, text),
            _ => Problem::new(ErrorCode::ModelRefused, text).hint(
                "Every validator gets what is imported, so an import reads only the model's own files. \
                 If they may see this one, copy it into the folder and repeat the command.",
            ),
        }
    }

    /// A file that the user has named counts whatever its extension.
    pub(super) fn onnx_files(&self) -> Vec<&str> {
        let is_onnx =
            |file: &&str| file.ends_with(".onnx") || matches!(self.place, SourceLocation::File(_));
        self.names().filter(is_onnx).collect()
    }
}

/// Lets [`inline_external_data`] return the problems of a source beside its own errors.
struct InlineError(Problem);

impl<E: Into<ExternalDataError>> From<E> for InlineError {
    fn from(error: E) -> Self {
        let error = error.into();
        let problem = Problem::new(ErrorCode::ModelRefused, printable(&error.to_string()));
        Self(error.hint().into_iter().fold(problem, Problem::hint))
    }
}

/// An open file with the hash of its contents.
pub(super) struct HashedFile {
    file: ModelFile,
    pub(super) sha256: Digest,
}

impl HashedFile {
    /// Reads the file once. `inspect` sees the same bytes as the hash.
    pub(super) fn new(file: File, name: &str, mut inspect: impl FnMut(&[u8])) -> io::Result<Self> {
        let file = ModelFile::from_file(file)?;
        let mut hasher = Sha256::new();
        let task = Task::bytes(format!("hashing {name}"), file.len());
        for at in (0..file.len()).step_by(BLOCK_BYTES) {
            task.set(at);
            let block = file.read_at(at, BLOCK_BYTES)?;
            hasher.update(&block);
            inspect(&block);
        }
        Ok(Self { file, sha256: Digest(hasher.finalize().into()) })
    }

    pub(super) fn check_length(name: &str, bytes: u64, bytes_max: u64) -> Result<()> {
        if bytes > bytes_max {
            let text = format!("{name} has {bytes} bytes, and at most {bytes_max} are allowed");
            return Err(Problem::new(ErrorCode::ModelRefused, printable(&text))
                .hint("Check that the file is what its name says."));
        }
        Ok(())
    }
}

impl fmt::Debug for ImportSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ImportSource({self})")
    }
}

impl fmt::Display for ImportSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.place {
            SourceLocation::Folder(path) | SourceLocation::File(path) => path.display().fmt(f),
            SourceLocation::Hub(repository) => {
                write!(f, "{}@{:.12}", repository.name, repository.commit)
            }
        }
    }
}

/// The files of a folder and of its direct subfolders. Links and pipes are listed, too, so that an
/// import which needs one fails instead of making another model without it.
fn files_of(folder: &Path) -> BTreeSet<String> {
    let names = |dir: &Path| {
        let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect::<Vec<_>>()
    };
    let with_children = |name: String| {
        let children = names(&folder.join(&name)).into_iter();
        let children: Vec<String> = children.map(|child| format!("{name}/{child}")).collect();
        children.into_iter().chain([name])
    };
    let files = names(folder).into_iter().flat_map(with_children);
    files.filter(|file| Folder::admits(file) && !folder.join(file).is_dir()).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::sync::Arc;

    use palisade_protocol::digest::sha256;

    use super::*;

    #[test]
    fn a_source_reads_only_its_own_files_and_lists_them() {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join("model");
        fs::create_dir(&folder).unwrap();
        for file in ["config.json", "model/config.json", "model/unused.json"] {
            fs::write(home.path().join(file), "{}").unwrap();
        }
        symlink("/proc/self/environ", folder.join("chat_template.jinja")).unwrap();
        symlink("..", folder.join("1_Pooling")).unwrap();
        symlink("nowhere", folder.join("modules.json")).unwrap();
        File::create(folder.join("vocab.txt")).unwrap().set_len(TEXT_FILE_BYTES_MAX + 1).unwrap();
        let quiet: ProgressCallback = Arc::new(|_| ());
        let source = ImportSource::open(folder.to_str().unwrap(), None, &quiet).unwrap();

        for name in ["chat_template.jinja", "1_Pooling/config.json", "../config.json", "/dev/null"]
        {
            assert_eq!(source.read(name).unwrap_err().code, ErrorCode::ModelRefused, "{name}");
            assert_eq!(source.file(name).unwrap_err().code, ErrorCode::ModelRefused, "{name}");
        }
        assert_eq!(source.read("modules.json").unwrap_err().code, ErrorCode::FileUnreadable);
        assert!(source.read("vocab.txt").unwrap_err().detail.contains("at most"));
        assert_eq!(source.read("absent.json").unwrap(), None);
        assert_eq!(source.read("config.json").unwrap().unwrap(), b"{}");
        let name = "config.json".to_owned();
        assert_eq!(source.files_read(), [SourceFile { name, bytes: 2, sha256: sha256(b"{}") }]);
    }
}
