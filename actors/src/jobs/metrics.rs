//! Metrics of the jobs actor.

use palisade_metrics::{IntCounter, IntCounterVec, IntGauge, Registry};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Event;

use crate::catalogue::DomainEvents;

#[derive(Clone, Debug)]
pub(crate) struct JobsMetrics {
    stages: IntCounterVec,
    ended: IntCounterVec,
    seats: IntCounterVec,
    pub(super) reports: IntCounter,
    queue: IntGauge,
    model_bytes_max: IntGauge,
}

impl JobsMetrics {
    pub(crate) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        Ok(Self {
            stages: registry.counters(
                "palisade_jobs_total",
                "Jobs that entered a stage",
                &[("stage", &["queued", "running", "contested", "final"])],
            )?,
            ended: registry.counters(
                "palisade_jobs_settled_total",
                "Jobs that ended",
                &[(
                    "outcome",
                    &["settled", "failed", "cancelled", "expired", "displaced"],
                )],
            )?,
            seats: registry.counters(
                "palisade_seats_total",
                "Seats of this validator, by what the chain recorded for them",
                &[("outcome", &["attested", "declined", "missed"])],
            )?,
            reports: registry
                .counter("palisade_seats_reports_total", "Reports that this node has signed")?,
model_bytes_max: registry.gauge("palisade_seats_model_limit_bytes", "Length of the longest model that the chain allows and for which this validator has memory")?,
            queue: registry.gauge(
                "palisade_jobs_queue_depth",
                "Seats of this validator that wait for files or a sandbox slot",
            )?,
        })
    }

    /// Returns whether the value has changed.
    pub(super) fn set_model_bytes_max(&self, bytes: u64) -> bool {
        let (before, bytes) =
            (self.model_bytes_max.get(), i64::try_from(bytes).unwrap_or(i64::MAX));
        self.model_bytes_max.set(bytes);
        before != bytes
    }

    pub(super) fn set_waiting(&self, count: usize) {
        self.queue.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Counts the events of a block. `own` is this node's validator.
    pub(super) fn count_events(&self, committed: &DomainEvents, own: Option<ValidatorId>) {
        let jobs = &committed.snapshot.state.jobs;
        let starts_now =
            |job| jobs.get(job).is_some_and(|head| head.started() == Some(committed.height));
        let is_own = |validator: &ValidatorId| own == Some(*validator);
        for event in &committed.events {
            let (counters, label) = match event {
                Event::Queued { .. } => (&self.stages, "queued"),
                Event::Called { job, .. } if starts_now(job) => (&self.stages, "running"),
                Event::Contested { .. } => (&self.stages, "contested"),
                Event::Final { .. } => (&self.stages, "final"),
                Event::Settled { .. } => (&self.ended, "settled"),
                Event::Failed { .. } => (&self.ended, "failed"),
                Event::Cancelled { .. } => (&self.ended, "cancelled"),
                Event::Expired { .. } => (&self.ended, "expired"),
                Event::Displaced { .. } => (&self.ended, "displaced"),
                Event::Attested { validator, .. } if is_own(validator) => (&self.seats, "attested"),
                Event::Declined { validator, .. } if is_own(validator) => (&self.seats, "declined"),
                Event::Missed { validator, .. } if is_own(validator) => (&self.seats, "missed"),
                _ => continue,
            };
            counters.with_label_values(&[label]).inc();
        }
    }
}
