//! What `GET /metrics` reports.

use std::time::Instant;

use palisade_api::ErrorCode;
use palisade_api::jobs::JobStatus;
use palisade_api::phases::BUCKETS_SECONDS;
use palisade_metrics::{
    Error, Family, Gauge, Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge,
    IntGaugeVec, Registry,
};
use palisade_requests::{RequestError, Response};
use palisade_sdk::OrderResult;

use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::timing::OrderTiming;

/// One bound is the threshold of the alert `PalisadeGatewaySlow`, a minute.
const DURATION_BUCKETS: [f64; 12] =
    [0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 900.0];

/// How a request can end. Error codes are grouped by what the operator does about them, because a node
/// can invent codes, and because each series must exist before its first event.
const OUTCOMES: [&str; 11] = [
    "succeeded",
    "abandoned",
    "invalid",
    "unauthorized",
    "daily_limit",
    "price_limit",
    "no_funds",
    "job_failed",
    "overloaded",
    "internal",
    "unavailable",
];

pub(crate) const OVERDUE_KINDS: [&str; 3] = ["records", "calls", "addresses"];

fn outcome_of(refusal: &HttpRefusal) -> &'static str {
    match (refusal.code, refusal.status()) {
        (RefusalCode::InvalidApiKey | RefusalCode::WrongRole | RefusalCode::CrossSite, _) => {
            "unauthorized"
        }
        (RefusalCode::DailyLimit, _) => "daily_limit",
        (
            RefusalCode::Sdk {
                code: ErrorCode::TxInsufficientBalance | ErrorCode::AuthRole, ..
            },
            _,
        ) => "no_funds",
        (_, 402) => "price_limit",
        _ if refusal.is_paid_failure() => "job_failed",
        (_, 429) => "overloaded",
        (_, 500) => "internal",
        (RefusalCode::Sdk { .. }, 403 | 404) | (_, 501..) => "unavailable",
        _ => "invalid",
    }
}

/// Probes and scrapes would hide the callers' requests among their own.
fn is_measured(route: &str) -> bool {
    !matches!(route, "health" | "metrics")
}

/// A request that is being answered. It is counted when this is dropped, because the server drops the
/// future of a request whose caller hangs up.
pub(crate) struct OpenRequest<'a> {
    metrics: &'a Metrics,
    route: &'static str,
    started: Instant,
    outcome: &'static str,
    _in_flight: GaugeGuard<'a>,
}

impl<'a> OpenRequest<'a> {
    /// `None` for a route that is not measured.
    pub(crate) fn new(metrics: &'a Metrics, route: &'static str, started: Instant) -> Option<Self> {
        is_measured(route).then(|| {
            let _in_flight = GaugeGuard::new(&metrics.in_flight);
            Self { metrics, route, started, outcome: "abandoned", _in_flight }
        })
    }

    pub(crate) fn finish(mut self, refusal: Option<&HttpRefusal>) {
        self.outcome = refusal.map_or("succeeded", outcome_of);
    }
}

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        self.metrics.requests.with_label_values(&[self.route, self.outcome]).inc();
        // Anybody could otherwise make a slow gateway look fast.
        if !matches!(self.outcome, "unauthorized" | "invalid") {
            let seconds = self.started.elapsed().as_secs_f64();
            self.metrics.request_seconds.with_label_values(&[self.route]).observe(seconds);
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    requests: IntCounterVec,
    request_seconds: HistogramVec,
    in_flight: IntGauge,
    pub(crate) balance: Gauge,
    job_requests: IntCounterVec,
    /// In the order of [`OrderTiming::names`].
    pub(crate) phase_seconds: Vec<Histogram>,
    pub(crate) signed: IntCounter,
    pub(crate) joined: IntCounter,
    pub(crate) earlier_answers: IntCounter,
    pub(crate) gathered: IntCounter,
    pub(crate) waiting: IntGauge,
    pub(crate) calls_queued: IntGauge,
    pub(crate) model_fees: IntCounter,
    pub(crate) model_deposits: IntCounter,
    pub(crate) spent: IntGauge,
    pub(crate) daily_limit: IntGauge,
    pub(crate) reserved: IntGauge,
    pub(crate) database_up: IntGauge,
    pub(crate) database_bytes: IntGauge,
    pub(crate) open_jobs: IntGauge,
    pub(crate) overdue: IntGaugeVec,
    pub(crate) foreign_nonces: IntGauge,
    pub(crate) refused_access: IntCounter,
}

impl Metrics {
    /// `routes` has the labels of all routes.
    pub(crate) fn new(mut routes: Vec<&str>) -> Result<Self, Error> {
        let registry = Registry::new();
        registry.add_program_metrics("gateway")?;
        routes.retain(|name| is_measured(name));
        let balance = registry.float_gauge(
            "palisade_gateway_balance_upal",
            "Balance of the paying account as a node reports it, or NaN until one has.",
        )?;
        balance.set(f64::NAN);
        let phases = OrderTiming::names();
        let job_requests = registry.counters(
            "palisade_gateway_job_requests_total",
            "Rows, texts and other requests inside jobs, with the error code of those that failed.",
            &[("status", &[]), ("reason", &[])],
        )?;
        for error in RequestError::CODES.map(Some).into_iter().chain([None]) {
            job_requests.with_label_values(&JobStatus::labels(error));
        }
        Ok(Self {
            requests: registry.counters(
                "palisade_gateway_requests_total",
                "Requests that were answered, or abandoned by their caller.",
                &[("route", &routes), ("outcome", &OUTCOMES)],
            )?,
            request_seconds: registry.histograms(
                "palisade_gateway_request_duration_seconds",
                "How long the caller of a valid request waited, until the answer or until it gave up.",
                &DURATION_BUCKETS,
                &[("route", &routes)],
            )?,
            in_flight: registry.gauge("palisade_gateway_requests_in_flight", "Requests whose callers are waiting.")?,
            balance,
            phase_seconds: registry.histograms(
                "palisade_gateway_phase_seconds",
                "Time that a request with a job spent in each phase.",
                &BUCKETS_SECONDS,
                &[("phase", &phases)],
            ).map(|all| phases.iter().map(|name| all.with_label_values(&[name])).collect())?,
            signed: registry.counter(
                "palisade_gateway_jobs_signed_total",
                "Job transactions that the gateway has signed.",
            )?,
            joined: registry.counter(
                "palisade_gateway_jobs_joined_total",
                "Existing jobs that a retry reused instead of paying again.",
            )?,
            earlier_answers: registry.counter(
                "palisade_gateway_earlier_answers_total",
                "Requests with a reference that got their recorded answer instead of a job.",
            )?,
            gathered: registry.counter(
                "palisade_gateway_requests_gathered_total",
                "HTTP requests that were answered by a job which they shared with others.",
            )?,
            waiting: registry.gauge(
                "palisade_gateway_retries_waiting",
                "Retries that wait for a running job.",
            )?,
            calls_queued: registry.gauge(
                "palisade_gateway_calls_queued",
                "Calls that wait in the queue of their model, to share its next job.",
            )?,
            model_fees: registry.counter(
                "palisade_gateway_model_fees_upal_total",
                "Upper bound on the fees paid to push models.",
            )?,
            model_deposits: registry.counter(
                "palisade_gateway_model_deposits_upal_total",
                "Upper bound on the deposits locked to push models. Returned deposits are not subtracted.",
            )?,
            spent: registry.gauge(
                "palisade_gateway_spent_today_upal",
                "Amount spent since midnight UTC, including what unfinished jobs have in escrow.",
            )?,
            daily_limit: registry.gauge("palisade_gateway_daily_limit_upal", "The most that the gateway may spend in one day.")?,
            reserved: registry.gauge(
                "palisade_gateway_memory_reserved_bytes",
                "Memory reserved by requests in progress.",
            )?,
            database_up: registry.gauge(
                "palisade_gateway_database_up",
                "1 if the database took a write at the last check, and otherwise 0.",
            )?,
            database_bytes: registry.gauge(
                "palisade_gateway_database_bytes",
                "Size of the database.",
            )?,
            open_jobs: registry.gauge(
                "palisade_gateway_open_jobs",
                "Jobs of the wallet that are paid for, and whose end is not recorded yet.",
            )?,
            overdue: registry.gauges(
                "palisade_gateway_overdue",
                "What has expired by this host's clock, and stays because its chain's time is over ten minutes earlier.",
                &[("kind", &OVERDUE_KINDS)],
            )?,
            foreign_nonces: registry.gauge(
                "palisade_gateway_foreign_nonces",
                "Transactions of the wallet on the chain that this database has not issued.",
            )?,
            refused_access: registry.counter(
                "palisade_gateway_refused_access_total",
                "Requests that were refused for their token or its role.",
            )?,
            job_requests,
            registry,
        })
    }

    pub(crate) fn families(&self) -> Vec<Family> {
        self.registry.families()
    }

    /// Asks neither a node nor the database, so that a scrape succeeds when they are down.
    pub(crate) fn text(&self) -> String {
        self.registry.text()
    }

    /// A request that was resubmitted with higher limits counts once, with its last response.
    pub(crate) fn count_responses(&self, result: &OrderResult) {
        let completed = self.job_requests.with_label_values(&JobStatus::labels(None));
        for answer in result.answers() {
            if let error @ Response::Error(_) = answer.response() {
                let code = RequestError::code_of(&error.to_bytes());
                self.job_requests.with_label_values(&JobStatus::labels(code)).inc();
            } else {
                completed.inc();
            }
        }
    }
}

/// Adds one to a gauge until it is dropped.
pub(crate) struct GaugeGuard<'a>(&'a IntGauge);

impl<'a> GaugeGuard<'a> {
    pub(crate) fn new(gauge: &'a IntGauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}
