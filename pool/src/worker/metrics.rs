//! The `palisade_worker_*` metrics.

use palisade_metrics::{IntCounter, IntGauge, IntGaugeVec, Registry};

use super::cache_plan::UncachedReason;

/// The metrics of a worker, besides those of its sandbox.
#[derive(Debug)]
pub struct WorkerMetrics {
    pub(super) ready: IntGauge,
    pub(super) seats: IntCounter,
    pub(super) missing_models: IntGaugeVec,
    pub(super) model_bytes: IntGauge,
    pub(super) certificate_expiry: IntGauge,
}

impl WorkerMetrics {
    /// # Errors
    /// If the metrics are registered already.
    pub fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        Ok(Self {
            ready: registry.gauge(
                "palisade_worker_ready",
                "1 while the worker has its models and accepts jobs, as /readyz reports",
            )?,
            seats: registry
                .counter("palisade_worker_seats_total", "Jobs that the worker has finished")?,
            missing_models: registry.gauges(
                "palisade_worker_missing_models",
                "Models that the node has and this worker lacks, by reason",
                &[("reason", &UncachedReason::ALL.map(UncachedReason::label))],
            )?,
            model_bytes: registry.gauge(
                "palisade_worker_cached_model_bytes",
                "Size of the models on the worker's disk",
            )?,
            certificate_expiry: registry.gauge(
                "palisade_worker_certificate_expiry_timestamp_seconds",
                "When the first certificate of the worker's connection expires",
            )?,
        })
    }
}

pub(super) fn set(gauge: &IntGauge, value: u64) {
    gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
}
