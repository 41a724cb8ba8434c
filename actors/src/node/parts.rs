//! Data shared by the actors of a node.

use std::sync::Arc;

use palisade_consensus::AdmissionWindow;
use palisade_executor::{Engine, NodeLink};
use palisade_net::NetHandle;
use palisade_protocol::digest::ChainId;
use palisade_storage::handle::StorageHandle;
use palisade_storage::open::RecoveredData;
use tokio::sync::watch;

use super::mailboxes::ActorHandles;
use super::metrics::Metrics;
use crate::anchors::AnchorStatus;
use crate::audit::AuditTrail;
use crate::blob_fetch::SharedInputs;
use crate::byzantine::ByzantineSwitch;
use crate::execution::BackendChoice;
use crate::execution::pool_link::PoolLink;
use crate::feed::EventFeed;
use crate::jobs::host::HostAvailability;
use crate::mempool::MutedAccounts;
use crate::network::manifests::Manifests;
use crate::network::outputs::Outputs;
use crate::network::routes::Routes;
use crate::network::sender::NetworkSender;
use crate::seen_votes::SeenVotes;
use crate::snapshot::ChainSnapshot;
use crate::staking::workflow::OwnValidatorStatus;
use crate::submitter::Submitter;
use crate::supervisor::Supervisor;
use crate::timers::{TimerKey, Timers};
use crate::validator_keys::SharedKeyring;
use crate::verified_txs::VerifiedTxs;

/// Data that the actors share with each other and with the node's handle.
#[derive(Debug)]
pub(super) struct NodeContext {
    pub(super) chain: ChainId,
    pub(super) keys: SharedKeyring,
    pub(super) actors: ActorHandles,
    pub(super) snapshots: watch::Receiver<Arc<ChainSnapshot>>,
    pub(super) validator_status: watch::Receiver<OwnValidatorStatus>,
    pub(super) window: watch::Receiver<Arc<AdmissionWindow>>,
    pub(super) seen_votes: SeenVotes,
    pub(super) feed: EventFeed,
    pub(super) storage: StorageHandle,
    pub(super) net: NetHandle,
    /// Sends commands through `net`, and halts the node if the queue of urgent ones is full.
    pub(super) network: NetworkSender,
    pub(super) inputs: SharedInputs,
    pub(super) outputs: Outputs,
    pub(super) manifests: Arc<Manifests>,
    pub(super) routes: Routes,
    pub(super) backend: BackendChoice,
    pub(super) engine: Arc<dyn Engine>,
    pub(super) host: HostAvailability,
    pub(super) audit: AuditTrail,
    pub(super) anchors: watch::Receiver<AnchorStatus>,
    pub(super) byzantine: ByzantineSwitch,
    pub(super) supervisor: Supervisor,
}

impl NodeContext {
    pub(super) fn link(&self) -> Arc<dyn NodeLink> {
        Arc::new(PoolLink {
            jobs: self.actors.jobs.clone(),
            inputs: self.inputs.clone(),
            storage: self.storage.clone(),
            audit: self.audit.clone(),
        })
    }

    pub(super) fn submitter(&self) -> Submitter {
        Submitter {
            chain: self.chain,
            keys: self.keys.clone(),
            snapshots: self.snapshots.clone(),
            mempool: self.actors.mempool.clone(),
            storage: self.storage.clone(),
            anchors: self.anchors.clone(),
            byzantine: self.byzantine.clone(),
        }
    }
}

/// Data that is needed only to create the actors.
pub(super) struct Startup {
    pub(super) snapshot: Arc<ChainSnapshot>,
    pub(super) recovered: RecoveredData,
    pub(super) metrics: Metrics,
    pub(super) timers: Timers<TimerKey>,
    pub(super) uplink_bytes_per_second: u32,
    pub(super) verified: VerifiedTxs,
    pub(super) muted: watch::Sender<MutedAccounts>,
}
