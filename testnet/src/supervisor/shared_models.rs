//! Keeps a large model on the disk once, although every node of the testnet stores it.
//!
//! Nodes fetch and check their copies as they do on a real network. Afterwards, this module replaces equal
//! copies by hard links to one of them. A node never writes to a stored model, and deleting it removes only
//! that node's link, so the nodes do not notice.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use palisade_storage::paths::{BLOBS, MODELS};

use crate::files::NetDir;
use crate::plan::NetPlan;

/// Smaller files stay apart, so that an experiment can damage the copy of a single node.
const SHARED_BYTES_MIN: u64 = 16 << 20;
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
const COMPARED_BYTES: u64 = 1 << 20;

/// Starts a thread that links the models of the nodes for as long as this process lives.
pub(super) fn spawn(dir: &NetDir, plan: &NetPlan) -> io::Result<()> {
    let folder = |name: &str| dir.home(name).join("data").join(BLOBS).join(MODELS);
    let mut models = SharedModels {
        folders: plan.nodes.iter().map(|node| folder(&node.name)).collect(),
        temporary: dir.file("model.link"),
        kept_apart: BTreeSet::new(),
    };
    let scan = move || {
        loop {
            std::thread::sleep(SCAN_INTERVAL);
            models.link_copies();
        }
    };
    std::thread::Builder::new().name("shared-models".into()).spawn(scan).map(drop)
}

struct SharedModels {
    /// The folder of each node. A model's file is named after its hash.
    folders: Vec<PathBuf>,
    /// An unused path on the same file system.
    temporary: PathBuf,
    /// Pairs of inodes that differ or cannot be linked, and are not read again.
    kept_apart: BTreeSet<(u64, u64)>,
}

impl SharedModels {
    fn link_copies(&mut self) {
        let mut originals = BTreeMap::new();
        for entry in self.folders.iter().flat_map(fs::read_dir).flatten().flatten() {
            let Some(file) = entry.metadata().ok().filter(|file| file.len() >= SHARED_BYTES_MIN)
            else {
                continue;
            };
            let copy = entry.path();
            let (original, inode) =
                originals.entry(entry.file_name()).or_insert_with(|| (copy.clone(), file.ino()));
            let pair = (*inode, file.ino());
            if *inode == file.ino() || self.kept_apart.contains(&pair) {
                continue;
            }
            if let Err(error) = self.replace(&copy, original) {
                tracing::info!(path = %copy.display(), %error, "model_not_shared");
                self.kept_apart.insert(pair);
            }
        }
    }

    fn replace(&self, copy: &Path, original: &Path) -> io::Result<()> {
        // A supervisor that was killed may have left it.
        drop(fs::remove_file(&self.temporary));
        fs::hard_link(original, &self.temporary)?;
        // Unlike a plain rename, an exchange does not bring back a file that the node has deleted meanwhile.
        let exchanged = require_equal(&self.temporary, copy).and_then(|()| {
            Ok(renameat2(AT_FDCWD, &self.temporary, AT_FDCWD, copy, RenameFlags::RENAME_EXCHANGE)?)
        });
        fs::remove_file(&self.temporary).and(exchanged)
    }
}

/// Compares the bytes of two files, so that a damaged model never replaces an intact one.
fn require_equal(first: &Path, second: &Path) -> io::Result<()> {
    let mut first = File::open(first)?;
    let mut second = File::open(second)?;
    let read = |file: &mut File| {
        let mut bytes = Vec::new();
        file.take(COMPARED_BYTES).read_to_end(&mut bytes).map(|_| bytes)
    };
    loop {
        let bytes = read(&mut first)?;
        if bytes != read(&mut second)? {
            return Err(io::Error::other("the copies differ"));
        }
        if bytes.is_empty() {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;

    use super::*;

    #[test]
    fn only_large_and_equal_copies_are_linked() {
        let root = tempfile::tempdir().unwrap();
        let folders = ["alice", "bob", "carol", "not-started"].map(|name| root.path().join(name));
        for (folder, last_byte) in folders.iter().zip([1, 1, 2]) {
            fs::create_dir(folder).unwrap();
            fs::write(folder.join("small"), "weights").unwrap();
            let large = File::create(folder.join("large")).unwrap();
            large.write_all_at(&[last_byte], SHARED_BYTES_MIN).unwrap();
        }
        let temporary = root.path().join("link");
        fs::write(&temporary, "left over").unwrap();
        let mut models =
            SharedModels { folders: folders.to_vec(), temporary, kept_apart: BTreeSet::new() };
        models.link_copies();

        let links =
            |name| [0, 1, 2].map(|node| folders[node].join(name).metadata().unwrap().nlink());
        assert_eq!(links("large"), [2, 2, 1]);
        assert_eq!(links("small"), [1, 1, 1]);
        assert!(!models.temporary.exists());
    }
}
