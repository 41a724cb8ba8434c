//! Which node a control group belongs to: the one that holds a lock on its directory.
//!
//! A pid cannot tell that. Nodes in different pid namespaces may share their parent group, have the
//! same pid, and see none of each other's processes. The kernel releases a lock however its holder ends.

use std::fs::{self, File, TryLockError};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::path::{Path, PathBuf};

use super::remove;

/// No number follows `palisade-` directly, because a node of 0.3 would take it for the pid of the owner.
const PREFIX: &str = "palisade-slot-";
/// How many groups are created before giving up, if other nodes remove each before it is locked.
const CREATE_ATTEMPTS: u32 = 16;

/// A group that no other node touches. Dropping it removes the group, if that is empty.
#[derive(Debug)]
pub(super) struct OwnedGroup {
    path: PathBuf,
    _lock: File,
}

impl OwnedGroup {
    /// Creates a group in `parent` for the slot `index`. The pid in its name is only for people.
    pub(super) fn create(parent: &Path, index: u32) -> io::Result<OwnedGroup> {
        for _ in 0..CREATE_ATTEMPTS {
            let random = RandomState::new().hash_one(());
            let path = parent.join(format!("{PREFIX}{}-{index}-{random:016x}", std::process::id()));
            fs::create_dir(&path)?;
            // Until it is locked, the group looks like an orphan.
            if let Some(lock) = lock(&path)? {
                return Ok(OwnedGroup { path, _lock: lock });
            }
        }
        Err(io::Error::other("another process takes each new group"))
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }
}

impl Drop for OwnedGroup {
    fn drop(&mut self) {
        // A group that cannot be removed now is removed when a node starts.
        remove(&self.path).ok();
    }
}

/// Locks a group. Returns `None` if somebody else has locked or removed it.
fn lock(path: &Path) -> io::Result<Option<File>> {
    let directory = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    match directory.try_lock() {
        // Names are never used again, so the path can only lead to the directory that is locked.
        Ok(()) => Ok(path.exists().then_some(directory)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// The groups in `parent` whose node has exited, each with its lock.
fn orphans(parent: &Path) -> impl Iterator<Item = (PathBuf, File)> + use<> {
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX))
        .filter_map(|entry| Some((entry.path(), lock(&entry.path()).ok()??)))
}

pub(super) fn count_orphans(parent: &Path) -> usize {
    orphans(parent).count()
}

/// Removes the orphans in `parent` with their children, except those in which a process still runs.
pub(super) fn remove_orphans(parent: &Path) {
    for (path, _lock) in orphans(parent) {
        for child in fs::read_dir(&path).into_iter().flatten().flatten() {
            fs::remove_dir(child.path()).ok();
        }
        fs::remove_dir(path).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_groups_without_an_owner_are_removed() {
        let tree = tempfile::tempdir().unwrap();
        let owned = OwnedGroup::create(tree.path(), 0).unwrap();
        fs::create_dir(owned.file("launcher")).unwrap();
        // A process with this pid runs, but the group is not its own.
        let orphan = format!("{PREFIX}{}-0-0", std::process::id());
        let foreign = ["node", "system.slice", "palisade-4194999-slot-0-0", "slot-4194999-0"];
        for name in foreign.into_iter().chain([orphan.as_str()]) {
            fs::create_dir_all(tree.path().join(name).join("launcher")).unwrap();
        }
        assert_eq!(count_orphans(tree.path()), 1);
        remove_orphans(tree.path());
        assert!(!tree.path().join(orphan).exists());
        assert!(owned.file("launcher").exists());
        assert!(foreign.iter().all(|name| tree.path().join(name).join("launcher").exists()));
    }

    #[test]
    fn slots_with_the_same_pid_and_index_have_different_groups() {
        let tree = tempfile::tempdir().unwrap();
        let [first, second] = [(); 2].map(|()| OwnedGroup::create(tree.path(), 0).unwrap());
        drop(first);
        assert!(second.path.exists());
        assert_eq!(fs::read_dir(tree.path()).unwrap().count(), 1);
    }
}
