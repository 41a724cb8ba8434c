//! Goal: a node with a trusted checkpoint starts from a state snapshot of its peers, and follows
//! the chain without the earlier blocks. If it loses its state later, it fetches another snapshot,
//! even without a checkpoint and after an interrupted attempt to join.

use std::fs;
use std::sync::Arc;

use palisade_actors::byzantine::{NoProfiles, Profiles};
use palisade_actors::node::StartError;
use palisade_actors::supervisor::HaltReason;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::Height;
use palisade_storage::blocks::{BlockLog, CommittedBlock};
use palisade_storage::file_system::OsFileSystem;
use palisade_storage::light_blocks::{checkpoint_block, light_block};
use palisade_storage::paths::SegmentSizes;

use crate::cluster::InProcessCluster;
use crate::fake::{FakeEngine, RunGate};
use crate::node::{OBSERVER, SNAPSHOT_INTERVAL, start_node};

/// Waits until the observer's block log has no gaps, and returns the first height in it.
fn first_height(cluster: &InProcessCluster) -> Height {
    let blocks = cluster.node(OBSERVER).storage().blocks().clone();
    cluster.wait(OBSERVER, "the block of the snapshot", |snapshot| {
        blocks.gaps_through(snapshot.height).is_empty()
    });
    blocks.first()
}

#[test]
fn a_node_joins_by_a_snapshot() {
    let mut cluster = InProcessCluster::start(4);
    let tip = cluster.wait(0, "some blocks", |snapshot| snapshot.height >= Height(8));
    cluster.checkpoint = Some(Checkpoint::of(tip.state.history()));
    cluster.start_node(OBSERVER);
    let first = first_height(&cluster);
    assert!(first.0.is_multiple_of(SNAPSHOT_INTERVAL), "{first}");
    let own = cluster.wait(OBSERVER, "a block", |it| it.height > first.max(tip.height));
    let storage = cluster.node(OBSERVER).storage().clone();
    let newest = Checkpoint::of(own.state.history());
    assert_eq!(storage.history().path(first.0, newest.size).unwrap().checkpoint(), Some(newest));
    assert_eq!(light_block(&storage, first.next()).unwrap().header.height, first.next());
    assert_eq!(checkpoint_block(&storage, own.height).unwrap().checkpoint(), newest);
    cluster.wait(OBSERVER, "the earlier history", |_| storage.history().missing_tiles() == 0);
    assert_eq!(storage.history().path(0, newest.size).unwrap().checkpoint(), Some(newest));
    cluster.wait(OBSERVER, "the statements", |_| storage.history().statement_gap_blocks() == 0);
    assert!(storage.history().newest_archive_page(0..1).is_some());
    drop(storage);

    cluster.stop_node(OBSERVER);
    cluster.start_node(OBSERVER);
    assert_eq!(first_height(&cluster), first, "a restart fetches no new snapshot");

    cluster.stop_node(OBSERVER);
    let data = cluster.home(OBSERVER).join("data");
    for lost in ["state", "snapshots"] {
        fs::remove_dir_all(data.join(lost)).unwrap();
    }
    // Simulate an attempt to join that set the first height of the block log but stored no state.
    fs::write(data.join("blocks/first"), "1000000\n").unwrap();
    cluster.checkpoint = None;
    cluster.start_node(OBSERVER);
    assert!(first_height(&cluster) >= first);
    let tip = cluster.node(0).snapshot().height;
    cluster.wait_height(tip.plus(2).0);
    cluster.assert_agreement();
}

/// Appends an invalid block to a stopped node's log after each snapshot height above its tip.
/// Returns the tip from before this change.
fn append_invalid_blocks(cluster: &InProcessCluster, index: usize) -> Height {
    let dir = cluster.home(index).join("data/blocks");
    let chain = cluster.genesis.chain_id;
    let bytes = SegmentSizes::local().blocks;
    let (mut log, _) = BlockLog::open(Arc::new(OsFileSystem), &dir, chain, bytes).unwrap();
    let tip = log.reader().tip().unwrap().height;
    let other = log.reader().block(Height(1)).unwrap().unwrap();
    let heights = (tip.0 + 1..tip.0 + 1_000).map(Height);
    for height in heights.filter(|height| height.previous().0.is_multiple_of(SNAPSHOT_INTERVAL)) {
        let other = other.clone();
        log.append(&CommittedBlock { height, ..other }).unwrap();
    }
    log.sync().unwrap();
    tip
}

/// Goal: a node halts if its stored blocks do not apply to a certified snapshot. It must not blame
/// its peers and request other snapshots for ever.
#[test]
fn the_start_fails_if_stored_blocks_contradict_the_snapshot() {
    let mut cluster = InProcessCluster::start(4);
    cluster.start_node(OBSERVER);
    cluster.wait(OBSERVER, "a block", |snapshot| snapshot.height >= Height(2));
    cluster.stop_node(OBSERVER);
    let stored_tip = append_invalid_blocks(&cluster, OBSERVER);
    let snapshots = cluster.node(0).storage().snapshots().clone();
    let tip = cluster.wait(0, "snapshots after the stored blocks", |_| {
        snapshots.manifests().last().is_some_and(|oldest| oldest.height > stored_tip.plus(2))
    });
    assert_eq!(refusal(&cluster, Checkpoint::of(tip.state.history())), HaltReason::Divergence);
}

#[test]
fn the_start_fails_if_the_history_contradicts_the_checkpoint() {
    let mut cluster = InProcessCluster::start(1);
    cluster.start_node(OBSERVER);
    let tip = cluster.wait(OBSERVER, "blocks", |snapshot| snapshot.height >= Height(3));
    cluster.stop_node(OBSERVER);
    let other = Checkpoint { size: 2, root: tip.state.history().root() };
    assert_eq!(refusal(&cluster, other), HaltReason::Configuration);
}

/// The chain stands still between two snapshots, so no later one can come.
#[test]
fn a_node_joins_by_a_snapshot_from_before_its_checkpoint() {
    let mut cluster = InProcessCluster::start(2);
    let snapshots = cluster.node(0).storage().snapshots().clone();
    cluster.wait(0, "a block after a snapshot", |tip| {
        snapshots.manifests().first().is_some_and(|newest| newest.height < tip.height)
    });
    cluster.stop_node(1);
    let tip = cluster.node(0).snapshot();
    cluster.checkpoint = Some(Checkpoint::of(tip.state.history()));
    cluster.start_node(OBSERVER);
    assert!(
        (Height(SNAPSHOT_INTERVAL)..=tip.height)
            .contains(&cluster.node(OBSERVER).storage().blocks().first())
    );
    cluster.wait_height(tip.height.0);
    cluster.assert_no_faults();
}

/// Why the observer does not start with this checkpoint.
fn refusal(cluster: &InProcessCluster, checkpoint: Checkpoint) -> HaltReason {
    let profiles: Arc<dyn Profiles> = Arc::new(NoProfiles);
    let started = start_node(
        &cluster.genesis,
        &cluster.home(OBSERVER),
        OBSERVER,
        (cluster.addresses(), cluster.configure),
        Some(checkpoint),
        &profiles,
        FakeEngine { gate: RunGate::default(), memory_bytes: u64::MAX },
    );
    let Some(StartError::Fatal(fatal)) = started.err() else {
        panic!("the node has started");
    };
    fatal.reason
}
