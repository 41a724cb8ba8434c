//! [`ModelStore`]: the models that this user has imported, and their names.
//!
//! ```text
//! $XDG_DATA_HOME/palisade/models/<root>/model.onnx
//!                               /<root>/manifest.bin
//!                               /names/<name>             a root; the name is percent-encoded
//!                               /earlier/<name>/<root>    an empty file: the name has stood for this root
//!                               /incoming/                files of running imports
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem};
use palisade_fs::{Access, parent_dir};
use palisade_keystore::file::{read_user_file, xdg_dir};
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::{MANIFEST_BYTES_MAX, ModelManifest};
use palisade_protocol::names::ListingName;
use palisade_sdk::{ModelFile, ModelHandle, Result, Transport};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use tempfile::NamedTempFile;

use crate::StagedModel;

const MODEL: &str = "model.onnx";
const MANIFEST: &str = "manifest.bin";
const EARLIER: &str = "earlier";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
const NAME_BYTES_MAX: usize = 128;

/// A folder of imported models. Several processes can use it at the same time.
#[derive(Clone, Debug)]
pub struct ModelStore {
    dir: PathBuf,
}

/// A name, and the model that it stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedRoot {
    pub name: String,
    pub root: Digest,
}

impl ModelStore {
    /// `$PALISADE_MODELS`, or else `$XDG_DATA_HOME/palisade/models`, by default in `~/.local/share`.
    #[must_use]
    pub fn of_user() -> Self {
        match std::env::var_os("PALISADE_MODELS").filter(|dir| !dir.is_empty()) {
            Some(dir) => Self::at(dir),
            None => Self::at(xdg_dir("XDG_DATA_HOME", ".local/share").join("palisade/models")),
        }
    }

    #[must_use]
    pub fn at(dir: impl Into<PathBuf>) -> Self {
        Self { dir: dir.into() }
    }

    /// Whether a URL can carry this name, and it cannot be taken for a root or a file.
    pub(crate) fn is_well_formed(name: &str) -> bool {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let is_part = |part: &str| {
            part.starts_with(|c: char| c.is_ascii_alphanumeric()) && part.chars().all(is_allowed)
        };
        name.len() <= NAME_BYTES_MAX
            && name.splitn(2, '/').all(is_part)
            && !name.ends_with(".onnx")
            && name.parse::<Digest>().is_err()
    }

    /// Rejects a name that could be taken for a root, a file or a listing, or that a URL cannot carry.
    pub fn check_name(name: &str) -> Result<()> {
        if let Ok(listing) = name.parse::<ListingName>() {
            let text =
                format!("{name} has the form of a listing, which only its member can create");
            return Err(Problem::new(ErrorCode::Usage, text).hint(format!(
                "Choose another name, such as {}. palisade model publish lists a model.",
                listing.model()
            )));
        }
        if !Self::is_well_formed(name) {
            let text = format!(
                "{name:?} is no name for a model: NAME or OWNER/NAME, of letters, digits and -_."
            );
            return Err(Problem::new(ErrorCode::Usage, text)
                .hint("Choose one: palisade model import SOURCE --name NAME"));
        }
        Ok(())
    }

    /// A file for an import, which stays locked while that runs. Those of killed imports are deleted.
    pub(crate) fn temporary_file(&self) -> Result<NamedTempFile> {
        let dir = self.dir.join("incoming");
        let create = || {
            fs::create_dir_all(&dir)?;
            // Keeps other imports from seeing a file between its creation and its lock.
            let turn = fs::File::create(self.dir.join("incoming.lock"))?;
            turn.lock()?;
            for path in fs::read_dir(&dir)?.flatten().map(|entry| entry.path()) {
                // A file that can be locked belongs to no running import.
                if fs::File::open(&path).is_ok_and(|file| file.try_lock_shared().is_ok()) {
                    drop(fs::remove_file(path));
                }
            }
            let file = NamedTempFile::new_in(&dir)?;
            file.as_file().lock().map(|()| file)
        };
        create().map_err(|error| failed(&dir, &error))
    }

    /// Stores a model that was imported into this store, and lets `name` stand for it from now on. The
    /// manifest and the name are written last, so a crash leaves no half model that can be found.
    pub fn add(&self, name: &str, staged: StagedModel) -> Result<()> {
        Self::check_name(name)?;
        let StagedModel { model, file, .. } = staged;
        let dir = self.dir.join(model.root().to_string());
        let keep = || {
            file.as_file().sync_all()?;
            fs::create_dir_all(&dir)?;
            file.persist(dir.join(MODEL))?;
            palisade_fs::sync_dir(&dir).and_then(|()| palisade_fs::sync_dir(&self.dir))
        };
        keep().map_err(|error| failed(&dir, &error))?;
        write(&dir.join(MANIFEST), &encode(&model.manifest))?;
        if let Some(earlier) = self.stored_root(name).filter(|root| *root != model.root()) {
            self.remember(name, &earlier)?;
        }
        write(&self.name_file(name), format!("{}\n", model.root()).as_bytes())
    }

    /// Forgets a name. The model's files are deleted unless it has another name. A model that has
    /// lost its name to a later import is removed by its root.
    pub fn remove(&self, name: &str) -> Result<Digest> {
        let root = self.root_of(name)?;
        let file = self.name_file(name);
        let is_nameless = || self.list().iter().all(|entry| entry.root != root);
        if file.exists() {
            self.remember(name, &root)?;
            fs::remove_file(&file).map_err(|error| failed(&file, &error))?;
        } else if !self.contains(&root) || !is_nameless() {
            return Err(unknown(name));
        }
        if is_nameless() {
            let dir = self.dir.join(root.to_string());
            fs::remove_dir_all(&dir).map_err(|error| failed(&dir, &error))?;
        }
        Ok(root)
    }

    /// All names, in alphabetical order.
    #[must_use]
    pub fn list(&self) -> Vec<NamedRoot> {
        let files = fs::read_dir(self.dir.join("names")).into_iter().flatten().flatten();
        let files = files.filter(|file| palisade_fs::destination_of(&file.path()).is_none());
        let entry = |file: fs::DirEntry| {
            let name = percent_decode_str(file.file_name().to_str()?).decode_utf8().ok()?.into();
            let name: String = name;
            Some(NamedRoot { root: self.stored_root(&name)?, name })
        };
        let mut entries: Vec<NamedRoot> = files.filter_map(entry).collect();
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        entries
    }

    /// The root that a name stands for. A root stands for itself, even if it is not stored.
    ///
    /// # Errors
    /// `model.unknown` if no model was imported under this name.
    pub fn root_of(&self, name: &str) -> Result<Digest> {
        name.parse().ok().or_else(|| self.stored_root(name)).ok_or_else(|| {
            match self.similar_name(name) {
                Some(similar) => unknown(name).hint(format!("Did you mean {similar}?")),
                None => unknown(name),
            }
        })
    }

    /// As [`Self::root_of`] for a name, for a server that asks again and again. `None` if no model has it.
    #[must_use]
    pub fn watch(&self, name: &str) -> Option<WatchedName> {
        // The name becomes part of a path, and a listing must never resolve to a local model.
        Self::check_name(name).ok()?;
        WatchedName::open(&self.name_file(name))
    }

    /// Each root that a name stands for or has stood for. Records outlive an import, and are searched by it.
    #[must_use]
    pub fn roots_ever_named(&self, name: &str) -> Vec<Digest> {
        if Self::check_name(name).is_err() {
            return Vec::new();
        }
        let mut roots = roots_in(&self.earlier_dir(name));
        roots.extend(self.stored_root(name));
        roots.into_iter().collect()
    }

    /// The stored models of which no name is known, because they lost it before earlier names were kept.
    #[must_use]
    pub fn nameless_roots(&self) -> Vec<Digest> {
        let names = fs::read_dir(self.dir.join(EARLIER)).into_iter().flatten().flatten();
        let mut named: BTreeSet<Digest> = names.flat_map(|name| roots_in(&name.path())).collect();
        named.extend(self.list().into_iter().map(|entry| entry.root));
        roots_in(&self.dir).difference(&named).copied().filter(|root| self.contains(root)).collect()
    }

    /// Notes the root of a name that is about to lose it.
    fn remember(&self, name: &str, root: &Digest) -> Result<()> {
        let dir = self.earlier_dir(name);
        write(&dir.join(root.to_string()), &[])?;
        let sync = palisade_fs::sync_dir(parent_dir(&dir));
        sync.and_then(|()| palisade_fs::sync_dir(&self.dir)).map_err(|error| failed(&dir, &error))
    }

    fn earlier_dir(&self, name: &str) -> PathBuf {
        self.dir.join(EARLIER).join(utf8_percent_encode(name, ESCAPED).to_string())
    }

    fn stored_root(&self, name: &str) -> Option<Digest> {
        Some(self.watch(name)?.root)
    }

    /// The imported name that differs from this one by a slip of the keyboard, or by its owner.
    fn similar_name(&self, name: &str) -> Option<String> {
        Self::check_name(name).ok()?;
        let distance = |known: &String| {
            let short = known.rsplit('/').next().unwrap_or(known);
            strsim::osa_distance(name, known).min(strsim::osa_distance(name, short))
        };
        let nearest = self.list().into_iter().map(|entry| entry.name).min_by_key(distance);
        nearest.filter(|known| distance(known) <= name.len() / 4)
    }

    #[must_use]
    pub fn contains(&self, root: &Digest) -> bool {
        self.dir.join(root.to_string()).join(MANIFEST).exists()
    }

    /// The ONNX file of a stored model.
    #[must_use]
    pub fn file_of(&self, root: &Digest) -> PathBuf {
        self.dir.join(root.to_string()).join(MODEL)
    }

    /// Reads the manifest of a model, and verifies it against the root.
    pub fn manifest(&self, root: &Digest) -> Result<ModelManifest> {
        if !self.contains(root) {
            return Err(unknown(&root.to_string()));
        }
        let path = self.dir.join(root.to_string()).join(MANIFEST);
        let bytes = read_user_file(&path, MANIFEST_BYTES_MAX as u64, ErrorCode::ModelRefused)?;
        let manifest = decode_canonical::<ModelManifest>(&bytes).ok();
        manifest.filter(|manifest| manifest.root() == *root).ok_or_else(|| damaged(&path))
    }

    /// Opens a model. Its file is not read; whoever uploads or loads it checks it against the manifest.
    pub fn load(&self, root: &Digest) -> Result<ModelHandle> {
        let manifest = self.manifest(root)?;
        let path = self.file_of(root);
        let file = ModelFile::open(&path).ok().filter(|file| file.len() == manifest.file.size);
        Ok(ModelHandle { manifest, file: file.ok_or_else(|| damaged(&path))?, listing: None })
    }

    /// Opens the model that a member has listed: this user's import of it, or else only its manifest.
    ///
    /// # Errors
    /// As [`ModelHandle::listed`].
    pub fn load_listed(&self, transport: &Transport, name: &ListingName) -> Result<ModelHandle> {
        ModelHandle::listed_or_own(transport, name, |root| {
            self.contains(root).then(|| self.load(root))
        })
    }

    fn name_file(&self, name: &str) -> PathBuf {
        self.dir.join("names").join(utf8_percent_encode(name, ESCAPED).to_string())
    }
}

/// The root that a name stood for when its file was opened.
#[derive(Debug)]
pub struct WatchedName {
    pub root: Digest,
    file: fs::File,
    version: FileVersion,
}

/// Replacing or removing a file changes its number of links, and any other change its `ctime`.
type FileVersion = (u64, i64, i64);

impl WatchedName {
    fn open(path: &Path) -> Option<Self> {
        let file = fs::File::open(path).ok()?;
        let version = version_of(&file)?;
        let root = io::read_to_string(&file).ok()?.trim().parse().ok()?;
        Some(Self { root, file, version })
    }

    /// Whether the name still stands for the root. Unlike opening the file again, this looks up no path.
    #[must_use]
    pub fn is_current(&self) -> bool {
        let (links, ..) = self.version;
        links > 0 && version_of(&self.file) == Some(self.version)
    }
}

fn version_of(file: &fs::File) -> Option<FileVersion> {
    let metadata = file.metadata().ok()?;
    Some((metadata.nlink(), metadata.ctime(), metadata.ctime_nsec()))
}

/// The entries of a folder that are named by a root.
fn roots_in(dir: &Path) -> BTreeSet<Digest> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

/// Replaces a file atomically and durably.
fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    fs::create_dir_all(parent_dir(path))
        .and_then(|()| palisade_fs::replace(path, bytes, Access::Private))
        .map_err(|error| failed(path, &error))
}

pub(crate) fn failed(path: &Path, error: &io::Error) -> Problem {
    Problem::new(ErrorCode::StorageFailed, format!("{}: {error}", path.display()))
        .hint("Check the permissions and the free space of that folder, and repeat the command.")
}

fn damaged(path: &Path) -> Problem {
    Problem::new(ErrorCode::ModelRefused, format!("{} is damaged", path.display()))
        .hint("Import the model again: palisade model import SOURCE")
}

fn unknown(name: &str) -> Problem {
    Problem::new(ErrorCode::ModelUnknown, format!("no model {name:?} is imported on this machine"))
        .hint(
            "palisade model import OWNER/NAME imports one from Hugging Face, and palisade model list --local \
             lists your imports. To run a model of the network, name its whole root, or its listing: palisade \
             model list --listed. To push or publish one, you need its file.",
        )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::fixture::quiet;
    use crate::{ImportOptions, ImportSource, InProcess, import};

    fn stage(store: &ModelStore, example: &str) -> StagedModel {
        let source = ImportSource::open(&format!("../../examples/{example}.onnx"), None, &quiet());
        import(&source.unwrap(), &ImportOptions::default(), store, &InProcess, &quiet()).unwrap()
    }

    fn add(store: &ModelStore, name: &str, example: &str) -> Digest {
        store.add(name, stage(store, example)).unwrap();
        store.root_of(name).unwrap()
    }

    #[test]
    fn a_watched_name_is_current_until_it_is_imported_again_or_removed() {
        let dir = tempfile::tempdir().unwrap();
        let store = ModelStore::at(dir.path());
        let first = add(&store, "a", "demo/echo");
        let watched = store.watch("a").unwrap();
        add(&store, "b", "digits/digits");
        assert_eq!((watched.root, watched.is_current()), (first, true));
        let second = add(&store, "a", "digits/digits");
        assert!(!watched.is_current());
        let watched = store.watch("a").unwrap();
        assert_eq!(watched.root, second);
        store.remove("a").unwrap();
        assert!(!watched.is_current() && store.watch("a").is_none());
    }

    #[test]
    fn names_stand_for_the_last_import_and_share_files() {
        let dir = tempfile::tempdir().unwrap();
        let store = ModelStore::at(dir.path());
        let replaced = add(&store, "org/a", "demo/echo");
        let [root, _] = ["org/a", "b"].map(|name| add(&store, name, "digits/digits"));
        assert_eq!(store.list(), ["b", "org/a"].map(|name| NamedRoot { name: name.into(), root }));
        store.remove(&replaced.to_string()).unwrap();
        assert!(!store.contains(&replaced));
        store.remove(&root.to_string()).unwrap_err();
        store.remove("b").unwrap();
        let stored = store.load(&root).unwrap().file.to_vec().unwrap();
        assert_eq!(stored, fs::read("../../examples/digits/digits.onnx").unwrap());
        store.remove("org/a").unwrap();
        assert_eq!(store.load(&root).unwrap_err().code, ErrorCode::ModelUnknown);
        assert_eq!(store.root_of("b").unwrap_err().code, ErrorCode::ModelUnknown);
    }

    #[test]
    fn a_name_remembers_each_import_that_has_had_it() {
        let dir = tempfile::tempdir().unwrap();
        let store = ModelStore::at(dir.path());
        let first = add(&store, "org/a", "demo/echo");
        let second = add(&store, "org/a", "digits/digits");
        let both = Vec::from_iter(BTreeSet::from([first, second]));
        assert_eq!(store.roots_ever_named("org/a"), both);
        assert!(store.roots_ever_named("org").is_empty() && store.nameless_roots().is_empty());
        store.remove("org/a").unwrap();
        assert_eq!(store.roots_ever_named("org/a"), both);

        fs::remove_dir_all(dir.path().join(EARLIER)).unwrap();
        assert_eq!(store.nameless_roots(), [first]);
    }

    #[test]
    fn a_changed_file_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let store = ModelStore::at(dir.path());
        let root = add(&store, "echo", "demo/echo");
        fs::copy("../../examples/digits/digits.onnx", store.file_of(&root)).unwrap();
        assert!(store.load(&root).unwrap_err().detail.ends_with("is damaged"));
    }

    #[test]
    fn an_import_deletes_the_files_of_killed_imports_but_not_of_running_ones() {
        let dir = tempfile::tempdir().unwrap();
        let store = ModelStore::at(dir.path());
        let incoming = dir.path().join("incoming");
        let running = stage(&store, "demo/echo");
        fs::write(incoming.join("killed"), "half a model").unwrap();
        drop(stage(&store, "digits/digits"));
        store.add("echo", running).unwrap();
        assert_eq!(fs::read_dir(incoming).unwrap().count(), 0);
    }

    #[test]
    fn names_cannot_be_paths_files_roots_or_listings() {
        let root = Digest::ZERO.to_string();
        for name in ["", ".", "..", "../a", "/a", "a/", "a/b/c", "a b", "a.onnx", "ä", &root] {
            assert!(ModelStore::check_name(name).is_err(), "{name}");
        }
        assert!(ModelStore::check_name("audit.example/toxic-bert").is_err());
        assert!(ModelStore::check_name("Xenova/all-MiniLM-L6-v2").is_ok());
    }
}
