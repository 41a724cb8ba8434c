//! Lock on a testnet, so that only one process at a time creates, starts or removes it.
//! `testnet up --files-only` does not take it, so nothing stops that command from writing into a folder that
//! another one is creating or removing.
//!
//! The lock file is next to the testnet's folder, because the folder itself can be removed. A
//! running testnet does not hold this lock: its supervisor holds `supervisor.lock` instead.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context as _, Result};
use palisade_api::Problem;

use crate::error;
use crate::files::NetDir;
use crate::lock;
use crate::net::{Net, stop_net};
use crate::setup::NetSetup;

/// Entries that a testnet's folder can have. A folder that lacks `plan.json` or `nodes` counts as a
/// testnet, and may be removed, only if it has nothing but these entries and temporary files.
const NET_ENTRIES: [&str; 18] = [
    "accounts.json",
    "audit",
    "audit-tampered",
    "client",
    "clients",
    "endpoints.json",
    "genesis.toml",
    "byzantine.json",
    "manifest.toml",
    "model.link",
    "models",
    "monitoring",
    "nodes",
    "plan.json",
    "proof.json",
    "supervisor.lock",
    "supervisor.log",
    "supervisor.sock",
];

/// The lock, released when it is dropped.
#[derive(Debug)]
pub(crate) struct NetLock {
    dir: NetDir,
    _lock: File,
}

impl NetLock {
    /// Acquires the lock for the testnet in this folder.
    ///
    /// # Errors
    /// A [`Problem`] with the holder's pid if another process has it.
    pub(crate) fn acquire(dir: &NetDir) -> Result<Self> {
        let name = dir.name();
        let path = dir.path().with_file_name(format!(".{name}.lock"));
        let Some(mut lock) = try_lock(&path).map_err(error::from_io)? else {
            let holder = fs::read_to_string(&path).unwrap_or_default();
            let detail = format!("another command is using `{name}`, pid {}", holder.trim());
            let hint = "`palisade testnet status` shows the testnet once it is up";
            return Err(error::unavailable(detail, hint).into());
        };
        // The pid is only for error messages, so a failed write is ignored.
        drop(lock::write_holder(&mut lock, &std::process::id().to_string()));
        // Keeps the testnets out of the user's repository. They work without it.
        let ignore_file = path.with_file_name(".gitignore");
        if !ignore_file.exists() {
            drop(fs::write(ignore_file, "*\n"));
        }
        Ok(Self { dir: dir.clone(), _lock: lock })
    }

    /// Checks that the folder is empty or missing.
    ///
    /// # Errors
    /// A [`Problem`] with the path. It suggests `--fresh` only if the folder contains a testnet.
    pub(crate) fn require_empty(&self) -> Result<()> {
        let entries = self.entries()?;
        if entries.is_empty() {
            return Ok(());
        }
        let path = self.dir.path().display();
        if self.is_net(&entries) {
            let detail = format!("{path} contains a testnet without plan.json");
            let hint = "restore plan.json, or start anew with `palisade testnet up --fresh`";
            return Err(error::unavailable(detail, hint).into());
        }
        Err(self.not_a_net_error(&entries).into())
    }

    /// Whether the folder has nothing but what nodes wrote in the instant after their testnet was deleted.
    pub(crate) fn has_only_leftovers(&self) -> bool {
        let is_leftover = |node: std::io::Result<fs::DirEntry>| {
            node.is_ok_and(|node| !node.path().join("keys").exists())
        };
        self.entries().is_ok_and(|entries| entries == ["nodes"])
            && fs::read_dir(self.dir.file("nodes")).is_ok_and(|mut nodes| nodes.all(is_leftover))
    }

    /// Stops the testnet if it runs, and removes its folder.
    ///
    /// # Errors
    /// A [`Problem`] with the path if the folder contains no testnet, or cannot be removed.
    pub(crate) fn remove_net(&self) -> Result<()> {
        let entries = self.entries()?;
        if !self.dir.path().exists() {
            return Ok(());
        }
        if !entries.is_empty() && !self.is_net(&entries) {
            return Err(self.not_a_net_error(&entries).into());
        }
        stop_net(&self.dir)?;
        let removed = remove_folder(self.dir.path());
        let context = || format!("cannot remove {}", self.dir.path().display());
        removed.with_context(context).map_err(error::from_io)
    }

    /// Writes a new testnet into an empty folder. If that fails, removes the folder again.
    ///
    /// # Errors
    /// As [`NetSetup::write`].
    pub(crate) fn create_net(&self, setup: &NetSetup<'_>) -> Result<Net> {
        self.require_empty()?;
        let written = setup.write();
        if written.is_err() {
            // Ignore errors, because `--fresh` can remove remaining files later.
            drop(fs::remove_dir_all(self.dir.path()));
        }
        written?;
        Net::open(self.dir.clone())
    }

    /// Names of the entries in the folder; none if it does not exist.
    fn entries(&self) -> Result<Vec<String>> {
        let listed = match fs::read_dir(self.dir.path()) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
            listed => listed.and_then(Iterator::collect::<std::io::Result<Vec<_>>>),
        };
        let context = || format!("cannot read {}", self.dir.path().display());
        let listed = listed.with_context(context).map_err(error::from_io)?;
        let name = |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
        let mut names: Vec<String> = listed.into_iter().map(name).collect();
        names.sort();
        Ok(names)
    }

    /// Whether the folder contains a testnet, which can be partly written or partly removed.
    fn is_net(&self, entries: &[String]) -> bool {
        let has = |name: &str| self.dir.file(name).exists();
        (has("plan.json") && has("nodes")) || entries.iter().all(|entry| is_net_entry(entry))
    }

    fn not_a_net_error(&self, entries: &[String]) -> Problem {
        let foreign = entries.iter().find(|entry| !is_net_entry(entry));
        let detail = format!(
            "{} is not a testnet: it contains {:?}",
            self.dir.path().display(),
            foreign.map_or("", String::as_str)
        );
        error::unavailable(detail, "choose another name, or move that folder away")
    }
}

/// Removes the folder of a testnet with everything in it.
fn remove_folder(path: &Path) -> std::io::Result<()> {
    for entry in entries_to_remove(path)? {
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    fs::remove_dir(path)
}

/// Lists the entries of a folder, with `nodes` and `plan.json` last. This order ensures that
/// [`NetLock::is_net`] still recognizes the folder after an interrupted removal.
fn entries_to_remove(path: &Path) -> std::io::Result<Vec<fs::DirEntry>> {
    let mut entries = fs::read_dir(path)?.collect::<std::io::Result<Vec<_>>>()?;
    entries.sort_by_key(|entry| {
        let name = entry.file_name();
        (name == "plan.json", name == "nodes")
    });
    Ok(entries)
}

fn is_net_entry(entry: &str) -> bool {
    // The database has several files, whose names all begin with its own.
    NET_ENTRIES.contains(&entry)
        || entry.starts_with(palisade_sdk::testnet::DATABASE_FILE)
        || palisade_fs::destination_of(Path::new(entry)).is_some()
}

fn try_lock(path: &Path) -> Result<Option<File>> {
    let context = || format!("cannot create {}", path.display());
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent).with_context(context)?;
    }
    lock::try_lock(path).with_context(context)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn locked_folder(entries: &[&str]) -> (tempfile::TempDir, NetLock) {
        let folder = tempfile::tempdir().unwrap();
        let dir = NetDir::at(folder.path().join("n"));
        for entry in entries {
            fs::create_dir_all(dir.path()).unwrap();
            fs::write(dir.file(entry), "x").unwrap();
        }
        let net_lock = NetLock::acquire(&dir).unwrap();
        (folder, net_lock)
    }

    fn command_error(result: Result<()>) -> Problem {
        let error = result.unwrap_err();
        let error = error.downcast_ref::<Problem>().unwrap().clone();
        assert_eq!(error.exit_code, 4);
        error
    }

    #[test]
    fn a_folder_with_foreign_files_is_not_removed() {
        for entries in [
            &["important.txt"][..],
            &["important.txt", "supervisor.lock"],
            &["plan.json", "important.txt"],
        ] {
            let (_folder, net_lock) = locked_folder(entries);
            assert!(command_error(net_lock.require_empty()).detail.contains("/n is not a testnet"));
            assert!(command_error(net_lock.remove_net()).detail.contains("important.txt"));
            assert!(net_lock.dir.file("important.txt").exists());
        }
    }

    #[test]
    fn a_net_without_a_plan_is_removed_only_on_request() {
        let (_folder, net_lock) = locked_folder(&["nodes", "genesis.toml", ".plan.json.tmp-1"]);
        assert!(command_error(net_lock.require_empty()).hint.contains("--fresh"));
        net_lock.remove_net().unwrap();
        assert!(!net_lock.dir.path().exists());
        net_lock.require_empty().unwrap();
        net_lock.remove_net().unwrap();
    }

    #[test]
    fn a_node_that_has_its_keys_is_no_leftover() {
        let (_folder, net_lock) = locked_folder(&[]);
        fs::create_dir_all(net_lock.dir.home("alice").join("data/history")).unwrap();
        assert!(net_lock.has_only_leftovers());
        fs::create_dir_all(net_lock.dir.home("bob").join("keys")).unwrap();
        assert!(!net_lock.has_only_leftovers());
    }

    /// Interrupts the removal before each entry. `a-new-file` is not in [`NET_ENTRIES`].
    #[test]
    fn interrupted_removal_can_be_repeated() {
        let entries = ["a-new-file", "nodes", "plan.json", "supervisor.log"];
        for removed in 0..=entries.len() {
            let (_folder, net_lock) = locked_folder(&entries);
            let to_remove = entries_to_remove(net_lock.dir.path()).unwrap();
            for entry in &to_remove[..removed] {
                fs::remove_file(entry.path()).unwrap();
            }
            net_lock.remove_net().unwrap();
            assert!(!net_lock.dir.path().exists());
        }
    }

    /// The demo's folder can be removed even without its `plan.json`.
    #[test]
    fn files_of_the_demo_are_recognized() {
        let entries = ["audit-tampered", "models", "nodes", "proof.json"];
        let (_folder, net_lock) = locked_folder(&entries);
        net_lock.remove_net().unwrap();
    }

    #[test]
    fn the_lock_is_exclusive() {
        let (_folder, net_lock) = locked_folder(&[]);
        let busy = command_error(NetLock::acquire(&net_lock.dir).map(drop));
        assert!(busy.detail.contains(&std::process::id().to_string()), "{busy}");
        let dir = net_lock.dir.clone();
        drop(net_lock);
        NetLock::acquire(&dir).unwrap();
    }
}
