//! Effects of the execution actor: starts and stops runs, and records how they ended.

use std::fmt;

use palisade_metrics::{Histogram, IntCounterVec, IntGauge, IntGaugeVec, Registry};
use protocol::digest::{Digest, sha256};
use protocol::job::SeatRef;

use crate::audit::AuditTrail;
use crate::catalogue::JobsMessage;
use crate::engine::RunEnd;
use crate::engine::slots::Slots;
use crate::execution::workflow::Intent;
use crate::mailbox::Outbox;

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

#[derive(Clone, Debug)]
pub(crate) struct ExecutionMetrics {
    executions: IntCounterVec,
    seconds: Histogram,
    setup: Histogram,
    memory: Histogram,
    running: IntGauge,
    slots: IntGauge,
    tier: IntGaugeVec,
}

impl ExecutionMetrics {
    pub(crate) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        let mib = f64::from(1 << 20);
        Ok(Self {
            executions: registry.counters(
                "palisade_sandbox_executions_total",
                "Model runs by outcome",
                &[("outcome", &OUTCOMES)],
            )?,
            seconds: registry.histogram(
                "palisade_sandbox_execution_seconds",
                "Elapsed time of a run",
                &[0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 10.0, 30.0, 100.0],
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
            running: registry.gauge("palisade_sandbox_running", "Runs queued or in progress")?,
            slots: registry.gauge("palisade_sandbox_slots", "Maximum concurrent runs")?,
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
    fn ended(&self, end: &RunEnd) {
        self.executions.with_label_values(&[end.outcome]).inc();
        self.seconds.observe(end.wall_seconds);
        self.setup.observe(end.setup_seconds);
        // Converted to KiB first, because `f64::from` does not take a `u64`.
        if let Ok(kib) = u32::try_from(end.peak_memory_bytes >> 10) {
            self.memory.observe(f64::from(kib) * 1_024.0);
        }
    }
}

pub(crate) struct ExecutionEffects {
    pub(crate) slots: Slots,
    pub(crate) jobs: Outbox<JobsMessage>,
    pub(crate) audit: AuditTrail,
    pub(crate) metrics: ExecutionMetrics,
}

impl fmt::Debug for ExecutionEffects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ExecutionEffects")
    }
}

impl ExecutionEffects {
    /// Removes a finished run from the slots, updates the metrics, and writes an audit record.
    pub(crate) fn ended(&mut self, seat: &SeatRef, run: &RunEnd) {
        self.slots.ended(seat);
        self.update_running();
        self.metrics.ended(run);
        let result = run.result.as_ref();
        let root = result.map_or(Digest::ZERO, |result| result.result_root);
        let subject = format!("{} seat {} {}", seat.job, seat.seat, run.outcome);
        let body = sha256(format!("{} {}", root, run.tier).as_bytes());
        self.audit.record("execution", "sandbox_outcome", subject, body);
    }

    fn update_running(&self) {
        self.metrics.running.set(i64::try_from(self.slots.running()).unwrap_or(i64::MAX));
    }

    pub(crate) fn perform(&mut self, intent: Intent) {
        match intent {
            Intent::Start(order) => {
                self.slots.start_run(*order);
                self.update_running();
            }
            Intent::Kill(seat) => {
                self.slots.stop(&seat);
                self.update_running();
            }
            Intent::Report { seat, end } => self.jobs.tell(JobsMessage::RunEnded { seat, end }),
        }
    }
}
