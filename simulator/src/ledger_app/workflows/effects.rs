//! Performs the intents (requested effects) of the jobs, execution and evidence workflows, with
//! simulated peers, sandbox and disk.
//!
//! An intent that takes time becomes a pending `Operation`. When its timer fires or its disk write
//! is durable, `LedgerApp::completed` passes the result to the workflow.

use actors::evidence::pairs;
use actors::evidence::workflow as evidence;
use actors::execution::workflow as execution;
use actors::jobs::commit_opening::Opening;
use actors::jobs::workflow::{self as jobs, Artifact};
use actors::seat::{self, SeatResult};
use protocol::digest::Digest;
use protocol::job::{DeclineReason, SeatRef};

use super::{MessageQueue, Operation, WorkflowMessage, Workflows};
use crate::app::{Context, Violation};
use crate::ledger_app::cluster_state::{ClusterState, ProvenOffence};
use crate::ledger_app::disk::{COMMITS_FILE, CommitRecord, PAIRS_FILE};
use crate::ledger_app::scenario::JobKind;
use crate::ledger_app::seat_faults::SeatFault;
use crate::ledger_app::{LedgerApp, sandbox, wire};

/// Time until a killed run has ended.
const KILL_MS: u64 = 5;

impl Workflows {
    /// Registers an operation and returns the token that identifies it.
    fn add_pending(&mut self, operation: Operation) -> u64 {
        self.last_token += 1;
        self.pending.insert(self.last_token, operation);
        self.last_token
    }

    fn complete_after(&mut self, cx: &mut Context<'_>, ms: u64, operation: Operation) {
        let token = self.add_pending(operation);
        cx.timer_after(ms, token);
    }

    /// Appends a record to a file of the app. `operation` completes when the record is durable.
    fn append_record(
        &mut self,
        cx: &mut Context<'_>,
        file: u8,
        record: Vec<u8>,
        operation: Operation,
    ) {
        let token = self.add_pending(operation);
        cx.write(file, record, token);
    }
}

impl LedgerApp {
    pub(super) fn perform_job_intent(
        &mut self,
        shared: &ClusterState,
        cx: &mut Context<'_>,
        intent: jobs::Intent,
        queue: &mut MessageQueue,
    ) {
        match intent {
            jobs::Intent::Fetch(artifact) | jobs::Intent::Prefetch(artifact) => {
                // Despite its name, `JobKind::NoInput` is a job whose model no peer has.
                let peer_has_it = match artifact {
                    Artifact::Model(root) => shared.facts.kind_of_model(&root) != JobKind::NoInput,
                    Artifact::Input(_) | Artifact::Output { .. } => true,
                };
                let duration_ms = sandbox::fetch_ms(cx.rng);
                let fetch = Operation::Fetch(artifact, peer_has_it);
                self.workflows.complete_after(cx, duration_ms, fetch);
            }
            jobs::Intent::Run(order) => {
                queue.push_back(WorkflowMessage::Execution(execution::Input::Run(order)));
            }
            jobs::Intent::Stop(seat) => {
                queue.push_back(WorkflowMessage::Execution(execution::Input::Stop(seat)));
            }
            jobs::Intent::SaveCommit { seat, commit } => self.store_commit(cx, seat, commit, queue),
            // The simulation never loses an output, so storing one succeeds at once.
            jobs::Intent::StoreOutput { seat, .. } => {
                queue.push_back(WorkflowMessage::Jobs(jobs::Input::OutputStored(seat)));
            }
            jobs::Intent::Submit { body, valid_until } => {
                self.submit(shared, cx, *body, valid_until)
            }
            // Downloads always run to their end. The height is not written to the disk: a restart
            // derives it from `ClusterState::processed_heights`.
            jobs::Intent::CancelFetch(_) | jobs::Intent::SaveHeight(_) => {}
        }
    }

    pub(super) fn perform_execution_intent(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut Context<'_>,
        intent: execution::Intent,
        queue: &mut MessageQueue,
    ) {
        match intent {
            execution::Intent::Start(order) => {
                let kind = shared.facts.kind_of(&order.spec);
                let (duration_ms, end) =
                    sandbox::run(kind, &order.spec, &self.workflows.plan, cx.rng);
                cx.log(|| format!("runs seat {} of {}", order.seat.seat, order.seat.job));
                if duration_ms >= sandbox::SLOW_MS {
                    self.workflows.hanging_runs.insert(order.seat);
                }
                self.workflows.complete_after(cx, duration_ms, Operation::Run(order.seat, end));
            }
            execution::Intent::Kill(seat) => {
                let is_seat_run =
                    |op: &Operation| matches!(op, Operation::Run(other, _) if *other == seat);
                self.workflows.pending.retain(|_, pending| !is_seat_run(pending));
                let end = Err(DeclineReason::SandboxKilled);
                self.workflows.complete_after(cx, KILL_MS, Operation::Run(seat, end));
            }
            execution::Intent::Report { seat, end } => {
                if let Some(input) = self.run_ended(shared, cx, seat, end) {
                    queue.push_back(WorkflowMessage::Jobs(input));
                }
            }
        }
    }

    /// Stores a seat's commit hash before it is sent, or refuses it if the seat has another one.
    /// The workflow repeats the intent until it is answered; a repeat during the write is ignored.
    fn store_commit(
        &mut self,
        cx: &mut Context<'_>,
        seat: SeatRef,
        commit: Digest,
        queue: &mut MessageQueue,
    ) {
        let is_same_write =
            |op: &Operation| matches!(op, Operation::StoreCommit(other) if *other == seat);
        if self.workflows.pending.values().any(is_same_write) {
            return;
        }
        match self.workflows.commits.record(seat, commit) {
            CommitRecord::Known => {
                self.workflows.complete_after(cx, 0, Operation::StoreCommit(seat))
            }
            CommitRecord::Refused => {
                let allowed = false;
                queue.push_back(WorkflowMessage::Jobs(jobs::Input::CommitSaved { seat, allowed }));
            }
            CommitRecord::Write(record) => {
                self.workflows.append_record(cx, COMMITS_FILE, record, Operation::StoreCommit(seat))
            }
        }
    }

    pub(super) fn perform_evidence_intent(
        &mut self,
        shared: &ClusterState,
        cx: &mut Context<'_>,
        intent: evidence::Intent,
    ) {
        match intent {
            evidence::Intent::StorePair(id, proof) => {
                // The workflow repeats this intent at each height until the pair is stored.
                let is_same_write =
                    |op: &Operation| matches!(op, Operation::StorePair(other, _) if *other == id);
                if self.workflows.pending.values().any(is_same_write) {
                    return;
                }
                let state = &shared.newest;
                let (height, head) = (proof.pair.height(), state.head());
                let offence = ProvenOffence {
                    validator: proof.validator,
                    height,
                    late: state.evidence_expired(height, head.height, head.time_ms),
                };
                cx.log(|| {
                    format!("stores evidence of height {height} against {}", proof.validator)
                });
                let operation = Operation::StorePair(id, offence);
                match self.workflows.pairs.add(id, pairs::to_disk(&proof.pair)) {
                    Some(record) => self.workflows.append_record(cx, PAIRS_FILE, record, operation),
                    None => self.workflows.complete_after(cx, 0, operation),
                }
            }
            evidence::Intent::Gossip(proof) => cx.broadcast(wire::pair(&proof.pair)),
            evidence::Intent::Submit(proof) => {
                let (body, until) = pairs::report(&proof.pair, self.executor.state().height());
                self.submit(shared, cx, body, until);
            }
            evidence::Intent::RemovePair(id) => {
                if let Some(record) = self.workflows.pairs.remove(id) {
                    self.workflows.append_record(cx, PAIRS_FILE, record, Operation::RemovePair);
                }
            }
            // Invariant A1: no honest validator is ever accused of equivocation.
            evidence::Intent::OwnKey(proof) => {
                if shared.facts.is_honest_member(self.workflows.member) {
                    let text = format!("an honest key is accused: {:?}", proof.pair);
                    cx.fail(Violation::new("A1", text));
                }
            }
            evidence::Intent::OwnKeyPunished(id) => {
                if shared.facts.is_honest_member(self.workflows.member) {
                    let text = format!("an honest key is punished for evidence {id}");
                    cx.fail(Violation::new("A1", text));
                }
            }
            evidence::Intent::Audit(..) | evidence::Intent::SaveHeight(_) => {}
        }
    }

    /// Turns the result of a run into an input for the jobs workflow: a byzantine host alters the
    /// result, and every host adds the salt of its commit. The salts of honest hosts are checked
    /// for reuse. Returns `None` if the node's session key belongs to no validator.
    fn run_ended(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut Context<'_>,
        seat: SeatRef,
        end: Result<SeatResult, DeclineReason>,
    ) -> Option<jobs::Input> {
        let chain = shared.genesis.chain_id;
        let session = self.workflows.session.public();
        let own = self.executor.state().session_holder(&session)?;
        let (fault, member) = (self.workflows.plan.fault, self.workflows.member);
        let salt = seat::salt(&self.workflows.session, &chain, &seat, &own);
        let opening = |result| Box::new(Opening::new(chain, seat, own, salt, result));
        let end = fault.alter_result(member, end).map(opening);
        if fault == SeatFault::None {
            if let Err(violation) = shared.checks.seats.check_salt(seat, salt) {
                cx.fail(violation);
            }
        } else if let Ok(opening) = &end {
            self.workflows.own_reveals.insert(seat, opening.reveal());
        }
        Some(jobs::Input::RunEnded { seat, end })
    }
}
