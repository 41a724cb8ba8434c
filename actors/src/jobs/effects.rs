//! Effects of the jobs actor: fetches files, starts runs, stores commits and outputs, and submits the
//! transactions of seats (this validator's places in committees). Also derives the workflow's
//! inputs from the chain state.
//!
//! A job is *escalated* if its committee disagrees. The other active validators then run it
//! too. Metrics call this stage `whole_set`.

use std::collections::BTreeSet;

use palisade_metrics::{IntCounterVec, IntGauge, Registry};
use protocol::digest::{Digest, JobId, ValidatorId, sha256};
use protocol::events::Event;
use protocol::job::SeatRef;
use protocol::units::Height;
use storage::blobs::BlobError;
use storage::request::JournalError;
use storage::sign::commits::SeatKey;
use storage::sign::state::SignStateError;

use crate::audit::{actor_id, save_processed_height};
use crate::catalogue::{DomainEvents, ExecutionMessage, JobsMessage};
use crate::execution::workflow::RunOrder;
use crate::jobs::commit_opening::Opening;
use crate::jobs::fetches::FetchRequests;
use crate::jobs::orders;
use crate::jobs::prefetch::UpcomingJob;
use crate::jobs::workflow::{Artifact, Intent};
use crate::mailbox::Outbox;
use crate::mempool::SubmittedJobs;
use crate::network::PublicBlobs;
use crate::seat::SeatResult;
use crate::snapshot::ChainSnapshot;
use crate::submitter::Submitter;

#[derive(Clone, Debug)]
pub(crate) struct JobsMetrics {
    stages: IntCounterVec,
    settled: IntCounterVec,
    queue: IntGauge,
    past_deadline: IntGauge,
}

impl JobsMetrics {
    pub(crate) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        Ok(Self {
            stages: registry.counters(
                "palisade_jobs_total",
                "Jobs that entered a stage",
                &[("stage", &["queued", "assigned", "whole_set"])],
            )?,
            settled: registry.counters(
                "palisade_jobs_settled_total",
                "Jobs that ended",
                &[("outcome", &["paid", "refunded", "failed"])],
            )?,
            queue: registry.gauge(
                "palisade_jobs_queue_depth",
                "Committee seats of this validator that wait for files or a sandbox slot",
            )?,
            past_deadline: registry
                .gauge("palisade_jobs_past_deadline", "Open jobs whose deadline has passed")?,
        })
    }

    pub(crate) fn set_waiting(&self, count: usize) {
        self.queue.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    fn count_event(&self, event: &Event) {
        let stage = match event {
            Event::Queued { .. } => "queued",
            Event::Assigned { .. } => "assigned",
            Event::Escalated { .. } => "whole_set",
            Event::Settled { .. } | Event::Resolved { .. } => return self.count_ended("paid"),
            Event::Ambiguous { .. } | Event::Cancelled { .. } | Event::Expired { .. } => {
                return self.count_ended("refunded");
            }
            Event::Failed { .. } => return self.count_ended("failed"),
            _ => return,
        };
        self.stages.with_label_values(&[stage]).inc();
    }

    fn count_ended(&self, outcome: &str) {
        self.settled.with_label_values(&[outcome]).inc();
    }
}

#[derive(Debug)]
pub(crate) struct JobsEffects {
    pub(crate) submitter: Submitter,
    pub(crate) fetches: FetchRequests,
    pub(crate) execution: Outbox<ExecutionMessage>,
    /// This actor's own mailbox, for the replies of storage.
    pub(crate) own: Outbox<JobsMessage>,
    pub(crate) public: PublicBlobs,
    pub(crate) submitted_jobs: SubmittedJobs,
    /// Roots of the manifests that storage protects from eviction; `None` until first set.
    pub(crate) pinned: Option<BTreeSet<Digest>>,
    pub(crate) metrics: JobsMetrics,
    /// The last committed height.
    pub(crate) height: Height,
    /// This node's validator, if it was registered at `height` and this host has its keys.
    pub(crate) validator: Option<ValidatorId>,
}

impl JobsEffects {
    /// Moves to the state after a new block, and resends the deferred fetch requests.
    pub(crate) fn set_snapshot(&mut self, snapshot: &ChainSnapshot) {
        self.height = snapshot.height;
        self.validator = self.submitter.keys.serving_validator(&snapshot.state);
        self.fetches.retry();
    }

    pub(crate) fn update_metrics(&self, committed: &DomainEvents) {
        committed.events.iter().for_each(|event| self.metrics.count_event(event));
        let late = committed.snapshot.state.jobs_past_deadline();
        self.metrics.past_deadline.set(i64::try_from(late).unwrap_or(i64::MAX));
    }

    /// Publishes the files of the jobs that the committed block has escalated.
    pub(crate) fn publish_escalated_files(&self, committed: &DomainEvents) {
        let escalated = committed.events.iter().filter_map(|event| match event {
            Event::Escalated { job, .. } => Some(*job),
            _ => None,
        });
        self.publish_files(&committed.snapshot, escalated);
    }

    /// Makes the files of all escalated jobs public again after a restart.
    pub(crate) fn restore_public_files(&self, snapshot: &ChainSnapshot) {
        self.publish_files(snapshot, orders::escalated_jobs(&snapshot.state));
    }

    /// Makes the files of escalated jobs public if they are stored here, so that anybody can verify the
    /// result. A node without a validator skips this, because the committee serves the files.
    fn publish_files(&self, snapshot: &ChainSnapshot, escalated: impl IntoIterator<Item = JobId>) {
        if self.validator.is_none() {
            return;
        }
        let (requests, storage) = (&snapshot.state.requests, &self.submitter.storage);
        for request in escalated.into_iter().filter_map(|job| requests.get(&job)) {
            self.public.add_model(storage, request.spec.model_root());
            self.public.add_input(storage, request.spec.input_root());
        }
    }

    /// Returns the jobs whose committee is not drawn yet and may include this validator.
    pub(crate) fn upcoming_jobs(&self, committed: &DomainEvents) -> Vec<UpcomingJob> {
        let state = &committed.snapshot.state;
        self.validator
            .map(|own| orders::upcoming_jobs(state, own, &committed.events))
            .unwrap_or_default()
    }

    /// Returns the outputs of ended jobs that were submitted through this node. The node fetches
    /// them because their clients will request them here.
    pub(crate) fn outputs_to_fetch(&self, committed: &DomainEvents) -> Vec<Artifact> {
        let state = &committed.snapshot.state;
        let ended = |event: &Event| match event {
            Event::Settled { job, .. } | Event::Resolved { job, .. } => Some(*job),
            _ => None,
        };
        let jobs = committed.events.iter().filter_map(ended);
        jobs.filter(|job| {
            state.submission_tx(job).is_some_and(|tx| self.submitted_jobs.contains(&tx))
        })
        .filter_map(|job| orders::output_of(state, job))
        .collect()
    }

    /// Protects the files of all open jobs from eviction, because this node may be the only one
    /// that has them.
    pub(crate) fn pin_job_files(&mut self, snapshot: &ChainSnapshot) {
        let state = &snapshot.state;
        let jobs = state.live_jobs().into_iter();
        let specs = jobs.filter_map(|job| Some(&state.requests.get(&job)?.spec));
        let roots: BTreeSet<Digest> =
            specs.flat_map(|spec| [spec.model_root(), spec.input_root()]).collect();
        if self.pinned.as_ref() != Some(&roots)
            && self.submitter.storage.pin_blobs(roots.clone()).is_ok()
        {
            self.pinned = Some(roots);
        }
    }

    pub(crate) fn open_seats(&self, snapshot: &ChainSnapshot) -> Vec<RunOrder> {
        self.validator.map(|own| orders::open_seats(&snapshot.state, own)).unwrap_or_default()
    }

    /// Creates the opening of a commit from the result of a run. `own` is this node's validator.
    pub(crate) fn opening(
        &self,
        order: &RunOrder,
        own: ValidatorId,
        result: SeatResult,
    ) -> Box<Opening> {
        // On test networks, a byzantine profile may falsify the result.
        let result = match self.submitter.byzantine.at(self.height.next()) {
            Some((byzantine, _)) => byzantine.result(&order.seat, order.spec.k, result),
            None => result,
        };
        let salt = self.submitter.salt(&order.seat, &own);
        let chain = self.submitter.chain;
        Box::new(Opening::new(chain, order.seat, own, salt, result))
    }

    pub(crate) fn perform(&mut self, intent: Intent) {
        match intent {
            Intent::Fetch(artifact) => self.fetches.fetch(artifact),
            Intent::Prefetch(artifact) => self.fetches.prefetch(artifact),
            Intent::CancelFetch(artifact) => self.fetches.cancel(artifact),
            Intent::Run(order) => self.execution.tell(ExecutionMessage::Run(order)),
            Intent::Stop(seat) => self.execution.tell(ExecutionMessage::Stop(seat)),
            Intent::SaveCommit { seat, commit } => self.save_commit(seat, commit),
            Intent::StoreOutput { seat, bytes } => self.store_output(seat, bytes),
            Intent::Submit { body, valid_until } => {
                // `valid_until` is the end of the seat's commit or reveal window, and ends the
                // broadcast. It is not `Tx::valid_until`, which the submitter sets itself.
                self.submitter.submit(*body, valid_until, self.height);
            }
            Intent::SaveHeight(height) => {
                save_processed_height(&self.submitter.storage, actor_id::JOBS, height)
            }
        }
    }

    /// Stores a commit before it is sent. Storage refuses a different commit for the same seat.
    fn save_commit(&self, seat: SeatRef, commit: Digest) {
        let key = SeatKey { job: seat.job, attempt: seat.attempt, seat: seat.seat };
        let own = self.own.clone();
        // If the write fails or cannot be queued, the workflow retries at the next height.
        let reply = Box::new(move |outcome| match is_commit_allowed(outcome) {
            Ok(allowed) => own.tell(JobsMessage::CommitSaved { seat, allowed }),
            Err(error) => tracing::warn!(%error, "commit_not_marked"),
        });
        if let Err(error) = self.submitter.storage.record_seat_commit(key, commit, reply) {
            tracing::warn!(%error, "commit_not_marked");
        }
    }

    /// Stores the output of a seat. If this fails, the workflow repeats the intent at the next height.
    fn store_output(&self, seat: SeatRef, bytes: Vec<u8>) {
        let key = sha256(&bytes);
        let own = self.own.clone();
        let reply = Box::new(move |outcome: Result<(), BlobError>| match outcome {
            Ok(()) => own.tell(JobsMessage::OutputStored(seat)),
            Err(error) => tracing::warn!(%key, %error, "output_not_stored"),
        });
        if let Err(error) = self.submitter.storage.put_blob(key, bytes, reply) {
            tracing::warn!(%key, %error, "output_not_stored");
        }
    }
}

/// Whether a seat may send the commit that storage was asked to save. It may not if another commit was
/// saved for the seat before. Any other error is returned: it is then unknown whether the commit is
/// on disk, so it must not be sent yet, but saving it again is safe.
pub(super) fn is_commit_allowed(outcome: Result<(), JournalError>) -> Result<bool, JournalError> {
    match outcome {
        Ok(()) => Ok(true),
        Err(JournalError::Sign(SignStateError::OtherCommit { .. })) => Ok(false),
        Err(error) => Err(error),
    }
}
