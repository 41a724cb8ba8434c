//! Explains permission errors by finding a file in the node's home directory that another user
//! owns. Such files are usually left behind after the node was started as root.
//!
//! Messages show numeric user ids, because looking up a user name loads shared libraries, which a
//! static binary cannot do safely.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use nix::unistd::{Uid, geteuid};
use palisade_api::{ErrorCode, Problem};

use super::Home;

impl Home {
    /// Extends a `storage.denied` error with the path and owner of a file that another user owns,
    /// and with a `chown` command as the hint. Other errors are returned unchanged.
    pub fn explain_denial(&self, problem: Problem) -> Problem {
        if problem.code != ErrorCode::StorageDenied {
            return problem;
        }
        explain(self.root(), geteuid(), problem)
    }
}

fn explain(home: &Path, user: Uid, problem: Problem) -> Problem {
    let Some((path, owner)) = foreign_file(home, user) else {
        return problem;
    };
    let detail = format!("{}; {} belongs to user {owner}", problem.detail, path.display());
    let hint = format!("As root: chown -R {user} {}; then palisade node run.", home.display());
    Problem { detail, ..problem }.hint(hint)
}

/// Searches `path` recursively for an entry that `user` does not own. Returns the first such entry
/// and its owner.
fn foreign_file(path: &Path, user: Uid) -> Option<(PathBuf, Uid)> {
    let metadata = fs::symlink_metadata(path).ok()?;
    let owner = Uid::from_raw(metadata.uid());
    if owner != user {
        return Some((path.to_owned(), owner));
    }
    if !metadata.is_dir() {
        return None;
    }
    let entries = fs::read_dir(path).ok()?.flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths.iter().find_map(|path| foreign_file(path, user))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The test passes a made-up user id instead of changing the owner of files, so it does not
    /// need root.
    #[test]
    fn file_owner_and_remedy_are_named() {
        let home = tempfile::tempdir().unwrap();
        let run = home.path().join("run");
        fs::create_dir(&run).unwrap();
        let denied = || Problem::new(ErrorCode::StorageDenied, "cannot open run/lock");
        let own = explain(home.path(), geteuid(), denied());
        assert_eq!(own, denied(), "no file belongs to somebody else");

        let other_user = Uid::from_raw(geteuid().as_raw().wrapping_add(12_345));
        let Problem { detail, hint, .. } = explain(home.path(), other_user, denied());
        let owner = format!("{} belongs to user {}", home.path().display(), geteuid());
        assert!(detail.starts_with("cannot open run/lock; ") && detail.ends_with(&owner));
        let remedy = format!("chown -R {other_user} {}", home.path().display());
        assert!(hint.contains(&remedy), "{hint}");
        assert_eq!(foreign_file(&run, other_user), Some((run, geteuid())));
    }
}
