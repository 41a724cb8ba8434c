//! Drives the staking, escrow, jobs, execution and evidence workflows of one node in virtual time.
//!
//! A *workflow* is the pure state machine inside an actor of the `actors` crate: it takes an input
//! and returns *intents*, the effects that it wants performed. This module replaces the actors, and
//! `effects` performs the intents. As in a real node, every workflow processes a committed height
//! before it receives the messages that other workflows send in response to that height.
//!
//! A *seat* is a validator's place in the committee of a job.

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
    /// A download. The flag is true if a peer has the file, so that the download succeeds.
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
    /// Index of this node's validator in the genesis set.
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
    /// Operations in progress, by the token of the timer or disk write that completes them.
    pending: BTreeMap<u64, Operation>,
    last_token: u64,
    /// Events of the replayed block log, for workflows that have not processed them.
    replayed: Vec<(Height, Vec<Event>)>,
    /// The reveals of a byzantine host's seats.
    own_reveals: BTreeMap<SeatRef, RevealResult>,
    /// Commits of other validators' seats, for a host that copies them.
    other_commits: BTreeMap<JobId, Vec<(SeatRef, Digest)>>,
    liveness: SeatLiveness,
    /// Seats whose sandbox runs take longer than any commit window.
    hanging_runs: BTreeSet<SeatRef>,
}

fn in_domain(events: &[Event], domain: Domain) -> Vec<Event> {
    let events = events.iter().filter(|event| event.domain() == domain);
    events.cloned().collect()
}

impl Workflows {
    /// Reads the stored commits and evidence. The five workflows are placeholders, which
    /// `start_workflows` replaces once the block log is replayed.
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

    /// Keeps the events of a replayed block until `start_workflows` is called.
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

    /// Draws the height after which the workflows resume at a restart, so that they see some events
    /// twice. It is up to two below the last processed height or, one time in ten, 0.
    fn draw_processed_height(shared: &ClusterState, cx: &mut Context<'_>) -> Height {
        let processed = shared.processed_heights.get(cx.node).copied().unwrap_or_default();
        if cx.rng.chance_permille(100) {
            return Height::ZERO;
        }
        processed.minus(cx.rng.below(3))
    }

    /// Tells the liveness check which seats the host is unable to serve: the seats with hanging
    /// runs and, if these runs occupy all sandbox slots, the waiting seats.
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
        // `Activate` is the only staking intent that has an effect on the chain.
        let intents = self.staking.step(&input).into_iter();
        let mut deadlines = intents.filter_map(|intent| match intent {
            staking::Intent::Activate { deadline } => Some(deadline),
            _ => None,
        });
        let activate_until = deadlines.next();
        let validator = own.and_then(|own| state.validators.get(&own));
        self.escrow.set_operator(validator.map(|row| row.operator));
        // The escrow intents only write to the audit log and save the height, so they are dropped.
        let _intents = self
            .escrow
            .step(&escrow::Committed { height, events: in_domain(events, Domain::Escrow) });
        activate_until
    }
}

impl LedgerApp {
    /// Starts the workflows after the block log is replayed. They get the stored evidence, then the
    /// events that they have not processed, then the seats that still have to commit or reveal.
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
                let activate_until =
                    self.workflows.step_staking_and_escrow(&state, height, &events);
                self.activate(shared, cx, activate_until);
                // Replayed heights carry no open seats; `Started` below delivers them.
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
        let activate_until = self.workflows.step_staking_and_escrow(&state, height, events);
        self.activate(shared, cx, activate_until);
        self.workflows.record_host_failures(height);
        let own = state.session_holder(&self.workflows.session.public());
        let job_events = in_domain(events, Domain::Jobs);
        let open = own.map(|own| orders::open_seats(&state, own));
        let open = open.unwrap_or_default();
        let is_newly_drawn = |order: &&execution::RunOrder| {
            job_events.iter().any(|event| {
                let draws = matches!(event, Event::Assigned { .. } | Event::Escalated { .. });
                draws && event.job() == Some(order.seat.job)
            })
        };
        for order in open.iter().filter(is_newly_drawn) {
            self.workflows.liveness.seat_assigned(shared, cx, order);
        }
        let upcoming = own
            .map(|own| orders::upcoming_jobs(&state, own, &job_events))
            .into_iter()
            .flatten()
            .map(jobs::Input::UpcomingJob);
        let mut queue: MessageQueue = upcoming.map(WorkflowMessage::Jobs).collect();
        queue.extend(committed_messages(&state, height, own, events, open));
        self.run_workflows(shared, cx, queue);
        self.reveal_early(shared, cx);
        if let Some(processed) = shared.processed_heights.get_mut(cx.node) {
            *processed = height;
        }
        if let Err(violation) = self.workflows.liveness.check_ended_jobs(shared, &state, events) {
            cx.fail(violation);
        }
    }

    /// Gives two votes or proposals to the evidence workflow, if they prove equivocation.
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

    /// Reports the completed operation with this token to the workflow that requested it.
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
                // `store_commit` answers a refusal at once, without starting an operation.
                let allowed = true;
                WorkflowMessage::Jobs(jobs::Input::CommitSaved { seat, allowed })
            }
            Some(Operation::StorePair(id, offence)) => {
                if shared.facts.is_honest_member(self.workflows.member) {
                    shared.record_proven_offence(id, offence);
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

/// Builds the messages that announce a committed height to the jobs and evidence workflows. `own`
/// is this node's validator, and `open` are its seats that still have to commit or reveal.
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
