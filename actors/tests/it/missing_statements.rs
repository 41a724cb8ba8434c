//! Goal: a node gets the statements that it lacks from its peers, whatever some of them do. Method: a
//! successor chain whose nodes have only the tiles of its predecessor, and peers that know the rest.

use std::ops::Range;
use std::sync::Arc;

use palisade_metrics::Registry;
use palisade_net::{
    ChainAccess, EncodedDecision, EventQueues, JsonPeerStore, NetConfig, NetHandle, NodeInterface,
    PeerTip, Role, StatementsRequest,
};
use palisade_protocol::archive::{ArchivePage, ArchivedBlock};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Address, BlockId, ChainId, Digest, JobId, sha256};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::history::HistoryPath;
use palisade_protocol::merkle::MerkleTree;
use palisade_protocol::snapshot::{SnapshotRequest, SnapshotResponse};
use palisade_protocol::statement::{JobLimits, STATEMENT_VERSION, Statement};
use palisade_protocol::units::{Amount, Fuel, Height, Round, TimeMs};
use palisade_storage::archive::PageStart;
use palisade_storage::history::{HistoryStore, copy_verified};
use tempfile::TempDir;

use crate::cluster::InProcessCluster;
use crate::node::{OBSERVER, node_key};

/// Blocks of the predecessor. At one block for each request, they outlast any wait of a test.
const SIZE: u64 = 3_000;
/// This block has more statements than a response holds.
const LARGE_BLOCK: u64 = 1_700;
/// The first block of each page that an honest peer has.
const PAGE_STARTS: [u64; 3] = [0, 1_000, LARGE_BLOCK + 1];

fn statement(index: u64) -> Statement {
    let name_bytes = if index == LARGE_BLOCK { StatementsRequest::PIECE_BYTES } else { 1 };
    Statement {
        version: STATEMENT_VERSION,
        chain: ChainId::ZERO,
        chain_name: "x".repeat(name_bytes),
        is_local: true,
        height: Height(index + 1),
        time_ms: TimeMs(index),
        job: JobId::ZERO,
        client: Address([1; 20]),
        client_name: None,
        model_root: Digest::ZERO,
        listing: None,
        input_root: Digest::ZERO,
        limits: JobLimits { fuel: Fuel(1), output_bytes: 1, memory_bytes: 1 },
        engine: 1,
        conformance: Digest::ZERO,
        outcome: "expired".to_owned(),
        run: None,
        cost_max: Amount::ZERO,
        is_contested: false,
        attesters: Vec::new(),
        total_power: 0,
    }
}

struct Predecessor {
    blocks: Vec<ArchivedBlock>,
    leaves: Vec<Digest>,
}

impl Predecessor {
    fn new() -> Arc<Self> {
        let block = |index: u64| ArchivedBlock {
            id: BlockId(sha256(&index.to_be_bytes())),
            header: None,
            statements: Vec::from_iter(index.is_multiple_of(100).then(|| statement(index))),
        };
        let blocks: Vec<_> = (0..SIZE).map(block).collect();
        Arc::new(Self { leaves: blocks.iter().map(ArchivedBlock::leaf).collect(), blocks })
    }

    fn page(&self, blocks: Range<u64>) -> ArchivePage {
        let [first, end] = [blocks.start, blocks.end].map(|index| usize::try_from(index).unwrap());
        let tree = MerkleTree::new(self.leaves.clone());
        ArchivePage {
            before: self.leaves[..first].iter().copied().collect(),
            blocks: self.blocks[first..end].to_vec(),
            path: HistoryPath::read(blocks.end - 1, blocks.end, |it| tree.get(it).ok_or(()))
                .unwrap(),
        }
    }

    /// Starts a node, and gives it the tiles.
    fn start_node(&self, cluster: &mut InProcessCluster, index: usize) -> HistoryStore {
        cluster.start_node(index);
        let tiles = cluster.home(index).join("data/history");
        copy_verified(&tiles, &tiles, &cluster.genesis.history, &self.leaves, &mut drop).unwrap();
        cluster.node(index).storage().history().clone()
    }

    #[track_caller]
    fn assert_is_archived_in(&self, history: &HistoryStore) {
        let mut blocks = Vec::new();
        while blocks.len() < self.blocks.len() {
            let start = PageStart::Index(blocks.len() as u64);
            blocks.extend(history.archive_page(start, SIZE).unwrap().blocks);
        }
        assert!(blocks == self.blocks);
    }
}

#[derive(Clone, Copy)]
enum Conduct {
    Honest,
    HasNothing,
    HidesJobs,
    SendsOneBlock,
}

struct Archivist(Arc<Predecessor>, Conduct);

impl ChainAccess for Archivist {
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

    fn snapshot_response(&self, _: &SnapshotRequest) -> SnapshotResponse {
        SnapshotResponse::Unavailable
    }

    fn statements(&self, blocks: Range<u64>) -> Option<Vec<u8>> {
        let Self(predecessor, conduct) = self;
        let start = PAGE_STARTS.into_iter().rfind(|start| *start < blocks.end)?;
        let mut page = predecessor.page(start.max(blocks.start)..blocks.end);
        match conduct {
            Conduct::Honest => {}
            Conduct::HasNothing => return None,
            Conduct::HidesJobs => page.blocks.iter_mut().for_each(|block| block.statements.clear()),
            Conduct::SendsOneBlock => page = predecessor.page(blocks.end - 1..blocks.end),
        }
        Some(encode(&page))
    }
}

impl Archivist {
    fn connect(self, cluster: &InProcessCluster) -> (NetHandle, EventQueues, TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let key = node_key(90 + self.1 as u8);
        let mut config = NetConfig::new(cluster.genesis.chain_id, key, Role::Full);
        config.listen = Vec::new();
        config.static_peers = cluster.addresses();
        let interface = NodeInterface {
            chain: Arc::new(self),
            ..NodeInterface::without_chain(Arc::new(JsonPeerStore::new(dir.path())))
        };
        let metrics = palisade_net::Metrics::new(&Registry::new()).unwrap();
        let (net, events) = palisade_net::start(config, interface, metrics).unwrap();
        (net, events, dir)
    }
}

#[test]
fn statements_arrive_despite_peers_that_lie_lack_them_or_send_crumbs() {
    let predecessor = Predecessor::new();
    let mut cluster = InProcessCluster::new(1);
    cluster.genesis.history = predecessor.leaves.iter().copied().collect();
    cluster.genesis = Genesis::parse(cluster.genesis.to_toml().as_bytes()).unwrap();
    let history = predecessor.start_node(&mut cluster, 0);
    assert_eq!(history.statement_gap_blocks(), SIZE);

    let connect = |conduct| Archivist(predecessor.clone(), conduct).connect(&cluster);
    let is_penalized = |net: &NetHandle| {
        let view = cluster.node(0).network();
        view.bans.iter().any(|ban| ban.peer == net.peer_id())
            || view.peers.iter().any(|row| row.peer == net.peer_id() && row.score < 0.0)
    };
    let [liar, lacking, miser] =
        [Conduct::HidesJobs, Conduct::HasNothing, Conduct::SendsOneBlock].map(connect);
    cluster.wait(0, "a penalty for the liar", |_| is_penalized(&liar.0));
    cluster.wait(0, "the first crumb", |_| history.statement_gap_blocks() < SIZE);
    let honest = connect(Conduct::Honest);
    cluster.wait(0, "all statements", |_| history.statement_gap_blocks() == 0);
    predecessor.assert_is_archived_in(&history);
    assert!(!is_penalized(&honest.0) && !is_penalized(&lacking.0));
    for (net, ..) in [liar, lacking, miser, honest] {
        net.shutdown();
    }

    // What a node has fetched, it serves.
    let history = predecessor.start_node(&mut cluster, OBSERVER);
    cluster.wait(OBSERVER, "all statements", |_| history.statement_gap_blocks() == 0);
    predecessor.assert_is_archived_in(&history);
    cluster.assert_no_faults();
}
