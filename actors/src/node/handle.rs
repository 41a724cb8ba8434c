//! Handle through which the HTTP API and the binary query and control a running node.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use palisade_api::Problem;
use palisade_executor::{Capacity, DigestFault, EngineStatus};
use palisade_net::{NetHandle, NetworkView, PassKey};
use palisade_protocol::digest::{Address, ChainId, Digest, TxId, ValidatorId};
use palisade_protocol::events::Availability;
use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::tx::{RegisterValidator, Registrant, Tx, UnavailableReason};
use palisade_protocol::units::{Amount, Height};
use palisade_signer_link::ConsensusKey;
use palisade_storage::handle::{Storage, StorageHandle};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;

use super::parts::NodeContext;
use super::threads::ActorSystem;
use crate::audit::AuditTrail;
use crate::blob_fetch::saved_inputs::InputSaver;
use crate::byzantine::UnknownProfile;
use crate::catalogue::{JobsMessage, MempoolMessage};
use crate::execution::BackendChoice;
use crate::feed::EventFeed;
use crate::jobs::view::ChainView;
use crate::mailbox::AskError;
use crate::mempool::AdmissionResult;
use crate::network::passes;
use crate::seen_votes::SeenVotes;
use crate::snapshot::ChainSnapshot;
use crate::staking::workflow::OwnValidatorStatus;
use crate::supervisor::Fatal;

/// How long the shutdown of a draining node waits for its seats, and how often it looks.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
const DRAIN_POLL: Duration = Duration::from_millis(20);

/// A running node. Clones share it.
#[derive(Clone)]
pub struct NodeHandle {
    pub(super) node: Arc<NodeContext>,
    /// `None` after the shutdown.
    running: Arc<Mutex<Option<(InputSaver, Storage, ActorSystem)>>>,
}

impl fmt::Debug for NodeHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeHandle({})", self.node.net.peer_id())
    }
}

/// Why a transaction did not reach the mempool.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SubmitError {
    #[error("signature does not verify on this chain")]
    Signature,
    /// The node is stopping.
    #[error(transparent)]
    Gone(#[from] AskError),
}

impl SubmitError {
    /// The code in the API, stable across releases.
    #[must_use]
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Signature => "tx.bad_signature",
            Self::Gone(_) => "node.stopping",
        }
    }
}

impl NodeHandle {
    pub(super) fn new(
        node: NodeContext,
        saver: InputSaver,
        storage: Storage,
        system: ActorSystem,
    ) -> Self {
        Self { node: Arc::new(node), running: Arc::new(Mutex::new(Some((saver, storage, system)))) }
    }

    #[must_use]
    pub fn chain(&self) -> ChainId {
        self.node.chain
    }

    /// Verifies the signature of a transaction and submits it to the mempool.
    ///
    /// # Errors
    /// [`SubmitError`] if the signature is invalid or the node is stopping.
    pub async fn submit(&self, signed: Signed<Tx>) -> Result<AdmissionResult, SubmitError> {
        let verified = signed.verify(&self.node.chain);
        let tx = Box::new(verified.map_err(|_| SubmitError::Signature)?);
        let submitted = super::delivery::job_submitted(&self.node.chain, tx.message());
        let mempool = &self.node.actors.mempool;
        let result = mempool.ask(|reply| MempoolMessage::Submit { tx, reply }).await?;
        if let (AdmissionResult::Admitted(_) | AdmissionResult::Known(_), Some(message)) =
            (&result, submitted)
        {
            self.node.actors.blob_fetch.tell(message);
        }
        Ok(result)
    }

    /// Returns a transaction if it waits in the mempool.
    ///
    /// # Errors
    /// [`AskError`] if the node is stopping.
    pub async fn pending_tx(&self, id: TxId) -> Result<Option<Arc<Verified<Tx>>>, AskError> {
        self.node.actors.mempool.ask(|reply| MempoolMessage::Lookup { id, reply }).await
    }

    /// Returns the nonce for the next transaction of an account, after those in the mempool.
    ///
    /// # Errors
    /// [`AskError`] if the node is stopping.
    pub async fn next_nonce(&self, account: Address) -> Result<u64, AskError> {
        self.node.actors.mempool.ask(|reply| MempoolMessage::NextNonce { account, reply }).await
    }

    #[must_use]
    pub fn snapshot(&self) -> Arc<ChainSnapshot> {
        self.node.snapshots.borrow().clone()
    }

    /// Returns a receiver of the in-memory chain state, which changes after each committed block.
    #[must_use]
    pub fn watch_snapshot(&self) -> watch::Receiver<Arc<ChainSnapshot>> {
        self.node.snapshots.clone()
    }

    /// Gets the encoded manifest of a registered model from peers. `None` if it is not registered, or the
    /// manifest has not arrived within a second; a later call may then have it.
    pub async fn fetch_manifest(&self, root: Digest) -> Option<Vec<u8>> {
        self.node.manifests.get_for_client(&self.snapshot().state, root).await
    }

    /// The events of recent heights.
    #[must_use]
    pub fn feed(&self) -> &EventFeed {
        &self.node.feed
    }

    /// Blocks, blobs and stored events.
    #[must_use]
    pub fn storage(&self) -> &StorageHandle {
        &self.node.storage
    }

    /// Returns the current peers, bans and listen addresses.
    #[must_use]
    pub fn network(&self) -> Arc<NetworkView> {
        self.node.net.view()
    }

    /// Commands to the network, such as bans and dials.
    #[must_use]
    pub fn net(&self) -> &NetHandle {
        &self.node.net
    }

    /// Returns the status of the node's own validator.
    #[must_use]
    pub fn validator_status(&self) -> OwnValidatorStatus {
        self.node.validator_status.borrow().clone()
    }

    /// Whether the validator still refrains from signing while it checks that no other host uses
    /// its key.
    #[must_use]
    pub fn is_checking_for_doppelganger(&self) -> bool {
        self.node.window.borrow().is_checking_for_doppelganger()
    }

    /// The height up to which the sign-state keeps the node from signing, until it has passed it.
    #[must_use]
    pub fn silent_through(&self) -> Option<Height> {
        self.node.window.borrow().silent_through()
    }

    /// Whether the validator has rotated to keys that another host holds, even if they are not in
    /// effect yet.
    #[must_use]
    pub fn is_replaced(&self) -> bool {
        self.node.keys.is_replaced(&self.snapshot().state)
    }

    /// The newest votes that the node has seen.
    #[must_use]
    pub fn seen_votes(&self) -> &SeenVotes {
        &self.node.seen_votes
    }

    /// The public consensus key of the next height. `None` if the node has none, or if its validator has
    /// rotated to a key of another host.
    #[must_use]
    pub fn consensus_key(&self) -> Option<PublicKey> {
        let key = self.node.keys.consensus(&self.snapshot().state);
        key.map(|key| key.public())
    }

    /// The public session key of the next height. `None` in the same cases as for
    /// [`Self::consensus_key`].
    #[must_use]
    pub fn session_key(&self) -> Option<PublicKey> {
        let key = self.node.keys.session(&self.snapshot().state);
        key.map(|key| key.public())
    }

    /// The validator that is rotating to this node's keys, until they take effect.
    #[must_use]
    pub fn validator_taken_over(&self) -> Option<ValidatorId> {
        self.node.keys.validator_taken_over(&self.snapshot().state)
    }

    /// Adds a new consensus key for a key rotation. The chain determines the height from
    /// which the node signs with it.
    pub fn add_consensus_key(&self, key: ConsensusKey) {
        self.node.keys.add_consensus([key]);
    }

    /// Adds a new session key for a key rotation.
    pub fn add_session_key(&self, key: SecretKey) {
        self.node.keys.add_session([key]);
    }

    /// Number of models that can run at once on this host. Zero if it has workers or no sandbox.
    #[must_use]
    pub fn slots(&self) -> usize {
        self.node.engine.slots()
    }

    /// The memory and the cores of this host.
    #[must_use]
    pub fn capacity(&self) -> Capacity {
        self.node.engine.capacity()
    }

    /// Name of the sandbox tier (level of isolation) under which models run.
    #[must_use]
    pub fn tier(&self) -> String {
        self.node.engine.tier()
    }

    /// Result of the engine's newest conformance check.
    #[must_use]
    pub fn engine_status(&self) -> EngineStatus {
        self.node.engine.status()
    }

    /// Sets or clears a reason for which this host wants no seats. While there is one, the node keeps
    /// its validator unavailable and declines new seats. It finishes those that it has.
    pub fn set_host_problem(&self, problem: UnavailableReason, is_present: bool) {
        if self.node.host.set_problem(problem, is_present) {
            self.node.actors.jobs.tell(JobsMessage::HostChanged);
        }
    }

    /// Makes the validator report a model that a client has just uploaded, so that the others fetch it at once.
    /// It would otherwise notice the file at the next block, which takes long on an idle chain.
    pub fn model_uploaded(&self) {
        self.node.actors.jobs.tell(JobsMessage::HostChanged);
    }

    /// All reasons why this node takes no jobs, including any that its sandbox or its workers
    /// report.
    #[must_use]
    pub fn host_problems(&self) -> BTreeSet<UnavailableReason> {
        self.node.host.problems()
    }

    /// Whether the node can stop without missing a seat: its validator, if it has one, cannot be called
    /// and has nothing left to do for any job.
    #[must_use]
    pub fn is_drained(&self) -> bool {
        let state = &self.snapshot().state;
        self.node.keys.serving_validator(state).is_none_or(|own| {
            let view = ChainView::of(state, own, |_| false);
            // A silent validator is still called if the others do not suffice.
            let is_callable =
                matches!(view.availability, Some(Availability::Available | Availability::Silent));
            view.seats.is_empty() && !is_callable
        })
    }

    /// Lets a draining node finish, so that `node drain` and an immediate stop cost it no seats.
    fn finish_drain(&self) {
        let began = palisade_clock::now();
        while self.host_problems().contains(&UnavailableReason::Drained)
            && !self.is_drained()
            && !self.node.supervisor.is_closed()
            && began.elapsed() < DRAIN_TIMEOUT
        {
            std::thread::sleep(DRAIN_POLL);
        }
    }

    /// Creates the registration of a validator with the keys of this node. Its `self_bond` is zero;
    /// the operator fills it in before signing. `None` on a node without validator keys. It waits for a
    /// remote signer, and returns its error.
    #[must_use]
    pub fn registration(
        &self,
        registrant: &Registrant,
        moniker: String,
    ) -> Option<Result<RegisterValidator, Problem>> {
        let (consensus, session) = self.node.keys.to_register(&self.snapshot().state)?;
        let peer_id = self.node.net.peer_id().to_string();
        let register =
            |proven| registrant.register_proven(moniker, peer_id, Amount::ZERO, proven, &session);
        Some(consensus.prove(registrant).map(register))
    }

    /// Makes `secret` the key of an invitation. `None` if this node has no key of a current member.
    #[must_use]
    pub fn invite(&self, secret: SecretKey) -> Option<PassKey> {
        let snapshot = self.snapshot();
        let issuers = passes::issuers(&snapshot.state)?;
        // The current session key comes first, because one that was just replaced soon stops counting.
        let session = self.node.keys.session(&snapshot.state);
        let mut keys = session.into_iter().chain(self.node.keys.pass_issuers());
        let issuer = keys.find(|key| issuers.keys.contains(&key.public().address()))?;
        // The time of a block can be slightly ahead of this clock.
        let now_ms = palisade_clock::wall().0.max(issuers.last_expulsion_ms);
        Some(PassKey::invite(&issuer, &self.node.chain, secret, now_ms))
    }

    /// How often the audit log lacked anchored records, including a gap that is not on the chain yet.
    #[must_use]
    pub fn audit_gaps(&self) -> u32 {
        self.node.anchors.borrow().gaps
    }

    /// The audit trail, for actions of the API and the operator.
    #[must_use]
    pub fn audit(&self) -> &AuditTrail {
        &self.node.audit
    }

    /// Activates a byzantine profile from a height on, or switches it off.
    ///
    /// # Errors
    /// [`UnknownProfile`] if the binary contains no profile of this name.
    pub fn set_byzantine_profile(
        &self,
        profile: Option<(&str, Height)>,
    ) -> Result<(), UnknownProfile> {
        self.node.byzantine.set(profile)?;
        // The check knows no heights, so the profile applies to it at once.
        let selected = self.node.byzantine.at(Height(u64::MAX));
        let fault = selected.map(|(profile, _)| -> DigestFault {
            Box::new(move |digest| profile.conformance(digest))
        });
        self.node.engine.check_again(fault);
        Ok(())
    }

    /// Name of the selected byzantine profile, even if its first height is not reached yet.
    #[must_use]
    pub fn byzantine_profile(&self) -> Option<&'static str> {
        self.node.byzantine.name()
    }

    /// Resolves when every actor has handled its waiting messages, for `/livez`. Has no timeout.
    ///
    /// # Errors
    /// The name of the first actor that has ended.
    pub async fn ping(&self) -> Result<(), &'static str> {
        self.node.actors.flush().await
    }

    /// Returns a receiver that changes when a fatal error stops the node.
    #[must_use]
    pub fn fatal(&self) -> watch::Receiver<Option<Fatal>> {
        self.node.supervisor.watch()
    }

    /// Stops the node. Blocks until its threads have ended. A draining node first waits up to ten
    /// seconds until it [is drained](Self::is_drained). Further calls do nothing.
    ///
    /// # Errors
    /// If a thread of storage has panicked.
    pub fn shutdown(&self) -> io::Result<()> {
        let running = self.running.lock().take();
        let Some((saver, storage, system)) = running else {
            return Ok(());
        };
        self.finish_drain();
        let node = &self.node;
        if let BackendChoice::Pool(pool) = &node.backend {
            pool.shut_down();
        }
        drop(saver);
        node.audit.record_last_deletions();
        node.audit.record("node", "stop", node.chain.to_string(), Digest::ZERO);
        node.supervisor.close();
        node.net.shutdown();
        system.stop();
        storage.close()
    }
}
