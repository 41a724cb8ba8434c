//! Goal: a node that lacks tiles votes as usual, refuses false tiles, and gets the true ones from its
//! peers. Method: a successor chain, whose nodes have only the frontier of its predecessor.

use std::fs;
use std::sync::Arc;

use palisade_metrics::Registry;
use palisade_net::{ChainAccess, EncodedDecision, JsonPeerStore, NodeInterface, PeerTip, Role};
use palisade_protocol::digest::{BlockId, Digest, sha256};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::snapshot::{SnapshotRequest, SnapshotResponse};
use palisade_protocol::tiles::Tile;
use palisade_protocol::units::{Height, Round};
use palisade_storage::history::{HistoryError, copy_verified};

use crate::cluster::InProcessCluster;
use crate::node::{OBSERVER, node_key};

/// A peer that makes up every tile.
struct Forger;

impl ChainAccess for Forger {
    fn tip(&self) -> PeerTip {
        PeerTip { height: Height::ZERO, block: BlockId::ZERO, oldest: Height(1) }
    }

    fn round_messages(&self, _: Height, _: Round) -> Vec<Vec<u8>> {
        Vec::new()
    }

    fn block(&self, _: &BlockId) -> Option<Vec<u8>> {
        None
    }

    fn decided_blocks(&self, _: Height, _: usize) -> Vec<EncodedDecision> {
        Vec::new()
    }

    fn snapshot_response(&self, request: &SnapshotRequest) -> SnapshotResponse {
        let SnapshotRequest::Tiles(tiles) = request else { return SnapshotResponse::Unavailable };
        SnapshotResponse::Tiles(tiles.iter().map(|tile| Some(vec![7; tile.byte_len()])).collect())
    }
}

#[test]
fn false_tiles_are_refused_and_true_ones_are_fetched() {
    let leaves: Vec<Digest> = (0..1_020_u64).map(|index| sha256(&index.to_be_bytes())).collect();
    let mut cluster = InProcessCluster::new(1);
    cluster.genesis.history = leaves.iter().copied().collect();
    cluster.genesis = Genesis::parse(cluster.genesis.to_toml().as_bytes()).unwrap();
    cluster.start_node(0);
    let history = cluster.node(0).storage().history().clone();

    let dir = tempfile::tempdir().unwrap();
    let mut config =
        palisade_net::NetConfig::new(cluster.genesis.chain_id, node_key(99), Role::Full);
    config.listen = Vec::new();
    config.static_peers = cluster.addresses();
    let interface = NodeInterface {
        chain: Arc::new(Forger),
        ..NodeInterface::without_chain(Arc::new(JsonPeerStore::new(dir.path())))
    };
    let metrics = palisade_net::Metrics::new(&Registry::new()).unwrap();
    let (forger, _events) = palisade_net::start(config, interface, metrics).unwrap();
    let tip = cluster.wait(0, "the forger is penalized", |tip| {
        let view = cluster.node(0).network();
        tip.height >= Height(6)
            && (!view.bans.is_empty() || view.peers.iter().any(|row| row.score < 0.0))
    });
    forger.shutdown();
    let newest = Checkpoint::of(tip.state.history());
    assert!(matches!(history.path(300, newest.size), Err(HistoryError::Missing(_))));
    assert_eq!(history.path(1_020, newest.size).unwrap().checkpoint(), Some(newest));

    let tiles = cluster.home(OBSERVER).join("data/history");
    copy_verified(dir.path(), &tiles, &cluster.genesis.history, &leaves, &mut drop).unwrap();
    cluster.start_node(OBSERVER);
    cluster.wait(0, "all tiles", |_| history.missing_tiles() == 0);
    for index in [0, 300, 1_019] {
        assert_eq!(history.path(index, newest.size).unwrap().checkpoint(), Some(newest));
    }

    let tile = Tile::at(0, 1, newest.size).unwrap();
    let file = cluster.home(0).join("data/history").join(tile.to_string());
    let intact = fs::read(&file).unwrap();
    fs::write(&file, vec![7; intact.len()]).unwrap();
    cluster.wait(0, "the damaged tile", |_| history.tile(tile).is_ok());
    assert_eq!(fs::read(&file).unwrap(), intact);
    cluster.assert_no_faults();
}
