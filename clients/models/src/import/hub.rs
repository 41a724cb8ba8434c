//! Downloads the files of one commit from Hugging Face, into the cache that its own clients use.
//!
//! A file is used only if it has the hash that the hub lists for the commit, whether it was just
//! downloaded or found in the cache. The list itself is the hub's word: its API offers nothing that
//! ties the list to the commit's id.

mod backoff;
mod client;
mod listings;
mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};
use palisade_api::{ErrorCode, Problem, printable};
use palisade_model_files::folder::{Folder, Links};
use palisade_sdk::Result;
use palisade_terminal::Task;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use ureq::http::StatusCode;

pub(super) use self::client::Hub;
use self::client::header;
use self::listings::Listings;
use super::source::HashedFile;
use crate::ModelStore;
use crate::store::failed;

const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
const PATH: &AsciiSet = &SEGMENT.remove(b'/');
/// The hub lists up to 1,000 files on a page.
const PAGES_MAX: usize = 20;
/// A download is given up after this many requests in a row that bring it no further.
const ATTEMPTS: usize = 3;
/// Lengths of hashes in hexadecimal. Commits have a SHA-1, which the hub lets users abbreviate.
const SHA1_DIGITS: usize = 40;
const SHA256_DIGITS: usize = 64;
const ABBREVIATION_DIGITS_MIN: usize = 5;

/// A repository at one commit.
pub(super) struct Repository {
    pub(super) name: String,
    pub(super) commit: String,
    pub(super) files: BTreeMap<String, TreeEntry>,
    hub: Hub,
}

#[derive(Deserialize)]
struct Revision {
    sha: String,
}

#[derive(Deserialize)]
struct Refs {
    branches: Vec<Ref>,
    tags: Vec<Ref>,
}

#[derive(Deserialize)]
struct Ref {
    name: String,
}

/// A file or folder in the tree of a commit.
#[derive(Deserialize)]
pub(super) struct TreeEntry {
    #[serde(rename = "type")]
    kind: String,
    path: String,
    #[serde(default)]
    size: u64,
    /// Git's SHA-1 of the blob, which for a large file is only a pointer.
    oid: String,
    lfs: Option<LargeFile>,
    /// Only the hub's own client uses it, when it reads our list from the cache.
    #[serde(rename = "xetHash")]
    xet_hash: Option<String>,
}

#[derive(Deserialize)]
struct LargeFile {
    /// The SHA-256 of the contents.
    oid: String,
}

impl TreeEntry {
    /// `None` if the hub masks the hash, as it does in a gated repository.
    fn hash(&self) -> Option<&str> {
        let (hash, digits) = match &self.lfs {
            Some(large) => (&large.oid, SHA256_DIGITS),
            None => (&self.oid, SHA1_DIGITS),
        };
        (hash.len() == digits && is_hexadecimal(hash)).then_some(hash)
    }

    /// Returns `file` if it has the listed contents.
    fn verify(&self, file: File) -> io::Result<Option<HashedFile>> {
        if file.metadata()?.len() != self.size {
            return Ok(None);
        }
        let mut blob = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
        blob.update(format!("blob {}\0", self.size).as_bytes());
        let mut blob = self.lfs.is_none().then_some(blob);
        let hashed = HashedFile::new(file, &self.path, |bytes| {
            blob.iter_mut().for_each(|blob| blob.update(bytes));
        })?;
        let hash = match blob {
            Some(blob) => hex::encode(blob.finish()),
            None => hex::encode(hashed.sha256.as_bytes()),
        };
        Ok((self.hash() == Some(&hash)).then_some(hashed))
    }
}

/// Whether a text has the form `OWNER/NAME`.
pub(super) fn is_repository(text: &str) -> bool {
    text.contains('/') && ModelStore::is_well_formed(text)
}

fn is_hexadecimal(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_commit(text: &str) -> bool {
    text.len() == SHA1_DIGITS && is_hexadecimal(text)
}

/// The name of a repository's folder in the cache.
fn folder_of(name: &str) -> String {
    format!("models--{}", name.replace('/', "--"))
}

/// Asks the hub for the commit of a revision.
fn resolve(hub: &Hub, name: &str, revision: &str) -> Result<String> {
    let path = format!("api/models/{name}/revision/{}", utf8_percent_encode(revision, SEGMENT));
    let commit = hub.page::<Revision>(&path)?.0.sha.to_ascii_lowercase();
    // The commit becomes a part of paths.
    if !is_commit(&commit) {
        return Err(hub.failure(&path, &"the answer names no commit"));
    }
    // A date or another number is a name. So is a word such as `2024a`, if the repository has it.
    let may_abbreviate = revision.len() >= ABBREVIATION_DIGITS_MIN
        && is_hexadecimal(revision)
        && !revision.bytes().all(|byte| byte.is_ascii_digit());
    let is_other = !commit.starts_with(&revision.to_ascii_lowercase());
    if is_other && (is_commit(revision) || (may_abbreviate && !has_ref(hub, name, revision))) {
        return Err(hub.mismatch(&format!("the commit {commit} for the revision {revision}")));
    }
    Ok(commit)
}

/// Whether the hub lists a branch or a tag with this name. Not every mirror has that list.
fn has_ref(hub: &Hub, name: &str, revision: &str) -> bool {
    let refs = hub.page::<Refs>(&format!("api/models/{name}/refs"));
    refs.is_ok_and(|(refs, _)| refs.branches.iter().chain(&refs.tags).any(|it| it.name == revision))
}

/// Asks the hub for the files of a commit.
fn list(hub: &Hub, name: &str, commit: &str) -> Result<Vec<TreeEntry>> {
    let mut files = Vec::new();
    let mut query = "recursive=true".to_owned();
    for _ in 0..PAGES_MAX {
        let (page, next) =
            hub.page::<Vec<TreeEntry>>(&format!("api/models/{name}/tree/{commit}?{query}"))?;
        files.extend(page.into_iter().filter(|listed| listed.kind == "file"));
        match next {
            Some(next) => query = next,
            None => return Ok(files),
        }
    }
    let text = format!("{name} lists more than {PAGES_MAX} pages of files");
    Err(Problem::new(ErrorCode::ModelRefused, text)
        .hint("Download the model's files, and then: palisade model import FOLDER"))
}

fn not_cached(hub: &Hub, what: &str) -> Problem {
    let cache = hub.settings.cache.display();
    let text = printable(&format!("HF_HUB_OFFLINE forbids downloads, and {cache} lacks {what}"));
    let problem = Problem::new(ErrorCode::ModelUnknown, text).hint(
        "Import it once without HF_HUB_OFFLINE and TRANSFORMERS_OFFLINE, or import a folder that has its files: \
         palisade model import FOLDER",
    );
    Problem { title: "The model is not in the cache".to_owned(), ..problem }
}

impl Repository {
    /// Resolves a revision, and lists the files of its commit.
    pub(super) fn open(hub: Hub, name: &str, revision: &str) -> Result<Self> {
        let listings = Listings(hub.settings.cache.join(folder_of(name)));
        let (commit, files) = if hub.settings.is_offline {
            let missing =
                || not_cached(&hub, &format!("the list of the files of {name} at {revision}"));
            let commit = listings.commit(revision).ok_or_else(missing)?;
            let files = listings.files(&commit).ok_or_else(missing)?;
            (commit, files)
        } else {
            let commit = resolve(&hub, name, revision)?;
            let files = list(&hub, name, &commit)?;
            listings.store(revision, &commit, &files);
            (commit, files)
        };
        // The names of files become parts of paths.
        let files = files.into_iter().filter(|listed| Folder::admits(&listed.path));
        let files = files.map(|listed| (listed.path.clone(), listed)).collect();
        Ok(Self { name: name.to_owned(), commit, files, hub })
    }

    /// Opens a file in the cache, after downloading it if it is missing or has other contents.
    pub(super) fn fetch(&self, listed: &TreeEntry, bytes_max: u64) -> Result<HashedFile> {
        HashedFile::check_length(&listed.path, listed.size, bytes_max)?;
        let hash = listed.hash().ok_or_else(|| self.hub.gated(&self.name))?;
        let cache = &self.hub.settings.cache;
        let folder = folder_of(&self.name);
        let snapshot = cache.join(format!("{folder}/snapshots/{}", self.commit));
        let cached = || {
            let file = Folder::new(&snapshot).ok()?.open(&listed.path, Links::None).ok()?;
            listed.verify(file).ok()?
        };
        if let Some(file) = cached() {
            return Ok(file);
        }
        if self.hub.settings.is_offline {
            return Err(not_cached(
                &self.hub,
                &format!("an intact {} of {}", listed.path, self.name),
            ));
        }
        let task = Task::bytes(format!("downloading {}", listed.path), listed.size);
        // Another import, or `huggingface_hub`, may be downloading the same file.
        let lock_path = cache.join(format!(".locks/{folder}/{hash}.lock"));
        let lock = open_to_append(&lock_path)?;
        lock.lock().map_err(|error| failed(&lock_path, &error))?;
        if let Some(file) = cached() {
            return Ok(file);
        }
        let partial = cache.join(format!("{folder}/blobs/{hash}.incomplete"));
        let file = self.download(listed, &partial, &task)?;
        let path = snapshot.join(&listed.path);
        fs::create_dir_all(palisade_fs::parent_dir(&path))
            .and_then(|()| fs::rename(&partial, &path))
            .map_err(|error| failed(&path, &error))?;
        Ok(file)
    }

    /// Completes the file at `partial` and verifies it. It is removed if its contents are wrong.
    fn download(&self, listed: &TreeEntry, partial: &Path, task: &Task) -> Result<HashedFile> {
        let storage = |error| failed(partial, &error);
        let file = open_to_append(partial)?;
        let length = || file.metadata().map(|file| file.len()).map_err(storage);
        let mut furthest = length()?;
        let mut failures = 0;
        let is_resumed = furthest > 0;
        while length()? < listed.size {
            let Err(problem) = self.append(listed, &file, task) else { break };
            failures = if length()? > furthest { 0 } else { failures + 1 };
            furthest = furthest.max(length()?);
            if problem.code != ErrorCode::ApiUnreachable || failures == ATTEMPTS {
                return Err(problem);
            }
        }
        file.sync_all().map_err(storage)?;
        if let Some(file) = listed.verify(file).map_err(storage)? {
            return Ok(file);
        }
        fs::remove_file(partial).map_err(storage)?;
        if is_resumed {
            // The wrong bytes may be those of the earlier download.
            return self.download(listed, partial, task);
        }
        let path = &listed.path;
        let commit = &self.commit;
        Err(self.hub.mismatch(&format!("a {path} whose hash is not that of commit {commit}")))
    }

    /// Requests the bytes that `file` lacks, and appends them.
    fn append(&self, listed: &TreeEntry, mut file: &File, task: &Task) -> Result<()> {
        let name = &listed.path;
        let storage = |error| failed(&self.hub.settings.cache, &error);
        let path =
            format!("{}/resolve/{}/{}", self.name, self.commit, utf8_percent_encode(name, PATH));
        let mut length = file.metadata().map_err(storage)?.len();
        let response = self.hub.get(&path, length)?;
        if header(&response, "x-repo-commit").is_some_and(|commit| commit != self.commit) {
            return Err(self.hub.mismatch(&format!("the {name} of another commit")));
        }
        if response.status() != StatusCode::PARTIAL_CONTENT {
            file.set_len(0).map_err(storage)?;
            length = 0;
        }
        // One byte more than listed, so that a longer file fails the verification.
        let mut body = response.into_body().into_reader().take(listed.size + 1 - length);
        let mut buffer = vec![0; 1 << 18];
        loop {
            let count = body.read(&mut buffer).map_err(|error| self.hub.failure(&path, &error))?;
            if count == 0 {
                return Ok(());
            }
            file.write_all(&buffer[..count]).map_err(storage)?;
            length += count as u64;
            task.set(length);
        }
    }
}

fn open_to_append(path: &Path) -> Result<File> {
    fs::create_dir_all(palisade_fs::parent_dir(path))
        .and_then(|()| File::options().read(true).append(true).create(true).open(path))
        .map_err(|error| failed(path, &error))
}
