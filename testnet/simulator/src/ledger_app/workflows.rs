//! Drives the staking, escrow, jobs, execution and evidence workflows of one node in virtual time.
//!
//! A *workflow* is the pure state machine inside an actor of the `actors` crate: it takes an input
//! and returns *intents*, the effects that it wants performed. This module replaces the actors, and
//! `effects` performs the intents. As in a real node, every workflow processes a committed height
//! before it receives the messages that other workflows send in response to that height.

mod effects;
mod models;
mod submission;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use palisade_actors::blob_fetch::Artifact;
use palisade_actors::escrow::workflow::{self as escrow, Escrow};
use palisade_actors::evidence::pairs;
use palisade_actors::evidence::workflow::{self as evidence, EvidenceWorkflow};
use palisade_actors::jobs::view::ChainView;
use palisade_actors::jobs::workflow::{self as jobs, ClaimVerdict, JobsWorkflow};
use palisade_actors::staking::workflow::{
    self as staking, HostReport, OwnValidatorStatus, Staking, StakingCommit,
};
use palisade_executor::SeatResult;
use palisade_executor::workflow::{self as execution, Scheduler};
use palisade_ledger::State;
use palisade_protocol::deposit::FileClaim;
use palisade_protocol::digest::{Digest, EvidenceId, JobId};
use palisade_protocol::events::{Domain, Event};
use palisade_protocol::evidence::EvidenceKind;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::tx::{HostStatus, UnavailableReason};
use palisade_protocol::units::Height;
use palisade_storage::attestations::StoredAttestation;

use super::LedgerApp;
use super::cluster_state::{ClusterState, ProvenOffence};
use super::disk::{ATTESTATIONS_FILE, Attestations, PAIRS_FILE, StoredPairs};
use super::sandbox::is_true_claim;
use super::scenario::HostPlan;
use super::seat_faults::SeatFault;
use super::seat_liveness::SeatLiveness;
use crate::app::{AppContext, RecoveredFiles};
use crate::keys::KeyPurpose;

/// Seats that one sandbox slot serves in time, however slow their runs are.
const SEATS_PER_SLOT: usize = 3;

/// An operation of a peer, the sandbox or the disk that completes later.
#[derive(Debug)]
enum PendingOperation {
    /// A download. The flag is true if a peer has the file, so that the download succeeds.
    Fetch(Artifact, bool),
    /// The background download of the model with this root.
    Download(Digest),
    /// The hashing of a model's file, to check the claim of a depositor.
    CheckClaim(FileClaim),
    Run(JobId, Result<Box<SeatResult>, DeclineReason>),
    StoreAttestation(StoredAttestation),
    ReportTimer,
    StorePair(EvidenceId, ProvenOffence),
    RemovePair,
}

/// A message to a workflow.
#[derive(Debug)]
enum WorkflowMessage {
    Jobs(jobs::Input),
    Execution(execution::Input),
    Evidence(evidence::Input),
}

type MessageQueue = VecDeque<WorkflowMessage>;

#[derive(Debug)]
pub(super) struct Workflows {
    /// Index of this node's validator in the genesis set.
    member: usize,
    plan: HostPlan,
    session: SecretKey,
    staking: Staking,
    escrow: Escrow,
    jobs: JobsWorkflow,
    execution: Scheduler,
    evidence: EvidenceWorkflow,
    attestations: Attestations,
    pairs: StoredPairs,
    /// Operations in progress, by the token of the timer or disk write that completes them.
    pending: BTreeMap<u64, PendingOperation>,
    last_token: u64,
    /// Events of the replayed block log, for workflows that have not processed them.
    replayed: Vec<(Height, Vec<Event>)>,
    liveness: SeatLiveness,
    hanging_runs: BTreeSet<JobId>,
}

fn in_domain(events: &[Event], domain: Domain) -> Vec<Event> {
    let events = events.iter().filter(|event| event.domain() == domain);
    events.cloned().collect()
}

impl Workflows {
    /// Reads the stored attestations and evidence. `start_workflows` replaces the workflows that
    /// follow events once the block log is replayed.
    pub(super) fn new(
        shared: &ClusterState,
        cx: &AppContext<'_>,
        member: usize,
        files: &RecoveredFiles,
    ) -> Self {
        let plan = shared.facts.scenario.hosts[member];
        let start = Height::ZERO;
        Self {
            member,
            plan,
            session: cx.keys.secret(KeyPurpose::Session, member),
            staking: Staking::new(start),
            escrow: Escrow::new(start),
            jobs: JobsWorkflow::new(),
            execution: Scheduler::new(plan.slots),
            evidence: EvidenceWorkflow::new(None, start),
            attestations: Attestations::read(files.records(ATTESTATIONS_FILE)),
            pairs: StoredPairs::read(files.records(PAIRS_FILE)),
            pending: BTreeMap::new(),
            last_token: 0,
            replayed: Vec::new(),
            liveness: SeatLiveness::default(),
            hanging_runs: BTreeSet::new(),
        }
    }

    /// Keeps the events of a replayed block until `start_workflows` is called.
    pub(super) fn replayed(&mut self, height: Height, events: &[Event]) {
        self.replayed.push((height, events.to_vec()));
    }

    /// Draws the height after which the workflows resume at a restart, so that they see some events
    /// twice. It is up to two below the last processed height or, one time in ten, 0.
    fn draw_processed_height(shared: &ClusterState, cx: &mut AppContext<'_>) -> Height {
        let processed = shared.processed_heights.get(cx.node).copied().unwrap_or_default();
        if cx.rng.chance_permille(100) {
            return Height::ZERO;
        }
        processed.minus(cx.rng.below(3))
    }

    fn host_status(&self, cx: &AppContext<'_>) -> HostStatus {
        let (from, until) = self.plan.drained_ms;
        if (from..until).contains(&cx.now.ms()) {
            HostStatus::Unavailable(UnavailableReason::Drained)
        } else {
            HostStatus::Available
        }
    }

    /// What the check of a depositor's claim finds on a node that stores these models.
    fn verdict(&self, claim: &FileClaim, stored: &BTreeSet<Digest>) -> ClaimVerdict {
        if self.plan.fault == SeatFault::FalseHolder {
            ClaimVerdict::True
        } else if !stored.contains(&claim.model) {
            ClaimVerdict::Unreadable
        } else if is_true_claim(claim) {
            ClaimVerdict::True
        } else {
            ClaimVerdict::False
        }
    }

    /// Builds the messages that tell the jobs workflow about the host and the newest state.
    fn seat_messages(
        &mut self,
        shared: &mut ClusterState,
        cx: &AppContext<'_>,
        view: ChainView,
    ) -> [WorkflowMessage; 2] {
        let host = self.host_status(cx);
        let is_drained = host != HostStatus::Available;
        self.liveness.follow(shared, cx, &view);
        let is_overloaded =
            self.jobs.waiting() > SEATS_PER_SLOT * self.plan.slots.saturating_sub(1).max(1);
        if is_drained || is_overloaded || !self.hanging_runs.is_empty() {
            view.seats.iter().for_each(|seat| self.liveness.allow_decline(seat.order.job));
        }
        [jobs::Input::Host(host), jobs::Input::Committed(Box::new(view))].map(WorkflowMessage::Jobs)
    }

    /// Steps the staking and escrow workflows. Returns whether an `Activate` transaction is to be sent.
    fn step_staking_and_escrow(
        &mut self,
        cx: &AppContext<'_>,
        state: &State,
        height: Height,
        events: &[Event],
    ) -> bool {
        let own = state.session_holder(&self.session.public());
        self.staking.set_validator(own);
        let host = HostReport { status: self.host_status(cx), model_bytes_max: u64::MAX };
        let input = StakingCommit {
            height,
            events: in_domain(events, Domain::Staking),
            status: OwnValidatorStatus::of(state, own, Some(host)),
            // It only causes a log line.
            host_problem: None,
        };
        // `Activate` is the only staking intent that has an effect on the chain.
        let intents = self.staking.step(&input);
        let activates = intents.iter().any(|intent| matches!(intent, staking::Intent::Activate));
        let validator = own.and_then(|own| state.validators.get(&own));
        self.escrow.set_own(own.zip(validator.map(|row| row.operator)));
        // The escrow intents only change metrics, so they are dropped.
        let _intents = self
            .escrow
            .step(&escrow::EscrowCommit { height, events: in_domain(events, Domain::Escrow) });
        activates
    }
}

impl LedgerApp {
    /// Starts the workflows after the block log is replayed. They get the stored evidence, then the
    /// events that they have not processed, then the pending seats.
    pub(super) fn start_workflows(&mut self, shared: &mut ClusterState, cx: &mut AppContext<'_>) {
        let state = self.executor.state().clone();
        shared.last_start_ms = cx.now.ms();
        let workflows = &mut self.workflows;
        let processed = Workflows::draw_processed_height(shared, cx);
        let own = state.session_holder(&workflows.session.public());
        workflows.staking = Staking::new(processed);
        workflows.escrow = Escrow::new(processed);
        workflows.evidence = EvidenceWorkflow::new(own, processed);
        for bytes in workflows.pairs.all() {
            if let Some((kind, first, second)) = pairs::from_disk(&bytes) {
                self.receive_pair(
                    shared,
                    cx,
                    (kind, &first, &second),
                    evidence::EvidenceSource::Disk,
                );
            }
        }
        for (height, events) in std::mem::take(&mut self.workflows.replayed) {
            if height > processed {
                self.follow_events(shared, cx, height, &events);
            }
        }
        self.follow_seats(shared, cx);
    }

    /// Gives a committed height to the workflows.
    pub(super) fn notify_workflows(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        height: Height,
        events: &[Event],
    ) {
        self.follow_events(shared, cx, height, events);
        self.follow_registry(shared, cx);
        self.follow_seats(shared, cx);
        if let Some(processed) = shared.processed_heights.get_mut(cx.node) {
            *processed = height;
        }
        if let Err(violation) = self.workflows.liveness.check_misses(shared, &self.own, events) {
            cx.fail(violation);
        }
    }

    /// Gives the events of a height to the staking, escrow and evidence workflows.
    fn follow_events(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        height: Height,
        events: &[Event],
    ) {
        if self.workflows.step_staking_and_escrow(cx, self.executor.state(), height, events) {
            self.activate(shared, cx);
        }
        let input = evidence::Input::Committed {
            height,
            height_min: self.executor.state().evidence_height_min(),
            own: Some(self.own),
            events: in_domain(events, Domain::Evidence),
        };
        self.run_workflows(shared, cx, [WorkflowMessage::Evidence(input)].into());
    }

    fn follow_seats(&mut self, shared: &mut ClusterState, cx: &mut AppContext<'_>) {
        let claims_all = self.workflows.plan.fault == SeatFault::FalseHolder;
        let holds = |root: &Digest| claims_all || shared.stored_models[cx.node].contains(root);
        let state = self.executor.state();
        let hosts = self.workflows.plan.declared_hosts(cx.now.ms());
        let view = ChainView::of(state, self.own, holds)
            .with_hosts(state, hosts)
            .with_claims(state, holds);
        let messages = self.workflows.seat_messages(shared, cx, view);
        self.run_workflows(shared, cx, messages.into());
    }

    /// Gives two votes or proposals to the evidence workflow, if they prove equivocation.
    pub(super) fn receive_pair(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        (kind, first, second): (EvidenceKind, &[u8], &[u8]),
        source: evidence::EvidenceSource,
    ) {
        let state = self.executor.state();
        let Some(proof) = pairs::prove(state, kind, first, second) else {
            return;
        };
        self.accused.insert(proof.pair.signer());
        if !self.workflows.evidence.is_redundant(state, &proof) {
            let found = evidence::Input::Found(Box::new(proof), source);
            self.run_workflows(shared, cx, [WorkflowMessage::Evidence(found)].into());
        }
    }

    /// Reports the completed operation with this token to the workflow that requested it.
    pub(super) fn completed(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        token: u64,
    ) {
        let message = match self.workflows.pending.remove(&token) {
            Some(PendingOperation::Download(root)) => {
                shared.stored_models[cx.node].insert(root);
                return self.follow_seats(shared, cx);
            }
            Some(PendingOperation::Fetch(artifact, held)) => {
                WorkflowMessage::Jobs(jobs::Input::Fetched { artifact, held })
            }
            Some(PendingOperation::CheckClaim(claim)) => {
                let verdict = self.workflows.verdict(&claim, &shared.stored_models[cx.node]);
                WorkflowMessage::Jobs(jobs::Input::ClaimChecked { claim, verdict })
            }
            Some(PendingOperation::Run(job, end)) => {
                self.workflows.hanging_runs.remove(&job);
                WorkflowMessage::Execution(execution::Input::RunEnded { job, end })
            }
            Some(PendingOperation::StoreAttestation(attestation)) => {
                self.workflows.attestations.add(&attestation);
                self.workflows.stored(attestation.job)
            }
            Some(PendingOperation::ReportTimer) => WorkflowMessage::Jobs(jobs::Input::ReportDue),
            Some(PendingOperation::StorePair(id, offence)) => {
                if shared.facts.is_honest_member(self.workflows.member) {
                    shared.record_proven_offence(id, offence);
                }
                WorkflowMessage::Evidence(evidence::Input::PairStored(id))
            }
            Some(PendingOperation::RemovePair) | None => return,
        };
        self.run_workflows(shared, cx, [message].into());
    }

    /// Steps the workflows until no message is left.
    fn run_workflows(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        mut queue: MessageQueue,
    ) {
        while let Some(message) = queue.pop_front() {
            match message {
                WorkflowMessage::Jobs(input) => {
                    for intent in self.workflows.jobs.step(input) {
                        self.perform_job_intent(shared, cx, intent, &mut queue);
                    }
                }
                WorkflowMessage::Execution(input) => {
                    for intent in self.workflows.execution.step(input) {
                        self.perform_execution_intent(cx, intent, &mut queue);
                    }
                }
                WorkflowMessage::Evidence(input) => {
                    for intent in self.workflows.evidence.step(input) {
                        self.perform_evidence_intent(shared, cx, intent);
                    }
                }
            }
        }
    }
}
