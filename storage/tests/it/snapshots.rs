//! Goal: a snapshot of the state is written atomically, does not delay commits, and is never read
//! if it is damaged. Method: write snapshots directly and through the storage handle, and damage
//! each of their files.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{Receiver, Sender, channel};

use palisade_protocol::snapshot::{Leaf, SnapshotManifest};
use palisade_protocol::units::{ByteLen, Height};
use palisade_storage::request::SnapshotOutcome;
use palisade_storage::snapshots::{
    LeafSource, SNAPSHOTS_KEPT, SnapshotDownload, SnapshotStore, SnapshotStoreError,
};
use parking_lot::Mutex;

use crate::setup::{chain, commit, home, noise, open, open_with_snapshot_outcomes, state};

/// Leaves that fill about four chunks, different at each height.
fn leaves(height: u64) -> Vec<Leaf> {
    let leaf = |index: u64| {
        let key = [vec![1, 1], index.to_be_bytes().to_vec()].concat();
        (key, noise(height + index, 1_000))
    };
    (0..1_000).map(leaf).collect()
}

fn write(store: &SnapshotStore, height: u64) -> Result<(), SnapshotStoreError> {
    let is_stopping = AtomicBool::new(false);
    store.write(&state(height).meta, leaves(height).into_iter(), &is_stopping)
}

/// All leaves of a stored snapshot.
fn read(
    store: &SnapshotStore,
    manifest: &SnapshotManifest,
) -> Result<Vec<Leaf>, SnapshotStoreError> {
    store.leaves(manifest).collect()
}

fn heights(store: &SnapshotStore) -> Vec<u64> {
    let manifests = store.manifests();
    manifests.iter().map(|manifest| manifest.height.0).collect()
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn the_newest_snapshots_are_kept_and_found_again() {
    let dir = tempfile::tempdir().unwrap();
    let store = SnapshotStore::open(&dir.path().join("snapshots"), chain(), ByteLen::ZERO);
    assert!(heights(&store).is_empty());
    for height in [10, 20, 30, 40, 50] {
        write(&store, height).unwrap();
    }
    let reopened = SnapshotStore::open(&dir.path().join("snapshots"), chain(), ByteLen::ZERO);
    for store in [store, reopened] {
        assert_eq!(heights(&store), [50, 40, 30]);
        for manifest in store.manifests() {
            let height = manifest.height.0;
            let meta = state(height).meta;
            assert_eq!((manifest.block, manifest.root), (meta.block, meta.root));
            assert!(manifest.chunks.len() > 2);
            assert_eq!(read(&store, &manifest).unwrap(), leaves(height));
        }
    }
    assert_eq!(files(&dir.path().join("snapshots")).len(), SNAPSHOTS_KEPT);
    let other = palisade_protocol::digest::ChainId::of_genesis(b"another chain");
    let other = SnapshotStore::open(&dir.path().join("snapshots"), other, ByteLen::ZERO);
    assert!(heights(&other).is_empty());
}

#[test]
fn damaged_snapshots_are_not_read() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("10");
    write(&SnapshotStore::open(dir.path(), chain(), ByteLen::ZERO), 10).unwrap();
    for file in files(&path) {
        let intact = fs::read(&file).unwrap();
        let mut flipped = intact.clone();
        flipped[intact.len() / 2] ^= 1;
        for damaged in [flipped, intact[..intact.len() - 1].to_vec(), Vec::new()] {
            fs::write(&file, damaged).unwrap();
            let store = SnapshotStore::open(dir.path(), chain(), ByteLen::ZERO);
            let is_read = store.manifests().iter().any(|m| read(&store, m).is_ok());
            assert!(!is_read, "{}", file.display());
            if !path.exists() {
                // The open removed the snapshot, because its manifest was damaged.
                assert!(heights(&store).is_empty());
                write(&store, 10).unwrap();
            }
        }
        fs::write(&file, intact).unwrap();
    }
    let store = SnapshotStore::open(dir.path(), chain(), ByteLen::ZERO);
    assert_eq!(read(&store, &store.manifests()[0]).unwrap(), leaves(10));
    store.remove(Height(10));
    assert!(!path.exists() && heights(&store).is_empty());
}

#[test]
fn unfinished_snapshots_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    let store = SnapshotStore::open(dir.path(), chain(), ByteLen::ZERO);
    let stopping = AtomicBool::new(true);
    let stopped = store.write(&state(1).meta, leaves(1).into_iter(), &stopping);
    assert!(matches!(stopped, Err(SnapshotStoreError::Stopping)));
    assert_eq!((heights(&store).len(), files(dir.path()).len()), (0, 1));
    let store = SnapshotStore::open(dir.path(), chain(), ByteLen::ZERO);
    write(&store, 2).unwrap();
    assert_eq!(files(dir.path()), [dir.path().join("2")]);
}

/// Goal: a node that joins the chain from a peer's snapshot resumes an interrupted download.
/// Method: store two chunks, damage the second one, and resume. Only the first one is reused.
#[test]
fn chunks_of_an_interrupted_join_are_kept() {
    let from = tempfile::tempdir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let peer_store = SnapshotStore::open(from.path(), chain(), ByteLen::ZERO);
    write(&peer_store, 10).unwrap();
    let manifest = peer_store.manifests()[0].clone();
    let store = SnapshotStore::open(to.path(), chain(), ByteLen::ZERO);
    let (mut writer, stored) = SnapshotDownload::resume(&store).unwrap();
    assert!(stored.is_empty());
    for hash in &manifest.chunks[..2] {
        writer.add_chunk(&peer_store.chunk(hash).unwrap()).unwrap();
    }
    let unfinished = to.path().join("unfinished");
    fs::write(unfinished.join(manifest.chunks[1].to_string()), b"half").unwrap();

    let store = SnapshotStore::open(to.path(), chain(), ByteLen::ZERO);
    let (mut writer, stored) = SnapshotDownload::resume(&store).unwrap();
    assert_eq!(stored, BTreeSet::from([manifest.chunks[0]]));
    assert!(writer.leaves(&manifest).any(|leaf| leaf.is_err()));
    for hash in &manifest.chunks[1..] {
        writer.add_chunk(&peer_store.chunk(hash).unwrap()).unwrap();
    }
    let fetched: Result<Vec<Leaf>, _> = writer.leaves(&manifest).collect();
    assert_eq!(fetched.unwrap(), leaves(10));
    writer.add_chunk(b"of another list").unwrap();
    writer.finish((*manifest).clone()).unwrap();
    assert_eq!(files(&to.path().join("10")).len(), manifest.chunks.len() + 1);
    assert_eq!(heights(&store), [10]);
    assert_eq!(read(&store, &manifest).unwrap(), leaves(10));
}

/// A state whose `leaves` blocks until the sender of the channel is dropped.
struct BlockedSource(Receiver<()>);

impl LeafSource for BlockedSource {
    fn leaves(&self) -> Box<dyn Iterator<Item = Leaf> + '_> {
        assert!(self.0.recv().is_err());
        Box::new(leaves(7).into_iter())
    }
}

#[test]
fn commits_do_not_wait_for_a_snapshot() {
    let home = home();
    let (storage, outcomes) = open_with_snapshot_outcomes(home.path());
    let handle = storage.handle();
    let (release, blocked) = channel();
    let source = Box::new(BlockedSource(blocked));
    commit(&handle, 1..=7);
    handle.write_snapshot(state(7).meta, source).unwrap();
    commit(&handle, 8..=20);
    assert!(heights(handle.snapshots()).is_empty());
    drop(release);
    assert_eq!(outcomes.recv().unwrap(), SnapshotOutcome::Written);
    assert_eq!(heights(handle.snapshots()), [7]);
    storage.close().unwrap();
}

/// A state with infinitely many leaves. Closes the channel when the first leaf is read.
struct EndlessSource(Mutex<Option<Sender<()>>>);

impl LeafSource for EndlessSource {
    fn leaves(&self) -> Box<dyn Iterator<Item = Leaf> + '_> {
        Box::new((0_u64..).map(move |index| {
            drop(self.0.lock().take());
            (index.to_be_bytes().to_vec(), vec![1; 30_000])
        }))
    }
}

#[test]
fn closing_does_not_wait_for_a_snapshot() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    let (sender, began) = channel();
    let source = Box::new(EndlessSource(Mutex::new(Some(sender))));
    let handle = storage.handle();
    commit(&handle, 1..=7);
    handle.write_snapshot(state(7).meta, source).unwrap();
    assert!(began.recv().is_err());
    storage.close().unwrap();
    assert!(heights(handle.snapshots()).is_empty());
}
