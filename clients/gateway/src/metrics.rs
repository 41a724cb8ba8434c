//! What `GET /metrics` reports.

use palisade_metrics::{Error, HistogramVec, IntCounter, IntCounterVec, IntGauge, Registry};
use prometheus::{TextEncoder, exponential_buckets};

#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    pub(crate) requests: IntCounterVec,
    pub(crate) request_seconds: HistogramVec,
    pub(crate) signed: IntCounter,
    pub(crate) joined: IntCounter,
    pub(crate) rent: IntCounter,
    pub(crate) spent: IntGauge,
    pub(crate) daily_limit: IntGauge,
}

impl Metrics {
    pub(crate) fn new() -> Result<Self, Error> {
        let registry = Registry::new();
        Ok(Self {
            requests: registry.counters(
                "palisade_gateway_requests_total",
                "Requests that were answered.",
                &[("route", &[]), ("status", &[])],
            )?,
            request_seconds: registry.histograms(
                "palisade_gateway_request_seconds",
                "Time until a request's answer.",
                &exponential_buckets(0.05, 2.0, 14)?,
                &[("route", &[])],
            )?,
            signed: registry.counter(
                "palisade_gateway_jobs_signed_total",
                "Transactions of jobs that were signed.",
            )?,
            joined: registry.counter(
                "palisade_gateway_jobs_joined_total",
                "Jobs that a repeated request did not pay again.",
            )?,
            rent: registry.counter(
                "palisade_gateway_rent_upal_total",
                "The most that the signed registrations and renewals of models can cost.",
            )?,
            spent: registry.gauge(
                "palisade_gateway_spent_today_upal",
                "Spent since midnight UTC, with what open jobs lock.",
            )?,
            daily_limit: registry.gauge("palisade_gateway_daily_limit_upal", "The daily limit.")?,
            registry,
        })
    }

    /// Prometheus' text format.
    pub(crate) fn to_text(&self) -> String {
        TextEncoder::new().encode_to_string(&self.registry.gather()).unwrap_or_default()
    }
}
