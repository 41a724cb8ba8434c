//! Goal: damage to the write-ahead log never keeps a node from starting, and consensus gets all entries
//! of the open height or none. Method: vote at three heights, commit two, and flip a bit in each vote
//! in turn.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, io};

use palisade_protocol::signing::Step;
use palisade_protocol::units::Height;
use palisade_storage::Durability;
use palisade_storage::file_system::{FileHandle, FileSystem, OsFileSystem};
use palisade_storage::wal::WalEntry;
use tempfile::TempDir;

use crate::setup::{ask, commit, config, home, mark, open, open_with, recover};

fn vote(height: u64, step: Step) -> WalEntry {
    let bytes = format!("vote {height} {step:?}").into_bytes();
    WalEntry::Own { mark: mark(height, 0, step, &bytes), bytes }
}

fn votes_of_three_heights() -> Vec<WalEntry> {
    (1..=3)
        .flat_map(|height| [Step::Prevote, Step::Precommit].map(|step| vote(height, step)))
        .collect()
}

/// A home with these votes and two blocks, in whose log the vote with the index `damaged` has a wrong bit.
fn damaged_home(votes: &[WalEntry], damaged: usize) -> TempDir {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    let handle = storage.handle();
    for vote in votes {
        ask(|reply| handle.append_wal(vec![vote.clone()], Durability::Now, reply)).unwrap();
    }
    commit(&handle, 1..=2);
    storage.close().unwrap();

    let segment = home.path().join("data/wal/0000000001.plsr");
    let mut bytes = fs::read(&segment).unwrap();
    let payload = votes[damaged].payload();
    let at = bytes.windows(payload.len()).position(|found| found == payload).unwrap();
    bytes[at] ^= 1;
    fs::write(&segment, bytes).unwrap();
    home
}

/// Allows this many changes of names in the directories of the log. All later ones fail, as if the
/// process had died.
#[derive(Debug)]
struct DyingFileSystem(AtomicUsize);

impl DyingFileSystem {
    fn change(&self, path: &Path) -> io::Result<()> {
        if !path.to_str().unwrap().contains("data/wal") {
            return Ok(());
        }
        let left = self.0.fetch_update(Ordering::SeqCst, Ordering::SeqCst, |it| it.checked_sub(1));
        left.map(drop).map_err(|_| io::Error::other("the process has died"))
    }
}

impl FileSystem for DyingFileSystem {
    fn create(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        self.change(path)?;
        OsFileSystem.create(path)
    }
    fn open(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        OsFileSystem.open(path)
    }
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        OsFileSystem.read(path)
    }
    fn names(&self, dir: &Path) -> io::Result<Vec<String>> {
        OsFileSystem.names(dir)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(from)?;
        OsFileSystem.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        OsFileSystem.remove(path)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        OsFileSystem.sync_dir(dir)
    }
}

#[test]
fn a_crash_during_the_repair_loses_nothing_of_the_open_height() {
    let votes = votes_of_three_heights();
    for changes in 0.. {
        let home = damaged_home(&votes, 0);
        let mut dying = config(home.path());
        dying.fs = Arc::new(DyingFileSystem(AtomicUsize::new(changes)));
        let has_opened = open_with(dying, home.path()).is_ok();
        let recovered = recover(home.path());
        let entries: Vec<WalEntry> = recovered.wal.into_iter().map(|it| it.entry).collect();
        assert_eq!(entries, votes[4..], "after {changes} changes");
        if has_opened {
            break;
        }
    }
}

#[test]
fn the_open_height_survives_damage_before_the_last_committed_vote() {
    let votes = votes_of_three_heights();
    let open_height = &votes[4..];
    let last = votes[5].mark().unwrap().point;
    for damaged in 0..5 {
        let home = damaged_home(&votes, damaged);
        // The second start finds the log that the first one has written.
        for _ in 0..2 {
            let (_storage, recovered) = open(home.path()).unwrap();
            let entries: Vec<WalEntry> = recovered.wal.into_iter().map(|it| it.entry).collect();
            assert_eq!(entries, if damaged < 3 { open_height } else { &[] }, "vote {damaged}");
            assert_eq!(recovered.last_signed.unwrap().point, last);
            assert_eq!(recovered.tip.unwrap().height, Height(2));
        }
        assert!(home.path().join("data/wal.bad-1").exists());
    }
}

#[test]
fn a_diverged_state_is_discarded_once_with_its_log() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    commit(&storage.handle(), 1..=2);
    let own = vec![vote(3, Step::Prevote)];
    ask(|reply| storage.handle().append_wal(own, Durability::Now, reply)).unwrap();
    storage.close().unwrap();
    palisade_storage::maintenance::mark_diverged(&home.path().join("data")).unwrap();

    let (storage, recovered) = open(home.path()).unwrap();
    assert_eq!((recovered.state.meta, recovered.wal), (None, vec![]));
    assert_eq!(recovered.tip.unwrap().height, Height(2));
    assert_eq!(recovered.last_signed.unwrap().point.height, Height(3));
    storage.close().unwrap();
    drop(open(home.path()).unwrap());
    assert!(!home.path().join("data/state.bad-2").exists());
}
