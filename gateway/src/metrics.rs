//! What `GET /metrics` reports.

use prometheus::core::Collector;
use prometheus::{
    HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry, TextEncoder,
    exponential_buckets,
};

#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    pub(crate) requests: IntCounterVec,
    pub(crate) request_seconds: HistogramVec,
    pub(crate) signed: IntCounter,
    pub(crate) joined: IntCounter,
    pub(crate) spent: IntGauge,
    pub(crate) daily_limit: IntGauge,
}

impl Metrics {
    pub(crate) fn new() -> Self {
        let registry = Registry::new();
        let opts = |name: &str, help: &str| Opts::new(name, help).namespace("palisade_gateway");
        let requests = opts("requests_total", "Requests that were answered.");
        let seconds =
            HistogramOpts::from(opts("request_seconds", "Time until a request's answer."))
                .buckets(exponential_buckets(0.05, 2.0, 14).expect("the buckets are valid"));
        let signed = opts("jobs_signed_total", "Transactions of jobs that were signed.");
        let joined = opts("jobs_joined_total", "Jobs that a repeated request did not pay again.");
        let spent = opts("spent_today_upal", "Spent since midnight UTC, with what open jobs lock.");
        let limit = opts("daily_limit_upal", "The daily limit.");
        Self {
            requests: add(&registry, IntCounterVec::new(requests, &["route", "status"])),
            request_seconds: add(&registry, HistogramVec::new(seconds, &["route"])),
            signed: add(&registry, IntCounter::with_opts(signed)),
            joined: add(&registry, IntCounter::with_opts(joined)),
            spent: add(&registry, IntGauge::with_opts(spent)),
            daily_limit: add(&registry, IntGauge::with_opts(limit)),
            registry,
        }
    }

    /// Prometheus' text format.
    pub(crate) fn to_text(&self) -> String {
        TextEncoder::new().encode_to_string(&self.registry.gather()).unwrap_or_default()
    }
}

fn add<T: Collector + Clone + 'static>(registry: &Registry, metric: prometheus::Result<T>) -> T {
    let metric = metric.expect("the name is valid");
    registry.register(Box::new(metric.clone())).expect("the name is new");
    metric
}
