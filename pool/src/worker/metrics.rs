//! The `palisade_worker_*` metrics.

use palisade_metrics::{IntCounter, IntCounterVec, IntGauge, Registry};

use super::workflow::Return;

/// The metrics of a worker, besides those of its sandbox.
#[derive(Debug)]
pub struct WorkerMetrics {
    pub(super) connected: IntGauge,
    pub(super) ready: IntGauge,
    pub(super) seats: IntCounter,
    pub(super) returned: IntCounterVec,
    pub(super) models: IntGauge,
    pub(super) model_bytes: IntGauge,
    pub(super) certificate_expiry: IntGauge,
}

impl WorkerMetrics {
    /// # Errors
    /// If the metrics are registered already.
    pub fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        Ok(Self {
            connected: registry.gauge(
                "palisade_worker_broker_connected",
                "1 while the worker is connected to its broker",
            )?,
            ready: registry.gauge(
                "palisade_worker_ready",
                "1 while the node accepts the worker and it is not draining",
            )?,
            seats: registry.counter(
                "palisade_worker_seats_total",
                "Seats that the worker has run to their end",
            )?,
            returned: registry.counters(
                "palisade_worker_returned_tickets_total",
                "Tickets that the worker has handed back, by reason",
                &[("reason", &Return::ALL.map(Return::label))],
            )?,
            models: registry
                .gauge("palisade_worker_cached_models", "Models on the worker's disk")?,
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
