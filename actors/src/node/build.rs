//! Starts a node.
//!
//! Steps: restore the state, boot the consensus machine, create all mailboxes, start the network, start
//! the actors. All mailboxes exist before the first actor runs, so that messages sent during the start
//! wait there.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use palisade_metrics::Registry;
use palisade_net::{EventQueues, PeerStore};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::keys::KeyError;
use palisade_protocol::params::Access;
use palisade_storage::handle::{Storage, StorageHandle};
use palisade_storage::open::RecoveredData;
use thiserror::Error;
use tokio::sync::watch;

use super::core_actors::{self, ConsensusStart};
use super::domain_actors;
use super::handle::NodeHandle;
use super::mailboxes::{self, Mailboxes};
use super::metrics::Metrics;
use super::parts::{NodeContext, Startup};
use super::threads::{self, ActorSystem};
use crate::agreement::actor::ConsensusActor;
use crate::agreement::boot::{self, JoinSettings, RestoredChain};
use crate::anchors::{AnchorStatus, Anchoring};
use crate::audit::AuditTrail;
use crate::blob_fetch::SharedInputs;
use crate::blob_fetch::actor::BlobFetchActor;
use crate::blob_fetch::saved_inputs::InputSaver;
use crate::byzantine::{ByzantineSwitch, Profiles};
use crate::evidence::actor::EvidenceActor;
use crate::execution::BackendChoice;
use crate::feed::EventFeed;
use crate::jobs::host::HostAvailability;
use crate::mailbox::inbound_queue;
use crate::mempool::actor::MempoolActor;
use crate::network::ban_audit::LoggedBans;
use crate::network::genesis_file::ServedGenesis;
use crate::network::outputs::Outputs;
use crate::network::passes::{self, Invitations, PassSigner};
use crate::network::peer_proof::ProofSigner;
use crate::network::routes::{PeerRoles, Routes};
use crate::network::sender::NetworkSender;
use crate::network::served_data::ServedData;
use crate::network::statement_fetch::StatementFetch;
use crate::network::tile_fetch::TileFetch;
use crate::seen_votes::SeenVotes;
use crate::staking::workflow::OwnValidatorStatus;
use crate::supervisor::{Fatal, Supervisor};
use crate::unlimited_sender::UnlimitedSender;
use crate::validator_keys::{NodeKeyring, SharedKeyring};
use crate::verified_txs::VerifiedTxs;

/// Arguments of [`start`], provided by the binary.
pub struct NodeParts {
    pub genesis: Genesis,
    /// The file of that genesis, which newcomers download.
    pub genesis_file: PathBuf,
    pub keys: NodeKeyring,
    pub invitations: Invitations,
    /// The open storage. Its observer must be a [`crate::observer::StorageObserver`] with the same
    /// supervisor.
    pub storage: Storage,
    /// Data that was read when storage was opened.
    pub recovered: RecoveredData,
    /// Number of blocks between two snapshots of the state.
    pub snapshot_interval: u64,
    /// Whether a validator on a local chain runs the doppelganger check, as it does on all others.
    pub doppelganger_check: bool,
    /// A checkpoint that the operator trusts. If neither the stored state nor the stored blocks
    /// reach it, the node fetches a snapshot from peers before it starts.
    pub checkpoint: Option<Checkpoint>,
    pub net: palisade_net::NetConfig,
    /// Persistent bans and addresses of peers.
    pub peer_store: Arc<dyn PeerStore>,
    pub backend: BackendChoice,
    /// Byzantine profiles, for local test networks.
    pub profiles: Arc<dyn Profiles>,
    pub registry: Registry,
    pub supervisor: Supervisor,
}

impl std::fmt::Debug for NodeParts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeParts").field("chain", &self.genesis.chain_id).finish_non_exhaustive()
    }
}

#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StartError {
    /// Storage does not match the chain, or the consensus machine cannot start.
    #[error("{}: {}", .0.reason.name(), .0.detail)]
    Fatal(Fatal),
    #[error(transparent)]
    Net(#[from] palisade_net::NetStartError),
    /// A metric is registered twice.
    #[error("metrics: {0}")]
    Metrics(#[from] palisade_metrics::Error),
    #[error("cannot start a thread: {0}")]
    Thread(#[from] io::Error),
    #[error(transparent)]
    Key(#[from] KeyError),
}

impl From<Fatal> for StartError {
    fn from(fatal: Fatal) -> Self {
        Self::Fatal(fatal)
    }
}

/// Starts a node. When this returns, its actors run. It blocks while the state is restored, or fetched from
/// peers, which can take hours.
///
/// # Errors
/// [`StartError`], if any part of the node cannot start.
pub fn start(mut parts: NodeParts) -> Result<NodeHandle, StartError> {
    let storage = parts.storage.handle();
    let keys = SharedKeyring::new(std::mem::take(&mut parts.keys));
    let mut pass_signer = (parts.genesis.params.access == Access::Members)
        .then(|| PassSigner::new(keys.clone(), parts.invitations.clone(), &parts.net));
    let (restored, restore_time) = restore(&mut parts, &storage, pass_signer.as_ref())?;
    let snapshot = Arc::new(restored.snapshot);
    let key = keys.consensus(&snapshot.state).map(|key| key.public());
    let missing = restored.missing_blocks;
    let (consensus, views) = core_actors::boot(&mut parts, key, &snapshot, missing, restore_time)?;

    let registry = &parts.registry;
    let supervisor = parts.supervisor;
    let metrics = Metrics::new(registry)?;
    let (actors, mailboxes) = mailboxes::create(registry, &supervisor)?;
    let (status_sender, validator_status) = watch::channel(OwnValidatorStatus::of(
        &snapshot.state,
        keys.validator(&snapshot.state),
        None,
    ));
    let inputs = SharedInputs::default();

    let proofs = ProofSigner::new(keys.clone(), &parts.net);
    // With the proofs in the first handshake, peers recognise a restarted validator at once.
    proofs.add_to(&mut parts.net, &snapshot);
    parts.net.pass_issuers = passes::issuers(&snapshot.state);
    if let Some(signer) = &mut pass_signer {
        parts.net.passes = signer.sign(palisade_clock::wall());
    }
    let genesis = ServedGenesis { chain: parts.genesis.chain_id, path: parts.genesis_file };
    let served = ServedData::new(&views, &storage, &inputs, genesis);
    let logged_bans = LoggedBans::load(parts.peer_store.as_ref())?;
    let interface = served.node_interface(parts.peer_store);
    let uplink_bytes_per_second = parts.net.uplink_bytes_per_second;
    let topology = PeerRoles::of(&parts.net);
    let (net, queues) = palisade_net::start(parts.net, interface, metrics.net.clone())?;
    let routes = Routes::new(net.clone(), topology);
    let network = NetworkSender::new(net.clone(), supervisor.clone());
    let sender = UnlimitedSender { net: net.clone(), network: network.clone() };
    let context = keys.byzantine_context(&snapshot.state, Arc::new(sender));
    // Set late: byzantine profiles need the network, which in turn needs `served` to start.
    let byzantine = served.byzantine.get_or_init(|| ByzantineSwitch::new(parts.profiles, context));

    let startup = Startup {
        timers: threads::start_clock(&actors, &supervisor)?,
        snapshot: snapshot.clone(),
        recovered: parts.recovered,
        uplink_bytes_per_second,
        metrics,
        verified: VerifiedTxs::default(),
        muted: views.muted,
    };
    let (anchor_sender, anchors) = watch::channel(AnchorStatus::default());
    let node = NodeContext {
        anchors,
        audit: AuditTrail::new(storage.clone(), supervisor.clone(), registry)?,
        feed: EventFeed::new(restored.recent_events, snapshot.height),
        outputs: Outputs::new(&routes, &storage, &keys, &views.snapshots),
        manifests: served.manifests.clone(),
        inputs,
        routes,
        snapshots: views.snapshots,
        window: views.window,
        seen_votes: SeenVotes::new(),
        host: HostAvailability::new(parts.backend.connect(&actors.execution, &storage)),
        engine: parts.backend.engine(),
        backend: parts.backend,
        byzantine: byzantine.clone(),
        chain: parts.genesis.chain_id,
        keys,
        actors,
        validator_status,
        storage,
        net,
        network,
        supervisor,
    };
    let files = startup.recovered.input_files.clone();
    let saver = InputSaver::start(files, node.inputs.clone(), node.audit.clone(), &snapshot.state)?;
    let system = start_actors(&node, &startup, consensus, mailboxes, queues, status_sender)?;
    proofs.start_renewal(&node.net, node.network.clone(), node.snapshots.clone());
    if let Some(signer) = pass_signer {
        signer.start_renewal(&node.net);
    }
    logged_bans.start(&node.net, node.audit.clone());
    anchoring(&node, &startup, anchor_sender).start(&node.net);
    if let Some(trusted) = parts.checkpoint {
        let history = node.storage.history().clone();
        let snapshots = node.snapshots.clone();
        node.net.spawn(boot::checkpoint::confirm(
            history,
            trusted,
            snapshots,
            node.supervisor.clone(),
        ));
    }
    Ok(NodeHandle::new(node, saver, parts.storage, system))
}

fn anchoring(
    node: &NodeContext,
    startup: &Startup,
    status: watch::Sender<AnchorStatus>,
) -> Anchoring {
    Anchoring {
        chain: node.chain,
        dir: startup.recovered.audit_dir.clone(),
        keys: node.keys.clone(),
        snapshots: node.snapshots.clone(),
        storage: node.storage.clone(),
        audit: node.audit.clone(),
        gaps: startup.metrics.audit_gaps.clone(),
        status,
    }
}

/// Restores the state, and measures how long that takes.
fn restore(
    parts: &mut NodeParts,
    storage: &StorageHandle,
    pass_signer: Option<&PassSigner>,
) -> Result<(RestoredChain, Duration), Fatal> {
    let began = palisade_clock::now();
    let join = JoinSettings {
        checkpoint: parts.checkpoint,
        genesis: &parts.genesis,
        net: &parts.net,
        pass_signer,
        peer_store: &parts.peer_store,
    };
    let restored = boot::restore(&parts.genesis, storage, &mut parts.recovered.state, &join)?;
    Ok((restored, began.elapsed()))
}

fn start_actors(
    node: &NodeContext,
    startup: &Startup,
    consensus: ConsensusStart,
    mailboxes: Mailboxes,
    queues: EventQueues,
    status_sender: watch::Sender<OwnValidatorStatus>,
) -> Result<ActorSystem, StartError> {
    node.audit.record("node", "start", node.chain.to_string(), node.chain.0);
    let staking = domain_actors::staking(node, startup, status_sender);
    let escrow = domain_actors::escrow(node, startup);
    let jobs = domain_actors::jobs(node, startup);
    let execution = domain_actors::execution(node, startup)?;
    let evidence = domain_actors::evidence(node, startup);
    let blob_fetch = core_actors::blob_fetch(node, startup);
    let mempool = core_actors::mempool(node, startup);
    let consensus = core_actors::consensus(node, startup, consensus);

    if let BackendChoice::Pool(pool) = &node.backend {
        pool.start(node.link())?;
    }
    let (system, arbiters) = ActorSystem::start()?;
    let domains = &arbiters.domains;
    mailboxes.staking.start(domains, staking, vec![]);
    mailboxes.escrow.start(domains, escrow, vec![]);
    mailboxes.jobs.start(domains, jobs, vec![]);
    mailboxes.execution.start(domains, execution, vec![]);
    let gossiped = inbound_queue(queues.evidence, EvidenceActor::gossiped);
    mailboxes.evidence.start(domains, evidence, vec![gossiped]);
    let answers = inbound_queue(queues.bulk, BlobFetchActor::received);
    let [of_validators, of_others] = [queues.validator_input, queues.input]
        .map(|queue| inbound_queue(queue, BlobFetchActor::inputs_received));
    let inbound = vec![answers, of_validators, of_others];
    mailboxes.blob_fetch.start(&arbiters.blob_fetch, blob_fetch, inbound);
    node.net.spawn(node.outputs.clone().serve(queues.output, node.byzantine.clone()));
    node.net.spawn(node.manifests.clone().run(node.net.clone()));
    let tiles = TileFetch {
        history: node.storage.history().clone(),
        net: node.net.clone(),
        responses: queues.snapshot,
        metrics: startup.metrics.history.clone(),
    };
    node.net.spawn(tiles.run());
    let statements =
        StatementFetch { history: node.storage.history().clone(), net: node.net.clone() };
    node.net.spawn(statements.run(startup.metrics.history.clone()));
    // Validator transactions have a separate queue, so that user transactions cannot delay them.
    let relayed =
        [queues.validator_tx, queues.tx].map(|queue| inbound_queue(queue, MempoolActor::relayed));
    mailboxes.mempool.start(&arbiters.mempool, mempool, relayed.into());
    let messages = inbound_queue(queues.consensus, ConsensusActor::inbound);
    mailboxes.consensus.start(&arbiters.consensus, consensus, vec![messages]);
    Ok(system)
}
