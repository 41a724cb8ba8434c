//! # metrics: the registry of a program's Prometheus metrics
//!
//! Each component keeps its metrics in a struct of its own, and creates them with the [`Registry`]
//! that the node passes in:
//! ```
//! let registry = palisade_metrics::Registry::new();
//! let outcomes = ["paid", "refunded"];
//! let jobs = registry.counters("jobs_total", "Jobs that ended", &[("outcome", &outcomes)])?;
//! jobs.with_label_values(&["paid"]).inc();
//! # Ok::<(), palisade_metrics::Error>(())
//! ```
//! Invariants: a metric is registered when it is created. A series whose label values are known is
//! exported as zero from the start, because `rate()` does not see the first sample of a series.
//!
//! It is not a global: several nodes in one process have a registry each.
#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus::core::{Collector, Desc, MetricVec, MetricVecBuilder};
use prometheus::proto::MetricFamily;
use prometheus::{HistogramOpts, Opts, TextEncoder};

pub use prometheus::{
    DEFAULT_BUCKETS, Error, Gauge, GaugeVec, Histogram, HistogramVec, IntCounter, IntCounterVec,
    IntGauge, IntGaugeVec,
};

/// The name of a label, and those of its values that are known in advance. One series is created
/// for each combination of values, so none is created if a label lists no value.
pub type Label<'a> = (&'a str, &'a [&'a str]);

/// The Prometheus type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
}

impl Kind {
    /// The name of the type in Prometheus' text format.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

/// Description of a registered metric, for documentation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Family {
    pub name: String,
    pub kind: Kind,
    /// The names of the labels.
    pub labels: Vec<String>,
    pub help: String,
}

/// Creates, registers and lists metrics. Clones share them.
///
/// The methods that create a metric fail if its name is invalid or registered already.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    collectors: prometheus::Registry,
    families: Arc<Mutex<BTreeMap<String, Family>>>,
}

impl Registry {
    /// An empty registry.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds `palisade_build_info` and, on Linux, Prometheus' standard `process_*` metrics. The alert
    /// rules tell targets apart by `program`, so operators can name their scrape jobs as they like.
    pub fn add_program_metrics(&self, program: &str) -> Result<(), Error> {
        let help = "Always 1; the program is node, worker, gateway or signer";
        let build =
            self.gauges("palisade_build_info", help, &[("program", &[]), ("version", &[])])?;
        build.with_label_values(&[program, env!("CARGO_PKG_VERSION")]).set(1);
        #[cfg(target_os = "linux")]
        {
            let process = prometheus::process_collector::ProcessCollector::for_self();
            for description in process.desc() {
                let is_counter = description.fq_name.ends_with("_total");
                self.describe(if is_counter { Kind::Counter } else { Kind::Gauge }, description);
            }
            self.collectors.register(Box::new(process))?;
        }
        Ok(())
    }

    /// Creates a counter.
    pub fn counter(&self, name: &str, help: &str) -> Result<IntCounter, Error> {
        self.register(Kind::Counter, IntCounter::new(name, help)?)
    }

    /// Creates a counter with labels.
    pub fn counters(
        &self,
        name: &str,
        help: &str,
        labels: &[Label<'_>],
    ) -> Result<IntCounterVec, Error> {
        let counters = IntCounterVec::new(Opts::new(name, help), &names(labels))?;
        self.register_series(Kind::Counter, counters, labels)
    }

    /// Creates a gauge of whole numbers.
    pub fn gauge(&self, name: &str, help: &str) -> Result<IntGauge, Error> {
        self.register(Kind::Gauge, IntGauge::new(name, help)?)
    }

    /// Creates a gauge of whole numbers with labels.
    pub fn gauges(
        &self,
        name: &str,
        help: &str,
        labels: &[Label<'_>],
    ) -> Result<IntGaugeVec, Error> {
        let gauges = IntGaugeVec::new(Opts::new(name, help), &names(labels))?;
        self.register_series(Kind::Gauge, gauges, labels)
    }

    /// Creates a gauge of floating-point numbers.
    pub fn float_gauge(&self, name: &str, help: &str) -> Result<Gauge, Error> {
        self.register(Kind::Gauge, Gauge::new(name, help)?)
    }

    /// Creates a gauge of floating-point numbers with labels.
    pub fn float_gauges(
        &self,
        name: &str,
        help: &str,
        labels: &[Label<'_>],
    ) -> Result<GaugeVec, Error> {
        let gauges = GaugeVec::new(Opts::new(name, help), &names(labels))?;
        self.register_series(Kind::Gauge, gauges, labels)
    }

    /// Creates a histogram. `buckets` are the upper bounds, in ascending order.
    pub fn histogram(&self, name: &str, help: &str, buckets: &[f64]) -> Result<Histogram, Error> {
        let options = HistogramOpts::new(name, help).buckets(buckets.to_vec());
        self.register(Kind::Histogram, Histogram::with_opts(options)?)
    }

    /// Creates a histogram with labels.
    pub fn histograms(
        &self,
        name: &str,
        help: &str,
        buckets: &[f64],
        labels: &[Label<'_>],
    ) -> Result<HistogramVec, Error> {
        let options = HistogramOpts::new(name, help).buckets(buckets.to_vec());
        self.register_series(Kind::Histogram, HistogramVec::new(options, &names(labels))?, labels)
    }

    /// The current values, as a scrape reports them. Metrics without a series are left out.
    #[must_use]
    pub fn gather(&self) -> Vec<MetricFamily> {
        self.collectors.gather()
    }

    /// The current values in Prometheus' text format.
    #[must_use]
    pub fn text(&self) -> String {
        // The encoder refuses only a metric without a name or a series, and `gather` returns none.
        TextEncoder::new().encode_to_string(&self.gather()).unwrap_or_default()
    }

    /// Describes all metrics in the order of their names, also those that have no series yet.
    #[must_use]
    pub fn families(&self) -> Vec<Family> {
        self.families.lock().values().cloned().collect()
    }

    fn register<M: Collector + Clone + 'static>(&self, kind: Kind, metric: M) -> Result<M, Error> {
        self.collectors.register(Box::new(metric.clone()))?;
        metric.desc().into_iter().for_each(|description| self.describe(kind, description));
        Ok(metric)
    }

    fn describe(&self, kind: Kind, description: &Desc) {
        let family = Family {
            name: description.fq_name.clone(),
            kind,
            labels: description.variable_labels.clone(),
            help: description.help.clone(),
        };
        self.families.lock().insert(family.name.clone(), family);
    }

    fn register_series<B: MetricVecBuilder + 'static>(
        &self,
        kind: Kind,
        metric: MetricVec<B>,
        labels: &[Label<'_>],
    ) -> Result<MetricVec<B>, Error> {
        for values in combinations(labels) {
            metric.get_metric_with_label_values(&values)?;
        }
        self.register(kind, metric)
    }
}

fn names<'a>(labels: &[Label<'a>]) -> Vec<&'a str> {
    labels.iter().map(|(name, _)| *name).collect()
}

/// All combinations of label values, with one value of each label.
fn combinations<'a>(labels: &[Label<'a>]) -> Vec<Vec<&'a str>> {
    labels.iter().fold(vec![Vec::new()], |prefixes, (_, values)| {
        prefixes
            .iter()
            .flat_map(|prefix| values.iter().map(|value| [prefix.as_slice(), &[*value]].concat()))
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_combination_of_known_label_values_starts_at_zero() {
        let registry = Registry::new();
        registry.counters("sent_total", "Sent", &[("a", &["1", "2"]), ("b", &["x", "y"])]).unwrap();
        let page = registry.text();
        let samples: Vec<&str> = page.lines().filter(|line| !line.starts_with('#')).collect();
        let expected = [
            r#"sent_total{a="1",b="x"} 0"#,
            r#"sent_total{a="1",b="y"} 0"#,
            r#"sent_total{a="2",b="x"} 0"#,
            r#"sent_total{a="2",b="y"} 0"#,
        ];
        assert_eq!(samples, expected);
    }

    #[test]
    fn metrics_without_a_series_are_listed() {
        let registry = Registry::new();
        let labels: [Label<'_>; 2] = [("route", &[]), ("method", &["GET"])];
        registry.clone().histograms("wait_seconds", "Wait", &[1.0], &labels).unwrap();
        assert!(registry.gather().is_empty());
        let expected = Family {
            name: "wait_seconds".to_owned(),
            kind: Kind::Histogram,
            labels: vec!["route".to_owned(), "method".to_owned()],
            help: "Wait".to_owned(),
        };
        assert_eq!(registry.families(), [expected]);
    }

    #[test]
    fn a_name_is_registered_once() {
        let registry = Registry::new();
        registry.gauge("depth", "Depth").unwrap();
        assert!(matches!(registry.counter("depth", "Depth"), Err(Error::AlreadyReg)));
        assert_eq!(registry.families()[0].kind, Kind::Gauge);
    }
}
