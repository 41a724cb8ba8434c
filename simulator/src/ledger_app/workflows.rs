//! Drives the five workflows of one node in virtual time.
//!
//! As with the actors, all workflows process a height before any message that one of them sends to
//! another on account of it.

mod effects;
mod submission;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use actors::escrow::workflow::{self as escrow, Escrow};
use actors::evidence::pairs;
use actors::evidence::workflow::{self as evidence, Evidence};
use actors::execution::workflow::{self as execution, Execution};
use actors::jobs::orders;
use actors::jobs::workflow::{self as jobs, Artifact, Jobs};
use actors::seat::SeatResult;
use actors::staking::workflow::{self as staking, Committed, Staking, ValidatorStatus};
use ledger::State;
use protocol::digest::{Digest, EvidenceId, JobId, ValidatorId};
use protocol::events::{Domain, Event};
use protocol::evidence::EvidenceKind;
use protocol::job::{DeclineReason, SeatRef};
use protocol::keys::SecretKey;
use protocol::tx::{RevealResult, Tx, TxBody};
use protocol::units::Height;

use super::LedgerApp;
use super::cluster_state::{ClusterState, ProvenOffence};
use super::disk::{COMMITS_FILE, PAIRS_FILE, SeatCommits, StoredPairs};
use super::scenario::HostPlan;
use super::seat_faults::SeatFault;
use super::seat_liveness::SeatLiveness;
use crate::app::{Context, Files};
use crate::keys::Purpose;

/// An operation of a peer, the sandbox or the disk that completes later.
#[derive(Debug)]
enum Operation {
    /// A download; whether any peer has the file.
    Fetch(Artifact, bool),
    Run(SeatRef, Result<SeatResult, DeclineReason>),
    StoreCommit(SeatRef),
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
    member: usize,
    plan: HostPlan,
    session: SecretKey,
    staking: Staking,
    escrow: Escrow,
    jobs: Jobs,
    execution: Execution,
    evidence: Evidence,
    commits: SeatCommits,
    pairs: StoredPairs,
    pending: BTreeMap<u64, Operation>,
    last_token: u64,
    /// Events of the replayed block log, for workflows that have not processed them.
    replayed: Vec<(Height, Vec<Event>)>,
    /// The reveals of a byzantine host's seats.
    own_reveals: BTreeMap<SeatRef, RevealResult>,
    /// Commits of other validators' seats, for a host that copies them.
    other_commits: BTreeMap<JobId, Vec<(SeatRef, Digest)>>,
    liveness: SeatLiveness,
    /// Seats whose runs take longer than any window.
    hanging_runs: BTreeSet<SeatRef>,
}

fn in_domain(events: &[Event], domain: Domain) -> Vec<Event> {
    let events = events.iter().filter(|event| event.domain() == domain);
    events.cloned().collect()
}

impl Workflows {
    pub(super) fn new(
        shared: &ClusterState,
        cx: &Context<'_>,
        member: usize,
        files: &Files,
    ) -> Self {
        let plan = shared.facts.scenario.hosts[member];
        let start = Height::ZERO;
        Self {
            member,
            plan,
            session: cx.keys.secret(Purpose::Session, member),
            staking: Staking::new(start),
            escrow: Escrow::new(start),
            jobs: Jobs::new(plan.slots, start),
            execution: Execution::default(),
            evidence: Evidence::new(None, start),
            commits: SeatCommits::read(files.records(COMMITS_FILE)),
            pairs: StoredPairs::read(files.records(PAIRS_FILE)),
            pending: BTreeMap::new(),
            last_token: 0,
            replayed: Vec::new(),
            own_reveals: BTreeMap::new(),
            other_commits: BTreeMap::new(),
            liveness: SeatLiveness::default(),
            hanging_runs: BTreeSet::new(),
        }
    }

    pub(super) fn replayed(&mut self, height: Height, events: &[Event]) {
        self.replayed.push((height, events.to_vec()));
    }

    /// Remembers another seat's commit if this host copies commits.
    pub(super) fn record_other_commit(&mut self, tx: &Tx) {
        if self.plan.fault == SeatFault::CopiedCommit
            && let TxBody::CommitResult(sent) = &tx.body
            && tx.signer != self.session.public()
        {
            let commits = self.other_commits.entry(sent.seat.job).or_default();
            commits.push((sent.seat, sent.commit));
        }
    }

    /// Draws the height from which the workflows resume after a restart: up to two below the last one that they
    /// processed or, one time in ten, 0. So they see some events twice.
    fn draw_processed_height(shared: &ClusterState, cx: &mut Context<'_>) -> Height {
        let processed = shared
            .processed_heights
            .get(cx.node)
            .copied()
            .unwrap_or_default();
        if cx.rng.chance_permille(100) {
            return Height::ZERO;
        }
        processed.minus(cx.rng.below(3))
    }

    /// Records the seats whose runs hang and, if these occupy all slots, those that wait for a slot.
    fn record_host_failures(&mut self, height: Height) {
        let waiting = if self.hanging_runs.len() >= self.plan.slots {
            self.jobs.waiting().collect()
        } else {
            Vec::new()
        };
        for seat in waiting.iter().chain(&self.hanging_runs) {
            self.liveness.record_host_failure(*seat, height);
        }
    }

    /// Steps the staking and escrow workflows. If an `Activate` transaction is to be sent, returns its
    /// `valid_until` height.
    fn step_staking_and_escrow(
        &mut self,
        state: &State,
        height: Height,
        events: &[Event],
    ) -> Option<Height> {
        let own = state.session_holder(&self.session.public());
        self.staking.set_validator(own);
        let set = state.validator_set(state.height().next());
        let input = Committed {
            height,
            events: in_domain(events, Domain::Staking),
            status: ValidatorStatus::of(state, own),
            set: set.map(|set| set.digest()).unwrap_or_default(),
        };
        // The other intents have no effect on the chain.
        let intents = self.staking.step(&input).into_iter();
        let mut activates = intents.filter_map(|intent| match intent {
            staking::Intent::Activate { valid_until } => Some(valid_until),
            _ => None,
        });
        let activates = activates.next();
        let operator = own.and_then(|own| state.validators.get(&own));
        self.escrow.set_operator(operator.map(|row| row.operator));
        let _audit = self.escrow.step(&escrow::Committed {
            height,
            events: in_domain(events, Domain::Escrow),
        });
        activates
    }
}

impl LedgerApp {
    /// Starts the workflows: first the events they have not processed, then the open seats.
    pub(super) fn start_workflows(&mut self, shared: &mut ClusterState, cx: &mut Context<'_>) {
        let state = self.executor.state().clone();
        shared.last_start_ms = cx.now.ms();
        let workflows = &mut self.workflows;
        let processed = Workflows::draw_processed_height(shared, cx);
        let own = state.session_holder(&workflows.session.public());
        workflows.staking = Staking::new(processed);
        workflows.escrow = Escrow::new(processed);
        workflows.jobs = Jobs::new(workflows.plan.slots, processed);
        workflows.execution = Execution::default();
        workflows.evidence = Evidence::new(own, processed);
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
                let activates = self
                    .workflows
                    .step_staking_and_escrow(&state, height, &events);
                self.activate(shared, cx, activates);
                self.run_workflows(
                    shared,
                    cx,
                    committed_messages(&state, height, own, &events, Vec::new()),
                );
            }
        }
        let open = own.map(|own| orders::open_seats(&state, own));
        let open = open.unwrap_or_default();
        for order in &open {
            self.workflows.liveness.seat_resumed(shared, cx, order);
        }
        let started = WorkflowMessage::Jobs(jobs::Input::Started(open));
        self.run_workflows(shared, cx, [started].into());
    }

    /// Gives a committed height to the workflows.
    pub(super) fn notify_workflows(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut Context<'_>,
        height: Height,
        events: &[Event],
    ) {
        let state = self.executor.state().clone();
        let activates = self
            .workflows
            .step_staking_and_escrow(&state, height, events);
        self.activate(shared, cx, activates);
        self.workflows.record_host_failures(height);
        let own = state.session_holder(&self.workflows.session.public());
        let own_events = in_domain(events, Domain::Jobs);
        let open = own.map(|own| orders::open_seats(&state, own));
        let open = open.unwrap_or_default();
        let drawn = |order: &&execution::RunOrder| {
            own_events.iter().any(|event| {
                let draws = matches!(event, Event::Assigned { .. } | Event::Escalated { .. });
                draws && event.job() == Some(order.seat.job)
            })
        };
        for order in open.iter().filter(drawn) {
            self.workflows.liveness.seat_assigned(shared, cx, order);
        }
        let expected = own.map(|own| orders::upcoming_jobs(&state, own, &own_events));
        let expected = expected.into_iter().flatten().map(jobs::Input::UpcomingJob);
        let mut queue: MessageQueue = expected.map(WorkflowMessage::Jobs).collect();
        queue.extend(committed_messages(&state, height, own, events, open));
        self.run_workflows(shared, cx, queue);
        self.reveal_early(shared, cx);
        if let Some(processed) = shared.processed_heights.get_mut(cx.node) {
            *processed = height;
        }
        if let Err(violation) = self
            .workflows
            .liveness
            .check_ended_jobs(shared, &state, events)
        {
            cx.fail(violation);
        }
    }

    /// Gives two messages to the evidence workflow, if they prove equivocation.
    pub(super) fn receive_pair(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut Context<'_>,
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

    /// A pending operation has completed.
    pub(super) fn completed(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut Context<'_>,
        token: u64,
    ) {
        let message = match self.workflows.pending.remove(&token) {
            Some(Operation::Fetch(artifact, held)) => {
                WorkflowMessage::Jobs(jobs::Input::Fetched { artifact, held })
            }
            Some(Operation::Run(seat, end)) => {
                self.workflows.hanging_runs.remove(&seat);
                if end.is_err() {
                    let height = self.executor.state().height();
                    self.workflows.liveness.record_host_failure(seat, height);
                }
                WorkflowMessage::Execution(execution::Input::RunEnded { seat, end })
            }
            Some(Operation::StoreCommit(seat)) => {
                let allowed = true;
                WorkflowMessage::Jobs(jobs::Input::CommitSaved { seat, allowed })
            }
            Some(Operation::StorePair(id, proof)) => {
                if shared.facts.is_honest_member(self.workflows.member) {
                    shared.record_proven_offence(id, proof);
                }
                WorkflowMessage::Evidence(evidence::Input::PairStored(id))
            }
            Some(Operation::RemovePair) | None => return,
        };
        self.run_workflows(shared, cx, [message].into());
    }

    /// Steps the workflows until no message is left.
    fn run_workflows(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut Context<'_>,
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
                    if let Some(intent) = self.workflows.execution.step(input) {
                        self.perform_execution_intent(shared, cx, intent, &mut queue);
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

/// A committed height, for the workflows of jobs and evidence of the validator `own`.
fn committed_messages(
    state: &State,
    height: Height,
    own: Option<ValidatorId>,
    events: &[Event],
    open: Vec<execution::RunOrder>,
) -> MessageQueue {
    [
        WorkflowMessage::Jobs(jobs::Input::Committed {
            height,
            events: in_domain(events, Domain::Jobs),
            open,
        }),
        WorkflowMessage::Evidence(evidence::Input::Committed {
            height,
            height_min: state.evidence_height_min(),
            own,
            events: in_domain(events, Domain::Evidence),
        }),
    ]
    .into()
}
