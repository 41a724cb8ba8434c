//! What `GET /metrics` reports.

use palisade_metrics::{Error, HistogramVec, IntCounter, IntCounterVec, IntGauge, Registry};
use prometheus::{TextEncoder, exponential_buckets};

use crate::Gateway;
use crate::error::Result;
use crate::request::HttpRequest;
use crate::response::HttpResponse;

#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    pub(crate) requests: IntCounterVec,
    pub(crate) request_seconds: HistogramVec,
    pub(crate) signed: IntCounter,
    pub(crate) joined: IntCounter,
    pub(crate) gathered: IntCounter,
    pub(crate) waiting: IntGauge,
    pub(crate) rent: IntCounter,
    pub(crate) spent: IntGauge,
    pub(crate) daily_limit: IntGauge,
    pub(crate) reserved: IntGauge,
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
                "Jobs that a retry did not pay again.",
            )?,
            gathered: registry.counter(
                "palisade_gateway_requests_gathered_total",
                "HTTP requests that were answered by a job which they shared with others.",
            )?,
            waiting: registry.gauge(
                "palisade_gateway_retries_waiting",
                "Retries that wait for a running job.",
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
            reserved: registry.gauge(
                "palisade_gateway_memory_reserved_bytes",
                "What open requests hold of the memory budget.",
            )?,
            registry,
        })
    }
}

/// Read the metrics
#[utoipa::path(get, path = "/metrics", tag = "Gateway",
    responses((status = 200, description = "Prometheus' text format", body = String)))]
pub(crate) fn metrics(gateway: &Gateway, _: &HttpRequest) -> Result<HttpResponse> {
    gateway.payer.update_metrics();
    let text = TextEncoder::new().encode_to_string(&gateway.metrics.registry.gather());
    Ok(HttpResponse::new(prometheus::TEXT_FORMAT, text.unwrap_or_default().into_bytes()))
}

/// Adds one to a gauge until it is dropped.
pub(crate) struct Counted<'a>(&'a IntGauge);

impl<'a> Counted<'a> {
    pub(crate) fn new(gauge: &'a IntGauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}
