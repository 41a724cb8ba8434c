//! Goal: after a restart, even without its state, a node has the same blocks and signs nothing
//! twice.

use std::cmp::Reverse;
use std::fs;
use std::path::Path;

use palisade_protocol::units::Height;

use crate::cluster::InProcessCluster;

#[test]
fn a_stopped_node_catches_up() {
    let mut cluster = InProcessCluster::start(4);
    cluster.wait_height(3);
    cluster.stop_node(3);
    let tip = cluster.node(0).snapshot().height;
    cluster.wait(0, "five heights without it", |s| s.height >= tip.plus(5));
    cluster.start_node(3);
    cluster.wait_height(tip.plus(8).0);
    cluster.assert_agreement();
    cluster.assert_no_faults();
}

#[test]
fn a_stopped_network_continues_after_a_restart() {
    let mut cluster = InProcessCluster::start(4);
    cluster.wait_height(3);
    for index in 0..4 {
        cluster.stop_node(index);
    }
    for index in 0..4 {
        cluster.start_node(index);
    }
    cluster.wait_height(6);
    cluster.assert_agreement();
}

/// Goal: a lost state database is rebuilt without peers.
#[test]
fn a_lost_state_is_rebuilt_from_the_block_log() {
    let mut cluster = InProcessCluster::start(4);
    cluster.wait_height(4);
    cluster.stop_node(2);
    fs::remove_dir_all(cluster.home(2).join("data/state")).unwrap();
    cluster.start_node(2);
    assert!(
        cluster.node(2).snapshot().height >= Height(4),
        "the state is rebuilt before the node syncs from peers"
    );
    let tip = cluster.node(0).snapshot().height;
    cluster.wait_height(tip.plus(2).0);
    cluster.assert_agreement();
}

/// Overwrites all chunks of a snapshot, but not its manifest.
fn damage(snapshot: &Path) {
    for file in fs::read_dir(snapshot).unwrap() {
        let path = file.unwrap().path();
        if !path.ends_with("manifest") {
            fs::write(path, b"noise").unwrap();
        }
    }
}

/// Goal: a snapshot is deleted if it is damaged, but not if reading it fails for another reason.
/// Method: replace the chunks of one snapshot with directories, and damage another.
#[test]
fn an_unreadable_snapshot_is_kept() {
    let mut cluster = InProcessCluster::start(4);
    let stored = || cluster.node(2).storage().snapshots().manifests();
    cluster.wait(2, "three snapshots", |_| stored().len() == 3);
    // No further snapshot may replace an old one after the restart.
    (0..4).for_each(|node| cluster.stop_node(node));
    let data = cluster.home(2).join("data");
    let heights = snapshot_heights(&data);
    let [unreadable, damaged] =
        [0, 1].map(|index| data.join("snapshots").join(heights[index].to_string()));
    for entry in fs::read_dir(&unreadable).unwrap() {
        let path = entry.unwrap().path();
        if !path.ends_with("manifest") {
            fs::remove_file(&path).unwrap();
            fs::create_dir(&path).unwrap();
        }
    }
    damage(&damaged);
    fs::remove_dir_all(data.join("state")).unwrap();
    cluster.start_node(2);
    assert_eq!((unreadable.exists(), damaged.exists()), (true, false));
}

/// The heights of the snapshots in a data directory, newest first.
fn snapshot_heights(data: &Path) -> Vec<u64> {
    let names = fs::read_dir(data.join("snapshots")).unwrap();
    let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut heights: Vec<u64> = names.filter_map(|name| name.parse().ok()).collect();
    heights.sort_unstable_by_key(|height| Reverse(*height));
    heights
}

/// Goal: a lost state is restored from the newest intact snapshot, or from genesis if there is
/// none. Method: damage no snapshot, one, and all. The chain index shows which snapshot was used,
/// because it lacks all heights up to that snapshot.
#[test]
fn a_lost_state_is_restored_from_a_snapshot() {
    let mut cluster = InProcessCluster::start(4);
    let stored = || cluster.node(2).storage().snapshots().manifests();
    cluster.wait(2, "three snapshots", |_| stored().len() == 3);
    for damaged in [0, 1, usize::MAX] {
        cluster.stop_node(2);
        let data = cluster.home(2).join("data");
        let heights = snapshot_heights(&data);
        for height in heights.iter().take(damaged) {
            damage(&data.join("snapshots").join(height.to_string()));
        }
        fs::remove_dir_all(data.join("state")).unwrap();
        cluster.start_node(2);
        let expected = heights.get(damaged).copied().unwrap_or_default();
        let missing = cluster.node(2).storage().index().missing_through();
        assert_eq!(missing, Height(expected), "of {heights:?}");
    }
    let tip = cluster.node(0).snapshot().height;
    cluster.wait_height(tip.plus(2).0);
    cluster.assert_agreement();
}
