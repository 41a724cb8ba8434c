//! Metrics of the jobs actor.

use palisade_api::amount::format_pal;
use palisade_api::jobs::{FailureReason, JobStatus};
use palisade_api::phases::{BUCKETS_SECONDS, Phases, seconds};
use palisade_executor::{RequestError, request_errors};
use palisade_ledger::jobs::JobHead;
use palisade_metrics::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, Registry};
use palisade_protocol::digest::{JobId, ValidatorId};
use palisade_protocol::events::Event;

use super::disagreements::Disagreements;
use super::view::was_late;
use crate::catalogue::DomainEvents;
use crate::jobs::timing::phases_of;

#[derive(Clone, Debug)]
pub(crate) struct JobsMetrics {
    submitted: IntCounter,
    contested: IntCounter,
    disagreements: Disagreements,
    finished: IntCounterVec,
    requests: IntCounterVec,
    duration: Histogram,
    phases: HistogramVec,
    seats: IntCounterVec,
    queue: IntGauge,
    model_bytes_max: IntGauge,
}

impl JobsMetrics {
    pub(crate) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        let by_status = |name, help, reasons: &[&'static str]| {
            let counters = registry.counters(name, help, &[("status", &[]), ("reason", &[])])?;
            for failure in reasons.iter().copied().map(Some).chain([None]) {
                counters.with_label_values(&JobStatus::labels(failure));
            }
            Ok::<_, palisade_metrics::Error>(counters)
        };
        Ok(Self {
            submitted: registry
                .counter("palisade_jobs_submitted_total", "Jobs that entered the chain")?,
            contested: registry
                .counter("palisade_jobs_contested_total", "Jobs whose attestations differed")?,
            disagreements: Disagreements::new(registry)?,
            finished: by_status(
                "palisade_jobs_finished_total",
                "Jobs of the whole chain that succeeded or failed",
                &Vec::from_iter(FailureReason::ALL.iter().map(|reason| reason.name())),
            )?,
            requests: by_status(
                "palisade_seats_requests_total",
                "Requests that this validator has run, with the error code of those that failed",
                &RequestError::CODES,
            )?,
            duration: registry.histogram(
                "palisade_job_duration_seconds",
                "Time from the block that included a job to the block that ended it",
                &BUCKETS_SECONDS,
            )?,
            phases: registry.histograms(
                "palisade_job_phase_seconds",
                "Time that a job spent in each phase; the phases add up to its duration",
                &BUCKETS_SECONDS,
                &[("phase", &Phases::default().each().map(|(name, _)| name))],
            )?,
            seats: registry.counters(
                "palisade_seats_total",
                "Jobs assigned to this validator, by the outcome that the chain recorded",
                &[("outcome", &["attested", "declined", "late", "missed"])],
            )?,
            model_bytes_max: registry.gauge(
                "palisade_seats_model_limit_bytes",
                "Size of the largest model that the chain allows and this validator has memory for",
            )?,
            queue: registry.gauge(
                "palisade_jobs_queue_depth",
                "Jobs assigned to this validator that wait for files or a sandbox slot",
            )?,
        })
    }

    /// Returns whether the value has changed.
    pub(super) fn set_model_bytes_max(&self, bytes: u64) -> bool {
        let before = self.model_bytes_max.get();
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.model_bytes_max.set(bytes);
        before != bytes
    }

    pub(super) fn set_waiting(&self, count: usize) {
        self.queue.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Counts the responses in the output of one of this validator's runs.
    pub(super) fn count_requests(&self, output: &[u8]) {
        for error in request_errors(output) {
            self.requests.with_label_values(&JobStatus::labels(error)).inc();
        }
    }

    /// Times and logs a job that has ended. The line has only what is public on the chain.
    fn job_finished(&self, job: &JobId, head: &JobHead) {
        let Some(phases) = phases_of(head) else { return };
        for (name, ms) in phases.each() {
            self.phases.with_label_values(&[name]).observe(seconds(ms));
        }
        self.duration.observe(seconds(phases.total_ms()));
        let (status, reason) = JobStatus::of_outcome(head.outcome());
        tracing::info!(
            %job,
            model = %head.model_root,
            status = status.name(),
            reason = reason.map(|reason| reason.name()),
            seconds = seconds(phases.total_ms()),
            phases = phases.to_string(),
            cost = format_pal(head.cost().0),
            "job_finished"
        );
    }

    /// Counts the events of a block. `own` is this node's validator.
    pub(super) fn count_events(&mut self, committed: &DomainEvents, own: Option<ValidatorId>) {
        let is_own = |validator: &ValidatorId| own == Some(*validator);
        let count_seat = |outcome: &str| self.seats.with_label_values(&[outcome]).inc();
        for event in &committed.events {
            if let (Event::Final { job, .. }, Some(own)) = (event, &own)
                && was_late(&committed.snapshot.state, own, job)
            {
                self.seats.with_label_values(&["late"]).inc();
            }
            if let Some((_, reason)) = JobStatus::of_event(event) {
                let labels = JobStatus::labels(reason.map(FailureReason::name));
                self.finished.with_label_values(&labels).inc();
                if let Some(job) = event.job()
                    && let Some(head) = committed.snapshot.state.jobs.get(&job)
                {
                    self.job_finished(&job, head);
                }
            }
            match event {
                Event::Queued { .. } => self.submitted.inc(),
                Event::Contested { .. } => self.contested.inc(),
                Event::Disagreed { job, sides } => {
                    self.disagreements.record(&committed.snapshot.state, job, sides);
                }
                Event::Attested { validator, .. } if is_own(validator) => count_seat("attested"),
                Event::Declined { validator, .. } if is_own(validator) => count_seat("declined"),
                Event::Missed { validator, .. } if is_own(validator) => count_seat("missed"),
                _ => {}
            }
        }
    }
}
