//! [`Folder`]: opens the files of a model that somebody else may have prepared.
//!
//! Whatever a client reads for a model reaches every validator, and everybody on an open chain. A
//! downloaded folder must therefore not lead the client to any other file, by a name or by a symbolic link.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use nix::fcntl::{self, OFlag};
use nix::sys::stat::Mode;
use thiserror::Error;

/// Without `O_NONBLOCK`, opening a named pipe would wait for a writer.
const READ: OFlag = OFlag::O_CLOEXEC.union(OFlag::O_NONBLOCK).union(OFlag::O_NOCTTY);

/// Why a file of a [`Folder`] is not opened.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum FolderError {
    #[error("it is not in the model's folder, or is hidden")]
    Outside,
    #[error("a symbolic link leads from it to {0:?}, which is not a file of the model")]
    Link(PathBuf),
    #[error("it is not a regular file")]
    NotRegular,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Which symbolic links are followed, besides those that make up the cache of Hugging Face.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Links {
    None,
    /// Those to a file of the folder that is not hidden and has the same extension.
    Inside,
}

/// A folder whose contents are not trusted.
#[derive(Clone, Debug)]
pub struct Folder {
    /// Absolute and without links.
    root: PathBuf,
}

impl Folder {
    /// `path` is the user's choice, so links in it are followed.
    pub fn new(path: &Path) -> io::Result<Self> {
        Ok(Self { root: Path::new(".").join(path).canonicalize()? })
    }

    /// The folder that contains `file`.
    pub fn around(file: &Path) -> io::Result<Self> {
        Self::new(file.parent().unwrap_or(file))
    }

    /// Whether `name` is a relative path without `..` or hidden parts.
    #[must_use]
    pub fn admits(name: &str) -> bool {
        name.split('/').all(|part| !part.is_empty() && !part.starts_with('.'))
            && !name.contains(char::is_control)
    }

    /// Opens a regular file by its path within the folder.
    pub fn open(&self, name: &str, links: Links) -> Result<File, FolderError> {
        if !Self::admits(name) {
            return Err(FolderError::Outside);
        }
        let path = self.root.join(name);
        let target = path.canonicalize()?;
        let may_follow = links == Links::Inside && target.extension() == path.extension();
        let inside = target.strip_prefix(&self.root).ok().filter(|below| {
            (target == path || may_follow) && below.to_str().is_some_and(Self::admits)
        });
        match inside.map(|below| (self.root.as_path(), below)).or_else(|| self.blob(&target)) {
            Some((base, below)) => open_below(base, below),
            None => Err(FolderError::Link(target)),
        }
    }

    /// If this folder is a snapshot in the cache of Hugging Face and `target` is one of its blobs,
    /// returns the cache and the blob's path in it.
    ///
    /// `models--NAME/snapshots/COMMIT/FILE` links to `models--NAME/blobs/HASH`. That may link to
    /// `blobs/HA/HASH`, which repositories share. `target` contains no links, so a folder that imitates
    /// this layout reaches only files that came with it, or whose hash its author knows.
    fn blob<'t>(&self, target: &'t Path) -> Option<(&Path, &'t Path)> {
        let snapshots = self.root.ancestors().skip(1).find(|dir| dir.ends_with("snapshots"))?;
        let repository = snapshots.parent()?;
        let cache = repository.parent()?;
        let name = repository.file_name()?.to_str()?;
        let below = target.strip_prefix(cache).ok()?;
        let is_hash = |text: &str| text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_blob = match below.iter().map(OsStr::to_str).collect::<Option<Vec<_>>>()?[..] {
            [owner, "blobs", hash] => owner == name && is_hash(hash),
            ["blobs", start, hash] => hash.len() == 64 && is_hash(hash) && *start == hash[..2],
            _ => false,
        };
        (is_blob && name.starts_with("models--")).then_some((cache, below))
    }
}

/// Opens a regular file that the user has named, following any links.
pub fn open_named(path: &Path) -> Result<File, FolderError> {
    regular(fcntl::open(path, READ, Mode::empty()).map_err(io::Error::from)?.into())
}

/// Follows no link below `base`, so that one which appears after the path was checked is an error.
fn open_below(base: &Path, below: &Path) -> Result<File, FolderError> {
    let opened = fcntl::open(base, READ, Mode::empty()).and_then(|base| {
        below.iter().try_fold(base, |dir, name| {
            fcntl::openat(dir, name, READ | OFlag::O_NOFOLLOW, Mode::empty())
        })
    });
    regular(opened.map_err(io::Error::from)?.into())
}

fn regular(file: File) -> Result<File, FolderError> {
    if file.metadata()?.is_file() { Ok(file) } else { Err(FolderError::NotRegular) }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use tempfile::TempDir;

    use super::*;

    /// Each entry is `LINK -> TARGET`, or a file, which contains its own path.
    fn tree(entries: &[&str]) -> TempDir {
        let home = tempfile::tempdir().unwrap();
        for entry in entries {
            let link = entry.split_once(" -> ");
            let path = home.path().join(link.map_or(*entry, |(name, _)| name));
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            match link {
                Some((_, target)) => symlink(target, path).unwrap(),
                None => fs::write(path, entry).unwrap(),
            }
        }
        home
    }

    fn read(home: &TempDir, folder: &str, name: &str) -> Result<String, FolderError> {
        let file = Folder::new(&home.path().join(folder))?.open(name, Links::Inside)?;
        Ok(io::read_to_string(file)?)
    }

    #[test]
    fn no_name_or_link_leads_out_of_a_folder() {
        let home = tree(&[
            "keys/id",
            "model-2/id",
            "model/.git/config",
            "model/secrets/password",
            "model/onnx/a.json",
            "model/a.json -> onnx/a.json",
            "model/out -> ../keys/id",
            "model/twice -> out",
            "model/beside -> ../model-2/id",
            "model/keys -> ../keys",
            "model/environment -> /proc/self/environ",
            "model/device -> /dev/zero",
            "model/hidden -> .git/config",
            "model/b.jinja -> secrets/password",
            "chosen -> model",
        ]);
        assert_eq!(read(&home, "chosen", "a.json").unwrap(), "model/onnx/a.json");
        let refused = |name: &str| read(&home, "model", name).unwrap_err();
        for name in "out twice beside keys/id environment device hidden b.jinja".split(' ') {
            assert!(matches!(refused(name), FolderError::Link(_)), "{name}");
        }
        for name in ["../keys/id", "onnx/../../keys/id", "/etc/passwd", ".git/config", "", "a\n"] {
            assert!(matches!(refused(name), FolderError::Outside), "{name}");
        }
        let pipe = home.path().join("model/pipe");
        nix::unistd::mkfifo(&pipe, Mode::S_IRWXU).unwrap();
        for error in [refused("pipe"), refused("onnx"), open_named(&pipe).unwrap_err()] {
            assert!(matches!(error, FolderError::NotRegular));
        }
    }

    #[test]
    fn a_link_that_appears_after_the_check_is_not_followed() {
        let home = tree(&["keys/id", "file -> keys/id", "folder -> keys"]);
        let opens = |name: &str| open_below(home.path(), Path::new(name)).is_ok();
        assert_eq!(["keys/id", "file", "folder/id"].map(opens), [true, false, false]);
    }

    #[test]
    fn a_snapshot_reaches_only_its_own_blobs() {
        let shared = format!("blobs/ee/{}", "e".repeat(64));
        let home = tree(&[
            &shared,
            &format!("models--a/blobs/ef -> ../../{shared}"),
            "models--a/snapshots/0/shared -> ../../blobs/ef",
            "keys/ab",
            "models--a/blobs/ab",
            "models--a/blobs/key",
            "models--a/blobs/cd -> ../../keys/ab",
            "models--a/snapshots/0/onnx/file -> ../../../blobs/ab",
            "models--a/snapshots/1/file -> ../../blobs/key",
            "models--a/snapshots/2/file -> ../../blobs/cd",
            "models--b/blobs -> ../keys",
            "models--b/snapshots/1/file -> ../../blobs/ab",
            "models--b/snapshots/2/file -> ../../../models--a/blobs/ab",
            "backup/blobs/ab",
            "backup/snapshots/1/file -> ../../blobs/ab",
            "backup/snapshots/2/file -> ../../../models--a/blobs/ab",
        ]);
        for (folder, name) in [("0", "onnx/file"), ("0/onnx", "file")] {
            let found = read(&home, &format!("models--a/snapshots/{folder}"), name);
            assert_eq!(found.unwrap(), "models--a/blobs/ab");
        }
        assert_eq!(read(&home, "models--a/snapshots/0", "shared").unwrap(), shared);
        for repository in ["models--a", "models--b", "backup"] {
            for folder in [1, 2].map(|commit| format!("{repository}/snapshots/{commit}")) {
                let refused = read(&home, &folder, "file");
                assert!(matches!(refused, Err(FolderError::Link(_))), "{folder}");
            }
        }
    }
}
