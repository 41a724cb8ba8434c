//! Prometheus metrics of the API, of the health checks, and of the ledger.
//!
//! Counters are incremented as requests are handled. Gauges are computed from a snapshot of the
//! chain just before each scrape ([`ApiMetrics::update`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use palisade_actors::snapshot::ChainSnapshot;
use palisade_actors::supervisor::HaltReason;
use palisade_api::ErrorCode;
use palisade_api::status::GovernanceStatus;
use palisade_api::validators::{Availability, AvailabilityState};
use palisade_ledger::State;
use palisade_ledger::staking::ExitReason;
use palisade_metrics::{
    DEFAULT_BUCKETS, Family, Gauge, GaugeVec, HistogramVec, IntCounter, IntCounterVec, IntGauge,
    IntGaugeVec, Registry,
};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::params::Lane;
use palisade_storage::disk;
use parking_lot::Mutex;

use super::api_state::ApiState;
use super::health::checks::HealthReport;
use super::health::presence::SetPresence;
use super::routes::ROUTES;
use crate::certificates::{self, Expiry};

#[derive(Clone, Debug)]
pub(crate) struct ApiMetrics {
    requests: IntCounterVec,
    request_seconds: HistogramVec,
    pub(crate) throttled: IntCounterVec,
    pub(crate) panics: IntCounter,
    signature_failures: IntCounterVec,
    checks: IntGaugeVec,
    lag: IntGauge,
    commit_age: Gauge,
    halted: IntGaugeVec,
    chain: IntGaugeVec,
    block_time: Gauge,
    supply_ok: IntGauge,
    disk_free: Gauge,
    disk_size: Gauge,
    last_backup: Gauge,
    availability: IntGaugeVec,
    held_slash: Gauge,
    has_left: IntGauge,
    available_stake: Gauge,
    can_run_jobs: IntGauge,
    job_records: IntGauge,
    queued: IntGaugeVec,
    queued_max: Gauge,
    registry_used: Gauge,
    registry_capacity: Gauge,
    paused: IntGauge,
    proposals_to_vote: IntGauge,
    upgrade_unprepared: IntGauge,
    held_slashes: IntGauge,
    largest_power: Gauge,
    missing: IntGaugeVec,
    /// The series that `missing` has now.
    missing_series: Arc<Mutex<BTreeMap<[String; 4], bool>>>,
    certificate_expiry: GaugeVec,
}

/// Reasons for rejecting a signature: error codes without `auth.`.
const SIGNATURE_FAILURES: [&str; 5] = ["bad_signature", "expired", "form", "node", "replay"];

/// Describes every metric of a node, in the order of their names.
///
/// # Errors
/// If a metric has an invalid name, or two have the same name.
pub fn metric_families() -> Result<Vec<Family>, palisade_metrics::Error> {
    let registry = Registry::new();
    palisade_actors::node::register_metrics(&registry)?;
    palisade_pool::dispatcher::register_metrics(&registry)?;
    palisade_signer_link::LinkMetrics::new(&registry)?;
    ApiMetrics::new(&registry)?;
    palisade_pool::worker::WorkerMetrics::new(&registry)?;
    Ok(registry.families())
}

impl ApiMetrics {
    /// Registers the metrics. The series of known routes and reasons start at zero, because
    /// Prometheus computes no increase for the first sample of a series.
    pub(crate) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        registry.add_program_metrics("node")?;
        let metrics = Self {
            requests: registry.counters(
                "palisade_http_requests_total",
                "Requests answered",
                &[("method", &[]), ("route", &[]), ("status_class", &[])],
            )?,
            request_seconds: registry.histograms(
                "palisade_http_request_duration_seconds",
                "Time to answer a request",
                DEFAULT_BUCKETS,
                &[("route", &[])],
            )?,
            throttled: registry.counters(
                "palisade_http_throttled_total",
                "Requests rejected by the rate limit of their IP address",
                &[("route", &[])],
            )?,
            panics: registry.counter("palisade_http_panics_total", "Handlers that panicked")?,
            signature_failures: registry.counters(
                "palisade_auth_signature_failures_total",
                "Requests whose signature was rejected",
                &[("reason", &SIGNATURE_FAILURES)],
            )?,
            checks: registry.gauges(
                "palisade_check_ok",
                "1 if this check of `palisade status` passes",
                &[("scope", &[]), ("check", &[])],
            )?,
            lag: registry.gauge(
                "palisade_consensus_height_lag",
                "Number of blocks that this node is behind its peers",
            )?,
            commit_age: registry.float_gauge(
                "palisade_consensus_commit_age_seconds",
                "Time since this node committed its last block, by the monotonic clock",
            )?,
            halted: registry.gauges(
                "palisade_halted",
                "1 for the reason this node halted",
                &[("reason", &HaltReason::ALL.map(HaltReason::name))],
            )?,
            chain: registry.gauges(
                "palisade_chain_info",
                "Always 1; the labels name the chain and this node's role",
                &[("chain_name", &[]), ("chain_id", &[]), ("role", &[])],
            )?,
            block_time: registry.float_gauge(
                "palisade_chain_block_time_seconds",
                "Block interval of the chain while it is idle",
            )?,
            supply_ok: registry
                .gauge("palisade_economy_supply_invariant_ok", "1 if all money is accounted for")?,
            disk_free: registry
                .float_gauge("palisade_storage_disk_free_bytes", "Free space of the data volume")?,
            disk_size: registry
                .float_gauge("palisade_storage_disk_size_bytes", "Size of the data volume")?,
            last_backup: registry.float_gauge(
                "palisade_backup_timestamp_seconds",
                "When the newest complete backup of this node was made, or 0 if it has none; `time()` minus this is its age",
            )?,
            availability: registry.gauges(
                "palisade_validator_availability",
                "1 for the availability of this node's validator on the chain",
                &[("state", &[])],
            )?,
            held_slash: registry.float_gauge(
                "palisade_validator_held_slash_upal",
                "Stake that this node's validator will lose to pending slashes",
            )?,
            has_left: registry.gauge(
                "palisade_validator_left",
                "1 if this node's validator has withdrawn its stake, or was removed by the members",
            )?,
            available_stake: registry.float_gauge(
                "palisade_jobs_available_stake_ratio",
                "Share of the voting power that votes and is available for jobs",
            )?,
            can_run_jobs: registry.gauge(
                "palisade_jobs_can_run",
                "1 if the validators that vote and are available can make a result final",
            )?,
            job_records: registry.gauge(
                "palisade_jobs_records",
                "Jobs in the state: those that are open, and those that have ended recently",
            )?,
            queued: registry.gauges(
                "palisade_jobs_queued",
                "Jobs in the chain's queue of a lane",
                &[("lane", &[])],
            )?,
            queued_max: registry.float_gauge(
                "palisade_jobs_queued_max",
                "Jobs that the queue of a lane can hold",
            )?,
            registry_used: registry
                .float_gauge("palisade_registry_used_bytes", "Total size of registered models")?,
            registry_capacity: registry.float_gauge(
                "palisade_registry_capacity_bytes",
                "Limit for the total size of registered models",
            )?,
            paused: registry.gauge("palisade_governance_paused", "1 while new jobs are paused")?,
            proposals_to_vote: registry.gauge(
                "palisade_governance_proposals_to_vote",
                "Open proposals on which this node's validator has yet to vote",
            )?,
            upgrade_unprepared: registry.gauge(
                "palisade_upgrade_unprepared",
                "1 if an upgrade is scheduled and this node does not have its release",
            )?,
            held_slashes: registry
                .gauge("palisade_slashing_held", "Slashes of any validator that await execution")?,
            largest_power: registry.float_gauge(
                "palisade_staking_largest_power_ratio",
                "Share of the voting power that the largest validator has",
            )?,
            missing: registry.gauges(
                "palisade_validator_missing",
                "1 if this validator of the set does not vote, or cannot be reached from this node",
                &[("name", &[]), ("validator", &[]), ("reason", &[]), ("impact", &[])],
            )?,
            missing_series: Arc::default(),
            certificate_expiry: registry.float_gauges(
                "palisade_certificate_expiry_timestamp_seconds",
                "When a TLS certificate of the API expires, or 0 if it is not in use",
                &[("certificate", &certificates::NAMES)],
            )?,
        };
        for route in ROUTES {
            metrics.throttled.with_label_values(&[route.path]);
            for class in ["2xx", "5xx"] {
                let labels = [route.method.as_str(), route.path, class];
                metrics.requests.with_label_values(&labels);
            }
        }
        Ok(metrics)
    }

    /// Counts an answered request. Unknown methods share one label, which bounds the cardinality.
    pub(crate) fn count_request(&self, method: &str, route: &str, status: u16, duration: Duration) {
        const METHODS: [&str; 5] = ["GET", "HEAD", "POST", "PUT", "DELETE"];
        let method = METHODS.into_iter().find(|known| *known == method).unwrap_or("other");
        let class = match status {
            200..300 => "2xx",
            300..400 => "3xx",
            400..500 => "4xx",
            _ => "5xx",
        };
        self.requests.with_label_values(&[method, route, class]).inc();
        self.request_seconds.with_label_values(&[route]).observe(duration.as_secs_f64());
    }

    /// Counts an error code that reports a rejected signature, and ignores all other codes.
    pub(crate) fn count_signature_failure(&self, code: ErrorCode) {
        let reason = code.as_str().strip_prefix("auth.").unwrap_or_default();
        if SIGNATURE_FAILURES.contains(&reason) {
            self.signature_failures.with_label_values(&[reason]).inc();
        }
    }

    /// Records why the node has halted, so that Prometheus can scrape it before the process exits.
    pub(crate) fn set_halted(&self, reason: &str) {
        self.halted.with_label_values(&[reason]).set(1);
    }

    pub(crate) fn set_expiries(&self, expiries: &[Expiry]) {
        for name in certificates::NAMES {
            let seconds = expiries.iter().find(|it| it.name == name).map_or(0, |it| it.seconds);
            self.certificate_expiry.with_label_values(&[name]).set(to_float(seconds));
        }
    }

    /// Recomputes the gauges before a scrape.
    pub(crate) fn update(
        &self,
        shared: &ApiState,
        snapshot: &ChainSnapshot,
        report: &HealthReport,
    ) {
        for (scope, check, ok) in report.results() {
            self.checks.with_label_values(&[scope, check]).set(i64::from(ok));
        }
        self.lag.set(i64::try_from(report.sync.status().lag()).unwrap_or(i64::MAX));
        self.commit_age.set(to_float(report.sync.commit_age_ms.unwrap_or(0)) / 1000.0);
        self.update_missing(report.presence.iter().flat_map(SetPresence::series).collect());
        let role = shared.config.node.role.name();
        let id = shared.chain.id.to_string();
        self.chain.with_label_values(&[shared.chain.genesis.chain_name.as_str(), &id, role]).set(1);
        self.block_time
            .set(to_float(shared.chain.genesis.params.idle_block_interval_ms.0) / 1000.0);
        let away =
            if report.sync.is_synced() { shared.validators_away(snapshot) } else { Vec::new() };
        self.update_capacity_gauges(snapshot, &away);
        self.update_ledger_gauges(snapshot);
        self.update_scheduling_gauges(snapshot);
        self.update_governance_gauges(&snapshot.state, &shared.governance_status(snapshot));
        if let Some(own) = shared.validator(snapshot) {
            self.update_own_gauges(&snapshot.state, &own);
        }
        let last_backup = crate::backup::last_backup(&shared.home).unwrap_or_default();
        self.last_backup.set(to_float(last_backup.0 / 1_000));
        if let Ok(space) = disk::space(&shared.host.data) {
            self.disk_free.set(to_float(space.free.0));
            self.disk_size.set(to_float(space.size.0));
        }
    }

    /// Removes only the outdated series. After a reset, a concurrent scrape could find none, and end an alert.
    fn update_missing(&self, series: BTreeMap<[String; 4], bool>) {
        let mut exported = self.missing_series.lock();
        for (labels, is_missing) in &series {
            self.missing.with_label_values(labels).set(i64::from(*is_missing));
        }
        for labels in exported.keys().filter(|labels| !series.contains_key(*labels)) {
            self.missing.remove_label_values(labels).ok();
        }
        *exported = series;
    }

    fn update_governance_gauges(&self, state: &State, status: &GovernanceStatus) {
        self.paused.set(status.paused_until.is_some().into());
        self.proposals_to_vote.set(count(status.proposals_to_vote.len()));
        self.upgrade_unprepared.set(status.upgrade_unprepared.into());
        self.held_slashes.set(count(state.held_slashes.len()));
    }

    fn update_scheduling_gauges(&self, snapshot: &ChainSnapshot) {
        let state = &snapshot.state;
        for &lane in Lane::ALL {
            self.queued.with_label_values(&[lane.name()]).set(count(state.queue_len(lane)));
        }
        self.queued_max.set(to_float(state.params().queue_jobs_max));
        self.registry_used.set(to_float(state.registry_bytes()));
        self.registry_capacity.set(to_float(state.params().registry_bytes_max));
    }

    fn update_own_gauges(&self, state: &State, own: &ValidatorId) {
        let row = state.validators.get(own);
        let exit = row.and_then(|row| row.exit);
        self.has_left.set(matches!(exit, Some(ExitReason::Gone | ExitReason::Removed)).into());
        let current = row.map(|row| Availability::from(row.availability).state);
        for value in AvailabilityState::ALL {
            let gauge = self.availability.with_label_values(&[value.name()]);
            gauge.set(i64::from(current == Some(*value)));
        }
        let held = state.held_slashes_of(own).map(|(_, slash)| slash.amount.0);
        self.held_slash.set(to_float(held.fold(0, u64::saturating_add)));
    }

    fn update_capacity_gauges(&self, snapshot: &ChainSnapshot, away: &[ValidatorId]) {
        let state = &snapshot.state;
        let set = snapshot.next_validator_set();
        let is_available = |id: &ValidatorId| {
            state.validators.get(id).is_some_and(|row| {
                row.is_active()
                    && Availability::from(row.availability).state == AvailabilityState::Available
            })
        };
        let present =
            set.members().iter().filter(|it| is_available(&it.id) && !away.contains(&it.id));
        let power = present.map(|member| member.power).fold(0, u64::saturating_add);
        self.available_stake.set(to_float(power) / to_float(set.total_power().max(1)));
        self.can_run_jobs.set(state.can_run_jobs_without(away).into());
    }

    fn update_ledger_gauges(&self, snapshot: &ChainSnapshot) {
        let state = &snapshot.state;
        let set = snapshot.next_validator_set();
        let largest = set.members().iter().map(|member| member.power).max().unwrap_or(0);
        self.largest_power.set(to_float(largest) / to_float(set.total_power().max(1)));
        self.job_records.set(i64::try_from(state.jobs.len()).unwrap_or(i64::MAX));
        let is_conserved = state.total_money().is_ok_and(|total| total == state.pools().supply);
        self.supply_ok.set(i64::from(is_conserved));
    }
}

fn count(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

/// Converts a number to the float that a gauge needs. Numbers from 2^53 on are rounded.
#[expect(clippy::cast_precision_loss, reason = "metrics are floats")]
fn to_float(number: u64) -> f64 {
    number as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: `rate()` sees the first 5xx response, which needs a series that starts at zero.
    #[test]
    fn server_errors_are_counted_from_zero() {
        let registry = Registry::new();
        assert!(ApiMetrics::new(&registry).is_ok());
        let page = registry.text();
        assert!(page.contains("status_class=\"5xx\"} 0"), "{page}");
    }

    #[test]
    fn the_series_of_an_absence_ends_with_it() {
        let registry = Registry::new();
        let metrics = ApiMetrics::new(&registry).unwrap();
        for (reason, is_missing) in [("not_voting", true), ("none", false)] {
            let labels = ["dave.example", "palval1", reason, "none"].map(str::to_owned);
            metrics.update_missing([(labels, is_missing)].into());
            assert_eq!(registry.text().contains("not_voting"), is_missing);
        }
    }
}
