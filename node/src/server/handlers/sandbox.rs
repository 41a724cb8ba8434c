//! The route `/v1/sandbox`, which reports on the sandbox in which this node runs models. The
//! numbers of runs are read from the node's Prometheus registry.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_api::Problem;
use palisade_api::sandbox::{Sandbox, SandboxLayer, SandboxSchema};
use prometheus::proto::MetricFamily;

use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// Outcomes of runs that do not count as kills. Any other outcome means that the run hit a limit of
/// the sandbox or made a forbidden system call.
const NOT_KILLS: [&str; 5] = ["exited", "signaled", "cancelled", "setup_failed", "launcher_lost"];

/// `GET /v1/sandbox`: the isolation tier (`full`, or what the host lacks), the isolation layers
/// that the operator has waived, the slots for concurrent runs, and the outcomes of the runs since
/// the node started.
pub(crate) fn sandbox(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<Sandbox, Problem> {
    let metrics = shared.registry.gather();
    let (ended, kills) = outcomes(&metrics);
    let running = gauge(&metrics, "palisade_sandbox_running");
    // The names were checked when the configuration was loaded.
    let waived = shared.config.sandbox.allow_degraded.iter();
    Ok(Sandbox {
        schema: SandboxSchema,
        tier: shared.host.tier.clone(),
        open: shared.host.sandbox_error.is_none(),
        closed_because: shared.host.sandbox_error.clone(),
        runs_models: shared.host.cpu_error.is_none(),
        unfit_because: shared.host.cpu_error.clone(),
        waived: waived.filter_map(|name| SandboxLayer::from_name(name)).collect(),
        quiet: shared.is_draining(),
        slots: shared.node.slots(),
        running,
        ended,
        kills,
    })
}

/// Counts runs by outcome: all ended runs, and only the kills.
fn outcomes(metrics: &[MetricFamily]) -> (BTreeMap<String, u64>, BTreeMap<String, u64>) {
    let mut ended = BTreeMap::new();
    let mut kills = BTreeMap::new();
    for metric in metrics_named(metrics, "palisade_sandbox_executions_total") {
        let count = to_count(metric.get_counter().get_value());
        for label in metric.get_label() {
            if !NOT_KILLS.contains(&label.value()) {
                kills.insert(label.value().to_owned(), count);
            }
            ended.insert(label.value().to_owned(), count);
        }
    }
    (ended, kills)
}

fn gauge(metrics: &[MetricFamily], name: &str) -> u64 {
    let found = metrics_named(metrics, name).next();
    found.map_or(0, |metric| to_count(metric.get_gauge().get_value()))
}

fn metrics_named<'a>(
    metrics: &'a [MetricFamily],
    name: &str,
) -> impl Iterator<Item = &'a prometheus::proto::Metric> {
    let families = metrics.iter().filter(move |family| family.name() == name);
    families.flat_map(MetricFamily::get_metric)
}

/// Converts the value of a counter or gauge, which Prometheus keeps as a float.
fn to_count(value: f64) -> u64 {
    // std has no checked conversion from `f64` to `u64`, so the value goes through text.
    format!("{value:.0}").parse().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use prometheus::{IntCounterVec, IntGauge, Opts, Registry};

    use super::*;

    #[test]
    fn kills_are_outcomes_enforced_by_the_sandbox() {
        let registry = Registry::new();
        let name = "palisade_sandbox_executions_total";
        let runs = IntCounterVec::new(Opts::new(name, "Runs"), &["outcome"]).unwrap();
        registry.register(Box::new(runs.clone())).unwrap();
        let running = IntGauge::new("palisade_sandbox_running", "Runs").unwrap();
        registry.register(Box::new(running.clone())).unwrap();
        for (outcome, count) in [("exited", 7), ("memory_limit", 2), ("cancelled", 1)] {
            runs.with_label_values(&[outcome]).inc_by(count);
        }
        running.set(3);
        let metrics = registry.gather();
        let (ended, kills) = outcomes(&metrics);
        let count = |outcome: &str, runs| (outcome.to_owned(), runs);
        let kill = count("memory_limit", 2);
        assert_eq!(ended, [count("exited", 7), count("cancelled", 1), kill.clone()].into());
        assert_eq!(kills, [kill].into());
        assert_eq!(gauge(&metrics, "palisade_sandbox_running"), 3);
        assert_eq!(gauge(&metrics, "no_such_metric"), 0);
    }

    #[test]
    fn every_degradation_has_a_name_in_the_api() {
        for degradation in palisade_sandbox::Degradation::ALL {
            assert!(SandboxLayer::from_name(degradation.allow_name()).is_some(), "{degradation:?}");
        }
    }
}
