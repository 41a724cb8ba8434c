//! Serves the seats of this validator, and tells the chain its availability, its models and the
//! claims of depositors that it has found true. The jobs actor passes each [`Input`] to [`JobsWorkflow::step`]
//! and performs the returned [`Intent`]s. Pure.
//!
//! The chain's state says which seats there are and what each has to do ([`super::view`]). An open
//! seat goes through these stages, and any work for it stops when it is no longer open:
//! ```text
//!  Fetching ---------> Queued ---------> Running ---------> Storing ---------> Attested
//!     |  files stored    |   slot free      |     result       |     durable
//!     `------------------+------------------+------------------+--> Declined
//!       a file is missing, the host has failed, or the deadline is near
//! ```
//! When the validator declines a job, it blames the job only if the input was found to be missing
//! or the sandbox stopped the model. Running out of time is never blamed on the job, because this
//! host may have been busy or stopped.
//!
//! After a restart an open seat runs again, and storage answers with its first attestation.
//!
//! A report carries all that the chain does not show yet, so it replaces the earlier ones. It is
//! sent at once unless another seat is about to finish. Then it waits for that seat, but at most
//! for a third of a block interval.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use palisade_executor::SeatResult;
use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::deposit::FileClaim;
use palisade_protocol::digest::JobId;
use palisade_protocol::events::Availability;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::limits::REPORT_ENTRIES_MAX;
use palisade_protocol::tx::{HostStatus, Report, ReportEntry, UnavailableReason};
use palisade_protocol::units::Height;

use super::assignment::{Assignment, SeatStage};
pub use super::claims::ClaimVerdict;
use super::claims::Claims;
pub use super::interface::{Input, Intent};
use super::view::{ChainView, ModelChanges, SeatTask, SeatView};
use crate::blob_fetch::Artifact;

/// Maximum number of reports between two blocks.
const REPORTS_PER_HEIGHT: u8 = 3;
/// Blocks after which a report that no block has included is sent again. One would be too few,
/// because the next block may have been built already.
const REPEAT_BLOCKS: u64 = 2;

/// The progress of this validator's seats. None of it is durable.
#[derive(Clone, Debug, Default)]
pub struct JobsWorkflow {
    /// The newest view, without its seats and claims.
    chain: ChainView,
    host: Option<HostStatus>,
    assignments: BTreeMap<JobId, Assignment>,
    /// The seats that wait for each artifact.
    waiting: BTreeMap<Artifact, BTreeSet<JobId>>,
    claims: Claims,
    reports: Reports,
    /// The intents of the current step.
    intents: Vec<Intent>,
}

#[derive(Clone, Debug, Default)]
struct Reports {
    /// Whether there may be something to say that the newest report lacks, or a retry is due.
    has_news: bool,
    is_timer_set: bool,
    /// Number of reports at the current height.
    count: u8,
    /// The height of the newest report, and what it says about the host.
    seen: Height,
    host: HostNews,
}

/// What the chain does not show about this host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct HostNews {
    availability: Option<HostStatus>,
    /// The height of a state that waits for any report of the validator.
    awaited_at: Option<Height>,
    models: ModelChanges,
    hosts: Option<u16>,
    claim: Option<FileClaim>,
}

impl JobsWorkflow {
    /// Creates the workflow without seats.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Number of seats that wait for files or for a slot.
    #[must_use]
    pub fn waiting(&self) -> usize {
        let waits = |it: &&Assignment| matches!(it.stage, SeatStage::Fetching | SeatStage::Queued);
        self.assignments.values().filter(waits).count()
    }

    /// Processes an input and returns the intents to perform, in order.
    pub fn step(&mut self, input: Input) -> Vec<Intent> {
        let has_waited = matches!(input, Input::ReportDue);
        match input {
            Input::Committed(view) => self.committed(*view),
            Input::Host(status) => self.host = Some(status),
            Input::Fetched { artifact, held: true } => self.fetched(&artifact),
            Input::Fetched { artifact, held: false } => self.fetch_failed(artifact),
            Input::RunStarted(job) => self.run_started(&job),
            Input::RunEnded { job, end } => self.run_ended(job, end),
            Input::Stored { job, attested } => self.stored(&job, attested),
            Input::ClaimChecked { claim, verdict } => {
                self.claims.end_check(&claim, verdict, self.chain.height);
            }
            Input::ReportDue => self.reports.is_timer_set = false,
        }
        self.intents.extend(self.claims.begin_check(self.chain.height).map(Intent::CheckClaim));
        self.report_if_due(has_waited);
        mem::take(&mut self.intents)
    }

    fn committed(&mut self, mut view: ChainView) {
        // Height and number order the reports, so the number must not start again at the same
        // height.
        if view.height > self.chain.height {
            self.reports.count = 0;
        }
        self.claims.follow(&mem::take(&mut view.claims));
        let mut seats = mem::take(&mut view.seats);
        // A pool starts runs in the order in which it gets them.
        seats.sort_by_key(|seat| seat.order.deadline);
        self.chain = view;
        let mut previous = mem::take(&mut self.assignments);
        for seat in seats {
            let job = seat.order.job;
            let mut assignment = match previous.remove(&job) {
                Some(known) => known.with_view(seat),
                None => self.assign(seat),
            };
            self.advance(&mut assignment);
            self.assignments.insert(job, assignment);
        }
        // The state has no pending seat for these any more, so their fetches and runs are of no
        // use.
        for ended in previous.values_mut() {
            self.stop_work(ended, SeatStage::Idle);
        }
        self.reports.has_news |= self.chain.height >= self.reports.seen.plus(REPEAT_BLOCKS);
    }

    /// Begins to serve a seat. A host that wants no seats declines it, but finishes those it has.
    fn assign(&mut self, seat: SeatView) -> Assignment {
        let stage = match (seat.task, self.host) {
            (SeatTask::Attest, Some(HostStatus::Unavailable(reason))) => {
                SeatStage::Declined(match reason {
                    UnavailableReason::NotConforming => DeclineReason::NotConforming,
                    _ => DeclineReason::Unavailable,
                })
            }
            (SeatTask::Attest, _) => SeatStage::Fetching,
            _ => SeatStage::Idle,
        };
        let assignment = Assignment { seat, stage, reported: None };
        for artifact in assignment.files().into_iter().filter(|_| assignment.is_working()) {
            let seats = self.waiting.entry(artifact).or_default();
            if seats.is_empty() {
                self.intents.push(Intent::Fetch(artifact));
            }
            seats.insert(assignment.seat.order.job);
        }
        assignment
    }

    /// Adapts a seat to the new state.
    fn advance(&mut self, assignment: &mut Assignment) {
        let height = self.chain.height;
        if assignment.seat.task == SeatTask::Attest {
            let SeatView { order, input_due, .. } = &assignment.seat;
            let is_input_overdue = assignment.stage == SeatStage::Fetching
                && height >= *input_due
                && self.awaits(&order.job, &assignment.files()[1]);
            if is_input_overdue || assignment.must_give_up(height, self.chain.report_blocks) {
                let [model, _] = assignment.files();
                let reason = if self.awaits(&assignment.seat.order.job, &model) {
                    DeclineReason::ModelMissing
                } else {
                    DeclineReason::OutOfTime
                };
                self.stop_work(assignment, SeatStage::Declined(reason));
            }
        } else if !matches!(assignment.stage, SeatStage::Storing | SeatStage::Attested { .. }) {
            self.stop_work(assignment, SeatStage::Idle);
            if assignment.is_its_turn_to_reveal(height) {
                let SeatView { order, started, .. } = &assignment.seat;
                // The trace is not in memory, as after a restart, but storage has it with the
                // attestation.
                self.intents.push(Intent::Load { job: order.job, started: *started });
                assignment.stage = SeatStage::Storing;
            }
        }
        let statement = assignment.statement(height);
        self.reports.has_news |= statement.is_some() && statement != assignment.reported;
    }

    /// Ends the fetches or the run of a seat, and moves it to another stage.
    fn stop_work(&mut self, assignment: &mut Assignment, next: SeatStage) {
        let job = assignment.seat.order.job;
        match mem::replace(&mut assignment.stage, next) {
            SeatStage::Queued | SeatStage::Running => self.intents.push(Intent::Stop(job)),
            SeatStage::Fetching => {
                for artifact in assignment.files() {
                    let Some(seats) = self.waiting.get_mut(&artifact) else { continue };
                    let was_waiting = seats.remove(&job);
                    // Other seats may need the same file.
                    if was_waiting && seats.is_empty() {
                        self.waiting.remove(&artifact);
                        self.intents.push(Intent::CancelFetch(artifact));
                    }
                }
            }
            _ => {}
        }
    }

    fn awaits(&self, job: &JobId, artifact: &Artifact) -> bool {
        self.waiting.get(artifact).is_some_and(|seats| seats.contains(job))
    }

    fn fetched(&mut self, artifact: &Artifact) {
        for job in self.waiting.remove(artifact).unwrap_or_default() {
            let mut files = self.assignments.get(&job).into_iter().flat_map(Assignment::files);
            if !files.any(|file| self.awaits(&job, &file))
                && let Some(assignment) = self.assignments.get_mut(&job)
            {
                assignment.stage = SeatStage::Queued;
                self.intents.push(Intent::Run(Box::new(assignment.seat.order.clone())));
            }
        }
    }

    /// Declines the seats that wait for the artifact.
    fn fetch_failed(&mut self, artifact: Artifact) {
        let reason = match artifact {
            Artifact::Model(_) => DeclineReason::ModelMissing,
            Artifact::Input { .. } => DeclineReason::InputMissing,
        };
        for job in self.waiting.get(&artifact).cloned().unwrap_or_default() {
            let Some(mut assignment) = self.assignments.remove(&job) else { continue };
            self.stop_work(&mut assignment, SeatStage::Declined(reason));
            self.reports.has_news = true;
            self.assignments.insert(job, assignment);
        }
    }

    fn run_started(&mut self, job: &JobId) {
        if let Some(assignment) =
            self.assignments.get_mut(job).filter(|it| it.stage == SeatStage::Queued)
        {
            assignment.stage = SeatStage::Running;
        }
    }

    fn run_ended(&mut self, job: JobId, end: Result<Box<SeatResult>, DeclineReason>) {
        let Some(assignment) = self.assignments.get_mut(&job) else { return };
        // The seat was declined or stopped meanwhile, and a late result must not change what is
        // reported.
        if !matches!(assignment.stage, SeatStage::Queued | SeatStage::Running) {
            return;
        }
        match end {
            Ok(result) => {
                let client = assignment.seat.order.client;
                let started = assignment.seat.started;
                assignment.stage = SeatStage::Storing;
                // Only what storage returns is reported. That is durable, and is the job's first
                // attestation even if this run has another result.
                self.intents.push(Intent::Store { job, client, started, result });
            }
            Err(reason) => {
                assignment.stage = SeatStage::Declined(reason);
                self.reports.has_news = true;
            }
        }
    }

    fn stored(&mut self, job: &JobId, attested: Option<(Answer, Trace)>) {
        let Some(assignment) =
            self.assignments.get_mut(job).filter(|it| it.stage == SeatStage::Storing)
        else {
            return;
        };
        assignment.stage = match attested {
            // A seal of another trace than that of the answer would be slashed as false.
            Some((answer, trace)) if trace.hash() == answer.trace_hash => {
                SeatStage::Attested { answer, seal: trace.seal(&self.chain.validator), trace }
            }
            _ => SeatStage::Declined(DeclineReason::Unavailable),
        };
        self.reports.has_news |= assignment.statement(self.chain.height).is_some();
    }

    /// The host's status, if the chain shows another and would accept the change.
    fn availability_change(&self) -> Option<HostStatus> {
        let host = self.host?;
        let differs = match self.chain.availability? {
            Availability::Available => host != HostStatus::Available,
            Availability::Unavailable(reason) => host != HostStatus::Unavailable(reason),
            Availability::Silent => true,
        };
        differs.then_some(host)
    }

    fn report_if_due(&mut self, has_waited: bool) {
        let height = self.chain.height;
        let is_awaited = self.chain.is_report_awaited;
        let host = HostNews {
            availability: self.availability_change(),
            awaited_at: is_awaited.then_some(height),
            models: self.chain.models.clone(),
            hosts: self.chain.hosts,
            claim: self.claims.confirmed(),
        };
        let is_shown = host == HostNews::default();
        if is_shown {
            // Forgotten once the chain shows it, so that the same change is news the next time.
            self.reports.host = HostNews::default();
        }
        self.reports.has_news |= host != self.reports.host;
        if !self.reports.has_news || self.reports.count >= REPORTS_PER_HEIGHT {
            return;
        }
        let is_urgent = has_waited || is_awaited;
        if is_shown && self.assignments.values().all(|it| it.statement(height).is_none()) {
            self.reports.has_news = false;
        } else if is_urgent || !self.assignments.values().any(Assignment::is_about_to_finish) {
            self.report(host);
        } else if !self.reports.is_timer_set {
            self.reports.is_timer_set = true;
            let after_ms = self.chain.block_interval.0.div_ceil(REPORTS_PER_HEIGHT.into());
            self.intents.push(Intent::SetReportTimer { after_ms });
        }
    }

    /// Reports as many statements as fit, those with the earliest deadlines first. The next block
    /// makes news of the others.
    fn report(&mut self, host: HostNews) {
        let seen = self.chain.height;
        let mut speaking: Vec<&mut Assignment> = Vec::new();
        for assignment in self.assignments.values_mut() {
            assignment.reported = assignment.statement(seen);
            if assignment.reported.is_some() {
                speaking.push(assignment);
            }
        }
        speaking.sort_by_key(|assignment| assignment.seat.order.deadline);
        for omitted in speaking.iter_mut().skip(REPORT_ENTRIES_MAX) {
            omitted.reported = None;
        }
        let entry = |(job, assignment): (&JobId, &Assignment)| {
            Some(ReportEntry { job: *job, statement: assignment.reported? })
        };
        let entries = self.assignments.iter().filter_map(entry).collect();
        let number = self.reports.count;
        self.intents.push(Intent::Report(Report {
            seen,
            number,
            availability: host.availability,
            models_held: host.models.held.clone(),
            model_lost: host.models.lost,
            claim_confirmed: host.claim,
            model_bytes_max: host.models.bytes_max,
            hosts: host.hosts,
            entries,
            // The actor adds them, because the workflow has no clock.
            times: Vec::new(),
        }));
        let count = number.saturating_add(1);
        self.reports = Reports { has_news: false, count, seen, host, ..self.reports };
    }
}
