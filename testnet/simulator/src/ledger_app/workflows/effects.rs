//! Performs the intents (requested effects) of the jobs, execution and evidence workflows, with
//! simulated peers, sandbox and disk.
//!
//! An intent that takes time becomes a pending `PendingOperation`. When its timer fires or its disk write
//! is durable, `LedgerApp::completed` passes the result to the workflow.

use palisade_actors::blob_fetch::Artifact;
use palisade_actors::evidence::pairs;
use palisade_actors::evidence::workflow as evidence;
use palisade_actors::jobs::workflow as jobs;
use palisade_executor::{RunAttempt, workflow as execution};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::JobId;
use palisade_protocol::job::DeclineReason;
use palisade_storage::attestations::StoredAttestation;

use super::{MessageQueue, PendingOperation, WorkflowMessage, Workflows};
use crate::app::{AppContext, Violation};
use crate::ledger_app::cluster_state::{ClusterState, ProvenOffence};
use crate::ledger_app::disk::{ATTESTATIONS_FILE, PAIRS_FILE};
use crate::ledger_app::scenario::ScenarioJobKind;
use crate::ledger_app::seat_faults::SeatFault;
use crate::ledger_app::{LedgerApp, sandbox, wire};

/// Time until a killed run has ended.
const KILL_MS: u64 = 5;
/// The longest time that hashing the file of a model takes.
const CLAIM_CHECK_MS_MAX: u64 = 100;

impl Workflows {
    /// Registers an operation and returns the token that identifies it.
    fn add_pending(&mut self, operation: PendingOperation) -> u64 {
        self.last_token += 1;
        self.pending.insert(self.last_token, operation);
        self.last_token
    }

    pub(super) fn complete_after(
        &mut self,
        cx: &mut AppContext<'_>,
        ms: u64,
        operation: PendingOperation,
    ) {
        let token = self.add_pending(operation);
        cx.timer_after(ms, token);
    }

    /// Appends a record to a file of the app. `operation` completes when the record is durable.
    fn append_record(
        &mut self,
        cx: &mut AppContext<'_>,
        file: u8,
        record: Vec<u8>,
        operation: PendingOperation,
    ) {
        let token = self.add_pending(operation);
        cx.write(file, record, token);
    }

    /// The answer of storage about a job.
    pub(super) fn stored(&self, job: JobId) -> WorkflowMessage {
        WorkflowMessage::Jobs(jobs::Input::Stored { job, attested: self.attestations.get(&job) })
    }
}

impl LedgerApp {
    pub(super) fn perform_job_intent(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        intent: jobs::Intent,
        queue: &mut MessageQueue,
    ) {
        let workflows = &mut self.workflows;
        match intent {
            jobs::Intent::Fetch(artifact) => self.fetch(shared, cx, artifact),
            jobs::Intent::CancelFetch(artifact) => workflows.pending.retain(
                |_, it| !matches!(it, PendingOperation::Fetch(other, _) if *other == artifact),
            ),
            jobs::Intent::Run(order) => {
                queue.push_back(WorkflowMessage::Execution(execution::Input::Run(order)));
            }
            jobs::Intent::Stop(job) => {
                queue.push_back(WorkflowMessage::Execution(execution::Input::Stop(job)));
            }
            jobs::Intent::Store { job, client, started, result }
                if workflows.attestations.get(&job).is_none() =>
            {
                let answer = result.answer;
                let trace = result.trace;
                let attestation = StoredAttestation { job, started, client, answer, trace };
                let record = encode(&attestation);
                let operation = PendingOperation::StoreAttestation(attestation);
                workflows.append_record(cx, ATTESTATIONS_FILE, record, operation);
            }
            jobs::Intent::Store { job, .. } | jobs::Intent::Load { job, .. } => {
                queue.push_back(workflows.stored(job));
            }
            jobs::Intent::CheckClaim(claim) => {
                let duration_ms = cx.rng.between(1, CLAIM_CHECK_MS_MAX);
                workflows.complete_after(cx, duration_ms, PendingOperation::CheckClaim(claim));
            }
            jobs::Intent::Report(report) => self.submit_report(shared, cx, report),
            jobs::Intent::SetReportTimer { after_ms } => {
                workflows.complete_after(cx, after_ms, PendingOperation::ReportTimer);
            }
        }
    }

    /// Downloads a file. If no peer serves it, the fetch fails after `file_wait_blocks`.
    fn fetch(&mut self, shared: &ClusterState, cx: &mut AppContext<'_>, artifact: Artifact) {
        let state = self.executor.state();
        let params = &shared.genesis.params;
        if let Artifact::Input { job, .. } = artifact
            && state
                .requests
                .get(&job)
                .is_some_and(|it| ScenarioJobKind::of(&it.spec) == ScenarioJobKind::HiddenInput)
            && shared.facts.is_honest(&self.own)
        {
            self.workflows.liveness.allow_decline(job);
            let wait_ms = params.file_wait_blocks * params.block_interval_ms.0;
            return self.workflows.complete_after(
                cx,
                wait_ms,
                PendingOperation::Fetch(artifact, false),
            );
        }
        let duration_ms = cx.rng.between(1, 250);
        self.workflows.complete_after(cx, duration_ms, PendingOperation::Fetch(artifact, true));
    }

    pub(super) fn perform_execution_intent(
        &mut self,
        cx: &mut AppContext<'_>,
        intent: execution::Intent,
        queue: &mut MessageQueue,
    ) {
        let workflows = &mut self.workflows;
        match intent {
            // Simulated models load at once, and their runs are too long for a trial.
            execution::Intent::Load(model) => {
                let loaded = execution::Input::LoadEnded { model, end: Ok(0) };
                queue.push_back(WorkflowMessage::Execution(loaded));
            }
            execution::Intent::Unload(_) => {}
            execution::Intent::Start(order, RunAttempt::Trial) => {
                let job = order.job;
                let end = Err(DeclineReason::CpuLimit);
                queue
                    .push_back(WorkflowMessage::Execution(execution::Input::RunEnded { job, end }));
            }
            execution::Intent::Start(order, RunAttempt::Full) => {
                let job = order.job;
                let (duration_ms, end) = sandbox::run(&job, &order.spec, &workflows.plan, cx.rng);
                let is_liar = workflows.plan.fault == SeatFault::SharedWrongResult;
                let duration_ms = if is_liar { 0 } else { duration_ms };
                cx.log(|| format!("runs job {job} for {duration_ms} ms"));
                if duration_ms >= sandbox::SLOW_MS {
                    workflows.hanging_runs.insert(job);
                }
                if end.is_err() {
                    workflows.liveness.allow_decline(job);
                }
                let end = workflows.plan.fault.alter_result(&order, end, cx.rng).map(Box::new);
                workflows.complete_after(cx, duration_ms, PendingOperation::Run(job, end));
                queue.push_back(WorkflowMessage::Jobs(jobs::Input::RunStarted(job)));
            }
            execution::Intent::Kill(job) => {
                workflows.pending.retain(
                    |_, it| !matches!(it, PendingOperation::Run(other, _) if *other == job),
                );
                let end = Err(DeclineReason::Unavailable);
                workflows.complete_after(cx, KILL_MS, PendingOperation::Run(job, end));
            }
            execution::Intent::Report { job, end } => {
                queue.push_back(WorkflowMessage::Jobs(jobs::Input::RunEnded { job, end }));
            }
        }
    }

    pub(super) fn perform_evidence_intent(
        &mut self,
        shared: &ClusterState,
        cx: &mut AppContext<'_>,
        intent: evidence::Intent,
    ) {
        match intent {
            evidence::Intent::StorePair(id, proof) => {
                // The workflow repeats this intent at each height until the pair is stored.
                let is_same_write = |op: &PendingOperation| matches!(op, PendingOperation::StorePair(other, _) if *other == id);
                if self.workflows.pending.values().any(is_same_write) {
                    return;
                }
                let state = &shared.newest;
                let height = proof.pair.height();
                let head = state.head();
                let offence = ProvenOffence {
                    validator: proof.validator,
                    height,
                    late: state.evidence_expired(height, head.height, head.time_ms),
                };
                cx.log(|| {
                    format!("stores evidence of height {height} against {}", proof.validator)
                });
                let operation = PendingOperation::StorePair(id, offence);
                match self.workflows.pairs.add(id, pairs::to_disk(&proof.pair)) {
                    Some(record) => self.workflows.append_record(cx, PAIRS_FILE, record, operation),
                    None => self.workflows.complete_after(cx, 0, operation),
                }
            }
            evidence::Intent::Gossip(proof) => cx.broadcast(wire::pair(&proof.pair)),
            evidence::Intent::Submit(proof) => self.submit(shared, cx, pairs::report(&proof.pair)),
            evidence::Intent::RemovePair(id) => {
                if let Some(record) = self.workflows.pairs.remove(id) {
                    self.workflows.append_record(
                        cx,
                        PAIRS_FILE,
                        record,
                        PendingOperation::RemovePair,
                    );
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
}
