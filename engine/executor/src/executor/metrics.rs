//! Metrics of runs and loaded models.

use palisade_metrics::{Histogram, IntCounterVec, IntGauge, IntGaugeVec, Registry};

use crate::engine::RunEnd;

/// Values of the `outcome` label: every way in which a sandboxed process can end.
const OUTCOMES: [&str; 12] = [
    "exited",
    "signaled",
    "wall_timeout",
    "cpu_timeout",
    "memory_limit",
    "output_limit",
    "pids_limit",
    "file_size_limit",
    "seccomp_violation",
    "cancelled",
    "setup_failed",
    "launcher_lost",
];

/// The `palisade_sandbox_*` metrics of a node or worker.
#[derive(Clone, Debug)]
pub struct ExecutorMetrics {
    executions: IntCounterVec,
    setup: Histogram,
    memory: Histogram,
    pub(super) running: IntGauge,
    slots: IntGauge,
    tier: IntGaugeVec,
    pub(super) loads: IntCounterVec,
    pub(super) models: IntGauge,
    pub(super) model_bytes: IntGauge,
}

impl ExecutorMetrics {
    /// # Errors
    /// If the metrics are registered already.
    pub fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        let mib = f64::from(1 << 20);
        Ok(Self {
            executions: registry.counters(
                "palisade_sandbox_executions_total",
                "Model runs by outcome",
                &[("outcome", &OUTCOMES)],
            )?,
            setup: registry.histogram(
                "palisade_sandbox_setup_seconds",
                "Time from the request until the sandboxed program starts",
                &[0.001, 0.002, 0.005, 0.01, 0.05, 0.5],
            )?,
            memory: registry.histogram(
                "palisade_sandbox_peak_memory_bytes",
                "Peak memory usage of a run",
                &[16.0 * mib, 64.0 * mib, 128.0 * mib, 256.0 * mib, 512.0 * mib, 2_048.0 * mib],
            )?,
            running: registry.gauge("palisade_sandbox_running", "Runs in progress")?,
            slots: registry.gauge("palisade_sandbox_slots", "Maximum concurrent runs")?,
            loads: registry.counters(
                "palisade_sandbox_model_loads_total",
                "Loads of models by result",
                &[("result", &["loaded", "failed"])],
            )?,
            models: registry.gauge("palisade_sandbox_loaded_models", "Models that are loaded")?,
            model_bytes: registry
                .gauge("palisade_sandbox_loaded_model_bytes", "Memory of the loaded models")?,
            tier: registry.gauges(
                "palisade_sandbox_tier",
                "1 for the isolation tier in use",
                &[("tier", &[])],
            )?,
        })
    }

    /// Sets the number of slots and the sandbox tier, which is the level of isolation in use.
    pub(crate) fn set_host(&self, slots: usize, tier: &str) {
        self.slots.set(i64::try_from(slots).unwrap_or(i64::MAX));
        self.tier.with_label_values(&[tier]).set(1);
    }

    /// A run for which no process was started counts too, with zero time and memory, so such runs
    /// lower the quantiles of the histograms.
    pub(super) fn ended(&self, end: &RunEnd) {
        self.executions.with_label_values(&[end.outcome]).inc();
        self.setup.observe(end.setup_seconds);
        // Converted to KiB first, because `f64::from` does not take a `u64`.
        if let Ok(kib) = u32::try_from(end.peak_memory_bytes >> 10) {
            self.memory.observe(f64::from(kib) * 1_024.0);
        }
    }
}
