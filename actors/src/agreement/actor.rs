//! The consensus actor, the only writer of the ledger's state.
//!
//! Owns: the consensus machine and the ledger's state. Consumes: messages of peers, timeouts, transactions
//! for a block from the mempool, confirmations of durable writes. Emits: messages to the network, records
//! and blocks to storage, and after each commit the in-memory `ChainSnapshot`, the block's events
//! for the other actors, and the ids of included transactions for the mempool.
//!
//! The pure `palisade_consensus::Machine` turns each input into effects, which this actor performs. Blocks
//! are validated by direct calls into the ledger; the results of all other effects arrive as
//! messages, so that the actor never blocks.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use palisade_clock::wall;
use palisade_consensus::effect::ConflictingCommits;
use palisade_consensus::{
    AdmissionWindow, BlockValidity, Effect, Halt, Input, Machine, Peer, WalSeq,
};
use palisade_ledger::BlockInvalid;
use palisade_net::{ConsensusEvent, PeerId};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{BlockId, ChainId};
use palisade_protocol::signed::{Message as _, Signed, Verified};
use palisade_protocol::signing::Signable;
use palisade_protocol::tx::Tx;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::CommitCertificate;
use palisade_storage::blocks::CommittedBlock;
use tokio::sync::watch;

use crate::agreement::block_executor::{BlockExecutor, ExecutedBlock, InvalidBlock};
use crate::agreement::inbound::{self, MachineInputs};
use crate::agreement::journal::JournalClient;
use crate::agreement::metrics::ConsensusMetrics;
use crate::agreement::outbound;
use crate::agreement::publish::CommitPublisher;
use crate::agreement::refetch::Refetch;
use crate::agreement::snapshot_schedule::SnapshotSchedule;
use crate::byzantine::ByzantineSwitch;
use crate::catalogue::{ConsensusMessage, MempoolMessage};
use crate::database_rows;
use crate::mailbox::{ActorMessage as _, Outbox, Receive};
use crate::network::sender::NetworkSender;
use crate::seen_votes::SeenVotes;
use crate::supervisor::{Fatal, HaltReason, Supervisor, check_release};
use crate::timers::{TimerKey, Timers};
use crate::validator_keys::SharedKeyring;

/// The handles through which the actor performs effects.
#[derive(Debug)]
pub(crate) struct ConsensusParts {
    pub(crate) chain: ChainId,
    pub(crate) keys: SharedKeyring,
    pub(crate) journal: JournalClient,
    pub(crate) mempool: Outbox<MempoolMessage>,
    pub(crate) network: NetworkSender,
    pub(crate) publisher: CommitPublisher,
    /// Shares a view of the machine with the network, which uses it to admit and serve messages.
    pub(crate) window: watch::Sender<Arc<AdmissionWindow>>,
    pub(crate) seen_votes: SeenVotes,
    pub(crate) refetch: Refetch,
    pub(crate) snapshot_schedule: SnapshotSchedule,
    pub(crate) timers: Timers<TimerKey>,
    pub(crate) byzantine: ByzantineSwitch,
    pub(crate) metrics: ConsensusMetrics,
    pub(crate) supervisor: Supervisor,
}

/// A decided block that is being written to the block log.
#[derive(Debug)]
struct PendingCommit {
    executed: ExecutedBlock,
    certificate: Arc<CommitCertificate>,
}

#[derive(Debug)]
pub(crate) struct ConsensusActor {
    parts: ConsensusParts,
    machine: Machine,
    executor: BlockExecutor,
    pending_commit: Option<PendingCommit>,
    /// Effects from booting the machine. They are performed when the actor starts.
    boot_effects: Vec<Effect>,
    /// The last round whose votes were exchanged with peers in the current call of `drive`. A
    /// rebroadcast of several messages of one round starts only one exchange.
    last_exchange: Option<(Height, Round)>,
    /// The origin of the machine's time.
    started_at: Instant,
}

impl ConsensusActor {
    pub(crate) fn new(
        parts: ConsensusParts,
        machine: Machine,
        executor: BlockExecutor,
        boot_effects: Vec<Effect>,
    ) -> Self {
        Self {
            parts,
            machine,
            executor,
            pending_commit: None,
            boot_effects,
            last_exchange: None,
            started_at: palisade_clock::now(),
        }
    }

    /// Passes inputs to the machine and performs its effects, until no further inputs result from
    /// them.
    fn drive(&mut self, inputs: impl IntoIterator<Item = Input>) {
        let mut queue: VecDeque<Input> = inputs.into_iter().collect();
        while let Some(input) = queue.pop_front() {
            self.machine.set_time(self.started_at.elapsed());
            let effects = self.machine.step(input);
            self.perform(effects, &mut queue);
        }
        self.last_exchange = None;
        let window = self.machine.window();
        // Storage records this, so that a restart which follows at once can skip the check.
        if !window.is_checking_for_doppelganger() {
            self.parts.journal.storage.set_sole_signer();
        }
        self.parts.window.send_replace(Arc::new(window));
        self.parts.metrics.set_height(self.machine.height());
    }

    fn perform(&mut self, effects: Vec<Effect>, queue: &mut VecDeque<Input>) {
        for effect in effects {
            match effect {
                Effect::FetchBlock { id, peer } => self.fetch_block(id, &peer),
                Effect::Build { height, round } => {
                    self.parts.mempool.tell(MempoolMessage::GetPendingTxs { height, round });
                }
                Effect::Validate { height, id, block } => {
                    queue.push_back(self.validate(height, id, &block));
                }
                Effect::SetTimer(id, after) => {
                    self.parts.timers.set(TimerKey::Consensus(id), after);
                }
                Effect::CancelTimer(id) => self.parts.timers.cancel(TimerKey::Consensus(id)),
                // `sign_mark` is not needed: storage takes the last-signed watermark from the
                // records, here and when it opens the log.
                Effect::Wal { records, seq, .. } => self.append(records, seq),
                Effect::Sign(message) => self.sign(message),
                Effect::Commit { block, certificate, .. } => self.commit(&block, certificate),
                Effect::Broadcast { message, delivery, .. } => self.broadcast(message, delivery),
                Effect::RequestBlocks { peer, from } => self.fetch_decided_blocks(&peer, from),
                Effect::Equivocation(pair) => self.parts.publisher.report_equivocation(&pair),
                Effect::Fork(commits) => self.halt_for_fork(&commits),
                Effect::Halt(halt) => self.halt(&halt),
            }
        }
    }

    fn fetch_block(&self, id: BlockId, peer: &Peer) {
        let Ok(peer) = PeerId::from_bytes(peer.as_bytes()) else {
            return;
        };
        // If the queue is full, the machine's timer repeats the request.
        self.parts.network.send(|net| net.fetch_block(peer, id));
    }

    fn fetch_decided_blocks(&self, peer: &Peer, from: Height) {
        let Ok(peer) = PeerId::from_bytes(peer.as_bytes()) else {
            return;
        };
        self.parts.network.send(|net| net.fetch_decided_blocks(peer, from));
    }

    fn validate(&mut self, height: Height, id: BlockId, block: &[u8]) -> Input {
        let verdict = match self.executor.validate(id, block) {
            Ok(executed) => {
                let early_by_ms = self.executor.state().early_by(&executed.block.header, wall()).0;
                BlockValidity::Valid { early_by_ms }
            }
            // This node's state contradicts itself, so it can judge no block.
            Err(InvalidBlock::Rules(BlockInvalid::InvariantBroken(error))) => {
                self.raise(HaltReason::InvariantBroken, error.to_string());
                BlockValidity::Invalid
            }
            Err(error) => {
                tracing::info!(%height, block = %id, %error, "block_refused");
                BlockValidity::Invalid
            }
        };
        Input::Verdict { height, id, verdict }
    }

    fn append(&self, records: Vec<palisade_consensus::ConsensusRecord>, seq: WalSeq) {
        if let Err(error) = self.parts.journal.append(records, seq) {
            self.raise(HaltReason::Stuck, error.to_string());
        }
    }

    fn sign(&self, message: Signable) {
        // Neither a missing key nor a signer that fails is fatal: the machine allows for a
        // signature that never comes.
        let Some(key) = self.parts.keys.find_consensus(&message.signer()) else { return };
        let own = self.parts.journal.own.clone();
        key.request(&self.parts.chain, message, move |signed| {
            if let Ok(signature) = signed {
                own.tell(ConsensusMessage::Signed(Box::new(Signed { message, signature })));
            }
        });
    }

    fn commit(&mut self, block: &Arc<[u8]>, certificate: CommitCertificate) {
        let height = certificate.height;
        let id = certificate.block;
        // This usually returns the cached result of the block's earlier validation.
        let executed = match self.executor.validate(id, block) {
            Ok(executed) => executed,
            Err(error) => {
                // A quorum has accepted the block, so this node disagrees with the chain and cannot
                // follow it.
                let detail = format!("block {id} at height {height} is decided, but {error}");
                return self.raise(HaltReason::Divergence, detail);
            }
        };
        let commit = database_rows::from_block(&executed.applied);
        let encoded_certificate = encode(&certificate);
        let stored =
            CommittedBlock { height, id, block: block.to_vec(), certificate: encoded_certificate };
        // The state advances only in `block_durable`, so that no client or actor sees a block that
        // a crash can still lose.
        self.pending_commit = Some(PendingCommit { executed, certificate: Arc::new(certificate) });
        if let Err(error) = self.parts.journal.commit(stored, commit) {
            self.raise(HaltReason::Stuck, error.to_string());
        }
    }

    fn broadcast(
        &mut self,
        message: palisade_consensus::OutgoingMessage,
        delivery: palisade_consensus::BroadcastKind,
    ) {
        if !outbound::can_gossip(&message, delivery) {
            // Instead, the network exchanges the votes and proposal of its round with peers directly.
            let (height, round) = outbound::round_of(&message);
            if self.last_exchange != Some((height, round)) {
                self.last_exchange = Some((height, round));
                self.parts.network.send(|net| net.exchange_votes(height, round));
            }
            return;
        }
        if let palisade_consensus::OutgoingMessage::Vote(vote) = &message {
            self.parts.seen_votes.add(&vote.message);
        }
        let session = self.parts.keys.session(self.executor.state());
        let chain = &self.parts.chain;
        let Some(message) = outbound::to_network(message, session.as_deref(), chain) else {
            return;
        };
        let messages = match self.parts.byzantine.at(self.machine.height()) {
            Some((byzantine, context)) => byzantine.broadcast(message, context),
            None => vec![message],
        };
        for message in messages {
            self.parts.network.broadcast(&message);
        }
    }

    fn halt_for_fork(&self, commits: &ConflictingCommits) {
        let ConflictingCommits { first, second } = commits;
        let certificates = [first, second].map(encode);
        let detail = format!(
            "blocks {} and {} are both certified at height {}",
            first.block, second.block, first.height
        );
        self.parts.supervisor.raise(Fatal {
            height: Some(first.height.0),
            ..Fatal::proven(HaltReason::Fork, detail, &certificates)
        });
    }

    fn halt(&self, halt: &Halt) {
        let reason = HaltReason::from_exit_code(halt.exit_code());
        self.raise(reason, halt.to_string());
    }

    /// Stops the node with a fatal error at the current height.
    fn raise(&self, reason: HaltReason, detail: String) {
        let height = Some(self.machine.height().0);
        self.parts.supervisor.raise(Fatal { height, ..Fatal::new(reason, detail) });
    }

    /// Builds a block from the mempool's transactions and passes it to the machine. Does nothing if
    /// the height is decided already, or if this host lacks the validator's session key.
    fn build_block(&mut self, height: Height, round: Round, txs: &[Arc<Verified<Tx>>]) {
        let stale = height != self.machine.height() || self.pending_commit.is_some();
        let builder = self.parts.keys.builder(self.executor.state());
        let Some(builder) = builder.filter(|_| !stale) else {
            return;
        };
        let clock = wall();
        let built = match self.executor.build((builder.keys(), round), clock, txs) {
            Ok(built) => built,
            Err(error) => return self.raise(HaltReason::InvariantBroken, error.to_string()),
        };
        if !built.dropped.is_empty() {
            self.parts.mempool.tell(MempoolMessage::Refused(built.dropped));
        }
        let block = match self.parts.byzantine.at(height) {
            Some((byzantine, context)) => byzantine.block(built.block, context),
            None => built.block,
        };
        let id = block.id();
        let block = block.to_bytes().into();
        self.drive([Input::Built { height, round, id, block }]);
    }

    fn wal_durable(&mut self, seq: WalSeq, outcome: Result<(), String>, exit: Option<u8>) {
        match outcome {
            Ok(()) => self.drive([Input::Durable(seq)]),
            Err(detail) => self.storage_failed(detail, exit),
        }
    }

    /// Stops the node after a failed write. `exit` is the exit code, if storage specifies one.
    fn storage_failed(&self, detail: String, exit: Option<u8>) {
        let reason = exit.map_or(HaltReason::Durability, HaltReason::from_exit_code);
        self.raise(reason, detail);
    }

    /// Called when a decided block is durable: publishes its effects and starts the next height.
    fn block_durable(&mut self, height: Height) {
        let Some(PendingCommit { executed, certificate }) = self.pending_commit.take() else {
            return self.raise(HaltReason::Stuck, format!("block {height} is not pending"));
        };
        let applied = &executed.applied;
        self.executor.advance(applied.state.clone());
        self.parts.refetch.request_next();
        if let Some(set) = applied.state.validator_set(height.next()) {
            let age = wall().saturating_sub(executed.block.header.time_ms);
            self.parts.seen_votes.expect_votes(set, height, Duration::from_millis(age.0));
        }
        self.parts.seen_votes.add_commit(&certificate);
        let own = self.parts.keys.validator(&applied.state);
        self.parts.metrics.committed(&executed.block.header, &certificate);
        let snapshot = self.parts.publisher.publish(&executed, certificate, &self.parts.mempool);
        self.parts.snapshot_schedule.committed(&snapshot);
        self.parts.publisher.send_events(&snapshot, &applied.events);
        self.parts.publisher.notify_byzantine_profile(&self.parts.byzantine, &snapshot, own);
        // Before `Input::Committed` begins the next height, whose votes may need the new key.
        self.parts.keys.update_signer(&mut self.machine, &applied.state);
        self.parts.keys.drop_retired(&applied.state);
        // The machine never begins the first height of an upgrade, so the old release signs nothing there.
        if let Err(fatal) = check_release(&applied.state) {
            return self.parts.supervisor.raise(fatal);
        }
        // The state after height h determines the roster (validators and proposer order) of h + 2.
        match applied.state.roster(height.plus(2)) {
            Some(roster) => self.drive([Input::Committed { height, roster }]),
            None => self.raise(
                HaltReason::InvariantBroken,
                format!("no validator set for height {height} + 2"),
            ),
        }
    }

    /// Handles an event from the network's consensus queue.
    pub(crate) fn inbound(&mut self, event: ConsensusEvent) {
        let started_at = palisade_clock::now();
        self.handle_inbound(event);
        warn_if_slow("Inbound", started_at);
    }

    fn handle_inbound(&mut self, event: ConsensusEvent) {
        let Some(event) = self.parts.refetch.inbound(event, self.executor.state()) else {
            return;
        };
        if !self.parts.byzantine.accepts(&event, self.machine.height()) {
            return;
        }
        if let ConsensusEvent::Vote { vote, .. } = &event {
            self.parts.seen_votes.add(vote.message());
        }
        let MachineInputs { inputs, faulty } = inbound::to_inputs(event);
        if let Some((peer, violation)) = faulty {
            self.parts.network.send(|net| net.report_offence(peer, violation));
        }
        if !inputs.is_empty() {
            self.drive(inputs);
        }
    }
}

/// A warning is logged if handling one message takes longer than this.
const SLOW_MESSAGE: Duration = Duration::from_millis(500);

fn warn_if_slow(message: &str, started_at: Instant) {
    let took = started_at.elapsed();
    if took > SLOW_MESSAGE {
        tracing::warn!(kind = message, ?took, "slow_message");
    }
}

impl Receive for ConsensusActor {
    type Message = ConsensusMessage;

    fn started(&mut self) {
        let mut queue = VecDeque::new();
        let effects = std::mem::take(&mut self.boot_effects);
        self.perform(effects, &mut queue);
        self.drive(queue);
    }

    fn receive(&mut self, message: ConsensusMessage) {
        let name = message.name();
        let started_at = palisade_clock::now();
        match message {
            ConsensusMessage::Timeout(id) => self.drive([Input::Timeout(id)]),
            ConsensusMessage::PendingTxs { height, round, txs } => {
                self.build_block(height, round, &txs);
            }
            ConsensusMessage::Load(load) => self.drive([Input::Load(load)]),
            ConsensusMessage::HasJobs(has_jobs) => self.drive([Input::HasJobs(has_jobs)]),
            ConsensusMessage::Signed(signed) => self.drive([Input::Signed(*signed)]),
            ConsensusMessage::WalDurable { seq, outcome, exit } => {
                self.wal_durable(seq, outcome, exit);
            }
            ConsensusMessage::BlockDurable { height, outcome: Ok(()), .. } => {
                self.block_durable(height);
            }
            ConsensusMessage::BlockDurable { outcome: Err(detail), exit, .. } => {
                self.storage_failed(detail, exit);
            }
        }
        warn_if_slow(name, started_at);
    }
}
