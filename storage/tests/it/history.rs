//! Goal: the hashes of the history outlast pruning, crashes and jumps, and no false one is ever read.
//! Method: commit made-up blocks, change the files, and compare with a tree in memory.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use palisade_protocol::digest::Digest;
use palisade_protocol::history::{Checkpoint, block_leaf, results_root};
use palisade_protocol::merkle::{Frontier, MerkleTree, Subtree};
use palisade_protocol::snapshot::Leaf;
use palisade_protocol::tiles::Tile;
use palisade_protocol::units::Height;
use palisade_storage::archive::{ArchiveError, PageStart};
use palisade_storage::chain_index::{BlockResults, IndexRows};
use palisade_storage::history::{HistoryError, HistoryStore, checkpoint_in, copy_verified};
use palisade_storage::maintenance::{StoppedData, back_up};
use palisade_storage::request::SnapshotOutcome;
use palisade_storage::snapshots::LeafSource;
use palisade_storage::{HomeLock, Storage};

use crate::setup::{ask, block, chain, config, home, open_with_blocks_kept, state};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Large enough for three levels of tiles.
static TREE: LazyLock<MerkleTree> = LazyLock::new(|| MerkleTree::new(leaves(66_000)));

fn leaves(size: u64) -> Vec<Digest> {
    (1..=size).map(|height| block_leaf(&block(height).id, &results_root(&[]))).collect()
}

fn frontier(size: u64) -> Frontier {
    Frontier::read(size, |subtree| TREE.get(subtree).ok_or(())).unwrap()
}

fn true_tile(tile: Tile) -> Vec<u8> {
    let level = u32::from(tile.level) * 8;
    let indexes = (tile.index * 256..).take(tile.width.into());
    indexes.flat_map(|index| TREE.get(Subtree { level, index }).unwrap().0).collect()
}

fn folder(home: &Path) -> PathBuf {
    home.join("data/history")
}

fn write_mirror(dir: &Path, size: u64) {
    for tile in Tile::all(size) {
        let path = dir.join(tile.to_string());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        palisade_fs::replace_unsynced(&path, &true_tile(tile), palisade_fs::Access::Shared)
            .unwrap();
    }
}

fn assert_is_mirror(dir: &Path, size: u64) {
    assert_eq!(checkpoint_in(dir), Some(Checkpoint::of(&frontier(size))));
    for tile in Tile::all(size) {
        assert!(fs::read(dir.join(tile.to_string())).ok() == Some(true_tile(tile)), "{tile}");
    }
}

fn wait_until(condition: impl Fn() -> bool) {
    let started = palisade_clock::now();
    while !condition() {
        assert!(started.elapsed() < TIMEOUT);
        std::thread::sleep(Duration::from_millis(10));
    }
}

struct OneLeaf;

impl LeafSource for OneLeaf {
    fn leaves(&self) -> Box<dyn Iterator<Item = Leaf> + '_> {
        Box::new([(vec![1], vec![2])].into_iter())
    }
}

struct OpenHistory {
    storage: Storage,
    history: HistoryStore,
    snapshots: Receiver<SnapshotOutcome>,
}

impl OpenHistory {
    fn start(home: &Path, height: u64) -> Self {
        let (storage, snapshots) = open_with_blocks_kept(home, Some(1));
        let history = storage.handle().history().clone();
        history.start(Height(height), &frontier(height));
        Self { storage, history, snapshots }
    }

    /// Starts with the state of a snapshot, and so without any indexed block.
    fn join(home: &Path, height: u64) -> Self {
        let (storage, _) = open_with_blocks_kept(home, None);
        let handle = storage.handle();
        handle.blocks().keep_from(Height(height)).unwrap();
        ask(|reply| handle.reset_state(reply)).unwrap();
        ask(|reply| handle.load_state(Vec::new(), Some(state(height).meta), reply)).unwrap();
        ask(|reply| handle.backfill_index(IndexRows::default(), Height::ZERO, reply)).unwrap();
        drop((storage, handle));
        Self::start(home, height)
    }

    /// The blocks are large, so that a few of them fill a segment that can be pruned.
    fn commit_through(&self, last: u64) {
        let handle = self.storage.handle();
        for height in self.history.size() + 1..=last {
            let mut block = block(height);
            let mut commit = state(height);
            block.block.resize(256 << 10, 0);
            let results = BlockResults {
                block: block.id,
                before: frontier(height - 1),
                results_root: results_root(&[]),
                statements: Arc::default(),
            };
            commit.index.block(Height(height), &[], BTreeMap::new(), results);
            ask(|reply| handle.commit_block(block, commit, reply)).unwrap();
        }
        assert!(handle.index().wait_for(Height(last), TIMEOUT));
    }

    /// Returns the first height that is kept afterwards.
    fn prune(&self) -> u64 {
        let handle = self.storage.handle();
        handle.write_snapshot(state(self.history.size()).meta, Box::new(OneLeaf)).unwrap();
        assert_eq!(self.snapshots.recv().unwrap(), SnapshotOutcome::Written);
        handle.blocks().first().0
    }

    fn assert_paths(&self, indexes: impl IntoIterator<Item = u64>) {
        for index in indexes {
            for size in [index + 1, self.history.size()] {
                let expected = Checkpoint::of(&frontier(size));
                assert_eq!(self.history.path(index, size).unwrap().checkpoint(), Some(expected));
                assert_eq!(self.history.checkpoint(size).unwrap(), expected);
            }
        }
    }

    /// Supplies each tile that the node asks for, after false ones. Returns their names.
    fn fetch(&self) -> Vec<String> {
        let mut fetched = Vec::new();
        while self.history.missing_tiles() > 0 {
            for tile in self.history.repair(64).unwrap() {
                let bytes = true_tile(tile);
                let flipped = [&[!bytes[0]], &bytes[1..]].concat();
                for forged in [&flipped, &bytes[32..], &[&bytes[..], &[0; 32]].concat()] {
                    assert!(matches!(
                        self.history.insert(tile, forged),
                        Err(HistoryError::Mismatch(_))
                    ));
                }
                self.history.insert(tile, &bytes).unwrap();
                fetched.push(tile.to_string());
            }
        }
        fetched
    }
}

#[test]
fn the_folder_is_a_mirror_while_the_node_runs_and_after_it_stops() {
    let home = home();
    let dir = folder(home.path());
    write_mirror(&dir, 250);
    let node = OpenHistory::join(home.path(), 250);
    node.commit_through(258);
    node.assert_paths([0, 249, 255, 256, 257]);
    for tile in (1..=258).flat_map(Tile::all) {
        assert_eq!(node.history.tile(tile).unwrap(), true_tile(tile));
    }
    for (level, index, width) in [(0, 1, 3), (0, 0, 0), (0, 0, 257), (255, 0, 1), (0, 1 << 56, 1)] {
        let read = node.history.tile(Tile { level, index, width });
        assert!(matches!(read, Err(HistoryError::Unknown { size: 258 })));
    }
    wait_until(|| checkpoint_in(&dir).is_some_and(|it| it.size == 258));
    assert_is_mirror(&dir, 258);
    node.commit_through(260);
    drop(node);
    assert_is_mirror(&dir, 260);
    for superseded in ["tile/0/000.p", "tile/0/001.p/2"] {
        assert!(!dir.join(superseded).exists(), "{superseded}");
    }
}

#[test]
fn a_joined_node_proves_its_blocks_at_once_and_fetches_the_rest() {
    let home = home();
    let node = OpenHistory::join(home.path(), 65_530);
    assert!(node.history.missing_tiles() > 0);
    // The tree outgrows these partial tiles before they arrive.
    let requested = node.history.repair(64).unwrap();
    node.commit_through(65_540);
    node.history.flush().unwrap();
    node.assert_paths(65_530..65_540);
    assert!(matches!(node.history.path(9, 65_540), Err(HistoryError::Missing(_))));
    wait_until(|| node.history.missing_tiles() == 257);
    for tile in requested {
        node.history.insert(tile, &true_tile(tile)).unwrap();
    }
    node.fetch();
    node.assert_paths([0, 9, 40_000, 65_529]);
    drop(node);
    assert_is_mirror(&folder(home.path()), 65_540);
}

#[test]
fn a_jump_by_snapshot_fetches_only_the_skipped_tiles() {
    let home = home();
    write_mirror(&folder(home.path()), 600);
    let node = OpenHistory::join(home.path(), 1_030);
    let mut fetched = node.fetch();
    fetched.sort();
    assert_eq!(fetched, ["tile/0/002", "tile/0/003", "tile/0/004.p/6", "tile/1/000.p/4"]);
    node.assert_paths([0, 599, 600, 1_029]);
}

#[test]
fn damaged_tiles_are_found_and_never_served() {
    let home = home();
    let dir = folder(home.path());
    write_mirror(&dir, 5_000);
    fs::write(dir.join("tile/0/015"), [7; 8_192]).unwrap();
    let node = OpenHistory::join(home.path(), 5_000);
    wait_until(|| node.history.missing_tiles() == 1);
    assert!(!dir.join("tile/0/015").exists());
    assert_eq!(node.fetch(), ["tile/0/015"]);

    fs::copy(dir.join("tile/0/001"), dir.join("tile/0/002")).unwrap();
    let read = node.history.tile("tile/0/002.p/9".parse().unwrap());
    assert!(matches!(read, Err(HistoryError::Missing(_))));
    assert_eq!(node.fetch(), ["tile/0/002"]);

    fs::write(dir.join("tile/1/000.p/19"), [7; 19 * 32]).unwrap();
    node.history.flush().unwrap();
    assert_is_mirror(&dir, 5_000);
}

/// The power cut takes every file that was not synced, after blocks of a partial tile were pruned.
#[test]
fn a_power_cut_loses_no_leaf() {
    let home = home();
    let dir = folder(home.path());
    write_mirror(&dir, 512);
    let node = OpenHistory::join(home.path(), 512);
    node.commit_through(530);
    assert!(node.prune() > 520);
    let synced = fs::read(dir.join("unfinished/2")).unwrap();
    node.commit_through(535);
    drop(node);
    fs::write(dir.join("unfinished/2"), synced).unwrap();
    for unsynced in ["checkpoint", "tile/0/002.p/23", "tile/1/000.p/2"] {
        fs::write(dir.join(unsynced), []).unwrap();
    }
    let node = OpenHistory::start(home.path(), 535);
    assert_eq!(node.storage.handle().index().block_results(Height(514)).unwrap(), None);
    assert_is_mirror(&dir, 535);
}

#[test]
fn blocks_are_not_pruned_while_their_leaves_cannot_be_written() {
    let home = home();
    fs::write(folder(home.path()), []).unwrap();
    let node = OpenHistory::start(home.path(), 0);
    node.commit_through(20);
    assert_eq!(node.prune(), 1);
    node.assert_paths(0..20);
}

/// No node of a successor has the old tiles until an operator copies them in. They end with blocks
/// that the successor has dropped, and its own first blocks are pruned by then.
#[test]
fn a_folder_refills_the_tile_that_a_successor_continues() {
    let home = home();
    let dir = folder(home.path());
    let node = OpenHistory::join(home.path(), 500);
    node.commit_through(530);
    assert!(node.prune() > 512);
    drop(node);
    let node = OpenHistory::join(home.path(), 530);
    write_mirror(&dir, 256);
    let old = [true_tile("tile/0/001.p/244".parse().unwrap()), vec![7; 3 * 32]].concat();
    fs::create_dir_all(dir.join("tile/0/001.p")).unwrap();
    fs::write(dir.join("tile/0/001.p/247"), old).unwrap();
    assert_eq!(node.fetch(), [""; 0]);
    node.assert_paths([0, 499, 500, 511, 529]);
}

#[test]
fn a_successor_copies_exactly_the_history_of_its_genesis() {
    let old = tempfile::tempdir().unwrap();
    write_mirror(old.path(), 760);
    let copy = |size, last_leaves: &[Digest]| {
        let new = tempfile::tempdir().unwrap();
        (
            copy_verified(old.path(), new.path(), &frontier(size), last_leaves, &mut drop).unwrap(),
            new,
        )
    };
    for (size, last_leaves) in [(760, &[][..]), (500, &[]), (770, &leaves(770)[760..])] {
        let (missing, new) = copy(size, last_leaves);
        assert_eq!(missing, 0);
        assert_is_mirror(new.path(), size);
        assert_eq!(new.path().join("tile/0/001").exists(), size >= 512);
    }
    fs::write(old.path().join("tile/0/000"), [7; 8_192]).unwrap();
    let (missing, new) = copy(760, &[]);
    assert_eq!((missing, new.path().join("tile/0/000").exists()), (1, false));
}

/// The node moves on and removes its partial tiles after the backup has copied its checkpoint.
#[test]
fn a_backup_of_a_running_node_is_a_mirror_and_is_restored() {
    let backup = home();
    let other = home();
    let home = home();
    write_mirror(&folder(home.path()), 510);
    let mut running = Some(OpenHistory::join(home.path(), 510));
    let mut move_on = |_| {
        if let Some(node) = running.take_if(|_| checkpoint_in(&folder(backup.path())).is_some()) {
            node.commit_through(515);
        }
    };
    back_up(&home.path().join("data"), &backup.path().join("data"), &mut move_on).unwrap();
    assert_is_mirror(&folder(backup.path()), 515);

    let lock = HomeLock::acquire(other.path()).unwrap();
    let config = config(other.path());
    let data =
        StoppedData { dir: config.data, chain: chain(), segments: config.segments, lock: &lock };
    data.restore(&backup.path().join("data"), &mut drop).unwrap();
    data.reset(&other.path().join("former")).unwrap();
    assert_is_mirror(&folder(other.path()), 515);
}

/// The backup is made while the node runs, so it has only what was durable before the blocks were pruned.
#[test]
fn the_archive_outlasts_pruning_a_restore_and_a_reset() {
    const TIP: u64 = 34;
    let running = home();
    let node = OpenHistory::start(running.path(), 0);
    node.commit_through(TIP);
    assert!(node.prune() > 1);
    let backup = home();
    back_up(&running.path().join("data"), &backup.path().join("data"), &mut drop).unwrap();

    let other = home();
    let lock = HomeLock::acquire(other.path()).unwrap();
    let config = config(other.path());
    let data =
        StoppedData { dir: config.data, chain: chain(), segments: config.segments, lock: &lock };
    data.restore(&backup.path().join("data"), &mut drop).unwrap();
    data.reset(&other.path().join("former")).unwrap();
    drop(lock);
    write_mirror(&folder(other.path()), 50);
    let node = OpenHistory::join(other.path(), 50);
    node.commit_through(53);

    let checkpoint = Checkpoint::of(&frontier(53));
    for (first, count) in [(0, TIP), (50, 3)] {
        let page = node.history.archive_page(PageStart::Index(first), checkpoint.size).unwrap();
        assert!(page.is_part_of(&checkpoint));
        assert_eq!((page.before.size(), page.blocks.len() as u64), (first, count));
    }
    let skipped = node.history.archive_page(PageStart::Index(TIP), checkpoint.size);
    let Err(HistoryError::Archive(ArchiveError::Gap { blocks, .. })) = skipped else {
        panic!("{skipped:?}");
    };
    assert_eq!(blocks, TIP..50);
    wait_until(|| node.history.statement_gap_blocks() == 50 - TIP);
    assert_eq!(node.history.newest_archive_page(TIP..50), None);
    let newest = node.history.newest_archive_page(7..50).unwrap();
    assert_eq!((newest.before.size(), newest.path.index), (7, TIP - 1));
}

#[test]
fn a_node_that_has_joined_reports_the_statements_before_its_snapshot_at_once() {
    let home = home();
    let node = OpenHistory::join(home.path(), 500);
    assert_eq!(node.history.statement_gap_blocks(), 500);
    assert!(matches!(node.history.may_fill(&(0..300)), Err(HistoryError::Missing(_))));
    node.commit_through(501);
    node.fetch();
    node.history.may_fill(&(0..300)).unwrap();
}

/// A rebuild of the index waits for every block from the first height on, and nothing is pruned meanwhile.
#[test]
fn a_node_that_has_lost_its_first_height_expects_only_blocks_that_it_would_keep() {
    const TIP: u64 = 34;
    let home = home();
    let node = OpenHistory::start(home.path(), 0);
    node.commit_through(TIP);
    let lowest = node.prune();
    assert!((2..TIP - 1).contains(&lowest), "{lowest}");
    drop(node);
    fs::write(home.path().join("data/blocks/first"), "").unwrap();

    for (blocks_kept, first) in [(None, 1), (Some(TIP), 1), (Some(1), lowest)] {
        let (storage, snapshots) = open_with_blocks_kept(home.path(), blocks_kept);
        let handle = storage.handle();
        ask(|reply| handle.backfill_index(IndexRows::default(), Height(TIP), reply)).unwrap();
        handle.write_snapshot(state(TIP).meta, Box::new(OneLeaf)).unwrap();
        assert_eq!(snapshots.recv().unwrap(), SnapshotOutcome::Skipped);
        assert_eq!(handle.blocks().first(), Height(first), "{blocks_kept:?}");
        storage.close().unwrap();
    }
}
