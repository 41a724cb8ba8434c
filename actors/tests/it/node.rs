//! Starts one node of a test cluster, and derives its keys from a seed: the node's index plus one.

use std::collections::HashSet;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use palisade_actors::byzantine::Profiles;
use palisade_actors::execution::BackendChoice;
use palisade_actors::node::{NodeHandle, NodeKeyring, NodeParts, StartError};
use palisade_actors::observer::StorageObserver;
use palisade_actors::supervisor::Supervisor;
use palisade_metrics::Registry;
use palisade_net::{JsonPeerStore, Multiaddr, NodeKey, Role};
use palisade_protocol::digest::sha256;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::units::Height;
use palisade_storage::file_system::OsFileSystem;
use palisade_storage::paths::SegmentSizes;
use palisade_storage::sign::export::StoppedSignState;
use palisade_storage::sign::slot::SignerIdentity;
use palisade_storage::state::StateBackend;
use palisade_storage::{HomeLock, StorageConfig};

use crate::cluster::wallet;
use crate::fake::FakeEngine;

/// Number of blocks between two snapshots of the state.
pub(crate) const SNAPSHOT_INTERVAL: u64 = 5;

/// Index of a node whose keys are not in the genesis, so that it can register as a new validator.
pub(crate) const JOINER: usize = 10;
/// Index of a node without validator keys.
pub(crate) const OBSERVER: usize = 11;
pub(crate) const NODES_MAX: usize = 12;
/// Seed of the joiner's keys.
pub(crate) const JOINER_SEED: u8 = 11;

pub(crate) fn key(seed: u8, purpose: &str) -> SecretKey {
    let bytes = sha256(&[&[seed], purpose.as_bytes()].concat());
    SecretKey::from_bytes(bytes.as_bytes()).unwrap()
}

pub(crate) fn node_key(seed: u8) -> NodeKey {
    NodeKey::from_bytes(*sha256(&[seed, 99]).as_bytes()).unwrap()
}

/// Changes the network settings of the node with this index.
pub(crate) type Configure = fn(usize, &mut palisade_net::NetConfig);

pub(crate) struct InProcessNode {
    pub(crate) handle: NodeHandle,
    pub(crate) registry: Registry,
}

impl InProcessNode {
    /// The address of the node, with its peer id.
    pub(crate) fn address(&self) -> Multiaddr {
        let view = self.handle.network();
        let peer = self.handle.net().peer_id();
        view.listening[0].clone().with_p2p(peer).unwrap()
    }
}

/// Starts node `index` in the directory `home`. At the first start, it creates the data directory
/// and the sign state.
pub(crate) fn start_node(
    genesis: &Genesis,
    home: &Path,
    index: usize,
    (peers, configure): (Vec<Multiaddr>, Configure),
    checkpoint: Option<Checkpoint>,
    profiles: &Arc<dyn Profiles>,
    engine: FakeEngine,
) -> Result<InProcessNode, StartError> {
    let seed = u8::try_from(index + 1).unwrap();
    let data = home.join("data");
    let consensus = key(seed, "consensus");
    let chain = genesis.chain_id;
    let public_key = consensus.public();
    let lock = HomeLock::acquire(home).unwrap();
    if !data.exists() {
        std::fs::create_dir_all(&data).unwrap();
        let identity = SignerIdentity { chain, public_key };
        let state = StoppedSignState::new(Arc::new(OsFileSystem), &data, identity, &lock);
        state.init(Height(0)).unwrap();
    }
    let registry = Registry::new();
    let supervisor = Supervisor::new();
    let keys = match index {
        OBSERVER => NodeKeyring::default(),
        _ => NodeKeyring {
            consensus: Some(consensus.into()),
            session: Some(key(seed, "session")),
            pass_wallet: (index == JOINER).then(|| wallet(seed)),
            ..NodeKeyring::default()
        },
    };
    let config = StorageConfig {
        data: data.clone(),
        chain,
        release: "test".to_owned(),
        signer: keys.consensus.as_ref().map(|key| key.public()),
        next_signer: None,
        checkpoint_signer: Some(Box::new(key(seed, "peer"))),
        segments: SegmentSizes::local(),
        blob_quota_bytes: 64 << 20,
        upload_quota_bytes: 64 << 20,
        link_models_from: Vec::new(),
        disk_reserve: palisade_protocol::units::ByteLen::ZERO,
        blocks_kept: None,
        statements_kept: None,
        output_retention: Duration::from_secs(3_600),
        backend: StateBackend::Sled,
        fs: Arc::new(OsFileSystem),
        observer: Arc::new(StorageObserver::new(supervisor.clone(), &registry).unwrap()),
    };
    let (storage, recovered) = palisade_storage::open(config, lock).unwrap();
    let mut net = net_config(genesis, seed, peers);
    configure(index, &mut net);
    let handle = palisade_actors::node::start(NodeParts {
        genesis: genesis.clone(),
        genesis_file: data.join("genesis.toml"),
        keys,
        invitations: Arc::new(Vec::new),
        storage,
        recovered,
        snapshot_interval: SNAPSHOT_INTERVAL,
        doppelganger_check: false,
        checkpoint,
        net,
        peer_store: Arc::new(JsonPeerStore::new(&data)),
        backend: BackendChoice::Embedded(Arc::new(engine)),
        profiles: profiles.clone(),
        registry: registry.clone(),
        supervisor,
    })?;
    Ok(InProcessNode { handle, registry })
}

fn net_config(genesis: &Genesis, seed: u8, peers: Vec<Multiaddr>) -> palisade_net::NetConfig {
    let mut config =
        palisade_net::NetConfig::new(genesis.chain_id, node_key(seed), Role::Validator);
    config.ip_exempt = HashSet::from([IpAddr::from([127, 0, 0, 1])]);
    config.listen = vec!["/ip4/127.0.0.1/udp/0/quic-v1".parse().unwrap()];
    // At five blocks a second, a short window is enough to detect a validator that sends no gossip.
    config.silence_window = Duration::from_secs(1);
    config.static_peers = peers;
    config
}
